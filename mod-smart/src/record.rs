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
    /// A request that this replica stores, so that an acknowledgement or a vote that covers it survives a crash.
    Body(Sealed<Request>),
    /// A proposal that this replica made as leader, or voted for. After a restart the replica makes or votes for no
    /// other proposal in that instance and epoch, and can send the batch to others.
    Proposed(Propose),
    /// A vote this replica casts. After a restart it casts no other of that kind for that instance and epoch.
    Voted(Vote),
    /// A WRITE certificate this replica has seen: the replica must report it to the next leader, even after a restart.
    Certified(WriteCertificate),
    /// A decision: its proof and the digests of its requests, whose bodies are earlier in the journal.
    Decided(Decided),
    /// The regency that this replica asks the others to enter; the last such record counts. A leader that sends
    /// proposals before they are durable also writes this record, without sending STOP, so that it resigns if it
    /// restarts.
    Stopped(Regency),
    /// The regency that this replica entered, before its SYNC. The replica no longer votes in earlier ones.
    Entered(Regency),
    /// The SYNC message that completed a leader change on this replica.
    Synced(Sync),
    /// This replica's checkpoint vote.
    Checkpointed(CheckpointVote),
    /// A checkpoint that a quorum signed.
    Stable(StableCheckpoint),
    /// A *mark*: the place in the journal where a checkpoint was due, or a transferred one was installed. The journal
    /// is truncated only at marks. All records that recovery from this checkpoint needs follow the previous mark.
    Mark(InstanceId),
    /// The disk was lost before this record. The replica is non-voting until it is readmitted.
    Silent(ReadmissionProgress),
    /// The votes lost with the disk can do no more harm: this replica votes again.
    Readmitted,
    /// Crash-only mode: this replica answered the probe, with this nonce, that the named member sent when it started
    /// with an empty disk. A record that names this replica itself means that the journal holds every probe that the
    /// replica answered.
    Answered(ReplicaId, u64),
}

/// The readmission progress of a replica that lost its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadmissionProgress {
    /// The nonce of the probe message with which the replica, after losing its disk, asks the others for their
    /// progress.
    pub nonce: u64,
    /// The instance and the regency that a replica with a lost disk must pass before it votes again. `None` until a
    /// quorum has replied to its probe.
    pub until: Option<Until>,
}

/// An instance and a regency that bound everything a replica can have signed before it lost its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Until {
    /// Before it votes again after a disk loss, the replica must deliver this instance and hold a stable checkpoint at
    /// or after it.
    pub delivered: InstanceId,
    /// Before it votes again after a disk loss, the replica must be in a regency above this one.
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
