//! The one task that owns a replica: events in, batches of actions out to the disk thread.
//!
//! It takes no decision of its own. Everything that a run of events asks to be persisted is one batch of records, and
//! what else they ask for follows when the records are durable: nothing overtakes a barrier.

use std::time::{Instant, SystemTime};

use mod_smart::replica::StopReason;
use mod_smart::{Action, Event, InstanceId, Regency, Replica, ReplicaId, Request, Sealed};
use tokio::sync::{mpsc, watch};

use crate::fault::HostFault;
use crate::replica::actions::{name_open_sessions, split};
use crate::replica::clock::Clock;
use crate::replica::disk_thread::Batch;
use crate::replica::own_votes::VoteGuard;

/// Where a replica stands, for status displays.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// The regency it is in.
    pub regency: Regency,
    /// Has that regency begun here?
    pub is_synced: bool,
    /// How and when it came to be in it, unless that was before the node started.
    pub changed: Option<RegencyChange>,
    /// Regencies that began here since the node started, by reason.
    pub changes: RegencyChanges,
    /// Who leads it.
    pub leader: ReplicaId,
    /// The last instance it delivered.
    pub delivered: InstanceId,
    /// When it delivered that, unless that was before the node started.
    pub progressed: Option<Instant>,
    /// Does it stay silent, because its disk was lost?
    pub is_silent: bool,
    /// Is it taking over a state, because the log no longer leads to that of the others?
    pub is_transferring: bool,
    /// The highest instance that another replica claims to have delivered.
    pub highest_claimed: InstanceId,
    /// Requests that wait.
    pub pending_requests: usize,
    /// Bytes of them.
    pub pending_bytes: usize,
    /// Since when the one that waits longest has waited, by the replica's clock.
    pub pending_since: Option<Instant>,
}

/// How many regencies began here for each reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RegencyChanges([u64; REGENCY_REASONS.len() + 1]);

impl RegencyChanges {
    fn count(&mut self, reason: Option<StopReason>) {
        let known = REGENCY_REASONS.iter().position(|(known, _)| Some(*known) == reason);
        self.0[known.unwrap_or(REGENCY_REASONS.len())] += 1;
    }

    /// The counts with a word for each reason, those that are zero included.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let words = REGENCY_REASONS.iter().map(|(_, word)| *word).chain([UNKNOWN_REASON]);
        words.zip(self.0)
    }
}

/// Each reason with a word for labels.
const REGENCY_REASONS: [(StopReason, &str); 7] = [
    (StopReason::Stalled, "stalled"),
    (StopReason::Overtaken, "overtaken"),
    (StopReason::Slow, "slow"),
    (StopReason::Joined, "joined"),
    (StopReason::Readmission, "readmission"),
    (StopReason::Shown, "shown"),
    (StopReason::HandedOver, "handed over"),
];

/// The word for a change whose reason the replica does not know.
const UNKNOWN_REASON: &str = "unknown";

/// A change of regency, as this replica saw it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegencyChange {
    /// Why it asked for it, or went along.
    pub reason: Option<StopReason>,
    /// When the new regency began here.
    pub at: SystemTime,
}

/// The two ways events come in.
#[derive(Debug)]
pub(crate) struct Inbox {
    /// From sockets, after the verify pool. Bounded: who sends waits.
    pub outside: mpsc::Receiver<Event>,
    /// What the replica says to itself, and what its shell tells it. Bounded by the protocol (votes, STOPDATA and checkpoints of its
    /// own, and its own requests), and separate, because a full outside must never keep a replica from hearing itself.
    pub own: mpsc::Receiver<Event>,
}

/// Where a replica's wishes go.
#[derive(Debug)]
pub(crate) struct Outbox<F> {
    /// What is to be done, to the disk thread.
    pub batches: mpsc::Sender<Batch<Vec<Action>>>,
    /// What forgotten clients were promised, to whoever asks for it in their place.
    pub orphans: mpsc::Sender<Sealed<Request>>,
    /// What looks through it before.
    pub vote_guard: VoteGuard<F>,
}

/// Most events handled before what they ask for is handed on.
const EVENTS_PER_BATCH_MAX: usize = 256;

