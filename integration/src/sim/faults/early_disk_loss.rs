//! Disks that are lost while their group is young: before all its members have spoken, or soon after.
//!
//! That is when least stands against a replica that forgot: nothing was delivered, hardly anybody has heard it, and what it
//! said is still under way. `PROTOCOL.md` promises to survive it within the bounds of any lost disk: as many as may be faulty, and
//! one at a time where replicas only crash.

use mod_smart::Time;

use super::FaultKind;
use crate::sim::queue::{Happening, Place};
use crate::sim::world::{Phase, World};

impl World {
    /// Holds back what somebody says, and soon afterwards takes its disk away. Then again, as long as the group is young.
    pub fn lose_young(&mut self, victim: Option<Place>) {
        if self.phase != Phase::Safety || self.now >= YOUNG_UNTIL {
            return;
        }
        let Some(victim) = victim else { return self.hold_back() };
        let wait = self.draw_wait(20..1_000);
        self.queue.after(self.now, wait, Happening::YoungLoss(None));
        // From the first moment on in which all have spoken, whoever is silent counts as one that forgot.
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
