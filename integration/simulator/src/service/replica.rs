//! Hosts the replica of one membership on a node: events in, records to the disk, then the actions that waited.

use std::time::Duration;

use bytes::Bytes;
use mod_smart::request::NO_REQUEST;
use mod_smart::{
    Action, Answer, Client, Decision, Event, InstanceId, Message, Misbehaviour, MisbehaviourKind, Recipients,
    ReplicaId, Request, RequestId, Sealed, SessionId, Time,
};
use replica_host::checkpoint::SharedCheckpoint;
use replica_host::replica::actions::{Links, Peers, accepted_in, name_open_sessions};
use service_protocol::command::{Reading, validate};
use service_protocol::executor::Image;
use service_protocol::identity::Caller;
use service_protocol::message::ToClient;

use super::World;
use super::happening::{Frame, Happening, Run, Stored};
use super::plan::{key_of, limits, place_of, signer};
use super::state::node::Job;
use super::state::replica::Hosted;
use crate::actor::REQUESTS_SEEN_MAX;
use crate::keys::{Key, Keys};
use crate::node::decision_budget::decision_budget;
use crate::node::describe::describe;
use crate::queue::Place;

struct Mesh<'a>(&'a mut World, Run, ReplicaId);

impl Links for Mesh<'_> {
    fn me(&self) -> ReplicaId {
        self.2
    }

    fn transmit(&mut self, peers: Peers, message: &Message) {
        let Self(world, run, _) = self;
        let Some(hosted) = world.replicas.get(run) else { return };
        let (peers, bytes) = (hosted.membership.view().replicas().filter(|it| peers.contains(*it)), message.encode());
        for peer in peers {
            if world.with_actor(*run, |actor, context| actor.on_send(peer, message.clone(), context)).is_none() {
                world.send_bytes(*run, peer, bytes.clone());
            }
        }
    }

    fn loop_back(&mut self, event: Event) {
        self.0.loop_back(self.1, event);
    }
}

impl World {
    /// The replica of this membership at this place.
    pub(super) fn run_at(&self, place: Place, membership: u64) -> Option<Run> {
        self.nodes.get(place)?.process.as_ref()?.replicas.get(&membership).copied()
    }

    pub(super) fn take_message(&mut self, place: Place, from: Place, membership: u64, bytes: Bytes) {
        let Some(run) = self.run_at(place, membership).filter(|_| !self.nodes[place].is_deaf) else { return };
        let membership = &self.replicas[&run].membership;
        let Some(sender) = membership.replica_of(key_of(from)) else { return };
        let Ok(message) = Sealed::<Message>::open(bytes, sender, membership.view(), &Keys) else { return };
        self.trace.note(self.now, [7, from as u64, place as u64, membership.number()], || {
            format!("{place} < {from}  m{} {}", membership.number(), describe(message.value()))
        });
        if let Message::Bodies(requests) = message.value()
            && requests.iter().any(|request| validate(request.value(), membership, &Keys, &mut None).is_err())
        {
            return;
        }
        if self.with_actor(run, |actor, context| actor.on_receive(sender, message.value(), context)) != Some(false) {
            self.receive(run, Event::Message(message));
        }
    }

    pub(super) fn receive(&mut self, run: Run, event: Event) {
        let Some(Hosted { work, actor, .. }) = self.replicas.get_mut(&run) else { return };
        if let (Event::Request(request), Some(_)) = (&event, actor) {
            work.seen.drain(..(work.seen.len() + 1).saturating_sub(REQUESTS_SEEN_MAX));
            work.seen.push(request.clone());
        }
        work.events.push_back(event);
        self.work(run);
    }

    /// Does everything that need not wait.
    pub(super) fn work(&mut self, run: Run) {
        while let Some(hosted) = self.replicas.get_mut(&run) {
            let (place, now, work) = (hosted.place, hosted.clock(self.now), &mut hosted.work);
            if work.syncing.is_empty() {
                if let Some(free) = work.waiting.pop_free() {
                    free.into_iter().for_each(|action| self.perform(run, action));
                    continue;
                }
                work.syncing = work.waiting.take_commit();
                if !work.syncing.is_empty() {
                    self.after_work(place, Happening::Synced(run));
                    continue;
                }
            }
            let Some(event) = work.events.pop_front() else {
                let deadline = Time(hosted.replica.deadline().0.saturating_add(hosted.since.0)).max(self.now);
                if work.wake_at.is_none_or(|planned| deadline < planned) {
                    work.wake_at = Some(deadline);
                    self.queue.at(deadline, Happening::Wake(run));
                }
                return;
            };
            let (mut actions, group) = (Vec::new(), hosted.membership.view().group());
            hosted.replica.handle(now, event, &mut actions);
            name_open_sessions(|client| hosted.replica.next_session(client), &mut actions);
            hosted.enqueue(actions);
            let early: Vec<Message> = hosted.replica.take_early_proposals().collect();
            let orphans = hosted.replica.take_orphans(usize::from(hosted.own_requests.has_room()));
            let taken = hosted.own_requests.take_over(group, &Key::vote(hosted.me), &orphans);
            early.into_iter().for_each(|proposal| self.send(run, Recipients::Others, proposal));
            self.submit(run, taken);
        }
    }

