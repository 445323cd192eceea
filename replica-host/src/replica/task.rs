//! The task that owns a replica: it turns events into batches of actions for the disk thread.
//!
//! The task makes no protocol decision. The actions after a record are performed only when the record is durable. Early
//! proposals wait for nothing, so this task sends them itself.

pub(super) mod distances;
mod transfers;

use std::sync::Arc;
use std::time::{Instant, SystemTime};

use bytes::Bytes;
use mod_smart::{
    Action, Dropped, Event, GroupId, InstanceId, Message, Regency, Replica, ReplicaId, Request, Sealed, Time,
};
use tokio::sync::{mpsc, watch};

use self::distances::RoundTripUpdater;
use self::transfers::Transfers;
pub use crate::application::status::{RegencyChange, RegencyChanges, ReplicaStatus};
use crate::fault::HostFault;
use crate::net::directory::MemberIds;
use crate::replica::actions::{Deferred, batches, name_open_sessions};
use crate::replica::clock::Clock;
use crate::replica::disk_thread::Batch;
use crate::replica::disk_thread::queue::BatchSender;
use crate::replica::drop_pace::DropPace;
use crate::replica::observation::ProtocolMetrics;
use crate::replica::own_votes::VoteGuard;

/// The two queues from which the replica task takes its events.
#[derive(Debug)]
pub struct Inbox {
    /// Verified events from the network. Senders wait while it is full.
    pub outside: mpsc::Receiver<Event>,
    /// Events from the replica itself and from its host. The protocol bounds them: its own votes, STOPDATA, checkpoints
    /// and requests. The queue is separate so that a full `outside` never blocks them.
    pub own: mpsc::Receiver<Event>,
}

/// The destinations of a replica's output.
#[derive(Debug)]
pub(crate) struct Outbox<F, S> {
    /// Sends a message to all other members, past the disk thread and the effects task.
    pub send_early: S,
    /// The queue to the disk thread, which makes a batch's records durable before its actions are performed.
    pub batches: BatchSender<Vec<Action>>,
    /// The journal records that are held back so that they can share the sync of a later batch.
    pub deferred: Deferred,
    /// The queue for acknowledged requests whose clients' sessions have ended. The effects task submits them again in
    /// this replica's name.
    pub orphans: mpsc::Sender<Sealed<Request>>,
    /// The queue for bodies to submit in this replica's name, and the application's no-op body.
    pub no_ops: (mpsc::Sender<Vec<Bytes>>, Bytes),
    /// Checks the actions, before they are passed on, for signs that this replica has forgotten votes of its own.
    pub vote_guard: VoteGuard<F>,
}

/// Sends the held-back records, such as the last decision, to the journal. If the process ends first, that instance is
/// decided again after the restart.
impl<F, S> Drop for Outbox<F, S> {
    fn drop(&mut self) {
        batches(self.deferred.take()).into_iter().for_each(|batch| self.batches.try_send(batch));
    }
}

/// What the replica task needs besides the replica and its queues.
pub(crate) struct TaskSetup {
    /// Names the group in log lines.
    pub group: GroupId,
    /// Names the members in log lines.
    pub ids: MemberIds,
    pub clock: Clock,
    pub round_trips: RoundTripUpdater,
}

/// The most events that are handled before their actions are passed on.
const EVENTS_PER_BATCH_MAX: usize = 256;

