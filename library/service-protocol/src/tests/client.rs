//! What a client believes, and when it asks again.

use std::assert_matches;

use bytes::Bytes;
use mod_smart::{ReplicaId, Request, Sealed, SessionId, Time};

use super::{Key, USER, membership, text};
use crate::client::{Client, Credentials, Output};
use crate::command::{Call, Command, Operation};
use crate::identity::Caller;
use crate::membership::Membership;
use crate::message::{Status, ToClient, ToMember};
use crate::outcome::{Failure, Outcome};

fn connected() -> Client {
    let caller = Caller([9; 32]);
    let credentials =
        Credentials { caller, key: Box::new(Key(9)), introduction: USER.introduce(caller), session: SessionId(5) };
    let mut client = Client::new(membership(), credentials);
    hear(&mut client, &[0, 1, 2, 3], &status(0, None));
    client
}

fn status(membership: u64, next: Option<Membership>) -> ToClient {
    ToClient::Status(Status { membership, is_serving: next.is_none(), calls: 7, folder: Key(0).folder(), next })
}

fn hear(client: &mut Client, members: &[u16], message: &ToClient) -> Vec<Output> {
    let message = ToClient::decode(message.encode()).unwrap();
    members.iter().for_each(|member| client.on_message(Time(0), ReplicaId(*member), message.clone()));
    client.poll(Time(0))
}

