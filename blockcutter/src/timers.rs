//! A replica's local batch timers, one for each channel in which envelopes wait for a block.
//!
//! A timer changes no state: when it fires, the replica submits a vote to cut the block as an ordered command. The
//! timer repeats, because the command may be lost. It backs off exponentially, because the command may only be queued
//! behind others.

use std::collections::BTreeMap;
use std::time::Duration;

use fabric_proto::ChannelId;
use mod_smart::Time;

use crate::ordering::Ordering;

/// One batch timer for each channel in which envelopes wait for a block.
#[derive(Clone, Debug, Default)]
pub struct CutTimers(BTreeMap<ChannelId, CutTimer>);

#[derive(Clone, Debug)]
struct CutTimer {
    at: Time,
    /// The number of the block that the timer is for.
    number: u64,
    /// The delay until the firing after `at`.
    repeat: Duration,
}

impl CutTimers {
    /// Batch timers for all channels of `ordering` in which envelopes wait for a block. Each restarts with its full
    /// timeout.
    #[must_use]
    pub fn of(ordering: &Ordering, now: Time) -> Self {
        let mut timers = Self::default();
        for channel in ordering.channels() {
            if let Some(cut) = ordering.open_cut(channel) {
                timers.open(now, channel.clone(), cut.number, cut.timeout);
            }
        }
        timers
    }

    /// Starts the batch timer for block `number`, for which envelopes have begun to wait
    /// ([`Output::CutOpened`](crate::Output::CutOpened)).
    pub fn open(&mut self, now: Time, channel: ChannelId, number: u64, timeout: Duration) {
        self.0.insert(channel, CutTimer { at: now.after(timeout), number, repeat: REPEAT });
    }

    /// When the earliest timer fires.
    #[must_use]
    pub fn next(&self) -> Option<Time> {
        self.0.values().map(|timer| timer.at).min()
    }

    /// The channels and numbers of the blocks that are still not cut after their batch timeout. The caller submits a
    /// vote to cut each.
    pub fn take_expired(&mut self, now: Time, ordering: &Ordering) -> Vec<(ChannelId, u64)> {
        let mut expired = Vec::new();
        self.0.retain(|channel, timer| {
            let is_open = ordering.open_cut(channel).is_some_and(|cut| cut.number == timer.number);
            if is_open && timer.fires(now) {
                expired.push((channel.clone(), timer.number));
            }
            is_open
        });
        expired
    }
}

impl CutTimer {
    /// Whether the timer is due. If so, it is rescheduled and its delay doubles.
    fn fires(&mut self, now: Time) -> bool {
        if now < self.at {
            return false;
        }
        self.at = now.after(self.repeat);
        self.repeat = (self.repeat * 2).min(REPEAT_MAX);
        true
    }
}

/// How long after its first firing a batch timer fires again, if its block is still not cut.
const REPEAT: Duration = Duration::from_secs(2);

/// The longest time between two firings of a batch timer.
const REPEAT_MAX: Duration = Duration::from_secs(64);

#[cfg(test)]
mod tests {
    use super::*;

    /// At a fixed pace, these commands alone would fill every batch of a slow leader.
    #[test]
    fn a_cut_that_stays_open_is_asked_for_ever_more_rarely() {
        let begun = Time(0).after(Duration::from_millis(100));
        let firings = |seconds: u32| {
            let mut timer = CutTimer { at: begun, number: 7, repeat: REPEAT };
            (0..seconds * 10).filter(|tenth| timer.fires(begun.after(Duration::from_millis(100) * *tenth))).count()
        };
        // After 0, 2, 6, 14, 30 and 62 s, and then every 64 s.
        assert_eq!(firings(62), 5);
        assert_eq!(firings(3600), 61);
    }
}
