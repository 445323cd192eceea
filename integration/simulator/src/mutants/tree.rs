//! The copy of the source tree that mutants are applied to.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use anyhow::Context as _;

use super::mutant::Mutant;

/// A copy of the tree. Only what differs is written, so that cargo builds only what changed.
#[derive(Debug)]
pub struct Tree {
    root: PathBuf,
    /// Read once, so that the tree may be edited during a run of an hour.
    sources: OnceLock<Sources>,
}

type Sources = BTreeMap<PathBuf, Vec<u8>>;

impl Tree {
    /// A copy below this folder, made or brought up to date when a mutant is applied.
    #[must_use]
    pub const fn new(root: PathBuf) -> Self {
        Self { root, sources: OnceLock::new() }
    }

    /// The folder of the copy.
    #[must_use]
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Makes the tree what it is in the product, except for what this mutant changes.
    ///
    /// # Errors
    /// The mutant does not fit, or a file cannot be copied.
    pub fn reset(&self, mutant: &Mutant) -> anyhow::Result<()> {
        let sources = self.sources()?;
        let changed = mutant.apply(|path| {
            let bytes = sources.get(path).with_context(|| format!("there is no {}", path.display()))?;
            Ok(String::from_utf8(bytes.clone())?)
        })?;
        for (path, original) in sources {
            let (to, wanted) = (self.root.join(path), changed.get(path).map_or(&original[..], String::as_bytes));
            if fs::read(&to).ok().as_deref() != Some(wanted) {
                let written = to.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(&to, wanted));
                written.with_context(|| format!("cannot write {}", to.display()))?;
            }
        }
        Ok(())
    }

    fn sources(&self) -> anyhow::Result<&Sources> {
        if let Some(sources) = self.sources.get() {
            return Ok(sources);
        }
        let mut sources = Sources::new();
        read(Path::new(""), &mut sources)?;
        Ok(self.sources.get_or_init(|| sources))
    }
}

fn read(folder: &Path, sources: &mut Sources) -> anyhow::Result<()> {
    let from = workspace().join(folder);
    for entry in fs::read_dir(&from).with_context(|| format!("cannot read {}", from.display()))? {
        let entry = entry?;
        let (name, kind) = (entry.file_name(), entry.file_type()?);
        if name.to_string_lossy().starts_with('.') || name == "target" {
            continue;
        }
        // A network that ran here may have left its sockets behind.
        if kind.is_dir() {
            read(&folder.join(name), sources)?;
        } else if kind.is_file() {
            sources.insert(folder.join(name), fs::read(entry.path())?);
        }
    }
    Ok(())
}

/// The root of the source tree.
pub(super) fn workspace() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap_or(Path::new("/"))
}
