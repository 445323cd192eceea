//! The table of requests, over links whose queues the tests inspect.
#![allow(clippy::unwrap_used, clippy::disallowed_methods)]

mod channels;

use std::assert_matches;
use std::cell::RefCell;
use std::rc::Rc;

use mod_smart::{GroupId, Signature};

use super::*;
use crate::limits::OUTBOX_BYTES_MAX;

const GROUP: GroupId = GroupId([5; 32]);
const WINDOW: u64 = 8;

const HEAD: &[u8] = b"head";

struct Key;

impl Signer for Key {
    fn sign(&self, _: &[u8]) -> Signature {
        Signature([7; 64])
    }
}

/// A link whose queue has the bound of a real link.
#[derive(Clone, Default)]
struct TestLink {
    frames: Rc<RefCell<Vec<Bytes>>>,
    observed: Rc<RefCell<Vec<Observation>>>,
}

impl TestLink {
    fn count(&self, is_wanted: impl Fn(&Observation) -> bool) -> usize {
        self.observed.borrow().iter().filter(|it| is_wanted(it)).count()
    }

    fn is_lagging(&self) -> bool {
        let last = self.observed.borrow().iter().copied().rfind(|it| matches!(it, Observation::Lagging(_)));
        last == Some(Observation::Lagging(true))
    }
}

impl Link for TestLink {
    fn frame(request: &Bytes) -> Bytes {
        [HEAD, request].concat().into()
    }

    fn send(&self, frame: Bytes) -> bool {
        let mut frames = self.frames.borrow_mut();
        let fits = frames.iter().chain([&frame]).map(Bytes::len).sum::<usize>() <= OUTBOX_BYTES_MAX;
        frames.extend(fits.then_some(frame));
        fits
    }

    fn observe(&self, what: Observation) {
        self.observed.borrow_mut().push(what);
    }
}

/// A table with its nodes' queues.
struct World {
    table: InFlight<&'static str, Key, TestLink>,
    outboxes: Vec<TestLink>,
    now: Instant,
}

fn world(n: usize) -> World {
    let outboxes: Vec<_> = (0..n).map(|_| TestLink::default()).collect();
    let nodes = outboxes.clone();
    let origin = RequestSender {
        view: View::flat(GROUP, n).unwrap(),
        frontend: FrontendId([1; 32]),
        key: Arc::new(Key),
        session: SessionId(100),
        session_window: WINDOW,
    };
    let mut world = World { table: InFlight::new(origin, nodes, Arc::default()), outboxes, now: Instant::now() };
    for i in 0..n as u16 {
        world.table.on_connected(ReplicaId(i), world.now);
    }
    world
}

impl World {
    /// The requests that a node would be sent now.
    fn sent(&self, replica: usize) -> Vec<Sealed<Request>> {
        let frames = self.outboxes[replica].frames.take();
        frames.iter().map(|frame| Sealed::<Request>::trusted(frame.slice(HEAD.len()..)).unwrap()).collect()
    }

    fn sequences(&self, replica: usize) -> Vec<u64> {
        self.sent(replica).iter().map(|request| request.value().id.sequence.0).collect()
    }

    fn submit(&mut self, body: &'static str) {
        self.table.submit(Bytes::from_static(body.as_bytes()), vec![body], self.now);
    }

    fn answer(&mut self, replica: u16, sequence: u64, answer: Answer) -> Vec<&'static str> {
        let digest = self.table.requests.get(&Sequence(sequence)).map_or(Digest([0; 32]), |r| r.digest);
        let answer = RequestAnswer { session: self.table.session, sequence: Sequence(sequence), digest, answer };
        match self.table.on_answer(ReplicaId(replica), &answer, self.now) {
            Answered::Nothing => Vec::new(),
            Answered::Held(waiters) => waiters,
            Answered::SessionEnded => vec!["session ended"],
        }
    }

    /// Lets `time` pass, and gives up the requests that are due. Only the client of the body "awaited" has not timed
    /// out.
    fn gives_up_after(&mut self, time: Duration) -> bool {
        self.now += time;
        let now = self.now;
        self.table
            .give_up(|body| if *body == "awaited" { now + RESEND_AFTER } else { now }, SessionId(0), now)
            .is_some()
    }

    fn pass(&mut self, time: Duration) {
        self.now += time;
        self.table.on_wake(self.now);
    }
}

