//! The rules for a replica's actions that need no I/O, so that simulations can share them.
//!
//! A host passes the actions of each step through [`name_open_sessions`] and [`split`], makes the journal records of
//! each batch durable, and then performs the other actions in order. This crate's host lets votes overtake client
//! requests on the way to the journal, and lets execution lag behind the messages. It sends messages with
//! [`Links::send`]. Only [early proposals](mod_smart::Replica::take_early_proposals) leave at once.

use std::collections::BTreeMap;

use mod_smart::certificate::VoteKind;
use mod_smart::request::NO_REQUEST;
use mod_smart::{
    Action, Answer, Client, Event, InstanceId, Message, Recipients, Record, ReplicaId, RequestId, SessionId, Statement,
};

use super::disk_thread::Batch;

/// The routes by which a replica's messages leave it.
pub trait Links {
    /// The sending replica.
    fn me(&self) -> ReplicaId;

    /// Passes a message to other members. It is called once for every message, even if `peers` is empty.
    fn transmit(&mut self, peers: Peers, message: &Message);

    /// Queues an event for the sending replica itself.
    fn loop_back(&mut self, event: Event);

    /// Routes a message. The replica gets its own copy as an event, like the messages of other members.
    fn send(&mut self, to: Recipients, message: Message) {
        let me = self.me();
        let (peers, is_recipient) = match to {
            Recipients::One(one) if one == me => (Peers::None, true),
            Recipients::One(peer) => (Peers::One(peer), false),
            Recipients::Others => (Peers::AllBut(me), false),
            Recipients::All => (Peers::AllBut(me), true),
        };
        self.transmit(peers, &message);
        if is_recipient {
            self.loop_back(Event::Message(message.loop_back(me)));
        }
    }
}

/// The recipients of a message without its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peers {
    /// The message is for its sender only.
    None,
    /// One other member.
    One(ReplicaId),
    /// Every member except the sender, which is named.
    AllBut(ReplicaId),
}

impl Peers {
    /// Whether the message is transmitted to this member.
    #[must_use]
    pub fn contains(self, member: ReplicaId) -> bool {
        match self {
            Self::None => false,
            Self::One(peer) => member == peer,
            Self::AllBut(sender) => member != sender,
        }
    }
}

/// Splits the actions of one step at their first `Action::Persist`. The first batch holds the actions before it, which
/// wait for no record of this step. The second holds all records, and the remaining actions in order, which wait until
/// all those records are durable. That is stricter than the protocol requires, but one sync covers the step.
#[must_use]
pub fn split(actions: Vec<Action>) -> [Option<Batch<Vec<Action>>>; 2] {
    let is_record = |action: &Action| matches!(action, Action::Persist(_));
    let barrier = actions.iter().position(is_record).unwrap_or(actions.len());
    let (mut before, mut records, mut then) = (Vec::with_capacity(barrier), Vec::new(), Vec::new());
    for (at, action) in actions.into_iter().enumerate() {
        match action {
            Action::Persist(record) => records.push(record),
            free if at < barrier => before.push(free),
            held => then.push(held),
        }
    }
    let free = (!before.is_empty()).then_some(Batch { records: Vec::new(), then: before });
    let held = (!records.is_empty()).then_some(Batch { records, then });
    [free, held]
}

/// Splits actions into batches for the journal like [`split`]. Clients' requests and their answers also get batches of
/// their own, so that votes can overtake them.
#[must_use]
pub fn batches(actions: Vec<Action>) -> Vec<Batch<Vec<Action>>> {
    let (mut batches, mut run, mut actions) = (Vec::new(), Vec::new(), actions.into_iter().peekable());
    let (mut is_run_of_requests, mut bytes) = (false, 0);
    while let Some(action) = actions.next() {
        let body_bytes = match (&action, actions.peek()) {
            (Action::Persist(Record::Body(body)), Some(Action::Answer(_, digest, _))) if body.digest() == *digest => {
                Some(body.bytes().len())
            }
            _ => None,
        };
        let is_of_request = body_bytes.is_some() || matches!(action, Action::Answer(..));
        if is_of_request != is_run_of_requests || body_bytes.is_some_and(|more| bytes + more > RUN_BYTES_MAX) {
            batches.extend(split(std::mem::take(&mut run)).into_iter().flatten());
            (is_run_of_requests, bytes) = (is_of_request, 0);
        }
        bytes += body_bytes.unwrap_or(0);
        run.push(action);
    }
    batches.extend(split(run).into_iter().flatten());
    batches
}

