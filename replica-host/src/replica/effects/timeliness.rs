//! Distinguishes the batches that this replica executes in step with the group from those that it executes late.
//!
//! A batch is *timely* if this replica has just voted in its instance. That leaves out what it replays or fetches. The
//! votes that it repeats after a restart do not count, nor do those that it casts while it works off a backlog.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use mod_smart::{Action, InstanceId, Statement};

/// The times of this replica's recent votes, which tell whether it executes a batch in step with the group.
#[derive(Debug)]
pub(in crate::replica) struct Timeliness {
    /// When this replica last voted in each instance that is not delivered yet.
    voted: BTreeMap<InstanceId, Instant>,
    /// The last instance in which this replica had voted before its start. Votes up to there are repetitions.
    repeated: InstanceId,
    awake: Instant,
    /// Votes before this time do not make an execution timely. The task that sends votes was stalled, so they may
    /// answer messages that had waited for long.
    backlog_until: Instant,
}

impl Timeliness {
    /// The initial state for a replica that has just started. `resends` are the actions that it repeats from before the
    /// restart, whose votes are not fresh.
    pub(in crate::replica) fn after(resends: &[Action], now: Instant) -> Self {
        let repeated = resends.iter().filter_map(voted_in).max().unwrap_or_default();
        Self { voted: BTreeMap::new(), repeated, awake: now, backlog_until: now }
    }

    /// Notes that the effects task is running, which it does at least once a second unless the application or the
    /// system holds it up. After a longer gap, votes are not counted as fresh for a while.
    pub(super) fn wake(&mut self, now: Instant) {
        let gap = now.saturating_duration_since(std::mem::replace(&mut self.awake, now));
        if gap > DELAY_MAX {
            self.backlog_until = self.backlog_until.max(now + gap.min(BACKLOG_MAX));
        }
    }

    /// Notes an action that is about to be performed. If the action executes a batch, returns until when the execution
    /// counts as timely.
    pub(super) fn note_action(&mut self, action: &Action, now: Instant) -> Option<Instant> {
        self.wake(now);
        let voted = match action {
            Action::DeliverTentatively(tentative) => self.voted.get(&tentative.instance).copied(),
            Action::Deliver(decision) => self.take_through(decision.instance),
            _ => {
                voted_in(action).into_iter().for_each(|instance| self.vote(instance, now));
                return None;
            }
        };
        voted.map(|at| at + DELAY_MAX)
    }

    fn vote(&mut self, instance: InstanceId, now: Instant) {
        if instance > self.repeated && now >= self.backlog_until {
            self.voted.insert(instance, now);
        }
    }

    fn take_through(&mut self, instance: InstanceId) -> Option<Instant> {
        let voted = self.voted.get(&instance).copied();
        self.voted.retain(|open, _| *open > instance);
        voted
    }
}

const fn voted_in(action: &Action) -> Option<InstanceId> {
    match action {
        Action::Sign(_, Statement::Vote(vote)) => Some(vote.instance),
        _ => None,
    }
}

/// The longest time after this replica's vote at which a batch's execution still counts as in step with the group. A
/// longer gap between two runs of the effects task counts as a stall.
const DELAY_MAX: Duration = Duration::from_secs(3);

/// A backlog of messages is assumed to last as long as the stall that caused it, but no longer than this, because the
/// queues are bounded.
const BACKLOG_MAX: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use mod_smart::certificate::{Vote, VoteKind};
    use mod_smart::{Digest, Epoch, Recipients, Regency, Tentative};

    use super::*;

    #[test]
    fn only_a_batch_that_follows_a_fresh_vote_is_timely() {
        let start = Instant::now();
        let mut timeliness = Timeliness::after(&[vote(1)], start);
        let mut at = |second, action| {
            let now = start + Duration::from_secs(second);
            let is_timely = timeliness.note_action(&action, now).is_some_and(|until| now <= until);
            voted_in(&action).is_none().then_some(is_timely)
        };
        assert_eq!((at(0, vote(1)), at(0, execute(1))), (None, Some(false)), "repeated after a restart");
        assert_eq!(at(1, execute(2)), Some(false), "fetched");
        assert_eq!((at(1, vote(3)), at(3, execute(3))), (None, Some(true)));
        assert_eq!(at(5, execute(3)), Some(false), "long after the vote");
        assert_eq!((at(10, vote(4)), at(12, execute(4))), (None, Some(false)), "held up for five seconds");
        assert_eq!((at(15, vote(5)), at(15, execute(5))), (None, Some(true)), "the backlog is over");
        assert!(timeliness.take_through(InstanceId(5)).is_some() && timeliness.voted.is_empty());
    }

    fn vote(instance: u64) -> Action {
        let vote =
            Vote { kind: VoteKind::Write, instance: InstanceId(instance), epoch: Epoch(0), digest: Digest([0; 32]) };
        Action::Sign(Recipients::All, Statement::Vote(vote))
    }

    fn execute(instance: u64) -> Action {
        let (instance, regency) = (InstanceId(instance), Regency(0));
        Action::DeliverTentatively(Tentative { instance, regency, requests: Vec::new(), skipped: 0 })
    }
}
