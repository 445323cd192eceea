//! Drives a node's replica: events in, records to the disk, then the actions that waited for them.

use std::time::Duration;

use frontend_client::finality::Finality;
use mod_smart::checkpoint::join_pieces;
use mod_smart::{
    Action, Client, Decision, Dropped, Event, InstanceId, Message, Recipients, Record, ReplicaId, Sealed, Tentative,
};
use replica_host::checkpoint::Checkpoint;
use replica_host::replica::actions::{is_execution, name_open_sessions};

use crate::checkers::{Health, Observation};
use crate::keys::body_of;
use crate::node::End;
use crate::node::decision_budget::decision_budget;
use crate::queue::{Happening, Installing, Life, Place, SharedBlock};
use crate::world::World;

impl World {
    /// Gives an event to the replica of a running node, and performs what need not wait.
    pub fn receive(&mut self, place: Place, event: Event) {
        let Some(process) = &mut self.nodes[place].process else { return };
        process.own.push_back(event);
        self.work(place);
    }

    /// Does everything that need not wait.
    pub fn work(&mut self, place: Place) {
        loop {
            let Some(process) = &mut self.nodes[place].process else { return };
            if process.syncing.is_none() {
                if let Some(free) = process.waiting.pop_free() {
                    self.perform_all(place, free);
                    continue;
                }
                process.syncing = Some(process.waiting.take_commit()).filter(|commit| !commit.is_empty());
                if process.syncing.is_some() {
                    self.plan_sync(place);
                    continue;
                }
            }
            let Some(event) = process.own.pop_front() else { break };
            let mut actions = Vec::new();
            process.replica.handle(process.clock(self.now), event, &mut actions);
            if let Some(Dropped { sender, kind, reason, .. }) = process.replica.dropped() {
                self.trace.say(self.now, || format!("{place} drops {kind} of {sender}: {reason}"));
            }
            name_open_sessions(|client| process.replica.next_session(client), &mut actions);
            let capacity = usize::from(process.own_requests.has_room());
            let orphans = process.replica.take_orphans(capacity);
            let early: Vec<Message> = process.replica.take_early_proposals().collect();
            process.enqueue(actions);
            if !orphans.is_empty() {
                self.take_over(place, &orphans);
            }
            self.readmit(place);
            if self.is_honest(place) {
                self.observe_step(place);
            }
            self.propose_early(place, early);
        }
        self.plan_wake(place);
    }

    /// Sends proposals whose records still wait for the disk. A machine that is about to lose power often does so here.
    fn propose_early(&mut self, place: Place, proposals: Vec<Message>) {
        for message in proposals {
            if let Message::Propose(propose) = &message {
                self.nodes[place].unsynced_proposal = Some(Record::Proposed(propose.clone()));
            }
            self.send(place, Recipients::Others, message);
            if self.nodes[place].dies_in.is_some_and(|left| left % 2 == 0) {
                self.end(place, End::PowerLost);
                return;
            }
        }
    }

    fn observe_step(&mut self, place: Place) {
        let node = &mut self.nodes[place];
        let (me, process) = (node.me, node.process.take());
        if let Some(process) = process {
            let regency = process.replica.regency();
            self.counts.on_regency(regency);
            self.observe(&Observation::Stepped(me, &process.replica));
            self.nodes[place].process = Some(process);
        }
    }

    fn plan_sync(&mut self, place: Place) {
        let (least, spread) = self.plan.sync;
        let wait = least + Duration::from_nanos(self.random.u64(..=spread.as_nanos() as u64));
        let node = &self.nodes[place];
        self.queue.after(self.now, wait + node.disk_delay, Happening::Synced(place, node.life));
    }

    /// The disk has completed a commit.
    pub fn synced(&mut self, place: Place, life: Life) {
        if !self.is_alive(place, life) {
            return;
        }
        let node = &mut self.nodes[place];
        let (Some(process), me) = (&mut node.process, node.me) else { return };
        let Some(batches) = process.syncing.take() else { return };
        let records = || batches.iter().flat_map(|batch| &batch.records);
        let forgotten =
            records().filter_map(|record| process.votes.note(record)).fold(None, |one, other| one.or(Some(other)));
        if let Some(instance) = forgotten {
            return self.on_forgotten(place, instance);
        }
        let appended = records().try_for_each(|record| process.journal.append(record));
        if let Err(error) = appended.and_then(|()| process.journal.commit().map(|_| ())) {
            self.trace.say(self.now, || format!("{place} cannot write its journal: {error}"));
            self.end(place, End::Killed);
            return;
        }
        node.unsynced_proposal.take_if(|proposal| records().any(|record| record == proposal));
        if self.is_honest(place) {
            for record in records() {
                self.observe(&Observation::Durable(me, record));
            }
        }
        self.readmit(place);
        if !self.sync_blocks_now_and_then(place) {
            return;
        }
        for batch in batches {
            self.perform_all(place, batch.then);
            if !self.is_alive(place, life) {
                return;
            }
        }
        self.work(place);
    }

