//! Performs the actions of a replica, in order, once the records before them are durable.

pub(super) mod timeliness;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use mod_smart::{Action, Event, GroupId, Message, Misbehaviour, Recipients, ReplicaId, Request, Sealed};
use tokio::sync::mpsc;
use tokio::time::Instant;

use self::timeliness::Timeliness;
use super::actions::{Links, Peers, accepted_in};
use super::checkpointing::{Checkpointing, PendingCheckpoint};
use super::disk_thread::queue::BatchReceiver;
use super::misbehaviour::MisbehaviourCounts;
use super::observation::Observer;
use super::own_requests::OwnRequests;
use super::progress::Progress;
use super::serving::Serving;
use crate::application::{Application, Clients};
use crate::keys::VoteKey;
use crate::mesh::MeshHandle;
use crate::session_number::session_of_now;

pub(super) struct Performer<A: Application> {
    pub me: ReplicaId,
    pub vote_key: Arc<VoteKey>,
    pub mesh: MeshHandle,
    /// The replica's queue for its own events.
    pub own: mpsc::Sender<Event>,
    pub clients: Arc<dyn Clients>,
    pub serving: Serving,
    pub checkpointing: Checkpointing<A::Fault>,
    pub misbehaviour: Arc<MisbehaviourCounts>,
    pub observer: Observer,
    pub timeliness: Timeliness,
    pub own_requests: OwnRequests,
    pub progress: Progress,
    /// How many requests this replica has submitted in the place of their clients.
    pub taken_over: u64,
}

pub(super) struct Inputs<C> {
    /// Actions whose records the disk thread has made durable.
    pub durable: BatchReceiver<Vec<Action>>,
    pub control: mpsc::Receiver<C>,
    /// Acknowledged requests whose sessions ended before they were ordered.
    pub orphans: mpsc::Receiver<Sealed<Request>>,
    /// What the host wants ordered.
    pub bodies: mpsc::Receiver<Bytes>,
}

/// The interval at which own requests are submitted again while the local replica does not hold them.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

impl<A: Application> Performer<A> {
    /// Runs until the disk thread has ended.
    pub(super) async fn run(&mut self, application: &mut A, inputs: &mut Inputs<A::Control>) -> Result<(), A::Fault> {
        let mut retry_at = Instant::now() + RETRY_INTERVAL;
        loop {
            self.timeliness.wake(Instant::now().into_std());
            let timer = self.progress.due().min(retry_at);
            let timer = application.deadline().map_or(timer, |due| due.min(timer));
            tokio::select! {
                Some(control) = inputs.control.recv() => {
                    if let Some(body) = application.on_control(control, &self.progress.status()) {
                        self.request(vec![body]);
                    }
                }
                actions = inputs.durable.recv() => {
                    let Some(actions) = actions else { return Ok(()) };
                    for action in actions {
                        self.perform(action, application).await?;
                    }
                }
                Some(orphan) = inputs.orphans.recv(), if self.own_requests.has_room() => self.take_over(orphan),
                Some(body) = inputs.bodies.recv() => self.request(vec![body]),
                () = tokio::time::sleep_until(timer) => {
                    self.request(application.on_timer());
                    if retry_at <= Instant::now() {
                        // The local replica offers the requests that it holds to the others.
                        for request in self.own_requests.not_held() {
                            self.loop_back(Event::Request(request));
                        }
                        retry_at = Instant::now() + RETRY_INTERVAL;
                    }
                    if self.progress.is_wanted() {
                        self.request(vec![application.no_op()]);
                    }
                }
            }
        }
    }

