//! Reads from a ledger's config blocks which group ordered which blocks.
//!
//! A config block that names other consenters or group marks is the last block of the old group. The group of the new
//! consenters continues after that block (docs/internals/membership.md#succession). The chain alone shows how often and
//! where the group changed.

use fabric_channel::{ChannelConfig, ConfigError, consenter_set};
use fabric_proto::common::Block;
use fabric_proto::metadata::{MetadataError, last_config_index};
use prost::Message as _;
use replica_host::settings::GroupSettings;

use crate::group::{GroupError, OrderingGroup, ordering_group_after};
use crate::ledger::{Ledger, LedgerError, Tip};

/// Consecutive blocks that one group orders.
#[derive(Clone, Debug)]
pub struct ConsenterSpan {
    /// The block after which the span begins: block 0, or the config block that first named the span's consenters. That
    /// config block is the previous group's last block.
    pub founded_at: Tip,
    /// How often the chain had moved to other consenters before this span.
    pub moves: u64,
    /// The latest channel configuration that names this span's consenters.
    pub config: ChannelConfig,
}

/// Why the configurations cannot be read from a ledger.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    /// The ledger is empty, or lacks a block that a later one names.
    #[error("the ledger lacks block {0}, which the configuration depends on")]
    Missing(u64),
    /// A stored block does not parse.
    #[error("block {0} in the ledger is malformed: {1}")]
    Block(u64, prost::DecodeError),
    /// A stored block does not name its last config block.
    #[error("block {0} in the ledger does not name its configuration: {1}")]
    Metadata(u64, MetadataError),
    /// This release cannot read the configuration in the config block with this number.
    #[error("config block {0}: {1}")]
    Config(u64, ConfigError),
}

/// Splits a ledger's chain into spans, the runs of blocks that one group has ordered. Returns at least one, oldest
/// first. Reads every config block.
///
/// # Errors
/// The ledger holds no block, or cannot be read.
pub fn consenter_spans(ledger: &Ledger) -> Result<Vec<ConsenterSpan>, HistoryError> {
    let newest = ledger.height().checked_sub(1).ok_or(HistoryError::Missing(0))?;
    let mut config_blocks = Vec::new();
    let mut number = last_config(ledger, newest)?;
    loop {
        config_blocks.push(number);
        if number == 0 {
            break;
        }
        let before = config_before(ledger, number)?;
        if before >= number {
            return Err(HistoryError::Metadata(number - 1, MetadataError::NoLastConfig));
        }
        number = before;
    }
    let mut consenter_spans: Vec<ConsenterSpan> = Vec::new();
    for number in config_blocks.into_iter().rev() {
        let block = read(ledger, number)?;
        let config = configured_by(&block, number)?;
        // A chain of type `solo` or `kafka` has no group, so getting its first consenters does not count as a move.
        let stays = |before: &ChannelConfig| before.legacy_type().is_some() || consenter_set::is_same(before, &config);
        match consenter_spans.last_mut().filter(|span| stays(&span.config)) {
            Some(span) => span.config = config,
            None => {
                let header_hash = block.header.unwrap_or_default().hash();
                let founded_at = Tip { number, header_hash };
                consenter_spans.push(ConsenterSpan { founded_at, moves: consenter_spans.len() as u64, config });
            }
        }
    }
    Ok(consenter_spans)
}

/// Finds the span, and so the group, that has ordered block `number`. Block 0, which no group orders, belongs to the
/// first span.
#[must_use]
pub fn span_of(consenter_spans: &[ConsenterSpan], number: u64) -> Option<&ConsenterSpan> {
    consenter_spans.iter().rev().find(|span| span.founded_at.number < number).or_else(|| consenter_spans.first())
}

/// The number of the config block from which on the channel has named the shared settings that it has in the last of
/// `spans`. `None` if that span's configuration names no settings.
#[must_use]
pub fn settings_named_in<'a>(spans: impl DoubleEndedIterator<Item = &'a ConsenterSpan>) -> Option<u64> {
    let mut spans = spans.rev().peekable();
    let named = spans.peek().copied()?.config.named_settings()?;
    let first = spans.take_while(|span| span.config.named_settings() == Some(named)).last()?;
    Some(first.founded_at.number)
}

impl ConsenterSpan {
    /// The ordering group of this span's consenters. `settings` apply only if the channel configuration names no shared
    /// settings.
    pub fn group(&self, settings: &GroupSettings) -> Result<OrderingGroup, GroupError> {
        ordering_group_after(&self.config, self.moves, settings)
    }
}

/// The number of the config block that governs the block after `number`.
///
/// # Errors
/// The ledger lacks the block, or the block names no config block.
pub fn last_config(ledger: &Ledger, number: u64) -> Result<u64, HistoryError> {
    last_config_index(&read(ledger, number)?).map_err(|error| HistoryError::Metadata(number, error))
}

/// The configuration in config block `number`.
///
/// # Errors
/// The ledger lacks the block, or this version cannot read its configuration.
pub fn config_of(ledger: &Ledger, number: u64) -> Result<ChannelConfig, HistoryError> {
    configured_by(&read(ledger, number)?, number)
}

/// The number of the config block before `config_block`, as named by block `config_block - 1`. If that block is
/// damaged, the last-config index of the nearest intact earlier block is used instead, and the config sequence numbers
/// must show that no config block was skipped.
fn config_before(ledger: &Ledger, config_block: u64) -> Result<u64, HistoryError> {
    let damage = match last_config(ledger, config_block - 1) {
        Err(HistoryError::Ledger(error)) if error.is_damage() => error,
        named => return named,
    };
    let earlier = (ledger.first()..config_block - 1).rev().find_map(|number| last_config(ledger, number).ok());
    let sequence = |number| config_of(ledger, number).ok().map(|config| config.sequence());
    let before = sequence(config_block).and_then(|sequence| sequence.checked_sub(1));
    earlier.filter(|earlier| before.is_some() && sequence(*earlier) == before).ok_or(damage.into())
}

fn configured_by(block: &Block, number: u64) -> Result<ChannelConfig, HistoryError> {
    ChannelConfig::from_past_block(block).map_err(|error| HistoryError::Config(number, error))
}

fn read(ledger: &Ledger, number: u64) -> Result<Block, HistoryError> {
    let stored = ledger.read(number)?.ok_or(HistoryError::Missing(number))?;
    Block::decode(stored.encoded()).map_err(|error| HistoryError::Block(number, error))
}
