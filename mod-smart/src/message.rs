//! The messages between replicas.
//!
//! Votes, STOPDATA and checkpoint votes are signed, because third parties must be able to verify sets of them. All
//! other messages matter only to their receiver, so the authenticated link is enough.

use bytes::Bytes;

use crate::certificate::{Proof, SignedVote, Vote, VoteKind};
use crate::checkpoint::{Manifest, SignedCheckpoint, StableCheckpoint};
use crate::codec;
use crate::id::{Digest, Epoch, InstanceId, Regency, ReplicaId, RequestId};
use crate::quorum::View;
use crate::request::Request;
use crate::seal::{Keyring, Reject, Seal, Sealed};
use crate::synchronization::{Evidence, SignedStopData, Sync};

/// A message between replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// Leader to all: the batch for an instance.
    Propose(Propose),
    /// All to all: WRITE or ACCEPT.
    Vote(SignedVote),
    /// The sender's progress. The receiver retransmits what the sender lacks.
    Status(Status),
    /// Asks for the bodies of the requests with these digests.
    FetchBodies(Vec<Digest>),
    /// The request bodies that the receiver asked for, each with its client's signature.
    Bodies(Vec<Sealed<Request>>),
    /// Announces requests that have waited too long at the sender: the first expiry of a request's timer (Alg. 1 line
    /// 21). The receiver fetches those that it lacks.
    Offer(Vec<(RequestId, Digest)>),
    /// Asks for the decisions from this instance on.
    FetchDecisions(InstanceId),
    /// Decisions with their proofs, in instance order.
    Decisions(Vec<DecidedBatch>),
    /// STOP: a vote to enter this regency and leave every earlier one (Alg. 3 line 2).
    Stop(Regency),
    /// STOPDATA, to the leader of the regency being entered (Alg. 3 line 11).
    StopData(SignedStopData),
    /// SYNC: a regency begins (Alg. 3 line 16). Any replica may forward it.
    Sync(Sync),
    /// Asks for the batch of this instance with this digest.
    FetchBatch(InstanceId, Digest),
    /// The reply to [`Message::FetchBatch`]: the digests of the batch's requests.
    Batch(InstanceId, Vec<Digest>),
    /// A checkpoint vote: the signed digest of the sender's state after an instance.
    Checkpoint(SignedCheckpoint),
    /// Answers a request for decisions that are no longer kept: a stable checkpoint to continue from, and its manifest.
    Stable(StableCheckpoint, Manifest),
    /// Asks for one chunk of the checkpoint after this instance.
    FetchChunk(InstanceId, u32),
    /// The reply to [`Message::FetchChunk`]: the checkpoint's instance, the chunk's number and its bytes.
    Chunk(InstanceId, u32, Bytes),
    /// A replica with an empty disk asks for the receiver's progress. The nonce tells the replies to this probe from
    /// replies to older probes.
    Probe(u64),
    /// The reply to [`Message::Probe`]: the sender's progress, for a replica whose disk is empty.
    ProbeReply(ProbeReply),
}

/// The sender's progress, for a replica whose disk is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbeReply {
    /// The nonce of the probe that this answers.
    pub nonce: u64,
    /// Whether the sender never voted and never saw a vote, which indicates that the group has not begun.
    pub is_pristine: bool,
    /// Whether the sender has never received a message from the probing replica that the latter would have to remember,
    /// such as a vote. A replica that is a stranger to all members is new, and may vote at once. Only a sender that has
    /// forgotten nothing itself sets this flag.
    pub is_stranger: bool,
    /// The last instance that the sender delivered, with its proof.
    pub delivered: Evidence,
    /// The highest regency the sender entered or asked the others to enter.
    pub wants: Regency,
}

/// PROPOSE (Alg. 5 line 3). Carries only digests, because frontends send the request bodies to every replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Propose {
    pub instance: InstanceId,
    /// The epoch, equal to the regency of the leader.
    pub epoch: Epoch,
    /// The requests of the batch, in order.
    pub requests: Vec<Digest>,
}

impl Propose {
    /// The digest of the batch, which WRITE and ACCEPT carry.
    #[must_use]
    pub fn digest(&self) -> Digest {
        Digest::of_batch(&self.requests)
    }
}

/// STATUS: a replica's progress. Sent on connection and periodically, because links lose messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status {
    /// The regency the sender is in.
    pub regency: Regency,
    /// The last instance that the sender has delivered.
    pub delivered: InstanceId,
    /// Whether the sender holds the PROPOSE of the next instance.
    pub is_proposed: bool,
    /// Whether the sender has received the SYNC message that completes the change to its current leader. A leader that
    /// has resigned after a restart sends `false`.
    pub is_synced: bool,
    /// The highest regency that the sender asks the others to enter. A value below `regency` means that the sender
    /// reports the leader of `regency` as absent.
    pub wants: Regency,
    /// Whether the sender is non-voting after a disk loss, waiting for readmission.
    pub is_silent: bool,
    /// The time from a WRITE certificate to the decision, as the sender measures it, in nanoseconds.
    pub accept_time: u64,
    /// The newest checkpoint that the sender knows to be stable.
    pub stable: InstanceId,
}

impl Status {
    /// Whether the sender reports the leader of its regency as absent. Release 0.1.0 never sends `wants` below
    /// `regency`, and reads such a value as a request for the sender's current regency.
    #[must_use]
    pub fn reports_absence(&self) -> bool {
        self.wants < self.regency && !self.is_synced
    }

