//! Which records share a commit, and in which order.
#![allow(clippy::unwrap_used)]

use mod_smart::certificate::{Vote, VoteKind};
use mod_smart::message::Propose;
use mod_smart::{Answer, Client, GroupId, Recipients, ReplicaId, Request, RequestId, Sealed, Sequence, SessionId};

use super::*;
use crate::keys::VoteKey;
use crate::replica::actions::batches;

const MIB: usize = 1 << 20;

fn request(sequence: u64, bytes: usize) -> Sealed<Request> {
    let id = RequestId { client: Client::Replica(ReplicaId(0)), session: SessionId(1), sequence: Sequence(sequence) };
    Request { id, body: vec![0; bytes].into() }.seal(GroupId([1; 32]), &VoteKey::from_secret([1; 32]))
}

fn held(request: &Sealed<Request>) -> Vec<Action> {
    let answer = Action::Answer(request.value().id, request.digest(), Answer::Held);
    vec![Action::Persist(Record::Body(request.clone())), answer]
}

fn proposed(request: &Sealed<Request>) -> Vec<Action> {
    let propose = Propose { instance: InstanceId(1), epoch: Epoch(0), requests: vec![request.digest()] };
    vec![Action::Persist(Record::Proposed(propose))]
}

fn voted() -> Vec<Action> {
    let vote = Vote { kind: VoteKind::Write, instance: InstanceId(1), epoch: Epoch(0), digest: Digest([0; 32]) };
    vec![Action::Persist(Record::Voted(vote)), Action::Sign(Recipients::All, Statement::Vote(vote))]
}

/// The commits that these actions of one step lead to: a body as its number, a proposal as `p`, a vote as `v`.
fn commits(actions: &[Vec<Action>]) -> Vec<String> {
    let mut queue = CommitQueue::new(MIB);
    batches(actions.concat()).into_iter().for_each(|batch| queue.push(batch));
    let name = |record: &Record| match record {
        Record::Body(body) => body.value().id.sequence.0.to_string(),
        Record::Proposed(_) => "p".to_owned(),
        _ => "v".to_owned(),
    };
    let commits = std::iter::from_fn(|| Some(queue.take_commit()).filter(|commit| !commit.is_empty()));
    let commits = commits.map(|commit| commit.iter().flat_map(|batch| &batch.records).map(name).collect()).collect();
    assert_eq!(queue.size(), (0, 0));
    commits
}

#[test]
fn a_vote_waits_for_its_own_bodies_and_for_no_megabytes_of_others() {
    let [one, two, three, four] = [1, 2, 3, 4].map(|sequence| request(sequence, 2 * MIB));
    let all = [&one, &two, &three, &four].map(held).concat();
    assert_eq!(commits(&[all, proposed(&two), voted()]), ["12pv", "3", "4"]);
    let small = request(5, 100);
    assert_eq!(commits(&[held(&one), held(&small), proposed(&one), voted()]), ["1pv5"], "a small one shares the sync");
}

#[test]
fn a_vote_passes_no_body_that_it_may_rest_on() {
    let (one, two) = (request(1, 2 * MIB), request(2, 2 * MIB));
    assert_eq!(commits(&[proposed(&one), held(&one), held(&two), voted()]), ["p1v", "2"], "the body came later");
    assert_eq!(commits(&[held(&one), held(&two), voted()]), ["12v"], "the proposal is from before a restart");
}

#[test]
fn other_actions_pass_nothing() {
    let (one, two) = (request(1, 2 * MIB), request(2, 2 * MIB));
    let probe = vec![Action::Send(Recipients::Others, Message::Probe(0))];
    assert_eq!(commits(&[held(&one), held(&two), probe, proposed(&one), voted()]), ["12pv"]);
}

#[test]
fn a_repeated_acknowledgement_waits_for_the_body() {
    let (mut queue, actions) = (CommitQueue::new(MIB), held(&request(1, 10)));
    batches(actions.clone()).into_iter().chain(batches(actions[1..].to_vec())).for_each(|batch| queue.push(batch));
    assert!(queue.pop_free().is_none() && queue.can_wait());
    assert_eq!(queue.take_commit().len(), 2);
}
