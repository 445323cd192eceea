//! The incarnation that leads to a group which has never existed (docs/internals/membership.md#group-marks).
//!
//! Remedies name one after disks were lost, and so does a recovery. The lost disks may be the only ones that knew which numbers
//! are taken. So the number is the time itself, which nothing earlier has used.

use std::num::NonZeroU32;
use std::time::{SystemTime, UNIX_EPOCH};

use fabric_channel::ChannelConfig;

/// Above the incarnation of this configuration. None if there is no higher one.
#[must_use]
pub fn unused(config: &ChannelConfig, now: SystemTime) -> Option<NonZeroU32> {
    let next = config.orderer_capabilities().incarnation().map_or(Some(NonZeroU32::MIN), |it| it.checked_add(1))?;
    let seconds = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    Some(u32::try_from(seconds).ok().and_then(NonZeroU32::new).map_or(next, |time| time.max(next)))
}
