//! Whether something is on the disk, with an error if that cannot be determined. [`Path::exists`] and similar methods
//! answer no in that case, and a caller that then goes on without the file may lose data or vote twice.

use std::ffi::OsStr;
use std::fs::{self, Metadata};
use std::io::ErrorKind;
use std::path::Path;

use super::error::DiskError;

/// The metadata of the file or folder at `path`, following symbolic links. `None` if nothing is there.
pub fn find(path: &Path) -> Result<Option<Metadata>, DiskError> {
    match fs::metadata(path) {
        Ok(found) => Ok(Some(found)),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        // The name is too long for any file to have it.
        Err(error) if error.kind() == ErrorKind::InvalidFilename => Ok(None),
        Err(source) => Err(DiskError { operation: "look for", path: path.to_owned(), source }),
    }
}

pub fn exists(path: &Path) -> Result<bool, DiskError> {
    Ok(find(path)?.is_some())
}

/// True unless the path is known not to exist. For a caller whose next step fails safely if nothing is there after all.
#[must_use]
pub fn may_exist(path: &Path) -> bool {
    exists(path).unwrap_or(true)
}

pub fn is_dir(path: &Path) -> Result<bool, DiskError> {
    Ok(find(path)?.is_some_and(|it| it.is_dir()))
}

/// Is this the name of something that a file system, a file server or an archiver keeps for itself, such as
/// `.snapshot`, `.nfs0001` or `._name`? Nothing that we read back has such a name, and it may be unreadable.
#[must_use]
pub fn is_foreign(name: impl AsRef<OsStr>) -> bool {
    let name = name.as_ref();
    name.as_encoded_bytes().starts_with(b".") || name == "lost+found"
}

/// The names in a folder. Empty if the folder does not exist.
pub fn names(folder: &Path) -> Result<Vec<String>, DiskError> {
    let list = || -> std::io::Result<Vec<String>> {
        fs::read_dir(folder)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    };
    match list() {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(Vec::new()),
        listed => listed.map_err(|source| DiskError { operation: "read", path: folder.to_owned(), source }),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn what_cannot_be_looked_for_is_not_absent() {
        let dir = tempfile::tempdir().unwrap();
        let [file, cycle, absent] = ["file", "cycle", "absent"].map(|name| dir.path().join(name));
        fs::write(&file, "").unwrap();
        std::os::unix::fs::symlink(&cycle, &cycle).unwrap();
        assert!(exists(&file).unwrap() && !is_dir(&file).unwrap() && is_dir(dir.path()).unwrap());
        assert!(
            !may_exist(&absent) && !may_exist(&file.join("below")) && !may_exist(&dir.path().join("n".repeat(256)))
        );
        assert!(exists(&cycle).unwrap_err().to_string().contains("cycle") && may_exist(&cycle));
        assert!(names(&absent).unwrap().is_empty() && names(&file).unwrap().is_empty() && names(&cycle).is_err());
    }
}
