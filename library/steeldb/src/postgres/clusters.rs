//! Decides which PostgreSQL cluster a replica starts, and which it may delete.
//!
//! An empty member folder asks for new tables, but it may only be a volume that is not mounted. So the new cluster is
//! on trial until the group's state proves to be of the same history of commits as the old tables. Until then the new
//! cluster belongs to the new member folder, and a start with any other member folder puts the old cluster back. An
//! operator may have renamed the clusters meanwhile, so the cluster on trial and the new member folder both get a mark
//! file of the same name.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use replica_host::disk::private;

use super::atomic_write::write_atomically;

/// The file that marks a cluster as completely set up, and holds the version of that setup. A cluster of release 0.2.0
/// has no such file.
pub(super) const FORMAT_FILE: &str = "data/steeldb-format";

/// The prefix of the name of a cluster that is set aside. Nothing compares such a cluster with the group's tables, so
/// only an operator deletes it.
pub(super) const REPLACED: &str = "data.replaced-";

/// The file that exists while a new cluster is on trial, so that the old one may still be put back. It names the old
/// cluster's folder, and the marker file that the new cluster and the new member folder both have.
const TRIAL_FILE: &str = "trial";

/// The file that exists while a cluster is being created.
const UNFINISHED_FILE: &str = "unfinished";

/// Lines in `postgresql.auto.conf` by which a cluster of release 0.2.0 is recognised. That release rebuilt its cluster
/// at each start.
const FORMER_SETTINGS: &str = "\nlisten_addresses = ''\nfsync = off\nfull_page_writes = off\n";

/// Fails if the cluster lacks the file `steeldb-format` and may hold data, because a start replaces a cluster without
/// that file.
pub(super) fn check_origin(folder: &Path) -> Result<()> {
    let data = folder.join("data");
    for name in [FORMAT_FILE, UNFINISHED_FILE] {
        if folder.join(name).try_exists().with_context(|| format!("cannot read {}", data.display()))? {
            return Ok(());
        }
    }
    let is_former = fs::read_to_string(data.join("postgresql.auto.conf")).is_ok_and(|it| it.contains(FORMER_SETTINGS));
    ensure!(
        is_former || holds_nothing(&data).with_context(|| format!("cannot read {}", data.display()))?,
        "{} lacks the file steeldb-format, so it is another program's cluster, or pg_upgrade has made it. Put this \
         replica's own cluster back, or move that one away at this replica alone, and the others fill a new one",
        data.display()
    );
    Ok(())
}

/// Whether `data` is absent, or empty apart from `lost+found`. Hidden entries count, because the folder is about to be
/// deleted and they may be snapshots.
fn holds_nothing(data: &Path) -> io::Result<bool> {
    match fs::read_dir(data) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(true),
        entries => Ok(entries?.all(|entry| entry.is_ok_and(|it| it.file_name() == "lost+found"))),
    }
}

/// When root starts a replica, checks that the cluster belongs to `user`, who is about to be given the folder. That
/// user could not run another user's cluster, and the cluster's owner would be locked out.
pub(super) fn check_owner(folder: &Path, user: u32) -> Result<()> {
    let data = folder.join("data");
    let Some(found) = fs::metadata(&data).ok().filter(|_| folder.join(FORMAT_FILE).exists()) else { return Ok(()) };
    ensure!(
        found.uid() == user,
        "{} belongs to user {}, and root runs PostgreSQL as user {user}: start this replica as the owner, or run \
         `chown -R {user}` on that folder",
        data.display(),
        found.uid()
    );
    Ok(())
}

/// Clears the place for a new cluster, and notes that it is unfinished.
pub(super) fn begin_making(folder: &Path) -> Result<()> {
    let data = folder.join("data");
    write_atomically(&folder.join(UNFINISHED_FILE), &[])?;
    if data.exists() {
        // Remove the file `steeldb-format` first, so that the remains after a crash do not pass for a complete cluster.
        remove(folder, FORMAT_FILE)?;
        fs::remove_dir_all(&data).with_context(|| format!("cannot delete {}", data.display()))?;
    }
    Ok(())
}

