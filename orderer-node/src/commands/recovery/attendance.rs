//! Checks, before any node gives up its group, that those who take part in a recovery can complete it.
//!
//! `gather` leaves each node's identity in the operators' shared folder. These notes prove nothing. A false one can
//! make a step refuse, or fail to refuse, and cannot make a node sign a block that it otherwise must not.

use anyhow::{Context as _, anyhow, ensure};
use block_store::group::OrderingGroup;
use blockcutter::update_rule::Signers;
use channel_life::guard;
use channel_life::guard::Known;
use channel_life::recovery::{any_quorum_founds, founders};
use fabric_channel::recovery::Proposal;
use fabric_channel::{ChannelConfig, Consenter, name_consenters};
use mod_smart::Voters;

use super::chain::Chain;
use super::stopped_node::StoppedNode;

impl StoppedNode {
    /// Records in the operators' shared folder that this node takes part, under each key by which a configuration may
    /// identify it.
    pub(super) fn attend(&self, chain: &Chain) -> anyhow::Result<()> {
        let tls = self.keys.tls.load_full();
        let mut keys = std::iter::once(self.identity().key()).chain(&tls);
        keys.try_for_each(|key| chain.exchange.write_attendance(key.spki_der(), self.identity().serialised()))
    }

    /// Refuses a proposal whose blocks could not be certified, or whose group could not begin. Returns the warnings.
    pub(super) fn check_effect(&self, chain: &Chain, proposal: &Proposal) -> anyhow::Result<Vec<String>> {
        let groups = chain.groups(proposal)?;
        let (Some(last), [.., old, new]) = (proposal.blocks().last(), &groups[..]) else { return Ok(Vec::new()) };
        let mut configs: Vec<&ChannelConfig> = proposal.blocks().iter().map(|block| &*block.config).collect();
        configs.push(&proposal.end().config);
        configs.dedup_by_key(|config| config.sequence());
        let mut signers = Signers::default();
        for consenter in configs.iter().flat_map(|config| config.consenters()) {
            if let Some(identity) = chain.exchange.attendance(consenter.pinned_key())? {
                signers.learn(consenter, identity);
            }
        }
        let known = Known { signers: &signers, settings: &self.config.group_settings };
        let ids = |config: &ChannelConfig, has_gathered: &[bool]| -> Vec<u32> {
            let wanted = config.consenters().iter().filter(|it| has_gathered.contains(&signers.learnt(it).is_some()));
            wanted.map(|consenter| consenter.id).collect()
        };

        for config in configs.split_last().map_or(&[][..], |(_, signed_under)| signed_under) {
            guard::check_signers(config, known, &ids(config, &[true, false])).map_err(|why| {
                anyhow!("the signatures could not count: {why} (docs/disaster-recovery.md#when-something-goes-wrong)")
            })?;
        }
        let next = &proposal.end().config;
        let mut warnings = guard::check_update(&last.config, next, known).context("the update is refused")?;
        let is_flawless = configs.iter().all(|config| guard::has_sound_signers(config, known));
        // With the same consenters and sound signers, nothing more needs checking: `apply` waits for enough operators
        // by itself, and without them no other proposal would do better.
        if is_flawless && have_same_consenters(old, new) && any_quorum_founds(old.view(), new.view()) {
            return Ok(warnings);
        }
        let absent = name_consenters(&ids(next, &[false]));
        let present: Voters = ids(next, &[true]).into_iter().filter_map(|id| new.replica_of(id)).collect();
        ensure!(
            new.view().is_founding_quorum(present),
            "the new group could not begin: it needs {} of its {} consenters, and `gather` has not been run for \
             {absent}. Have those operators run it. If a node's keys are lost, run `gather --without ID`, and have the \
             update signed again (docs/disaster-recovery.md#when-something-goes-wrong)",
            founders(new.view()),
            new.view().n()
        );
        for config in configs {
            guard::check_signers(config, known, &ids(config, &[true])).map_err(|why| {
                anyhow!(
                    "`gather` has not been run for {}, and without that {why}",
                    name_consenters(&ids(config, &[false]))
                )
            })?;
        }
        warnings.extend(guard::warnings(&last.config, known));
        Ok(warnings)
    }
}

fn have_same_consenters(old: &OrderingGroup, new: &OrderingGroup) -> bool {
    old.consenters().iter().map(Consenter::pinned_key).eq(new.consenters().iter().map(Consenter::pinned_key))
}
