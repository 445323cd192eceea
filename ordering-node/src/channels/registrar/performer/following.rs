//! Runs a channel's follower until it is promoted to a consenter, is misled or fails.

use std::sync::Arc;

use channel_life::life::{Event, Why};
use tokio_util::task::AbortOnDropHandle;

use super::{Performer, Reporter};
use crate::channels::participation::ConsensusRelation;
use crate::channels::registrar::follower::{Follower, Outcome, Progress};
use crate::channels::registrar::join_block::group_of;
use crate::channels::registrar::{Entry, Following, fitness};

impl Performer<'_> {
    pub(super) fn follow(&self, reporter: Reporter, why: Why, next: u64, attempt: usize) -> anyhow::Result<()> {
        let (inner, id) = (self.inner, reporter.id.clone());
        let material = self.material(&id)?;
        let (join, ledger, height) = (material.join.clone(), Arc::clone(&material.ledger), material.ledger.height());
        match why {
            Why::Onboarding => {}
            Why::NoMember => inner.hosting.set_elsewhere(&id),
            Why::Fenced => tracing::warn!(channel = %id, height,
                "this node has given up the channel's group in a recovery: it follows the channel until it has the recovery block"),
            Why::Left => tracing::warn!(channel = %id, height,
                "this node has ordered later blocks of the channel with other consenters: they are fetched from those who have them"),
        }
        // Once the join block is stored, a later configuration is what made this node a follower.
        let is_member =
            why == Why::Onboarding && group_of(&join.config).is_ok_and(|group| inner.keys.membership(&group).is_some());
        let progress = Arc::new(Progress::new(&join).fenced(why == Why::Fenced));
        let following = Following {
            relation: if is_member { ConsensusRelation::Consenter } else { ConsensusRelation::Follower },
            join_number: join.number,
            ledger: Arc::clone(&ledger),
            progress: Arc::clone(&progress),
            seat: Arc::default(),
            is_member: Arc::new(is_member.into()),
        };
        tracing::info!(channel = %id, relation = ?following.relation, join_block = join.number, height, "following the channel");
        let watching = tokio::spawn(fitness::watch_follower(reporter.inner.clone(), following.clone()));
        let (asked, puller) = (Arc::clone(&progress), inner.puller.clone());
        let asking = tokio::spawn(async move { asked.ask_how_far(&puller).await });
        let (keys, puller) = (inner.keys.clone(), inner.puller.clone());
        let (registrar, role) = (reporter.inner.clone(), Default::default());
        let is_onboarding = why == Why::Onboarding;
        let follower = Follower { join, ledger, next, registrar, role, keys, puller, progress, attempt, is_onboarding };
        let tasks = [tokio::spawn(follow_to_the_end(reporter, follower)), watching, asking].map(AbortOnDropHandle::new);
        inner.entries().insert(id, Entry::Follower { following, _tasks: tasks });
        Ok(())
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
        Err(error) => Event::Lost(format!("{error:#}")),
    });
}
