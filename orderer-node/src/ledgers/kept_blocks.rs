//! Collects and verifies the blocks that a pruned ledger keeps below its first one. It does no I/O.
//!
//! They are found downwards, because each block names the last config block. They are verified upwards, each under the
//! configuration before it (docs/internals/pruning.md#fast-forward).

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use block_store::ledger::Tip;
use block_store::verified_chain::VerifiedChain;
use bytes::Bytes;
use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use fabric_proto::metadata::last_config_index;
use prost::Message as _;

/// The blocks that one source has given so far.
pub(crate) struct KeptBlocks {
    wanted: Option<u64>,
    blocks: BTreeMap<u64, Block>,
    bytes: u64,
    bytes_max: u64,
}

/// The verified blocks that lead from a genesis block to the start of a pruned ledger: all config blocks, and the block
/// before the first.
#[derive(Debug)]
pub(crate) struct Start {
    pub(crate) blocks: Vec<Bytes>,
    /// The block before the pruned ledger's first block.
    pub(crate) last: Tip,
    /// The blocks that a correct source must have too, because signatures do not prove enough.
    pub(super) to_confirm: Vec<Tip>,
    /// The number of the config block that the metadata of block `last` names.
    last_config: u64,
    /// The data of block 0, kept for comparison because that block may have no data hash.
    genesis: Vec<Bytes>,
}

impl Start {
    /// Does another source's `block` confirm the block `tip`? The index of the last config block is compared too: no
    /// hash covers it, so an orderer that can sign alone could name an older one in a true block.
    pub(super) fn agrees_with(&self, tip: &Tip, block: &Block) -> bool {
        block.header.as_ref().is_some_and(|header| header.hash() == tip.header_hash)
            && (!block.is_unhashed_genesis() || block.entries() == self.genesis)
            && (*tip != self.last || last_config_index(block) == Ok(self.last_config))
    }
}

impl KeptBlocks {
    /// Begins to collect the blocks that a ledger keeps if it is pruned below block `first`.
    pub(crate) const fn below(first: u64) -> Self {
        Self { wanted: first.checked_sub(1), blocks: BTreeMap::new(), bytes: 0, bytes_max: BYTES_MAX }
    }

    /// Like [`Self::below`], but with memory for as many blocks as a ledger can keep. A disaster recovery has the
    /// machine to itself, and no alternative.
    pub(crate) fn for_recovery(first: u64) -> Self {
        Self { bytes_max: u32::MAX.into(), ..Self::below(first) }
    }

    /// The block to ask for; `None` once block 0 is here.
    pub(crate) const fn wanted(&self) -> Option<u64> {
        self.wanted
    }

    /// Adds the block that [`Self::wanted`] has named, and works out which one is needed next.
    pub(crate) fn push(&mut self, block: Block) -> anyhow::Result<()> {
        let number = self.wanted.context("more blocks than were asked for")?;
        // Count an overhead for each entry, because decoded entries take memory even if they are empty.
        let overhead = (block.entries().len() + BLOCK_OVERHEAD_ENTRIES) * size_of::<Bytes>();
        self.bytes += (block.encoded_len() + overhead) as u64;
        ensure!(self.bytes <= self.bytes_max, "its kept blocks have more than {} MiB", self.bytes_max >> 20);
        self.wanted = if block.is_config() { number.checked_sub(1) } else { Some(last_config_index(&block)?) };
        ensure!(self.wanted.is_none_or(|wanted| wanted < number), "block {number} names no earlier config block");
        self.blocks.insert(number, block);
        Ok(())
    }

    /// Verifies the collected blocks from block 0 upwards. `known` is a config block of the right chain; it must be
    /// among them unless it comes later. The data of an unhashed block 0 is left to the caller, or to
    /// [`Start::agrees_with`].
    pub(crate) fn verify(self, channel: &ChannelId, known: Tip) -> anyhow::Result<Start> {
        ensure!(self.wanted.is_none(), "blocks are missing");
        let (mut chain, mut blocks, mut last) = (VerifiedChain::default(), Vec::new(), None);
        let (mut configs, mut last_config) = (Vec::<Tip>::new(), 0);
        let genesis = self.blocks.get(&0).map(|block| block.entries().to_vec()).unwrap_or_default();
        for (number, block) in self.blocks {
            chain.skip_to(number);
            let verified =
                chain.verify_trusted(channel, &block).map_err(|why| anyhow::anyhow!("block {number}: {why}"))?;
            let tip = Tip { number, header_hash: verified.hash() };
            if let Some(config) = verified.config() {
                let follows =
                    chain.config().is_none_or(|before| config.sequence().checked_sub(1) == Some(before.sequence()));
                ensure!(follows, "a configuration before block {number} is left out");
                configs.push(tip);
            }
            last_config = if number == 0 { 0 } else { last_config_index(&block)? };
            let is_newest = configs.last().is_some_and(|config| config.number == last_config);
            ensure!(is_newest, "block {number} does not name its config block");
            blocks.push(verified.encoded());
            last = Some(tip);
            chain.advance(verified);
        }
        let last = last.context("there are no blocks")?;
        ensure!(known.number > last.number || configs.contains(&known), "its chain lacks our block {}", known.number);
        if chain.config().and_then(channel_life::guard::weak_policy).is_some() && !configs.contains(&last) {
            configs.push(last);
        }
        Ok(Start { blocks, last, to_confirm: configs, last_config, genesis })
    }
}

/// The most memory that the blocks of one source take before they are verified.
pub(super) const BYTES_MAX: u64 = 256 << 20;

