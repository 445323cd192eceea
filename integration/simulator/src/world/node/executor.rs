//! Lets a node's execution lag behind its votes, as that of a real node does.

use std::time::Duration;

use mod_smart::Action;

use crate::queue::{Happening, Life, Place};
use crate::world::World;

impl World {
    /// Queues an action for the executor.
    pub(super) fn execute_later(&mut self, place: Place, action: Action) {
        let Some(process) = &mut self.nodes[place].process else { return };
        process.executing.push_back(action);
        self.plan_execution(place);
    }

    pub(super) fn plan_execution(&mut self, place: Place) {
        let node = &mut self.nodes[place];
        let Some(process) = node.process.as_mut().filter(|it| !it.executing.is_empty()) else { return };
        if !std::mem::replace(&mut process.is_execution_planned, true) {
            let stall = if self.random.u8(..STALLS_APART) == 0 { STALL_FACTOR } else { 1 };
            let wait = self.plan.host.execution_lag.mul_f64(self.random.f64()) * stall;
            self.queue.after(self.now, wait.max(Duration::from_nanos(1)), Happening::Executed(place, node.life));
        }
    }

    /// The executor has got to some of what waits for it.
    pub fn executed(&mut self, place: Place, life: Life) {
        let node = &mut self.nodes[place];
        let Some(process) = node.process.as_mut().filter(|_| node.life == life) else { return };
        process.is_execution_planned = false;
        if node.is_paused {
            return;
        }
        let count = self.random.usize(1..=2 * process.executing.len()).min(process.executing.len());
        let actions = process.executing.drain(..count).collect();
        self.perform_now(place, actions, Self::perform);
        if self.is_alive(place, life) {
            self.plan_execution(place);
            self.work(place);
        }
    }
}

/// One wait in so many is so much longer: a slow token, or a ledger that begins a segment.
const STALLS_APART: u8 = 50;
const STALL_FACTOR: u32 = 40;
