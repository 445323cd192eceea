//! Moves the journals that releases up to 0.3.0 kept in Fabric's `Consensus.WALDir`.
//!
//! A journal is copied under another name, synced and renamed, and only then deleted in the old folder. The node votes
//! only after the last deletion is durable. So after a crash each group has one whole journal, and whatever is left of
//! the old one equals the new one. The next start checks that and goes on.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

use anyhow::{Context as _, ensure};
use replica_host::disk::{DirDisk, Disk as _, presence, private};
use replica_host::journal::exists_in;

use crate::config::{JournalMove, group_folders, is_same_folder, two_places};
use crate::data_folder::journal_folder;

/// Moves the journals as `plan` says. The caller must hold the lock of the data folder.
///
/// # Errors
/// The journals are not those of the last start, or a disk fails. No vote is lost then.
pub(super) fn run(data_dir: &Path, plan: &JournalMove) -> anyhow::Result<()> {
    run_in_steps(data_dir, plan, &mut || Ok(()))
        .with_context(|| format!("cannot move the journals out of Consensus.WALDir ({})", plan.from.display()))
}

/// A hook for tests, called after each change of the disk. An error ends the move at that point, as a crash would.
type AfterStep<'a> = &'a mut dyn FnMut() -> io::Result<()>;

fn run_in_steps(
    data_dir: &Path,
    JournalMove { from, to }: &JournalMove,
    after_step: AfterStep<'_>,
) -> anyhow::Result<()> {
    // Record the old folder in the data folder first. After a crash, that record tells the next start that journals in
    // both places are an unfinished move, and no conflict.
    journal_folder::pair(data_dir, Some(from))?;
    if let Some(to) = to {
        journal_folder::share_id(from, to)?;
    }
    after_step()?;
    let groups = data_dir.join("groups");
    for old in group_folders(from)? {
        if let Some(name) = old.file_name()
            && exists_in(&old)?
        {
            let new = to.as_ref().map_or_else(|| groups.join(name).join("journal"), |all| all.join(name));
            move_journal(&old, &new, &groups, after_step)?;
            tracing::info!("moved the journal {} to {}", old.display(), new.display());
        }
    }
    journal_folder::unmark(from);
    Ok(())
}

fn move_journal(old: &Path, new: &Path, groups: &Path, after_step: AfterStep<'_>) -> anyhow::Result<()> {
    if is_same_folder(old, new) {
        let link = [new, old].into_iter().find(|path| path.is_symlink());
        let link = link.with_context(|| format!("{} and {} are one folder", old.display(), new.display()))?;
        fs::remove_file(link).with_context(|| format!("cannot delete the link {}", link.display()))?;
        sync_parent(link)?;
        if link == old {
            return Ok(());
        }
    }
    let locked = DirDisk::open(old)?;
    let files = files_in(old)?;
    if files_in(new)?.is_empty() {
        copy(&files, old, new, after_step)
            .with_context(|| format!("cannot copy {} to {}", old.display(), new.display()))?;
    }
    for name in &files {
        ensure!(is_copy(&old.join(name), &new.join(name))?, "two journals differ: {}", two_places(old, new, groups));
    }
    // Sync the new journal's name even if an earlier start made the copy, because that start may have crashed before
    // its sync.
    sync_parent(new)?;
    for name in &files {
        locked.remove(name)?;
        after_step()?;
    }
    locked.sync_names()?;
    drop(locked);
    // Remove the old folder only if it is empty. Any other files in it are not the node's, and stay.
    drop(fs::remove_file(old.join(LOCK)).and_then(|()| fs::remove_dir(old)));
    Ok(())
}

