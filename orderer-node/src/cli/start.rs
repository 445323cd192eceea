//! The start and the end of the programs `orderer` and `frontend-shim`: read the settings, start the log, and report
//! the final error.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Context as _;
use replica_host::log::output;

use crate::config::{self, Config, Environment, Loaded, Notice, Program};
use crate::operations::{LogSpec, version};
use crate::{error_text, exit_status, logging};

pub(super) fn environment() -> Environment {
    let text = |os: std::ffi::OsString| os.to_string_lossy().into_owned();
    std::env::vars_os().map(|(name, value)| (text(name), text(value))).collect()
}

pub(super) fn working_dir() -> anyhow::Result<PathBuf> {
    std::env::current_dir().context("there is no working directory")
}

/// Reads the settings of a node or frontend, starts its log, and logs any notices about the settings.
pub(super) fn load_and_log(program: Program) -> anyhow::Result<(Config, Arc<dyn LogSpec>)> {
    let Loaded { path, config, notices } = config::load_for(program, &environment(), &working_dir()?)?;
    let log = logging::start(&config.log, &config.log_format)?;
    tracing::info!(version = version::VERSION, commit = version::COMMIT, file = %path.display(), "starting");
    notices.iter().for_each(Notice::log);
    Ok((config, Arc::new(log)))
}

/// Reports the program's final error, if any, and returns the exit code. A node or frontend reports the error in its
/// log format, because a log collector that reads that format would drop any other line.
pub(super) fn finish(name: &str, has_served: bool, ended: anyhow::Result<()>) -> ExitCode {
    let Err(error) = ended else { return ExitCode::SUCCESS };
    let (line, environment) = (format!("{name}: {}", error_text::describe(&error)), environment());
    let format = environment.value("FABRIC_LOGGING_FORMAT").filter(|_| has_served);
    let is_logged = format.is_some_and(|format| logging::in_format(format, || tracing::error!("{line}")).is_ok());
    output::finish(&if is_logged { String::new() } else { line + "\n" });
    exit_status::after(&error)
}
