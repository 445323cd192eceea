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

use arguments::{Arguments, Command};
pub use failure::{Usage, describe, exit_code};

/// Runs one command and writes its output to `report`. Errors of the writer are ignored.
///
/// # Errors
/// [`Usage`] if the arguments are invalid, anything else if the input is invalid or what is asked for is refused. The
/// report may hold an explanation in either case.
pub fn run(arguments: Arguments, report: &mut dyn std::fmt::Write) -> anyhow::Result<()> {
    match arguments.command {
        Command::Inspect(inspect) => inspect::run(&inspect, report),
        Command::Verify(verify) => verify::run(&verify, report),
        Command::Explain(explain) => explain::run(&explain, report),
        Command::Update { command } => update::run(command, report),
    }
}
