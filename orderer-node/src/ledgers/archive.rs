//! Writes blocks to a folder, one file each, in the form that `channel verify` reads.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use block_store::consenter_history::last_config;
use block_store::ledger::{Ledger, StoredBlock};
use fabric_proto::common::Block;
use prost::Message as _;
use replica_host::disk::{presence, private};

use crate::data_folder::owned::resolve;
use crate::disk_space::DiskSpace;

/// The folder `archive` beside that of the `ledgers`.
pub(super) fn own_folder(ledgers: &Path) -> anyhow::Result<PathBuf> {
    let ledgers = std::path::absolute(ledgers)?;
    Ok(resolve(ledgers.parent().unwrap_or(&ledgers))?.join("archive"))
}

/// Refuses a folder that the node may delete, or whose files it would take for its own.
pub(super) fn check_place(dir: &Path, ledgers: &Path) -> anyhow::Result<()> {
    ensure!(dir.is_absolute(), "the path of the archive must be absolute");
    let (dir, own) = (resolve(dir)?, own_folder(ledgers)?);
    let is_in_data_dir = own.parent().is_some_and(|data_dir| dir.starts_with(data_dir));
    let is_beside = !is_in_data_dir && !dir.starts_with(resolve(&std::path::absolute(ledgers)?)?);
    ensure!(
        is_beside || dir.starts_with(&own),
        "the archive must lie below {}, or outside the node's folders",
        own.display()
    );
    // Outside Linux `mountinfo` is missing and the check passes, which is right because only Linux has systemd.
    ensure!(
        !is_private(&dir, &fs::read_to_string("/proc/self/mountinfo").unwrap_or_default()),
        "systemd hides {} from you, and deletes it when the node stops (PrivateTmp): name a folder below {}",
        dir.display(),
        own.display()
    );
    Ok(())
}

/// Does the folder lie in a service's own `/tmp` or `/var/tmp`? `mounts` has the form of `mountinfo` in proc(5).
fn is_private(dir: &Path, mounts: &str) -> bool {
    let mounts = mounts.lines().filter_map(|line| line.split(' ').nth(3).zip(line.split(' ').nth(4)));
    let nearest = mounts.filter(|(_, point)| dir.starts_with(point)).max_by_key(|(_, point)| point.len());
    nearest.is_some_and(|(root, _)| root.contains("/systemd-private-"))
}

/// Writes every block below `end` that the ledger has into the archive `dir`, and syncs them. Blocks that are already
/// there stay. Returns the arguments with which `channel verify` checks the new ones. Blocks the thread.
pub(super) fn write(ledger: &Ledger, end: u64, dir: &Path) -> anyhow::Result<String> {
    let first = ledger.first();
    write_blocks(ledger, &ledger.kept().into_iter().chain(first..end), dir)?;
    let verify = |config: u64| format!("{} --genesis {}", dir.display(), file_of(dir, config).display());
    let Some(trusted) = first.checked_sub(1) else { return Ok(verify(0)) };
    let hash = ledger.read(trusted)?.context("the ledger has been pruned meanwhile")?.header.hash();
    Ok(format!("{} --from-trusted {trusted}:{}", verify(last_config(ledger, trusted)?), hex::encode(hash)))
}

/// Archives the blocks that a ledger loses when it fast-forwards to block `first` while it waits for block `next`.
/// Returns the folders used. The blocks from `next` on get a folder of their own, because not all of them have
/// certificates.
pub(super) fn write_skipped(ledger: &Ledger, next: u64, first: u64, dir: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let (dir, mut written) = (folder_of_chain(ledger, dir)?, Vec::new());
    // Skip damaged blocks. They cannot be repaired, because the other orderers have pruned them.
    let is_intact = |number: &u64| !matches!(ledger.read_if_intact(*number), Ok(None));
    if next > ledger.first().max(1) {
        write_blocks(ledger, &ledger.kept().into_iter().chain(ledger.first()..next).filter(is_intact), &dir)?;
        written.push(dir.clone());
    }
    let later = next..first.min(ledger.height());
    if !later.is_empty() {
        let uncertified = beside(&dir, UNCERTIFIED);
        write_blocks(ledger, &later.filter(is_intact), &uncertified)?;
        written.push(uncertified);
    }
    Ok(written)
}

