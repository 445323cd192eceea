//! The counters that all tasks of an open-loop load share.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError};

use crate::client::latency::LatencyRecorder;

/// Counters of a load's envelopes by outcome.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoadCounts {
    /// Envelopes whose scheduled time has come, whether they were sent or skipped.
    pub due: u64,
    /// Envelopes that were answered with SUCCESS.
    pub acknowledged: u64,
    /// Envelopes that were permanently refused.
    pub refused: u64,
    /// Envelopes that were not sent because too many were in flight.
    pub left_out: u64,
    /// How often an envelope was resent.
    pub resent: u64,
    /// The text of the latest error or refusal.
    pub trouble: Option<String>,
}

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) recorder: Arc<LatencyRecorder>,
    pub(super) due: AtomicU64,
    pub(super) acknowledged: AtomicU64,
    pub(super) refused: AtomicU64,
    pub(super) left_out: AtomicU64,
    pub(super) resent: AtomicU64,
    pub(super) trouble: Mutex<Option<String>>,
}

impl Shared {
    pub(super) fn on_trouble(&self, what: &dyn std::fmt::Display) {
        *self.trouble.lock().unwrap_or_else(PoisonError::into_inner) = Some(what.to_string());
    }

    pub(super) fn counts(&self) -> LoadCounts {
        LoadCounts {
            due: self.due.load(Relaxed),
            acknowledged: self.acknowledged.load(Relaxed),
            refused: self.refused.load(Relaxed),
            left_out: self.left_out.load(Relaxed),
            resent: self.resent.load(Relaxed),
            trouble: self.trouble.lock().unwrap_or_else(PoisonError::into_inner).clone(),
        }
    }
}
