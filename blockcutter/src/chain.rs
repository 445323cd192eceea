//! The replicated state of one channel's chain of blocks.
//!
//! A *cut* is the envelopes that become one block. Invariants: the next block has the number after the tip's.
//! Time-to-cut votes are recorded only while a cut is open, and only for its number. Every envelope is added to the
//! de-duplication memory when it enters a cut. A config block is the last block cut under the previous configuration,
//! and the first to name itself as last config.
//!
//! Sources: `fabric-channel/CONTRACT.md#block-hashes`, `fabric-channel/CONTRACT.md#block-metadata`,
//! `fabric-channel/CONTRACT.md#block-signatures`, `fabric-channel/CONTRACT.md#block-cutting`; cuts by time,
//! `docs/internals/protocol.md#cuts-by-time`.

mod splitting;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fabric_channel::config_transaction::{self, ConfigTransactionReject};
use fabric_channel::{ChannelConfig, ConfigError, consenter_set};
pub use fabric_proto::block::Tip;
use fabric_proto::block::{data_hash, header_hash};
use fabric_proto::common::BlockHeader;
use fabric_proto::metadata::{metadata_value, ordered_by};
use fabric_proto::{ChannelId, Envelope};
use mod_smart::{InstanceId, ReplicaId, View, Voters};

use self::splitting::split;
use crate::admission::{CheckedEnvelope, EnvelopeReject, permit};
use crate::config_block::{ConfigBlock, check_length, cut_timeout, without_signatures};
use crate::cutter::{Cuts, Cutter};
use crate::level::{Level, cost};
use crate::limits::BLOCK_DATA_BYTES_MAX;
use crate::ordered::{EnvelopeDigest, OrderedDigests, RecentShare};
use crate::output::{CutBlock, SkipReason};
use crate::update_rule;

/// One channel's last block, its configuration, and the envelopes that wait for its next block.
#[derive(Clone, Debug)]
pub struct Chain {
    pub(crate) channel: ChannelId,
    /// The latest config block, marshalled; the genesis block at first.
    pub(crate) config_block: Bytes,
    /// The configuration in `config_block`.
    pub(crate) config: Arc<ChannelConfig>,
    /// The block after which this group orders the channel: the genesis block, unless other nodes ordered it before.
    pub(crate) opened_at: Tip,
    pub(crate) tip: Tip,
    pub(crate) last_config: u64,
    pub(crate) cutter: Cutter<Bytes>,
    pub(crate) cut_voters: Voters,
    pub(crate) ordered: OrderedDigests,
    /// How many of the group's newest envelopes belong to this channel. The channel keeps at least that many digests to
    /// detect duplicates.
    pub(crate) share: RecentShare,
    /// Whether the last config block moved the channel to other nodes. This group then orders nothing more for it.
    pub(crate) is_moved: bool,
    /// The consensus instance that opened the channel or cut its last block. Tells which channels are idle. Not part of
    /// the state at rule level 1.
    pub(crate) active_at: InstanceId,
}

/// The envelopes that are ordered and wait to become the next block, which may still grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenCut {
    /// The number of the block that the waiting envelopes will become.
    pub number: u64,
    /// How many envelopes wait for the block, at least one.
    pub envelopes: usize,
    /// The total size of the waiting envelopes' payloads and signatures.
    pub bytes: u64,
    /// How long the envelopes may wait before the block is cut: the channel's batch timeout.
    pub timeout: Duration,
}

impl Chain {
    /// Starts a chain with its genesis block, whose memory the chain shares.
    #[must_use]
    pub fn open(genesis: &ConfigBlock) -> Self {
        let tip = Tip { number: genesis.header.number, header_hash: genesis.header.hash() };
        Self::take_up(genesis, tip, OrderedDigests::default())
    }

