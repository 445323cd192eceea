//! Runs one of Fabric's programs to its end.

use std::process::Command;

use anyhow::{Context as _, ensure};

/// Runs a program to its end.
pub(super) fn run(command: &mut Command) -> anyhow::Result<()> {
    output_of(command).map(drop)
}

/// Runs a program to its end; what it prints.
pub(super) fn output_of(command: &mut Command) -> anyhow::Result<Vec<u8>> {
    let output = command.output().with_context(|| format!("cannot run {command:?}"))?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(output.stdout)
}
