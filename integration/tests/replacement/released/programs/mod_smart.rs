//! A user of `mod-smart`: a shell that runs four replicas in memory.

use std::collections::VecDeque;

use bytes::Bytes;
use mod_smart::id::{Client, FrontendId, GroupId, InstanceId, ReplicaId, RequestId, Sequence, SessionId, Time};
use mod_smart::quorum::{View, Voters};
use mod_smart::seal::{Keyring, Reject, Sealed, Signature, Signer};
use mod_smart::sessions::Standing::Beyond;
use mod_smart::sessions::{Sessions, Standing};
use mod_smart::surface::{Action, Event, Recipients};
use mod_smart::{Limits, Message, Replica, Request};
use sha2::{Digest as _, Sha512};

const GROUP: GroupId = GroupId([7; 32]);

/// Stands in for all keys: a signature is the hash of the message.
struct Hashes;

impl Signer for Hashes {
    fn sign(&self, message: &[u8]) -> Signature {
        Signature(Sha512::digest(message).into())
    }
}

impl Keyring for Hashes {
    fn verify_replica(&self, _: ReplicaId, message: &[u8], signature: &Signature) -> bool {
        self.sign(message) == *signature
    }

    fn verify_client(&self, _: Client, message: &[u8], signature: &Signature) -> bool {
        self.sign(message) == *signature
    }
}

fn id(sequence: u64) -> RequestId {
    RequestId { client: Client::Frontend(FrontendId([1; 32])), session: SessionId(1), sequence: Sequence(sequence) }
}

fn request() -> Sealed<Request> {
    Request { id: id(1), body: Bytes::from("hello") }.seal(GROUP, &Hashes)
}

#[test]
fn four_replicas_deliver_a_request() {
    let view = View::flat(GROUP, 4).unwrap();
    let mut replicas: Vec<_> = view.replicas().map(|me| Replica::new(me, view.clone(), Limits::default())).collect();
    let mut events: VecDeque<_> = view.replicas().map(|to| (to, Event::Request(request()))).collect();
    let mut delivered = Vec::new();
    while let Some((me, event)) = events.pop_front() {
        let mut actions = Vec::new();
        replicas[me.index()].handle(Time(0), event, &mut actions);
        for action in actions {
            let (recipients, message) = match action {
                Action::Send(recipients, message) => (recipients, message),
                Action::Sign(recipients, statement) => (recipients, statement.sign(GROUP, me, &Hashes)),
                Action::Deliver(decision) => {
                    delivered.push((decision.instance, decision.requests));
                    continue;
                }
                _ => continue,
            };
            let sealed = Sealed::<Message>::open(message.encode(), me, &view, &Hashes).unwrap();
            let is_recipient = |to: &ReplicaId| match recipients {
                Recipients::All => true,
                Recipients::Others => *to != me,
                Recipients::One(one) => *to == one,
            };
            events.extend(view.replicas().filter(is_recipient).map(|to| (to, Event::Message(sealed.clone()))));
        }
    }
    assert_eq!(delivered, vec![(InstanceId(1), vec![request()]); 4]);
    assert!(replicas.iter().all(|replica| replica.delivered() == InstanceId(1) && replica.invariants().is_ok()));
}

#[test]
fn a_request_is_valid_in_its_own_group_only() {
    let open = |group| Sealed::<Request>::open(request().bytes().clone(), group, &Hashes);
    assert_eq!(open(GROUP), Ok(request()));
    assert_eq!(open(GroupId([8; 32])), Err(Reject::Signature));
}

#[test]
fn three_of_four_are_a_quorum() {
    let view = View::flat(GROUP, 4).unwrap();
    let first = |count| view.replicas().take(count).collect::<Voters>();
    assert_eq!((view.n(), view.f()), (4, 1));
    assert!(view.is_quorum(first(3)) && !view.is_quorum(first(2)));
    assert!(view.is_any_correct(first(2)) && !view.is_any_correct(first(1)));
}

#[test]
fn a_session_orders_each_request_once() {
    let mut sessions = Sessions::new(4);
    assert_eq!([1, 5].map(|sequence| sessions.standing(id(sequence))), [Standing::Fresh, Beyond]);
    assert!(sessions.order(id(1), InstanceId(1)) && !sessions.order(id(1), InstanceId(2)));
    assert_eq!([1, 5].map(|sequence| sessions.standing(id(sequence))), [Standing::Ordered, Standing::Fresh]);
    assert_eq!(Sessions::decode(sessions.encode(), 4), Ok(sessions));
}
