//! The events of a service's world, and what its links carry.

use std::fmt;

use bytes::Bytes;
use mod_smart::{ReplicaId, StableCheckpoint};
use replica_host::checkpoint::SharedCheckpoint;
use service_protocol::identity::Peer;
use service_protocol::message::{Status, ToClient, ToMember};

use crate::queue::Place;

/// Names a replica from its start to its end. Events that were planned for an ended one are dropped.
pub(super) type Run = u64;

#[derive(Debug)]
pub(super) enum Happening {
    Frame {
        from: Place,
        to: Place,
        frame: Frame,
    },
    Start(Place),
    /// The service's thread takes the jobs that wait.
    Execute(Place),
    /// The supervisor takes the state after a change.
    Changed(Place),
    /// The supervisor of the process with this number asks other nodes.
    Probe(Place, u64),
    Wake(Run),
    Tick(Run),
    Synced(Run),
    Stored(Run, Box<Stored>),
    /// An adversary's message leaves late.
    Leaving(Run, ReplicaId, Bytes),
    Invoke(usize),
    UserWake(usize),
    Change,
    /// The administrator asks again whether its change must wait for these members.
    Survey(Vec<u32>),
    Fault,
    /// One more fault, at this node.
    FaultAt(Place),
    Relief(Relief),
    /// All may be well by now.
    Look,
    /// The end of a span of time.
    Pause,
}

/// The end of a temporary fault.
#[derive(Clone, Copy, Debug)]
pub(super) enum Relief {
    Cuts,
    Calm,
    Slowness(Place),
    Deafness(Place),
}

/// A checkpoint on its way to the disk. A transferred one has a certificate.
#[derive(Debug)]
pub(super) struct Stored(pub SharedCheckpoint, pub Option<StableCheckpoint>);

/// A connection to a member, of a client or of a node that asks as one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Link {
    /// Who has dialled.
    pub place: Place,
    pub peer: Peer,
    /// The number of the membership for which it has.
    pub membership: u64,
}

#[derive(Clone, Debug)]
pub(super) enum Frame {
    /// Between the replicas of the membership with this number.
    Message(u64, Bytes),
    ToMember(Link, Bytes),
    ToClient(Link, Bytes),
}

impl fmt::Display for Frame {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Message(membership, bytes) => write!(f, "m{membership} [{}]", bytes.len()),
            Self::ToMember(_, bytes) => match ToMember::decode(bytes.clone()) {
                Ok(ToMember::Request { membership, request }) => write!(f, "m{membership} request [{}]", request.len()),
                Ok(message) => write!(f, "{message:?}"),
                Err(error) => write!(f, "{error}"),
            },
            Self::ToClient(_, bytes) => match ToClient::decode(bytes.clone()) {
                Ok(ToClient::Status(Status { membership, next: Some(_), .. })) => {
                    write!(f, "m{membership} is replaced")
                }
                Ok(message) => write!(f, "{:.160}", format!("{message:?}")),
                Err(error) => write!(f, "{error}"),
            },
        }
    }
}