/// What a decoded block takes beside its bytes, in units of an entry.
const BLOCK_OVERHEAD_ENTRIES: usize = 32;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::Arc;

    use block_store::ledger::Ledger;
    use fabric_proto::common::BlockData;
    use fabric_proto::metadata::block_metadata;

    use super::*;
    use crate::execution::catch_up::tests::world::{World, channel, entry};

    /// Ten blocks, of which 3 and 6 bring these config sequences. These replicas sign block 8.
    fn chain(world: &World, sequences: [u64; 2], signers: &[usize]) -> Arc<Ledger> {
        let ledger = world.ledger();
        for number in 1..10 {
            let entry = match number {
                3 | 6 => world.changed(sequences[number as usize / 3 - 1], |_| {}).1,
                _ => entry(number, 10),
            };
            world.append(&ledger, (number / 3 * 3).min(6), vec![entry]);
            world.certify(&ledger, number, if number == 8 { signers } else { &[1, 2, 3] });
        }
        ledger
    }

    fn block(ledger: &Ledger, number: u64) -> Block {
        Block::decode(ledger.read(number).unwrap().unwrap().encoded()).unwrap()
    }

    fn tip(ledger: &Ledger, number: u64) -> Tip {
        Tip { number, header_hash: block(ledger, number).header.unwrap().hash() }
    }

    fn start(source: impl Fn(u64) -> Block, known: Tip) -> Result<Start, String> {
        let mut kept = KeptBlocks::below(9);
        while let Some(number) = kept.wanted() {
            kept.push(source(number)).map_err(|error| error.to_string())?;
        }
        kept.verify(&channel(), known).map_err(|error| error.to_string())
    }

    #[test]
    fn what_a_pruned_ledger_keeps_is_enough_to_begin_there() {
        let world = World::new();
        let (source, late) = (chain(&world, [1, 2], &[1, 2, 3]), world.ledger());
        source.prune(9, b"").unwrap();
        let start = start(|number| block(&source, number), tip(&source, 3)).unwrap();
        assert_eq!(start.to_confirm, [0, 3, 6].map(|number| tip(&source, number)));
        late.begin_after(&start.blocks, b"").unwrap();
        assert_eq!((late.kept(), late.tip()), (source.kept(), Some(start.last)));
    }

    #[test]
    fn a_true_header_with_another_config_block_confirms_nothing() {
        let truth = chain(&World::new(), [1, 2], &[1, 2, 3]);
        let start = start(|number| block(&truth, number), tip(&truth, 0)).unwrap();
        let other = Block { metadata: Some(block_metadata(3, Bytes::new(), Vec::new())), ..block(&truth, 8) };
        assert!(start.agrees_with(&start.last, &block(&truth, 8)) && !start.agrees_with(&start.last, &other));
        assert!(!start.agrees_with(&start.last, &block(&truth, 7)));
    }

    #[test]
    fn a_genesis_block_without_a_data_hash_is_confirmed_only_by_its_data() {
        let unhashed = |ledger: &Ledger| Block { header: Some(Default::default()), ..block(ledger, 0) };
        let truth = chain(&World::new(), [1, 2], &[1, 2, 3]);
        let (ours, forged) = (unhashed(&truth), unhashed(&World::new().ledger()));
        let start =
            start(|number| if number == 0 { ours.clone() } else { block(&truth, number) }, tip(&truth, 3)).unwrap();
        assert_eq!([&ours, &forged].map(|it| start.agrees_with(&start.to_confirm[0], it)), [true, false]);
        assert!(VerifiedChain::default().verify(&channel(), &ours).unwrap_err().contains("no data hash"));
    }

    #[test]
    fn a_recovery_takes_more_kept_blocks_than_a_running_node() {
        let large = Block { data: Some(BlockData { data: vec![vec![0; 64 << 20].into()] }), ..Block::default() };
        let take_five = |mut kept: KeptBlocks| {
            let naming = |config| Some(block_metadata(config, Bytes::new(), Vec::new()));
            (4..9).rev().try_for_each(|config| kept.push(Block { metadata: naming(config), ..large.clone() }))
        };
        assert!(take_five(KeptBlocks::below(10)).unwrap_err().to_string().contains("more than 256 MiB"));
        take_five(KeptBlocks::for_recovery(10)).unwrap();
    }

    #[test]
    fn a_config_block_must_name_itself() {
        let world = World::new();
        let ledger = world.ledger();
        world.grow(&ledger, 8, 8);
        world.append(&ledger, 0, vec![world.changed(1, |_| {}).1]);
        world.certify(&ledger, 8, &[1, 2, 3]);
        let refusal = start(|number| block(&ledger, number), tip(&ledger, 0)).unwrap_err();
        assert_eq!(refusal, "block 8 does not name its config block");
    }

    #[test]
    fn a_start_that_the_configurations_do_not_lead_to_is_refused() {
        let world = World::new();
        let truth = chain(&world, [1, 2], &[1, 2, 3]);
        let refusal = |source: &Ledger| start(|number| block(source, number), tip(&truth, 0)).unwrap_err();
        assert!(refusal(&chain(&world, [1, 2], &[1])).contains("block 8: the signatures do not satisfy"));
        assert!(refusal(&chain(&world, [1, 3], &[1, 2, 3])).contains("before block 6 is left out"));
        let strangers = World::new();
        let other = chain(&strangers, [1, 2], &[1, 2, 3]);
        assert_eq!(refusal(&other), "its chain lacks our block 0");
        let mixed = start(|number| block(if number == 6 { &other } else { &truth }, number), tip(&truth, 0));
        assert!(mixed.unwrap_err().starts_with("block 6: "));
        assert!(start(|_| block(&truth, 8), tip(&truth, 0)).unwrap_err().contains("names no earlier config block"));
    }
}