fn copy(files: &[String], old: &Path, new: &Path, after_step: AfterStep<'_>) -> anyhow::Result<()> {
    let draft = new.with_extension("moving");
    if presence::exists(&draft)? {
        fs::remove_dir_all(&draft)?;
    }
    let folder = DirDisk::open_shared(&draft)?;
    for name in files {
        let mut copy = private::create_new(&draft.join(name))?;
        io::copy(&mut File::open(old.join(name))?, &mut copy)?;
        copy.sync_all()?;
        after_step()?;
    }
    folder.sync_names()?;
    // A failed start may have left the destination folder with only its lock file. Delete that file, because a rename
    // replaces only an empty folder.
    drop(fs::remove_file(new.join(LOCK)));
    fs::rename(&draft, new)?;
    Ok(after_step()?)
}

/// The names of the files in a journal's folder, without its lock file.
fn files_in(folder: &Path) -> anyhow::Result<Vec<String>> {
    let mut files = Vec::new();
    for name in presence::names(folder)?.into_iter().filter(|name| name != LOCK && !presence::is_foreign(name)) {
        if presence::find(&folder.join(&name))?.is_some_and(|found| found.is_file()) {
            files.push(name);
        }
    }
    Ok(files)
}

fn is_copy(old: &Path, new: &Path) -> anyhow::Result<bool> {
    let read = |path: &Path| match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => read.map(Some).with_context(|| format!("cannot read {}", path.display())),
    };
    Ok(read(old)? == read(new)?)
}

fn sync_parent(path: &Path) -> anyhow::Result<()> {
    let parent = path.with_file_name(".");
    File::open(&parent).and_then(|it| it.sync_all()).with_context(|| format!("cannot sync {}", parent.display()))
}

