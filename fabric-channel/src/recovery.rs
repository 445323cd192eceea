//! What a consenter may sign outside consensus, when its group has lost more disks than it tolerates
//! (docs/internals/disaster-recovery.md).
//!
//! ```text
//! certified chain | tail: blocks that a survivor signed, without certificate | recovery block
//!                 '------------------------- a proposal --------------------------------------'
//! ```
//! The recovery block raises the incarnation, and so moves the channel to a group that never existed. A consenter
//! signs a proposal only if it contradicts no block that the consenter remembers.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;

use bytes::Bytes;
use fabric_proto::block::data_hash;
use fabric_proto::common::{Block, BlockData, BlockHeader, BlockMetadata};
use fabric_proto::metadata::{block_metadata, ordered_by};
use fabric_proto::{Envelope, block};
use thiserror::Error;

use crate::config::channel_config::ChannelConfig;
use crate::filters;
use crate::update::{config_transaction, consenter_set};

/// The hash of a block's header.
pub type Hash = [u8; 32];

/// The state at the end of a chain of blocks, against which the next block is checked.
#[derive(Clone, Debug)]
pub struct ChainEnd {
    /// The number of the next block.
    pub next: u64,
    /// The hash of the newest block.
    pub previous_hash: Hash,
    /// The number of the newest config block.
    pub last_config: u64,
    /// The configuration in the newest config block.
    pub config: Arc<ChannelConfig>,
}

/// The blocks that consenters are asked to sign in a disaster recovery. First comes the *tail*: blocks that a surviving
/// node had signed, but that lack a full set of signatures. The last is the *recovery block*, a config block that moves
/// the channel to a new ordering group.
#[derive(Clone, Debug)]
pub struct Proposal {
    /// The blocks in order, ending with the config block that completes the recovery. Never empty.
    entries: Vec<Proposed>,
    end: ChainEnd,
}

/// One of the blocks that consenters are asked to sign in a disaster recovery.
#[derive(Clone, Debug)]
pub struct Proposed {
    pub header: BlockHeader,
    /// The whole block, with the metadata to sign and no signature.
    pub block: Block,
    /// The configuration whose consenters have to sign the block.
    pub config: Arc<ChannelConfig>,
}

/// What a node knows of the blocks that it holds or may have signed. It signs no recovery proposal that contradicts
/// this.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    /// The number and hash of each block in the node's ledger and journal, from the first block number of the recovery
    /// proposal on.
    pub held: Vec<(u64, Hash)>,
    /// The hashes of the blocks that the node has signed in earlier proposals, by the hash of their predecessors.
    pub signed: BTreeMap<Hash, Hash>,
    /// Whether the node has seen the channel move out of the ordering group that the recovery is to end. The node
    /// remembers this even if its ledger is lost.
    pub has_seen_move: bool,
}

/// Why a block cannot follow a chain.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("block {number}: {why}")]
pub struct Flaw {
    /// The number that the block should have.
    pub number: u64,
    /// The rule that the block breaks.
    pub why: String,
}

/// Why a node refuses to sign the blocks that are proposed in a disaster recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Refusal {
    /// The node holds another block with this number. So the proposal builds on a chain that is too short, or on
    /// another chain.
    #[error("this node knows another block {0} than the proposal has")]
    Other(u64),
    /// The proposal builds on a chain that is too short: the node knows a later block, and has lost those in between.
    #[error("this node knows block {0}, which is beyond the proposal")]
    Later(u64),
    /// The node has signed another block with this number in an earlier, competing proposal.
    #[error("this node has signed another block {0} in an earlier proposal")]
    Signed(u64),
    /// The node has seen the channel move to a later ordering group, and the proposal's chain lacks that move.
    #[error("this node has seen the channel move to a later group, which is beyond the proposal")]
    Moved,
}

impl ChainEnd {
    /// Appends a block that lacks a full set of signatures, if a correct ordering group could have produced it here.
    /// The block's metadata is ignored. After an error `self` is unchanged.
    pub fn extend(&mut self, block: &Block) -> Result<(), Flaw> {
        let number = self.next;
        let flaw = |why: String| Flaw { number, why };
        let header = block.header.as_ref().filter(|header| **header == self.header_of(block.entries()));
        let header = header.ok_or_else(|| flaw("its header does not fit its data and the block before".to_owned()))?;
        let config = self.check_entries(block.entries()).map_err(flaw)?;
        let last_config = if config.is_some() { number } else { self.last_config };
        let config = config.unwrap_or_else(|| Arc::clone(&self.config));
        *self = Self { next: number.saturating_add(1), previous_hash: header.hash(), last_config, config };
        Ok(())
    }

    /// The incarnation number that a recovery block after this chain must set, to move the channel to a new ordering
    /// group: the present one plus 1. `None` if that overflows.
    #[must_use]
    pub fn next_incarnation(&self) -> Option<NonZeroU32> {
        self.config.orderer_capabilities().incarnation().map_or(Some(NonZeroU32::MIN), |now| now.checked_add(1))
    }

    /// Builds the unsigned config block that holds this CONFIG envelope and follows this chain.
    #[must_use]
    pub fn recovery_block(&self, envelope: Bytes) -> Block {
        let data = vec![envelope];
        let metadata = recovery_metadata(self.next);
        Block { header: Some(self.header_of(&data)), data: Some(BlockData { data }), metadata: Some(metadata) }
    }

    fn header_of(&self, entries: &[Bytes]) -> BlockHeader {
        BlockHeader {
            number: self.next,
            previous_hash: Bytes::copy_from_slice(&self.previous_hash),
            data_hash: Bytes::copy_from_slice(&data_hash(entries)),
        }
    }

