//! The outputs of a replica: the actions that its host performs.

use std::collections::BTreeSet;

use crate::certificate::{Proof, Vote};
use crate::checkpoint::{CheckpointVote, StableCheckpoint};
use crate::id::{Digest, Epoch, GroupId, InstanceId, Regency, ReplicaId, RequestId};
use crate::message::Message;
use crate::record::Record;
use crate::request::Request;
use crate::seal::{Sealed, Signer};
use crate::synchronization::StopData;

/// An effect that the host must perform for a replica.
///
/// **Actions run first to last. A [`Action::Persist`] is durable before any later `Sign`, `Send`, `Answer` or `Deliver`
/// takes effect.** The host may collect further actions while the disk works, but none of those may take effect before
/// the record is on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Make this record durable.
    Persist(Record),
    /// Sign this statement with this replica's vote key and send it. If this replica is among the recipients, the host
    /// also feeds the message back to it as an event.
    Sign(Recipients, Statement),
    /// Send this message. Never fails: a lost message is resent in reply to a [`crate::message::Status`].
    Send(Recipients, Message),
    /// Send the client this answer to its request.
    Answer(RequestId, Digest, Answer),
    /// Give the application this decision. Called once for each instance, in order.
    Deliver(Decision),
    /// Give the application this batch for speculative execution, after all earlier batches. The application must keep
    /// the results apart from its decided state, because either the batch's decision or [`Action::Retract`] follows.
    /// Occurs only with [`crate::Limits::tentative`].
    DeliverTentatively(Tentative),
    /// Roll back all tentative deliveries that have not been decided since.
    Retract,
    /// Read decisions from `from` on out of the decision log, and send them to this replica with their proofs as one
    /// [`Message::Decisions`] of bounded size.
    SendDecisions {
        /// The lagging replica.
        to: ReplicaId,
        /// The first instance that the lagging replica lacks.
        from: InstanceId,
    },
    /// Take a checkpoint after this instance: store the application's snapshot together with the table of client
    /// sessions. The host makes the state durable asynchronously and then sends [`crate::Event::CheckpointTaken`];
    /// recovery starts from the newest stored state. The journal already has the [`Record::Mark`] of this instance.
    TakeCheckpoint {
        /// The instance after which the state is taken.
        instance: InstanceId,
        /// The encoded table of client sessions, which is the consensus's own part of the replicated state. The host
        /// passes it to [`crate::Recovered`] after a restart.
        sessions: bytes::Bytes,
    },
    /// A quorum has signed this checkpoint, which makes it *stable*. Store its certificate beside the state, and keep
    /// both until a newer state is certified.
    KeepStable(StableCheckpoint),
    /// Delete the journal's records before the [`Record::Mark`] of this instance. They are not needed, because recovery
    /// starts from a later checkpoint that is durable.
    Truncate(InstanceId),
    /// Read this chunk of the checkpoint after `instance`, if it is still kept, and send it as [`Message::Chunk`].
    SendChunk {
        /// The replica that requested the chunk.
        to: ReplicaId,
        /// The instance after which the checkpoint was taken.
        instance: InstanceId,
        /// The number of the chunk, from 0.
        index: u32,
    },
    /// Complete a state transfer: make this state durable as the newest checkpoint, load it into the application, and
    /// send [`crate::Event::StateInstalled`]. Nothing is delivered before that.
    InstallState {
        /// The quorum of signatures that proves the transferred state.
        checkpoint: StableCheckpoint,
        /// The state's encoded table of client sessions. The host passes it to [`crate::Recovered`] after a restart.
        sessions: bytes::Bytes,
        /// The application's snapshot.
        application: bytes::Bytes,
    },
    /// Look for chunks with these digests in the locally stored states, and send [`crate::Event::ChunksFound`] even if
    /// none is found. The state transfer waits for that event. Occurs only after
    /// [`crate::Replica::enable_chunk_reuse`].
    FindChunks {
        /// The instance of the checkpoint that is being transferred.
        instance: InstanceId,
        /// The digests of the state chunks that the transfer still lacks.
        digests: BTreeSet<Digest>,
    },
    /// Complete a state transfer whose snapshot comes in pieces. Replaces [`Action::InstallState`] after
    /// [`crate::Replica::enable_chunk_reuse`].
    InstallPieces {
        /// The quorum of signatures that proves the transferred state.
        checkpoint: StableCheckpoint,
        /// The state's encoded table of client sessions. The host passes it to [`crate::Recovered`] after a restart.
        sessions: bytes::Bytes,
        /// The application's snapshot, split at the chunk boundaries. The pieces share memory with the received chunks.
        pieces: Vec<bytes::Bytes>,
    },
    /// Report that a replica did something that no correct replica does.
    Report(Misbehaviour),
}

