//! Records in the audit log each configuration that comes into force on a channel.
//!
//! The entries are made from the ledger's config blocks. So they name the signers whichever node took the update, and
//! none is missed when a state transfer skips configurations. A separate task writes them, so ordering is not slowed.

use std::sync::Arc;
use std::time::Duration;

use block_store::consenter_history::{config_of, last_config};
use block_store::ledger::Ledger;
use fabric_channel::{ChannelConfig, ConfigContent};
use fabric_proto::common::Block;
use fabric_proto::{Envelope, canonical};
use prost::Message as _;

use super::channel::{Channel, ChannelState};
use super::config_difference::difference;
use crate::audit::{AuditLog, AuditLogKind, Entry, EventSource, SignatureScope, Text, Update};

/// Tracks which configurations of one channel the audit log has recorded.
pub(super) struct AuditTrail {
    channel: Arc<Channel>,
    log: AuditLog,
    /// The ledger's height when the channel was added. Older blocks get no audit entries.
    first: u64,
    /// The newest config sequence that the audit log has recorded, or that was in force when the channel was added.
    recorded: u64,
    /// The number and the sequence of the config block that was parsed last. They are cached, because parsing a config
    /// block is expensive.
    parsed: Option<(u64, u64)>,
}

impl AuditTrail {
    /// Starts the task that audits the configurations of a newly added channel, until the channel is removed or the log
    /// is closed.
    pub(super) fn start(channel: &Arc<Channel>, log: &AuditLog) {
        let (first, recorded) = (channel.ledger().height(), channel.config().sequence());
        let trail = Self { channel: Arc::clone(channel), log: log.clone(), first, recorded, parsed: None };
        tokio::spawn(log.closed().clone().run_until_cancelled_owned(trail.follow()));
    }

    async fn follow(mut self) {
        let (mut sequences, mut states) = (self.channel.watch_sequence(), self.channel.watch_state());
        loop {
            let recorded = self.recorded;
            tokio::select! {
                // Handle a new configuration before the channel's closing, because the update that removes this node
                // from the channel needs its entry too.
                biased;
                _ = sequences.wait_for(|sequence| *sequence > recorded) => {}
                _ = states.wait_for(|state| *state == ChannelState::Closed) => return,
            }
            let in_force = self.channel.config().sequence();
            let recording = tokio::task::spawn_blocking(move || (self.record_up_to(in_force), self));
            let Ok((reached, trail)) = recording.await else { return };
            self = Self { recorded: reached, ..trail };
            if reached < in_force {
                tokio::time::sleep(LEDGER_POLL_INTERVAL).await;
            }
        }
    }

    /// Writes an audit entry for each new configuration up to sequence `in_force`. Returns the last sequence recorded,
    /// which is lower while the ledger lacks blocks that it may still get.
    fn record_up_to(&mut self, in_force: u64) -> u64 {
        let is_closed = self.channel.state() == ChannelState::Closed;
        self.record_stored(in_force).filter(|reached| *reached == in_force || !is_closed).unwrap_or_else(|| {
            self.log.record(AuditLogKind::Administrator, &self.entry(in_force));
            in_force
        })
    }

    /// Writes the audit entries of the configurations whose blocks are in the ledger, and returns the last sequence
    /// recorded. `None` if the ledger cannot be read. Does not wait for the block of the newest configuration: the next
    /// start treats every stored block as recorded, so a crash during the wait would lose the earlier entries.
    fn record_stored(&mut self, in_force: u64) -> Option<u64> {
        let ledger = self.channel.ledger();
        let mut number = last_config(ledger, ledger.height().checked_sub(1)?).ok()?;
        let mut sequence = match self.parsed {
            Some((parsed, sequence)) if parsed == number => sequence,
            _ => config_of(ledger, number).ok()?.sequence(),
        };
        self.parsed = Some((number, sequence));
        let reached = sequence.min(in_force).max(self.recorded);
        let mut blocks = Vec::new();
        // Walk back through the config blocks. Each has a sequence one higher than the one before.
        while number >= self.first && sequence > self.recorded {
            if sequence <= in_force {
                blocks.push((number, sequence));
            }
            let Some(before) = number.checked_sub(1).and_then(|last| last_config(ledger, last).ok()) else { break };
            (number, sequence) = (before, sequence - 1);
        }
        for (number, sequence) in blocks.into_iter().rev() {
            let mut entry = self.entry(sequence);
            entry.block = Some(number);
            describe(ledger, number, &mut entry);
            self.log.record(AuditLogKind::Administrator, &entry);
        }
        Some(reached)
    }

    fn entry(&self, sequence: u64) -> Entry {
        let mut entry = Entry::new(EventSource::Ordering, "in-force");
        entry.channel = Some(Text::name(self.channel.id().as_str()));
        entry.sequence = Some(sequence);
        entry
    }
}

