//! `orderer export`: writes the channels of a stopped node as the data folder of a Fabric orderer.
//!
//! Whoever orders on a chain that is too short forks it. So Fabric's orderer sees the chains only once all are whole,
//! and from then on this node does not start.

use std::fs;
use std::fs::{File, TryLockError};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use block_store::consenter_history::{config_of, last_config};
use block_store::fabric_ledger;
use block_store::fabric_ledger::{CHAINS, FabricChainWriter};
use block_store::ledger::{Ledger, Tip};
use block_store::verified_chain::VerifiedChain;
use bytes::Bytes;
use channel_life::takeover;
use fabric_channel::{allowlist, check_raft_metadata};
use fabric_proto::ChannelId;
use fabric_proto::common::{Block, BlockHeader};
use fabric_proto::metadata::last_config_index;
use frontend_shim::release::Stamp;
use prost::Message as _;
use replica_host::disk::{presence, private};

use super::earlier;
use super::obstacles::{Obstacles, bytes_in, check_space};
use crate::commands::stopped::journals::Journals;
use crate::commands::stopped::owner::AsOwner;
use crate::commands::stopped::{LoadedKeys, lock_even_if_exported, say};
use crate::config::{Config, fabrics_logs};
use crate::data_folder::export_mark::{INDEX, MADE_BY_EXPORT, UNFINISHED};
use crate::data_folder::join_block::JoinBlock;
use crate::data_folder::overtaken::{check_ledgers, is_ours};
use crate::data_folder::owned::{check_not_owned, check_not_owned_by_others};
use crate::data_folder::stock::{ProgressPace, block_at};
use crate::data_folder::store::JOINED;
use crate::data_folder::{export_mark, folders, sync_dir};
use crate::error_text::describe;
use crate::runtime::watch_command;

/// What an operator asks for.
#[derive(Clone, Debug, clap::Args)]
pub struct ExportArgs {
    /// A new folder, which becomes FileLedger.Location of Fabric's orderer. An export into it is resumed.
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// Only say what is to do, and copy ahead. The node can start again afterwards.
    #[arg(long)]
    ahead: bool,
    /// The folder with the archive of each pruned channel, under its name. By default `archive` in the data folder.
    #[arg(long, value_name = "DIR")]
    archives: Option<PathBuf>,
    /// Give up envelopes that are in no certified block, because the group cannot order any more.
    #[arg(long, conflicts_with = "ahead")]
    abandon_waiting: bool,
}

/// Exports the channels of a stopped node. Prints what the operator must do first, or else the end of each chain and
/// the settings for Fabric's orderer.
///
/// # Errors
/// The folder is not ready for Fabric's orderer.
pub fn export(config: &Config, arguments: &ExportArgs) -> anyhow::Result<()> {
    let _watch = watch_command();
    let data_dir = &config.data_dir;
    Stamp::read(data_dir)?;
    let line = check_not_owned(&arguments.to, data_dir)
        .and_then(|()| check_not_owned_by_others(&arguments.to))
        .and_then(|()| export_mark::line_for(&arguments.to))
        .context("name another folder with --to")?;
    let has_none = || format!("{} holds no channel: run this with the settings of the node", data_dir.display());
    let (store, joins) =
        lock_even_if_exported(data_dir)?.filter(|(_, it)| !it.joined.is_empty()).with_context(has_none)?;
    check_ledgers(data_dir, |id| joins.joined.iter().any(|(joined, _)| joined == id))?;
    let reads_journals = !arguments.ahead && !arguments.abandon_waiting;
    if reads_journals {
        folders::check_for_command(data_dir, config.journal_dir.as_deref())?;
    }
    // Refuse `--ahead` after a finished export, because it would turn that export into an unfinished one.
    ensure!(
        !arguments.ahead || !export_mark::exists(data_dir)?,
        "the channels have been exported already: to repeat that, leave out --ahead"
    );
    let archives = arguments.archives.clone().unwrap_or_else(|| data_dir.join("archive"));
    let (mut obstacles, mut chains) = (Obstacles::default(), Vec::new());
    for (id, dir) in fabric_ledger::chains(data_dir)? {
        if takeover::imports(store.marked(&id)?, false) && joins.joined.iter().all(|(joined, _)| *joined != id) {
            let what = format!(
                "it was never taken over, so the export would lack it: move {} out of `{CHAINS}` and keep it, with its \
                 write-ahead log and snapshots. It is this node's only copy \
                 (docs/return-to-fabric.md#a-chain-that-was-never-taken-over)",
                dir.display()
            );
            obstacles.add(&id, what);
        }
    }
    LoadedKeys::with(config, |loaded| {
        for (id, join) in &joins.joined {
            let mut examine = || {
                // Work as the data folder's owner: opening a ledger or a journal creates missing files, which the node
                // must be able to use if it runs again.
                let _owner = AsOwner::of(data_dir)?;
                let chain = Chain::open(id, join, data_dir, &archives)?;
                chain.obstacles()?.iter().for_each(|obstacle| obstacles.add(id, obstacle));
                if reads_journals {
                    check_drained(&Journals { config, store: &store, keys: &loaded.keys, id, ledger: &chain.ledger })?;
                }
                anyhow::Ok(chain)
            };
            examine().map_or_else(|error| obstacles.add(id, describe(&error)), |chain| chains.push(chain));
        }
        // With `--ahead`, copy despite the obstacles: the config updates that remove them only add blocks.
        if arguments.ahead { Ok(()) } else { obstacles.check() }
    })?;
    check_not_outdated(data_dir, &chains)?;
    let _lock = claim_target(&arguments.to)?;
    check_target(&arguments.to, &joins.joined, &chains)?;
    // Restrict the permissions of the files that an earlier export has left and that are kept.
    private::tighten(&arguments.to, |_| true);
    open_target(&arguments.to)?;
    for chain in &chains {
        let written = chain.write(&arguments.to);
        written.unwrap_or_else(|error| obstacles.add(chain.id, describe(&error)));
    }
    obstacles.check()?;
    if !arguments.ahead {
        hand_over(data_dir, &arguments.to, &line)?;
        say_settings(&line, config.fabric_folders.wal.as_deref(), &chains);
    }
    Ok(())
}

