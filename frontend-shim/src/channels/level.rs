//! The compatibility level of a channel.
//!
//! Admission refuses an envelope that the first release would validate differently. Skipping such an envelope after
//! ordering would lose it, although it was acknowledged.

use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Mutex, PoisonError};

use blockcutter::Level;
use fabric_channel::ChannelConfig;
use fabric_channel::first_release::{self, Unsupported};

/// What this process knows of the level at which a channel is ordered.
#[derive(Debug, Default)]
pub struct ChannelLevel {
    carried: AtomicU16,
    /// The level at which a replica in this process executes the channel, in its present group.
    executed: AtomicU16,
    /// The level that the nodes of the channel's present group report.
    reported: AtomicU16,
    /// The highest level that the nodes of any of the channel's groups have reported. A standalone frontend uses it
    /// instead of `carried`, which only a node knows.
    highest_reported: AtomicU16,
    /// A cache of the last config sequence that was checked, and whether the first release can read that configuration.
    readable: Mutex<Option<(u64, bool)>>,
}

impl ChannelLevel {
    /// The level that the channel takes along when it moves to another group.
    #[must_use]
    pub fn carried(&self) -> Level {
        Level(self.carried.load(Ordering::Relaxed)).max(Level::FIRST)
    }

    /// Raises the level that the channel takes along to at least this one.
    pub fn carry(&self, level: Level) {
        self.carried.fetch_max(level.0, Ordering::Relaxed);
    }

    /// Resets the level in force when the channel has moved. The next group may have a member of the first release
    /// until its level rises.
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
        self.carry(level);
    }

    pub(crate) fn on_reported(&self, level: Level) {
        self.reported.store(level.0, Ordering::Relaxed);
        self.highest_reported.fetch_max(level.0, Ordering::Relaxed);
    }

    /// Refuses a certificate that the first release does not support, as long as a node of that release may order this
    /// channel. `unsupported` looks for such a certificate.
    pub(crate) fn admit(
        &self,
        config: &ChannelConfig,
        unsupported: impl FnOnce() -> Option<Unsupported>,
    ) -> Result<(), String> {
        // The first release cannot read a group mark, so none of its nodes is a member of a marked group. A change of
        // settings therefore refuses no client, even though its new group stays at level 1 while a member is down.
        if self.in_force() > Level::FIRST || config.has_group_marks() {
            return Ok(());
        }
        let Some(what) = unsupported().filter(|_| self.is_readable(config)) else { return Ok(()) };
        let (channel, remedy) = (config.channel_id(), self.remedy(Level::FORGETTING));
        Err(format!("a certificate with {what} needs level 2, and channel {channel} is at level 1: {remedy}"))
    }

    /// Refuses an update that the nodes would skip at this level.
    pub(crate) fn admit_update(&self, current: &ChannelConfig, next: &ChannelConfig) -> Result<(), String> {
        let level = self.in_force();
        let Some((needed, what)) = Level::needed_by(current, next).filter(|(needed, _)| level < *needed) else {
            return Ok(());
        };
        let (channel, remedy) = (current.channel_id(), self.remedy(needed));
        Err(format!("{what} needs level {needed}, and channel {channel} is at level {level}: {remedy}"))
    }

    fn remedy(&self, needed: Level) -> String {
        match self.carried().max(Level(self.highest_reported.load(Ordering::Relaxed))) >= needed {
            true => "it has moved, so try again once all its consenters run, or remove those that are gone".to_owned(),
            false => format!(
                "run `orderer level --consent {needed}` or set BFT.Ordering.Level to {needed} on all its orderers, \
                 and start or remove those that are away"
            ),
        }
    }

    fn is_readable(&self, config: &ChannelConfig) -> bool {
        let mut readable = self.readable.lock().unwrap_or_else(PoisonError::into_inner);
        readable.take_if(|(sequence, _)| *sequence != config.sequence());
        readable.get_or_insert_with(|| (config.sequence(), first_release::of_config(config).is_none())).1
    }
}

#[cfg(test)]
mod tests {
    use fabric_channel::Bundle;
    use fabric_channel::authoring::edit::set_group_mark;
    use fabric_proto::common::Block;
    use prost::Message as _;

    use super::*;

    #[test]
    #[allow(clippy::unwrap_used)]
    fn a_channel_with_a_group_mark_admits_the_certificates_of_level_2_at_level_1() {
        let genesis = include_bytes!("../../../fabric-channel/tests/data/bft/genesis.block");
        let plain = ChannelConfig::from_block(&Block::decode(&genesis[..]).unwrap()).unwrap();
        let mut tree = plain.bundle().tree().clone();
        set_group_mark(&mut tree, "MOD_SMART_", Some("MOD_SMART_INCARNATION_1")).unwrap();
        let marked = ChannelConfig::from_bundle(Bundle::from_tree(plain.channel_id().as_str(), tree).unwrap()).unwrap();
        let admits = |config| ChannelLevel::default().admit(config, || Some(Unsupported::P224)).is_ok();
        assert_eq!((admits(&plain), admits(&marked)), (false, true));
        let moved = ChannelLevel::default();
        moved.carry(Level::GUARDED);
        assert!(moved.admit(&plain, || Some(Unsupported::P224)).unwrap_err().contains("it has moved"));
    }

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