/// The first of `dir`, `dir_1` and so on that holds no other chain, so a repeated attempt completes its own folder. A
/// channel's name may have been used before, and below a join block a source may have invented a chain.
fn folder_of_chain(ledger: &Ledger, dir: &Path) -> anyhow::Result<PathBuf> {
    let (mut folder, mut number) = (dir.to_owned(), 0_u64);
    while holds_other_chain(ledger, &folder)? || holds_other_chain(ledger, &beside(&folder, UNCERTIFIED))? {
        number += 1;
        folder = beside(dir, &number.to_string());
    }
    Ok(folder)
}

/// Does the archive `dir` hold a block that differs from the ledger's? All blocks are compared, because two chains may
/// begin alike.
fn holds_other_chain(ledger: &Ledger, dir: &Path) -> anyhow::Result<bool> {
    if !presence::is_dir(dir)? {
        return Ok(false);
    }
    let numbers = ledger.kept().into_iter().chain(ledger.first()..ledger.height());
    for number in numbers.filter(|number| !lacks(dir, *number)) {
        let path = file_of(dir, number);
        let found = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        if ledger.read_if_intact(number)?.is_some_and(|block| is_other_block(&found, &block)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Does this archive file hold a different block? A file that a crash has left incomplete counts as holding none.
fn is_other_block(file: &[u8], block: &StoredBlock) -> bool {
    Block::decode(file).ok().and_then(|found| found.header).is_some_and(|header| header != block.header)
}

/// The sibling folder `<dir>_<suffix>`. It cannot be another channel's archive, because no channel name has an
/// underscore.
fn beside(dir: &Path, suffix: &str) -> PathBuf {
    let mut name = dir.as_os_str().to_owned();
    name.push(format!("_{suffix}"));
    name.into()
}

fn write_blocks(ledger: &Ledger, numbers: &(impl Iterator<Item = u64> + Clone), dir: &Path) -> anyhow::Result<()> {
    let existing = dir.ancestors().position(Path::exists).unwrap_or_default();
    private::create_folder(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    if let Some(space) = DiskSpace::of(dir) {
        check_space(ledger, numbers.clone(), dir, &space)?;
        space.inodes.map_or(Ok(()), |inodes| check_inodes(numbers.clone(), dir, inodes.free, inodes.total))?;
    }
    let mut unsynced = Vec::new();
    for number in numbers.clone() {
        let block = read(ledger, number)?;
        let path = file_of(dir, number);
        write_block(&block, &path).with_context(|| format!("cannot write {}", path.display()))?;
        unsynced.push(path);
        if unsynced.len() == SYNCED_AT_ONCE {
            unsynced.drain(..).try_for_each(|path| sync_block(&path))?;
        }
    }
    unsynced.iter().try_for_each(|path| sync_block(path))?;
    dir.ancestors().take(existing + 1).try_for_each(sync)
}

/// Syncs an archive file, and deletes it if that fails, so that it is written anew. After a failed sync the page cache
/// still returns the bytes that the disk lacks, and the next sync succeeds.
fn sync_block(path: &Path) -> anyhow::Result<()> {
    sync(path).inspect_err(|_| drop(fs::remove_file(path)))
}

/// Does the archive lack this block? In doubt it does, so that room is reserved for the block.
fn lacks(dir: &Path, number: u64) -> bool {
    !presence::exists(&file_of(dir, number)).unwrap_or(false)
}

/// Fails if the archive's disk has too few inodes for these blocks, which small blocks use up before the bytes. A file
/// system without a fixed number of inodes reports a `total` of 0, and passes.
fn check_inodes(numbers: impl Iterator<Item = u64>, dir: &Path, free: u64, total: u64) -> anyhow::Result<()> {
    let room = usize::try_from(free.saturating_sub(RESERVE_INODES_MAX.min(total / 10))).unwrap_or(usize::MAX);
    match numbers.filter(|number| total > 0 && lacks(dir, *number)).nth(room) {
        None => Ok(()),
        Some(number) => anyhow::bail!(
            "the disk with {} has inodes only for the blocks below {number}, because each block takes a file",
            dir.display()
        ),
    }
}

/// Fails unless the archive's disk has space for these blocks and a reserve. The disk may be the node's own, and no
/// channel is ordered once that is full.
fn check_space(
    ledger: &Ledger,
    numbers: impl Iterator<Item = u64>,
    dir: &Path,
    space: &DiskSpace,
) -> anyhow::Result<()> {
    let reserve = RESERVE_BYTES_MAX.min(space.total_bytes / 10);
    let mut needed = reserve;
    for number in numbers.filter(|number| lacks(dir, *number)) {
        needed += (read(ledger, number)?.encoded_len() as u64).next_multiple_of(FILE_UNIT_BYTES);
        ensure!(
            needed <= space.free_bytes,
            "the disk with {} has space only for the blocks below {number}, because {} MiB must stay free",
            dir.display(),
            reserve >> 20
        );
    }
    Ok(())
}

fn read(ledger: &Ledger, number: u64) -> anyhow::Result<Arc<StoredBlock>> {
    ledger.read(number)?.with_context(|| format!("block {number} has been pruned meanwhile"))
}

/// Adds to the archive this node's signed statement that it has pruned the blocks below `first`.
pub(super) fn write_statement(statement: &[u8], first: u64, dir: &Path) -> anyhow::Result<()> {
    let path = dir.join(format!("pruned-{first}.json"));
    private::write(&path, statement).with_context(|| format!("cannot write {}", path.display()))?;
    sync(&path).and_then(|()| sync(dir))
}

/// Writes one block into the archive. It replaces a file that a crash has left incomplete, but never another block.
fn write_block(block: &StoredBlock, path: &Path) -> anyhow::Result<()> {
    let encoded = block.encoded();
    match fs::read(path) {
        Ok(found) if found == encoded => return Ok(()),
        Ok(found) => ensure!(!is_other_block(&found, block), "it holds a block of another chain"),
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(error.into()),
    }
    Ok(private::write(path, encoded)?)
}

fn sync(path: &Path) -> anyhow::Result<()> {
    File::open(path).and_then(|file| file.sync_all()).with_context(|| format!("cannot sync {}", path.display()))
}

fn file_of(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number}.block"))
}

const UNCERTIFIED: &str = "uncertified";

/// Files that are written before the first of them is synced, so that one commit of the file system covers many.
const SYNCED_AT_ONCE: usize = 256;

/// What an archive leaves free: twice the space below which a node refuses envelopes.
const RESERVE_BYTES_MAX: u64 = 1 << 30;
const RESERVE_INODES_MAX: u64 = 100_000;

/// The unit in which common file systems allocate space. Each archived block is rounded up to it.
const FILE_UNIT_BYTES: u64 = 4096;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::execution::catch_up::tests::world::World;

    #[test]
    fn a_folder_that_systemd_deletes_is_known() {
        let mounts = "1 0 8:1 / / ro - ext4 /dev/sda1 rw\n\
                      2 1 8:1 /scratch/systemd-private-0f-orderer.service-x/tmp /scratch rw - ext4 /dev/sda1 rw\n\
                      3 2 8:2 / /scratch/disk rw - ext4 /dev/sdb1 rw";
        let places = ["/scratch/a", "/scratchfiles", "/scratch/disk/a", "/srv"];
        assert_eq!(places.map(|dir| is_private(Path::new(dir), mounts)), [true, false, false, false]);
    }

    #[test]
    fn an_archive_lies_in_no_folder_of_the_node_however_it_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name);
        ["data/joined", "other", "disk"].map(at).iter().for_each(|dir| fs::create_dir_all(dir).unwrap());
        std::os::unix::fs::symlink(at("disk"), at("data/ledger")).unwrap();
        for name in ["data/archive/one", "other/new/one", "data/../other"] {
            check_place(&at(name), &at("data/ledger")).unwrap();
        }
        for name in ["data", "data/joined", "data/removed/one", "other/../data/ledger/one", "disk", "new/../data"] {
            assert!(check_place(&at(name), &at("data/ledger")).is_err(), "{name}");
        }
    }

    #[test]
    fn an_archive_that_would_fill_the_disk_is_refused() {
        let (world, folder) = (World::new(), tempfile::tempdir().unwrap());
        let ledger = world.ledger();
        world.grow(&ledger, 4, 4);
        let check = |free_bytes| {
            check_space(&ledger, 0..4, folder.path(), &DiskSpace { free_bytes, total_bytes: 1 << 40, inodes: None })
        };
        check(RESERVE_BYTES_MAX * 2).unwrap();
        write(&ledger, 3, folder.path()).unwrap();
        let error = check(RESERVE_BYTES_MAX).unwrap_err().to_string();
        assert!(error.contains("space only for the blocks below 3"), "{error}");
    }

    #[test]
    fn an_archive_that_would_use_up_the_inodes_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let check = |free, total| check_inodes(0..4, folder.path(), free, total);
        check(14, 100).and(check(0, 0)).unwrap();
        assert!(check(13, 100).unwrap_err().to_string().contains("inodes only for the blocks below 3"));
    }

    #[test]
    fn a_block_whose_sync_has_failed_is_written_anew() {
        let (world, folder) = (World::new(), tempfile::tempdir().unwrap());
        let (ledger, file) = (world.ledger(), file_of(folder.path(), 1));
        world.grow(&ledger, 3, 3);
        // It takes every write, and no sync.
        std::os::unix::fs::symlink("/dev/null", &file).unwrap();
        assert!(write(&ledger, 2, folder.path()).unwrap_err().to_string().starts_with("cannot sync"));
        write(&ledger, 2, folder.path()).unwrap();
        assert_eq!(fs::read(&file).unwrap(), ledger.read(1).unwrap().unwrap().encoded());
    }

    #[test]
    fn a_fast_forward_archives_the_blocks_behind_a_missing_certificate_too() {
        let (world, folder) = (World::new(), tempfile::tempdir().unwrap());
        let (ledger, dir) = (world.ledger(), folder.path().join("one"));
        assert!(write_skipped(&ledger, 1, 7, &dir).unwrap().is_empty());
        world.grow(&ledger, 9, 3);
        let written = write_skipped(&ledger, 3, 7, &dir).unwrap();
        let numbers = |dir: &PathBuf| (0..9).filter(|number| file_of(dir, *number).exists()).collect::<Vec<_>>();
        assert_eq!(written.iter().map(numbers).collect::<Vec<_>>(), [vec![0, 1, 2], vec![3, 4, 5, 6]]);
    }

    #[test]
    fn a_fast_forward_gives_each_chain_of_one_name_its_own_folders() {
        let (worlds, folder) = ([World::new(), World::new(), World::new()], tempfile::tempdir().unwrap());
        for (world, name) in worlds.iter().zip(["one", "one_1", "one_2"]) {
            let ledger = world.ledger();
            world.grow(&ledger, 4, 2);
            let own = [folder.path().join(name), folder.path().join(format!("{name}_uncertified"))];
            for _attempt in 0..2 {
                assert_eq!(write_skipped(&ledger, 2, 7, &folder.path().join("one")).unwrap(), own);
            }
        }
    }

    #[test]
    fn an_archive_is_completed_and_mended_and_never_mixed_with_another_chain() {
        let (world, folder) = (World::new(), tempfile::tempdir().unwrap());
        let (ledger, dir) = (world.ledger(), folder.path().join("new/archive"));
        world.grow(&ledger, 9, 9);
        assert!(write(&ledger, 4, &dir).unwrap().ends_with("archive/0.block"));
        fs::write(file_of(&dir, 3), &ledger.read(3).unwrap().unwrap().encoded()[..500]).unwrap();
        ledger.prune(4, b"").unwrap();
        assert!(write(&ledger, 8, &dir).unwrap().contains("0.block --from-trusted 3:"));
        let (truth, error) = (fs::read(file_of(&dir, 3)).unwrap(), write(&World::new().ledger(), 1, &dir).unwrap_err());
        assert_eq!(truth, ledger.read(3).unwrap().unwrap().encoded());
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 8);
        assert!(format!("{error:#}").ends_with("0.block: it holds a block of another chain"), "{error:#}");
    }
}
