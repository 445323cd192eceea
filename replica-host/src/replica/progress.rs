//! Advances an idle group for a replica that lost its disk.
//!
//! Such a replica may vote again once the group has made some more decisions and a checkpoint
//! (docs/internals/recovery.md#readmission). If no client sends anything, the replica submits no-op requests as a
//! client of its own, as any replica may. It submits one at a time, so it adds no load to a busy group.

use std::time::Duration;

use mod_smart::InstanceId;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::replica::task::ReplicaStatus;

/// Schedules the requests without effect (no-ops) by which a non-voting replica makes an idle group decide, so that it
/// is readmitted.
#[derive(Debug)]
pub struct Progress {
    status: watch::Receiver<ReplicaStatus>,
    /// The last delivered instance at the time of the previous no-op.
    asked_at: Option<InstanceId>,
    due: Instant,
}

impl Progress {
    #[must_use]
    pub fn new(status: watch::Receiver<ReplicaStatus>) -> Self {
        Self { status, asked_at: None, due: Instant::now() + POLL_INTERVAL }
    }

    pub(crate) fn status(&self) -> ReplicaStatus {
        *self.status.borrow()
    }

    /// When [`Self::is_wanted`] should be called next.
    #[must_use]
    pub const fn due(&self) -> Instant {
        self.due
    }

    /// Whether to submit a no-op request now. True only for a non-voting replica, and at most once per delivered
    /// instance. A group that has never decided anything needs none.
    pub fn is_wanted(&mut self) -> bool {
        let now = Instant::now();
        if now < self.due {
            return false;
        }
        let ReplicaStatus { is_silent, delivered, .. } = *self.status.borrow();
        let is_waiting = is_silent && delivered.0 > 0;
        self.due = now + if is_waiting { NO_OP_INTERVAL } else { POLL_INTERVAL };
        is_waiting && self.asked_at.replace(delivered) != Some(delivered)
    }
}

/// How long a non-voting replica lets the group be idle before it submits a no-op request.
const NO_OP_INTERVAL: Duration = Duration::from_millis(20);

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_decision_is_asked_for_once_and_only_by_a_replica_that_waits_in_a_group_that_has_begun() {
        let (sender, status) = watch::channel(ReplicaStatus::default());
        let mut progress = Progress::new(status);
        let mut look = |is_silent, delivered| {
            sender.send_modify(|status| {
                (status.is_silent, status.delivered) = (is_silent, InstanceId(delivered));
            });
            progress.due = Instant::now();
            progress.is_wanted()
        };
        assert!(!look(true, 0), "the group begins");
        assert!(!look(false, 7));
        assert_eq!([look(true, 7), look(true, 7), look(true, 8)], [true, false, true]);
        sender.send_modify(|status| status.delivered = InstanceId(9));
        progress.due = Instant::now() + Duration::from_secs(3600);
        assert!(!progress.is_wanted(), "not due");
    }
}
