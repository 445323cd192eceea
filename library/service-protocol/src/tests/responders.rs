//! Which members a client troubles for an answer, and what a bad one among them costs.

use std::assert_matches;
use std::collections::BTreeMap;
use std::time::Duration;

use mod_smart::{ReplicaId, SessionId, Time, Voters};

use super::{Key, USER, membership, text};
use crate::client::{Client, Credentials, Output};
use crate::command::Operation;
use crate::identity::Caller;
use crate::message::{Status, ToClient, ToMember};
use crate::outcome::Outcome;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Manner {
    Correct,
    Mute,
    Lying,
    Slow,
}

/// A client, and four members that answer it after a [`ROUND_TRIP`].
struct World {
    client: Client,
    is_query: bool,
    manners: [Manner; 4],
    is_subscribed: [bool; 4],
    now: Time,
    /// The number of the last operation, which is also its ticket and the number of its call.
    number: u64,
    arrivals: BTreeMap<(Time, u64, ReplicaId), ToClient>,
}

const ROUND_TRIP: Duration = Duration::from_micros(500);

impl World {
    fn new(caller: u8, is_query: bool) -> Self {
        let (key, caller) = (Box::new(Key(caller)), Caller([caller; 32]));
        let credentials = Credentials { caller, key, introduction: USER.introduce(caller), session: SessionId(5) };
        let mut client = Client::new(membership(), credentials);
        let status =
            ToClient::Status(Status { membership: 0, is_serving: true, calls: 0, next: None, folder: Key(0).folder() });
        (0..4).for_each(|member| client.on_message(Time(0), ReplicaId(member), status.clone()));
        let (manners, arrivals) = ([Manner::Correct; 4], BTreeMap::new());
        Self { client, is_query, manners, is_subscribed: [true; 4], now: Time(0), number: 0, arrivals }
    }

    /// Runs one operation to its true result. Returns how long it took, and who had to answer.
    fn operate(&mut self) -> (Duration, Voters) {
        let (began, mut troubled) = (self.now, Voters::NONE);
        self.number += 1;
        if self.is_query {
            self.client.query(self.now, self.number, text("q"));
        } else {
            self.client.invoke(self.number, Operation::Execute(text("x")));
        }
        loop {
            for output in self.client.poll(self.now) {
                match output {
                    Output::Send(members, message) => {
                        for member in members.iter() {
                            if self.must_answer(member, &message) && troubled.insert(member) {
                                self.answer(member);
                            }
                        }
                    }
                    done => {
                        assert_eq!(done, Output::Done(self.number, Ok(text("true"))));
                        return (Duration::from_nanos(self.now.0 - began.0), troubled);
                    }
                }
            }
            self.now = self.client.deadline();
            if let Some(first) = self.arrivals.first_entry().filter(|first| first.key().0 <= self.now) {
                let ((at, _, member), message) = first.remove_entry();
                self.now = at;
                self.client.on_message(at, member, message);
            }
        }
    }

    fn must_answer(&mut self, member: ReplicaId, message: &ToMember) -> bool {
        match message {
            ToMember::Subscribe { .. } | ToMember::Unsubscribe => {
                self.is_subscribed[member.index()] = *message != ToMember::Unsubscribe;
                self.is_subscribed[member.index()]
            }
            ToMember::Request { .. } => {
                assert!(!self.is_query, "a query was ordered");
                self.is_subscribed[member.index()]
            }
            _ => matches!(message, ToMember::Query { .. }),
        }
    }

    fn answer(&mut self, member: ReplicaId) {
        let (delay, result) = match self.manners[member.index()] {
            Manner::Correct => (ROUND_TRIP, text("true")),
            Manner::Mute => return,
            Manner::Lying => (ROUND_TRIP / 2, text("lie")),
            Manner::Slow => (ROUND_TRIP * 100, text("true")),
        };
        let message = if self.is_query {
            ToClient::Answer { id: self.number, result: Some(result) }
        } else {
            ToClient::Reply { number: self.number, outcome: Outcome::Results(vec![Ok(result)]).encode() }
        };
        self.arrivals.insert((self.now.after(delay), self.number, member), message);
    }
}

#[test]
fn as_few_members_answer_as_a_result_needs_and_callers_share_them_out() {
    for (is_query, needed) in [(true, 3), (false, 2)] {
        let mut answers = [0; 4];
        for caller in 0..4 {
            let mut world = World::new(caller, is_query);
            assert_eq!(world.operate().1.len(), 4, "it knows no latency yet");
            (0..50).flat_map(|_| world.operate().1.iter()).for_each(|member| answers[member.index()] += 1);
        }
        assert_eq!(answers, [50 * needed; 4]);
    }
}

#[test]
fn a_mute_slow_or_lying_member_costs_one_short_delay() {
    for manner in [Manner::Mute, Manner::Slow, Manner::Lying] {
        for (is_query, good_operations) in [(true, 0), (true, 10), (false, 0), (false, 10)] {
            let mut world = World::new(0, is_query);
            (0..good_operations).for_each(|_| _ = world.operate());
            world.manners[1] = manner;
            let operations: Vec<_> = (0..200).map(|_| world.operate()).collect();
            let delays: Vec<_> = operations.iter().map(|it| it.0).filter(|taken| *taken > ROUND_TRIP).collect();
            let longest = ROUND_TRIP * if manner == Manner::Lying { 2 } else { 8 };
            assert_matches!(delays[..], [taken] if taken <= longest, "{manner:?}, {is_query}: {delays:?}");
            assert!(operations.iter().filter(|(_, troubled)| troubled.contains(ReplicaId(1))).count() <= 7);
        }
    }
}

#[test]
fn where_latency_is_high_the_first_result_shows_whom_to_prefer() {
    let mut world = World::new(0, false);
    world.manners = [Manner::Mute, Manner::Slow, Manner::Slow, Manner::Correct];
    assert!((0..5).all(|_| world.operate().0 == ROUND_TRIP * 100));
    assert_eq!(world.operate().1, [1, 3].map(ReplicaId).into_iter().collect());
}

#[test]
fn one_slow_measurement_does_not_stretch_the_timeout_of_a_client_for_long() {
    for is_query in [true, false] {
        let mut world = World::new(0, is_query);
        world.manners = [Manner::Slow; 4];
        world.operate();
        world.manners = [Manner::Correct; 4];
        (0..10).for_each(|_| _ = world.operate());
        world.manners[1] = Manner::Mute;
        let (taken, _) = world.operate();
        assert!(ROUND_TRIP < taken && taken < ROUND_TRIP * 20, "{is_query}: {taken:?}");
    }
}
