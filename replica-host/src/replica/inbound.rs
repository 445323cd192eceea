//! Verifies the messages of other members in a pool of threads before the replica gets them.
//!
//! Longer messages always go to the pool, because even a short request may hold a configuration, which costs
//! milliseconds.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use mod_smart::{Event, Message, Reject, ReplicaId, Sealed, View};
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use super::misbehaviour::MisbehaviourCounts;
use super::vote_arrivals::VoteArrivals;
use super::waiting_room::WaitingRoom;
use crate::application::{Rejection, Validator};
use crate::double_vote::Ballot;
use crate::fault::{Faults, HostFault};
use crate::journal::JournalError;
use crate::keys::store::VoteKeyStore;
use crate::mesh::{MeshEvent, MeshHandle};
use crate::stages::Stage;
use crate::work_pool::WorkPool;

pub(super) struct Inbound<F> {
    pub view: View,
    pub mesh: MeshHandle,
    pub validator: Arc<dyn Validator>,
    pub pool: WorkPool,
    pub inbox: mpsc::Sender<Event>,
    pub misbehaviour: Arc<MisbehaviourCounts>,
    pub vote_arrivals: Arc<VoteArrivals>,
    pub vote_keys: Arc<VoteKeyStore>,
    pub faults: Faults<F>,
}

/// An authenticated message, with the result of validating the requests in it.
type Opened = (Sealed<Message>, Result<(), Rejection>);

impl<F: From<HostFault> + Send + 'static> Inbound<F> {
    /// Handles the mesh's events until it closes. This waits while the pool is full, and a peer is blocked in turn once
    /// it has used up its share of the mesh's credit.
    pub(super) async fn run(self: Arc<Self>, mut events: mpsc::Receiver<MeshEvent>) {
        let waiting: BTreeMap<_, _> = self.view.replicas().map(|peer| (peer, WaitingRoom::default())).collect();
        while let Some(event) = events.recv().await {
            match event {
                MeshEvent::Connected(peer) => {
                    tracing::info!(replica = %peer, member = self.mesh.ids().of(peer), "connected");
                    drop(self.inbox.send(Event::Connected(peer)).await);
                }
                MeshEvent::Disconnected(peer) => {
                    tracing::info!(replica = %peer, member = self.mesh.ids().of(peer), "disconnected")
                }
                MeshEvent::Frame { from, message, credit } => {
                    let Some(permit) = self.pool.room().await else { return };
                    let waiting = waiting.get(&from).cloned().unwrap_or_default();
                    let receiving = Arc::clone(&self).receive(from, message, waiting, (permit, credit));
                    tokio::spawn(Stage::Intake.follow(receiving));
                }
            }
        }
    }

    /// `credit` is held until the replica has the message, or the message moves to the sender's [`WaitingRoom`]. The
    /// pool's permit is held only for the check: other groups need the pool while this replica waits for its disk.
    async fn receive(
        self: Arc<Self>,
        from: ReplicaId,
        message: Bytes,
        waiting: WaitingRoom,
        (permit, credit): (OwnedSemaphorePermit, impl Send),
    ) {
        let (bytes, knew_all, this) = (message.len(), self.mesh.keyring().knows_all(), Arc::clone(&self));
        let check = move || Stage::Decode.within(|| this.open(message, from));
        let opened = if bytes <= CHECKED_AT_ONCE_BYTES_MAX { Some(check()) } else { self.pool.run(check).await };
        drop(permit);
        match self.vote_keys.keep().await {
            Ok(true) => {}
            Ok(false) => return,
            Err(error) => return self.faults.report(HostFault::Journal(JournalError::Disk(error)).into()),
        }
        // Any signature verifies for a convicted member. The first release would refuse our proofs with such a vote in
        // them.
        if self.mesh.keyring().is_convicted(from) {
            return self.misbehaviour.note(from, "two vote keys");
        }
        match opened {
            Some(Ok((message, Ok(())))) => {
                if let Message::Vote(signed) = message.value() {
                    self.vote_arrivals.note(from, &signed.vote);
                }
                if let Some(ballot) = Ballot::of(message.value()) {
                    self.misbehaviour.double_votes().note(from, ballot, self.mesh.keyring());
                }
                drop(self.inbox.send(Event::Message(message)).await);
            }
            Some(Ok((message, Err(Rejection::Early(is_reached))))) => {
                // The state that it waits for may need other messages of this peer.
                drop(credit);
                if let Some(_place) = waiting.enter(bytes)
                    && is_reached.await
                {
                    self.validate_again(message).await;
                }
            }
            Some(Ok((_, Err(Rejection::NotPermitted(objection))))) => {
                tracing::debug!(replica = %from, %objection, "bodies not taken");
            }
            Some(Ok((_, Err(Rejection::Malformed(reject))))) => {
                self.misbehaviour.note(from, &format!("request body that no correct replica passes on: {reject}"));
            }
            Some(Err(Reject::Malformed(why))) => self.mesh.reject(from, &why.to_string()),
            Some(Err(Reject::Signature | Reject::Certificate)) if !knew_all => {
                tracing::debug!(replica = %from, "a message may hold votes of a member whose key is not known yet");
            }
            Some(Err(reject)) => self.misbehaviour.note(from, &format!("message with a {reject}")),
            None => self.misbehaviour.note(from, "a message whose check panicked"),
        }
    }

    fn open(&self, bytes: Bytes, sender: ReplicaId) -> Result<Opened, Reject> {
        Sealed::<Message>::open(bytes, sender, &self.view, &**self.mesh.keyring()).map(|message| self.validate(message))
    }

    fn validate(&self, message: Sealed<Message>) -> Opened {
        let verdict = match message.value() {
            Message::Bodies(requests) => self.validator.validate(requests),
            _ => Ok(()),
        };
        (message, verdict)
    }

    /// A message that fails again is dropped: the replica asks for the bodies that it still needs.
    async fn validate_again(self: Arc<Self>, message: Sealed<Message>) {
        let Some(permit) = self.pool.room().await else { return };
        let this = Arc::clone(&self);
        let validated = self.pool.run(move || this.validate(message)).await;
        drop(permit);
        if let Some((message, Ok(()))) = validated {
            drop(self.inbox.send(Event::Message(message)).await);
        }
    }
}

/// Messages up to this length are verified in the receiving task. They hold at most two signatures, and the round trip
/// to another thread costs as much as verifying one.
const CHECKED_AT_ONCE_BYTES_MAX: usize = 256;