/// Runs a replica until its inbox is closed or the disk thread has stopped.
pub(crate) async fn run<F: From<HostFault>>(
    mut replica: Replica,
    setup: TaskSetup,
    mut inbox: Inbox,
    mut outbox: Outbox<F, impl FnMut(Message)>,
    status: watch::Sender<ReplicaStatus>,
    metrics: Arc<ProtocolMetrics>,
) {
    let TaskSetup { group, ids, clock, mut round_trips } = setup;
    replica.enable_early_proposals();
    replica.enable_chunk_reuse();
    let mut actions = Vec::new();
    let mut tracker = StatusTracker::now(&replica);
    let mut transfers = Transfers::default();
    let mut drops = DropPace::default();
    // Set once this replica is known to have forgotten votes but must go on voting, because the group cannot tolerate
    // one more non-voting member.
    let mut continues_despite_lost_votes = false;
    loop {
        // Pass on at most one acknowledged request whose session has ended, and only if the effects task, which submits
        // it again, has room for it.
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
        let now = clock.now();
        round_trips.update(&mut replica, now);
        outbox.vote_guard.withdrawal.note_received(&event);
        handle(&mut replica, now, event, &mut drops, &mut actions);
        for _ in 1..EVENTS_PER_BATCH_MAX {
            let Ok(event) = inbox.own.try_recv().or_else(|_| inbox.outside.try_recv()) else { break };
            outbox.vote_guard.withdrawal.note_received(&event);
            handle(&mut replica, clock.now(), event, &mut drops, &mut actions);
        }
        // Fire the replica's timers here too. Otherwise a sender that keeps the inbox full would suppress the leader
        // timeout.
        if clock.now() >= replica.deadline() {
            replica.handle(clock.now(), Event::Wake, &mut actions);
        }
        outbox.vote_guard.withdrawal.note_sent(&actions);
        if let Some(instance) = outbox.vote_guard.votes.note_all(&actions).filter(|_| !continues_despite_lost_votes) {
            let farewell =
                Batch { records: Vec::new(), then: outbox.vote_guard.withdrawal.farewell().into_iter().collect() };
            if outbox.batches.send(farewell).await.is_err() {
                return;
            }
            let missed = pause_voting(&mut inbox, &mut outbox.vote_guard).await;
            // Show the replica as non-voting already, because recording the lost votes may have to wait for the disk.
            // If the replica goes on, its status is set anew below.
            status.send_modify(|known| known.is_silent = true);
            if outbox.vote_guard.end(instance).await {
                return;
            }
            continues_despite_lost_votes = true;
            missed.into_iter().for_each(|event| replica.handle(clock.now(), event, &mut actions));
        }
        replica.take_early_proposals().for_each(&mut outbox.send_early);
        if replica.take_leader_test(now) {
            let (leader, member) = (replica.leader(), ids.of(replica.leader()));
            tracing::info!(%leader, member, "the leader has fallen silent: testing it with an empty request");
            // Submit a request without effect, which the leader must order. If the queue is full, the requests in it
            // test the leader just as well.
            drop(outbox.no_ops.0.try_send(vec![outbox.no_ops.1.clone()]));
        }
        transfers.follow(&replica, &actions);
        name_open_sessions(|client| replica.next_session(client), &mut actions);
        for batch in batches(outbox.deferred.defer(std::mem::take(&mut actions))) {
            if outbox.batches.send(batch).await.is_err() {
                return;
            }
        }
        tracker.follow(group, &ids, &replica);
        metrics.follow(&replica, transfers.in_a_row(), now);
        status.send_if_modified(|known| {
            let pending_since = replica.oldest_pending().map(|since| clock.past(since));
            let current = ReplicaStatus {
                regency_begun: tracker.begun,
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

/// Gives the replica an event, and logs a message that it drops.
fn handle(replica: &mut Replica, now: Time, event: Event, drops: &mut DropPace, actions: &mut Vec<Action>) {
    replica.handle(now, event, actions);
    if let Some(dropped @ Dropped { sender, kind, reason, .. }) = replica.dropped()
        && let Some(total) = drops.note(now, dropped)
    {
        let (regency, delivered) = (replica.regency(), replica.delivered());
        tracing::debug!(%sender, kind, reason = reason.to_string(), total, %regency, %delivered, "dropped a message");
    }
}

/// Pauses a replica that has found that it forgot votes: sends nothing for a while, and records which other members do
/// not vote either. Requests and messages are dropped, because their senders repeat them on demand; the other events
/// are returned.
async fn pause_voting<F>(inbox: &mut Inbox, vote_guard: &mut VoteGuard<F>) -> Vec<Event> {
    let (until, mut missed) = (tokio::time::Instant::now() + vote_guard.withdrawal.pause(), Vec::new());
    while let Ok(Some(event)) = tokio::time::timeout_at(until, inbox.outside.recv()).await {
        vote_guard.withdrawal.note_received(&event);
        if !matches!(event, Event::Request(_) | Event::Message(_)) {
            missed.push(event);
        }
    }
    missed
}

/// Tracks changes of the replica's state for log lines and for [`ReplicaStatus`].
struct StatusTracker {
    begun: Regency,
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
            begun: replica.regency(),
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

    /// Updates the tracked state from the replica. Logs each completed leader change, and at debug level each one that
    /// has started.
    fn follow(&mut self, group: GroupId, ids: &MemberIds, replica: &Replica) {
        if replica.delivered() != self.delivered {
            (self.delivered, self.progressed) = (replica.delivered(), Some(Instant::now()));
        }
        let (regency, leader, is_synced) = (replica.regency(), replica.leader(), replica.is_synced());
        if self.is_silent && !replica.is_silent() {
            tracing::info!(delivered = %replica.delivered(), %regency, %group, "this replica speaks: whatever it may have forgotten can do no harm");
        }
        self.is_silent = replica.is_silent();
        if (regency, is_synced) == (self.regency, self.is_synced) {
            return;
        }
        let reason = replica.last_stop_reason();
        let why = reason.map_or_else(|| "unknown".to_owned(), |reason| reason.to_string());
        if !is_synced {
            tracing::debug!(%regency, %leader, reason = why, "left the regency before");
            // The leader change is not complete, so keep the old leader. The log line at its completion names that one
            // as the leader that was replaced.
            (self.regency, self.is_synced) = (regency, is_synced);
            return;
        }
        let (old_member, new_member) = (ids.of(self.leader), ids.of(leader));
        tracing::info!(%regency, old_leader = %self.leader, new_leader = %leader, old_member, new_member,
            reason = why, %group, "a new regency began");
        self.changed = Some(RegencyChange { reason, at: SystemTime::now() });
        self.changes.count(reason);
        self.begun = regency;
        (self.regency, self.leader, self.is_synced) = (regency, leader, is_synced);
    }
}

/// The replica's status as far as the consensus knows it. The history of leader changes and the wall-clock times are
/// left empty.
#[must_use]
pub fn status_of(replica: &Replica) -> ReplicaStatus {
    let (pending_requests, pending_bytes) = replica.pending();
    ReplicaStatus {
        regency: replica.regency(),
        is_synced: replica.is_synced(),
        regency_begun: replica.regency(),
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
    use std::assert_matches;
    use std::time::Duration;

    use mod_smart::own_votes::{OwnVotes, VoterWithdrawal};
    use mod_smart::{Client, Limits, Recipients, Record, RequestId, Sequence, SessionId, View};
    use tokio::time::timeout;

    use super::*;
    use crate::keys::frontend::FrontendKey;
    use crate::replica::own_votes::LostVotesMarker;

    const DEADLINE: Duration = Duration::from_secs(60);

    fn vote_guard(me: ReplicaId, view: View) -> VoteGuard<HostFault> {
        VoteGuard {
            votes: OwnVotes::new(me),
            withdrawal: VoterWithdrawal::new(me, view),
            lost_votes: LostVotesMarker::of(std::path::Path::new("nowhere")),
            damage: Arc::default(),
            faults: crate::Faults::channel().0,
        }
    }

    fn task_setup(group: GroupId) -> TaskSetup {
        TaskSetup { group, ids: MemberIds::default(), clock: stuck_clock(), round_trips: RoundTripUpdater::default() }
    }

    /// A clock that stops within a commit's usual time, so a stall of the machine fires no timeout.
    fn stuck_clock() -> Clock {
        let clock = Clock::start();
        clock.commit_begins();
        clock
    }

    /// The test stands in for a disk that completes the first commit and no other.
    #[tokio::test(start_paused = true)]
    async fn only_the_first_proposal_waits_for_the_disk() {
        let (me, group, key) = (ReplicaId(0), GroupId([0; 32]), FrontendKey::generate().unwrap());
        let view = View::flat(group, 4).unwrap();
        let limits = Limits { instances_open_max: 2, batch_requests_max: 1, ..Limits::default() };
        let replica = Replica::new(me, view.clone(), limits);
        let request = |sequence| {
            let id = RequestId { client: Client::Frontend(key.id()), session: SessionId(1), sequence };
            Event::Request(Request { id, body: Bytes::new() }.seal(group, &key))
        };
        let ((events, outside), (_own, own)) = (mpsc::channel(8), mpsc::channel(1));
        let ((batches, mut disk), (early, mut sent)) = (mpsc::channel(8), mpsc::channel(8));
        let send_early = move |message| early.try_send(message).unwrap();
        let outbox = Outbox {
            send_early,
            batches: batches.into(),
            deferred: Deferred::new(true),
            orphans: mpsc::channel(1).0,
            no_ops: (mpsc::channel(1).0, Bytes::new()),
            vote_guard: vote_guard(me, view),
        };
        let status = watch::channel(ReplicaStatus::default()).0;
        events.send(request(Sequence(1))).await.unwrap();
        let task =
            tokio::spawn(run(replica, task_setup(group), Inbox { outside, own }, outbox, status, Arc::default()));

        let (_request, first) = (
            timeout(DEADLINE, disk.recv()).await.unwrap().unwrap(),
            timeout(DEADLINE, disk.recv()).await.unwrap().unwrap(),
        );
        assert!(first.records.contains(&Record::Stopped(Regency(1))) && sent.is_empty());
        assert!(first.then.iter().any(|action| matches!(action, Action::Send(_, Message::Propose(_)))));
        for action in first.then {
            if let Action::Sign(_, write) = action {
                events.send(Event::Message(write.sign(group, me, &key).loop_back(me))).await.unwrap();
            }
        }
        events.send(request(Sequence(2))).await.unwrap();
        drop(events);
        timeout(DEADLINE, task).await.unwrap().unwrap();
        let proposed = timeout(DEADLINE, sent.recv()).await.unwrap();
        assert_matches!(proposed, Some(Message::Propose(propose)) if propose.instance == InstanceId(2));
    }

    /// Otherwise a replica under a flood of messages never notices that its leader has failed.
    #[tokio::test(start_paused = true)]
    async fn timers_run_though_the_inbox_is_never_empty() {
        let view = View::flat(GroupId([0; 32]), 4).unwrap();
        let replica = Replica::new(ReplicaId(1), view.clone(), Limits::default());
        let ((events, outside), (_own, own)) = (mpsc::channel(1_000), mpsc::channel(1));
        for _ in 0..1_000 {
            events.send(Event::Connected(ReplicaId(2))).await.unwrap();
        }
        drop(events);
        let ((batches, mut done), (status, _)) = (mpsc::channel(1_000), watch::channel(ReplicaStatus::default()));
        let vote_guard = vote_guard(ReplicaId(1), view);
        let outbox = Outbox {
            send_early: drop,
            batches: batches.into(),
            deferred: Deferred::new(true),
            orphans: mpsc::channel(1).0,
            no_ops: (mpsc::channel(1).0, Bytes::new()),
            vote_guard,
        };
        let running =
            run(replica, task_setup(GroupId([0; 32])), Inbox { outside, own }, outbox, status, Arc::default());
        timeout(DEADLINE, running).await.unwrap();
        let mut actions = Vec::new();
        while let Some(batch) = timeout(DEADLINE, done.recv()).await.unwrap() {
            actions.extend(batch.then);
        }
        let is_status = |action: &Action| matches!(action, Action::Send(Recipients::Others, Message::Status(_)));
        assert_eq!(actions.iter().filter(|action| is_status(action)).count(), 1, "it is due once, at the beginning");
    }
}