const LOCK: &str = "lock";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::os::unix::fs::symlink;
    use std::path::PathBuf;

    use super::*;
    use crate::config::{Environment, holds_journals, load};
    use crate::data_folder::folders;

    const FILES: [&str; 3] = ["journal-000001.log", "journal-000002.log", "start"];

    /// A stopped node with two groups, whose journals are beside a log of Fabric's orderer.
    struct Machine {
        folder: tempfile::TempDir,
        journal_dir: Option<PathBuf>,
    }

    impl Machine {
        fn new(journal_dir: Option<&str>) -> Self {
            let folder = tempfile::tempdir().unwrap();
            let machine = Self { journal_dir: journal_dir.map(|name| folder.path().join(name)), folder };
            for group in groups() {
                FILES.iter().for_each(|name| machine.write(&format!("wal/{group}/{name}"), &format!("{group} {name}")));
                machine.write(&format!("data/groups/{group}/checkpoints/lock"), "");
            }
            ["wal/ch/0.wal", "data/joined/lock", "msp/file", "a"].iter().for_each(|name| machine.write(name, ""));
            let settings = "General: {TLS: {Enabled: true, Certificate: a, PrivateKey: a}}\n\
                            FileLedger: {Location: data}\nConsensus: {WALDir: wal}\n";
            let own = journal_dir.map(|name| format!("BFT: {{JournalDir: {name}}}\n")).unwrap_or_default();
            machine.write("orderer.yaml", &format!("{settings}{own}"));
            machine
        }

        fn at(&self, name: &str) -> PathBuf {
            self.folder.path().join(name)
        }

        fn write(&self, name: &str, content: &str) {
            fs::create_dir_all(self.at(name).parent().unwrap()).unwrap();
            fs::write(self.at(name), content).unwrap();
        }

        /// What a start does with the folders, until it crashes after so many steps.
        fn start(&self, mut steps: usize) -> anyhow::Result<()> {
            let loaded = load(&no_variables(), self.folder.path())?;
            let mut journal_dir = loaded.config.journal_dir;
            if let Some(plan) = loaded.config.fabric_folders.journal_move {
                folders::check(&self.at("data"), Some(&plan.from), None)?;
                let mut count =
                    || steps.checked_sub(1).map(|left| steps = left).ok_or_else(|| io::Error::other("crash"));
                run_in_steps(&self.at("data"), &plan, &mut count)?;
                journal_dir = plan.to;
            }
            assert_eq!(journal_dir, self.journal_dir);
            folders::check(&self.at("data"), journal_dir.as_deref(), None)?;
            journal_folder::pair(&self.at("data"), journal_dir.as_deref())
        }

        fn new_place(&self, group: &str) -> PathBuf {
            self.journal_dir
                .as_ref()
                .map_or_else(|| self.at(&format!("data/groups/{group}/journal")), |it| it.join(group))
        }

        fn assert_moved(&self) {
            for group in groups() {
                assert!(is_whole(&self.new_place(&group), &group) && !self.new_place(&group).is_symlink());
            }
            assert!(!holds_journals(&self.at("wal")).unwrap() && self.at("wal/ch/0.wal").exists());
        }
    }

    fn no_variables() -> Environment {
        std::iter::empty::<(&str, &str)>().collect()
    }

    fn groups() -> [String; 2] {
        ["a", "b"].map(|digit| digit.repeat(64))
    }

    fn is_whole(journal: &Path, group: &str) -> bool {
        FILES.iter().all(|name| fs::read_to_string(journal.join(name)).is_ok_and(|it| it == format!("{group} {name}")))
    }

    #[test]
    fn a_crash_after_any_step_loses_nothing_and_the_next_start_ends_the_move() {
        for journal_dir in [None, Some("journals")] {
            let mut crashes = 0;
            loop {
                let machine = Machine::new(journal_dir);
                let Err(error) = machine.start(crashes) else { break };
                assert_eq!(error.root_cause().to_string(), "crash");
                for group in groups() {
                    assert!(
                        is_whole(&machine.at("wal").join(&group), &group)
                            || is_whole(&machine.new_place(&group), &group)
                    );
                }
                machine.start(usize::MAX).unwrap();
                machine.assert_moved();
                machine.start(0).expect("nothing is left to move");
                crashes += 1;
            }
            assert_eq!(crashes, 1 + 2 * (2 * FILES.len() + 1));
        }
    }

    #[test]
    fn a_command_refuses_journals_that_are_half_moved() {
        let machine = Machine::new(None);
        machine.start(FILES.len() + 2).unwrap_err();
        let loaded = load(&no_variables(), machine.folder.path()).unwrap();
        let error = folders::check_for_command(&machine.at("data"), loaded.config.journal_dir.as_deref()).unwrap_err();
        assert!(error.to_string().contains("start it first"), "{error}");
    }

    #[test]
    fn an_old_journal_that_comes_back_or_differs_stops_the_start_and_stays() {
        let old = groups().map(|group| format!("wal/{group}/{}", FILES[0]));
        for steps in [usize::MAX, FILES.len() + 1] {
            let machine = Machine::new(None);
            drop(machine.start(steps));
            old.iter().for_each(|file| machine.write(file, "other votes"));
            let error = format!("{:#}", machine.start(usize::MAX).unwrap_err());
            assert!(error.contains("could vote twice"), "{error}");
            assert!(old.iter().all(|file| fs::read_to_string(machine.at(file)).unwrap() == "other votes"));
        }
    }

    #[test]
    fn journals_of_another_volume_are_neither_moved_nor_joined_by_ours() {
        let machine = Machine::new(None);
        machine.write("data/journal-folder", "another id\n/another/volume");
        assert!(format!("{:#}", machine.start(usize::MAX).unwrap_err()).contains("holds other journals"));

        let machine = Machine::new(Some("journals"));
        journal_folder::pair(&machine.at("data"), Some(&machine.at("wal"))).unwrap();
        machine.write(&format!("journals/{}/{}", "c".repeat(64), FILES[0]), "");
        assert!(format!("{:#}", machine.start(usize::MAX).unwrap_err()).contains("holds other journals"));
    }

    #[test]
    fn a_link_between_the_two_places_costs_no_journal() {
        let machine = Machine::new(None);
        let [first, second] = groups().map(|group| (machine.at("wal").join(&group), machine.new_place(&group)));
        symlink(&first.0, &first.1).unwrap();
        fs::rename(&second.0, &second.1).unwrap();
        symlink(&second.1, &second.0).unwrap();
        machine.start(usize::MAX).unwrap();
        machine.assert_moved();
    }
}