/// The most bytes of client requests that are joined into one batch for the journal. A larger request has a batch to
/// itself.
const RUN_BYTES_MAX: usize = 256 << 10;

/// Journal records that are held back until a later action needs a write anyway.
#[derive(Debug)]
pub(crate) enum Deferred {
    LastDecision(LastDecision),
    Unacknowledged(Unacknowledged),
}

impl Deferred {
    /// Chooses what to hold back, by whether clients [need acknowledgements](crate::Clients::need_acknowledgements).
    pub(crate) fn new(need_acknowledgements: bool) -> Self {
        match need_acknowledgements {
            true => Self::LastDecision(LastDecision::default()),
            false => Self::Unacknowledged(Unacknowledged::default()),
        }
    }

    pub(crate) fn defer(&mut self, actions: Vec<Action>) -> Vec<Action> {
        match self {
            Self::LastDecision(kept) => kept.defer(actions),
            Self::Unacknowledged(kept) => kept.defer(actions),
        }
    }

    pub(crate) fn take(&mut self) -> Vec<Action> {
        match self {
            Self::LastDecision(kept) => kept.take(),
            Self::Unacknowledged(kept) => kept.take(),
        }
    }
}

/// Holds back the journal record of the last decision until another action follows it.
///
/// Nothing waits for that record, so it needs no sync of its own. It is written with the next actions, at the latest
/// with the periodic STATUS message. A crash before that is like one before a slow sync.
#[derive(Debug, Default)]
pub struct LastDecision(Option<Action>);

impl LastDecision {
    /// Returns the actions to perform now: any decision record that was held back, followed by `actions`. If their last
    /// action is a decision record, and their only record, holds that one back instead.
    #[must_use]
    pub fn defer(&mut self, mut actions: Vec<Action>) -> Vec<Action> {
        if actions.is_empty() {
            return actions;
        }
        actions.splice(0..0, self.0.take());
        let first_record = actions.iter().position(|action| matches!(action, Action::Persist(_)));
        if first_record == Some(actions.len() - 1) {
            self.0 = actions.pop_if(|action| matches!(action, Action::Persist(Record::Decided(_))));
        }
        actions
    }

    /// Takes the held-back record, if any.
    pub fn take(&mut self) -> Vec<Action> {
        self.0.take().into_iter().collect()
    }
}

/// Holds back the journal records of new requests and of the last decision, for applications whose clients do not wait
/// for the acknowledgement [`Answer::Held`].
///
/// These records are written, in their order, before the next action other than a delivery, which is a vote as a rule.
/// So requests cost no syncs of their own. A crash before that is like one before a slow sync, which a delivery does
/// not wait for either.
#[derive(Debug, Default)]
pub struct Unacknowledged {
    records: Vec<Action>,
    bytes: usize,
    has_decision: bool,
}

impl Unacknowledged {
    /// Returns the actions to perform now. Drops the acknowledgements to frontends, and holds back the records that may
    /// wait.
    #[must_use]
    pub fn defer(&mut self, actions: Vec<Action>) -> Vec<Action> {
        let is_acknowledgement = |action: &Action| {
            matches!(action, Action::Answer(RequestId { client: Client::Frontend(_), .. }, _, Answer::Held))
        };
        let (mut due, mut actions) = (Vec::new(), actions.into_iter().peekable());
        while let Some(action) = actions.next() {
            match &action {
                // A request's record may be held back only if its acknowledgement follows it. Any other request is
                // written because a proposed batch needs it, or written again before the journal is truncated, and must
                // not wait.
                Action::Persist(Record::Body(request)) if actions.peek().is_some_and(is_acknowledgement) => {
                    self.bytes += request.bytes().len();
                    self.records.push(action);
                }
                Action::Persist(Record::Decided(_)) => {
                    self.has_decision = true;
                    self.records.push(action);
                }
                Action::Deliver(_) if !self.has_decision => due.push(action),
                _ if is_acknowledgement(&action) => {}
                _ => due.extend(self.take().into_iter().chain([action])),
            }
        }
        if self.bytes > UNACKNOWLEDGED_BYTES_MAX {
            due.extend(self.take());
        }
        due
    }

