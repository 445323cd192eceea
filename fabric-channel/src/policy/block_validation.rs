//! The policy `/Channel/Orderer/BlockValidation`, which decides what signatures make a block valid.
//!
//! On type BFT it is derived from the consenters: the protocol's quorum of them, each named by its exact identity.
//! Elsewhere it is what the administrators wrote, by default one signature of a writer. See
//! fabric-channel/CONTRACT.md#block-validation-policy and fabric-channel/CONTRACT.md#quorum.

use std::collections::BTreeSet;
use std::sync::Arc;

use fabric_proto::common::Orderers;
use fabric_proto::common::Policy as PolicyMessage;
use fabric_proto::msp::MspPrincipal;
use fabric_proto::msp::msp_principal::Classification;

use crate::msp::identity::{self, Identity, IdentityKey};
use crate::policy::builder::{n_out_of, signature_policy, signed_by};
use crate::policy::evaluation::Policy;

/// The policy that a block's signatures have to satisfy. Cloning is cheap.
#[derive(Debug, Clone)]
pub struct BlockPolicy(Arc<Policy>);

impl BlockPolicy {
    pub(crate) fn new(policy: Arc<Policy>) -> Self {
        Self(policy)
    }

    /// True if blocks signed by these signers are valid. The signers may repeat; their order is that of the
    /// signatures in the block.
    ///
    /// Code that collects signatures calls this after each one that arrives. This function verifies no signature, so
    /// each is verified only once.
    #[must_use]
    pub fn is_satisfied(&self, signers: &[VerifiedSigner]) -> bool {
        let mut keys: BTreeSet<&IdentityKey> = BTreeSet::new();
        let distinct: Vec<Identity> = signers
            .iter()
            .map(VerifiedSigner::identity)
            .filter(|identity| keys.insert(identity.key()))
            .cloned()
            .collect();
        self.0.is_satisfied_by(&distinct)
    }

    /// The underlying compiled policy.
    #[must_use]
    pub fn policy(&self) -> &Policy {
        &self.0
    }
}

/// The signer of a verified block signature.
///
/// Only the signature is verified. The policy decides whether the identity is valid and whether its signature counts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifiedSigner {
    pub(crate) identity: Identity,
    pub(crate) consenter: Option<u32>,
}

impl VerifiedSigner {
    /// The identity that made the signature.
    #[must_use]
    pub fn identity(&self) -> &Identity {
        &self.identity
    }
}

/// Signatures that a block of a BFT channel with `n` consenters needs: `ceil((n + f + 1) / 2)` with `f = (n - 1) / 3`.
/// Zero if `n` is zero.
#[must_use]
pub const fn bft_quorum(n: usize) -> usize {
    let f = n.saturating_sub(1) / 3;
    match n {
        0 => 0,
        _ => (n + f + 1).div_ceil(2),
    }
}

/// The BlockValidation policy that Fabric derives from a consenter mapping, given as (MSP ID, identity PEM) in
/// mapping order.
#[must_use]
pub fn derived_bft_policy<'a>(consenters: impl IntoIterator<Item = (&'a str, &'a [u8])>) -> PolicyMessage {
    let identities: Vec<MspPrincipal> = consenters
        .into_iter()
        .map(|(msp_id, pem)| MspPrincipal {
            principal_classification: Classification::Identity.into(),
            principal: identity::serialise(msp_id, pem),
        })
        .collect();
    let rules = (0..identities.len() as i32).map(signed_by).collect();
    // An empty mapping still requires one signature, so that the policy is never satisfied.
    let quorum = bft_quorum(identities.len()).max(1) as i32;
    signature_policy(n_out_of(quorum, rules), identities)
}

/// The BlockValidation policy that Fabric derives from the consenter mapping in the value `Orderers`.
pub(crate) fn policy_of_mapping(mapping: &Orderers) -> PolicyMessage {
    derived_bft_policy(mapping.consenter_mapping.iter().map(|entry| (entry.msp_id.as_str(), &entry.identity[..])))
}

#[cfg(test)]
mod tests {
    use super::bft_quorum;

    #[test]
    fn quorum_is_that_of_fabric() {
        let quorums: Vec<usize> = (1..=13).map(bft_quorum).collect();
        assert_eq!(quorums, [1, 2, 2, 3, 4, 4, 5, 6, 6, 7, 8, 8, 9]);
    }
}
