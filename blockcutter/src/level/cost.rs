//! From level 5 on, a configuration whose cost is out of proportion to its size is skipped unread.
//!
//! No correct frontend or member of this release submits one, but those of earlier releases could, so lower levels read
//! it. Members vote for such a command without reading it either. If they refused it, those before and
//! after a rise of the level would disagree on whether to hold it, and it could block the group.

use bytes::Bytes;
use fabric_channel::bounds::{self, Excess};
use fabric_channel::{ChannelConfig, ConfigError};
use fabric_proto::Envelope;

use crate::level::Level;

/// Checks a CONFIG envelope that is to follow `current`.
pub(crate) fn check_transaction(level: Level, current: &ChannelConfig, envelope: &Envelope) -> Result<(), ConfigError> {
    check(level, || bounds::check_transaction(current.bundle(), envelope))
}

/// Checks a CONFIG envelope as it arrives from a frontend, at a level that would read it. If a member holds it all the
/// same, the others take it from that member, so this blocks no group.
pub(crate) fn check_arriving(level: Level, current: &ChannelConfig, envelope: &Envelope) -> Result<(), ConfigError> {
    if level >= Level::GUARDED {
        return Ok(());
    }
    let refuse = |excess| ConfigError::NotAConfigBlock(format!("its update is not taken, because {excess}"));
    bounds::check_useless_signatures(current.bundle(), envelope).map_err(refuse)
}

/// Checks the block with which a channel is to be opened or taken up.
pub(crate) fn check_block(level: Level, block: &Bytes) -> Result<(), ConfigError> {
    check(level, || bounds::check_block(block))
}

fn check(level: Level, bound: impl FnOnce() -> Result<(), Excess>) -> Result<(), ConfigError> {
    if level < Level::GUARDED {
        return Ok(());
    }
    bound().map_err(|excess| ConfigError::NotAConfigBlock(format!("level {level} refuses it, because {excess}")))
}
