//! The permissions of the files and folders that a process creates. Other users of the machine get no access, whatever
//! the umask is.
//!
//! The umask still decides about the group, so that operators can share a folder. Create every file and folder of
//! ledgers, journals and keys through this module.

use std::fs::{self, DirBuilder, File, Metadata, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use nix::libc::{O_NOFOLLOW, O_NONBLOCK};

use super::presence::is_foreign;

/// The mode of a private key, and of a socket for the process's user alone.
pub const OWNER_ONLY_MODE: u32 = 0o600;
/// The mode of an audit log. A log shipper in the file's Unix group may read it, but not write it.
pub const AUDIT_FILE_MODE: u32 = 0o640;
/// The mode of the folder of an audit log.
pub const AUDIT_FOLDER_MODE: u32 = 0o750;

const FILE_MODE: u32 = 0o660;
const FOLDER_MODE: u32 = 0o770;
const OTHERS: u32 = 0o007;
const OTHERS_SEARCH: u32 = 0o001;
const STICKY: u32 = 0o1000;

/// Open options that create a file without access for other users.
#[must_use]
pub fn options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.mode(FILE_MODE);
    options
}

/// Like [`File::create`], but without access for other users.
pub fn create(path: &Path) -> io::Result<File> {
    options().write(true).create(true).truncate(true).open(path)
}

/// Like [`File::create_new`], but without access for other users.
pub fn create_new(path: &Path) -> io::Result<File> {
    options().read(true).write(true).create_new(true).open(path)
}

/// Creates a new file for a secret, which only its owner can read.
pub fn create_secret(path: &Path) -> io::Result<File> {
    options().mode(OWNER_ONLY_MODE).write(true).create_new(true).open(path)
}

/// Like [`fs::write`], but a new file has no access for other users.
pub fn write(path: &Path, content: impl AsRef<[u8]>) -> io::Result<()> {
    create(path)?.write_all(content.as_ref())
}

/// Like [`fs::create_dir_all`], but without access for other users.
pub fn create_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(FOLDER_MODE).create(path)
}

/// Creates a folder that other users can pass through but not list. PostgreSQL needs that to reach a folder of its own
/// when root starts it.
pub fn create_searchable_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(FOLDER_MODE | OTHERS_SEARCH).create(path)
}

/// This mode without any right for other users.
#[must_use]
pub const fn without_others(mode: u32) -> u32 {
    mode & 0o7777 & !OTHERS
}

/// Removes other users' access to a data folder, and to those of its entries that `is_ours` accepts, recursively.
/// Follows no symbolic link in the folder. What cannot be changed is logged, and is no error.
///
/// A folder's mode is changed before those of its entries, and a subfolder that others cannot access is not entered. So
/// only the first call costs more than a listing of `folder`.
pub fn tighten(folder: &Path, is_ours: impl Fn(&str) -> bool) {
    if !folder.is_dir() {
        return;
    }
    let mut walk = Walk::default();
    walk.note(folder, File::open(folder).and_then(|opened| close(&opened)));
    walk.enter(folder, &is_ours);
    while let Some(inner) = walk.folders.pop() {
        walk.enter(&inner, &|_| true);
    }
    if let Some((path, error)) = walk.first_failure {
        tracing::warn!(
            "the access of other users cannot be taken from {}: {error}. Run `chmod -R o=` on it as its owner, or \
             mount its volume for this user alone",
            path.display()
        );
    }
}

/// Removes other users' access to an opened file or folder. Leaves folders of all users, such as `/` and `/tmp`,
/// unchanged.
pub(super) fn close(opened: &File) -> io::Result<()> {
    let found = opened.metadata()?;
    let is_root = || fs::metadata("/").is_ok_and(|root| (root.dev(), root.ino()) == (found.dev(), found.ino()));
    if !is_open(&found) || found.is_dir() && (found.mode() & STICKY != 0 || is_root()) {
        return Ok(());
    }
    opened.set_permissions(Permissions::from_mode(without_others(found.mode())))
}

fn is_open(found: &Metadata) -> bool {
    found.mode() & OTHERS != 0
}

#[derive(Default)]
struct Walk {
    /// Folders whose entries are still to be visited.
    folders: Vec<PathBuf>,
    first_failure: Option<(PathBuf, io::Error)>,
}

