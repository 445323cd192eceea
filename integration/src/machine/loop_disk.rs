//! A small loop device on a file in memory, for injecting disk faults.
//!
//! Its file system or its backing store can fill up, and it can lose power.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, bail};
use tempfile::TempDir;

use crate::folder::temporary_folder;
use crate::process::POLL;

/// A mounted file system. It is gone with this value.
#[derive(Debug)]
pub struct LoopDisk {
    /// Removed last.
    _below: TempDir,
    medium: PathBuf,
    folder: PathBuf,
}

/// Where there is no space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Full {
    /// In the file system: writes fail at once.
    FileSystem,
    /// In the medium below it, which promised more than it has: writes succeed, and syncs fail.
    Medium,
}

impl LoopDisk {
    /// Makes one.
    ///
    /// # Errors
    /// The system does not let us: it takes an administrator, a free loop device and ext4.
    pub fn make() -> anyhow::Result<Self> {
        let below = temporary_folder()?;
        let (medium, folder) = (below.path().join("medium"), below.path().join("disk"));
        let disk = Self { _below: below, medium, folder };
        std::fs::create_dir_all(&disk.medium)?;
        std::fs::create_dir_all(&disk.folder)?;
        run("mount", &["-t", "tmpfs", "-o", &format!("size={DISK_BYTES}"), "none", text(&disk.medium)?])?;
        let image = disk.image();
        std::fs::File::create(&image)?.set_len(DISK_BYTES)?;
        // Without a journal of its own the file system goes on after its medium failed.
        run("mkfs.ext4", &["-q", "-O", "^has_journal", "-m", "0", text(&image)?])?;
        disk.mount()?;
        Ok(disk)
    }

    /// Where its files are.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Leaves no space at all.
    ///
    /// # Errors
    /// The disk fails in another way.
    pub fn fill(&self, full: Full) -> anyhow::Result<()> {
        // What is left gets too small for the size that was tried last.
        for (number, bytes) in std::iter::successors(Some(DISK_BYTES), |bytes| Some(bytes / 2)).enumerate() {
            if bytes < 4096 {
                break;
            }
            // That one does not fit is the aim.
            drop(run("fallocate", &["-l", &bytes.to_string(), text(&self.ballast(full).join(number.to_string()))?]));
        }
        Ok(())
    }

    /// Takes away what filled it.
    ///
    /// # Errors
    /// It cannot be removed.
    pub fn make_room(&self, full: Full) -> anyhow::Result<()> {
        Ok(std::fs::remove_dir_all(self.ballast(full))?)
    }

    /// What was not written is gone afterwards. Nobody may use the disk.
    ///
    /// # Errors
    /// Somebody does.
    pub(crate) async fn lose_power(&self) -> anyhow::Result<()> {
        self.unmount().await?;
        self.mount()
    }

    fn image(&self) -> PathBuf {
        self.medium.join("image")
    }

    fn ballast(&self, full: Full) -> PathBuf {
        let dir = if full == Full::FileSystem { &self.folder } else { &self.medium }.join("ballast");
        // If it cannot be made nothing fits into it, and the next step says so.
        drop(std::fs::create_dir_all(&dir));
        dir
    }

    fn mount(&self) -> anyhow::Result<()> {
        run("mount", &["-o", "loop,errors=continue", text(&self.image())?, text(&self.folder)?])
    }

    /// The last process may still be on its way out.
    async fn unmount(&self) -> anyhow::Result<()> {
        for _ in 0..100 {
            if run("umount", &[text(&self.folder)?]).is_ok() {
                return Ok(());
            }
            tokio::time::sleep(POLL).await;
        }
        run("umount", &[text(&self.folder)?])
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        for dir in [&self.folder, &self.medium] {
            drop(text(dir).and_then(|dir| run("umount", &["--lazy", dir])));
        }
    }
}

fn text(path: &Path) -> anyhow::Result<&str> {
    path.to_str().context("a path that is no text")
}

fn run(program: &str, arguments: &[&str]) -> anyhow::Result<()> {
    let output = Command::new(program).args(arguments).output().with_context(|| format!("cannot run {program}"))?;
    if !output.status.success() {
        bail!("{program} {}: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(())
}

const DISK_BYTES: u64 = 1 << 30;
