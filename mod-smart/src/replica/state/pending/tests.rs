//! Tests of the request pool.
#![allow(clippy::unwrap_used)]

use super::fairness::Selection;
use super::*;
use crate::id::{FrontendId, GroupId, Sequence, SessionId};
use crate::seal::NoKey;

fn request(client: u8, sequence: u64, body: &'static [u8]) -> Sealed<Request> {
    let id = RequestId {
        client: Client::Frontend(FrontendId([client; 32])),
        session: SessionId(1),
        sequence: Sequence(sequence),
    };
    Request { id, body: Bytes::from_static(body) }.seal(GroupId([0; 32]), &NoKey)
}

fn admit(pending: &mut Pending, request: &Sealed<Request>, limits: &Limits) -> Result<bool, Answer> {
    pending.admit(Time(0), request, Admission::Asked(None), &Sessions::new(10), limits)
}

fn next_batch(pending: &mut Pending, proposed: &[Digest], limits: &Limits) -> Vec<Digest> {
    pending.next_batch(Selection::new(&Sessions::new(10), limits, 4), proposed, ReplicaId(0), |_| true)
}

#[test]
fn a_request_that_does_not_fit_is_first_in_the_next_batch() {
    let limits = Limits { batch_bytes_max: 400, ..Limits::default() };
    let mut pending = Pending::default();
    let requests = [request(1, 1, b"x"), request(2, 1, b"x"), request(3, 1, &[0; 400]), request(4, 1, b"x")];
    assert!(requests.iter().all(|request| admit(&mut pending, request, &limits) == Ok(true)));
    assert_eq!(next_batch(&mut pending, &[], &limits), [0, 1, 3].map(|at| requests[at].digest()));
    assert_eq!(next_batch(&mut pending, &[], &limits), [requests[2].digest()]);
}

#[test]
fn a_batch_takes_clients_in_turn_and_each_in_its_order() {
    let limits = Limits { batch_requests_max: 4, ..Limits::default() };
    let mut pending = Pending::default();
    for (client, sequence) in [(1, 2), (1, 1), (1, 3), (2, 1), (1, 4)] {
        assert_eq!(admit(&mut pending, &request(client, sequence, b"x"), &limits), Ok(true));
    }
    let batch = next_batch(&mut pending, &[], &limits);
    let expected = [(1, 1), (2, 1), (1, 2), (1, 3)].map(|(c, s)| request(c, s, b"x").digest());
    assert_eq!(batch, expected);
    let again = next_batch(&mut pending, &batch, &limits);
    assert_eq!(again, [request(1, 4, b"x").digest()], "what is proposed is left out");
}

#[test]
fn one_client_cannot_fill_the_quota_of_the_others() {
    let size = cost(&request(1, 1, b"x"));
    let limits = Limits {
        client_pending_bytes_max: 2 * size,
        pending_bytes_max: 4 * size,
        fetched_bytes_reserve: size,
        ..Limits::default()
    };
    let mut pending = Pending::default();
    assert_eq!(admit(&mut pending, &request(1, 1, b"x"), &limits), Ok(true));
    assert_eq!(admit(&mut pending, &request(1, 1, b"x"), &limits), Ok(false), "known already");
    assert_eq!(admit(&mut pending, &request(1, 2, b"x"), &limits), Ok(true));
    assert_eq!(admit(&mut pending, &request(1, 3, b"x"), &limits), Err(Answer::Overloaded));
    assert_eq!(admit(&mut pending, &request(2, 1, b"x"), &limits), Ok(true));
    assert_eq!(admit(&mut pending, &request(3, 1, b"x"), &limits), Err(Answer::Overloaded), "the reserve");
    let needed = pending.admit(Time(0), &request(3, 1, b"x"), Admission::Needed, &Sessions::new(10), &limits);
    assert_eq!(needed, Ok(true));
    pending.remove(request(1, 1, b"x").value().id);
    assert_eq!(pending.size(), (3, 3 * (size - REQUEST_COST)));
}

/// Every correct replica can be full of requests that only it holds, and must still admit what another one
/// proposes.
#[test]
fn what_only_some_replicas_hold_keeps_no_batch_from_being_completed() {
    let size = cost(&request(1, 1, b"x"));
    let limits = Limits { pending_bytes_max: 4 * size, fetched_bytes_reserve: size, ..Limits::default() };
    let (mut pending, sessions) = (Pending::default(), Sessions::new(10));
    for client in 1..=3 {
        assert_eq!(admit(&mut pending, &request(client, 1, b"x"), &limits), Ok(true));
        assert!(pending.promise(request(client, 1, b"x").digest(), &limits));
    }
    let mut need = |client, admission, named: &[Digest]| {
        let needed = request(client, 1, b"x");
        pending.make_space(&named.iter().copied().collect());
        let admitted = pending.admit(Time(0), &needed, admission, &sessions, &limits);
        (needed.digest(), admitted, pending.promise(needed.digest(), &limits))
    };
    let (first, admitted, has_promise) = need(4, Admission::Needed, &[]);
    assert_eq!((admitted, has_promise), (Ok(true), false), "the reserve is not for promises");
    assert_eq!(need(5, Admission::Needed, &[first]).1, Err(Answer::Overloaded), "the first may still be decided");
    assert_eq!(need(5, Admission::NeededNext, &[first]).1, Ok(true));
    assert_eq!(need(6, Admission::Needed, &[]).1, Ok(true), "nobody needs the others any more");
    assert!(pending.is_within(&limits));
    assert_eq!(pending.size().0, 4);
}

#[test]
fn of_two_bodies_under_one_id_the_ordered_one_wins_and_both_are_forgotten() {
    let limits = Limits::default();
    let mut pending = Pending::default();
    let mut sessions = Sessions::new(10);
    admit(&mut pending, &request(1, 1, b"one"), &limits).unwrap();
    admit(&mut pending, &request(1, 1, b"two"), &limits).unwrap();
    let batch = next_batch(&mut pending, &[], &limits);
    assert_eq!(batch.len(), 1);
    sessions.order(request(1, 1, b"one").value().id, InstanceId(1));
    pending.remove(request(1, 1, b"one").value().id);
    assert!(pending.is_empty());
    assert_eq!(pending.admit(Time(0), &request(1, 1, b"two"), Admission::Asked(None), &sessions, &limits), Ok(false));
}

#[test]
fn a_promised_request_of_an_evicted_client_becomes_an_orphan() {
    let (mut pending, mut sessions, promised) =
        (Pending::default(), Sessions::with_capacity(10, 1), request(1, 2, b"x"));
    admit(&mut pending, &promised, &Limits::default()).unwrap();
    for client in [1, 2] {
        sessions.order(request(client, 1, b"").value().id, InstanceId(client.into()));
    }
    pending.remove_ended(&sessions);
    assert!(pending.is_empty() && pending.has_orphans());
    assert_eq!(pending.take_orphans(9), [promised]);
}