/// If the cluster that is being made replaces one that may still be put back, writes the marker file that allows
/// deleting the new cluster in that case.
pub(super) fn mark_if_on_trial(folder: &Path) -> Result<()> {
    read_trial(folder)?.map_or(Ok(()), |(_, mark)| write_atomically(&folder.join("data").join(mark), &[]))
}

/// Whether a start has begun to make a cluster, and not finished it.
pub(super) fn is_unfinished(folder: &Path) -> bool {
    folder.join(UNFINISHED_FILE).exists()
}

/// Records that the new cluster is complete. Call this once it has its file `steeldb-format`.
pub(super) fn end_making(folder: &Path) -> Result<()> {
    remove(folder, UNFINISHED_FILE)
}

/// Sets the cluster in `folder` aside because the member folder `member` is empty, and returns the cluster's new path.
pub(super) fn begin_trial(folder: &Path, member: &Path) -> Result<PathBuf> {
    private::create_folder(member)
        .and_then(|()| member.parent().map_or(Ok(()), sync))
        .with_context(|| format!("cannot create {}; if it is a link, mount its target", member.display()))?;
    let name = (1..u32::MAX).map(|number| format!("{REPLACED}{number}")).find(|name| !folder.join(name).exists());
    let (name, mut random) = (name.context("too many clusters are set aside")?, [0; 16]);
    aws_lc_rs::rand::fill(&mut random).ok().context("the system gives no random bytes")?;
    let (aside, mark) = (folder.join(&name), format!("new-tables-{:032x}", u128::from_be_bytes(random)));
    // Write the marker file into the member's folder last. Without it, the next start puts the old cluster back, which
    // undoes these steps after a crash.
    write_atomically(&folder.join(TRIAL_FILE), format!("{name} {mark}").as_bytes())?;
    fs::rename(folder.join("data"), &aside).and_then(|()| sync(folder))?;
    private::create(&member.join(mark))
        .and_then(|_| sync(member))
        .with_context(|| format!("cannot write to {}", member.display()))?;
    tracing::warn!(
        "the member has no folder, so the others fill new tables. The old ones stay in {}: delete that once this \
         replica is healthy, and the group has your latest commits",
        aside.display()
    );
    Ok(aside)
}

/// Puts the old cluster back, unless `member` is the folder for which it was set aside. The present cluster is deleted
/// only if it has the marker of a provisional replacement, and so has no commit that the others lack, or if it lacks
/// the file `steeldb-format`, and so has passed [`check_origin`]. Any other cluster stays where it is.
pub(super) fn undo_other_trial(folder: &Path, member: &Path) -> Result<()> {
    let Some((aside, mark)) = read_trial(folder)? else { return Ok(()) };
    let has = |place: &Path, name: &str| {
        place.join(name).try_exists().with_context(|| format!("cannot read {}", place.display()))
    };
    if has(member, &mark)? {
        return Ok(());
    }
    let data = folder.join("data");
    if aside.try_exists()? && (has(&data, &mark)? || !has(folder, FORMAT_FILE)?) {
        begin_making(folder)?;
        end_making(folder)?;
        fs::rename(&aside, &data).and_then(|()| sync(folder))?;
        tracing::warn!("the tables in {} are put back, since they were set aside for another folder", aside.display());
    }
    end_trial(folder)
}

/// The path of the old cluster that is set aside, and the name of the marker file of its provisional replacement.
/// `None` if no replacement is provisional.
fn read_trial(folder: &Path) -> Result<Option<(PathBuf, String)>> {
    let path = folder.join(TRIAL_FILE);
    let names = match fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        names => names.with_context(|| format!("cannot read {}", path.display()))?,
    };
    let (name, mark) = names.split_once(' ').with_context(|| format!("{} is damaged: delete it", path.display()))?;
    Ok(Some((folder.join(name), mark.to_owned())))
}

/// Makes the present cluster final, so that no later start puts the cluster that was set aside back.
pub(super) fn end_trial(folder: &Path) -> Result<()> {
    remove(folder, TRIAL_FILE)
}

fn remove(folder: &Path, name: &str) -> Result<()> {
    let path = folder.join(name);
    match fs::remove_file(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed
            .and_then(|()| path.parent().map_or(Ok(()), sync))
            .with_context(|| format!("cannot delete {}", path.display())),
    }
}