fn reply(number: u64, results: &[&'static str]) -> ToClient {
    ToClient::Reply { number, outcome: Outcome::Results(results.iter().map(|it| Ok(text(it))).collect()).encode() }
}

fn answer(result: &'static str) -> ToClient {
    ToClient::Answer { id: 1, result: Some(text(result)) }
}

/// The session and the call of the last request.
fn sent(outputs: &[Output]) -> Option<(u64, Call)> {
    let Some(Output::Send(_, ToMember::Request { request, .. })) = outputs.last() else { return None };
    let Request { id, body } = Sealed::<Request>::trusted(request.clone()).unwrap().value().clone();
    let Ok(Command::Call(call)) = Command::decode(body) else { return None };
    Some((id.session.0, call))
}

fn execute(operation: &'static str) -> Operation {
    Operation::Execute(Bytes::from_static(operation.as_bytes()))
}

#[test]
fn a_result_takes_two_equal_replies_and_what_was_not_executed_goes_first_in_the_next_call() {
    let mut client = connected();
    client.invoke(1, execute("a"));
    client.invoke(2, execute("b"));
    assert_eq!(sent(&client.poll(Time(0))).unwrap().1.operations.len(), 2);
    client.invoke(3, execute("c"));
    assert_eq!(hear(&mut client, &[0, 0], &reply(1, &["lie"])), []);
    assert_eq!(hear(&mut client, &[1], &reply(1, &["true"])), []);
    let outputs = hear(&mut client, &[2], &reply(1, &["true"]));
    assert_eq!(outputs[0], Output::Done(1, Ok(text("true"))));
    assert_eq!(sent(&outputs).unwrap().1.operations, [execute("b"), execute("c")]);
}

#[test]
fn a_query_takes_a_quorum_and_is_pinned_to_a_call_as_soon_as_there_can_be_none() {
    let mut client = connected();
    client.query(Time(0), 1, text("q"));
    client.poll(Time(0));
    assert_eq!(hear(&mut client, &[0], &answer("lie")), []);
    assert_eq!(hear(&mut client, &[1, 2], &answer("true")), [], "the fourth may still come");
    assert_eq!(hear(&mut client, &[3], &answer("true")), [Output::Done(1, Ok(text("true")))]);

    for (last, at) in [(Some(answer("old")), 0), (None, 2_000_000)] {
        let mut client = connected();
        client.query(Time(0), 1, text("q"));
        hear(&mut client, &[0], &answer("old"));
        hear(&mut client, &[1, 2], &answer("new"));
        last.into_iter().for_each(|last| client.on_message(Time(0), ReplicaId(3), last));
        assert_eq!(client.deadline(), Time(at));
        let outputs = client.poll(Time(at));
        assert_eq!((pinned(&outputs).unwrap().0, sent(&outputs).unwrap().1.operations), (1, Vec::new()));
    }
}

/// The call and the id of the first pinned read.
fn pinned(outputs: &[Output]) -> Option<(u64, u64)> {
    outputs.iter().find_map(|output| match output {
        Output::Send(_, ToMember::Query { membership, id, .. }) => Some((crate::pinned::unmarked(*membership)?, *id)),
        _ => None,
    })
}

/// A client whose query has had three answers, and the id under which it has pinned it.
fn pinning() -> (Client, u64) {
    let mut client = connected();
    client.query(Time(0), 1, text("q"));
    client.poll(Time(0));
    hear(&mut client, &[0], &answer("a"));
    hear(&mut client, &[1], &answer("b"));
    let (_, id) = pinned(&hear(&mut client, &[2], &answer("c"))).unwrap();
    (client, id)
}

#[test]
fn a_pinned_read_takes_two_equal_answers_and_fails_only_if_correct_members_differ() {
    for (third, result) in [("b", Ok(text("b"))), ("c", Err(Failure::Disagreement))] {
        let (mut client, id) = pinning();
        let answer = |result| ToClient::Answer { id, result: Some(text(result)) };
        assert_eq!(hear(&mut client, &[0], &answer("a")), []);
        assert_eq!(hear(&mut client, &[1], &answer("b")), []);
        assert_eq!(hear(&mut client, &[2], &answer(third)), [Output::Done(1, result)]);
    }
}

#[test]
fn a_read_that_too_few_answer_is_pinned_to_the_next_call() {
    let (mut client, id) = pinning();
    hear(&mut client, &[0, 1], &reply(1, &[]));
    let (call, next_id) = pinned(&client.poll(Time(1_000_000_000))).unwrap();
    assert!(call == 2 && next_id != id);
    assert_eq!(hear(&mut client, &[0, 1], &ToClient::Answer { id, result: Some(text("late")) }), []);
}

#[test]
fn a_read_is_an_operation_for_members_of_the_last_release() {
    let (mut client, id) = pinning();
    let declined = ToClient::Answer { id, result: None };
    hear(&mut client, &[0, 0], &declined);
    assert_eq!(sent(&hear(&mut client, &[0, 1], &reply(1, &[]))), None, "one member may lie");
    assert_eq!(sent(&hear(&mut client, &[1], &declined)).unwrap().1.operations, [Operation::Query(text("q"))]);
}

#[test]
fn results_that_differ_fail_only_their_operation_and_an_empty_call_replaces_them() {
    let mut client = connected();
    client.invoke(1, execute("odd"));
    client.invoke(2, execute("even"));
    client.poll(Time(0));
    hear(&mut client, &[0], &reply(1, &["a", "equal"]));
    hear(&mut client, &[1], &reply(1, &["b", "equal"]));
    let outputs = hear(&mut client, &[2], &reply(1, &["c", "equal"]));
    assert_eq!(outputs[..2], [Output::Done(1, Err(Failure::Disagreement)), Output::Done(2, Ok(text("equal")))]);
    assert_eq!(sent(&outputs).map(|(_, call)| (call.number, call.operations)), Some((2, Vec::new())));
}

#[test]
fn one_member_can_neither_end_a_session_nor_lead_the_client_away_and_a_repeated_call_says_so() {
    let (mut client, next) = (connected(), membership().next().build().unwrap());
    client.invoke(1, execute("a"));
    assert_eq!(sent(&client.poll(Time(0))).map(|(session, call)| (session, call.repeated_since)), Some((5, None)));
    let ended = |lowest| ToClient::SessionEnded { membership: 0, lowest: SessionId(lowest) };
    assert_eq!(hear(&mut client, &[0], &ended(u64::MAX)), []);
    let (session, call) = sent(&hear(&mut client, &[1], &ended(8))).unwrap();
    assert_eq!((session, call.number, call.repeated_since), (8, 1, Some(7)));

    assert_eq!(hear(&mut client, &[0], &status(0, Some(next.next().build().unwrap()))), []);
    assert_eq!(hear(&mut client, &[1], &status(0, Some(next.clone()))), []);
    assert_eq!(hear(&mut client, &[2], &status(0, Some(next.clone())))[0], Output::Moved(next));
    assert_eq!(sent(&hear(&mut client, &[0], &status(1, None))).unwrap().1, call);
}

/// Otherwise the session's window waits for the missing request, and the client hangs 4,096 calls later.
#[test]
fn a_request_that_no_member_has_got_leaves_no_gap_in_a_session() {
    let mut client = connected();
    client.invoke(1, execute("a"));
    client.poll(Time(0));
    let moved = hear(&mut client, &[0, 1], &status(0, Some(membership().next().build().unwrap())));
    let (session_of_the_lost_request, _) = sent(&moved).unwrap();
    assert_eq!(hear(&mut client, &[0, 1], &reply(1, &["done before"])), [Output::Done(1, Ok(text("done before")))]);
    client.invoke(2, execute("b"));
    assert!(sent(&hear(&mut client, &[0, 1], &status(1, None))).unwrap().0 > session_of_the_lost_request);
}

#[test]
fn a_request_without_a_result_is_sent_again_to_members_that_have_replied_too() {
    let mut client = connected();
    client.invoke(1, execute("a"));
    client.poll(Time(0));
    hear(&mut client, &[0], &reply(1, &["true"]));
    hear(&mut client, &[1], &ToClient::Reply { number: 1, outcome: Outcome::Forgotten.encode() });
    let outputs = client.poll(client.deadline());
    assert_matches!(outputs[..], [Output::Send(members, ToMember::Request { .. })] if members.len() == 4);
}

#[test]
fn a_member_that_keeps_changing_its_status_gets_the_request_once_between_two_resends() {
    let mut client = connected();
    client.invoke(1, execute("a"));
    let resting = Status { membership: 0, is_serving: false, calls: 7, folder: Key(0).folder(), next: None };
    for now in [Time(0), Time(60_000_000_000)] {
        client.poll(now);
        for member in [0, 1, 0, 0, 1].map(ReplicaId) {
            client.on_message(now, member, ToClient::Status(resting.clone()));
            client.on_message(now, member, status(0, None));
        }
        let outputs = client.poll(now);
        assert_eq!(outputs.iter().filter(|it| matches!(it, Output::Send(_, ToMember::Request { .. }))).count(), 2);
    }
}

#[test]
fn members_that_serve_are_pinged_every_five_seconds_and_every_second_while_a_call_is_stuck() {
    let mut client = connected();
    let pinged = |client: &mut Client, second: u64| {
        let pings = client.poll(Time(second * 1_000_000_000)).into_iter();
        pings.map(|it| if let Output::Send(to, ToMember::Ping { .. }) = it { to.len() } else { 0 }).sum::<usize>()
    };
    assert_eq!([1, 2, 3, 4, 5].map(|second| pinged(&mut client, second)), [0, 0, 0, 4, 0]);
    client.on_disconnected(ReplicaId(3));
    client.invoke(1, execute("a"));
    assert_eq!([6, 7, 8].map(|second| pinged(&mut client, second)), [1, 4, 4]);
}
