//! Loses disks in a new group: before all members have joined the voting, or soon after.
//!
//! The group then has the least evidence against a replica that lost its state: nothing was delivered, few have
//! received its messages, and some are still in transit. The protocol must survive this within the bounds of any disk
//! loss: up to `f` replicas, and one at a time under the crash fault model.

use mod_smart::Time;

use crate::faults::FaultKind;
use crate::queue::{Happening, Place};
use crate::world::{Phase, World};

impl World {
    /// Delays a replica's messages, and soon afterwards wipes its disk. Repeats while the group is new.
    pub fn lose_young(&mut self, victim: Option<Place>) {
        if self.phase != Phase::Safety || self.now >= YOUNG_UNTIL {
            return;
        }
        let Some(victim) = victim else { return self.hold_back() };
        let wait = self.draw_wait(20..1_000);
        self.queue.after(self.now, wait, Happening::YoungLoss(None));
        // Once all members have been voting, a silent one counts as having lost its disk.
        self.is_founded();
        if self.break_disk(FaultKind::WipedDisk, victim) {
            self.trace.say(self.now, || format!("--- wiped disk ({victim}) in a young group"));
            self.network.connect_anew(victim);
            self.counts.fault("wiped disk in a young group");
        }
    }

    fn hold_back(&mut self) {
        let victim = self.nemesis.random.usize(..self.nodes.len());
        for to in (0..self.nodes.len()).filter(|to| *to != victim) {
            if self.nemesis.random.bool() {
                let until = self.now.after(self.draw_wait(50..2_000));
                self.network.clog(victim, to, until);
            }
        }
        let wait = self.draw_wait(2..300);
        self.queue.after(self.now, wait, Happening::YoungLoss(Some(victim)));
    }
}

const YOUNG_UNTIL: Time = Time(3_000_000_000);
