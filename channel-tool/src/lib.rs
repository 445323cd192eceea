//! The command `channel`: offline administration of a channel's configuration.
//!
//! ```text
//! inspect   block, envelope, configuration, update  -> text or JSON
//! verify    blocks + genesis block                  -> the first fault, or the tip
//!           evidence + config block                 -> the consenter that has voted twice
//! explain   configuration + update                  -> the changes, the present and the missing signatures
//! update    configuration + an edit                 -> an unsigned update; sign and wrap make it ready to send
//! ```
//!
//! The rules are those of [`fabric_channel`]; this crate reads files, applies those rules and reports the results. JSON
//! has the shape of Fabric's `configtxlator proto_decode`, so that scripts for the one work with the other.
#![forbid(unsafe_code)]

pub mod arguments;
mod artifact;
mod explain;
mod failure;
mod files;
mod inspect;
mod json;
mod msp_folder;
pub mod program;
pub mod report;
mod update;
mod verify;

use std::path::Path;

use arguments::{Arguments, Command};
use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _, Subcommand as _};
use fabric_channel::Bundle;
use fabric_channel::config_tree::ConfigTree;
pub use failure::{Usage, describe, exit_code};
use update::marks::{self, MarkCommand};

use crate::report::{display, time};

/// Runs one command and appends its output to `report`.
///
/// # Errors
/// [`Usage`] if the arguments are invalid, anything else if the input is invalid or what is asked for is refused. The
/// report may hold an explanation in either case.
pub fn run(arguments: Arguments, report: &mut String) -> anyhow::Result<()> {
    run_streaming(arguments, report)
}

/// Like [`run`], but streams the report, which therefore need not fit into memory. Errors of the writer are ignored.
pub fn run_streaming(arguments: Arguments, report: &mut dyn std::fmt::Write) -> anyhow::Result<()> {
    match arguments.command {
        Command::Inspect(inspect) => inspect::run(&inspect, report),
        Command::Verify(verify) => verify::run(&verify, report),
        Command::Explain(explain) => explain::run(&explain, report),
        Command::Update { command } => update::run(command, report),
    }
}

/// Checks and explains the update that an edit of `current` amounts to, and writes it to `out` without signatures.
///
/// # Errors
/// The edit fails or changes nothing, the update would be refused, or the file cannot be written.
pub fn write_update(
    current: &Bundle,
    out: &Path,
    report: &mut String,
    edit: impl FnOnce(&mut ConfigTree) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    crate::report::write_update(current, out, report, edit)
}

/// The whole command line. [`Arguments`] is a published interface and cannot grow, so later subcommands are added here.
#[must_use]
pub fn command_line() -> clap::Command {
    Arguments::command().mut_subcommand("update", MarkCommand::augment_subcommands)
}

/// Runs the subcommand that [`command_line`] has parsed.
///
/// # Errors
/// [`Usage`] if the arguments are invalid, anything else if the input is invalid or what is asked for is refused.
pub fn run_matched(matches: &ArgMatches, report: &mut dyn std::fmt::Write) -> anyhow::Result<()> {
    match matches
        .subcommand_matches("update")
        .filter(|it| it.subcommand_name().is_some_and(MarkCommand::has_subcommand))
    {
        Some(matches) => marks::run(&MarkCommand::from_arg_matches(matches)?, report),
        None => run_streaming(Arguments::from_arg_matches(matches)?, report),
    }
}
