//! What a member executes, remembers and answers.

use std::assert_matches;

use bytes::Bytes;
use mod_smart::settings::{FaultModel, WrittenSettings};
use mod_smart::{Client, FrontendId, InstanceId, ReplicaId, Request, RequestId, Sequence, SessionId};

use super::{ADMINISTRATOR, Key, Keys, USER, change_to, membership, text};
use crate::command::{Call, Command, Invalid, Operation, Reading, validate};
use crate::executor::Image;
use crate::identity::{Caller, Peer};
use crate::limits::{CALLERS_MAX, OPERATION_BYTES_MAX};
use crate::message::{ToClient, ToMember};
use crate::outcome::{Failure, Outcome};
use crate::server::{Messages, Query, Server, last_accepted};
use crate::service::{At, BadState, Service, State};

/// A service that keeps its operations as pages, and answers with their count.
#[derive(Default)]
pub(super) struct Log(Vec<Bytes>);

impl Service for Log {
    fn execute(&mut self, operation: Bytes, at: &At<'_>) -> Bytes {
        self.0.push(operation.clone());
        match &operation[..] {
            b"time" => at.micros.to_string().into(),
            b"full" => vec![0; OPERATION_BYTES_MAX].into(),
            b"excess" => vec![0; OPERATION_BYTES_MAX + 1].into(),
            _ => self.query(operation),
        }
    }

    fn query(&self, _: Bytes) -> Bytes {
        self.0.len().to_string().into()
    }

    fn snapshot(&self) -> State {
        State::from_pages(self.0.clone())
    }

    fn restore(&mut self, state: State) -> Result<(), BadState> {
        self.0 = state.into_pages();
        Ok(())
    }
}

pub(super) struct Member(pub(super) Server<Log>);

impl Member {
    pub(super) fn new() -> Self {
        Self::from(Server::new(Log::default(), membership()).image())
    }

    fn from(image: Image) -> Self {
        let mut server = Server::new(Log::default(), membership());
        server.restore(image, &mut Vec::new()).unwrap();
        server.on_recovered(server.membership().number());
        Self(server)
    }

    pub(super) fn deliver(&mut self, instance: u64, requests: &[Request]) -> Messages {
        let mut messages = Vec::new();
        self.0.deliver(self.0.membership().number(), InstanceId(instance), requests, &mut messages);
        messages
    }

    fn execute(&mut self, request: Request) -> Outcome {
        let [(_, ToClient::Reply { outcome, .. })] = &self.deliver(1, &[request])[..] else { panic!("one reply") };
        Outcome::decode(outcome.clone()).unwrap()
    }

    fn query(&mut self, accepted: Option<u64>) -> Vec<Option<Bytes>> {
        let (peer, mut messages) = (Peer { caller: caller(1), client: USER.public() }, Vec::new());
        self.0.query(
            Query { peer, membership: self.0.membership().number(), id: 1, operation: text("") },
            accepted.map(InstanceId),
            &mut messages,
        );
        answers(messages)
    }
}

fn answers(messages: Messages) -> Vec<Option<Bytes>> {
    let answer = |(_, message)| if let ToClient::Answer { result, .. } = message { Some(result) } else { None };
    messages.into_iter().filter_map(answer).collect()
}

fn caller(number: usize) -> Caller {
    let mut name = [0; 32];
    name[..8].copy_from_slice(&(number as u64).to_be_bytes());
    Caller(name)
}

pub(super) fn request(client: Client, body: Bytes) -> Request {
    Request { id: RequestId { client, session: SessionId(1), sequence: Sequence(1) }, body }
}

pub(super) fn call_of(
    key: &Key,
    name: usize,
    number: u64,
    repeated_since: Option<u64>,
    operations: Vec<Operation>,
) -> Request {
    let call = Call { introduction: key.introduce(caller(name)), number, repeated_since, operations };
    request(Client::Frontend(FrontendId(caller(name).0)), call.encode())
}

fn call(name: usize, number: u64, repeated_since: Option<u64>, operation: &'static str) -> Request {
    call_of(&USER, name, number, repeated_since, vec![Operation::Execute(text(operation))])
}