    pub(super) fn wake(&mut self, run: Run) {
        let Some(hosted) = self.replicas.get_mut(&run).filter(|it| it.work.wake_at == Some(self.now)) else { return };
        hosted.work.wake_at = None;
        if hosted.replica.deadline() <= hosted.clock(self.now) {
            hosted.work.events.push_back(Event::Wake);
        }
        self.work(run);
    }

    pub(super) fn synced(&mut self, run: Run) {
        let Some(Hosted { journal, work, .. }) = self.replicas.get_mut(&run) else { return };
        let batches = std::mem::take(&mut work.syncing);
        let appended = batches.iter().flat_map(|batch| &batch.records).try_for_each(|record| journal.append(record));
        let committed = appended.and_then(|()| journal.commit());
        self.expect(committed);
        batches.into_iter().flat_map(|batch| batch.then).for_each(|action| self.perform(run, action));
        self.work(run);
    }

    fn perform(&mut self, run: Run, action: Action) {
        if self.replicas.get(&run).map(|hosted| hosted.place).is_some_and(|place| self.dies_now(place)) {
            return;
        }
        let Some(hosted) = self.replicas.get_mut(&run) else { return };
        let (place, me, now) = (hosted.place, hosted.me, hosted.clock(self.now));
        hosted.work.accepted = hosted.work.accepted.max(accepted_in(&action).unwrap_or_default());
        match action {
            Action::Sign(to, statement) => {
                let message = statement.sign(hosted.membership.view().group(), me, &Key::vote(me));
                self.send(run, to, message);
            }
            Action::Send(to, message) => self.send(run, to, message),
            Action::Answer(id, _, answer) => self.on_answer(run, id, answer),
            Action::Deliver(decision) => {
                hosted.work.progressed = Some(self.now);
                self.deliver(run, decision);
            }
            Action::SendDecisions { to, from } => {
                let budget = decision_budget(limits(&hosted.membership).fetch_interval);
                let allowance = hosted.work.allowances.entry(to).or_default();
                let Some(reservation) = budget.reserve(allowance, now) else { return };
                if let Ok(Some((message, _))) = reservation.read(&hosted.journal.reader(), from, move || allowance) {
                    self.send(run, Recipients::One(to), message);
                }
            }
            Action::SendChunk { to, instance, index } => {
                if let Ok(Some(chunk)) = hosted.store.read_chunk(instance, index) {
                    self.send(run, Recipients::One(to), Message::Chunk(instance, index, chunk));
                }
            }
            Action::TakeCheckpoint { instance, sessions } => self.take_checkpoint(run, instance, sessions),
            Action::KeepStable(stable) => {
                let kept = hosted.store.keep_stable(&stable);
                self.expect(kept);
                self.check_dissent(run);
            }
            Action::Truncate(instance) => {
                let truncated = hosted.journal.truncator().truncate(instance);
                self.expect(truncated);
            }
            Action::FindChunks { instance, digests } => {
                let chunks = hosted.store.find_chunks(&digests);
                hosted.work.events.push_back(Event::ChunksFound { instance, chunks });
            }
            Action::InstallState { .. } => unreachable!("every node enables the reuse of chunks"),
            Action::InstallPieces { checkpoint: stable, sessions, pieces } => {
                hosted.work.reading_due = hosted.work.reading_due.min(self.now.after(READING_INTERVAL));
                let Some(image) = self.expect(Image::decode(pieces)) else { return };
                let checkpoint =
                    SharedCheckpoint { instance: stable.instance(), sessions, application: image.encode() };
                self.push_job(place, Job::Restore(image));
                self.after_work(place, Happening::Stored(run, Box::new(Stored(checkpoint, Some(stable)))));
            }
            Action::Report(Misbehaviour { replica, kind: MisbehaviourKind::Diverged }) => {
                *hosted.work.divergences.entry(replica).or_default() += 1;
                self.check_dissent(run);
            }
            Action::Persist(_) | Action::Report(_) | Action::DeliverTentatively(_) | Action::Retract => {}
        }
    }

    pub(super) fn deliver(&mut self, run: Run, decision: Decision) {
        let Some(Hosted { place, me, membership, work, .. }) = self.replicas.get_mut(&run) else { return };
        if decision.requests.iter().any(|request| request.value().id.client == Client::Replica(*me)) {
            work.reading_due = work.reading_due.min(self.now.after(READING_INTERVAL));
        }
        let (place, number, instance) = (*place, membership.number(), decision.instance);
        let is_checkpoint = instance.0.is_multiple_of(membership.limits().checkpoint_interval);
        self.check_decision(place, number, &decision);
        self.push_job(place, Job::Deliver(number, decision));
        if is_checkpoint {
            self.execute(place);
        }
        let server = self.nodes[place].process.as_ref().map(|process| &process.server);
        let image = server.filter(|server| is_checkpoint && server.is_in(number)).map(|server| server.image());
        if let Some(hosted) = self.replicas.get_mut(&run) {
            hosted.work.snapshot = image.as_ref().map(Image::encode);
        }
    }

