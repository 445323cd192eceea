//! The places that may hold certified blocks: Deliver services, ledgers and block files.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use block_store::ledger::{Ledger, LedgerError, LedgerOptions};
use bytes::Bytes;
use fabric_proto::block::Slot;
use fabric_proto::common::{Block, Status};
use prost::Message as _;
use replica_host::disk::{Disk, OverlayDisk, presence};
use tokio::time::timeout;

use super::exchange::{check_plain, read_file};
use super::torn_tail::TornTail;
use crate::client::{Content, DeliverClient, Position, Seek};
use crate::ledgers::queries::single_block;
use crate::ledgers::sources::{Source, has_status};

/// A source of blocks for a recovery. Its blocks are not verified yet.
pub(super) enum BlockReader<'a> {
    /// An orderer or a peer. Holds the open stream, if any, and the number of the block that comes next on it.
    Deliver(&'a Source, Option<Box<(DeliverClient, u64)>>),
    Ledger(&'a Ledger),
    Files(BTreeMap<u64, PathBuf>),
}

/// A ledger or an archive cannot give a block. Another source may.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unreadable {
    #[error(
        "its block {0} is damaged: name a source that has it (docs/disaster-recovery.md#when-something-goes-wrong)"
    )]
    Damaged(u64),
    #[error("it lacks block {0}")]
    Absent(u64),
}

impl BlockReader<'_> {
    /// The files named `NUMBER.block` in a folder.
    pub(super) fn files(dir: &Path) -> anyhow::Result<Self> {
        let entries = std::fs::read_dir(dir).and_then(Iterator::collect::<std::io::Result<Vec<_>>>);
        let entries = entries.with_context(|| format!("cannot read {}", dir.display()))?;
        let numbered = |path: PathBuf| Some((path.file_name()?.to_str()?.strip_suffix(".block")?.parse().ok()?, path));
        let files: BTreeMap<u64, PathBuf> = entries.iter().filter_map(|entry| numbered(entry.path())).collect();
        if files.is_empty() {
            // An archive may be empty. Other files may hold blocks that the operator counts on.
            ensure!(
                names_unless_fabric(dir)?.iter().all(presence::is_foreign),
                "{} holds no file named NUMBER.block: name the blocks so, give a ledger with --ledgers, or leave it out",
                dir.display()
            );
        }
        Ok(Self::Files(files))
    }

    /// The number of the source's newest block. `None` if it has no block.
    pub(super) async fn newest(&self) -> anyhow::Result<Option<u64>> {
        Ok(match self {
            Self::Deliver(source, _) => Some(number_at(source, Position::Newest).await?),
            Self::Ledger(ledger) => ledger.certified_height().checked_sub(1),
            Self::Files(files) => files.last_key_value().map(|(number, _)| *number),
        })
    }

    /// The first block of the source's unbroken chain. `None` for block files, and for a peer that has joined from a
    /// snapshot and does not tell where it begins. Such sources can only continue a chain.
    pub(super) async fn first(&self) -> anyhow::Result<Option<u64>> {
        match self {
            Self::Deliver(source, _) => if_found(number_at(source, Position::Oldest).await),
            Self::Ledger(ledger) => Ok(Some(ledger.first())),
            Self::Files(_) => Ok(None),
        }
    }

    /// Does the source have this block and those that follow? `number` must not be beyond the source's newest block. A
    /// gap among block files shows only later, as an error.
    pub(super) async fn continues_at(&mut self, number: u64) -> anyhow::Result<bool> {
        match (self.first().await?, &*self) {
            (Some(first), _) => Ok(first <= number),
            (None, Self::Files(files)) => Ok(files.contains_key(&number)),
            (None, _) => Ok(if_found(self.block(number, number).await)?.is_some()),
        }
    }

    /// Reads block `number`, without the metadata that a peer has added. A Deliver source is asked for all blocks up to
    /// `last` in the same request.
    pub(super) async fn block(&mut self, number: u64, last: u64) -> anyhow::Result<Block> {
        let mut block = match self {
            Self::Deliver(source, stream) => {
                let missing = || format!("it lacks block {number}");
                let mut blocks = match stream.take().filter(|open| open.1 == number) {
                    Some(open) => open.0,
                    None => source.open(Seek::range(number, last), ANSWER_TIMEOUT).await?,
                };
                let block =
                    timeout(BLOCK_TIMEOUT, blocks.next()).await.with_context(missing)??.with_context(missing)?;
                *stream = (number < last).then(|| Box::new((blocks, number + 1)));
                block
            }
            Self::Ledger(ledger) => match ledger.read(number) {
                Err(error) if error.is_damage() => {
                    return Err(anyhow::Error::new(error).context(Unreadable::Damaged(number)));
                }
                read => Block::decode(read?.ok_or(Unreadable::Absent(number))?.encoded())?,
            },
            Self::Files(files) => {
                let path = files.get(&number).ok_or(Unreadable::Absent(number))?;
                match read_block(path) {
                    // Do not treat a missing permission as damage. It would hit every file, and the archive would pass
                    // without being compared.
                    Err(error) if is_denied(&error) => return Err(error),
                    read => read.context(Unreadable::Damaged(number))?,
                }
            }
        };
        if let Some(metadata) = &mut block.metadata {
            metadata.metadata.iter_mut().skip(Slot::LastConfig as usize + 1).for_each(|slot| *slot = Bytes::new());
        }
        Ok(block)
    }

    /// The error for a block that fails verification. For a block file that counts as damage, because files have no
    /// checksum that would reveal it earlier.
    pub(super) fn rejection(&self, number: u64, why: &str) -> anyhow::Error {
        let error = anyhow::Error::msg(with_number(number, why));
        if matches!(self, Self::Files(_)) { error.context(Unreadable::Damaged(number)) } else { error }
    }

    /// The error for an invalid block whose header differs from ours. It is not [`Unreadable`], or misnamed files and
    /// the archive of another chain would be skipped silently.
    pub(super) fn mismatch(&self, number: u64, why: &str) -> anyhow::Error {
        let why = with_number(number, why);
        let file = if let Self::Files(files) = self { files.get(&number) } else { None };
        let Some(file) = file else { return anyhow::Error::msg(why) };
        anyhow::anyhow!(
            "{} does not fit this chain ({why}): move that file out of the archive, or leave the archive out if it is \
             another chain's (docs/disaster-recovery.md#when-something-goes-wrong)",
            file.display()
        )
    }

    /// The last block up to `newest` that is not [`Unreadable`], with its number.
    pub(super) async fn last_readable(&mut self, newest: u64) -> anyhow::Result<Option<(u64, Block)>> {
        for number in (0..=newest).rev() {
            match self.block(number, number).await {
                Err(error) if error.is::<Unreadable>() => {}
                block => return Ok(Some((number, block?))),
            }
        }
        Ok(None)
    }
}