pub(super) fn reading(member: u8, micros: u64) -> Request {
    let reading = Reading::sign(
        membership().view().group(),
        ReplicaId(member.into()),
        Key(member).folder(),
        micros,
        [0; 32],
        &Key(member),
    );
    request(Client::Replica(ReplicaId(3)), reading.encode())
}

fn result(result: &'static str) -> Outcome {
    Outcome::Results(vec![Ok(text(result))])
}

#[test]
fn a_call_that_comes_again_is_answered_and_not_executed_also_after_a_restore() {
    let mut member = Member::new();
    assert_eq!(member.execute(call(1, 1, None, "x")), result("1"));
    let mut member = Member::from(Image::decode(vec![member.0.image().encode().concat()]).unwrap());
    assert_eq!(member.execute(call(1, 1, Some(0), "x")), result("1"));
    assert_eq!(member.execute(call(1, 2, Some(0), "x")), result("2"));
    assert_eq!(member.deliver(1, &[call(1, 1, None, "x")]), [], "an older call");
}

#[test]
fn a_repeated_call_of_an_evicted_caller_is_never_executed_twice() {
    let mut member = Member::new();
    member.deliver(1, &[call(0, 1, None, "x"), call(0, 2, None, "x")]);
    let others: Vec<_> = (1..=CALLERS_MAX).map(|name| call_of(&USER, name, 1, None, Vec::new())).collect();
    member.deliver(2, &others);
    assert_eq!(member.execute(call(0, 1, Some(0), "x")), Outcome::Forgotten);
    assert_eq!(member.execute(call(0, 2, Some(1), "x")), Outcome::Forgotten, "the entry of call 1 proves nothing");
    assert_eq!(member.execute(call(0, 3, Some(member.0.calls()), "x")), result("3"), "it began after the eviction");
}

#[test]
fn results_are_bounded_and_the_oldest_are_forgotten_without_executing_again() {
    let mut member = Member::new();
    assert_eq!(member.execute(call(0, 1, None, "excess")), Outcome::Results(vec![Err(Failure::ResultTooLarge)]));
    let two = vec![Operation::Execute(text("full")); 2];
    for name in 1..=4 {
        let Outcome::Results(results) = member.execute(call_of(&USER, name, 1, None, two.clone())) else { panic!() };
        assert_eq!(results.len(), 1, "the second operation is left for the next call");
    }
    assert_eq!(member.execute(call(1, 1, Some(0), "x")), Outcome::Forgotten);
    assert_eq!(member.execute(call(1, 2, Some(0), "x")), result("6"));
}

#[test]
fn one_member_can_neither_advance_the_time_nor_hold_it_back() {
    let (mut member, mut number) = (Member::new(), 0);
    let mut time_after = |readings: &[Request]| {
        member.deliver(1, readings);
        number += 1;
        member.execute(call(1, number, None, "time"))
    };
    assert_eq!(time_after(&[reading(3, u64::MAX)]), result("0"));
    assert_eq!(time_after(&[reading(0, 10), reading(1, 20)]), result("20"));
    assert_eq!(time_after(&[reading(0, 10), reading(1, 5)]), result("20"));

    let mut member = Member::new();
    member.deliver(1, &[reading(0, 30), reading(0, 10), reading(1, 40), reading(1, 10)]);
    assert_eq!(member.execute(call(1, 1, None, "time")), result("30"), "old readings were ordered again");
}

#[test]
fn a_query_waits_for_what_the_member_has_accepted_or_may_have_before_its_restart() {
    let mut member = Member::new();
    assert_eq!(member.query(Some(0)), []);
    assert_eq!(answers(member.deliver(1, &[call(1, 1, None, "x")])), [Some(text("1"))]);
    assert_eq!(member.query(Some(1)), [Some(text("1"))]);
    assert_eq!(member.query(None), [None], "it has lost its votes");
    assert_eq!(member.query(Some(2)), []);
    let change = call_of(&ADMINISTRATOR, 2, 1, None, vec![change_to(membership().next().build().unwrap())]);
    assert_eq!(answers(member.deliver(2, &[change])), [None], "the next membership may have gone on");
    assert_eq!(member.query(Some(0)), [None]);
}