/// Runs a replica until nobody can send it events any more or the disk thread has stopped.
pub(crate) async fn run<F: From<HostFault>>(
    mut replica: Replica,
    clock: Clock,
    mut inbox: Inbox,
    mut outbox: Outbox<F>,
    status: watch::Sender<ReplicaStatus>,
) {
    let mut actions = Vec::new();
    let mut tracker = StatusTracker::now(&replica);
    // With a gap in its memory, which the group would rather have than one more silent member.
    let mut goes_on_anyway = false;
    loop {
        // Whoever asks for them takes them one by one.
        if let Ok(place) = outbox.orphans.try_reserve()
            && let Some(orphan) = replica.take_orphans(1).pop()
        {
            place.send(orphan);
        }
        let deadline = clock.instant(replica.deadline());
        let event = tokio::select! {
            biased;
            Some(event) = inbox.own.recv() => event,
            event = inbox.outside.recv() => match event {
                Some(event) => event,
                None => return,
            },
            () = tokio::time::sleep_until(deadline) => Event::Wake,
        };
        outbox.vote_guard.retreat.hear(&event);
        replica.handle(clock.now(), event, &mut actions);
        for _ in 1..EVENTS_PER_BATCH_MAX {
            let Ok(event) = inbox.own.try_recv().or_else(|_| inbox.outside.try_recv()) else { break };
            outbox.vote_guard.retreat.hear(&event);
            replica.handle(clock.now(), event, &mut actions);
        }
        // Whoever keeps the inbox full must not keep the replica from judging its leader.
        if clock.now() >= replica.deadline() {
            replica.handle(clock.now(), Event::Wake, &mut actions);
        }
        outbox.vote_guard.retreat.overhear(&actions);
        if let Some(instance) = outbox.vote_guard.votes.note_all(&actions).filter(|_| !goes_on_anyway) {
            let farewell =
                Batch { records: Vec::new(), then: outbox.vote_guard.retreat.farewell().into_iter().collect() };
            if outbox.batches.send(farewell).await.is_err() {
                return;
            }
            let missed = fall_silent(&mut inbox, &mut outbox.vote_guard).await;
            if outbox.vote_guard.end(instance) {
                return;
            }
            goes_on_anyway = true;
            missed.into_iter().for_each(|event| replica.handle(clock.now(), event, &mut actions));
        }
        name_open_sessions(|client| replica.lowest_session(client), &mut actions);
        for batch in split(std::mem::take(&mut actions)).into_iter().flatten() {
            if outbox.batches.send(batch).await.is_err() {
                return;
            }
        }
        tracker.follow(&replica);
        status.send_if_modified(|known| {
            let pending_since = replica.oldest_pending().map(|since| clock.past(since));
            let current = ReplicaStatus {
                changed: tracker.changed,
                changes: tracker.changes,
                progressed: tracker.progressed,
                pending_since,
                ..status_of(&replica)
            };
            std::mem::replace(known, current) != current
        });
    }
}

/// Says nothing for a while, and hears who else is silent. What others send again when they are asked is let go of; the rest is given back.
async fn fall_silent<F>(inbox: &mut Inbox, vote_guard: &mut VoteGuard<F>) -> Vec<Event> {
    let (until, mut missed) = (tokio::time::Instant::now() + vote_guard.retreat.pause(), Vec::new());
    while let Ok(Some(event)) = tokio::time::timeout_at(until, inbox.outside.recv()).await {
        vote_guard.retreat.hear(&event);
        if !matches!(event, Event::Request(_) | Event::Message(_)) {
            missed.push(event);
        }
    }
    missed
}

/// The regency that began last, for log lines.
struct StatusTracker {
    regency: Regency,
    leader: ReplicaId,
    is_synced: bool,
    is_silent: bool,
    changed: Option<RegencyChange>,
    changes: RegencyChanges,
    delivered: InstanceId,
    progressed: Option<Instant>,
}

impl StatusTracker {
    fn now(replica: &Replica) -> Self {
        Self {
            regency: replica.regency(),
            leader: replica.leader(),
            is_synced: replica.is_synced(),
            is_silent: replica.is_silent(),
            changed: None,
            changes: RegencyChanges::default(),
            delivered: replica.delivered(),
            progressed: None,
        }
    }

