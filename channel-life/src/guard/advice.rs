//! Detects a BlockValidation policy that is weaker than the group's fault tolerance, and writes a better one.
//!
//! A peer accepts any block that satisfies this policy. On type BFT it requires a quorum of the consenters. On type
//! etcdraft the administrators write it, and the default of `configtxgen` is any one orderer.

use std::fmt;

use blockcutter::update_rule::Signers;
use blockcutter::update_rule::consenters::ValidatedConsenters;
use fabric_channel::{ChannelConfig, bft_quorum, name_consenters};
use mod_smart::FaultModel;

use super::known::Known;

/// So few signatures satisfy BlockValidation that faulty orderers could give peers false blocks.
#[derive(Debug, PartialEq, Eq)]
pub struct WeakPolicy {
    consenters: usize,
    enough: usize,
}

/// Finds out whether so few signatures satisfy the channel's BlockValidation that the malicious nodes which the group
/// tolerates could deceive peers.
#[must_use]
pub fn weak_policy(config: &ChannelConfig) -> Option<WeakPolicy> {
    let consenters = config.consenters().len();
    let tolerated = consenters.saturating_sub(1) / 3;
    let enough = config.block_policy().policy().fewest_signers()?;
    // Two or three consenters tolerate no malicious node, but one signature still counts as too few: any of them could
    // then deceive peers, which is less safe than a single consenter.
    (consenters > 1 && enough <= tolerated.max(1)).then_some(WeakPolicy { consenters, enough })
}

/// A warning about a weak BlockValidation policy, with its remedy. None for a crash-only group, which trusts each of
/// its members anyway.
#[must_use]
pub fn weak_policy_warning(config: &ChannelConfig, known: Known<'_>) -> Option<String> {
    let weak = weak_policy(config)?;
    let is_crash_only = known.validate(config).view.is_some_and(|view| view.fault_model() == FaultModel::Crash);
    (!is_crash_only).then(|| format!("{weak}: {}", weak.advice(config, known.signers)))
}

impl WeakPolicy {
    /// Advice on how to strengthen BlockValidation. It proposes a policy, in the syntax of `configtxgen`, only if the
    /// consenters' real identities satisfy that policy.
    #[must_use]
    pub fn advice(&self, config: &ChannelConfig, signers: &Signers) -> String {
        let consenters = ValidatedConsenters::plain(config, signers);
        if consenters.is_bft() {
            return format!("make {POLICY} the one that follows from the consenter mapping");
        }
        let unknown: Vec<u32> = consenters.unknown().map(|consenter| consenter.id).collect();
        if !unknown.is_empty() {
            return format!(
                "a better policy is named here once the identity of {} is known",
                name_consenters(&unknown)
            );
        }
        let mut signers = consenters.valid();
        if signers.len() < self.consenters {
            return "a better policy is named here once each consenter has a valid identity of its own".to_owned();
        }
        // Fabric gives each principal of a policy the first signature that fits, so `.orderer` principals must come
        // before `.member` principals.
        signers.sort_by_key(|signer| signer.is_orderer() != Some(true));
        let entries = signers.iter().map(|signer| {
            let role = if signer.is_orderer() == Some(true) { "orderer" } else { "member" };
            format!("'{}.{role}'", signer.msp_id())
        });
        format!("set {POLICY} to OutOf({}, {})", bft_quorum(self.consenters), entries.collect::<Vec<_>>().join(", "))
    }
}

impl fmt::Display for WeakPolicy {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { consenters, enough } = self;
        write!(
            formatter,
            "peers of this channel believe blocks signed by {enough} of its {consenters} orderers, so as many that lie \
             can give them false ones"
        )
    }
}

const POLICY: &str = "the policy /Channel/Orderer/BlockValidation";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use fabric_proto::common::signature_policy::{NOutOf, Type};
    use fabric_proto::common::{Block, Policy, SignaturePolicy, SignaturePolicyEnvelope};
    use fabric_proto::msp::MspPrincipal;
    use prost::Message as _;

    use super::*;

    const BFT: &[u8] = include_bytes!("../../../fabric-channel/tests/data/bft/genesis.block");
    const RAFT: &[u8] = include_bytes!("../../../fabric-channel/tests/data/raft/genesis.block");

    #[test]
    fn a_policy_is_weak_only_if_faulty_orderers_alone_satisfy_it() {
        assert_eq!(weak_policy(&config(RAFT)), Some(WeakPolicy { consenters: 3, enough: 1 }));
        assert_eq!(weak_policy(&config(BFT)), None);
        assert!(weak_policy(&demanding(1)).is_some());
        assert_eq!(weak_policy(&demanding(2)), None);
        // An unsatisfiable policy cannot be abused either.
        assert_eq!(weak_policy(&demanding(4)), None);
    }

    /// The etcdraft test channel, with a BlockValidation policy that demands `n` of three signatures.
    fn demanding(n: i32) -> ChannelConfig {
        let rules = vec![SignaturePolicy { r#type: Some(Type::SignedBy(0)) }; 3];
        let rule = SignaturePolicy { r#type: Some(Type::NOutOf(NOutOf { n, rules })) };
        let envelope =
            SignaturePolicyEnvelope { version: 0, rule: Some(rule), identities: vec![MspPrincipal::default()] };
        let mut changed = config(RAFT).bundle().config().clone();
        let orderer = changed.channel_group.as_mut().unwrap().groups.get_mut("Orderer").unwrap();
        let policy = Policy { r#type: 1, value: envelope.encode_to_vec().into() };
        orderer.policies.get_mut("BlockValidation").unwrap().policy = Some(policy);
        ChannelConfig::from_config("raftch", &changed).unwrap()
    }

    fn config(block: &'static [u8]) -> ChannelConfig {
        ChannelConfig::from_block(&Block::decode(block).unwrap()).unwrap()
    }
}