#[test]
fn only_an_administrator_changes_the_membership_and_nothing_is_executed_after_that_in_the_old_one() {
    let (mut member, next) = (Member::new(), membership().next().without_member(3).build().unwrap());
    let change = |key, number, to| call_of(key, 1, number, None, vec![change_to(to)]);
    assert_eq!(member.execute(change(&USER, 1, next.clone())), Outcome::Results(vec![Err(Failure::NotAdministrator)]));
    assert_eq!(member.execute(change(&ADMINISTRATOR, 2, membership())), Outcome::Results(vec![Err(Failure::NotNext)]));
    assert_eq!(member.deliver(2, &[change(&ADMINISTRATOR, 3, next.clone()), call(2, 1, None, "x")]).len(), 1);
    assert!(!member.0.deliver(0, InstanceId(3), &[call(3, 1, None, "x")], &mut Vec::new()));
    assert_eq!((member.0.image().membership(), member.0.image().delivered()), (&next, InstanceId(0)));
    assert_eq!(member.execute(call(2, 1, Some(0), "x")), result("1"));
}

#[test]
fn a_change_is_refused_and_the_service_goes_on_if_its_state_is_too_large_to_hand_over() {
    // The pages share one mebibyte.
    let with_mebibytes = |count| {
        let service = Log(vec![Bytes::from(vec![0; 1 << 20]); count]);
        Member::from(Server::new(service, membership()).image())
    };
    let change = || call_of(&ADMINISTRATOR, 2, 1, None, vec![change_to(membership().next().build().unwrap())]);
    let (mut large, mut fitting) = (with_mebibytes(4096), with_mebibytes(4096 - 20));
    let Outcome::Results(results) = large.execute(change()) else { panic!("forgotten") };
    assert_matches!(&results[..], [Err(why)] if why.to_string().contains("too large"), "{results:?}");
    assert!(large.0.is_in(0));
    assert_eq!(large.execute(call(1, 1, None, "x")), result("4097"));

    assert_eq!(fitting.execute(change()), result(""));
    assert!(fitting.0.is_in(1));
}

#[test]
fn nobody_speaks_for_another_client_or_another_clock() {
    let check = |request: &Request| validate(request, &membership(), &Keys, &mut None);
    let (good, of_another_caller) = (call(1, 1, None, "x"), call(2, 1, None, "x"));
    assert_eq!(check(&good), Ok(()));
    assert_eq!(check(&Request { body: of_another_caller.body, ..good.clone() }), Err(Invalid::Signature));
    assert_eq!(check(&call_of(&Key(7), 1, 1, None, Vec::new())), Err(Invalid::NotAdmitted));
    assert_eq!(check(&call_of(&Key(3), 1, 1, None, Vec::new())), Err(Invalid::NotAdmitted), "a member");
    assert_eq!(check(&reading(0, 1)), Ok(()));
    let forged = Reading::sign(membership().view().group(), ReplicaId(0), Key(0).folder(), 1, [0; 32], &Key(3));
    assert_eq!(check(&Request { body: forged.encode(), ..reading(0, 1) }), Err(Invalid::Signature));
    let resubmitted = request(Client::Replica(ReplicaId(3)), good.body);
    assert_eq!((check(&resubmitted), Member::new().deliver(1, &[resubmitted])), (Ok(()), Vec::new()));
}

