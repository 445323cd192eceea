//! Brings a ledger to the highest certified chain of several sources, verifying each block as a peer does.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use block_store::consenter_history::{HistoryError, last_config};
use block_store::ledger::{Ledger, LedgerError, Tip};
use block_store::verified_chain::VerifiedChain;
use fabric_channel::ChannelConfig;
use fabric_proto::common::{Block, Status};
use futures::future::join_all;
use prost::Message as _;
use replica_host::disk::presence;

use super::chain::Chain;
use super::origins::{BlockReader, Unreadable, is_not_found, open_named_ledger};
use super::stopped_node::StoppedNode;
use super::turns::{LedgerFiller, take_turns};
use crate::commands::stopped::peers::FORBIDDEN;
use crate::data_folder::join_block::JoinBlock;
use crate::error_text::describe;
use crate::ledgers::kept_blocks::{KeptBlocks, Start};
use crate::ledgers::repair::{hashes_of, verify};
use crate::ledgers::sources::{Source, has_status};
use crate::ledgers::statement;

/// Two chains that cannot both be the channel's.
#[derive(Debug, thiserror::Error)]
#[error(
    "two chains differ at block {number}: it has the hash {} here and {} there. If the others have finished without \
     this node's block, do not start it: move the channel's folder out of `ledger`, keep it, and run this command again \
     (docs/disaster-recovery.md#when-something-goes-wrong)", hex::encode(.ours), hex::encode(.theirs)
)]
pub(super) struct Fork {
    pub(super) number: u64,
    pub(super) ours: Vec<u8>,
    pub(super) theirs: Vec<u8>,
}

/// A block source has later blocks, but not the next one that the ledger needs.
#[derive(Debug, thiserror::Error)]
#[error(
    "it lacks block {next}, which comes next here: name a source that has the blocks between, such as an archive with \
     --blocks. Without one, move the shorter ledger away, and keep it \
     (docs/disaster-recovery.md#when-something-goes-wrong)"
)]
struct Gap {
    next: u64,
    /// The source's first block, if it is pruned and a ledger could be fast-forwarded to that block.
    first: Option<u64>,
}

/// When a ledger may skip to the first block of a pruned source. It loses its earlier blocks by that.
#[derive(Clone, Copy)]
enum FastForward {
    Never,
    IfEmpty,
    Always,
}

/// No source has the chain up to the join block. Another operator may still bring that chain.
#[derive(Debug, thiserror::Error)]
#[error("no source has the certified chain up to the join block {0}")]
pub(super) struct NoChain(u64);

/// A block source, with the name under which the operator knows it.
type NamedReader<'a> = (String, BlockReader<'a>);

/// A block source that has more blocks, and why they cannot be copied yet.
type Waiting<'a> = (NamedReader<'a>, anyhow::Error);

impl StoppedNode {
    /// Copies blocks from the operators' shared folder and from the sources named on the command line. Fails if any of
    /// them fails.
    pub(super) async fn read_named(&self, chain: &Chain) -> anyhow::Result<()> {
        chain.say(format!("this node has height {}", chain.ledger.certified_height()));
        let was_empty = is_empty(&chain.ledger);
        let mut ledgers = vec![("the folder".to_owned(), chain.exchange.ledger()?)];
        for dir in folders_of(chain, &self.request.ledgers) {
            let (name, (ledger, torn)) = (dir.display().to_string(), open_named_ledger(&dir)?);
            if let Some(torn) = torn {
                chain.say(format!("{name}: {torn}. If it may have had later blocks, name a source that has them"));
            }
            ledgers.push((name, ledger));
        }
        let archives = folders_of(chain, &self.request.blocks);
        let mut behind_gaps = self.read_each(chain, readers_of(&ledgers, &archives)?).await?;
        // Dial the named servers only now, because the blocks read so far may add TLS authorities.
        let config = newest_config_with(chain, &mut behind_gaps).await?;
        let (sources, mut origins) = (self.named_servers(&config), Vec::new());
        for source in &sources {
            if lacks_channel(source).await {
                chain.say(format!("{} does not have the channel", source.name()));
            } else {
                origins.push((source.name().to_owned(), BlockReader::Deliver(source, None)));
            }
        }
        origins.extend(behind_gaps.into_iter().map(|(origin, _)| origin));
        let mut behind_gaps = self.read_each(chain, origins).await?;
        // Do not fast-forward while the ledger has blocks set aside after damage, because those may yet fill the gap.
        let may_fill = !is_empty(&chain.ledger) && chain.ledger.newest_set_aside().is_some();
        if !may_fill && lowest_pruned(&behind_gaps).is_some() {
            // Do not count the operators' shared folder as a copy: it is not kept, and may have its blocks from this
            // very ledger.
            let mut named: Vec<_> = readers_of(&ledgers[1..], &archives)?.into_iter().map(|(_, it)| it).collect();
            named.extend(sources.iter().map(|source| BlockReader::Deliver(source, None)));
            // Fast-forward only if the named sources have every block that the ledger would lose. A ledger that was
            // empty has just taken all its blocks from them.
            if was_empty || have_every_block(chain, &mut named).await {
                behind_gaps = self.skip_gaps(chain, behind_gaps).await?;
            }
        }
        let gap = behind_gaps.into_iter().next().map(|(_, gap)| gap);
        for (name, ledger) in &ledgers {
            warn_of_set_aside(chain, name, ledger);
            warn_of_lost_end(chain, name, ledger);
        }
        gap.map_or(Ok(()), Err)
    }

