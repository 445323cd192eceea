//! Runs a channel's follower until this node becomes a consenter, or the follower pulls a wrong chain or fails. The
//! channel's clients may be served meanwhile.

use std::sync::Arc;

use block_store::consenter_history::{ConsenterSpan, settings_named_in};
use block_store::group::OrderingGroup;
use block_store::ledger::Ledger;
use channel_life::life::{Event, Why};
use channel_life::notes::Mark;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use fabric_proto::metadata::is_ordered_by_group;
use frontend_shim::channels::Channels;
use frontend_shim::channels::settings::FileSettings;
use prost::Message as _;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use super::{Performer, failure};
use crate::channel_table::entry::Entry;
use crate::channel_table::following::{Following, Progress};
use crate::channel_table::info::ConsensusRelation;
use crate::channels::follower::{Certificates, Follower, Outcome};
use crate::channels::registrar::Registrar;
use crate::channels::reporter::Reporter;
use crate::data_folder::join_block::group_of;
use crate::data_folder::stored_settings;
use crate::groups::relays::Relayed;
use crate::health::fitness;
use crate::tasks::{spawn, spawn_blocking};

impl Performer<'_> {
    /// Serves the channel without a vote, by relaying to the group at index `at` of its consenter history. Also returns
    /// the config sequence that names that group.
    pub(super) fn relay(&self, id: &ChannelId, at: usize) -> anyhow::Result<(Relayed, u64)> {
        let (hosting, surveyed, span) = (&self.registrar.hosting, self.surveyed(id)?, self.span(id, at)?);
        let (group, served) = (span.group(hosting.settings())?, self.registrar.serve(&span.config, &surveyed.ledger)?);
        let file = FileSettings { settings: hosting.settings(), checkpoint_interval: None };
        served.note_settings(&group, settings_named_in(surveyed.spans.iter().take(at + 1)), file);
        served.install_config(span.config.clone());
        tracing::info!("channel {id}: {} nodes order it now, in group {}", group.view().n(), group.id());
        Ok((hosting.relays.attach(served, group)?, span.config.sequence()))
    }

    /// The group that ordered the blocks of `span`, if this data folder holds decisions of it although this node's keys
    /// are no member's. Reads files.
    fn group_under_other_keys(&self, span: &ConsenterSpan) -> Option<Arc<OrderingGroup>> {
        let Registrar { hosting, keys, .. } = &**self.registrar;
        let group = hosting.former_group(span).ok().filter(|group| keys.membership(group).is_none())?;
        stored_settings::has_decided(hosting.dir(), group.id()).ok()?.then(|| Arc::new(group))
    }

    pub(super) fn follow(
        &self,
        reporter: Reporter,
        why: Why,
        next: u64,
        attempt: usize,
        relay: Option<(Relayed, u64)>,
    ) -> anyhow::Result<()> {
        let (registrar, id) = (self.registrar, reporter.id.clone());
        let (surveyed, is_taking_over) = (self.surveyed(&id)?, Mark::is_asking(registrar.store.marked(&id)?));
        let (join, ledger, height) = (surveyed.join.clone(), Arc::clone(&surveyed.ledger), surveyed.ledger.height());
        match why {
            Why::Onboarding => {}
            Why::NoMember => registrar.hosting.set_elsewhere(&id),
            Why::Fenced => tracing::warn!(channel = %id, height,
                "this node has given up the channel's group in a recovery: it follows the channel until it has the recovery block"),
            Why::Left => tracing::warn!(channel = %id, height,
                "this node has ordered later blocks of the channel with other consenters: they are fetched from those who have them"),
        }
        // Only an onboarding node can be a consenter here. Once the join block is stored, a later configuration is what
        // made this node a follower.
        let is_member = why == Why::Onboarding
            && group_of(&join.config).is_ok_and(|group| registrar.keys.membership(&group).is_some());
        let progress = Arc::new(Progress::new(&join).fenced(why == Why::Fenced));
        let following = Following {
            relation: if is_member { ConsensusRelation::Consenter } else { ConsensusRelation::Follower },
            join_number: join.number,
            ledger: Arc::clone(&ledger),
            progress: Arc::clone(&progress),
            intended: Arc::default(),
            group_under_other_keys: surveyed
                .spans
                .last()
                .filter(|_| why == Why::NoMember)
                .and_then(|span| self.group_under_other_keys(span)),
            is_member: Arc::new(is_member.into()),
            relayed: relay.as_ref().map(|(relayed, _)| relayed.clone()),
        };
        tracing::info!(channel = %id, relation = ?following.relation, join_block = join.number, height, "following the channel");
        let (is_served, certificates) = (relay.is_some(), Certificates::new(registrar.hosting.settings().clone()));
        let mut tasks = Vec::new();
        if registrar.keys.may_vote {
            tasks.push(spawn(fitness::watch_follower(Arc::downgrade(&registrar.health.fitness), following.clone())));
        }
        if is_taking_over {
            tasks.push(spawn(wait_until_continued(reporter.clone(), Arc::clone(&ledger))));
        }
        if let Some((relayed, sequence)) = relay {
            tasks.push(spawn(registrar.hosting.relays.clone().route(relayed.clone())));
            tasks.push(spawn(wait_for_move(reporter.clone(), relayed, sequence, Arc::clone(&progress))));
        } else {
            tasks.push(spawn(keep_trusting(registrar.channels.clone(), progress.config.subscribe())));
            let (asked, puller, ledger) = (Arc::clone(&progress), registrar.puller.clone(), Arc::clone(&ledger));
            tasks.push(spawn(async move { asked.poll_tips(&puller, &ledger).await }));
        }
        let (keys, puller) = (registrar.keys.clone(), registrar.puller.clone());
        let is_onboarding = why == Why::Onboarding;
        let follower = Follower {
            join,
            ledger,
            next,
            registrar: reporter.registrar.clone(),
            role: Default::default(),
            keys,
            puller,
            progress,
            attempt,
            is_onboarding,
            is_served,
            certificates,
        };
        tasks.push(spawn(follow_to_the_end(reporter, follower)));
        let tasks = tasks.into_iter().map(AbortOnDropHandle::new).collect();
        registrar.table.entries_mut().insert(id, Entry::Follower { following, _tasks: tasks });
        Ok(())
    }
}

