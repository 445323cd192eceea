//! Tells which updates have led to a channel's newest configurations.

use std::sync::Arc;

use arc_swap::ArcSwap;
use block_store::ledger::Ledger;
use bytes::Bytes;
use fabric_channel::ConfigContent;
use fabric_proto::Envelope;
use fabric_proto::common::Block;
use fabric_proto::metadata::last_config_index;
use prost::Message as _;

use crate::limits::UPDATES_REMEMBERED;

/// A cache of the updates in the ledger's newest config blocks, newest first. Any client can trigger a lookup, so the
/// cache makes sure that no config block is read twice.
#[derive(Default)]
pub(super) struct RecentUpdates(ArcSwap<Vec<AppliedUpdate>>);

/// A config update that has come into force, and the block that holds it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AppliedUpdate {
    pub(crate) block: u64,
    /// The config sequence that the update produced.
    pub(crate) sequence: u64,
    /// The update's digests. `None` for a genesis block.
    pub(crate) digests: Option<UpdateDigests>,
}

/// Identifies a CONFIG_UPDATE envelope.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UpdateDigests {
    /// The digest of the update without any signature. It recognises a repeated update although `peer channel update`
    /// signs anew each time that it is run.
    pub(crate) change: [u8; 32],
    /// The digests of the envelope's payload and of its signature.
    pub(crate) envelope: [[u8; 32]; 2],
}

impl UpdateDigests {
    /// Computes the digests of a CONFIG_UPDATE envelope. `None` if the envelope holds no update.
    pub(crate) fn of(update: &Envelope) -> Option<Self> {
        let unsigned = UnsignedUpdate::decode(update.data().clone()).ok()?;
        Some(Self {
            change: Envelope::digest_of(&unsigned.config_update),
            envelope: [update.payload(), update.signature()].map(|part| Envelope::digest_of(part)),
        })
    }
}

impl AppliedUpdate {
    /// Whether `other` is the same update, whoever has signed and wrapped it.
    pub(crate) fn is_same_change(&self, other: &UpdateDigests) -> bool {
        self.digests.is_some_and(|digests| digests.change == other.change)
    }
}

impl RecentUpdates {
    /// The updates of the newest config blocks, the newest first. None if the ledger does not reach this config
    /// sequence yet, or cannot be read. May read files.
    pub(super) fn reaching(&self, ledger: &Ledger, sequence: u64) -> Option<Arc<Vec<AppliedUpdate>>> {
        let reaches = |updates: &[AppliedUpdate]| updates.first().is_some_and(|newest| newest.sequence >= sequence);
        let known = self.0.load_full();
        if reaches(&known) {
            return Some(known);
        }
        let updates = Arc::new(read_back(ledger, &known));
        if !updates.is_empty() {
            self.0.store(Arc::clone(&updates));
        }
        reaches(&updates).then_some(updates)
    }
}

/// Reads the updates of the newest config blocks, newest first, reusing those in `known`. Stops early at a block that
/// is pruned or damaged.
fn read_back(ledger: &Ledger, known: &[AppliedUpdate]) -> Vec<AppliedUpdate> {
    let last_before = |end: u64| {
        let block = last_config_index(&read(ledger, end.checked_sub(1)?)?).ok().filter(|block| *block < end)?;
        known.iter().find(|update| update.block == block).copied().or_else(|| read_update(ledger, block))
    };
    let previous = |later: &AppliedUpdate| {
        let remembered = known.iter().find(|update| update.sequence.checked_add(1) == Some(later.sequence));
        remembered.copied().or_else(|| last_before(later.block))
    };
    std::iter::successors(last_before(ledger.height()), previous).take(UPDATES_REMEMBERED).collect()
}

fn read_update(ledger: &Ledger, block: u64) -> Option<AppliedUpdate> {
    let config = Envelope::decode(read(ledger, block)?.entries().first()?.clone()).ok()?;
    let content = ConfigContent::outline(config.data()).ok()?;
    let update = content.last_update.and_then(|update| Envelope::decode(update.encode_to_vec().into()).ok());
    Some(AppliedUpdate {
        block,
        sequence: content.config?.sequence,
        digests: update.as_ref().and_then(UpdateDigests::of),
    })
}

fn read(ledger: &Ledger, number: u64) -> Option<Block> {
    Block::decode(ledger.read(number).ok()??.encoded()).ok()
}

/// Fabric's `ConfigUpdateEnvelope` without its signatures, which take many times their size when decoded.
#[derive(prost::Message)]
struct UnsignedUpdate {
    #[prost(bytes = "bytes", tag = "1")]
    config_update: Bytes,
}