/// The recipients of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recipients {
    /// Every replica of the view.
    All,
    /// Every replica of the view but this one.
    Others,
    /// Only the named replica.
    One(ReplicaId),
}

/// A statement that a replica signs so that third parties can verify it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Statement {
    /// WRITE or ACCEPT: a quorum of them is a certificate.
    Vote(Vote),
    /// STOPDATA, a replica's state at a leader change. The STOPDATA messages of a quorum form a SYNC.
    StopData(StopData),
    /// A checkpoint vote: a quorum of them is a stable checkpoint.
    Checkpoint(CheckpointVote),
}

impl Statement {
    /// Signs the statement and makes a message of it.
    #[must_use]
    pub fn sign(self, group: GroupId, me: ReplicaId, signer: &dyn Signer) -> Message {
        match self {
            Self::Vote(vote) => Message::Vote(vote.sign(group, me, signer)),
            Self::StopData(data) => Message::StopData(data.sign(group, me, signer)),
            Self::Checkpoint(vote) => Message::Checkpoint(vote.sign(group, me, signer)),
        }
    }
}

/// A replica's answer to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The acknowledgement: the request is on this replica's disk, or has been ordered.
    Held,
    /// The replica's pool of pending requests is full; the client should resend later.
    Overloaded,
    /// The request's sequence number is too far ahead of the lowest unordered number in its client's session. The
    /// client should resend later.
    Window,
    /// The request's session has ended, so the request will never be ordered.
    Stale,
}

/// A batch with a quorum of WRITE votes. The batch will be decided unless the leader is replaced first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tentative {
    /// The instance that is about to decide the batch.
    pub instance: InstanceId,
    /// The regency in which the WRITE quorum was reached.
    pub regency: Regency,
    /// The requests to execute, in order, as in [`Decision::requests`].
    pub requests: Vec<Sealed<Request>>,
    /// How many requests of the batch were left out, because they were ordered before or their sequence numbers are
    /// outside their client session's window.
    pub skipped: usize,
}

/// A decided batch, ready for the application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    pub instance: InstanceId,
    /// The epoch (the number of the leader's term) in which the batch was decided.
    pub epoch: Epoch,
    /// The quorum of ACCEPTs that proves the decision.
    pub proof: Proof,
    /// The requests to execute, in order. Duplicates and requests outside their session's window are left out, by a
    /// rule that is the same on every replica.
    pub requests: Vec<Sealed<Request>>,
    pub skipped: usize,
}

/// A report of misbehaviour, for logs and counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Misbehaviour {
    pub replica: ReplicaId,
    pub kind: MisbehaviourKind,
}

/// The kinds of misbehaviour that the core can distinguish from network faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MisbehaviourKind {
    /// Two proposals for one instance and epoch.
    Equivocation,
    /// A proposal from a replica that does not lead the epoch it names.
    NotLeader,
    /// A proposal that no correct leader makes: repeated requests, requests that were ordered before, too large.
    InvalidBatch,
    /// Two different votes of one kind for one instance and epoch.
    DoubleVote,
    /// A new leader's proposal that differs from the batch which the leader change carried over for that instance.
    UnboundProposal,
    /// A state chunk, a batch or a state that a replica sent on request, and that does not match its digest.
    LyingHelper,
    /// The replica's state after an instance differs from the quorum's. A replica also reports this of itself.
    Diverged,
}

impl std::fmt::Display for MisbehaviourKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Equivocation => "equivocation",
            Self::NotLeader => "proposal by a replica that does not lead",
            Self::InvalidBatch => "invalid batch",
            Self::DoubleVote => "double vote",
            Self::UnboundProposal => "proposal of another batch than the one bound",
            Self::LyingHelper => "helper whose data is not what its digest says",
            Self::Diverged => "state that is not the quorum's",
        })
    }
}

pub(crate) fn report(replica: ReplicaId, kind: MisbehaviourKind, actions: &mut Vec<Action>) {
    actions.push(Action::Report(Misbehaviour { replica, kind }));
}

pub(crate) fn send(to: ReplicaId, message: Message, actions: &mut Vec<Action>) {
    actions.push(Action::Send(Recipients::One(to), message));
}
