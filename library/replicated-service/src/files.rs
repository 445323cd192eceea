//! Reads and writes a membership as a TOML file, and tells whether a folder counts as empty.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;

use replica_host::disk::presence;
use service_protocol::membership::Membership;

use crate::error::Error;

/// Reads a membership from a TOML file, in any common encoding.
///
/// # Errors
/// The file cannot be read, has an unknown key, or describes a membership that cannot work.
pub fn read_membership(path: impl AsRef<Path>) -> Result<Membership, Error> {
    let path = path.as_ref();
    let text = replica_host::files::read_text(path).map_err(Error::config)?;
    replica_host::files::toml::read(&text).map_err(|cause| Error::config(format_args!("{}: {cause}", path.display())))
}

/// Writes a membership for [`read_membership`]. The file is durable afterwards, and holds no secret.
///
/// # Errors
/// The file cannot be written.
pub fn write_membership(path: impl AsRef<Path>, membership: &Membership) -> Result<(), Error> {
    let (path, text) = (path.as_ref(), toml::to_string(membership).map_err(Error::config)?);
    let write = || {
        let mut file = File::create(path)?;
        file.write_all(text.as_bytes())?;
        // The path may be a pipe or a terminal, which cannot be synced.
        if file.metadata()?.is_file() {
            file.sync_all()?;
            match File::open(std::path::absolute(path)?.with_file_name(".")) {
                // Ignore a folder without read permission: it cannot be opened, and so cannot be synced.
                Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => {}
                folder => folder?.sync_all()?,
            }
        }
        std::io::Result::Ok(())
    };
    write().map_err(|cause| Error::config(format_args!("cannot write {}: {cause}", path.display())))
}

/// Whether the folder is missing, or holds only what file systems and file servers keep for themselves.
///
/// # Errors
/// The folder cannot be read.
pub fn is_empty_folder(folder: &Path) -> Result<bool, Error> {
    match std::fs::read_dir(folder) {
        Ok(mut entries) => Ok(entries.all(|entry| entry.is_ok_and(|it| presence::is_foreign(it.file_name())))),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(true),
        Err(cause) => Err(Error::node(format_args!("cannot read {}: {cause}", folder.display()))),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn what_a_file_server_leaves_does_not_make_a_folder_used() {
        let volume = tempfile::tempdir().unwrap();
        for name in ["lost+found", ".snapshot", ".nfs0001"] {
            File::create(volume.path().join(name)).unwrap();
        }
        assert!(is_empty_folder(volume.path()).unwrap());
        File::create(volume.path().join("lock")).unwrap();
        assert!(!is_empty_folder(volume.path()).unwrap());
    }
}