#[test]
fn a_request_is_held_at_exactly_f_plus_one_distinct_nodes() {
    let mut world = world(4);
    world.submit("a");
    for replica in 0..4 {
        assert_eq!(world.sequences(replica), [1]);
    }
    assert!(world.answer(3, 1, Answer::Held).is_empty(), "f are not enough");
    assert!(world.answer(3, 1, Answer::Held).is_empty(), "nor is one of them twice");
    assert_eq!(world.answer(1, 1, Answer::Held), ["a"]);
    assert!(world.answer(2, 1, Answer::Held).is_empty(), "said once");
    assert_eq!(world.table.requests.len(), 1, "kept for the last node");
    world.answer(0, 1, Answer::Held);
    assert!(world.table.requests.is_empty() && world.table.settled.is_empty());
    assert_eq!(world.table.settled_bytes, 0);
    assert_eq!(world.outboxes[3].count(|it| *it == Observation::Held), 1);
}

#[test]
fn a_group_of_two_or_three_needs_two_holders_and_a_lone_node_only_itself() {
    for n in [2, 3] {
        let mut world = world(n);
        world.submit("a");
        assert!(world.answer(0, 1, Answer::Held).is_empty(), "one disk of {n}");
        assert_eq!(world.answer(1, 1, Answer::Held), ["a"]);
    }
    let mut world = world(1);
    world.submit("a");
    assert_eq!(world.answer(0, 1, Answer::Held), ["a"]);
}

#[test]
fn an_answer_about_another_request_counts_for_nothing() {
    let mut world = world(4);
    world.submit("a");
    let digest = Digest([9; 32]);
    for replica in 0..4 {
        let wrong = RequestAnswer { session: SessionId(100), sequence: Sequence(1), digest, answer: Answer::Held };
        assert_matches!(world.table.on_answer(ReplicaId(replica), &wrong, world.now), Answered::Nothing);
    }
    world.answer(2, 77, Answer::Held);
    assert_eq!(world.outboxes[2].count(|it| matches!(it, Observation::Garbage(_))), 2);
    assert!(world.answer(9, 1, Answer::Held).is_empty(), "no member");
    assert_eq!(world.table.requests.len(), 1);
}

#[test]
fn what_a_node_was_too_loaded_for_is_sent_again_with_growing_pauses() {
    let mut world = world(4);
    world.submit("a");
    world.sent(2);
    for pause in [RETRY_AFTER_MIN, RETRY_AFTER_MIN * 2, RETRY_AFTER_MIN * 4] {
        world.answer(2, 1, Answer::Overloaded);
        world.pass(pause - Duration::from_millis(1));
        assert!(world.sequences(2).is_empty());
        world.pass(Duration::from_millis(1));
        assert_eq!(world.sequences(2), [1]);
    }
    world.answer(2, 1, Answer::Held);
    world.submit("b");
    world.sent(2);
    world.answer(2, 2, Answer::Window);
    assert_eq!(world.table.deadline(), Some(world.now + RETRY_AFTER_MIN), "a node that holds is fresh again");
    assert_eq!(world.outboxes[2].count(|it| *it == Observation::Overloaded), 4);
}

#[test]
fn a_node_that_comes_back_is_sent_all_that_is_kept_and_its_earlier_word_counts_no_more() {
    let mut world = world(4);
    world.table.on_disconnected(ReplicaId(3));
    for body in ["a", "b", "c"] {
        world.submit(body);
    }
    assert!(world.sequences(3).is_empty(), "away");
    for replica in 0..3 {
        world.answer(replica, 2, Answer::Held);
    }
    world.pass(SETTLED_KEPT / 2);
    world.table.on_connected(ReplicaId(3), world.now);
    assert_eq!(world.sequences(3), [1, 2, 3], "also the one that is held already");
    world.sent(0);
    world.table.on_connected(ReplicaId(0), world.now);
    assert_eq!(world.sequences(0), [1, 2, 3], "its disk may be lost, and with it what it held");
    world.answer(0, 1, Answer::Held);
    world.table.on_disconnected(ReplicaId(0));
    assert!(world.answer(1, 1, Answer::Held).is_empty(), "one node alone holds it now");
    assert_eq!(world.answer(2, 1, Answer::Held), ["a"]);
}

