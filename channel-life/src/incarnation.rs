//! Picks an unused incarnation: the number in an orderer capability that gives the same consenters a new group id
//! (docs/internals/membership.md#group-marks).
//!
//! An incarnation is needed by the remedies for lost disks, and by a recovery. The lost disks may be the only ones that
//! knew which numbers are taken. So the number is the current time, which nothing earlier has used.

use std::num::NonZeroU32;
use std::time::{SystemTime, UNIX_EPOCH};

use fabric_channel::ChannelConfig;

/// An incarnation number above that of `config`, which gives the channel's consenters a group id that was never used:
/// normally `now` in Unix seconds. `None` if no higher number exists.
#[must_use]
pub fn unused(config: &ChannelConfig, now: SystemTime) -> Option<NonZeroU32> {
    let next = config.orderer_capabilities().incarnation().map_or(Some(NonZeroU32::MIN), |it| it.checked_add(1))?;
    let seconds = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    Some(u32::try_from(seconds).ok().and_then(NonZeroU32::new).map_or(next, |time| time.max(next)))
}
