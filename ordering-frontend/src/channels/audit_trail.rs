//! Records in the audit log each configuration that comes into force on a channel.
//!
//! The entries are made from the ledger's config blocks. So they name the signers whichever node took the update, and
//! none is missed when a state transfer skips configurations. Ordering does no work for them.

use std::sync::Arc;
use std::time::Duration;

use block_store::consenter_history::{config_of, last_config};
use block_store::ledger::Ledger;
use fabric_channel::{ChannelConfig, ConfigContent};
use fabric_proto::common::Block;
use fabric_proto::{Envelope, canonical};
use prost::Message as _;

use super::config_difference::difference;
use super::{Channel, ChannelState};
use crate::audit::{AuditLog, Entry, Scrutiny, Standing, Text, Update, Way};

/// What the log has of one channel.
#[derive(Clone)]
pub(super) struct AuditTrail {
    channel: Arc<Channel>,
    log: AuditLog,
    /// Blocks below this one were stored before the channel was added.
    first: u64,
    /// The newest config sequence that needs no entry any more.
    recorded: u64,
}

impl AuditTrail {
    /// Follows a channel that has just been added, until it is removed or the log is closed.
    pub(super) fn start(channel: &Arc<Channel>, log: &AuditLog) {
        let (first, recorded) = (channel.ledger().height(), channel.config().sequence());
        let trail = Self { channel: Arc::clone(channel), log: log.clone(), first, recorded };
        tokio::spawn(log.closed().clone().run_until_cancelled_owned(trail.follow()));
    }

    async fn follow(mut self) {
        let (mut sequences, mut states) = (self.channel.watch_sequence(), self.channel.watch_state());
        loop {
            let recorded = self.recorded;
            tokio::select! {
                // The update that removes this node from the channel needs its entry too.
                biased;
                _ = sequences.wait_for(|sequence| *sequence > recorded) => {}
                _ = states.wait_for(|state| *state == ChannelState::Closed) => return,
            }
            let (in_force, trail) = (self.channel.config().sequence(), self.clone());
            match tokio::task::spawn_blocking(move || trail.record_up_to(in_force)).await {
                Ok(true) => self.recorded = in_force,
                Ok(false) => tokio::time::sleep(LEDGER_CHECKED_AFTER).await,
                Err(_) => return,
            }
        }
    }

    /// False if the ledger does not hold the block of this sequence yet, and still may.
    fn record_up_to(&self, in_force: u64) -> bool {
        let is_closed = self.channel.state() == ChannelState::Closed;
        match self.new_blocks(in_force) {
            Some(Found::Blocks(blocks)) => {
                for (number, sequence) in blocks.into_iter().rev() {
                    let mut entry = self.entry(sequence);
                    entry.block = Some(number);
                    describe(self.channel.ledger(), number, &mut entry);
                    self.log.record(Standing::Administrator, &entry);
                }
            }
            Some(Found::NotYet) if !is_closed => return false,
            Some(Found::NotYet) | None => self.log.record(Standing::Administrator, &self.entry(in_force)),
        }
        true
    }

    /// `None` if the ledger cannot be read.
    fn new_blocks(&self, in_force: u64) -> Option<Found> {
        let ledger = self.channel.ledger();
        let mut number = last_config(ledger, ledger.height().checked_sub(1)?).ok()?;
        let mut sequence = config_of(ledger, number).ok()?.sequence();
        if sequence < in_force {
            return Some(Found::NotYet);
        }
        let mut blocks = Vec::new();
        // Each config block raises the sequence by one.
        while number >= self.first && sequence > self.recorded {
            if sequence <= in_force {
                blocks.push((number, sequence));
            }
            let Some(before) = number.checked_sub(1).and_then(|last| last_config(ledger, last).ok()) else { break };
            (number, sequence) = (before, sequence - 1);
        }
        Some(Found::Blocks(blocks))
    }

    fn entry(&self, sequence: u64) -> Entry {
        let mut entry = Entry::new(Way::Ordering, "in-force");
        entry.channel = Some(Text::name(self.channel.id().as_str()));
        entry.sequence = Some(sequence);
        entry
    }
}

enum Found {
    /// The numbers and sequences of the config blocks that need an entry, newest first.
    Blocks(Vec<(u64, u64)>),
    NotYet,
}

/// Adds as much as can be read of a config block and of the configuration before it.
fn describe(ledger: &Ledger, number: u64, entry: &mut Entry) -> Option<()> {
    let stored = ledger.read(number).ok()??;
    entry.block_hash = Some(hex::encode(stored.header.hash()));
    let block = Block::decode(stored.encoded()).ok()?;
    let before = config_of(ledger, last_config(ledger, number.checked_sub(1)?).ok()?).ok()?;
    let changes = difference(before.bundle(), ChannelConfig::from_past_block(&block).ok()?.bundle());
    entry.changes = Some(Text::prose(&changes));
    let wrapped = Envelope::decode(block.entries().first()?.clone()).ok()?;
    let update = ConfigContent::outline(wrapped.data()).ok()?.last_update?;
    let update = Envelope::decode(canonical::encode(&update.payload, &update.signature)).ok()?;
    entry.update = Some(Update::examine(Some(&before), &update, Scrutiny::Full));
    Some(())
}

const LEDGER_CHECKED_AFTER: Duration = Duration::from_millis(100);