#[test]
fn an_image_has_the_same_pages_however_it_is_cut_and_changed_bytes_never_panic() {
    let (mut member, mut random) = (Member::new(), fastrand::Rng::with_seed(1));
    member.deliver(1, &[call(1, 1, None, "one"), call(2, 1, None, ""), call(3, 1, None, "three"), reading(0, 5)]);
    let (image, change) = (member.0.image().encode(), change_to(membership().next().build().unwrap()));
    let samples = [image.concat(), call_of(&USER, 1, 1, Some(1), vec![change]).body, reading(0, 1).body];
    for _ in 0..500 {
        let mut rest = image.concat();
        let pieces =
            std::iter::from_fn(|| (!rest.is_empty()).then(|| rest.split_to(random.usize(..9).min(rest.len()))));
        assert_eq!(Image::decode(pieces.collect()).unwrap().encode().pieces, image.pieces);
        for sample in &samples {
            let mut bytes = sample.to_vec();
            bytes[random.usize(..sample.len())] = random.u8(..);
            let bytes = Bytes::from(bytes);
            drop((Image::decode(vec![bytes.clone()]), Command::decode(bytes.clone()), Outcome::decode(bytes.clone())));
            drop((ToMember::decode(bytes.clone()), ToClient::decode(bytes)));
        }
    }
}

#[test]
fn a_call_holds_one_change_at_most_and_its_settings_are_checked() {
    let check = |request: &Request| validate(request, &membership(), &Keys, &mut None);
    let settings = WrittenSettings { window: Some(23), ..WrittenSettings::default() };
    let change = change_to(membership().next().ordering(settings.try_into().unwrap()).build().unwrap());
    let good = call_of(&USER, 1, 1, None, vec![Operation::Execute(text("x")), change.clone()]);
    assert_eq!(check(&good), Ok(()));
    assert_matches!(check(&call_of(&USER, 1, 1, None, vec![change; 2])), Err(Invalid::Malformed(_)));

    let mut without_window = good.body.to_vec();
    let window = without_window.windows(8).position(|bytes| bytes == 23_u64.to_be_bytes()).unwrap();
    without_window[window + 7] = 0;
    assert_matches!(check(&Request { body: without_window.into(), ..good }), Err(Invalid::Malformed(_)));
}

#[test]
fn one_wrong_clock_does_not_set_the_time_where_members_only_crash() {
    let settings = WrittenSettings { fault_model: Some(FaultModel::Crash), ..WrittenSettings::default() };
    let crash_only = membership().next().ordering(settings.try_into().unwrap()).build().unwrap();
    let mut member = Member::from(Server::new(Log::default(), crash_only).image());
    member.deliver(1, &[reading(3, u64::MAX)]);
    assert!(!member.0.is_serving(), "it has no time yet");
    member.deliver(2, &[reading(0, 10), reading(1, 10)]);
    assert_eq!((member.0.is_serving(), member.execute(call(1, 1, None, "time"))), (true, result("10")));
}

#[test]
fn a_member_does_not_serve_while_one_false_clock_sets_the_time() {
    let mut member = Member::new();
    member.deliver(1, &[reading(0, 5_000), reading(3, 1)]);
    assert!(!member.0.is_serving());
    member.deliver(2, &[reading(1, 5_001)]);
    assert!(member.0.is_serving());
    assert_eq!(member.execute(call(1, 1, None, "time")), result("5000"));
}

#[test]
fn a_clock_that_was_ahead_hides_no_lag_and_no_other_member_can_feign_one() {
    let mut member = Member::new();
    // Member 3 submits them all.
    member.deliver(1, &[reading(3, 9_000), reading(3, 5_000), reading(0, 1)]);
    assert_eq!([3, 0].map(|id| member.0.reading_of(Key(id).public())), [Some(5_000), None]);
}

#[test]
fn a_member_sees_that_two_clocks_which_were_once_ahead_hold_the_time() {
    let mut member = Member::new();
    member.deliver(1, &[reading(0, 9_000), reading(1, 5_000), reading(3, 5_000)]);
    assert_eq!(member.0.clock_offset_of(Key(3).public()), Some(0));
    member.deliver(2, &[reading(1, 8_000), reading(1, 6_000), reading(3, 6_000)]);
    assert_eq!(member.0.clock_offset_of(Key(3).public()), Some(2_000));
}