/// Prints the settings with which Fabric's orderer starts on the export. `to` is the export's absolute path, and
/// `old_wal` is `Consensus.WALDir`.
fn say_settings(to: &str, old_wal: Option<&Path>, chains: &[Chain<'_>]) {
    let logs = old_wal.map(fabrics_logs).unwrap_or_default();
    for (id, log) in logs.iter().filter(|(id, _)| chains.iter().any(|chain| chain.id == *id)) {
        let warning = format!(
            "WARNING: Fabric's orderer must not use the old write-ahead log {} or its snapshots: other orderers could panic",
            log.display()
        );
        say(id, warning);
    }
    let [wal, snapshots] = ["wal", "snapshots"].map(|name| Path::new(to).join(name));
    // Ignore a write error: the export is complete even if stdout is closed.
    let _ = writeln!(
        std::io::stdout(),
        "When all nodes are exported, start Fabric's program, not this one, with all three settings:\n\
         ORDERER_FILELEDGER_LOCATION={to}\nORDERER_CONSENSUS_WALDIR={}\nORDERER_CONSENSUS_SNAPDIR={}\n\
         By default Fabric 3.1.6 serves only 100 readers of whole blocks at each node, and a peer is one reader for each of \
         its channels. If there are more, raise General.Limits.Concurrency.DeliverService.",
        wal.display(),
        snapshots.display()
    );
}

/// Refuses to export if an earlier export has more blocks than this node. Fabric's orderer may have continued the
/// chains in any of them.
fn check_not_outdated(data_dir: &Path, ours: &[Chain<'_>]) -> anyhow::Result<()> {
    for earlier in export_mark::targets(data_dir)? {
        let chains = Path::new(&earlier).join(CHAINS);
        for Chain { id, ledger, .. } in ours {
            ensure!(
                block_at(&chains.join(id.as_str()), ledger.certified_height())?.is_none(),
                "{earlier} has more blocks of channel {id} than this node, and is left as it is. Go on with that folder: a \
                 new export would be out of date"
            );
        }
    }
    Ok(())
}

/// Creates the export's marker file before anything else, so that an interrupted export is recognised. Returns the
/// folder and the marker, locked against other exports.
fn claim_target(to: &Path) -> anyhow::Result<[File; 2]> {
    if let Some(existing) = to.ancestors().find(|it| presence::may_exist(it)) {
        ensure!(presence::is_dir(existing)?, "{} is no folder: name a new folder", existing.display());
    }
    let found = names(to)?;
    let has = |name: &str| found.iter().any(|it| it == name);
    ensure!(!has(INDEX) && !has(JOINED), "an orderer has used {}: name a new folder", to.display());
    ensure!(
        found.is_empty() || has(MADE_BY_EXPORT),
        "{} is neither empty nor an export: name a new folder",
        to.display()
    );
    let mark = private::create_folder(to).and_then(|()| private::create(&to.join(MADE_BY_EXPORT)));
    let mark = mark.with_context(|| format!("cannot write to {}", to.display()))?;
    let folder = File::open(to).with_context(|| format!("cannot read {}", to.display()))?;
    // Lock both the marker file and the folder: the marker may be deleted, and some network file systems cannot lock a
    // folder.
    let locked = mark.try_lock().and_then(|()| match folder.try_lock() {
        Err(TryLockError::Error(_)) => Ok(()),
        locked => locked,
    });
    match locked {
        Ok(()) => Ok([folder, mark]),
        Err(TryLockError::WouldBlock) => {
            anyhow::bail!("another export writes to {}: give each node a folder of its own", to.display())
        }
        Err(TryLockError::Error(error)) => Err(error).with_context(|| format!("cannot lock {}", to.display())),
    }
}

fn names(dir: &Path) -> anyhow::Result<Vec<String>> {
    Ok(presence::names(dir)?.into_iter().filter(|it| !presence::is_foreign(it)).collect())
}

/// Refuses a folder in which the export would destroy something, or pass something on to Fabric's orderer unchecked.
fn check_target(to: &Path, joined: &[(ChannelId, Bytes)], ours: &[Chain<'_>]) -> anyhow::Result<()> {
    for chains in [CHAINS, UNFINISHED].map(|name| to.join(name)) {
        if let Some(name) =
            names(&chains)?.into_iter().find(|name| joined.iter().all(|(id, _)| id.as_str() != name.as_str()))
        {
            anyhow::bail!(
                "{} is no channel of this node, and is left as it is: move it out of the export, or name a new folder",
                chains.join(name).display()
            );
        }
        for chain in ours {
            chain.check_replaces(&chains.join(chain.id.as_str()))?;
        }
    }
    Ok(())
}

/// Hides the chains from Fabric's orderer while they are written.
fn open_target(to: &Path) -> anyhow::Result<()> {
    let (unfinished, chains) = (to.join(UNFINISHED), to.join(CHAINS));
    let has_chains = presence::exists(&chains)?;
    let open = || {
        if has_chains { fs::rename(&chains, &unfinished) } else { private::create_folder(&unfinished) }?;
        sync_dir(to)
    };
    open().with_context(|| format!("cannot write to {}", to.display()))
}

fn hand_over(data_dir: &Path, to: &Path, line: &str) -> anyhow::Result<()> {
    earlier::pass_groups_on(data_dir, to)?;
    // Bar earlier releases before marking the data folder as exported, because releases before 0.3.0 ignore that mark.
    // Write `release.toml` as the folder's owner, so that the node can still read it.
    AsOwner::of(data_dir).and_then(|_owner| Stamp::bar_earlier_releases(data_dir))?;
    Stamp::bar_earlier_releases(to)?;
    export_mark::add(data_dir, line)?;
    // Rename the chains and the index from before the takeover. Otherwise Fabric's orderer, if started on this folder
    // by mistake, would continue from their old height.
    for stale in [CHAINS, INDEX].map(|name| data_dir.join(name)).into_iter().filter(|dir| presence::may_exist(dir)) {
        fs::rename(&stale, stale.with_extension("stale"))
            .with_context(|| format!("cannot rename {}: move it away", stale.display()))?;
    }
    [data_dir, &to.join(UNFINISHED)].into_iter().try_for_each(sync_dir)?;
    fs::rename(to.join(UNFINISHED), to.join(CHAINS))?;
    sync_dir(to)
}

fn check_drained(journals: &Journals<'_>) -> anyhow::Result<()> {
    let advice = "pause the applications, let all nodes run until the height stays the same, and stop them again \
                  (docs/return-to-fabric.md#what-the-export-refuses)";
    let tail =
        journals.tail(TAIL_BYTES_MAX).with_context(|| format!("cannot tell whether envelopes wait: {advice}"))?;
    if let Some(journal) = &tail.lost_journal {
        anyhow::bail!(
            "cannot tell whether envelopes wait: {} is empty or damaged. Check Consensus.WALDir",
            journal.display()
        );
    }
    ensure!(tail.held.is_empty() && !tail.has_waiting, "some envelopes are in no certified block yet: {advice}");
    ensure!(
        !tail.lacks_past,
        "this node has no journal of the channel's group, so peers may have more blocks than its ledger: let it run until \
         it votes, or recover the channel (docs/return-to-fabric.md#what-the-export-refuses)"
    );
    Ok(())
}

/// The certified blocks of one channel.
struct Chain<'a> {
    id: &'a ChannelId,
    ledger: Ledger,
    archive: PathBuf,
}

impl<'a> Chain<'a> {
    fn open(id: &'a ChannelId, join: &Bytes, data_dir: &Path, archives: &Path) -> anyhow::Result<Self> {
        let ledger = Ledger::open_mending(&data_dir.join("ledger").join(id.as_str()))?;
        let join = JoinBlock::decode(join.clone()).map_err(anyhow::Error::msg)?;
        ensure!(ledger.certified_height() > join.number, "it has not reached its join block: let the node catch up");
        let chain = Self { id, ledger, archive: archives.join(id.as_str()) };
        let is_lacking =
            |number: &u64| chain.ledger.is_pruned(*number) && !presence::may_exist(&chain.archived(*number));
        if let Some(number) = (0..chain.ledger.first()).find(is_lacking) {
            anyhow::bail!(
                "Fabric's orderer needs every block, and block {number} is pruned and not in {}: name the archives with \
                 --archives, or copy the export of another node",
                chain.archive.display()
            );
        }
        Ok(chain)
    }

    /// Why Fabric's orderers could not go on after the newest block.
    fn obstacles(&self) -> anyhow::Result<Vec<String>> {
        let newest = self.ledger.certified_height() - 1;
        let (config, mut found) = (config_of(&self.ledger, last_config(&self.ledger, newest)?)?, Vec::new());
        if config.orderer_capabilities().is_refused_by_fabric_orderers() {
            found.push("Fabric's orderers refuse its group marks: send the update of `channel update portable-marks`");
        }
        if config.awaits_bft_capability() {
            found.push("peers cannot verify SmartBFT's signatures without channel capability V3_0: add it");
        } else if config.consenters().iter().all(|consenter| consenter.identity.is_none()) {
            if config.block_policy().policy().fewest_signers() > Some(1) {
                found
                    .push("Raft signs a block once, so peers would refuse it: set BlockValidation back to ANY Writers");
            }
            if newest > 0 && !is_ours(&self.block(newest)?) {
                found.push(
                    "Raft elects no leader after a block of its own without its log: have this service order one block",
                );
            }
        }
        let unlisted = allowlist::check_options(config.bundle()).err().into_iter();
        let unlisted = unlisted.chain(allowlist::parts_that_stop_peers(config.bundle())).map(|part| part.to_string());
        let of_raft = check_raft_metadata(&config).err().map(|why| format!("Raft would refuse its metadata: {why}"));
        Ok(found.into_iter().map(str::to_owned).chain(unlisted).chain(of_raft).collect())
    }

    /// Refuses to overwrite the exported chain in `dir` if it is longer or another chain. [`Self::write`] replaces
    /// whatever differs, and that must be no more than damage.
    fn check_replaces(&self, dir: &Path) -> anyhow::Result<()> {
        ensure!(
            block_at(dir, self.ledger.certified_height())?.is_none(),
            "{} has more blocks than this node, and is left as it is",
            dir.display()
        );
        if let Some(newest) = FabricChainWriter::newest_in(dir)? {
            ensure!(
                self.has(&newest)?,
                "{} holds another chain, and is left as it is: move it out of the export, or name a new folder",
                dir.display()
            );
        }
        Ok(())
    }

    /// Is this block part of our chain? Its predecessors need no comparison, because its hash covers them.
    fn has(&self, block: &Block) -> anyhow::Result<bool> {
        let number = block.header.as_ref().map_or(0, |header| header.number);
        // Also accept a block whose hash our next block names, because our own copy of it may be damaged.
        let is_named_by_next = || {
            let next = self.block(number + 1).ok().and_then(|next| next.header);
            next.zip(block.header.as_ref()).is_some_and(|(next, header)| next.previous_hash == header.hash()[..])
        };
        Ok(number < self.ledger.certified_height()
            && (is_named_by_next() || self.block(number)?.header == block.header))
    }

    /// Writes the chain into the export in Fabric's format, verifying each block as a peer does.
    fn write(&self, to: &Path) -> anyhow::Result<()> {
        let dir = &to.join(UNFINISHED).join(self.id.as_str());
        let mut writer = FabricChainWriter::open(dir)?;
        let mut chain = self.resume(&mut writer, to)?;
        let (height, mut progress) = (self.ledger.certified_height(), ProgressPace::new());
        // This is only a lower bound, since our ledger may be packed. So free space is checked again after each block.
        check_space(dir, self.ledger.bytes().saturating_sub(bytes_in(dir)))?;
        for number in chain.next()..height {
            let block = self.block(number).with_context(|| format!("block {number} cannot be read ({REMEDY})"))?;
            let verified = chain.verify_trusted(self.id, &block).map_err(anyhow::Error::msg);
            chain.advance(verified.with_context(|| format!("block {number} is not valid ({REMEDY})"))?);
            writer.append(&block)?;
            check_space(dir, 0)?;
            if progress.is_due() {
                say(self.id, format!("copying, at height {number} of {height}"));
            }
        }
        writer.finish()?;
        say(self.id, format!("height {height}, hash {}", hex::encode(chain.previous_hash().unwrap_or_default())));
        Ok(())
    }

    /// Reads what an earlier export has left, and returns the chain of the blocks that stay.
    fn resume(&self, writer: &mut FabricChainWriter, to: &Path) -> anyhow::Result<VerifiedChain> {
        let (height, mut number, mut progress) = (self.ledger.certified_height(), 0, ProgressPace::new());
        let mut chain = VerifiedChain::default();
        let (newest, failed) = writer.resume(|before, exported| {
            if progress.is_due() {
                say(self.id, format!("checking the earlier export, at height {number} of {height}"));
            }
            let is_sound = number < height && self.is_sound(number, exported, before, &mut chain);
            number += 1;
            is_sound
        })?;
        // Name the file without its path: the final name of its folder depends on how the export ends.
        if let Some(name) = failed.as_deref().and_then(Path::file_name) {
            let file = format!("its {} in the export {}", name.to_string_lossy(), to.display());
            say(
                self.id,
                format!("{file} is damaged, missing or not this node's: the chain is written again from there"),
            );
        }
        Ok(newest.map(|newest| self.after(&newest, &chain)).transpose()?.unwrap_or_default())
    }

    /// May a block of an earlier export stay? It is compared with ours first, which is cheaper than verifying it and
    /// also covers the metadata that no hash or signature does. A block that differs is verified, because it may have
    /// another node's certificate, or ours may be the damaged one.
    fn is_sound(&self, number: u64, exported: &Block, before: Option<&Block>, chain: &mut VerifiedChain) -> bool {
        let mut ours = self.block(number).ok();
        if let Some(ours) = &mut ours {
            // Fabric's files do not tell absent metadata from empty.
            ours.metadata.get_or_insert_default();
        }
        if ours.as_ref() == Some(exported) {
            return true;
        }
        // Nobody signs block 0, so only the comparison above can vouch for that block.
        let Some(Ok(so_far)) = before.map(|before| self.after(before, chain)) else { return false };
        *chain = so_far;
        let Ok(verified) = chain.verify(self.id, exported) else { return false };
        let do_all_signatures_count = verified.encoded() == exported.encode_to_vec();
        // If our own block is unreadable or invalid, the export holds the last copy, and any block that peers accept is
        // good enough.
        ours.is_none_or(|ours| {
            (do_all_signatures_count && unsigned(&ours) == unsigned(exported)) || chain.verify(self.id, &ours).is_err()
        })
    }

    /// The verified chain that ends with a valid exported block. The configuration of `earlier` is reused if it still
    /// applies, to avoid reading one for each block.
    fn after(&self, exported: &Block, earlier: &VerifiedChain) -> anyhow::Result<VerifiedChain> {
        let header = exported.header.clone().unwrap_or_default();
        let (tip, config_block) =
            (Tip { number: header.number, header_hash: header.hash() }, last_config_index(exported)?);
        let known = earlier.config().filter(|_| earlier.config_block() == config_block).cloned();
        let config = known.map_or_else(|| config_of(&self.ledger, config_block), Ok)?;
        Ok(VerifiedChain::after(tip, config_block, config))
    }

    fn block(&self, number: u64) -> anyhow::Result<Block> {
        let encoded = match self.ledger.read(number)? {
            Some(stored) => stored.encoded(),
            None => fs::read(self.archived(number))?.into(),
        };
        Ok(Block::decode(encoded)?)
    }

    fn archived(&self, number: u64) -> PathBuf {
        self.archive.join(format!("{number}.block"))
    }
}

/// The parts of a block that are equal on all nodes: everything but the first metadata slot, which holds the
/// signatures.
fn unsigned(block: &Block) -> (Option<&BlockHeader>, &[Bytes], Option<&[Bytes]>) {
    (block.header.as_ref(), block.entries(), block.metadata.as_ref().and_then(|slots| slots.metadata.get(1..)))
}

/// The advice for a block that neither the ledger nor the archive has.
const REMEDY: &str =
    "let the node repair its ledger, name a sound archive with --archives, or copy the export of another node";

/// The most bytes of uncertified blocks that the export holds in memory while it checks for waiting envelopes.
const TAIL_BYTES_MAX: u64 = 256 << 20;
