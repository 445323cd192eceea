//! The file `release.toml` of a data folder, which names the newest release that has used it.
//!
//! The file also has a number, `layout`, and a release refuses a folder whose number is higher than it knows. A release
//! raises `layout` before it stores something that earlier ones must not read. Unknown keys are ignored.
//!
//! A folder has layout 2 only while an earlier release could fork a chain with it: see [`Stamp::bar_earlier_releases`].
//!
//! In the folder's other files, a wrong checksum means damage, which a node repairs. An unknown version, record or
//! command with a correct checksum means a later release, so the program stops and changes nothing. Some files carry no
//! version: those in `joined`, and `left-over`, `vote-keys` and `settings.toml`. A release that changes one of them, or
//! the size of the header of a segment file, must raise `layout`. A release that drops a format refuses it, and names
//! the last one that reads it.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use replica_host::disk::{DirDisk, Disk as _};
use serde::{Deserialize, Serialize};

use super::version::VERSION;

/// The record, in `release.toml`, of the newest release that has used a data folder.
#[derive(Debug)]
pub struct Stamp {
    dir: PathBuf,
    /// The content of `release.toml`. `None` if the file is missing or damaged. Release 0.1.0 wrote none.
    found: Option<Written>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Written {
    release: String,
    layout: u32,
}

impl Stamp {
    /// Reads `release.toml` of a data folder. Call this before anything in it is touched. The folder need not exist.
    ///
    /// # Errors
    /// The folder is for later releases only, or the file cannot be read.
    pub fn read(dir: &Path) -> io::Result<Self> {
        let file = dir.join(FILE);
        let found = match std::fs::read(&file) {
            // Treat a damaged `release.toml` as missing, so that the start can go on. Ledgers and journals carry format
            // versions of their own.
            Ok(bytes) => toml::from_slice::<Written>(&bytes).ok(),
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => None,
            Err(error) => return Err(io::Error::new(error.kind(), format!("cannot read {}: {error}", file.display()))),
        };
        let stamp = Self { dir: dir.to_owned(), found };
        if stamp.found.as_ref().is_some_and(|found| found.layout > LAYOUT_BARRED) {
            return Err(io::Error::new(ErrorKind::Unsupported, stamp.advice()));
        }
        Ok(stamp)
    }

    /// What to tell an operator when something in the folder has an unknown format.
    #[must_use]
    pub fn advice(&self) -> String {
        let writer = self.later().map_or("a later release".to_owned(), |it| format!("release {}", it.escape_debug()));
        format!("{} was written by {writer}, start that one", self.dir.display())
    }

    /// Writes this release's version into `release.toml`, unless a later release has used the folder.
    pub fn renew(&self) {
        if self.later().is_some() || self.found.as_ref().is_some_and(|found| found.release == VERSION) {
            return;
        }
        // Read `release.toml` again before writing it, because its `layout` may have changed since it was first read.
        if let Err(error) = Self::read(&self.dir).map_err(Into::into).and_then(|now| now.write(now.layout())) {
            tracing::warn!(%error, "cannot note the release in the data folder");
        }
    }

    /// Makes earlier releases refuse the data folder, by raising `layout` in `release.toml`. This is needed when the
    /// folder's chains were exported, or its groups have lost their journals. An earlier release would not notice that,
    /// and could fork a chain.
    pub fn bar_earlier_releases(dir: &Path) -> anyhow::Result<()> {
        Self::read(dir)?.set_layout(LAYOUT_BARRED)
    }

    /// Lets earlier releases use the folder again, undoing [`Self::bar_earlier_releases`].
    pub fn admit_earlier_releases(dir: &Path) -> anyhow::Result<()> {
        Self::read(dir)?.set_layout(LAYOUT)
    }

    fn layout(&self) -> u32 {
        self.found.as_ref().map_or(LAYOUT, |found| found.layout)
    }

    fn set_layout(&self, layout: u32) -> anyhow::Result<()> {
        if self.layout() == layout { Ok(()) } else { self.write(layout) }
    }

    fn write(&self, layout: u32) -> anyhow::Result<()> {
        let text = toml::to_string(&Written { release: self.later().unwrap_or(VERSION).to_owned(), layout })?;
        // Open the data folder without its exclusive lock, which the audit log holds if it is kept in this folder.
        Ok(DirDisk::open_shared(&self.dir)?.replace(FILE, "release.new", text.as_bytes())?)
    }

    fn later(&self) -> Option<&str> {
        let numbers = |it: &str| it.split(['.', '-', '+']).take(3).map(|it| it.parse::<u64>().ok()).collect::<Vec<_>>();
        self.found.as_ref().map(|found| found.release.as_str()).filter(|found| numbers(found) > numbers(VERSION))
    }
}

const FILE: &str = "release.toml";
const LAYOUT: u32 = 1;
const LAYOUT_BARRED: u32 = 2;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn it_names_the_newest_release_that_has_used_the_folder() {
        let dir = tempfile::tempdir().unwrap();
        let renewed = |text: &str| {
            std::fs::write(dir.path().join(FILE), text).unwrap();
            Stamp::read(dir.path()).unwrap().renew();
            Stamp::read(dir.path()).unwrap().found.unwrap().release
        };
        assert_eq!(renewed("release = '0.1.9'\nlayout = 1"), VERSION);
        assert_eq!(renewed("\0damage"), VERSION);
        assert_eq!(renewed("release = '0.100.0-rc.1'\nlayout = 1\nmore = true"), "0.100.0-rc.1");
    }

    #[test]
    fn earlier_releases_stay_barred_until_they_are_admitted() {
        let dir = tempfile::tempdir().unwrap();
        let read = || Stamp::read(dir.path()).unwrap();
        std::fs::write(dir.path().join(FILE), "release = '0.1.9'\nlayout = 2").unwrap();
        read().renew();
        assert_eq!(read().layout(), 2);
        Stamp::admit_earlier_releases(dir.path()).unwrap();
        assert_eq!(read().layout(), 1);
        Stamp::bar_earlier_releases(dir.path()).unwrap();
        assert_eq!(read().layout(), 2);
    }
}