    /// One line for each regency that begins, and a quiet one for each that is entered and has not begun.
    fn follow(&mut self, replica: &Replica) {
        if replica.delivered() != self.delivered {
            (self.delivered, self.progressed) = (replica.delivered(), Some(Instant::now()));
        }
        let (regency, leader, is_synced) = (replica.regency(), replica.leader(), replica.is_synced());
        if self.is_silent && !replica.is_silent() {
            tracing::info!(delivered = %replica.delivered(), %regency, "this replica speaks: whatever it may have forgotten can do no harm");
        }
        self.is_silent = replica.is_silent();
        if (regency, is_synced) == (self.regency, self.is_synced) {
            return;
        }
        let reason = replica.last_stop_reason();
        let why = reason.map_or_else(|| "unknown".to_owned(), |reason| reason.to_string());
        if !is_synced {
            tracing::debug!(%regency, %leader, reason = why, "left the regency before");
            // The leader of the regency that began last is the one that is replaced.
            (self.regency, self.is_synced) = (regency, is_synced);
            return;
        }
        tracing::info!(%regency, old_leader = %self.leader, new_leader = %leader, reason = why, "a new regency began");
        self.changed = Some(RegencyChange { reason, at: SystemTime::now() });
        self.changes.count(reason);
        (self.regency, self.leader, self.is_synced) = (regency, leader, is_synced);
    }
}

/// Where this replica stands.
#[must_use]
pub(crate) fn status_of(replica: &Replica) -> ReplicaStatus {
    let (pending_requests, pending_bytes) = replica.pending();
    ReplicaStatus {
        regency: replica.regency(),
        is_synced: replica.is_synced(),
        changed: None,
        changes: RegencyChanges::default(),
        progressed: None,
        is_silent: replica.is_silent(),
        is_transferring: replica.is_transferring(),
        leader: replica.leader(),
        delivered: replica.delivered(),
        highest_claimed: replica.highest_claimed(),
        pending_requests,
        pending_bytes,
        pending_since: None,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use mod_smart::Recipients;
    use mod_smart::own_votes::{OwnVotes, Retreat};

    use super::*;
    use crate::replica::own_votes::LostVotesMarker;

    #[tokio::test]
    async fn timers_run_though_the_inbox_is_never_empty() {
        let view = mod_smart::View::flat(mod_smart::GroupId([0; 32]), 4).unwrap();
        let replica = Replica::new(ReplicaId(1), view.clone(), mod_smart::Limits::default());
        let ((events, outside), (_own, own)) = (mpsc::channel(1_000), mpsc::channel(1));
        for _ in 0..1_000 {
            events.send(Event::Connected(ReplicaId(2))).await.unwrap();
        }
        drop(events);
        let ((batches, mut done), (status, _)) = (mpsc::channel(1_000), watch::channel(ReplicaStatus::default()));
        let vote_guard = VoteGuard {
            votes: OwnVotes::new(ReplicaId(1)),
            retreat: Retreat::new(ReplicaId(1), view.clone()),
            lost_votes: LostVotesMarker::of(std::path::Path::new("nowhere")),
            faults: crate::Faults::<HostFault>::channel().0,
        };
        let outbox = Outbox { batches, orphans: mpsc::channel(1).0, vote_guard };
        run(replica, Clock::start(), Inbox { outside, own }, outbox, status).await;
        let mut actions = Vec::new();
        while let Some(batch) = done.recv().await {
            actions.extend(batch.then);
        }
        let is_status =
            |action: &Action| matches!(action, Action::Send(Recipients::Others, mod_smart::Message::Status(_)));
        assert_eq!(actions.iter().filter(|action| is_status(action)).count(), 1, "it is due once, at the beginning");
    }

    #[test]
    fn changes_of_regency_are_counted_by_reason_and_those_without_one_as_well() {
        let mut changes = RegencyChanges::default();
        for reason in [Some(StopReason::Slow), Some(StopReason::Shown), None, Some(StopReason::Slow)] {
            changes.count(reason);
        }
        let counted: Vec<_> = changes.iter().filter(|(_, count)| *count > 0).collect();
        assert_eq!(counted, [("slow", 2), ("shown", 1), ("unknown", 1)]);
    }
}