    /// Continues a chain that other nodes ordered up to this tip. Shares the memory of the last config block. `ordered`
    /// holds the digests of the chain's last envelopes, so that they are not ordered again.
    #[must_use]
    pub fn take_up(last_config: &ConfigBlock, tip: Tip, ordered: OrderedDigests) -> Self {
        Self {
            channel: last_config.config.channel_id().clone(),
            config_block: last_config.encoded.clone(),
            config: Arc::clone(&last_config.config),
            opened_at: tip,
            tip,
            last_config: last_config.header.number,
            cutter: Cutter::new(last_config.config.batch_size()),
            cut_voters: Voters::NONE,
            ordered,
            share: RecentShare::default(),
            is_moved: false,
            active_at: InstanceId(0),
        }
    }

    /// A copy that keeps only the configuration. The snapshot decoder fills in the digests of recent envelopes, the
    /// last block and the envelopes that wait for the next block.
    pub(crate) fn clone_config_only(&self) -> Self {
        Self {
            channel: self.channel.clone(),
            config_block: self.config_block.clone(),
            config: Arc::clone(&self.config),
            opened_at: self.opened_at,
            tip: self.tip,
            last_config: self.last_config,
            cutter: Cutter::new(self.config.batch_size()),
            cut_voters: Voters::NONE,
            ordered: OrderedDigests::default(),
            share: RecentShare::default(),
            is_moved: self.is_moved,
            active_at: InstanceId(0),
        }
    }

    /// The last block that was cut.
    #[must_use]
    pub const fn tip(&self) -> Tip {
        self.tip
    }

    /// The number of the last config block.
    #[must_use]
    pub const fn last_config(&self) -> u64 {
        self.last_config
    }

    /// The configuration in force.
    #[must_use]
    pub const fn config(&self) -> &Arc<ChannelConfig> {
        &self.config
    }

    /// The last config block, marshalled, without signatures unless it is the genesis block as it was given.
    #[must_use]
    pub const fn config_block(&self) -> &Bytes {
        &self.config_block
    }

    /// The block after which this group orders the channel.
    #[must_use]
    pub const fn opened_at(&self) -> Tip {
        self.opened_at
    }

    /// Whether the last config block moved the channel to other nodes. In this group the chain ends with that block.
    #[must_use]
    pub const fn is_moved(&self) -> bool {
        self.is_moved
    }

    /// The envelopes that wait to become the next block, if there are any.
    #[must_use]
    pub fn open_cut(&self) -> Option<OpenCut> {
        self.cutter.is_open().then(|| OpenCut {
            number: self.next_number(),
            envelopes: self.cutter.open().len(),
            bytes: self.cutter.open_bytes(),
            timeout: cut_timeout(&self.config),
        })
    }

    /// Executes an ordinary envelope that was admitted under this config sequence, by the rules of `level`, and returns
    /// the blocks that it completes. If the sequence is still in force, a quorum has verified that the envelope is
    /// permitted. Otherwise it is validated now.
    ///
    /// # Errors
    /// The envelope is larger than the channel allows, is a duplicate, or is no longer permitted; or the channel has
    /// moved.
    pub fn on_envelope(
        &mut self,
        level: Level,
        at: InstanceId,
        envelope: &Envelope,
        sequence: u64,
    ) -> Result<Vec<CutBlock>, SkipReason> {
        let mut blocks =
            self.on_envelope_with_digest(level, at, envelope.clone().into(), envelope.digest(), sequence)?;
        self.copy_newest(1);
        self.link_all(&mut blocks);
        Ok(blocks)
    }

    /// Whether the envelope with this digest was ordered recently, into a block or among those that wait for the next
    /// block.
    pub fn has_ordered(&self, digest: &EnvelopeDigest) -> bool {
        self.ordered.contains(digest)
    }