fn sync(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn make_cluster(folder: &Path, tables: &str) {
        fs::create_dir_all(folder.join("data")).unwrap();
        fs::write(folder.join("data/tables"), tables).unwrap();
    }

    fn make_whole_cluster(folder: &Path, tables: &str) {
        make_cluster(folder, tables);
        mark_if_on_trial(folder).unwrap();
        fs::write(folder.join(FORMAT_FILE), "").unwrap();
    }

    fn tables_for(folder: &Path, member: &Path) -> String {
        undo_other_trial(folder, member).unwrap();
        fs::read_to_string(folder.join("data/tables")).unwrap()
    }

    #[test]
    fn old_tables_come_back_with_the_old_folder_until_the_trial_has_ended() {
        let machine = tempfile::tempdir().unwrap();
        let [folder, old, new] = ["postgres", "old", "new"].map(|name| machine.path().join(name));
        make_whole_cluster(&folder, "old");
        let aside = begin_trial(&folder, &new).unwrap();
        make_whole_cluster(&folder, "new");
        assert_eq!(tables_for(&folder, &new), "new");
        assert_eq!(tables_for(&folder, &old), "old");
        assert!(!aside.exists());

        begin_trial(&folder, &new).unwrap();
        begin_making(&folder).unwrap();
        make_cluster(&folder, "half");
        assert_eq!(tables_for(&folder, &old), "old");

        begin_trial(&folder, &new).unwrap();
        make_whole_cluster(&folder, "new");
        end_trial(&folder).unwrap();
        assert_eq!(tables_for(&folder, &old), "new");
    }

    #[test]
    fn old_tables_that_an_operator_has_put_in_the_place_of_the_new_ones_are_not_deleted() {
        let machine = tempfile::tempdir().unwrap();
        let [folder, old, new, spare] = ["postgres", "old", "new", "spare"].map(|name| machine.path().join(name));
        make_whole_cluster(&folder, "old");
        let (aside, data) = (begin_trial(&folder, &new).unwrap(), folder.join("data"));
        make_whole_cluster(&folder, "new");
        for (from, to) in [(&data, &spare), (&aside, &data), (&spare, &aside)] {
            fs::rename(from, to).unwrap();
        }
        assert_eq!(tables_for(&folder, &old), "old");
        assert!(aside.exists());
    }

    #[test]
    fn only_a_cluster_that_is_known_to_hold_nothing_is_replaced() {
        let machine = tempfile::tempdir().unwrap();
        let folder = machine.path();
        check_origin(folder).unwrap();
        begin_making(folder).unwrap();
        make_cluster(folder, "half");
        check_origin(folder).unwrap();
        end_making(folder).unwrap();
        assert!(check_origin(folder).unwrap_err().to_string().contains("pg_upgrade"));
        fs::write(folder.join("data/postgresql.auto.conf"), FORMER_SETTINGS).unwrap();
        check_origin(folder).unwrap();
    }

    #[test]
    fn snapshots_in_the_place_of_a_cluster_are_not_deleted() {
        let machine = tempfile::tempdir().unwrap();
        fs::create_dir_all(machine.path().join("data/.snapshot")).unwrap();
        check_origin(machine.path()).unwrap_err();
    }

    #[test]
    fn root_does_not_take_the_cluster_of_another_user() {
        let machine = tempfile::tempdir().unwrap();
        let (folder, owner) = (machine.path(), machine.path().metadata().unwrap().uid());
        make_cluster(folder, "half");
        check_owner(folder, owner + 1).expect("it is made anew");
        fs::write(folder.join(FORMAT_FILE), "").unwrap();
        check_owner(folder, owner).unwrap();
        assert!(check_owner(folder, owner + 1).unwrap_err().to_string().contains("as the owner"));
    }

    #[test]
    fn a_link_to_a_volume_that_is_not_mounted_sets_nothing_aside() {
        let machine = tempfile::tempdir().unwrap();
        let [folder, member, volume] = ["postgres", "member", "volume"].map(|name| machine.path().join(name));
        make_cluster(&folder, "old");
        std::os::unix::fs::symlink(volume, &member).unwrap();
        assert!(begin_trial(&folder, &member).unwrap_err().to_string().contains("mount its target"));
        assert!(folder.join("data/tables").exists());
    }
}