/// Adds to an audit entry the hash of a config block, what it changes, and who signed its update. Stops at the first
/// thing that cannot be read.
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
    entry.update = Some(Update::examine(Some(&before), &update, SignatureScope::Full));
    Some(())
}

const LEDGER_POLL_INTERVAL: Duration = Duration::from_millis(100);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use bytes::Bytes;
    use fabric_proto::block::data_hash;
    use fabric_proto::common::{BlockData, BlockHeader, Payload};
    use fabric_proto::metadata::{metadata_value, signatures_slot};

    use super::*;
    use crate::audit::AuditSettings;
    use crate::channels::Channels;

    /// The config block that follows this one.
    fn next_config(block: &Block) -> Block {
        let envelope = Envelope::decode(block.entries()[0].clone()).unwrap();
        let mut content = ConfigContent::decode(envelope.data()).unwrap();
        content.config.as_mut().unwrap().sequence += 1;
        let mut payload = Payload::decode(envelope.payload().clone()).unwrap();
        payload.data = content.encode().into();
        let data = vec![canonical::encode(&payload.encode_to_vec(), b"signature")];
        let before = block.header.as_ref().unwrap();
        let header = BlockHeader {
            number: before.number + 1,
            previous_hash: Bytes::copy_from_slice(&before.hash()),
            data_hash: Bytes::copy_from_slice(&data_hash(&data)),
        };
        let mut metadata = block.metadata.clone().unwrap();
        metadata.metadata[0] = signatures_slot(metadata_value(header.number, Bytes::new()), Vec::new());
        Block { header: Some(header), data: Some(BlockData { data }), metadata: Some(metadata) }
    }

    #[tokio::test]
    async fn a_ledger_that_catches_up_has_each_configuration_recorded_as_it_arrives() {
        let genesis = Block::decode(&include_bytes!("../../../fabric-channel/tests/data/bft-chain/0.block")[..]);
        let blocks: Vec<Block> = std::iter::successors(genesis.ok(), |it| Some(next_config(it))).take(4).collect();
        let config = |number: usize| ChannelConfig::from_block(&blocks[number]).unwrap();
        let dir = tempfile::tempdir().unwrap();
        let ledger = Arc::new(Ledger::open(&dir.path().join("ledger")).unwrap());
        let store = |number: usize| ledger.append(number as u64, blocks[number].encode_to_vec().into()).unwrap();
        store(0);
        let settings = AuditSettings { dir: dir.path().join("audit"), bytes_max: AuditSettings::BYTES_MAX };
        let (log, _guard) = AuditLog::open(&settings).unwrap();
        let channel = Channels::new().unwrap().unlisted(config(0), Arc::clone(&ledger));
        AuditTrail::start(&channel, &log);
        // The configuration runs ahead of the ledger, as after a state transfer.
        channel.install_config(config(3));
        for number in 1..=3 {
            store(number);
            let recorded = async {
                // The log's first entry is `start`, so block `number` makes entry `number + 1`.
                while log.report()[0].written <= number as u64 {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
            };
            tokio::time::timeout(Duration::from_secs(60), recorded).await.unwrap();
        }
        let text = std::fs::read_to_string(settings.dir.join("administrators.log")).unwrap();
        let block_of = |line: &str| serde_json::from_str::<serde_json::Value>(line).unwrap()["block"].as_u64();
        assert_eq!(text.lines().map(block_of).collect::<Vec<_>>(), [None, Some(1), Some(2), Some(3)]);
    }

    #[tokio::test]
    async fn a_configuration_is_parsed_only_when_the_ledger_has_a_new_one() {
        let genesis = Block::decode(&include_bytes!("../../../fabric-channel/tests/data/bft-chain/0.block")[..]);
        let (genesis, dir) = (genesis.unwrap(), tempfile::tempdir().unwrap());
        let ledger = Arc::new(Ledger::open(&dir.path().join("ledger")).unwrap());
        ledger.append(0, genesis.encode_to_vec().into()).unwrap();
        let settings = AuditSettings { dir: dir.path().join("audit"), bytes_max: AuditSettings::BYTES_MAX };
        let (log, _guard) = AuditLog::open(&settings).unwrap();
        let config = ChannelConfig::from_block(&genesis).unwrap();
        let channel = Channels::new().unwrap().unlisted(config, Arc::clone(&ledger));
        // Parsing block 0 again would replace this sequence with the true one.
        let mut trail = AuditTrail { channel, log, first: 1, recorded: 0, parsed: Some((0, 7)) };
        trail.record_up_to(9);
        assert_eq!(trail.parsed, Some((0, 7)));
        ledger.append(1, next_config(&genesis).encode_to_vec().into()).unwrap();
        assert_eq!((trail.record_up_to(9), trail.parsed), (1, Some((1, 1))));
    }
}