#[test]
fn a_member_that_forgoes_its_state_serves_nobody_until_it_has_a_later_one() {
    let (mut member, mut other, mut messages) = (Member::new(), Member::new(), Vec::new());
    let clocks = [reading(0, 1), reading(1, 1), reading(2, 1)];
    member.deliver(1, &clocks);
    assert_eq!(member.query(Some(2)), []);
    other.deliver(2, &[call(1, 1, None, "x")]);
    member.0.forgo(other.0.image(), &mut messages);
    assert_eq!(answers(messages), [None]);

    let decision = [&clocks[..], &[call(1, 2, None, "x")]].concat();
    assert!(member.deliver(3, &decision).is_empty() && !member.0.is_serving() && !member.0.is_in(0));
    assert_eq!((member.query(Some(0)), member.0.lacks_state_after(0)), (vec![None], Some(InstanceId(3))));

    other.deliver(3, &decision);
    member.0.restore(other.0.image(), &mut Vec::new()).unwrap();
    assert_eq!((member.query(Some(3)), member.0.lacks_state_after(0)), (vec![Some(text("2"))], None));
    member.deliver(4, &clocks);
    assert!(member.0.is_serving());
}

#[test]
fn a_member_that_recovers_without_its_state_forgets_neither_its_votes_nor_its_membership() {
    let (mut member, mut other) = (Member::new(), Member::new());
    other.deliver(1, &[call(1, 1, None, "x")]);
    let earlier = other.0.image();
    other.deliver(2, &[call_of(&ADMINISTRATOR, 2, 1, None, vec![change_to(membership().next().build().unwrap())])]);
    member.0.forgo(other.0.image(), &mut Vec::new());
    member.0.restore(earlier, &mut Vec::new()).unwrap();
    assert!(!member.0.is_in(0), "it would execute the next group's decisions with a gap");

    for member in [&mut member, &mut other] {
        member.deliver(7, &[]);
    }
    assert_eq!(member.0.lacks_state_after(1), None, "its replica saves no checkpoint yet");
    member.0.on_recovered(1);
    assert_eq!(member.0.lacks_state_after(1), Some(InstanceId(7)));
    member.0.restore(other.0.image(), &mut Vec::new()).unwrap();
    assert_eq!(member.query(Some(0)), [], "it may have accepted instance 8");
    assert_eq!(answers(member.deliver(8, &[])), [Some(text("1"))]);
}

#[test]
fn a_readmitted_member_answers_only_when_its_service_has_caught_up_with_its_replica() {
    let accepted = |is_silent| last_accepted(is_silent, InstanceId(40), InstanceId(0)).map(|instance| instance.0);
    let mut member = Member::new();
    member.deliver(39, &[]);
    assert_eq!(member.query(accepted(true)), [None]);
    assert_eq!(member.query(accepted(false)), []);
    assert_eq!(answers(member.deliver(40, &[call(1, 1, None, "x")])), [Some(text("1"))]);
}

#[test]
fn a_pinned_read_is_answered_after_the_decision_of_its_call_and_leaves_no_trace() {
    let (mut member, mut unasked) = (Member::new(), Member::new());
    let pin = |member: &mut Member, call| {
        let (peer, mut messages) = (Peer { caller: caller(1), client: USER.public() }, Vec::new());
        member.0.query(
            Query { peer, membership: crate::pinned::marked(call), id: 1, operation: text("") },
            None,
            &mut messages,
        );
        answers(messages)
    };
    assert_eq!(pin(&mut member, 1), []);
    let decisions = [vec![call(2, 1, None, "x")], vec![call_of(&USER, 1, 1, None, Vec::new()), call(2, 2, None, "x")]];
    assert_eq!(answers(member.deliver(1, &decisions[0])), []);
    assert_eq!(answers(member.deliver(2, &decisions[1])), [Some(text("2"))]);
    (1..).zip(&decisions).for_each(|(instance, requests)| drop(unasked.deliver(instance, requests)));
    assert_eq!(member.0.image().encode().concat(), unasked.0.image().encode().concat());

    assert_eq!(pin(&mut member, 1), [], "its call has passed");
    assert_eq!(answers(member.deliver(3, &[call(1, 2, None, "x")])), []);
}
