//! The rule by which members skip a config update that would stop its channel (docs/channels.md#what-is-refused).
//!
//! Peers verify each block under the preceding configuration. So nothing can follow a configuration under which no
//! block is valid, no update passes, or no peer finds an orderer. An update is refused only for what it makes worse, so
//! a flawed channel can be repaired in steps.
//!
//! From rule level 5 on, [`check`] is a part of the replicated state machine. **A change of any verdict needs a new
//! level**, and `tests/application/recorded_verdicts.rs` holds the verdicts to those of release 0.3.0. Checks that may
//! change freely belong in the guard of `channel-life`, which builds on these modules.

pub mod certifying;
pub mod changing;
pub mod consenters;
pub mod peers;
mod signers;
mod stops;

use fabric_channel::ChannelConfig;

use self::consenters::ValidatedConsenters;
pub use self::signers::Signers;
pub use self::stops::Stops;

/// Checks an update by the two configurations alone, so the verdict is the same everywhere and at any time.
pub fn check(current: &ChannelConfig, next: &ChannelConfig) -> Result<(), Stops> {
    let nobody = Signers::default();
    let (now, then) = (ValidatedConsenters::plain(current, &nobody), ValidatedConsenters::plain(next, &nobody));
    certifying::check_update(&now, &then)?;
    changing::check_writers(&now, &then)?;
    changing::check_update(current, next)?;
    changing::check_bft_capability(current, next)?;
    peers::check_update(current, next)
}