    /// Reads the sources again and again until none adds a block, because one may fill the gap before another. Returns
    /// the sources that still have blocks behind a gap.
    async fn read_each<'a>(
        &self,
        chain: &Chain,
        mut origins: Vec<NamedReader<'a>>,
    ) -> anyhow::Result<Vec<Waiting<'a>>> {
        loop {
            let (height, mut behind_gaps) = (chain.ledger.certified_height(), Vec::new());
            for (name, mut origin) in origins {
                match self.read(chain, &name, &mut origin, FastForward::Never).await {
                    Err(error) if error.is::<Gap>() || error.is::<Unreadable>() => {
                        // Warn only of unreadable blocks. A gap is not this source's fault, and another source may yet
                        // fill it.
                        if error.is::<Unreadable>() {
                            warn_of_lack(chain, &name, &error);
                        }
                        behind_gaps.push(((name, origin), error));
                    }
                    read => read?,
                }
            }
            if chain.ledger.certified_height() == height {
                return Ok(behind_gaps);
            }
            origins = behind_gaps.into_iter().map(|(origin, _)| origin).collect();
        }
    }

    /// Fast-forwards the ledger to the pruned source with the longest history, and repeats that while a gap remains
    /// before a pruned source.
    async fn skip_gaps<'a>(&self, chain: &Chain, mut waiting: Vec<Waiting<'a>>) -> anyhow::Result<Vec<Waiting<'a>>> {
        while let Some(lowest) = lowest_pruned(&waiting) {
            // Warn of the sources' missing blocks now. Once the ledger is past those blocks, the sources look complete.
            for ((name, _), error) in &waiting {
                warn_of_lack(chain, name, error);
            }
            let ((name, mut origin), _) = waiting.remove(lowest);
            let height = chain.ledger.certified_height();
            match self.read(chain, &name, &mut origin, FastForward::Always).await {
                Err(error) if error.is::<Unreadable>() => waiting.insert(lowest, ((name, origin), error)),
                read => read?,
            }
            if chain.ledger.certified_height() > height {
                let origins: Vec<_> = waiting.into_iter().map(|(origin, _)| origin).collect();
                waiting = self.read_each(chain, origins).await?;
            }
        }
        Ok(waiting)
    }

    /// Fails if a source named on the command line has none of the channels. The operator expects blocks from it, so
    /// going on without it could lose the newest.
    pub(super) async fn check_named(&self, chains: &[Chain]) -> anyhow::Result<()> {
        for dir in self.request.ledgers.iter().chain(&self.request.blocks) {
            ensure!(dir.is_dir(), "{} is no folder", dir.display());
            ensure!(
                chains.iter().any(|chain| dir.join(chain.id().as_str()).is_dir()),
                "{} has none of the channels: name the folder that holds a folder for each channel, or leave it out",
                dir.display()
            );
        }
        let mut without: BTreeSet<_> = self.request.orderer.iter().chain(&self.request.peers.peer).cloned().collect();
        for chain in chains {
            let sources = self.named_servers(&newest_config(chain)?);
            for source in sources {
                if without.contains(source.name()) && !lacks_channel(&source).await {
                    without.remove(source.name());
                }
            }
        }
        let Some(address) = without.first() else { return Ok(()) };
        bail!(
            "{address} serves none of the channels. A follower gives out no blocks unless it has \
             BFT.Ordering.ServeFollowed: stop it, and name a copy of its folder `ledger` with --ledgers. Otherwise leave it out"
        )
    }

    fn named_servers(&self, config: &ChannelConfig) -> Vec<Source> {
        let orderers = self.request.orderer.iter().map(|address| self.puller.source(address, config, |_| true));
        let peers =
            self.request.peers.peer.iter().map(|address| self.reader.source(address, config, |_| true).of_peer());
        orderers.chain(peers).collect()
    }

    /// Reads from the endpoints and anchor peers in the channel's configuration. They may be down, and may lie.
    pub(super) async fn read_unnamed(&self, chain: &Chain) -> anyhow::Result<()> {
        let endpoints = answering(chain, self.puller.endpoints(&newest_config(chain)?)).await;
        // The endpoints' blocks may name further peers.
        let peers = async { anyhow::Ok(answering(chain, self.unnamed_peers(chain)?).await) };
        for slow in take_turns(&UnnamedSourceReader { node: self, chain }, endpoints, peers).await? {
            let name = slow.name();
            chain.say(format!("left out: {name} is too slow. To wait for it, name it with --orderer or --peer"));
        }
        Ok(())
    }

    /// Copies the certified blocks that the operators' shared folder lacks into it.
    pub(super) async fn share(&self, chain: &Chain) -> anyhow::Result<()> {
        let shared = chain.exchange.ledger()?;
        if let Some(run) = chain.ledger.lost().into_iter().find(|run| run.end > shared.certified_height()) {
            let number = run.start.max(shared.certified_height());
            ensure!(
                newest_config(chain)?.consenters().len() == 1,
                "block {number} is damaged here, and the other nodes need it: name a source that has it, or let an \
                 operator whose ledger is whole gather first (docs/disaster-recovery.md#when-something-goes-wrong)"
            );
            chain.say(format!("the folder gets no blocks, because block {number} is damaged here"));
            return Ok(());
        }
        let copied = self.copy(chain, &mut BlockReader::Ledger(&chain.ledger), &shared, FastForward::IfEmpty).await;
        // Give a gap its own remedy. The shared folder takes blocks only from a node's own ledger, so naming another
        // source here would not help.
        ensure!(
            !copied.as_ref().is_err_and(|error| error.is::<Gap>()),
            "the folder lacks block {}, and this node's ledger begins at block {}: let an operator whose ledger is not \
             pruned so far gather with a source that has the blocks between, or move {} away. Then gather again here \
             (docs/disaster-recovery.md#when-something-goes-wrong)",
            shared.certified_height(),
            chain.ledger.first(),
            self.request.folder.join(chain.id().as_str()).join("ledger").display()
        );
        copied.context("writing to the folder")?;
        Ok(shared.sync()?)
    }

    /// Copies the blocks that other operators have added to the shared folder into this node's ledger. Prints only
    /// warnings.
    pub(super) async fn read_folder(&self, chain: &Chain) -> anyhow::Result<()> {
        let shared = chain.exchange.ledger()?;
        self.copy(chain, &mut BlockReader::Ledger(&shared), &chain.ledger, FastForward::IfEmpty)
            .await
            .context("the folder")?;
        Ok(chain.ledger.sync()?)
    }

    async fn read(
        &self,
        chain: &Chain,
        name: &str,
        origin: &mut BlockReader<'_>,
        forward: FastForward,
    ) -> anyhow::Result<()> {
        self.mend(chain, name, origin).await;
        let is_peer = matches!(origin, BlockReader::Deliver(source, _) if source.is_peer());
        let advise = |error: anyhow::Error| {
            if is_peer && has_status(&error, Status::Forbidden) { error.context(FORBIDDEN) } else { error }
        };
        let height =
            self.copy(chain, origin, &chain.ledger, forward).await.map_err(advise).with_context(|| name.to_owned())?;
        chain.say(format!("{name} has height {height}"));
        if is_peer {
            chain.exchange.write_peer(name, height)?;
        }
        Ok(chain.ledger.sync()?)
    }

    /// Verifies the source's blocks that `ledger` lacks, and stores them. Returns the height of the source.
    async fn copy(
        &self,
        chain: &Chain,
        origin: &mut BlockReader<'_>,
        ledger: &Ledger,
        forward: FastForward,
    ) -> anyhow::Result<u64> {
        let Some(newest) = origin.newest().await? else { return Ok(0) };
        if newest < ledger.certified_height() {
            if let Some((number, block)) = origin.last_readable(newest).await? {
                compare(chain, ledger, origin, &block, number)?;
            }
            return Ok(newest + 1);
        }
        let next = ledger.certified_height();
        if !origin.continues_at(next).await? {
            let is_allowed = match forward {
                FastForward::Never => false,
                FastForward::IfEmpty => is_empty(ledger),
                FastForward::Always => true,
            };
            let first = origin.first().await?.filter(|first| *first > next);
            let first = first.filter(|_| is_allowed).ok_or(Gap { next, first })?;
            self.begin_at(chain, origin, first, ledger).await.context("it is pruned")?;
        }
        let mut verified = VerifiedChain::below(ledger, ledger.certified_height())?;
        while verified.next() <= newest {
            let number = verified.next();
            let block = vouched_for(chain, origin.block(number, newest).await?)?;
            check_link(&verified, &block)?;
            let block = verified.verify_trusted(chain.id(), &block).map_err(|why| origin.rejection(number, &why))?;
            let own = ledger.read(number)?.map(|own| own.header.hash());
            let own = own.or((number == chain.join.number).then_some(chain.join.header_hash));
            if let Some(own) = own.filter(|own| *own != block.hash()) {
                bail!(Fork { number, ours: own.to_vec(), theirs: block.hash().to_vec() });
            }
            block.store(ledger)?;
            verified.advance(block);
        }
        Ok(verified.next())
    }

    /// Fast-forwards the ledger `to`, so that it begins at block `first` like the pruned source.
    async fn begin_at(
        &self,
        chain: &Chain,
        origin: &mut BlockReader<'_>,
        first: u64,
        to: &Ledger,
    ) -> anyhow::Result<()> {
        // Only a node that joined with the genesis block may do this. No hash links the config blocks of a pruned
        // ledger, so a source could invent those before a later join block, and they determine the group's id.
        let is_own = std::ptr::eq(to, &chain.ledger);
        let has_no_history = is_own && chain.join.number > 0;
        ensure!(!has_no_history, "only the genesis block can vouch for it: {}", how_to_give_genesis(chain));
        let start = kept_below(chain, origin, first).await?;
        // Check that the source continues the ledger's own chain, because the blocks that could show a difference are
        // about to be dropped.
        check_continues(chain, to, origin, &start)?;
        to.begin_after(&start.blocks, &statement::sign(self.identity(), chain.id(), start.last)?)?;
        if is_own {
            chain.say(format!(
                "WARNING: this node's ledger now begins at block {first}, as a pruned source does. Keep every archive \
                 and ledger that has earlier blocks. To have those here, move {} away before the node starts, and gather \
                 again with sources that have them all",
                chain.dir.display()
            ));
        }
        Ok(())
    }
}