    /// Like [`Self::on_envelope`], for a caller that has the envelope's digest. The caller must fill in the blocks'
    /// hashes with [`Self::link`], and [copy](Self::copy_newest) the envelopes that still wait for a block.
    pub(crate) fn on_envelope_with_digest(
        &mut self,
        level: Level,
        at: InstanceId,
        envelope: CheckedEnvelope<'_>,
        digest: EnvelopeDigest,
        sequence: u64,
    ) -> Result<Vec<CutBlock>, SkipReason> {
        if self.is_moved {
            return Err(SkipReason::Moved);
        }
        let (bytes, size) = (envelope.bytes().clone(), envelope.size() as u64);
        let allowed = self.config.batch_size().absolute_max_bytes;
        let size_max = if level.allows_oversized_blocks() { allowed } else { allowed.min(BLOCK_DATA_BYTES_MAX) };
        if size > u64::from(size_max) {
            return Err(SkipReason::TooLarge { size, size_max });
        }
        if sequence != self.config.sequence() {
            if self.ordered.contains(&digest) {
                return Err(SkipReason::Duplicate);
            }
            permit(&self.config, &envelope.decode()?)?;
        }
        self.remember(digest)?;
        let cuts = self.cutter.on_envelope(size, bytes);
        Ok(self.number_all(at, split(level, cuts)))
    }

    /// Copies the last `count` envelopes that wait for the next block, so that they do not keep their request's body in
    /// memory.
    pub(crate) fn copy_newest(&mut self, count: usize) {
        for envelope in self.cutter.newest_mut(count) {
            *envelope = Bytes::copy_from_slice(envelope);
        }
    }

    /// Executes a CONFIG envelope that updates this config sequence, by the rules of `level`. The configuration is
    /// always recomputed from the update, because a wrong one would stop every peer. The waiting envelopes are cut into
    /// a block, and the CONFIG envelope becomes a block of its own. The new batch size and timeout apply after that
    /// block.
    ///
    /// # Errors
    /// The envelope is a duplicate or does not yield the channel's next configuration, or the channel has moved. The
    /// chain is then unchanged.
    pub fn on_config(
        &mut self,
        level: Level,
        at: InstanceId,
        envelope: &Envelope,
        sequence: u64,
    ) -> Result<Vec<CutBlock>, SkipReason> {
        if self.is_moved {
            return Err(SkipReason::Moved);
        }
        if self.ordered.contains(&envelope.digest()) {
            return Err(SkipReason::Duplicate);
        }
        let current = self.config.sequence();
        if sequence != current {
            return Err(SkipReason::OtherSequence { current, found: sequence });
        }
        cost::check_transaction(level, &self.config, envelope)
            .map_err(|why| EnvelopeReject::from(ConfigTransactionReject::Orderable(why.into())))?;
        let config = self.next_config(envelope)?;
        if !level.allows(&self.config, &config) {
            return Err(EnvelopeReject::FirstMark.into());
        }
        if !level.ignores_update_rule() {
            check_effect(&self.config, &config)?;
        }
        self.remember(envelope.digest())?;
        let cuts = self.cutter.on_config(Bytes::copy_from_slice(envelope.bytes()));
        let mut blocks = self.number_all(at, split(level, cuts));
        self.link_all(&mut blocks);
        if let Some(block) = blocks.last_mut() {
            self.enter_config(config, block);
        }
        Ok(blocks)
    }

    /// Counts a replica's vote that the batch timeout of block `number` has expired. The block is cut at `f + 1` votes,
    /// when one voter must be correct. The caller must fill in the blocks' hashes with [`Self::link`].
    ///
    /// # Errors
    /// No envelopes wait for a block with this number.
    pub(crate) fn count_cut_vote(
        &mut self,
        level: Level,
        at: InstanceId,
        view: &View,
        replica: ReplicaId,
        number: u64,
    ) -> Result<Vec<CutBlock>, SkipReason> {
        let cuts = self.cut_by_vote(view, replica, number)?;
        Ok(self.number_all(at, split(level, cuts)))
    }

    fn cut_by_vote(&mut self, view: &View, replica: ReplicaId, number: u64) -> Result<Cuts<Bytes>, SkipReason> {
        if !self.cutter.is_open() || number != self.next_number() {
            return Err(SkipReason::NotOpenCut(number));
        }
        self.cut_voters.insert(replica);
        Ok(if view.is_any_correct(self.cut_voters) { self.cutter.on_timeout() } else { Cuts::new() })
    }

    fn next_number(&self) -> u64 {
        // Saturates: no chain reaches 2^64 blocks.
        self.tip.number.saturating_add(1)
    }