    async fn perform(&mut self, action: Action, application: &mut A) -> Result<(), A::Fault> {
        self.observer.observe(&action);
        if let Some(is_timely) = self.timeliness.judge(&action, Instant::now().into_std()) {
            application.set_timely(is_timely);
        }
        if let Some(instance) = accepted_in(&action) {
            application.on_accepting(instance);
        }
        match action {
            Action::Persist(_) => unreachable!("records go to the disk thread before this"),
            Action::Sign(to, statement) => self.send(to, statement.sign(self.group(), self.me, &*self.vote_key)),
            Action::Send(to, message) => self.send(to, message),
            Action::Answer(id, digest, answer) => {
                if self.own_requests.on_answer(id, answer) {
                    self.begin_session();
                }
                self.clients.answer(id, digest, answer);
            }
            Action::Deliver(decision) => {
                application.deliver(decision).await?;
                if let Some(hand_over) = application.take_hand_over() {
                    self.loop_back(hand_over);
                }
            }
            Action::DeliverTentatively(tentative) => application.deliver_tentatively(&tentative).await?,
            Action::Retract => application.retract(),
            Action::SendDecisions { to, from } => self.serving.send_decisions(to, from),
            Action::SendChunk { to, instance, index } => self.serving.send_chunk(to, instance, index),
            // A snapshot costs time, so it is taken only if it will be used.
            Action::TakeCheckpoint { instance, sessions } if self.checkpointing.is_free() => {
                self.checkpointing.save(PendingCheckpoint::now(instance, sessions, application));
            }
            Action::TakeCheckpoint { instance, .. } => {
                tracing::debug!(%instance, "a checkpoint was left out: the one before it is still being saved");
            }
            Action::KeepStable(stable) => self.checkpointing.keep_stable(stable),
            Action::Truncate(mark) => self.checkpointing.truncate(mark),
            Action::FindChunks { instance, digests } => self.checkpointing.find_chunks(instance, digests),
            Action::InstallPieces { checkpoint, sessions, pieces } => {
                self.checkpointing.install(checkpoint, (sessions, pieces), application)?;
            }
            Action::InstallState { .. } => unreachable!("the replica task enables the reuse of chunks"),
            Action::Report(Misbehaviour { replica, kind }) => self.misbehaviour.note(replica, &kind.to_string()),
        }
        Ok(())
    }

    fn group(&self) -> GroupId {
        self.mesh.group()
    }

    /// Submits requests with this replica as the client. If a copy is lost, the replica offers it again from its
    /// pending requests.
    fn request(&mut self, bodies: Vec<Bytes>) {
        if !bodies.is_empty() {
            let requests = self.own_requests.ask_all(self.group(), &*self.vote_key, bodies);
            self.submit(requests);
        }
    }

    /// Resubmits a request that was acknowledged, and whose session ended before it was ordered.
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

    /// Replaces this replica's own client session, which the group has ended.
    fn begin_session(&mut self) {
        tracing::info!("the group has ended this node's own session as a client; a new one begins");
        let requests = self.own_requests.begin_session(session_of_now(), self.group(), &*self.vote_key);
        self.submit(requests);
    }

    fn submit(&mut self, requests: Vec<Sealed<Request>>) {
        for request in requests {
            // One by one: together they can be longer than a frame.
            self.send(Recipients::Others, Message::Bodies(vec![request.clone()]));
            self.loop_back(Event::Request(request));
        }
    }
}

impl<A: Application> Links for Performer<A> {
    fn me(&self) -> ReplicaId {
        self.me
    }

    /// The mesh has its own bounds. A message that it drops is sent again when the receiver reports its status.
    fn transmit(&mut self, peers: Peers, message: &Message) {
        match peers {
            Peers::None => {}
            Peers::One(peer) => self.mesh.send(peer, &message.encode()),
            Peers::AllBut(_) => self.mesh.send_others(&message.encode()),
        }
    }

    /// The protocol bounds these events, so a full queue is a bug. The replica recovers as from a lost message.
    fn loop_back(&mut self, event: Event) {
        if self.own.try_send(event).is_err() && !self.mesh.is_closed() {
            tracing::error!("the replica does not hear itself: its own queue is full or closed");
        }
    }
}
