//! Lets root work on a data folder as the user who owns it, so that the node can use what is written.

use std::ffi::CString;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::Context as _;
use nix::unistd::{Gid, Uid, User, getegid, geteuid, getgrouplist, getgroups, setegid, seteuid, setgroups};

use crate::commands::waiting::tell;

/// Makes a root process act as the data folder's owner until this is dropped. Holds root's effective and supplementary
/// groups, to restore them.
pub(crate) struct AsOwner(Option<(Gid, Vec<Gid>)>);

impl AsOwner {
    /// Switches to the user who owns the data folder. Does nothing unless the process is root and another user owns the
    /// folder.
    pub(crate) fn of(data_dir: &Path) -> anyhow::Result<Self> {
        let folder = std::fs::metadata(data_dir).ok().filter(|it| geteuid().is_root() && it.uid() != 0);
        let Some((user, group)) = folder.map(|it| (Uid::from_raw(it.uid()), Gid::from_raw(it.gid()))) else {
            return Ok(Self(None));
        };
        let guard = Self(Some((getegid(), getgroups()?)));
        // Take on the user's supplementary groups too, because an HSM token may admit the user only through one of
        // them.
        let named = || getgrouplist(&CString::new(User::from_uid(user).ok()??.name).ok()?, group).ok();
        let changed =
            setgroups(&named().unwrap_or_default()).and_then(|()| setegid(group)).and_then(|()| seteuid(user));
        changed.context("run this command as the user that runs the node")?;
        Ok(guard)
    }

    pub(crate) fn announced(self) -> Self {
        if self.0.is_some() {
            tell(format!("working as user {}, who owns the data folder", geteuid()));
        }
        self
    }
}

impl Drop for AsOwner {
    fn drop(&mut self) {
        if let Some((group, others)) = &self.0 {
            // Ignore a failure to become root again. Any later operation that needs root reports its own error.
            let _ = seteuid(Uid::from_raw(0)).and_then(|()| setegid(*group)).and_then(|()| setgroups(others));
        }
    }
}