impl Walk {
    fn enter(&mut self, folder: &Path, is_ours: &dyn Fn(&str) -> bool) {
        let entries = match fs::read_dir(folder) {
            Ok(entries) => entries,
            Err(error) => return self.note(folder, Err(error)),
        };
        let names = entries.flatten().filter_map(|entry| entry.file_name().into_string().ok());
        for name in names.filter(|name| !is_foreign(name) && is_ours(name)).take(ENTRIES_MAX) {
            self.visit(&folder.join(name));
        }
    }

    fn visit(&mut self, path: &Path) {
        let is_due = |found: &Metadata| is_open(found) && (found.is_dir() || found.is_file());
        let Some(found) = fs::symlink_metadata(path).ok().filter(is_due) else { return };
        // Follow no link and do not block: a symbolic link or a pipe may have replaced the entry since it was examined.
        let opened = OpenOptions::new().read(true).custom_flags(O_NOFOLLOW | O_NONBLOCK).open(path);
        if opened.is_ok() && found.is_dir() {
            self.folders.push(path.to_owned());
        }
        self.note(path, opened.and_then(|opened| close(&opened)));
    }

    fn note(&mut self, path: &Path, outcome: io::Result<()>) {
        if let Some(error) = outcome.err().filter(|error| error.kind() != ErrorKind::NotFound) {
            self.first_failure.get_or_insert_with(|| (path.to_owned(), error));
        }
    }
}

/// The most entries of one folder whose modes are tightened. An archive of blocks has a file for each block, and the
/// folder's own mode protects the remaining entries.
const ENTRIES_MAX: usize = 10_000;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::disk::DirDisk;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().mode() & 0o7777
    }

    /// Makes files with mode 0664, in folders with mode 0775.
    fn open_files(root: &Path, files: &[&str]) {
        for file in files.iter().map(|name| root.join(name)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(&file, "").unwrap();
            for path in file.ancestors().take_while(|path| *path != root) {
                fs::set_permissions(path, Permissions::from_mode(if path == file { 0o664 } else { 0o775 })).unwrap();
            }
        }
    }

    #[test]
    fn only_our_entries_are_tightened_and_no_link_is_followed() {
        let machine = tempfile::tempdir().unwrap();
        let at = |name: &str| machine.path().join(name);
        open_files(machine.path(), &["data/ledger/ch/blocks", "data/ledger/.snapshot/old", "data/notes", "other/file"]);
        symlink(at("other"), at("data/ledger/folder")).unwrap();
        symlink(at("other/file"), at("data/ledger/file")).unwrap();
        symlink(at("other"), at("data/groups")).unwrap();
        tighten(&at("data"), |name| name != "notes");
        let modes = |names: [&str; 4]| names.map(|name| mode(&at(name)));
        assert_eq!(
            modes(["data", "data/ledger", "data/ledger/ch", "data/ledger/ch/blocks"]),
            [0o770, 0o770, 0o770, 0o660]
        );
        assert_eq!(modes(["data/notes", "data/ledger/.snapshot", "other", "other/file"]), [0o664, 0o775, 0o775, 0o664]);
    }

    #[test]
    fn a_closed_folder_is_not_walked_again() {
        let data = tempfile::tempdir().unwrap();
        let block = data.path().join("archive/1.block");
        open_files(data.path(), &["archive/1.block"]);
        tighten(data.path(), |_| true);
        fs::set_permissions(&block, Permissions::from_mode(0o664)).unwrap();
        tighten(data.path(), |_| true);
        assert_eq!((mode(&data.path().join("archive")), mode(&block)), (0o770, 0o664));
    }

    #[test]
    fn a_folder_of_all_users_stays_open_and_our_entries_in_it_do_not() {
        let machine = tempfile::tempdir().unwrap();
        let shared = machine.path().join("tmp");
        open_files(machine.path(), &["tmp/ledger/blocks"]);
        fs::set_permissions(&shared, Permissions::from_mode(0o1777)).unwrap();
        tighten(&shared, |_| true);
        assert_eq!((mode(&shared), mode(&shared.join("ledger"))), (0o1777, 0o770));
    }

    #[test]
    fn a_ledger_behind_a_link_is_closed_when_it_is_opened() {
        let machine = tempfile::tempdir().unwrap();
        open_files(machine.path(), &["disk/ch/blocks"]);
        symlink(machine.path().join("disk"), machine.path().join("ledger")).unwrap();
        DirDisk::open(machine.path().join("ledger/ch")).unwrap();
        assert_eq!(mode(&machine.path().join("disk/ch")), 0o770);
    }
}
