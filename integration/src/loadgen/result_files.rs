//! The files in which the measuring tools keep their results.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use replica_host::files::output;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Refuses a mistyped path before the measurement whose results it is to take.
pub fn check_paths(files: &[&Option<PathBuf>]) -> anyhow::Result<()> {
    for file in files.iter().copied().flatten() {
        ensure!(!file.is_dir(), "cannot write {}: it is a folder; name a file", file.display());
        let missing = file.parent().filter(|folder| !folder.as_os_str().is_empty() && !folder.is_dir());
        ensure!(missing.is_none(), "cannot write {}: its folder does not exist; create it first", file.display());
        let checked = check_writable(file).and_then(|()| output::check(file));
        checked.with_context(|| format!("cannot write {}", file.display()))?;
    }
    Ok(())
}

pub fn write_json(value: &impl Serialize, file: &Path) -> anyhow::Result<()> {
    let text = serde_json::to_string_pretty(value).context("the figures cannot be written as JSON")?;
    write_text(&(text + "\n"), file)
}

pub fn write_text(text: &str, file: &Path) -> anyhow::Result<()> {
    let written = check_writable(file).and_then(|()| output::write(file, text.as_bytes()));
    written.with_context(|| format!("cannot write {}", file.display()))
}

/// A result that was made read-only is to be kept, but replacing it would need only a right to its folder.
fn check_writable(file: &Path) -> io::Result<()> {
    if file.is_file() { File::options().append(true).open(file).map(drop) } else { Ok(()) }
}

/// Reads a file that should be what `expected` says, as in "a report".
pub fn read_json<T: DeserializeOwned>(file: &Path, expected: &str) -> anyhow::Result<T> {
    let bytes =
        replica_host::files::read_at_most(file, BYTES_MAX).map_err(|error| anyhow::anyhow!("cannot read {error}"))?;
    let wrong = || format!("{} is not {expected}", file.display());
    serde_json::from_str(&replica_host::files::text::decode(&bytes).with_context(wrong)?).with_context(wrong)
}

/// The time line of a long load is far larger than a file of settings.
const BYTES_MAX: u64 = 4 << 30;
