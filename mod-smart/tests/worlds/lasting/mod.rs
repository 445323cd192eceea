//! One faulty member keeps at it, and the order goes on (docs/internals/liveness.md).

mod beginnings;
mod dripping_helper;
mod floods;
mod idle_leader;
mod keys;
mod regencies;

use std::time::Duration;

use mod_smart::message::Status;
use mod_smart::{Client, FrontendId, InstanceId, Message, Regency, ReplicaId, Request, Sealed};

use super::world::{Packet, World};
use crate::kit::keys::request;

const ADVERSARY: ReplicaId = ReplicaId(3);
const STEP: Duration = Duration::from_millis(10);

/// The adversary sends `message` to the members in `to`.
fn say(world: &mut World, to: impl IntoIterator<Item = u16>, message: &Message) {
    to.into_iter().for_each(|to| world.post(ReplicaId(to), Packet::Bytes(ADVERSARY, message.encode())));
}

/// An empty request of the adversary's own, as any member may submit.
fn empty(session: u64, sequence: u64) -> Sealed<Request> {
    request(Client::Replica(ADVERSARY), session, sequence, "")
}

/// An empty request under a name that nobody has used. Later names have later sessions, so each eviction raises the
/// floor.
fn stranger(number: u64) -> Sealed<Request> {
    stranger_again(number, 1)
}

fn stranger_again(number: u64, sequence: u64) -> Sealed<Request> {
    let mut name = [0xff; 32];
    name[24..].copy_from_slice(&number.to_be_bytes());
    request(Client::Frontend(FrontendId(name)), 1_000 + 100 * number, sequence, "")
}

/// The STATUS of a voting member that has delivered so much and asks for nothing.
fn status(regency: u64, delivered: u64) -> Status {
    Status {
        regency: Regency(regency),
        delivered: InstanceId(delivered),
        is_proposed: false,
        is_synced: true,
        wants: Regency(regency),
        is_silent: false,
        accept_time: 0,
        stable: InstanceId(0),
    }
}

fn is_ordered(world: &World, request: &Sealed<Request>) -> bool {
    world.node(1).delivered.iter().rev().any(|(_, digests)| digests.contains(&request.digest()))
}
