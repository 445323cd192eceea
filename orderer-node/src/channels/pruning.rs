//! Decides how far the ledger of a channel may be pruned (docs/internals/pruning.md#what-must-stay).

use std::sync::Arc;

use anyhow::{Context as _, ensure};
use block_store::consenter_history::consenter_spans;
use block_store::ledger::Ledger;
use blockcutter::limits::ORDERED_DIGESTS_MAX;
use channel_life::pruning;
use channel_life::pruning::Needs;
use fabric_proto::ChannelId;
use mod_smart::GroupId;
use tokio::time::Instant;

use super::registrar::Registrar;
use crate::channel_table::entry::Entry;
use crate::groups::hosting::HostedGroup;
use crate::ledgers::pruning::{Disposal, Limit, start_of_window};
use crate::life_lock::Work;
use crate::life_lock::deadline::Deadline;
use crate::tasks::spawn_blocking;

impl Registrar {
    /// Drops the blocks of a channel below `first`. Returns what was done, for the operator.
    pub(crate) async fn prune(
        self: &Arc<Self>,
        id: ChannelId,
        first: u64,
        disposal: Disposal,
    ) -> anyhow::Result<String> {
        // Fail here if the node's changes are held up, as by a hung disk. Once the pruning has begun, it has no time
        // limit.
        let work = Work::Channel(id.clone(), "beginning its pruning");
        drop(Deadline::AfterRequestAt(Instant::now()).lock(&self.life, work).await.map_err(anyhow::Error::msg)?);
        let _turn = self.ledgers.pruning_locks.of(&id).write_owned().await;
        let found = self.table.config_and_ledger(&id);
        let (config, ledger) = found.with_context(|| format!("this node neither orders nor follows a channel {id}"))?;
        ensure!(first > ledger.first(), "the ledger of channel {id} begins at block {} already", ledger.first());
        let limit = self.limit(&id, &ledger).await?;
        self.ledgers.prune_below(&id, &config, &ledger, first, &limit, disposal).await
    }

    /// Prunes a ledger until it is somewhat below `bytes_max`. Fails if the ledger is still above that bound.
    pub(super) async fn prune_to(
        self: &Arc<Self>,
        id: &ChannelId,
        ledger: &Arc<Ledger>,
        bytes_max: u64,
    ) -> anyhow::Result<()> {
        let _turn = self.ledgers.pruning_locks.of(id).write_owned().await;
        let limit = self.limit(id, ledger).await?;
        self.ledgers.prune_to(id, ledger, bytes_max, &limit).await
    }

    async fn limit(self: &Arc<Self>, id: &ChannelId, ledger: &Arc<Ledger>) -> anyhow::Result<Limit> {
        let (registrar, id, ledger) = (Arc::clone(self), id.clone(), Arc::clone(ledger));
        spawn_blocking(move || registrar.find_limit(&id, &ledger)).await?
    }

    /// The highest block with which the ledger may begin after a pruning, and the reason for that limit. Reads files.
    fn find_limit(&self, id: &ChannelId, ledger: &Ledger) -> anyhow::Result<Limit> {
        let is_onboarding = matches!(self.table.entries().get(id),
            Some(Entry::Follower { following, .. }) if ledger.height() <= following.join_number);
        let passing_on = if is_onboarding { None } else { self.passing_on(id, ledger)? };
        let needs =
            Needs { is_onboarding, mark: self.store.marked(id)?, certified: ledger.certified_height(), passing_on };
        let nothing = |why: &str| Ok(Limit { first: ledger.first(), why: why.to_owned() });
        let first = match needs.limit() {
            pruning::Limit::Onboarding => return nothing("the node has not reached its join block yet"),
            pruning::Limit::Takeover => {
                return nothing(
                    "the node is still taking the channel over from Fabric's orderers. Try again once the consenters have ordered a block",
                );
            }
            pruning::Limit::Backlog(group, last) => {
                let doing = if self.hosting.is_unstarted(group) {
                    "cannot be started, and may hold"
                } else {
                    "is still passing on"
                };
                let why = format!("its former group {group} {doing} envelopes that block {last} left over");
                return Ok(Limit { first: start_of_window(ledger, last)?, why });
            }
            pruning::Limit::Newest(last) => start_of_window(ledger, last)?,
        };
        let mut why = format!(
            "the last {ORDERED_DIGESTS_MAX} envelopes of certified blocks must stay, because a change of consenters \
             needs them"
        );
        if !self.hosting.collects() {
            why += ", and a node without the embedded frontend collects no certificates";
        }
        Ok(Limit { first, why })
    }

    /// The oldest former group that may still have to resubmit envelopes of the channel, with the number of its last
    /// block. Groups whose last block is pruned are left out.
    fn passing_on(&self, id: &ChannelId, ledger: &Ledger) -> anyhow::Result<Option<(GroupId, u64)>> {
        let passes_on = |hosted: Arc<HostedGroup>| self.hosting.passes_on(&hosted, id);
        for pair in consenter_spans(ledger)?.windows(2) {
            let (group, last) = (self.hosting.former_group(&pair[0])?.id(), pair[1].founded_at.number);
            let has_backlog = self.hosting.is_unstarted(group) || self.hosting.find(group).is_some_and(passes_on);
            if last >= ledger.first() && has_backlog {
                return Ok(Some((group, last)));
            }
        }
        Ok(None)
    }
}
