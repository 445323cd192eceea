//! What an operator should correct, although the channels are served.

use ordering_frontend::process::status::StatusReport;
use serde::Deserialize as _;

use super::NodeStatus;
use crate::channels::registrar::HostedGroup;
use crate::operations::health::short;

/// The section of the status report. It is absent while it is empty.
pub(super) const SECTION: &str = "warnings";

/// Those of a report.
pub(crate) fn all_in(report: &StatusReport) -> Vec<String> {
    report.sections.get(SECTION).and_then(|section| Vec::deserialize(section).ok()).unwrap_or_default()
}

impl NodeStatus {
    /// May read files.
    pub(super) fn warnings<'a>(&self, groups: impl Iterator<Item = &'a HostedGroup>) -> Vec<String> {
        let of_group = |hosted: &HostedGroup| {
            let replica = &hosted.group.replica;
            let delivered = replica.status.borrow().delivered.0;
            let decisions = delivered.saturating_sub(replica.checkpoints.stable_instance().unwrap_or_default().0);
            let hosting = self.registrar.hosting();
            let warning = hosting.has_overflowed(hosted).then(|| OVERFLOWED.to_owned());
            let warning = warning.or_else(|| stalled_checkpoints(decisions, hosting.checkpoint_interval(hosted)))?;
            Some(format!("group {}: {warning}", short(&hosted.id().to_string())))
        };
        self.registrar.warnings().into_iter().chain(groups.filter_map(of_group)).chain(self.unsent_block()).collect()
    }

    pub(super) fn unsent_block(&self) -> Option<String> {
        self.counters.longest_unsent_block().map(|bytes| {
            format!(
                "a block of {bytes} bytes was not sent, and no peer gets past it here: raise General.MaxSendMsgSize above \
                 the AbsoluteMaxBytes of every channel, and restart this node"
            )
        })
    }
}

fn stalled_checkpoints(decisions: u64, interval: u64) -> Option<String> {
    (decisions >= interval.saturating_mul(INTERVALS_MAX).min(DECISIONS_MAX)).then(|| {
        format!(
            "no checkpoint has become stable for {decisions} decisions, at an interval of {interval}. The journal grows, \
             and a restored node cannot vote (docs/troubleshooting.md#other-symptoms)"
        )
    })
}

const OVERFLOWED: &str = "the backlog of a channel that has moved was too large, and this node does not pass on the rest of \
                          it: restart this node";

/// Twice as many as replicas leave between two checkpoints when they back off.
const INTERVALS_MAX: u64 = 64;

/// An interval may have been chosen to turn checkpoints off.
const DECISIONS_MAX: u64 = 1_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checkpoints_count_as_stalled_beyond_a_back_off_and_at_an_interval_that_never_ends() {
        let is_stalled = |(decisions, interval)| stalled_checkpoints(decisions, interval).is_some();
        assert_eq!([(33 * 150, 150), (200_000, 100_000)].map(is_stalled), [false; 2]);
        assert_eq!([(64 * 150, 150), (1_000_000, u64::MAX)].map(is_stalled), [true; 2]);
    }
}