async fn keep_trusting(channels: Channels, mut configs: watch::Receiver<Arc<ChannelConfig>>) {
    configs.mark_changed();
    while configs.changed().await.is_ok() {
        let config = Arc::clone(&configs.borrow_and_update());
        channels.trust_unserved(config.channel_id(), Some(Arc::clone(&config)));
    }
}

/// Reports when the group has ordered its first block on a chain taken over from Fabric's orderers. Nobody tells a
/// follower that, so it watches its ledger.
async fn wait_until_continued(reporter: Reporter, ledger: Arc<Ledger>) {
    let mut heights = ledger.watch();
    heights.mark_changed();
    while heights.changed().await.is_ok() {
        let ledger = Arc::clone(&ledger);
        let reading = spawn_blocking(move || {
            let newest = ledger.read(ledger.height().checked_sub(1)?).ok().flatten()?;
            Block::decode(newest.encoded()).ok()
        });
        if reading.await.ok().flatten().is_some_and(|newest| is_ordered_by_group(&newest)) {
            return reporter.report(Event::Continued);
        }
    }
}

/// Reports when a relayed channel moves to another group. A jump of two or more config sequences counts as a move too,
/// because the unseen updates may have led to a new group of the same consenters.
async fn wait_for_move(reporter: Reporter, relayed: Relayed, mut sequence: u64, progress: Arc<Progress>) {
    let mut sequences = relayed.channel.watch_sequence();
    loop {
        sequences.mark_unchanged();
        let config = relayed.channel.config();
        progress.config.send_replace(Arc::clone(&config));
        if !relayed.group.is_of(&config) || config.sequence().saturating_sub(sequence) > 1 {
            return reporter.report(Event::Moved);
        }
        sequence = config.sequence();
        // The channel owns the sender, so the wait cannot fail.
        let _ = sequences.changed().await;
    }
}

async fn follow_to_the_end(reporter: Reporter, follower: Follower) {
    let (channel, attempt) = (&reporter.id, follower.attempt);
    reporter.report(match follower.run().await {
        Ok(Outcome::IsConsenter) => {
            tracing::info!(%channel, "this node is a consenter of the channel and has its blocks: it takes part");
            Event::Promoted
        }
        Ok(Outcome::Onboarded) => Event::Onboarded,
        Ok(Outcome::OtherChain { source, pause }) => {
            tracing::error!(%channel, source, attempt, "the chain pulled here is not that of the join block; begins again");
            tokio::time::sleep(pause).await;
            Event::Misled
        }
        Err(error) => Event::Lost(failure(&error)),
    });
}
