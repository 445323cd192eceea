//! The level of a channel, and what waits for it at the door.
//!
//! What the first release would judge otherwise is kept out here, before it is acknowledged. Leaving it out after ordering would lose it.

use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Mutex, PoisonError};

use blockcutter::Level;
use fabric_channel::ChannelConfig;
use fabric_channel::first_release::{self, Unsupported};

/// What this process knows of the level at which a channel is ordered.
#[derive(Debug, Default)]
pub struct ChannelLevel {
    carried: AtomicU16,
    /// By a replica in this process, in the group that it is in.
    executed: AtomicU16,
    /// By the nodes of the group that it is in.
    reported: AtomicU16,
    /// The config sequence that was looked at last, and whether the first release can read its configuration.
    readable: Mutex<Option<(u64, bool)>>,
}

impl ChannelLevel {
    /// The level that it takes along when it moves.
    #[must_use]
    pub fn carried(&self) -> Level {
        Level(self.carried.load(Ordering::Relaxed)).max(Level::FIRST)
    }

    /// It takes at least this one along.
    pub fn carry(&self, level: Level) {
        self.carried.fetch_max(level.0, Ordering::Relaxed);
    }

    /// Until its next group has risen, that may have a member of the first release.
    pub fn on_moved(&self) {
        self.executed.store(Level::FIRST.0, Ordering::Relaxed);
        self.on_reported(Level::FIRST);
    }

    fn in_force(&self) -> Level {
        Level(self.executed.load(Ordering::Relaxed).max(self.reported.load(Ordering::Relaxed))).max(Level::FIRST)
    }

    /// A replica in this process orders it at this level.
    pub fn on_executed(&self, level: Level) {
        self.executed.fetch_max(level.0, Ordering::Relaxed);
        self.carry(level);
    }

    pub(crate) fn on_reported(&self, level: Level) {
        self.reported.store(level.0, Ordering::Relaxed);
    }

    /// Refuses what `unsupported` finds, as long as a node of the first release may order this channel.
    pub(crate) fn admit(
        &self,
        config: &ChannelConfig,
        unsupported: impl FnOnce() -> Option<Unsupported>,
    ) -> Result<(), String> {
        if self.in_force() > Level::FIRST {
            return Ok(());
        }
        let Some(what) = unsupported().filter(|_| self.is_readable(config)) else { return Ok(()) };
        Err(format!(
            "a certificate with {what} needs level 2, and channel {} is at level 1: set BFT.Ordering.Level to 2 on all its orderers",
            config.channel_id()
        ))
    }

    fn is_readable(&self, config: &ChannelConfig) -> bool {
        let mut readable = self.readable.lock().unwrap_or_else(PoisonError::into_inner);
        readable.take_if(|(sequence, _)| *sequence != config.sequence());
        readable.get_or_insert_with(|| (config.sequence(), first_release::of_config(config).is_none())).1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_that_is_carried_along_is_not_in_force_before_the_next_group_has_risen() {
        let level = ChannelLevel::default();
        level.on_executed(Level(2));
        level.on_reported(Level(2));
        level.on_moved();
        assert_eq!((level.carried(), level.in_force()), (Level(2), Level(1)));
        level.on_reported(Level(2));
        assert_eq!(level.in_force(), Level(2));
    }
}