/// Prefixes a reason with the block number, unless it begins with that already.
fn with_number(number: u64, why: &str) -> String {
    let prefix = format!("block {number}: ");
    format!("{prefix}{}", why.strip_prefix(prefix.as_str()).unwrap_or(why))
}

/// Reads a block file, and checks its header and data hash. Decoding alone would also accept an empty file, or changed
/// entries.
fn read_block(path: &Path) -> anyhow::Result<Block> {
    let block = Block::decode(read_file(path)?)?;
    let header = block.header.as_ref().context("it has no header")?;
    ensure!(header.fits_trusted(block.entries()), "its data hash is not that of its data");
    Ok(block)
}

fn is_denied(error: &anyhow::Error) -> bool {
    error.downcast_ref::<std::io::Error>().is_some_and(|error| error.kind() == ErrorKind::PermissionDenied)
}

/// Opens a ledger that the operator has named. It may be the last copy, so repairs stay in memory.
pub(super) fn open_named_ledger(dir: &Path) -> anyhow::Result<(Ledger, Option<TornTail>)> {
    check_plain(dir)?;
    // Require a ledger's files, because any other folder would open as an empty ledger.
    let is_of_ledger = |name: &String| name == "pruned" || Path::new(name).extension().is_some_and(|it| it == "seg");
    ensure!(
        names_unless_fabric(dir)?.iter().any(is_of_ledger),
        "{} holds no ledger (blocks-*.seg): name a copy of the folder `ledger` of a node or `channels` of a standalone \
         frontend, give files named NUMBER.block with --blocks, or leave it out",
        dir.display()
    );
    // Report a locked source as `InUse`. A guided recovery would take a plain busy error for another operator's lock on
    // the shared folder, and wait.
    let disk = OverlayDisk::open(dir).map_err(|error| match error.source.kind() {
        ErrorKind::ResourceBusy => LedgerError::InUse { dir: dir.to_owned() },
        _ => error.into(),
    })?;
    let disk: Arc<dyn Disk> = Arc::new(disk);
    let (ledger, torn) = TornTail::measure(&disk, |disk| Ledger::open_mending_on(disk, dir, LedgerOptions::default()))?;
    ledger.read_set_aside_in_place()?;
    Ok((ledger, torn))
}