    /// Unpacks the facts about leadership that the wire format packs into `wants`, `is_synced` and `is_silent`.
    pub(crate) fn leadership(&self) -> LeadershipFacts {
        let is_leaving = self.wants > self.regency;
        LeadershipFacts {
            wish: (!self.reports_absence()).then_some(self.wants),
            absent_leader: self.reports_absence().then_some(self.regency),
            resigns: is_leaving && !self.is_synced && !self.is_silent,
            readmission: self.is_silent.then_some(self.wants),
            abstains: self.is_silent && !is_leaving,
        }
    }
}

/// What a STATUS says about leader changes, with one field for each fact.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeadershipFacts {
    /// The regency that the sender asks for. `None` in a report of an absent leader, because the STOP that follows the
    /// report may overtake it.
    pub(crate) wish: Option<Regency>,
    /// The regency whose leader the sender reports as absent.
    pub(crate) absent_leader: Option<Regency>,
    /// If the sender is the leader: it will propose nothing more in its regency.
    pub(crate) resigns: bool,
    /// Set if the sender is non-voting: the lowest regency in which it may vote again.
    pub(crate) readmission: Option<Regency>,
    /// The sender is non-voting after a disk loss, and does not ask for a new regency, because none would let it vote
    /// yet.
    pub(crate) abstains: bool,
}

/// A decided batch as it is sent during catch-up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecidedBatch {
    pub proof: Proof,
    /// The requests, in order.
    pub requests: Vec<Sealed<Request>>,
}

impl Message {
    /// The name of this kind of message, for logs.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Propose(_) => "PROPOSE",
            Self::Vote(SignedVote { vote: Vote { kind: VoteKind::Write, .. }, .. }) => "WRITE",
            Self::Vote(_) => "ACCEPT",
            Self::Status(_) => "STATUS",
            Self::FetchBodies(_) => "FETCH_BODIES",
            Self::Bodies(_) => "BODIES",
            Self::Offer(_) => "OFFER",
            Self::FetchDecisions(_) => "FETCH_DECISIONS",
            Self::Decisions(_) => "DECISIONS",
            Self::Stop(_) => "STOP",
            Self::StopData(_) => "STOPDATA",
            Self::Sync(_) => "SYNC",
            Self::FetchBatch(..) => "FETCH_BATCH",
            Self::Batch(..) => "BATCH",
            Self::Checkpoint(_) => "CHECKPOINT",
            Self::Stable(..) => "STABLE",
            Self::FetchChunk(..) => "FETCH_CHUNK",
            Self::Chunk(..) => "CHUNK",
            Self::Probe(_) => "PROBE",
            Self::ProbeReply(_) => "PROBE_REPLY",
        }
    }

    #[must_use]
    pub fn encode(&self) -> Bytes {
        codec::encode(self, 160)
    }

    /// Marks a message that a replica sends to itself as authenticated, so that leader and followers share one code
    /// path.
    #[must_use]
    pub fn loop_back(self, me: ReplicaId) -> Sealed<Self> {
        let bytes = self.encode();
        Sealed::assemble(self, Seal::Link { sender: me }, bytes)
    }
}

impl Sealed<Message> {
    /// Validates a message that came over the authenticated link from `sender`: form, limits, and every signature in
    /// it. Costs up to a quorum of signature checks per decision, so the host calls it in its pool of verification
    /// threads.
    ///
    /// # Errors
    /// The first defect of the message. No part of it may be used then.
    pub fn open(bytes: Bytes, sender: ReplicaId, view: &View, keyring: &dyn Keyring) -> Result<Self, Reject> {
        if !view.has(sender) {
            return Err(Reject::Sender);
        }
        let mut message = codec::decode(bytes.clone())?;
        if let Message::Bodies(requests) = &mut message {
            // Drop only the requests whose client signature does not verify, and not the whole message: the sender may
            // know a client that this replica does not.
            requests.retain(|request| request.has_valid_seal(view.group(), keyring));
        }
        check(&message, sender, view, keyring)?;
        Ok(Self::assemble(message, Seal::Link { sender }, bytes))
    }

    /// The replica at the other end of the link.
    #[must_use]
    pub fn sender(&self) -> ReplicaId {
        match self.seal() {
            Seal::Link { sender } => *sender,
            Seal::Request { .. } => unreachable!("messages are assembled with link seals only"),
        }
    }
}

fn check(message: &Message, sender: ReplicaId, view: &View, keyring: &dyn Keyring) -> Result<(), Reject> {
    match message {
        Message::Vote(signed) if signed.voter != sender => Err(Reject::Sender),
        Message::Vote(signed) => signed.verify(view, keyring),
        Message::Decisions(decisions) => decisions.iter().try_for_each(|decision| decision.verify(view, keyring)),
        Message::StopData(signed) if signed.sender != sender => Err(Reject::Sender),
        Message::StopData(signed) => signed.verify(view, keyring),
        Message::Sync(sync) => sync.verify(view, keyring),
        Message::Checkpoint(signed) if signed.voter != sender => Err(Reject::Sender),
        Message::Checkpoint(signed) => signed.verify(view, keyring),
        Message::Stable(checkpoint, manifest) if checkpoint.digest() != manifest.digest() => Err(Reject::Certificate),
        Message::Stable(checkpoint, _) => checkpoint.verify(view, keyring),
        Message::ProbeReply(reply) => reply.delivered.verify(view, keyring),
        _ => Ok(()),
    }
}

impl DecidedBatch {
    /// Verifies that a quorum of ACCEPTs decided exactly these requests.
    ///
    /// # Errors
    /// The proof does not verify, or names another batch.
    pub fn verify(&self, view: &View, keyring: &dyn Keyring) -> Result<(), Reject> {
        let digests: Vec<Digest> = self.requests.iter().map(Sealed::<Request>::digest).collect();
        if Digest::of_batch(&digests) != self.proof.digest() {
            return Err(Reject::Decision);
        }
        self.proof.verify(view, keyring)
    }
}
