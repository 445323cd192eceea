//! Writes the file that a user names for a command's output.
//!
//! A command may be repeated, so an existing file is replaced, but only by a whole one, and never if it holds a private
//! key. The errors do not name the file.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use crate::files::credentials::holds_private_key;

/// Refuses to use a file as a command's output if it holds a private key, which nobody could make again.
///
/// # Errors
/// The file holds a private key.
pub fn check(path: &Path) -> io::Result<()> {
    // Read only regular files, because reading a pipe would wait for its writer.
    if path.is_file() && crate::files::read_at_most(path, KEY_BYTES_MAX).is_ok_and(|bytes| holds_private_key(&bytes)) {
        return Err(io::Error::other("it holds a private key; name another file"));
    }
    Ok(())
}

/// Writes a file, a pipe or a device.
///
/// # Errors
/// [`check`] refuses the file, or it cannot be written.
pub fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    use ErrorKind::{PermissionDenied, ReadOnlyFilesystem, ResourceBusy};
    check(path)?;
    let Some(file) = file_behind(path)? else { return File::options().append(true).open(path)?.write_all(bytes) };
    match replace(&file, |draft| draft.write_all(bytes)) {
        // If the file cannot be replaced by a rename, overwrite it in place. It may be writable though its folder is
        // not, or be mounted into a container by itself.
        Err(error) if matches!(error.kind(), PermissionDenied | ReadOnlyFilesystem | ResourceBusy) => {
            fs::write(&file, bytes)
        }
        result => result,
    }
}

/// Writes an output file through `fill`, so that the content need not fit into memory. `fill` may seek.
///
/// # Errors
/// As [`write()`]; or the path names no regular file.
pub fn write_with(path: &Path, fill: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    check(path)?;
    replace(&file_behind(path)?.ok_or_else(|| io::Error::other("it is no regular file; name one"))?, fill)
}

/// The regular file that `path` leads to through symbolic links, which need not exist yet. `None` for a pipe, a device,
/// or an open descriptor such as `/dev/stdout`.
fn file_behind(path: &Path) -> io::Result<Option<PathBuf>> {
    match fs::metadata(path) {
        Ok(found) if !found.is_file() => return Ok(None),
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut path = path.to_owned();
    // This loop ends, because `fs::metadata` above has already failed on a circle of symbolic links.
    while let Ok(target) = fs::read_link(&path) {
        if path.starts_with("/dev/fd") || path.starts_with("/proc") {
            return Ok(None);
        }
        path.set_file_name(target);
    }
    Ok(Some(path))
}

/// Replaces `file` atomically by a temporary file that `fill` writes. The temporary file has a fixed name, so that the
/// next attempt removes what an interrupted one has left.
fn replace(file: &Path, fill: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    let mut name = file.as_os_str().to_owned();
    name.push(".unfinished");
    drop(fs::remove_file(&name));
    let mut draft = File::create_new(&name)?;
    // Give the new file the old one's owner and mode. Failures are ignored, because not every user and file system can
    // do that.
    if let Ok(old) = fs::metadata(file) {
        #[cfg(unix)]
        {
            use std::os::unix::fs::{MetadataExt as _, fchown};
            drop(fchown(&draft, Some(old.uid()), Some(old.gid())).or_else(|_| fchown(&draft, None, Some(old.gid()))));
        }
        drop(draft.set_permissions(old.permissions()));
    }
    let written = fill(&mut draft).and_then(|()| draft.sync_all()).and_then(|()| fs::rename(&name, file));
    written.inspect_err(|_| drop(fs::remove_file(&name)))
}

/// The largest file that is searched for a private key before it is overwritten. A key with its chain of certificates
/// is far smaller.
const KEY_BYTES_MAX: u64 = 1 << 20;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_write_that_fails_halfway_leaves_the_old_file_and_nothing_else() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("out");
        write(&file, b"old").unwrap();
        write_with(&file, |draft| draft.write_all(b"half").and(Err(ErrorKind::StorageFull.into()))).unwrap_err();
        assert_eq!(fs::read(&file).unwrap(), b"old");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_message_that_quotes_a_key_is_no_key_file() {
        let folder = tempfile::tempdir().unwrap();
        let (file, key) = (
            folder.path().join("out"),
            rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_pem(),
        );
        write(&file, format!("\x08\x02\n{key}").as_bytes()).unwrap();
        write(&file, key.as_bytes()).unwrap();
        write(&file, b"other").unwrap_err();
    }
}