    /// Checks the entries of the next block. Returns the next configuration if it is a config block.
    fn check_entries(&self, entries: &[Bytes]) -> Result<Option<Arc<ChannelConfig>>, String> {
        if entries.is_empty() {
            return Err("it is empty".to_owned());
        }
        block::check_entries(entries).map_err(|why| why.to_string())?;
        let (batch_size, mut bytes) = (self.config.batch_size(), 0);
        for entry in entries {
            let envelope = Envelope::decode(entry.clone()).map_err(|why| why.to_string())?;
            if envelope.is_config() && entries.len() == 1 {
                return config_transaction::verify(&self.config, &envelope).map(Some).map_err(|why| why.to_string());
            }
            let is_taken = filters::is_ordinary(&envelope) && !filters::is_in_maintenance(&self.config);
            if !is_taken || envelope.channel_id() != self.config.channel_id().as_str() {
                return Err("it holds an envelope that does not belong there".to_owned());
            }
            // Check the size, because signers could not take back a block that is too large to be stored or delivered.
            bytes += envelope.size() as u64;
            let is_too_many = entries.len() as u64 > u64::from(batch_size.max_message_count);
            if entries.len() > 1 && (is_too_many || bytes > u64::from(batch_size.preferred_max_bytes)) {
                return Err("it exceeds the batch size of the channel".to_owned());
            }
            envelope.check_canonical().map_err(|why| why.to_string())?;
            filters::check(&self.config, &envelope, None).map_err(|why| why.to_string())?;
        }
        Ok(None)
    }
}

impl Proposal {
    /// Checks the blocks of a proposal against the chain before the first of them.
    ///
    /// # Errors
    /// A block could not have been ordered there, or the last one does not raise the incarnation or keep a quorum.
    pub fn check(mut end: ChainEnd, blocks: Vec<Block>) -> Result<Self, Flaw> {
        let mut entries = Vec::new();
        for block in blocks {
            let config = Arc::clone(&end.config);
            end.extend(&block)?;
            let block = Block { metadata: Some(recovery_metadata(end.last_config)), ..block };
            entries.push(Proposed { header: block.header.clone().unwrap_or_default(), block, config });
        }
        let incarnation = |config: &ChannelConfig| config.orderer_capabilities().incarnation();
        let flaw = |why: String| Flaw { number: end.next.saturating_sub(1), why };
        let last = entries.last().filter(|last| incarnation(&end.config) > incarnation(&last.config));
        let last =
            last.ok_or_else(|| flaw("it does not raise the incarnation, so it is no recovery block".to_owned()))?;
        consenter_set::check_quorum_stays(&last.config, &end.config).map_err(|why| flaw(why.to_string()))?;
        Ok(Self { entries, end })
    }

    /// The proposed blocks in order, ending with the config block that completes the recovery.
    #[must_use]
    pub fn blocks(&self) -> &[Proposed] {
        &self.entries
    }

    /// The state of the chain after the last proposed block.
    #[must_use]
    pub const fn end(&self) -> &ChainEnd {
        &self.end
    }

    /// Checks that the proposal contradicts no block that the node holds or has signed, according to `memory`.
    ///
    /// Two chains that differ have a first differing block, after a common predecessor. So it is enough that a node
    /// signs at most one successor of each block. The node may sign again on a chain whose differing block got enough
    /// signatures without it.
    pub fn consent(&self, memory: &Memory) -> Result<(), Refusal> {
        if memory.has_seen_move {
            return Err(Refusal::Moved);
        }
        let hashes: BTreeMap<u64, Hash> = self.entries.iter().map(|it| (it.header.number, it.header.hash())).collect();
        for (number, held) in &memory.held {
            match hashes.get(number) {
                Some(proposed) if proposed != held => return Err(Refusal::Other(*number)),
                None if *number >= self.end.next => return Err(Refusal::Later(*number)),
                _ => {}
            }
        }
        for (Proposed { header, .. }, (previous, hash)) in self.entries.iter().zip(self.links()) {
            if memory.signed.get(&previous).is_some_and(|signed| *signed != hash) {
                return Err(Refusal::Signed(header.number));
            }
        }
        Ok(())
    }

    /// The pairs (previous hash, hash) of the proposed blocks. A node must add them to [`Memory::signed`] before it
    /// releases its signatures.
    pub fn links(&self) -> impl Iterator<Item = (Hash, Hash)> {
        // The conversion cannot fail: `check` has compared each `previous_hash` with a hash of 32 bytes.
        let link = |it: &Proposed| (it.header.previous_hash[..].try_into().unwrap_or_default(), it.header.hash());
        self.entries.iter().map(link)
    }
}

/// Merges the uncertified blocks that several surviving nodes have signed into one sequence, from block `next` on.
/// Earlier blocks have their full signatures, and are left out. Gaps are found later, by [`ChainEnd::extend`].
///
/// # Errors
/// The number of a block on which two tails differ.
pub fn merge_tails(next: u64, blocks: impl IntoIterator<Item = Block>) -> Result<Vec<Block>, u64> {
    let mut merged: BTreeMap<u64, Block> = BTreeMap::new();
    for block in blocks {
        let Some(header) = block.header.clone().filter(|header| header.number >= next) else { continue };
        if merged.entry(header.number).or_insert(block).header.as_ref() != Some(&header) {
            return Err(header.number);
        }
    }
    Ok(merged.into_values().collect())
}

/// The metadata of a block that is signed in a disaster recovery. It names consensus instance 0, which orders nothing.
/// So these signatures cover other bytes than tentative signatures (made before a decision) on the same header, and the
/// two kinds never add up to a quorum. That matters because tentative signers may have gone on to sign another block.
fn recovery_metadata(last_config: u64) -> BlockMetadata {
    block_metadata(last_config, ordered_by(0), Vec::new())
}