/// The names in a source's folder. Refuses one with Fabric's block files, even beside an empty ledger that an earlier
/// release has made there.
fn names_unless_fabric(dir: &Path) -> anyhow::Result<Vec<String>> {
    let names = presence::names(dir)?;
    ensure!(
        !names.iter().any(|name| name.starts_with("blockfile_")),
        "{} holds Fabric's block files, which a recovery does not read: name a node that serves these blocks with --peer \
         or --orderer, or a copy of a node's folder `ledger` with --ledgers, or leave it out",
        dir.display()
    );
    Ok(names)
}

async fn number_at(source: &Source, position: Position) -> anyhow::Result<u64> {
    // Always ask up to the newest block. A pruned orderer begins such a range at its first block, but answers a request
    // for only the oldest with block 0.
    let seek = Seek { from: position, to: Position::Newest, content: Content::Blocks };
    let mut blocks = source.open(seek, ANSWER_TIMEOUT).await?;
    let block = match position {
        Position::Newest => single_block(&mut blocks).await?,
        _ => timeout(BLOCK_TIMEOUT, blocks.next()).await??.context("no block")?,
    };
    Ok(block.header.context("a block without a header")?.number)
}

fn if_found<T>(answer: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
    answer.map(Some).or_else(|error| if is_not_found(&error) { Ok(None) } else { Err(error) })
}

pub(super) fn is_not_found(error: &anyhow::Error) -> bool {
    has_status(error, Status::NotFound)
}

const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// A block may have 100 MB.
const BLOCK_TIMEOUT: Duration = Duration::from_secs(60);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::fs;

    use super::*;
    use crate::execution::catch_up::tests::world::World;

    #[test]
    fn the_blocks_that_a_source_has_set_aside_are_read_where_they_are() {
        let (world, folder) = (World::new(), tempfile::tempdir().unwrap());
        let encoded = |ledger: &Ledger, number: u64| ledger.read(number).unwrap().unwrap().encoded();
        let ledger = Ledger::open(folder.path()).unwrap();
        ledger.append(0, encoded(&world.ledger(), 0)).unwrap();
        world.grow(&ledger, 41, 40);
        let truth: Vec<Bytes> = (0..41).map(|number| encoded(&ledger, number)).collect();
        let hit = ledger.read(20).unwrap().unwrap().data();
        drop(ledger);
        let [segment, aside] = ["blocks-000000.seg", "damaged-0-blocks-000000.seg"].map(|it| folder.path().join(it));
        let mut bytes = fs::read(&segment).unwrap();
        let at = bytes.windows(hit.len()).position(|window| window == &hit[..]).unwrap();
        bytes[at + hit.len() - 1] ^= 1;
        fs::write(&aside, &bytes).unwrap();
        fs::remove_file(&segment).unwrap();

        let (source, _) = open_named_ledger(folder.path()).unwrap();
        assert_eq!((source.height(), source.certified_height()), (41, 40));
        assert!((0..41).map(|number| encoded(&source, number)).eq(truth));
        // The folder has no segment, so these bytes are in memory.
        assert!(source.bytes() < bytes.len() as u64 / 10, "{} of {}", source.bytes(), bytes.len());
        drop(source);
        assert!(!segment.exists() && fs::read(&aside).unwrap() == bytes);
    }
}