    /// Takes the held-back records.
    pub fn take(&mut self) -> Vec<Action> {
        std::mem::take(self).records
    }
}

/// The most bytes of unacknowledged requests that are kept from the journal until the next vote. Beyond that they are
/// written at once, so that the vote for them has less to wait for.
const UNACKNOWLEDGED_BYTES_MAX: usize = 1 << 20;

/// Whether the action concerns the application's state or its checkpoints, and so goes to the executor. Such actions
/// keep their order among themselves, and no other action waits for them.
#[must_use]
pub const fn is_execution(action: &Action) -> bool {
    match action {
        Action::Deliver(_)
        | Action::DeliverTentatively(_)
        | Action::Retract
        | Action::TakeCheckpoint { .. }
        | Action::KeepStable(_)
        | Action::Truncate(_)
        | Action::FindChunks { .. }
        | Action::InstallState { .. }
        | Action::InstallPieces { .. } => true,
        Action::Persist(_)
        | Action::Sign(..)
        | Action::Send(..)
        | Action::Answer(..)
        | Action::SendDecisions { .. }
        | Action::SendChunk { .. }
        | Action::Report(_) => false,
    }
}

/// The instance in which this action casts an ACCEPT, if it does.
#[must_use]
pub fn accepted_in(action: &Action) -> Option<InstanceId> {
    match action {
        Action::Sign(_, Statement::Vote(vote)) if vote.kind == VoteKind::Accept => Some(vote.instance),
        _ => None,
    }
}

