//! The records of a replica's journal (write-ahead log).

use bytes::Bytes;

use crate::certificate::{Proof, Vote, WriteCertificate};
use crate::checkpoint::{CheckpointVote, StableCheckpoint};
use crate::codec::{self, CodecError};
use crate::id::{Digest, InstanceId, Regency, ReplicaId};
use crate::message::Propose;
use crate::request::Request;
use crate::seal::Sealed;
use crate::synchronization::Sync;

/// One record of the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// A request whose body this replica has promised to hold.
    Body(Sealed<Request>),
    /// A proposal that this replica made as leader, or voted for. After a restart the replica makes or votes for no
    /// other proposal in that instance and epoch, and can send the batch to others.
    Proposed(Propose),
    /// A vote this replica casts. After a restart it casts no other of that kind for that instance and epoch.
    Voted(Vote),
    /// A WRITE certificate this replica has seen: a later regency must learn of it.
    Certified(WriteCertificate),
    /// A decision: its proof and the digests of its requests, whose bodies are earlier in the journal.
    Decided(Decided),
    /// The regency that this replica asks the others to enter; the last such record counts. A leader also writes this
    /// record as its resignation, without sending STOP.
    Stopped(Regency),
    /// The regency that this replica entered, before its SYNC. The replica no longer votes in earlier ones.
    Entered(Regency),
    /// The SYNC with which a regency began here.
    Synced(Sync),
    /// This replica's checkpoint vote.
    Checkpointed(CheckpointVote),
    /// A checkpoint that a quorum signed.
    Stable(StableCheckpoint),
    /// A checkpoint was requested here, or a transferred one was installed. All records that recovery from this
    /// checkpoint needs follow the previous mark.
    Mark(InstanceId),
    /// The disk was lost before this record. The replica is non-voting until it is readmitted.
    Silent(Silence),
    /// The votes lost with the disk can do no more harm: this replica votes again.
    Readmitted,
    /// Crash-only mode: this replica answered the named member's probe with this nonce. A record that names this
    /// replica itself means that the journal holds every probe that the replica answered.
    Answered(ReplicaId, u64),
}

/// The readmission progress of a replica that lost its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Silence {
    /// The nonce of the probe with which the replica asks the others for their progress.
    pub nonce: u64,
    /// The point that the replica must pass before it votes again. `None` until a quorum has replied to the probe.
    pub until: Option<Until>,
}

/// A point beyond anything a replica can have signed before it lost its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Until {
    /// Before it votes again, the replica must deliver this instance and hold a stable checkpoint at or after it.
    pub delivered: InstanceId,
    /// Before it votes again, the replica must be in a regency above this one.
    pub regency: Regency,
}

/// The digests of a decided batch, with the proof.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decided {
    pub proof: Proof,
    /// The requests of the batch, in order.
    pub requests: Vec<Digest>,
}

impl Record {
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let capacity = if let Self::Body(request) = self { request.bytes().len() + 1 } else { 256 };
        codec::encode(self, capacity)
    }

    /// Encodes the record as two consecutive parts, so that a request body is not copied.
    #[must_use]
    pub fn encode_in_parts(&self) -> [Bytes; 2] {
        match self {
            Self::Body(request) => [Bytes::from_static(&[1]), request.bytes().clone()],
            _ => [self.encode(), Bytes::new()],
        }
    }

    pub fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        codec::decode(bytes)
    }
}