    /// Skips it while another is being saved, and once the membership has changed.
    pub(super) fn take_checkpoint(&mut self, run: Run, instance: InstanceId, sessions: Bytes) {
        let Some(Hosted { place, work, .. }) = self.replicas.get_mut(&run) else { return };
        let Some(application) = work.snapshot.take().filter(|_| !work.is_saving) else { return };
        work.is_saving = true;
        let (place, stored) = (*place, Stored(SharedCheckpoint { instance, sessions, application }, None));
        self.after_work(place, Happening::Stored(run, Box::new(stored)));
    }

    pub(super) fn stored(&mut self, run: Run, Stored(checkpoint, stable): Stored) {
        let Some(hosted) = self.replicas.get_mut(&run) else { return };
        let (place, number, instance) = (hosted.place, hosted.membership.number(), checkpoint.instance);
        if let Some(stable) = stable {
            let installed = hosted.store.install_shared(&stable, &checkpoint);
            self.expect(installed);
            self.counts.note("state transfers");
            return self.receive(run, Event::StateInstalled(instance));
        }
        hosted.work.is_saving = false;
        let saved = hosted.store.save_shared(&checkpoint);
        let Some(manifest) = self.expect(saved) else { return };
        self.check_state(place, (number, instance), &manifest);
        self.receive(run, Event::CheckpointTaken { instance, manifest });
    }

    fn on_answer(&mut self, run: Run, id: RequestId, answer: Answer) {
        let Some(Hosted { place, me, membership, own_requests, .. }) = self.replicas.get_mut(&run) else { return };
        let (place, number) = (*place, membership.number());
        if own_requests.on_answer(id, answer) {
            let session = SessionId(self.nodes[place].micros(self.now));
            let requests = own_requests.begin_session(session, membership.view().group(), &Key::vote(*me));
            self.submit(run, requests);
        }
        if let (Client::Frontend(caller), NO_REQUEST) = (id.client, id.sequence) {
            self.tell_caller(
                place,
                Caller(caller.0),
                ToClient::SessionEnded { membership: number, lowest: id.session },
            );
        }
    }

    /// Orders the node's clock, and what a replica without a vote needs to get it back.
    pub(super) fn tick(&mut self, run: Run) {
        self.with_actor(run, |actor, context| actor.on_tick(context));
        let Some(Hosted { place, me, membership, replica, own_requests, work, .. }) = self.replicas.get_mut(&run)
        else {
            return;
        };
        let (node, group, mut bodies) = (&self.nodes[*place], membership.view().group(), Vec::new());
        let process = node.process.as_ref().filter(|it| it.server.membership().number() <= membership.number());
        if let Some(process) = process.filter(|_| self.now >= work.reading_due) {
            work.reading_due = self.now.after(UNORDERED_READING_PAUSE);
            let (micros, nonce) = (node.claimed_micros(self.now), [self.random.u8(..); 32]);
            bodies.push(Reading::sign(group, *me, process.folder, micros, nonce, &signer(key_of(*place).0)).encode());
        }
        let delivered = replica.delivered();
        let waits = replica.is_silent() && std::mem::replace(&mut work.no_op_after, delivered) < delivered;
        if waits || replica.take_leader_test(self.now) {
            bodies.push(Bytes::new());
        }
        if self.now >= work.retry_due {
            work.retry_due = self.now.after(Duration::from_secs(1));
            work.events.extend(own_requests.not_held().into_iter().map(Event::Request));
        }
        if !bodies.is_empty() {
            let requests = own_requests.ask_all(group, &Key::vote(*me), bodies);
            self.submit(run, requests);
        }
        self.queue.after(self.now, TICK, Happening::Tick(run));
        self.work(run);
    }

    fn submit(&mut self, run: Run, requests: Vec<Sealed<Request>>) {
        for request in requests {
            self.send(run, Recipients::Others, Message::Bodies(vec![request.clone()]));
            self.loop_back(run, Event::Request(request));
        }
    }

    fn loop_back(&mut self, run: Run, event: Event) {
        if let Some(hosted) = self.replicas.get_mut(&run) {
            hosted.work.events.push_back(event);
        }
    }

    fn send(&mut self, run: Run, to: Recipients, message: Message) {
        if let Some(me) = self.replicas.get(&run).map(|hosted| hosted.me) {
            Mesh(self, run, me).send(to, message);
        }
    }

    pub(super) fn send_bytes(&mut self, run: Run, to: ReplicaId, bytes: Bytes) {
        let Some(Hosted { place, membership, .. }) = self.replicas.get(&run) else { return };
        if let Some(to) = place_of(membership, to).filter(|to| to != place) {
            self.transmit(*place, to, &Frame::Message(membership.number(), bytes));
        }
    }
}

const TICK: Duration = Duration::from_millis(20);

/// As in `replicated-service`.
const READING_INTERVAL: Duration = Duration::from_millis(500);
const UNORDERED_READING_PAUSE: Duration = Duration::from_secs(10);