/// For each client that `actions` tell that its session has ended, prepends an answer with the lowest session number
/// that the client may use next. The client cannot derive the number from its clock: it may have been evicted, and
/// other clients may have started with greater numbers.
pub fn name_open_sessions(lowest: impl Fn(Client) -> SessionId, actions: &mut Vec<Action>) {
    let ended: BTreeMap<Client, _> = (actions.iter())
        .filter_map(|action| match action {
            Action::Answer(id, digest, Answer::Stale) => Some((id.client, *digest)),
            _ => None,
        })
        .collect();
    let name = |(client, digest)| {
        let id = RequestId { client, session: lowest(client), sequence: NO_REQUEST };
        Action::Answer(id, digest, Answer::Stale)
    };
    actions.splice(0..0, ended.into_iter().map(name));
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use mod_smart::certificate::{Vote, VoteKind};
    use mod_smart::{
        Digest, Epoch, GroupId, InstanceId, Limits, Misbehaviour, MisbehaviourKind, Replica, Request, Statement, Time,
        View,
    };

    use super::*;

    /// Replica 1 of four, with the recipients of its messages.
    struct Reached(Vec<u16>);

    impl Links for Reached {
        fn me(&self) -> ReplicaId {
            ReplicaId(1)
        }

        fn transmit(&mut self, peers: Peers, _: &Message) {
            self.0.extend((0..4).filter(|member| peers.contains(ReplicaId(*member))));
        }

        fn loop_back(&mut self, _: Event) {
            self.0.push(1);
        }
    }

    #[test]
    fn a_message_reaches_each_recipient_once_and_its_sender_last() {
        let reached = |to| {
            let mut links = Reached(Vec::new());
            links.send(to, Message::Probe(0));
            links.0
        };
        assert_eq!(reached(Recipients::One(ReplicaId(1))), [1]);
        assert_eq!(reached(Recipients::One(ReplicaId(2))), [2]);
        assert_eq!(reached(Recipients::Others), [0, 2, 3]);
        assert_eq!(reached(Recipients::All), [0, 2, 3, 1]);
    }

    #[test]
    fn nothing_overtakes_a_barrier() {
        let vote = Vote { kind: VoteKind::Write, instance: InstanceId(1), epoch: Epoch(0), digest: Digest([0; 32]) };
        let status = || Action::Report(Misbehaviour { replica: ReplicaId(1), kind: MisbehaviourKind::DoubleVote });
        let sign = || Action::Sign(Recipients::All, Statement::Vote(vote));
        let [free, held] =
            split(vec![status(), Action::Persist(Record::Voted(vote)), sign(), status()]).map(Option::unwrap);
        assert!(free.records.is_empty());
        assert_eq!(free.then, [status()]);
        assert_eq!(held.records, [Record::Voted(vote)]);
        assert_eq!(held.then, [sign(), status()]);
        assert!(split(Vec::new()).iter().all(Option::is_none));
    }

    /// The last action of a lone replica that orders a request.
    fn record_of_a_decision() -> Action {
        let (me, group, key) = (ReplicaId(0), GroupId([0; 32]), crate::keys::VoteKey::from_secret([1; 32]));
        let mut replica = Replica::new(me, View::flat(group, 1).unwrap(), Limits::default());
        let id = RequestId { client: Client::Replica(me), session: SessionId(1), sequence: mod_smart::Sequence(1) };
        let mut events = vec![Event::Request(Request { id, body: bytes::Bytes::new() }.seal(group, &key))];
        let mut last = None;
        while let Some(event) = events.pop() {
            let mut actions = Vec::new();
            replica.handle(Time(0), event, &mut actions);
            last = actions.last().cloned();
            for action in actions {
                if let Action::Sign(_, vote) = action {
                    events.push(Event::Message(vote.sign(group, me, &key).loop_back(me)));
                }
            }
        }
        last.unwrap()
    }

    #[test]
    fn the_record_of_a_decision_waits_for_the_next_action_and_stays_before_it() {
        let vote = Vote { kind: VoteKind::Accept, instance: InstanceId(1), epoch: Epoch(0), digest: Digest([0; 32]) };
        let record = record_of_a_decision();
        let decided = || record.clone();
        let (voted, other) = (|| Action::Persist(Record::Voted(vote)), || Action::Retract);
        let mut last = LastDecision::default();
        assert_eq!(last.defer(vec![other(), decided()]), [other()]);
        assert_eq!(last.defer(Vec::new()), []);
        assert_eq!(last.defer(vec![other(), decided()]), [decided(), other(), decided()]);
        for kept_as_it_is in [vec![voted(), decided()], vec![decided(), other()], vec![voted()], vec![other()]] {
            assert_eq!(last.defer(kept_as_it_is.clone()), kept_as_it_is);
        }
    }

    #[test]
    fn unacknowledged_requests_wait_in_order_for_any_action_but_a_delivery() {
        let key = crate::keys::frontend::FrontendKey::generate().unwrap();
        let id = RequestId { client: Client::Frontend(key.id()), session: SessionId(1), sequence: NO_REQUEST };
        let body_of = |bytes| Request { id, body: vec![0; bytes].into() }.seal(GroupId([0; 32]), &key);
        let body = |bytes| Action::Persist(Record::Body(body_of(bytes)));
        let held = || Action::Answer(id, Digest([0; 32]), Answer::Held);
        let (decided, mut kept) = (record_of_a_decision(), Unacknowledged::default());
        let Action::Persist(Record::Decided(record)) = decided.clone() else { panic!() };
        let proof = record.proof;
        let (instance, epoch) = (proof.instance(), proof.epoch());
        let deliver = Action::Deliver(mod_smart::Decision { instance, epoch, proof, requests: Vec::new(), skipped: 0 });
        assert_eq!(kept.defer(vec![body(1), held(), deliver.clone(), decided.clone()]), std::slice::from_ref(&deliver));
        assert_eq!(kept.defer(vec![body(2), held(), held()]), []);
        assert_eq!(kept.defer(vec![deliver.clone()]), [body(1), decided, body(2), deliver]);
        assert_eq!(kept.defer(vec![body(1), held(), Action::Retract]), [body(1), Action::Retract]);
        assert_eq!(kept.defer(vec![body(3)]), [body(3)], "a vote may rest on it");
        assert_eq!(kept.defer(vec![body(UNACKNOWLEDGED_BYTES_MAX), held()]).len(), 1);
    }

    #[test]
    fn a_client_is_told_the_lowest_open_session_before_its_own_is_reported_stale() {
        let answer = |client: u16, session: u64, sequence: u64, answer| {
            let (client, session) = (Client::Replica(ReplicaId(client)), SessionId(session));
            let id = RequestId { client, session, sequence: mod_smart::Sequence(sequence) };
            Action::Answer(id, Digest([0; 32]), answer)
        };
        let answers =
            vec![answer(3, 7, 1, Answer::Stale), answer(1, 7, 1, Answer::Held), answer(3, 7, 2, Answer::Stale)];
        let mut actions = answers.clone();
        name_open_sessions(|_| SessionId(90), &mut actions);
        assert_eq!(actions, [vec![answer(3, 90, 0, Answer::Stale)], answers].concat());
    }
}
