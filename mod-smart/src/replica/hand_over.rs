//! Leadership transfer: an ordered command, followed by the ordinary synchronization phase.
//!
//! No replica is suspected, and safety does not depend on it. A replica that accepts the command asks for the next
//! regency that the named replica leads, and that regency is entered when a quorum asks for it. A replica that is
//! already in another regency ignores the command.
//!
//! A leader is replaced if it is slow on average over many instances. Two slow leaders could avoid that measurement for
//! ever by handing over to each other, so hand-overs are rate-limited for each leader.

use super::state::Replica;
use super::stop_reason::StopReason;
use crate::action::Action;
use crate::id::{Regency, ReplicaId, Time};

impl Replica {
    /// Handles a delivered command in which the leader of `regency` asks that `to` lead instead.
    pub(super) fn on_hand_over(&mut self, now: Time, regency: Regency, to: ReplicaId, actions: &mut Vec<Action>) {
        let leader = self.leader();
        if regency != self.regencies.current || to == leader || self.is_silent() {
            return;
        }
        let Some(wished) = self.view.next_led_by(to, regency) else { return };
        if self.regencies.wants(self.me) >= wished || !self.may_accept_hand_over(now, leader) {
            return;
        }
        self.hand_overs.accepted_at.insert(leader, now);
        self.regencies.reason = Some(StopReason::HandedOver);
        self.want(now, wished, actions);
        self.follow_stops(now, actions);
    }

    fn may_accept_hand_over(&self, now: Time, leader: ReplicaId) -> bool {
        self.hand_overs.accepted_at.get(&leader).is_none_or(|at| now >= at.after(self.limits.hand_over_interval))
    }
}
