//! Runs `loadgen` as a child process, whose processor time is then counted separately.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde::de::DeserializeOwned;

use crate::binary;
use crate::loadgen::Report;
use crate::loadgen::result_files::read_json;
use crate::process::{POLL, Process, tail};

/// A load at work. It is killed when this is dropped.
pub(crate) struct ChildLoad {
    process: Process,
    report: PathBuf,
    deadline: Instant,
}

impl ChildLoad {
    /// Starts the `loadgen` beside this program. Its files in `folder` replace those of an earlier load of this `name`.
    pub(crate) fn start(
        name: &str,
        arguments: &[impl AsRef<OsStr>],
        folder: &Path,
        timeout: Duration,
    ) -> anyhow::Result<Self> {
        let [report, log] = ["json", "load.log"].map(|ending| folder.join(format!("{name}.{ending}")));
        for file in [&report, &log].into_iter().filter(|file| file.exists()) {
            std::fs::remove_file(file).with_context(|| format!("cannot remove {}", file.display()))?;
        }
        let mut command = Command::new(binary::beside("loadgen")?);
        command.args(arguments).arg("--json").arg(&report);
        let process = Process::start(&format!("loadgen ({name})"), &mut command, &log)?;
        Ok(Self { process, report, deadline: Instant::now() + timeout })
    }

    /// Waits until it has ended, and reads its report.
    ///
    /// # Errors
    /// It could not load, or does not end. What became of the envelopes is in the report.
    pub(crate) async fn finish(self) -> anyhow::Result<Report> {
        self.finish_as().await
    }

    /// The same, with the report read as another type.
    pub(crate) async fn finish_as<R: DeserializeOwned>(mut self) -> anyhow::Result<R> {
        while self.process.ended()?.is_none() {
            ensure!(Instant::now() < self.deadline, "{} does not end", self.process.name());
            tokio::time::sleep(POLL).await;
        }
        ensure!(self.report.exists(), "{}: {}", self.process.name(), tail(self.process.log().trim(), 3));
        read_json(&self.report, "a report of this version of loadgen")
    }
}
