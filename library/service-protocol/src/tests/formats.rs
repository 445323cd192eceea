//! The bytes of version 1 of each format. Other bytes need another version: see `docs/internals/library.md#formats`.

use bytes::Bytes;
use mod_smart::{Client, Digest, FrontendId, InstanceId, Manifest, ReplicaId, Request, RequestId, Sequence, SessionId};
use sha2::{Digest as _, Sha256};

use super::{Key, USER, change_to, membership, text};
use crate::command::{Call, Operation, Reading};
use crate::folder::Folder;
use crate::identity::Caller;
use crate::message::{Status, ToClient, ToMember};
use crate::outcome::{Failure, Outcome};
use crate::server::Server;
use crate::service::{At, BadState, Service, State};
use crate::succession::Lineage;

/// A service whose state is the random number of its last operation. Members of different releases must agree on that
/// number too.
struct Dice(Bytes);

impl Service for Dice {
    fn execute(&mut self, operation: Bytes, at: &At<'_>) -> Bytes {
        self.0 = at.random().to_vec().into();
        operation
    }

    fn query(&self, operation: Bytes) -> Bytes {
        operation
    }

    fn snapshot(&self) -> State {
        State::from_pages(vec![text("page"), self.0.clone()])
    }

    fn restore(&mut self, _: State) -> Result<(), BadState> {
        Ok(())
    }
}

const CALLER: Caller = Caller([7; 32]);

/// The readings of three clocks, and then a call.
fn commands() -> Vec<(Client, Bytes)> {
    let group = membership().view().group();
    let reading = |id: u8| {
        let member = ReplicaId(id.into());
        (
            Client::Replica(member),
            Reading::sign(group, member, Key(id).folder(), 1000 + u64::from(id), [id; 32], &Key(id)).encode(),
        )
    };
    let operations = vec![Operation::Execute(text("a")), Operation::Query(text("b")), change_to(membership())];
    let call = Call { introduction: USER.introduce(CALLER), number: 2, repeated_since: Some(3), operations };
    (0..3).map(reading).chain([(Client::Frontend(FrontendId(CALLER.0)), call.encode())]).collect()
}

fn image() -> Bytes {
    let request =
        |(client, body)| Request { id: RequestId { client, session: SessionId(1), sequence: Sequence(1) }, body };
    let requests: Vec<Request> = commands().into_iter().map(request).collect();
    let mut server = Server::new(Dice(Bytes::new()), membership());
    server.restore(server.image(), &mut Vec::new()).unwrap();
    server.deliver(0, InstanceId(1), &requests, &mut Vec::new());
    assert_eq!(server.calls(), 1);
    server.image().encode().concat()
}

fn messages() -> impl Iterator<Item = Bytes> {
    let to_member = [
        ToMember::Hello { caller: CALLER },
        ToMember::Ping { membership: 1, awaited: Some(2) },
        ToMember::Request { membership: 1, request: text("a") },
        ToMember::Query { membership: 1, id: 2, operation: text("a") },
        ToMember::Ask { id: 1, question: text("a") },
        ToMember::FetchManifest { membership: 1 },
        ToMember::FetchChunk { membership: 1, index: 2 },
        ToMember::Unsubscribe,
        ToMember::Subscribe { awaited: 2 },
    ];
    let failures = [Failure::ResultTooLarge, Failure::NotAdministrator, Failure::NotNext].map(Err);
    let outcome = Outcome::Results(failures.into_iter().chain([Ok(text("a"))]).collect()).encode();
    let to_client = [
        ToClient::Status(Status {
            membership: 1,
            is_serving: true,
            calls: 2,
            folder: Key(3).folder(),
            next: Some(membership()),
        }),
        ToClient::Reply { number: 1, outcome },
        ToClient::SessionEnded { membership: 1, lowest: SessionId(2) },
        ToClient::Answer { id: 1, result: Some(text("a")) },
        ToClient::Manifest(Some(Manifest::new(1, vec![Digest([2; 32])]).unwrap())),
        ToClient::Chunk(Some(text("a"))),
    ];
    to_member.map(|it| it.encode()).into_iter().chain(to_client.map(|it| it.encode()))
}

fn digest(parts: impl IntoIterator<Item = Bytes>) -> String {
    hex::encode(&parts.into_iter().fold(Sha256::new(), Sha256::chain_update).finalize()[..8])
}

#[test]
fn what_is_stored_and_sent_keeps_its_bytes() {
    let mut lineage = Lineage::new(membership());
    assert!(lineage.extend(&membership().next().any_client().build().unwrap()));
    let found = [
        ("commands", digest(commands().into_iter().map(|(_, body)| body))),
        ("image", digest([image()])),
        ("memberships", digest([lineage.encode()])),
        ("folder", digest([Folder { id: Key(1).folder(), begun: 2 }.encode()])),
        ("messages", digest(messages())),
    ];
    let pinned = [
        ("commands", "196437d673cc5fb4"),
        ("image", "3ca72157aadacd05"),
        ("memberships", "0d2010e39ab3d068"),
        ("folder", "75ad87838bfb2aa5"),
        ("messages", "03428c1b53780665"),
    ];
    assert_eq!(found, pinned.map(|(name, digest)| (name, digest.to_owned())));
}
