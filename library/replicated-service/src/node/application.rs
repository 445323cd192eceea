//! Connects the service to `replica-host`: the application that executes decisions, the validator of requests, and the
//! path of answers to the clients.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use mod_smart::checkpoint::Snapshot;
use mod_smart::request::NO_REQUEST;
use mod_smart::{Answer, Client, Decision, Digest, InstanceId, ReplicaId, Request, RequestId, Sealed};
use replica_host::keys::VoteKeys;
use replica_host::{Application, Clients, HostFault, Rejection, Validator};
use service_protocol::command::{Reading, validate};
use service_protocol::executor::Image;
use service_protocol::folder::FolderId;
use service_protocol::identity::Caller;
use service_protocol::membership::Membership;
use service_protocol::message::ToClient;
use tokio::time::Instant;

use super::execution::{Execution, Job};
use super::filling::CheckpointSaves;
use super::peers::Peers;
use crate::error::Error;
use crate::key::{SecretKey, random};

/// Why a replica cannot go on.
#[derive(Debug, thiserror::Error)]
pub(super) enum Fault {
    #[error(transparent)]
    Host(#[from] HostFault),
    #[error(transparent)]
    Service(#[from] Error),
}

/// The service as the replica of one membership sees it. Its methods pass their work on to the execution thread.
#[derive(Clone)]
pub(super) struct Hosted {
    pub(super) membership: Membership,
    pub(super) me: ReplicaId,
    pub(super) key: SecretKey,
    pub(super) folder: FolderId,
    pub(super) execution: Arc<Execution>,
    /// The highest instance in which the replica has sent an ACCEPT since it started.
    pub(super) accepted: Arc<AtomicU64>,
    /// The state that was just restored, or the state for the checkpoint that is due. `None` after a change of the
    /// membership, or while the service waits for a later state.
    pub(super) snapshot: Option<Snapshot>,
    pub(super) saved: CheckpointSaves,
    pub(super) reading_due: Instant,
}

impl Hosted {
    /// Restores the service from a checkpoint, whose pieces become the service's pages. `saving` tracks when the
    /// checkpoint is saved, and is `None` if it is on the disk already.
    pub(super) fn load(&mut self, pieces: Vec<Bytes>, saving: Option<CheckpointSaves>) -> Result<(), Fault> {
        let image = Image::decode(pieces).map_err(|cause| Error::node(format_args!("checkpoint: {cause}")))?;
        self.go_on_from(image, saving);
        // Submit a new clock reading soon. The restored state may already include this member's pending reading, which
        // this node then never sees decided, and the others need a new one to begin serving.
        self.reading_due = self.reading_due.min(Instant::now() + READING_INTERVAL);
        Ok(())
    }

    /// Replaces the state of the service.
    pub(super) fn go_on_from(&mut self, image: Image, saving: Option<CheckpointSaves>) {
        self.snapshot = Some(image.encode());
        self.execution.send(Job::Restore(image, saving));
    }
}

impl Application for Hosted {
    type Fault = Fault;
    type Control = ();

    async fn deliver(&mut self, decision: Decision) -> Result<(), Fault> {
        let (number, instance) = (self.membership.number(), decision.instance);
        if decision.requests.iter().any(|request| request.value().id.client == Client::Replica(self.me)) {
            self.reading_due = self.reading_due.min(Instant::now() + READING_INTERVAL);
        }
        self.snapshot = None;
        self.saved.on_decision();
        self.execution.deliver(number, decision).await?;
        // Take the snapshot now, because `replica-host` asks for it in a method that cannot wait for the execution
        // thread.
        if instance.0.is_multiple_of(self.membership.limits().checkpoint_interval) {
            let saved = self.saved.clone();
            let image = self.execution.ask(|answer| Job::Checkpoint { membership: number, saved, answer }).await?;
            self.snapshot = image.as_ref().map(Image::encode);
            self.saved.on_offered(instance);
        }
        Ok(())
    }

    fn on_accepting(&mut self, instance: InstanceId) {
        self.accepted.fetch_max(instance.0, Ordering::SeqCst);
    }

    fn has_snapshot(&self) -> bool {
        self.snapshot.is_some()
    }

    fn snapshot(&self) -> Bytes {
        self.snapshot.as_ref().map(Snapshot::concat).unwrap_or_default()
    }

    fn shared_snapshot(&self) -> Option<Snapshot> {
        self.saved.on_taken();
        self.snapshot.clone()
    }

    fn restore(&mut self, snapshot: Bytes) -> Result<(), Fault> {
        self.load(vec![snapshot], Some(self.saved.clone()))
    }

    fn restore_pieces(&mut self, pieces: &[Bytes]) -> Option<Result<(), Fault>> {
        Some(self.load(pieces.to_vec(), Some(self.saved.clone())))
    }

    fn deadline(&self) -> Option<Instant> {
        let has_changed = self.execution.progress.membership.load(Ordering::Relaxed) > self.membership.number();
        (!has_changed).then_some(self.reading_due)
    }

    fn on_timer(&mut self) -> Vec<Bytes> {
        if self.deadline().is_none_or(|due| Instant::now() < due) {
            return Vec::new();
        }
        self.reading_due = Instant::now() + UNORDERED_READING_PAUSE;
        let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let (group, micros) = (self.membership.view().group(), since.as_micros() as u64);
        let reading = |nonce| Reading::sign(group, self.me, self.folder, micros, nonce, &*self.key.0).encode();
        random().map(reading).into_iter().collect()
    }
}

/// Checks the requests that other members pass on.
pub(super) struct RequestValidator {
    pub(super) membership: Membership,
    pub(super) keyring: Arc<VoteKeys>,
}

impl Validator for RequestValidator {
    fn validate(&self, requests: &[Sealed<Request>]) -> Result<(), Rejection> {
        let check = |request: &Sealed<Request>| validate(request.value(), &self.membership, &*self.keyring, &mut None);
        requests.iter().try_for_each(check).map_err(|invalid| Rejection::Malformed(invalid.to_string()))
    }
}

/// Tells clients that their session has ended. Clients need no other answer from the consensus, because they resend
/// until they have a result.
#[derive(Debug)]
pub(super) struct Answers {
    pub(super) membership: u64,
    pub(super) peers: Arc<Peers>,
}

impl Clients for Answers {
    fn answer(&self, id: RequestId, _: Digest, _: Answer) {
        if let (Client::Frontend(caller), NO_REQUEST) = (id.client, id.sequence) {
            let ended = ToClient::SessionEnded { membership: self.membership, lowest: id.session };
            self.peers.send_to_caller(Caller(caller.0), &ended);
        }
    }

    fn need_acknowledgements(&self) -> bool {
        false
    }
}

/// The pause between the execution of a member's reading of its clock and the next reading.
const READING_INTERVAL: Duration = Duration::from_millis(500);

/// The pause before a member submits another clock reading if its last one has not been ordered, so that readings do
/// not pile up in a group without a quorum.
const UNORDERED_READING_PAUSE: Duration = Duration::from_secs(10);
