//! Verifies the messages of other members in a pool of threads before the replica gets them.
//!
//! All but the shortest messages go to the pool, because even a short request may hold a configuration, which costs
//! milliseconds. Each member has a task and a share of the pool, so that it delays only itself.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;
use mod_smart::{Event, Message, Reject, ReplicaId, Sealed, View};
use tokio::sync::mpsc;

use super::misbehaviour::MisbehaviourCounts;
use super::vote_arrivals::VoteArrivals;
use super::waiting_room::WaitingRoom;
use crate::application::{Rejection, Validator};
use crate::double_vote::Ballot;
use crate::fault::{Faults, HostFault};
use crate::journal::JournalError;
use crate::keys::store::VoteKeyStore;
use crate::mesh::{Credit, MeshEvent, MeshHandle};
use crate::stages::Stage;
use crate::tls::Spki;
use crate::work_pool::{ClientWork, WorkPool};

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

/// One member's share of the verification pool, and its byte quota for messages that must wait until this replica
/// reaches a later state.
struct Share {
    work: ClientWork,
    waiting: WaitingRoom,
}

/// An authenticated message, with the result of validating the requests in it.
type Opened = (Sealed<Message>, Result<(), Rejection>);

impl<F: From<HostFault> + Send + 'static> Inbound<F> {
    /// Handles the mesh's events until the mesh closes, and passes each member's messages to a task for that member.
    /// This never waits for the verification pool: the mesh itself stops reading from a member that has too many
    /// unprocessed messages.
    pub(super) async fn run(self: Arc<Self>, mut events: mpsc::Receiver<MeshEvent>) {
        let mut lines: BTreeMap<ReplicaId, mpsc::UnboundedSender<(Bytes, Credit)>> = BTreeMap::new();
        while let Some(event) = events.recv().await {
            match event {
                MeshEvent::Connected(peer) => {
                    tracing::debug!(replica = %peer, member = self.mesh.ids().of(peer), "connected");
                    drop(self.inbox.send(Event::Connected(peer)).await);
                }
                MeshEvent::Disconnected(peer) => {
                    tracing::debug!(replica = %peer, member = self.mesh.ids().of(peer), "disconnected")
                }
                MeshEvent::Frame { from, message, credit } => {
                    let line = lines.entry(from).or_insert_with(|| {
                        let (line, frames) = mpsc::unbounded_channel();
                        tokio::spawn(Stage::Intake.follow(Arc::clone(&self).receive_from(from, frames)));
                        line
                    });
                    drop(line.send((message, credit)));
                }
            }
        }
    }

    /// Receives one member's messages, whose number the mesh's flow control bounds. Short ones are checked in this
    /// task, so a flood of them takes only one of the runtime's threads. A message that has to wait goes on in a task
    /// of its own.
    async fn receive_from(self: Arc<Self>, from: ReplicaId, mut frames: mpsc::UnboundedReceiver<(Bytes, Credit)>) {
        let key = self.mesh.key_of(from).unwrap_or_else(|| Spki::from_der(Bytes::new()));
        let share = Arc::new(Share { work: self.pool.client(key), waiting: WaitingRoom::default() });
        while let Some((message, credit)) = frames.recv().await {
            let receiving = Arc::clone(&self).receive(from, message, Arc::clone(&share), credit);
            // Catch a panic in the handling of one message. It would end this task, and the replica would hear nothing
            // more from this member.
            let mut receiving = Box::pin(AssertUnwindSafe(receiving).catch_unwind().map(drop));
            if futures::poll!(&mut receiving).is_pending() {
                tokio::spawn(Stage::Intake.follow(receiving));
            }
        }
    }

    /// Verifies one message of a member, and passes it to the replica or reports the sender. `credit`, the message's
    /// share of the sender's flow-control quota, is held until the replica has the message, or the message moves to the
    /// sender's [`WaitingRoom`].
    async fn receive(self: Arc<Self>, from: ReplicaId, message: Bytes, share: Arc<Share>, credit: Credit) {
        let (bytes, knew_all, this) = (message.len(), self.mesh.keyring().knows_all(), Arc::clone(&self));
        let check = move || Stage::Decode.within(|| this.open(message, from));
        let opened = if self.mesh.keyring().has_two_vote_keys(from) {
            // A member with two vote keys is faulty, so its message is not verified. It is reported below, as is a
            // member whose second vote key turns up during the verification.
            None
        } else if bytes <= CHECKED_AT_ONCE_BYTES_MAX {
            Some(check())
        } else {
            share.work.check_message(check).await
        };
        match self.vote_keys.keep().await {
            Ok(true) => {}
            Ok(false) => return,
            Err(error) => return self.faults.report(HostFault::Journal(JournalError::Disk(error)).into()),
        }
        // Drop the messages of a member with two vote keys. Any signature verifies for such a member, and release 0.1.0
        // would refuse our proofs with such a vote in them.
        if self.mesh.keyring().has_two_vote_keys(from) {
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
                // The requests depend on a state that this replica has not reached. Return the sender's flow-control
                // credit before waiting, because reaching that state may need further messages of this sender.
                drop(credit);
                if let Some(_place) = share.waiting.enter(bytes)
                    && is_reached.await
                {
                    self.validate_again(message, &share.work).await;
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
            // No result means that the verification panicked, which the pool has logged. Our own bug proves nothing
            // against the sender.
            None => {}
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

    /// Validates a message's requests again, after the replica has reached the state that they depend on. If they fail
    /// again the message is dropped: the replica asks for the requests that it still needs.
    async fn validate_again(self: Arc<Self>, message: Sealed<Message>, work: &ClientWork) {
        let this = Arc::clone(&self);
        let validated = work.check_message(move || this.validate(message)).await;
        if let Some((message, Ok(()))) = validated {
            drop(self.inbox.send(Event::Message(message)).await);
        }
    }
}

/// Messages up to this length are verified directly in the task that receives them, not in the thread pool. They hold
/// at most two signatures, and the round trip to another thread costs as much as verifying one.
const CHECKED_AT_ONCE_BYTES_MAX: usize = 256;
