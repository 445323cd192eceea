//! The life cycle of a node's process.

use std::time::Duration;

use fastrand::Rng;
use mod_smart::{Action, Event, ReplicaId};
use replica_host::journal::Journal;

use crate::node::disk::SimDisk;
use crate::node::{Batch, End};
use crate::queue::{Happening, Place};
use crate::world::{Phase, World};

impl World {
    /// Starts the process of a node from what its disk holds.
    pub fn start(&mut self, place: Place) {
        if self.nodes[place].process.is_some() {
            return;
        }
        self.nodes[place].journal_disk.memory().heal();
        self.nodes[place].states_disk.memory().heal();
        self.nodes[place].ledger_disk.memory().heal();
        match self.recover(place) {
            Ok(said) => self.go_online(place, said),
            // A disk that is not as this node left it is a fault of the world or of the program.
            Err(what) => self.fail("durability", format!("node {place} does not recover: {what}")),
        }
    }

    fn go_online(&mut self, place: Place, said: Vec<Action>) {
        // Stores the blocks that the recovery cut again.
        self.keep_blocks(place);
        if let Some(process) = &mut self.nodes[place].process {
            process.enqueue(said);
            for peer in self.plan.view.replicas().filter(|peer| peer.index() != place) {
                process.own.push_back(Event::Connected(peer));
            }
        }
        let life = self.nodes[place].life;
        if self.nodes[place].actor.is_some() {
            self.queue.after(self.now, TICK, Happening::Tick(place, life));
        }
        self.work(place);
        self.plan_cut_timer(place);
        for other in 0..self.nodes.len() {
            if other != place && self.nodes[other].is_up() {
                self.receive(other, Event::Connected(ReplicaId(place as u16)));
            }
        }
    }

    /// Ends the process of a node, which restarts after a while. Returns whether it was running.
    pub fn end(&mut self, place: Place, end: End) -> bool {
        let wait = if self.phase == Phase::Safety { self.draw_wait(5..1_200) } else { Duration::from_millis(1) };
        self.queue.after(self.now, wait, Happening::Start(place));
        let node = &mut self.nodes[place];
        let Some(mut process) = node.process.take() else { return false };
        node.life += 1;
        node.is_paused = false;
        node.inbox.clear();
        node.dies_in = None;
        let now = self.now;
        self.trace.note(now, [4, place as u64, end as u64, 0], || format!("{place} ends: {end:?}"));
        if let Some(batches) = process.syncing.take() {
            interrupt_commit(&mut process.journal, &node.journal_disk, &batches, &mut self.random);
        }
        node.blocks = process.application.blocks;
        drop((process.journal, process.ledger));
        node.journal_disk.memory().heal();
        node.ledger_disk.memory().heal();
        if end == End::PowerLost {
            if node.journal_disk.is_lying() || node.states_disk.is_lying() {
                self.counts.syncs_lost += 1;
            }
            node.journal_disk.lose_power(&mut self.random);
            node.states_disk.lose_power(&mut self.random);
            node.ledger_disk.lose_power(&mut self.random);
        }
        true
    }

    /// A paused process goes on.
    pub fn resume(&mut self, place: Place) {
        let node = &mut self.nodes[place];
        if !std::mem::take(&mut node.is_paused) {
            return;
        }
        let life = node.life;
        let inbox = std::mem::take(&mut node.inbox);
        self.trace.note(self.now, [5, place as u64, 0, 0], || format!("{place} goes on after a pause"));
        if self.nodes[place].actor.is_some() {
            self.queue.after(self.now, TICK, Happening::Tick(place, life));
        }
        if self.nodes[place].process.as_ref().is_some_and(|process| process.syncing.is_some()) {
            self.queue.at(self.now, Happening::Synced(place, life));
        }
        for (from, frame) in inbox {
            if self.is_alive(place, life) {
                self.take(place, from, frame);
            }
        }
        if let Some(process) = &mut self.nodes[place].process {
            (process.wake_at, process.timer_at) = (None, None);
        }
        self.plan_execution(place);
        self.plan_wake(place);
        self.plan_cut_timer(place);
    }
}

/// Commits these batches up to a random operation of the disk, which fails from then on until it is healed.
pub(crate) fn interrupt_commit(journal: &mut Journal, disk: &SimDisk, batches: &[Batch], random: &mut Rng) {
    disk.memory().fail_after(random.u64(..4), std::io::ErrorKind::Other);
    for record in batches.iter().flat_map(|batch| &batch.records) {
        if journal.append(record).is_err() {
            break;
        }
    }
    // The failure is intended.
    drop(journal.commit());
}

/// The interval of [`crate::actor::Actor::on_tick`].
pub(crate) const TICK: Duration = Duration::from_millis(10);
