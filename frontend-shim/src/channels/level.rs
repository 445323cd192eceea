//! The level of a channel: the version of the ordering rules that its group runs (docs/versions.md).
//!
//! Admission refuses an update that needs a higher level, because the nodes would skip it after ordering.

use std::sync::atomic::{AtomicU16, Ordering};

use blockcutter::Level;
use fabric_channel::ChannelConfig;

/// What this process knows of the level, the version of the ordering rules, at which a channel is ordered.
#[derive(Debug, Default)]
pub struct ChannelLevel {
    /// The level at which a replica in this process executes the channel, in its present group.
    executed: AtomicU16,
    /// The level that the nodes of the channel's present group report.
    reported: AtomicU16,
    /// The highest level that the channel has had in any of its groups.
    highest: AtomicU16,
}

impl ChannelLevel {
    /// Resets the level when the channel moves to another group of consenters, because every group begins at level 1.
    pub fn on_moved(&self) {
        self.executed.store(Level::FIRST.0, Ordering::Relaxed);
        self.on_reported(Level::FIRST);
    }

    /// The level of the channel's present group.
    #[must_use]
    pub fn in_force(&self) -> Level {
        Level(self.executed.load(Ordering::Relaxed).max(self.reported.load(Ordering::Relaxed))).max(Level::FIRST)
    }

    /// Records that a replica in this process orders the channel at this level.
    pub fn on_executed(&self, level: Level) {
        self.executed.fetch_max(level.0, Ordering::Relaxed);
        self.highest.fetch_max(level.0, Ordering::Relaxed);
    }

    pub(crate) fn on_reported(&self, level: Level) {
        self.reported.store(level.0, Ordering::Relaxed);
        self.highest.fetch_max(level.0, Ordering::Relaxed);
    }

    /// Refuses a config update that needs a higher level than the channel has. The nodes would order it and then skip
    /// it.
    pub(crate) fn admit_update(&self, current: &ChannelConfig, next: &ChannelConfig) -> Result<(), String> {
        let level = self.in_force();
        let Some((needed, what)) = Level::needed_by(current, next).filter(|(needed, _)| level < *needed) else {
            return Ok(());
        };
        let (channel, remedy) = (current.channel_id(), self.remedy(needed));
        Err(format!("{what} needs level {needed}, and channel {channel} is at level {level}: {remedy}"))
    }

    fn remedy(&self, needed: Level) -> String {
        match Level(self.highest.load(Ordering::Relaxed)) >= needed {
            true => "it has moved, so try again once all its consenters run, or remove those that are gone. \
                     `orderer level` shows whom the group waits for"
                .to_owned(),
            false => format!(
                "run `orderer level --consent {needed}` or set BFT.Ordering.Level to {needed} on all its orderers, \
                 and start or remove those that are away"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_standalone_frontend_asks_for_no_consent_that_the_nodes_gave_before_the_move() {
        let level = ChannelLevel::default();
        level.on_reported(Level(2));
        assert!(level.remedy(Level(4)).contains("--consent 4"));
        level.on_reported(Level(5));
        level.on_reported(Level(2));
        assert!(level.remedy(Level(4)).contains("it has moved, so try again"));
    }

    #[test]
    fn the_level_of_the_former_group_is_not_in_force_before_the_next_group_has_risen() {
        let level = ChannelLevel::default();
        level.on_executed(Level(2));
        level.on_reported(Level(2));
        level.on_moved();
        assert_eq!(level.in_force(), Level(1));
        level.on_reported(Level(2));
        assert_eq!(level.in_force(), Level(2));
    }
}
