//! Detects a BlockValidation policy that is weaker than the group's fault tolerance, and writes a better one.
//!
//! A peer accepts any block that satisfies this policy. On type BFT it requires a quorum of the consenters. On type
//! etcdraft the administrators write it, and the default of `configtxgen` is any one orderer.

use std::fmt;

use fabric_channel::{ChannelConfig, bft_quorum, name_consenters};
use mod_smart::FaultModel;

use super::Known;
use super::roll::Roll;
use crate::Signers;

/// So few signatures satisfy BlockValidation that faulty orderers could give peers false blocks.
#[derive(Debug, PartialEq, Eq)]
pub struct WeakPolicy {
    consenters: usize,
    enough: usize,
}

/// The weakness of a channel's policy, if its consenters tolerate a malicious node that its peers would not.
#[must_use]
pub fn weak_policy(config: &ChannelConfig) -> Option<WeakPolicy> {
    let consenters = config.consenters().len();
    let tolerated = consenters.saturating_sub(1) / 3;
    let enough = config.block_policy().policy().fewest_signers()?;
    // Two or three consenters tolerate no malicious node. If one signature suffices, they are less safe than one.
    (consenters > 1 && enough <= tolerated.max(1)).then_some(WeakPolicy { consenters, enough })
}

/// That weakness with its remedy, unless the group is crash-only and so trusts each of its members anyway.
#[must_use]
pub fn weak_policy_warning(config: &ChannelConfig, known: Known<'_>) -> Option<String> {
    let weak = weak_policy(config)?;
    let is_crash_only = Roll::call(config, known).view.is_some_and(|view| view.fault_model() == FaultModel::Crash);
    (!is_crash_only).then(|| format!("{weak}: {}", weak.advice(config, known.signers)))
}

impl WeakPolicy {
    /// What to do about it. A policy is named only if the real signers satisfy it, in the words of `configtxgen`.
    #[must_use]
    pub fn advice(&self, config: &ChannelConfig, signers: &Signers) -> String {
        let roll = Roll::plain(config, signers);
        if roll.is_bft() {
            return format!("make {POLICY} the one that follows from the consenter mapping");
        }
        let unknown: Vec<u32> = roll.unknown().map(|consenter| consenter.id).collect();
        if !unknown.is_empty() {
            return format!(
                "a better policy is named here once the identity of {} is known",
                name_consenters(&unknown)
            );
        }
        let mut signers = roll.valid();
        if signers.len() < self.consenters {
            return "a better policy is named here once each consenter has a valid identity of its own".to_owned();
        }
        // Each entry takes the first signature that fits, so one for any member must not come before one for an orderer.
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