#[test]
fn held_requests_are_kept_for_a_while_only() {
    let mut world = world(4);
    for (sequence, body) in (1..).zip(["a", "b", "c"]) {
        world.submit(body);
        world.answer(0, sequence, Answer::Held);
        world.answer(1, sequence, Answer::Held);
    }
    assert_eq!(world.table.requests.len(), 3);
    world.pass(SETTLED_KEPT);
    assert!(world.table.requests.is_empty());
    let large: &'static str = "x".repeat(SETTLED_BYTES_MAX / 2).leak();
    for (sequence, left) in [(4, 1), (5, 1), (6, 1)] {
        world.submit(large);
        world.answer(0, sequence, Answer::Held);
        world.answer(1, sequence, Answer::Held);
        assert_eq!(world.table.requests.len(), left, "bounded in bytes");
    }
}

#[test]
fn a_node_that_stops_reading_lags_and_the_others_do_not_notice() {
    let mut world = world(4);
    let large: &'static str = "x".repeat(5 << 20).leak();
    for _ in 0..5 {
        world.submit(large);
        for replica in 0..3 {
            assert_eq!(world.sequences(replica).len(), 1);
        }
    }
    let lagging = || world.outboxes[3].is_lagging();
    assert!(lagging());
    assert_eq!(world.sequences(3), [1, 2, 3], "16 MiB fit");
    world.pass(RETRY_AFTER_MIN);
    assert_eq!(world.sequences(3), [4], "a round of bounded size");
    world.pass(RETRY_AFTER_MIN);
    assert_eq!(world.sequences(3), [5]);
    assert!(!world.outboxes[3].is_lagging());
}

#[test]
fn an_answer_that_never_comes_is_asked_for_again() {
    let mut world = world(4);
    world.submit("a");
    world.answer(0, 1, Answer::Held);
    for replica in 0..4 {
        world.sent(replica);
    }
    world.pass(RESEND_AFTER);
    assert!(world.sequences(0).is_empty(), "has answered");
    for replica in 1..4 {
        assert_eq!(world.sequences(replica), [1]);
    }
    assert_eq!(world.table.deadline(), Some(world.now + RESEND_AFTER));
}

#[test]
fn a_session_ends_when_a_correct_node_says_so() {
    let mut world = world(4);
    for body in ["a", "b", "c"] {
        world.submit(body);
    }
    world.answer(0, 2, Answer::Held);
    world.answer(1, 2, Answer::Held);
    assert!(world.answer(2, 1, Answer::Stale).is_empty(), "one may lie");
    assert!(world.answer(2, 3, Answer::Stale).is_empty(), "as often as it likes");
    assert_eq!(world.answer(3, 1, Answer::Stale), ["session ended"]);
    world.sent(0);
    world.table.begin_session(SessionId(7), world.now);
    assert_eq!(world.table.session, SessionId(101), "sessions only grow");
    let again = world.sent(0);
    let ids: Vec<_> = again.iter().map(|r| (r.value().id.session.0, r.value().id.sequence.0)).collect();
    assert_eq!(ids, [(101, 1), (101, 2)]);
    assert_eq!(again[1].value().body, "c");
    world.answer(0, 1, Answer::Held);
    assert_eq!(world.answer(1, 1, Answer::Held), ["a"]);
}

