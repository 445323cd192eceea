//! Checks a channel's BlockValidation policy against the quorums of its group.

use fabric_channel::{ChannelConfig, PolicyFitError, name_consenters, policy_fit};
use mod_smart::{View, Voters};
use replica_host::settings::FaultModel;

use crate::group::OrderingGroup;

/// Why blocks of a channel may not be signed before they are decided.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TentativeRefusal {
    /// The group's settings do not enable tentative blocks.
    #[error("the settings of the group do not say so")]
    NotSet,
    /// The channel configuration names other consenters than this group's.
    #[error("the configuration names other consenters")]
    OtherConsenters,
    /// These consenters are no quorum but satisfy the policy: peers could accept a block that is then decided
    /// differently.
    #[error("the signatures of {} satisfy the policy BlockValidation, and they are no quorum of the group", name_consenters(.0))]
    SatisfiedByNonQuorum(Vec<u32>),
    /// The sets of signers that satisfy the policy cannot be determined.
    #[error("it cannot be told who satisfies the policy BlockValidation: {0}")]
    Unknown(#[from] PolicyFitError),
}

/// Checks that only quorums satisfy the channel's BlockValidation policy. Tries every subset of the consenters, which
/// are the members of `view`, so call it at start and for each configuration, not for each block.
pub fn check_only_quorums_satisfy_policy(view: &View, config: &ChannelConfig) -> Result<(), TentativeRefusal> {
    match policy_fit(config, |set| is_quorum(view, set))?.lighter {
        Some(lighter) => Err(TentativeRefusal::SatisfiedByNonQuorum(lighter)),
        None => Ok(()),
    }
}

/// Whether the consenters in the bit mask `set` are a quorum. Bit `i` stands for the `i`-th consenter, which is replica
/// `i`.
fn is_quorum(view: &View, set: u32) -> bool {
    view.is_quorum(Voters::from_bits(u128::from(set)))
}

impl OrderingGroup {
    /// May the members sign blocks of a channel with this configuration before they are decided? As expensive as
    /// [`check_only_quorums_satisfy_policy`].
    pub fn may_sign_tentatively(&self, config: &ChannelConfig) -> Result<(), TentativeRefusal> {
        if !self.settings().is_tentative() {
            return Err(TentativeRefusal::NotSet);
        }
        if !self.is_of(config) {
            return Err(TentativeRefusal::OtherConsenters);
        }
        check_only_quorums_satisfy_policy(self.view(), config)
    }

    /// Warnings for operators about a BlockValidation policy that does not fit the group's weights, fault model or
    /// tentative blocks. Empty under the settings that Fabric's own policies assume.
    #[must_use]
    pub fn remarks_on_policy(&self, config: &ChannelConfig) -> Vec<String> {
        let settings = self.settings();
        let is_weighted = !settings.heavy().is_empty();
        let is_crash_only = settings.fault_model() == FaultModel::Crash;
        if !settings.concern_policies() || !self.is_of(config) {
            return Vec::new();
        }
        let mut remarks = Vec::new();
        if let Err(why) = self.may_sign_tentatively(config)
            && settings.is_tentative()
        {
            remarks.push(format!("blocks of this channel are signed only once they are decided: {why}"));
        }
        let Ok(fit) = policy_fit(config, |set| is_quorum(self.view(), set)) else { return remarks };
        if let Some(lighter) = fit.lighter.filter(|_| is_weighted && !is_crash_only) {
            remarks.push(format!(
                "peers of this channel believe blocks that {} sign, which are no quorum of the group by weight: give the policy \
                 /Channel/Orderer/BlockValidation the weights of the group (docs/internals/weights.md)",
                name_consenters(&lighter)
            ));
        }
        if let Some(wanting) = fit.wanting {
            remarks.push(format!(
                "{} are a quorum of the group and do not satisfy the policy BlockValidation of this channel: its blocks wait for \
                 more signatures than the group needs, and lose what the settings gain (docs/internals/weights.md)",
                name_consenters(&wanting)
            ));
        }
        remarks
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use fabric_proto::common::Block;
    use prost::Message as _;

    use super::*;
    use crate::group::ordering_group_after;

    fn config(block: &'static [u8]) -> ChannelConfig {
        ChannelConfig::from_block(&Block::decode(block).unwrap()).unwrap()
    }

    fn group(config: &ChannelConfig, settings: &str) -> OrderingGroup {
        ordering_group_after(config, 0, &toml::from_str(settings).unwrap()).unwrap()
    }

    #[test]
    fn blocks_leave_early_where_only_quorums_are_believed() {
        let (bft, raft) = (config(BFT), config(RAFT));
        let tentative = group(&bft, "tentative = true");
        assert_eq!(tentative.may_sign_tentatively(&bft), Ok(()));
        assert_eq!(tentative.remarks_on_policy(&bft), Vec::<String>::new());
        assert_eq!(tentative.may_sign_tentatively(&raft), Err(TentativeRefusal::OtherConsenters));
        assert_eq!(group(&bft, "").may_sign_tentatively(&bft), Err(TentativeRefusal::NotSet));

        let believed = group(&raft, "tentative = true");
        assert_eq!(believed.may_sign_tentatively(&raft), Err(TentativeRefusal::SatisfiedByNonQuorum(vec![1])));
        let remarks = believed.remarks_on_policy(&raft);
        let why = "blocks of this channel are signed only once they are decided: the signatures of consenter 1 satisfy the \
                   policy BlockValidation, and they are no quorum of the group";
        assert_eq!(remarks, [why]);
    }

    #[test]
    fn a_quorum_that_peers_do_not_believe_is_remarked_on() {
        let bft = config(BFT);
        assert_eq!(group(&bft, "window = 4").remarks_on_policy(&bft), Vec::<String>::new());
        // With crash faults only, the heavy replica and one more decide; peers require three signatures.
        let weighted = group(&bft, "fault_model = \"crash\"\ndelta = 1\nheavy = [2]");
        let [remark] = &weighted.remarks_on_policy(&bft)[..] else { panic!() };
        assert!(remark.starts_with("consenters 1 and 2 are a quorum of the group and do not satisfy"), "{remark}");
    }

    const BFT: &[u8] = include_bytes!("../../../fabric-channel/tests/data/bft/genesis.block");
    const RAFT: &[u8] = include_bytes!("../../../fabric-channel/tests/data/raft/genesis.block");
}
