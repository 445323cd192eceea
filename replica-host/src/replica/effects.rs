//! Performs the actions of a replica, in order, once the records before them are durable.
//!
//! The effects task sends messages and answers itself, and passes all that concerns the application on to the executor.

pub(super) mod executor;
pub(super) mod timeliness;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use mod_smart::{Action, Event, GroupId, Message, Misbehaviour, Recipients, ReplicaId, Request, Sealed};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use self::executor::{Job, Jobs};
use self::timeliness::Timeliness;
use super::actions::{Links, Peers, accepted_in, is_execution};
use super::disk_thread::queue::BatchReceiver;
use super::misbehaviour::MisbehaviourCounts;
use super::observation::Observer;
use super::own_requests::OwnRequests;
use super::serving::Serving;
use crate::application::Clients;
use crate::keys::VoteKey;
use crate::mesh::MeshHandle;
use crate::session_number::session_of_now;

pub(super) struct EffectsTask {
    pub me: ReplicaId,
    pub vote_key: Arc<VoteKey>,
    pub mesh: MeshHandle,
    /// The replica's queue for its own events.
    pub own: mpsc::Sender<Event>,
    pub clients: Arc<dyn Clients>,
    pub serving: Serving,
    pub jobs: Jobs,
    /// Whether the application is told before each ACCEPT ([`crate::Application::WATCHES_ACCEPTS`]).
    pub reports_accepts: bool,
    pub misbehaviour: Arc<MisbehaviourCounts>,
    pub observer: Observer,
    pub timeliness: Timeliness,
    pub own_requests: OwnRequests,
    /// How many acknowledged requests this replica has submitted again in its own name, because their clients' sessions
    /// had ended.
    pub taken_over: u64,
}

pub(super) struct Inputs {
    /// Actions whose records the disk thread has made durable.
    pub durable: BatchReceiver<Vec<Action>>,
    /// Request bodies that the application wants ordered.
    pub requests: mpsc::Receiver<Vec<Bytes>>,
    /// Acknowledged requests whose sessions ended before they were ordered.
    pub orphans: mpsc::Receiver<Sealed<Request>>,
    /// Request bodies that the replica's owner wants ordered, from the queue given to `ReplicaBuilder::submitting`.
    pub bodies: mpsc::Receiver<Bytes>,
}

/// How often the requests that this replica submits in its own name are passed to its consensus again, until that
/// acknowledges them.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

impl EffectsTask {
    /// Runs until the disk thread or the executor has ended.
    pub(super) async fn run(mut self, mut inputs: Inputs) {
        let mut retries = tokio::time::interval_at(Instant::now() + RETRY_INTERVAL, RETRY_INTERVAL);
        retries.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            self.timeliness.wake(Instant::now().into_std());
            tokio::select! {
                actions = inputs.durable.recv() => {
                    let Some(actions) = actions else { return };
                    for action in actions {
                        if self.perform(action).await.is_none() {
                            return;
                        }
                    }
                }
                Some(bodies) = inputs.requests.recv() => self.request(bodies),
                Some(orphan) = inputs.orphans.recv(), if self.own_requests.has_room() => self.take_over(orphan),
                Some(body) = inputs.bodies.recv() => self.request(vec![body]),
                // Pass unacknowledged own requests only to the local replica again. Once it has stored a request, it
                // offers it to the other members itself.
                _ = retries.tick() => {
                    for request in self.own_requests.not_held() {
                        self.loop_back(Event::Request(request));
                    }
                }
                () = self.jobs.closed() => return,
            }
        }
    }

    /// Performs one action, or passes it to the executor. `None` if the executor has ended.
    async fn perform(&mut self, action: Action) -> Option<()> {
        self.observer.observe(&action);
        let timely_until = self.timeliness.note_action(&action, Instant::now().into_std());
        if is_execution(&action) {
            return self.jobs.send(Job::Perform(action, timely_until)).await;
        }
        if let Some(instance) = accepted_in(&action).filter(|_| self.reports_accepts) {
            let (told, is_told) = oneshot::channel();
            self.jobs.send(Job::Accepting(instance, told)).await?;
            is_told.await.ok()?;
        }
        match action {
            Action::Sign(to, statement) => self.send(to, statement.sign(self.group(), self.me, &*self.vote_key)),
            Action::Send(to, message) => {
                // Wake the executor on each STATUS message, so that it reads the application's deadline again. A STATUS
                // follows every new link, and the application may be waiting for a link.
                if matches!(message, Message::Status(_)) {
                    self.jobs.wake();
                }
                self.send(to, message);
            }
            Action::Answer(id, digest, answer) => {
                if self.own_requests.on_answer(id, answer) {
                    self.begin_session();
                }
                self.clients.answer(id, digest, answer);
            }
            Action::SendDecisions { to, from } => self.serving.send_decisions(to, from),
            Action::SendChunk { to, instance, index } => self.serving.send_chunk(to, instance, index),
            Action::Report(Misbehaviour { replica, kind }) => self.misbehaviour.note(replica, &kind.to_string()),
            _ => unreachable!("records go to the disk thread, and the rest to the executor"),
        }
        Some(())
    }

    fn group(&self) -> GroupId {
        self.mesh.group()
    }

    /// Submits requests with this replica as the client. If a copy is lost, the replica offers it again from its
    /// pending requests.
    fn request(&mut self, bodies: Vec<Bytes>) {
        let requests = self.own_requests.ask_all(self.group(), &*self.vote_key, bodies);
        self.submit(requests);
    }

    /// Submits a client's request again in this replica's name. The request was acknowledged, but the client's session
    /// ended before it was ordered.
    fn take_over(&mut self, orphan: Sealed<Request>) {
        self.taken_over += 1;
        if self.taken_over.is_power_of_two() {
            let id = orphan.value().id;
            tracing::warn!(
                count = self.taken_over,
                "{id} was acknowledged, and its session ended before it was ordered, because too many were open: this node asks for it"
            );
        }
        let requests = self.own_requests.take_over(self.group(), &*self.vote_key, &[orphan]);
        self.submit(requests);
    }

    /// Begins a new session for the requests that this replica submits in its own name, after the group has ended the
    /// previous session.
    fn begin_session(&mut self) {
        tracing::info!("the group has ended this node's own session as a client; a new one begins");
        let requests = self.own_requests.begin_session(session_of_now(), self.group(), &*self.vote_key);
        self.submit(requests);
    }

    fn submit(&mut self, requests: Vec<Sealed<Request>>) {
        for request in requests {
            // One message for each request: together they can be longer than a frame.
            self.send(Recipients::Others, Message::Bodies(vec![request.clone()]));
            self.loop_back(Event::Request(request));
        }
    }
}

impl Links for EffectsTask {
    fn me(&self) -> ReplicaId {
        self.me
    }

    /// Hands the message to the mesh, which has its own bounds. A message that the mesh drops is sent again when the
    /// receiver reports its status.
    fn transmit(&mut self, peers: Peers, message: &Message) {
        match peers {
            Peers::None => {}
            Peers::One(peer) => self.mesh.send(peer, &message.encode()),
            Peers::AllBut(_) => self.mesh.send_others(&message.encode()),
        }
    }

    /// Queues an event for this replica. The protocol bounds these events, so a full queue is a bug; the replica then
    /// recovers as from a lost message.
    fn loop_back(&mut self, event: Event) {
        if self.own.try_send(event).is_err() && !self.mesh.is_closed() {
            tracing::error!("the replica does not hear itself: its own queue is full or closed");
        }
    }
}