    /// The replica has found votes missing from its journal. It restarts as if it had lost its disk.
    fn on_forgotten(&mut self, place: Place, instance: InstanceId) {
        if self.health[place] == Health::Correct {
            self.fail("durability", format!("node {place} has forgotten that it voted in instance {instance}"));
        }
        self.trace.say(self.now, || format!("{place} learns that it has voted in {instance}, and begins again"));
        self.counts.forgetful += 1;
        self.nodes[place].has_forgotten = true;
        self.end(place, End::Killed);
    }

    fn perform_all(&mut self, place: Place, actions: Vec<Action>) {
        self.perform_now(place, actions, |world, place, action| {
            if is_execution(&action) && !world.plan.host.execution_lag.is_zero() {
                world.execute_later(place, action);
            } else {
                world.perform(place, action);
            }
        });
    }

    /// The process may die before each action.
    pub(super) fn perform_now(&mut self, place: Place, actions: Vec<Action>, perform: fn(&mut Self, Place, Action)) {
        for action in actions {
            match &mut self.nodes[place].dies_in {
                Some(0) => {
                    self.end(place, End::PowerLost);
                    return;
                }
                Some(left) => *left -= 1,
                None => {}
            }
            perform(self, place, action);
            if self.nodes[place].process.is_none() {
                return;
            }
        }
    }

    pub(super) fn perform(&mut self, place: Place, action: Action) {
        match action {
            Action::Persist(_) => {}
            Action::Sign(to, statement) => self.sign(place, to, statement),
            Action::Send(to, message) => self.send(place, to, message),
            Action::Answer(id, digest, answer) => self.answer(place, id, digest, answer),
            Action::Deliver(decision) => self.deliver(place, &decision),
            Action::DeliverTentatively(tentative) => self.deliver_tentatively(place, &tentative),
            Action::Retract => self.retract(place),
            Action::SendDecisions { to, from } => self.send_decisions(place, to, from),
            Action::TakeCheckpoint { instance, sessions } => self.take_checkpoint(place, instance, sessions),
            Action::KeepStable(stable) => self.keep_stable(place, &stable),
            Action::Truncate(instance) => {
                let Some(process) = &mut self.nodes[place].process else { return };
                process.has_truncated = true;
                if let Err(error) = process.journal.truncator().truncate(instance) {
                    self.trace.say(self.now, || format!("{place} cannot truncate its journal: {error}"));
                    self.end(place, End::Killed);
                }
            }
            Action::SendChunk { to, instance, index } => {
                let Some(process) = &self.nodes[place].process else { return };
                if let Ok(Some(chunk)) = process.store.read_chunk(instance, index) {
                    self.counts.chunks += 1;
                    self.send(place, Recipients::One(to), Message::Chunk(instance, index, chunk));
                }
            }
            Action::FindChunks { instance, digests } => {
                let Some(process) = &mut self.nodes[place].process else { return };
                let chunks = process.store.find_chunks(&digests);
                self.trace
                    .say(self.now, || format!("{place} has {} of {} chunks already", chunks.len(), digests.len()));
                process.own.push_back(Event::ChunksFound { instance, chunks });
            }
            Action::InstallState { .. } => unreachable!("every node enables the reuse of chunks"),
            Action::InstallPieces { checkpoint: stable, sessions, pieces } => {
                let checkpoint = Checkpoint { instance: stable.instance(), sessions, application: join_pieces(pieces) };
                self.install_later(place, Installing { stable, checkpoint });
            }
            Action::Report(misbehaviour) => {
                self.counts.reports += 1;
                let me = self.nodes[place].me;
                self.trace.say(self.now, || format!("{place} accuses {}: {}", misbehaviour.replica, misbehaviour.kind));
                if self.is_honest(place) {
                    self.observe(&Observation::Reported(me, misbehaviour));
                }
            }
        }
    }