    fn remember(&mut self, digest: EnvelopeDigest) -> Result<(), SkipReason> {
        if self.ordered.insert_keeping(digest, self.share.digests_kept()) { Ok(()) } else { Err(SkipReason::Duplicate) }
    }

    /// Fills in the hashes of `block`, which must be the oldest that was cut without them. The chain's `tip` has the
    /// right hash again once all such blocks are done.
    pub(crate) fn link(&mut self, block: &mut CutBlock, data_hash: [u8; 32]) {
        let previous_hash = self.tip.header_hash;
        block.header.previous_hash = Bytes::copy_from_slice(&previous_hash);
        block.header.data_hash = Bytes::copy_from_slice(&data_hash);
        block.header_hash = header_hash(block.header.number, &previous_hash, &data_hash);
        self.tip.header_hash = block.header_hash;
    }

    fn link_all(&mut self, blocks: &mut [CutBlock]) {
        for block in blocks {
            self.link(block, data_hash(&block.data));
        }
    }

    fn number_all(&mut self, at: InstanceId, cuts: Cuts<Bytes>) -> Vec<CutBlock> {
        cuts.into_iter().map(|data| self.number(at, data)).collect()
    }

    /// Makes the next block from this data, without its hashes. The signed metadata names the instance that completed
    /// the block, so that signatures made before the decision cannot be combined with signatures over the same header
    /// from another instance.
    fn number(&mut self, at: InstanceId, data: Vec<Bytes>) -> CutBlock {
        assert!(!data.is_empty(), "an empty block");
        self.tip.number = self.next_number();
        self.active_at = at;
        self.cut_voters = Voters::NONE;
        CutBlock {
            channel: self.channel.clone(),
            header: BlockHeader { number: self.tip.number, ..BlockHeader::default() },
            header_hash: [0; 32],
            data,
            metadata_value: metadata_value(self.last_config, ordered_by(at.0)),
            last_config: self.last_config,
            ordered_by: at,
            is_config: false,
        }
    }

    /// Verifies a CONFIG envelope, and that its block fits the size limit. The block number is unknown until the
    /// waiting envelopes are cut, so the number with the longest encoding is used.
    fn next_config(&self, envelope: &Envelope) -> Result<Arc<ChannelConfig>, SkipReason> {
        let config = config_transaction::verify_ordered(&self.config, envelope).map_err(EnvelopeReject::from)?;
        let hash = Bytes::copy_from_slice(&self.tip.header_hash);
        let header = BlockHeader { number: u64::MAX, previous_hash: hash.clone(), data_hash: hash };
        check_length(&without_signatures(header, vec![envelope.bytes().clone()]))?;
        Ok(config)
    }

    /// Marks the block just cut as a config block and puts its configuration in force. If that moves the channel to
    /// other consenters, drops the digests that detect duplicates, because the next group keeps them.
    fn enter_config(&mut self, config: Arc<ChannelConfig>, block: &mut CutBlock) {
        let number = block.header.number;
        block.is_config = true;
        block.last_config = number;
        block.metadata_value = metadata_value(number, ordered_by(block.ordered_by.0));
        self.last_config = number;
        self.config_block = without_signatures(block.header.clone(), block.data.clone());
        self.cutter.set_batch_size(config.batch_size());
        if !consenter_set::is_same(&self.config, &config) {
            self.is_moved = true;
            self.ordered = OrderedDigests::default();
        }
        self.config = config;
    }
}

/// Refuses an ordered config update that would stop its channel ([`update_rule`]). Members do not apply this check
/// before they vote: while the group's rule level is being raised, they would disagree on whether to hold the request.
fn check_effect(current: &ChannelConfig, next: &ChannelConfig) -> Result<(), EnvelopeReject> {
    update_rule::check(current, next).map_err(|refusal| {
        let why = ConfigError::NotAConfigBlock(format!("level {} refuses it, because {refusal}", Level::GUARDED));
        ConfigTransactionReject::Orderable(why.into()).into()
    })
}
