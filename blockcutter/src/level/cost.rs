//! From rule level 5 on, a configuration is skipped unread if checking it costs far more than its size justifies.
//!
//! No correct frontend or member of this release submits such a configuration. Earlier releases could, so lower levels
//! still read it. Members also vote for such a command without reading it. If they refused it, members before and after
//! a rise of the level would disagree on whether to hold the request, which could block the group.

use bytes::Bytes;
use fabric_channel::bounds::{self, Excess};
use fabric_channel::{ChannelConfig, ConfigError};
use fabric_proto::Envelope;

use crate::level::Level;

/// From rule level 5 on, bounds the cost of parsing and verifying a CONFIG envelope that is to follow `current`.
pub(crate) fn check_transaction(level: Level, current: &ChannelConfig, envelope: &Envelope) -> Result<(), ConfigError> {
    check(level, || bounds::check_transaction(current.bundle(), envelope))
}

/// Below rule level 5, refuses a CONFIG envelope from a frontend if it has many signatures that count for nothing,
/// because they are too costly to verify. This cannot block the group: if one member holds the envelope anyway, the
/// others accept it from that member.
pub(crate) fn check_arriving(level: Level, current: &ChannelConfig, envelope: &Envelope) -> Result<(), ConfigError> {
    if !level.reads_costly_configurations() {
        return Ok(());
    }
    let refuse = |excess| ConfigError::NotAConfigBlock(format!("its update is not taken, because {excess}"));
    bounds::check_useless_signatures(current.bundle(), envelope).map_err(refuse)
}

/// From rule level 5 on, bounds the cost of parsing the config block with which a channel is to be opened, or continued
/// from another group.
pub(crate) fn check_block(level: Level, block: &Bytes) -> Result<(), ConfigError> {
    check(level, || bounds::check_block(block))
}

fn check(level: Level, bound: impl FnOnce() -> Result<(), Excess>) -> Result<(), ConfigError> {
    if level.reads_costly_configurations() {
        return Ok(());
    }
    bound().map_err(|excess| ConfigError::NotAConfigBlock(format!("level {level} refuses it, because {excess}")))
}
