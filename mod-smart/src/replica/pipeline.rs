//! Pipelining: when a leader proposes another instance while earlier ones are open.
//!
//! A window of several open instances lets decisions overlap, which helps when latency is high. When latency is low,
//! many small instances cost votes and disk syncs that one larger batch would save. So proposals are spread over the
//! decision time: with a window of `alpha`, one `alpha`-th of it apart. The minimum pause is negligible across
//! continents and significant in one data centre. A full batch is proposed at once. The leader measures the decision
//! time on its own recent proposals.
//!
//! Three times the last round of votes would be a worse estimate: with weights, a leader can get the ACCEPTs together
//! with the last WRITE, so that round takes no time there.

pub(super) mod distance;

use std::time::Duration;

use super::state::Replica;
use crate::id::{InstanceId, Time};

impl Replica {
    /// Records the time of a new proposal. Batches that a leader change carried over are not measured.
    pub(super) fn on_proposed(&mut self, now: Time, id: InstanceId) {
        self.pipeline.proposed.insert(id, now);
        self.pipeline.last = now;
    }

    /// Whether this instance should wait for more requests while earlier instances are in progress.
    pub(super) fn holds_back(&mut self, now: Time, id: InstanceId) -> bool {
        if id == self.delivered.next() {
            return false;
        }
        let epoch = self.epoch();
        let open = self.instances.range(..id).filter_map(|(_, instance)| instance.proposal(epoch));
        let in_flight: usize = open.map(|proposal| proposal.propose.requests.len()).sum();
        let waiting = self.pending.size().0.saturating_sub(in_flight);
        if waiting == 0 {
            return id >= self.highest_bound();
        }
        let due = self.pipeline.last.after(self.pause());
        if waiting >= self.limits.batch_requests_max || now >= due || id < self.highest_bound() {
            return false;
        }
        self.pipeline.waits_until = Some(due);
        true
    }

    /// When a delayed proposal is due.
    pub(super) const fn pipeline_deadline(&self) -> Option<Time> {
        self.pipeline.waits_until
    }

    fn pause(&self) -> Duration {
        let decision = self.pipeline.decision_time.unwrap_or_default();
        let share = decision / u32::try_from(self.limits.instances_open_max).unwrap_or(u32::MAX);
        share.clamp(PAUSE_MIN, PAUSE_MAX)
    }
}

/// The shortest pause between pipelined proposals. Closer proposals cost more than they gain.
const PAUSE_MIN: Duration = Duration::from_millis(5);

/// The longest pause between pipelined proposals. Keeps one slow decision from delaying the next proposals.
const PAUSE_MAX: Duration = Duration::from_millis(100);
