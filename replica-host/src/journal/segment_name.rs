//! The file names of segments.

use std::io::{self, ErrorKind};
use std::path::Path;

use crate::disk::DiskError;

/// Does this folder hold a journal? Takes no lock, and reads no file.
///
/// # Errors
/// The folder cannot be listed, so it may hold a journal.
pub fn exists_in(folder: &Path) -> Result<bool, DiskError> {
    let look = || -> io::Result<bool> {
        for entry in std::fs::read_dir(folder)? {
            if entry?.file_name().to_str().and_then(parse).is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    };
    look().or_else(|source| match source.kind() {
        ErrorKind::NotFound | ErrorKind::NotADirectory => Ok(false),
        _ => Err(DiskError { operation: "look for a journal in", path: folder.to_owned(), source }),
    })
}

/// The file name of a segment.
pub(crate) fn name(number: u32) -> String {
    format!("journal-{number:06}.log")
}

/// The number of the segment with this file name, if it is one.
pub(crate) fn parse(file: &str) -> Option<u32> {
    let number = file.strip_prefix("journal-")?.strip_suffix(".log")?.parse().ok()?;
    (name(number) == file).then_some(number)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn only_a_segment_is_a_journal_and_a_folder_that_cannot_be_listed_is_not_empty() {
        let dir = tempfile::tempdir().unwrap();
        let [absent, cycle, copy] = ["absent", "cycle", "journal-000000.log.old"].map(|it| dir.path().join(it));
        std::fs::write(&copy, "").unwrap();
        std::os::unix::fs::symlink(&cycle, &cycle).unwrap();
        assert!(!exists_in(dir.path()).unwrap() && !exists_in(&absent).unwrap() && !exists_in(&copy).unwrap());
        assert_eq!(exists_in(&cycle).unwrap_err().path, cycle);
        std::fs::write(dir.path().join(name(7)), "").unwrap();
        assert!(exists_in(dir.path()).unwrap());
    }
}