/// A ledger with only a genesis block counts as empty.
fn is_empty(ledger: &Ledger) -> bool {
    ledger.height() <= 1
}

fn readers_of<'a>(ledgers: &'a [(String, Ledger)], archives: &[PathBuf]) -> anyhow::Result<Vec<NamedReader<'a>>> {
    let mut readers: Vec<_> = ledgers.iter().map(|(name, it)| (name.clone(), BlockReader::Ledger(it))).collect();
    for dir in archives {
        readers.push((dir.display().to_string(), BlockReader::files(dir)?));
    }
    Ok(readers)
}

/// Do these sources together have every block of the node's ledger? A block that cannot be read or verified counts as
/// absent.
async fn have_every_block(chain: &Chain, origins: &mut [BlockReader<'_>]) -> bool {
    let (ledger, height) = (&chain.ledger, chain.ledger.height());
    let Ok(mut verified) = VerifiedChain::below(ledger, ledger.first().max(1)) else { return false };
    while verified.next() < height {
        let from = verified.next();
        for origin in &mut *origins {
            let Ok(Some(newest)) = origin.newest().await else { continue };
            let last = newest.min(height - 1);
            for number in verified.next()..=last {
                let Ok(block) = origin.block(number, last).await else { break };
                let Ok(block) = verified.verify(chain.id(), &block) else { break };
                if ledger.header_hash(number).ok().flatten() != Some(block.hash()) {
                    break;
                }
                verified.advance(block);
            }
        }
        if verified.next() == from {
            return false;
        }
    }
    true
}

/// The first block that a source still has, if `error` says that the source is pruned.
fn pruned_at(error: &anyhow::Error) -> Option<u64> {
    error.downcast_ref::<Gap>()?.first
}

/// The index of the pruned source whose first block is the lowest.
fn lowest_pruned(waiting: &[Waiting<'_>]) -> Option<usize> {
    let firsts = waiting.iter().enumerate().filter_map(|(position, (_, error))| Some((pruned_at(error)?, position)));
    firsts.min().map(|(_, position)| position)
}

/// Fetches and verifies the blocks that a pruned ledger keeps below its `first` block: all config blocks, and the block
/// before `first`.
async fn kept_below(chain: &Chain, origin: &mut BlockReader<'_>, first: u64) -> anyhow::Result<Start> {
    let mut kept = KeptBlocks::for_recovery(first);
    while let Some(number) = kept.wanted() {
        kept.push(vouched_for(chain, origin.block(number, number).await?)?)?;
    }
    kept.verify(chain.id(), Tip { number: chain.join.number, header_hash: chain.join.header_hash })
}

/// Checks that a pruned source has the same chain as `ledger`. The source keeps every config block, so the ledger's
/// newest one must be among them. That block cannot take the place of the join block in [`kept_below`], because no hash
/// links it to the kept blocks before it.
fn check_continues(chain: &Chain, ledger: &Ledger, origin: &BlockReader<'_>, start: &Start) -> anyhow::Result<()> {
    let height = ledger.certified_height();
    if height <= 1 {
        return Ok(());
    }
    let mut kept = BTreeSet::new();
    for encoded in &start.blocks {
        let block = Block::decode(encoded.clone())?;
        let number = block.header.as_ref().map_or(0, |header| header.number);
        if (1..height).contains(&number) {
            compare(chain, ledger, origin, &block, number)?;
        }
        kept.insert(number);
    }
    let config = last_config(ledger, height - 1)?;
    ensure!(
        kept.contains(&config),
        "two chains differ: block {config} is a config block here, and not there. Find out which chain the peers have. \
         If it is this node's, leave that source out. Otherwise move {} away, keep it, and name only sources of their \
         chain (docs/disaster-recovery.md#when-something-goes-wrong)",
        chain.dir.display()
    );
    Ok(())
}

/// Like [`newest_config`], but also considers the config blocks of pruned sources that are not read yet, if they can be
/// verified from the genesis block.
async fn newest_config_with(chain: &Chain, waiting: &mut [Waiting<'_>]) -> anyhow::Result<ChannelConfig> {
    let mut config = newest_config(chain)?;
    for ((_, origin), error) in waiting {
        if chain.join.number > 0 || pruned_at(error).is_none() {
            continue;
        }
        let Some(newest) = origin.newest().await? else { continue };
        // Skip a source that fails here. Its fault is reported when its blocks are copied.
        let Ok(kept) = kept_below(chain, origin, newest + 1).await else { continue };
        let theirs = kept.blocks.into_iter().rev().find_map(|block| JoinBlock::decode(block).ok());
        if let Some(newer) = theirs.filter(|theirs| theirs.config.sequence() > config.sequence()) {
            config = newer.config;
        }
    }
    Ok(config)
}

/// Fills a channel's ledger from the endpoints and anchor peers in its configuration, which the operator has not named.
struct UnnamedSourceReader<'a> {
    node: &'a StoppedNode,
    chain: &'a Chain,
}

impl LedgerFiller for UnnamedSourceReader<'_> {
    type Source = Source;

    fn height(&self) -> u64 {
        self.chain.ledger.certified_height()
    }

    fn is_damaged(&self) -> bool {
        !self.chain.ledger.lost().is_empty() || self.chain.ledger.first_after_repair().is_some()
    }

    async fn read(&self, source: &Source) -> anyhow::Result<()> {
        let read = match take_genesis(self.chain, source).await {
            Ok(()) => {
                let mut origin = BlockReader::Deliver(source, None);
                self.node.read(self.chain, source.name(), &mut origin, FastForward::IfEmpty).await
            }
            Err(error) => Err(error.context(source.name().to_owned())),
        };
        match read {
            Err(error) if stops_recovery(&error) => return Err(error),
            Err(error) => self.chain.say(format!("left out: {}", describe(&error))),
            Ok(()) => {}
        }
        Ok(())
    }

    fn on_cut_off(&self, source: &Source, turn: Duration) {
        self.chain.say(format!("{} is not read to its end after {} s", source.name(), turn.as_secs()));
    }
}

/// The sources that answer a request for their newest block, without duplicates. All are asked at the same time.
async fn answering(chain: &Chain, sources: Vec<Source>) -> Vec<Source> {
    let sources: BTreeMap<_, _> = sources.into_iter().rev().map(|source| (source.name().to_owned(), source)).collect();
    let answers =
        join_all(sources.values().map(async |source| BlockReader::Deliver(source, None).newest().await)).await;
    let mut found = Vec::new();
    for ((name, source), answer) in sources.into_iter().zip(answers) {
        match answer {
            Ok(_) => found.push(source),
            Err(error) => chain.say(format!("{name} does not answer: {error:#}")),
        }
    }
    found
}

/// Warns of the block that a source has failed to give, unless the source is only pruned.
fn warn_of_lack(chain: &Chain, name: &str, error: &anyhow::Error) {
    let lack = match (error.downcast_ref::<Unreadable>(), error.downcast_ref::<Gap>()) {
        (Some(Unreadable::Damaged(number)), _) => format!("has a damaged block {number}"),
        (Some(Unreadable::Absent(number)), _) | (_, Some(Gap { next: number, first: None })) => {
            format!("lacks block {number}")
        }
        _ => return,
    };
    chain.say_once(&format!("WARNING: {name} {lack}"));
}

/// Warns if `source` has set aside blocks beyond its end. This is only a warning, because the blocks may be of a chain
/// that an earlier recovery has left.
fn warn_of_set_aside(chain: &Chain, name: &str, source: &Ledger) {
    let next = source.height();
    if let Some(newest) = source.newest_set_aside().filter(|newest| *newest >= next.max(chain.ledger.height())) {
        chain.say(format!(
            "WARNING: {name} has blocks up to {newest} in its damaged-* files, which do not continue its ledger and are \
             not read. Copy those files into a copy of a ledger that has block {next}, and name that with --ledgers"
        ));
    }
}

/// Warns if the ledger `source` is damaged at its end, so that its true height is unknown. That does not stop the
/// recovery, because the damage may have cost no block, or one that nobody else has.
fn warn_of_lost_end(chain: &Chain, name: &str, source: &Ledger) {
    if let Some(height) = source.cut_at().map(|height| height.max(chain.ledger.certified_height())) {
        chain.say(format!(
            "WARNING: {name} is damaged at its end, and may have had blocks from {height} on. Name every source that \
             may have them"
        ));
    }
}

/// Must this error, met while reading an unnamed source, stop the recovery? A fork must, and a failure of our own disk.
/// So must damage where a verified block is to be stored, because the chain would end too early. A pruned or damaged
/// block of ours below the one being checked does not: the source chooses which ones are looked at, and a later source
/// may repair them. [`check_anchor`] refuses if a needed one is still lost.
fn stops_recovery(error: &anyhow::Error) -> bool {
    error.is::<Fork>()
        || error.is::<LedgerError>()
        || matches!(error.downcast_ref(), Some(HistoryError::Ledger(cause)) if !cause.is_damage())
}

/// Takes block 0 from a source into an empty ledger, but only with headers that lead from it to the join block. Anybody
/// can make a block 0, and sign blocks under it.
async fn take_genesis(chain: &Chain, source: &Source) -> anyhow::Result<()> {
    if chain.ledger.certified_height() > 0 {
        return Ok(());
    }
    let join = Tip { number: chain.join.number, header_hash: chain.join.header_hash };
    let unproven =
        "it does not show a chain from block 0 to the join block. If you trust it, name it with --orderer or --peer";
    let (_, hashes) = hashes_of(source, 0, join).await.context(unproven)?;
    let genesis = vouched_for(chain, BlockReader::Deliver(source, None).block(0, 0).await?)?;
    let encoded = verify(&mut VerifiedChain::default(), chain.id(), &genesis, hashes[0]).context("block 0")?;
    Ok(chain.ledger.append(0, encoded)?)
}

/// Fails unless the certified chain contains the join block, which alone vouches for it, and the blocks that a recovery
/// needs are intact.
pub(super) fn check_anchor(chain: &Chain) -> anyhow::Result<()> {
    chain.check_damage()?;
    let (number, height) = (chain.join.number, chain.ledger.certified_height());
    let stored = chain.ledger.read(number)?.filter(|_| number < height);
    let stored = stored.ok_or(NoChain(number))?;
    let is_same = stored.header.hash() == chain.join.header_hash;
    ensure!(is_same, "{} holds another chain than the join block's: move it away", chain.dir.display());
    Ok(())
}

/// Passes a source's block on. A genesis block without a data hash must equal our own copy, because nothing else
/// vouches for it.
pub(super) fn vouched_for(chain: &Chain, theirs: Block) -> anyhow::Result<Block> {
    if !theirs.is_unhashed_genesis() {
        return Ok(theirs);
    }
    let ours = chain
        .ledger
        .read_if_intact(0)?
        .with_context(|| format!("block 0 has no data hash: {}", how_to_give_genesis(chain)))?;
    ensure!(Block::decode(ours.encoded())?.data == theirs.data, "it has another genesis block");
    Ok(theirs)
}

fn how_to_give_genesis(chain: &Chain) -> String {
    format!("move joined/{}.block out of the data folder, and give the genesis block with --join", chain.id())
}

/// Fails if a source's block differs from ours of the same number. A source that has no new blocks may still have
/// another chain.
fn compare(
    chain: &Chain,
    ledger: &Ledger,
    origin: &BlockReader<'_>,
    theirs: &Block,
    number: u64,
) -> anyhow::Result<()> {
    let Some(ours) = ledger.read_if_intact(number)?.filter(|ours| Some(&ours.header) != theirs.header.as_ref()) else {
        return Ok(());
    };
    let before = VerifiedChain::below(ledger, number)?;
    check_link(&before, theirs)?;
    let theirs = before.verify(chain.id(), theirs).map_err(|why| origin.mismatch(number, &why))?;
    // A different genesis block proves no fork, because anybody can make one.
    ensure!(number > 0, "it has another genesis block");
    bail!(Fork { number, ours: ours.header.hash().to_vec(), theirs: theirs.hash().to_vec() })
}

fn check_link(chain: &VerifiedChain, next: &Block) -> Result<(), Fork> {
    match (chain.previous_hash(), &next.header) {
        (Some(ours), Some(header)) if chain.is_contradicted_by(next) => {
            Err(Fork { number: chain.next() - 1, ours: ours.to_vec(), theirs: header.previous_hash.to_vec() })
        }
        _ => Ok(()),
    }
}

/// The newest configuration that the join block vouches for.
pub(super) fn newest_config(chain: &Chain) -> anyhow::Result<ChannelConfig> {
    if check_anchor(chain).is_err() {
        return Ok(chain.join.config.clone());
    }
    Ok(ChannelConfig::clone(&chain.end_before(chain.ledger.certified_height())?.config))
}

/// This channel's subfolder in each folder that the operator has named. A subfolder whose existence cannot be checked
/// is included, and fails when it is read.
fn folders_of(chain: &Chain, named: &[PathBuf]) -> Vec<PathBuf> {
    let (found, missing): (Vec<_>, _) =
        named.iter().map(|dir| dir.join(chain.id().as_str())).partition(|it| presence::is_dir(it).unwrap_or(true));
    missing.iter().for_each(|dir| chain.say(format!("there is no {}", dir.display())));
    found
}

async fn lacks_channel(source: &Source) -> bool {
    BlockReader::Deliver(source, None).newest().await.is_err_and(|error| is_not_found(&error))
}