    fn send_decisions(&mut self, place: Place, to: ReplicaId, from: InstanceId) {
        let Some(process) = &mut self.nodes[place].process else { return };
        let budget = decision_budget(self.plan.limits.fetch_interval);
        let now = process.clock(self.now);
        let allowance = process.allowances.entry(to).or_default();
        let Some(reservation) = budget.reserve(allowance, now) else { return };
        match reservation.read(&process.reader, from, move || allowance) {
            Ok(Some((message, _))) => self.send(place, Recipients::One(to), message),
            Ok(None) => {}
            Err(error) => self.trace.say(self.now, || format!("{place} cannot read decisions from {from} on: {error}")),
        }
    }

    /// Marks the requests of an honest node's decision as ordered.
    pub(crate) fn note_ordered(&mut self, decision: &Decision) {
        for request in decision.requests.iter().map(Sealed::value) {
            self.outstanding.remove(&request.id);
            if matches!(request.id.client, Client::Replica(_)) {
                let taken_over = body_of(request);
                self.outstanding.retain(|_, body| *body != taken_over);
            }
        }
    }

    fn deliver(&mut self, place: Place, decision: &Decision) {
        let me = self.nodes[place].me;
        if let Some(process) = &self.nodes[place].process {
            self.check_level(place, process.application.level(), decision);
        }
        if self.stops_for_level(place, decision.instance) {
            return;
        }
        if self.is_honest(place) {
            self.counts.on_delivered(decision);
            self.note_ordered(decision);
            self.observe(&Observation::Delivered(me, decision));
        }
        self.trace.note(self.now, [6, place as u64, decision.instance.0, decision.epoch.0], || {
            format!("{place} delivers {} [{}] of epoch {}", decision.instance, decision.requests.len(), decision.epoch)
        });
        let Some(process) = &mut self.nodes[place].process else { return };
        let blocks = match process.application.deliver(decision, self.now) {
            Ok(blocks) => blocks,
            Err(diverged) => {
                if self.is_honest(place) {
                    self.fail("hash chain", format!("node {place} cuts another block {} than it has", diverged.0));
                }
                return;
            }
        };
        let hand_over = process.application.take_hand_over();
        process.own.extend(hand_over);
        let config = process.application.config().cloned();
        if let Some(config) = config.filter(|config| config.sequence() == self.configurations.len() as u64)
            && self.is_honest(place)
        {
            self.counts.configurations += 1;
            self.configurations.push(config);
        }
        // Blocks count as cut even if the disk fills up and the node ends before all are stored.
        blocks.iter().for_each(|block| self.note_cut(place, block));
        if !self.keep_blocks(place) {
            return;
        }
        blocks.iter().for_each(|block| self.push_block(place, Finality::Decided, block));
        self.plan_cut_timer(place);
    }

    /// A node has cut a block that it did not have, now or while it recovers.
    pub(crate) fn note_cut(&mut self, place: Place, block: &SharedBlock) {
        if self.is_honest(place) {
            self.observe(&Observation::Cut(self.nodes[place].me, block));
            self.chain.entry(block.header.number).or_insert_with(|| block.clone());
        }
    }

    fn deliver_tentatively(&mut self, place: Place, tentative: &Tentative) {
        let me = self.nodes[place].me;
        let Some(process) = &mut self.nodes[place].process else { return };
        for block in process.application.deliver_tentatively(tentative) {
            self.trace.note(self.now, [10, place as u64, block.header.number, tentative.regency.0], || {
                format!("{place} foretells block {} in r{}", block.header.number, tentative.regency)
            });
            if self.is_honest(place) {
                self.counts.foretold += 1;
                self.observe(&Observation::SignedTentatively(me, &block));
            }
            self.push_block(place, Finality::Tentative(tentative.regency), &block);
        }
    }

    fn retract(&mut self, place: Place) {
        let Some(process) = &mut self.nodes[place].process else { return };
        process.application.retract();
        self.counts.retractions += 1;
        self.trace.say(self.now, || format!("{place} takes back what was tentative"));
    }

    /// A replica whose deadline has come is woken.
    pub fn wake(&mut self, place: Place, life: Life) {
        if !self.is_alive(place, life) {
            return;
        }
        let Some(process) = &mut self.nodes[place].process else { return };
        process.wake_at = None;
        if process.deadline() <= self.now {
            self.receive(place, Event::Wake);
        } else {
            self.plan_wake(place);
        }
    }

    pub fn plan_wake(&mut self, place: Place) {
        let node = &mut self.nodes[place];
        let Some(process) = &mut node.process else { return };
        let deadline = process.deadline().max(self.now);
        if process.wake_at.is_none_or(|planned| deadline < planned) {
            process.wake_at = Some(deadline);
            self.queue.at(deadline, Happening::Wake(place, node.life));
        }
    }
}