#[test]
fn a_new_session_begins_where_a_correct_node_says_that_sessions_are_open() {
    let mut world = world(4);
    let open = |world: &mut World, replica: u16, session: u64| {
        let (session, digest) = (SessionId(session), Digest([0; 32]));
        let open = RequestAnswer { session, sequence: NO_REQUEST, digest, answer: Answer::Stale };
        assert_matches!(world.table.on_answer(ReplicaId(replica), &open, world.now), Answered::Nothing);
    };
    world.submit("a");
    open(&mut world, 0, u64::MAX);
    world.table.begin_session(SessionId(200), world.now);
    assert_eq!(world.table.session, SessionId(200), "one node may lie");
    open(&mut world, 1, 900);
    open(&mut world, 2, 300);
    world.table.begin_session(SessionId(7), world.now);
    assert_eq!(world.table.session, SessionId(900));
    open(&mut world, 1, 1_000);
    open(&mut world, 0, 5);
    open(&mut world, 2, 950);
    world.table.begin_session(SessionId(7), world.now);
    assert_eq!(world.table.session, SessionId(950), "the latest word of each counts");
    assert_eq!(world.outboxes[0].count(|it| matches!(it, Observation::Garbage(_))), 0);
    assert_eq!(world.sent(3).last().unwrap().value().body, "a");
}

#[test]
fn so_many_requests_go_out_without_an_answer_and_no_more() {
    let mut world = world(4);
    for sent in 0..WINDOW {
        assert!(world.table.has_room(), "{sent}");
        world.submit("a");
    }
    assert!(!world.table.has_room(), "the window of the session");
    for sequence in 2..=WINDOW {
        world.answer(0, sequence, Answer::Held);
        world.answer(1, sequence, Answer::Held);
    }
    assert!(!world.table.has_room(), "its low edge has not moved");
    world.answer(0, 1, Answer::Held);
    world.answer(1, 1, Answer::Held);
    assert!(world.table.has_room());
}

#[test]
fn one_node_alone_is_its_own_f_plus_one() {
    let mut world = world(1);
    world.submit("a");
    assert_eq!(world.answer(0, 1, Answer::Held), ["a"]);
    assert!(world.table.requests.is_empty());
}

#[test]
fn the_full_requests_in_flight_follow_the_round_trip_and_not_a_queue() {
    let room_after = |acknowledgements_ms: &[u64]| {
        let mut world = world(4);
        world.table.session_window = 4096;
        for (sequence, ms) in (1..).zip(acknowledgements_ms) {
            world.submit("a");
            world.now += Duration::from_millis(*ms);
            (0..4).for_each(|node| drop(world.answer(node, sequence, Answer::Held)));
        }
        std::iter::from_fn(|| world.table.has_room_for_full(0).then(|| world.table.number(world.now))).count()
    };
    assert_eq!([&[][..], &[1], &[150], &[2000], &[1, 6000, 6000, 6000]].map(room_after), [16, 16, 60, 64, 16]);
}

#[test]
fn a_request_that_the_nodes_pass_over_is_given_up_and_a_slow_one_is_not() {
    let mut world = world(1);
    for body in ["refused", "taken", "awaited"] {
        world.submit(body);
    }
    assert!(!world.gives_up_after(UNANSWERED_MIN * 10), "the link may be slow");
    world.answer(0, 2, Answer::Held);
    world.sent(0);
    assert!(world.gives_up_after(Duration::ZERO));
    let [again] = &world.sent(0)[..] else { panic!("one is awaited") };
    let Request { id, body } = again.value();
    assert_eq!((id.session.0, id.sequence.0, &body[..]), (101, 1, &b"awaited"[..]));
}

#[test]
fn requests_that_nobody_waits_for_are_given_up_once_the_nodes_have_had_time() {
    let mut world = world(1);
    while world.table.has_room() {
        world.submit("refused");
    }
    assert!(!world.gives_up_after(UNANSWERED_MIN / 2));
    assert!(world.gives_up_after(UNANSWERED_MIN / 2));
    assert!(world.table.has_room() && world.table.requests.is_empty());
}

#[test]
fn nothing_is_given_up_in_the_last_session() {
    let mut world = world(1);
    world.table.session = SessionId(u64::MAX);
    world.submit("refused");
    assert!(!world.gives_up_after(UNANSWERED_MIN));
}
