//! Runs a channel's follower until it is promoted to a consenter, restarted or failed.

use std::sync::{Arc, Weak};
use std::time::Duration;

use block_store::ledger::Ledger;
use fabric_proto::ChannelId;
use tokio_util::task::AbortOnDropHandle;

use super::follower::{Follower, Outcome};
use super::hosting::Arrival;
use super::join_block::{JoinBlock, group_of};
use super::{Entry, Following, Inner, fitness};
use crate::channels::participation::ConsensusRelation;

impl Inner {
    /// Follows a channel from now on. When the configuration names this node, it is ordered here.
    pub(super) fn follow(self: &Arc<Self>, follower: Follower) {
        let id = follower.join.config.channel_id().clone();
        // Once the join block is stored, a later configuration is what made this node a follower.
        let is_onboarding = follower.ledger.height() <= follower.join.number;
        let is_member =
            is_onboarding && group_of(&follower.join.config).is_ok_and(|group| self.keys.membership(&group).is_some());
        let following = Following {
            relation: if is_member { ConsensusRelation::Consenter } else { ConsensusRelation::Follower },
            join_number: follower.join.number,
            ledger: Arc::clone(&follower.ledger),
            progress: Arc::clone(&follower.progress),
            seat: Arc::default(),
            is_member: Arc::new(is_member.into()),
        };
        tracing::info!(channel = %id, relation = ?following.relation, join_block = following.join_number,
            height = following.ledger.height(), "following the channel");
        let (inner, join) = (Arc::downgrade(self), follower.join.clone());
        let watching = tokio::spawn(fitness::watch_follower(inner.clone(), following.clone()));
        let (progress, puller) = (Arc::clone(&follower.progress), self.puller.clone());
        let asking = tokio::spawn(async move { progress.ask_how_far(&puller).await });
        let task = tokio::spawn(follow_to_the_end(inner, join, follower));
        let tasks = [task, watching, asking].map(AbortOnDropHandle::new);
        self.entries().insert(id, Entry::Follower { following, _tasks: tasks });
    }

    /// Goes on after a channel was followed into this ledger.
    async fn after_following(
        self: &Arc<Self>,
        join: JoinBlock,
        (ledger, attempt): (Arc<Ledger>, usize),
        outcome: anyhow::Result<Outcome>,
    ) {
        let id = join.config.channel_id().clone();
        let _change = self.change.lock().await;
        // Its administrator may have removed it meanwhile, and joined it again.
        let is_same = matches!(self.entries().get(&id),
            Some(Entry::Follower { following, .. }) if Arc::ptr_eq(&following.ledger, &ledger));
        if !is_same {
            return;
        }
        let done = match outcome {
            Ok(Outcome::IsConsenter) => self.promote(&id, join, ledger).await,
            Ok(Outcome::OtherChain { .. }) => self.begin_again(&id, join, attempt + 1).await,
            Err(error) => Err(error),
        };
        if let Err(error) = done {
            tracing::error!(channel = %id, error = format!("{error:#}"), "the channel cannot be followed");
            self.fail(&id, ConsensusRelation::Follower, format!("it cannot be followed: {error:#}"));
            self.hosting.detach(&id).await;
        }
    }

    /// What was pulled is another chain than the join block's: begins again with an empty ledger.
    async fn begin_again(self: &Arc<Self>, id: &ChannelId, join: JoinBlock, attempt: usize) -> anyhow::Result<()> {
        let _folder = self.folders.of(id).write_owned().await;
        self.throw_away_ledger(id)?;
        self.enter(join, attempt).await
    }

    /// A channel that was followed is ordered from now on.
    async fn promote(self: &Arc<Self>, id: &ChannelId, join: JoinBlock, ledger: Arc<Ledger>) -> anyhow::Result<()> {
        tracing::info!(channel = %id, "this node is a consenter of the channel and has its blocks: it takes part");
        let changing = Entry::Changing { relation: ConsensusRelation::Consenter, height: ledger.height() };
        self.entries().insert(id.clone(), changing);
        let prepared = self.prepare(join, 0, ledger)?;
        self.go_on(prepared, Arrival::Here, None).await
    }
}

async fn follow_to_the_end(registrar: Weak<Inner>, join: JoinBlock, follower: Follower) {
    let (ledger, attempt) = (Arc::clone(&follower.ledger), follower.attempt);
    let outcome = follower.run().await;
    let Some(inner) = registrar.upgrade() else { return };
    // In a new task, because this one is aborted when its entry is replaced.
    tokio::spawn(async move {
        if let Ok(Outcome::OtherChain { source }) = &outcome {
            tracing::error!(channel = %join.config.channel_id(), source, attempt, "the chain pulled here is not that of the join block; begins again");
            tokio::time::sleep(pause_before(attempt)).await;
        }
        inner.after_following(join, (ledger, attempt), outcome).await;
    });
}

/// A source is malicious, or the join block is of another chain. Fast retries cure neither.
fn pause_before(attempt: usize) -> Duration {
    Duration::from_secs(1 << attempt.min(6))
}
