//! Lets root work on a data folder as the user who owns it, so that the node can use what is written.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::Context as _;
use nix::unistd::{Gid, Uid, getegid, geteuid, setegid, seteuid};

use crate::operations::waiting::tell;

/// The process is root again when this is dropped.
pub(crate) struct AsOwner(Option<Gid>);

impl AsOwner {
    /// Changes nothing unless root runs this, and another user owns the folder.
    pub(crate) fn of(data_dir: &Path) -> anyhow::Result<Self> {
        let folder = std::fs::metadata(data_dir).ok().filter(|it| geteuid().is_root() && it.uid() != 0);
        let Some(folder) = folder else { return Ok(Self(None)) };
        tell(format!("working as user {}, who owns {}", folder.uid(), data_dir.display()));
        let guard = Self(Some(getegid()));
        let changed = setegid(Gid::from_raw(folder.gid())).and_then(|()| seteuid(Uid::from_raw(folder.uid())));
        changed.context("run this command as the user that runs the node")?;
        Ok(guard)
    }
}

impl Drop for AsOwner {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // What needs root after a failure says so itself.
            let _ = seteuid(Uid::from_raw(0)).and_then(|()| setegid(group));
        }
    }
}
