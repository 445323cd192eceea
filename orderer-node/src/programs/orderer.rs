//! The `orderer` program: this node in the place of Fabric's.
//! It has the same commands, files and variables.
//!
//! It exits with 0 when it was told to stop, with 1 when it could not start or had to end, and with 2 when its
//! arguments are wrong.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Context as _;
use clap::{Parser, Subcommand};
use replica_host::log::{output, panics};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::config::orderer_yaml;
use crate::config::orderer_yaml::{Environment, OrdererYamlError};
use crate::node::NodeBuilder;
use crate::operations::{logging, version};
use crate::runtime::block_on;
use crate::{commands, error_text, migration, procedures, recover, verify};

/// A Byzantine-fault-tolerant ordering node for Hyperledger Fabric.
#[derive(Debug, Parser)]
#[command(name = "orderer", version = version::WITH_COMMIT, about, disable_help_subcommand = true)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start the node, configured by orderer.yaml and ORDERER_* variables. The default.
    Start,
    /// Show version, commit and platform.
    Version,
    /// Show that a channel orders: send an envelope to each of its endpoints, and verify the blocks as a peer does.
    Check(Box<procedures::CheckArgs>),
    /// Bring a node that has lost its disk back into its groups.
    Restore(procedures::RestoreArgs),
    /// Bring channels back after their group has lost too many disks. The node must be stopped.
    Recover(Box<recover::RecoverArgs>),
    /// Read the ledgers, journals and checkpoints of the stopped node, and report damage. Changes nothing.
    Verify(verify::VerifyArgs),
    /// Say whether the channels of Fabric's orderer can be taken over, and copy them ahead. It may run meanwhile.
    Rehearse,
    /// Write the channels of the stopped node as a data folder for Fabric's orderer.
    Export(migration::ExportArgs),
    #[command(flatten)]
    Running(commands::Command),
}

/// Runs the command that the arguments of the process name.
pub fn main() -> ExitCode {
    panics::count();
    let command = Arguments::parse().command.unwrap_or(Command::Start);
    // A collector that reads the log in this format would drop any other line.
    let format =
        std::env::var("FABRIC_LOGGING_FORMAT").ok().filter(|it| matches!(command, Command::Start) && !it.is_empty());
    let ended = match command {
        Command::Version => {
            println!("{}", version::describe());
            Ok(())
        }
        Command::Start => start(),
        Command::Running(command) => command.print(own_socket),
        Command::Check(arguments) => {
            load().and_then(|node| procedures::check(node.config(), node.extras(), &arguments))
        }
        Command::Restore(arguments) => load().and_then(|node| procedures::restore(node.config(), &arguments)),
        Command::Rehearse => load().and_then(|node| migration::rehearse(&node)),
        Command::Export(arguments) => load().and_then(|node| migration::export(&node, &arguments)),
        Command::Verify(arguments) => verify::run(arguments, || {
            load().map(|node| (node.config().data_dir.clone(), node.config().journal_dir.clone()))
        }),
        Command::Recover(arguments) => {
            load().and_then(|node| recover::run(node.config().clone(), node.extras(), *arguments))
        }
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let line = format!("orderer: {}", error_text::describe(&error));
            let is_logged =
                format.is_some_and(|it| logging::in_format(&it, || tracing::error!(target: TARGET, "{line}")).is_ok());
            output::finish(&if is_logged { String::new() } else { line + "\n" });
            crate::exit_status::after(&error)
        }
    }
}

fn load() -> anyhow::Result<NodeBuilder> {
    Ok(NodeBuilder::from_orderer_yaml(&variables().collect::<Environment>(), &working_dir()?)?)
}

fn own_socket() -> anyhow::Result<PathBuf> {
    let loaded = orderer_yaml::load(&variables().collect::<Environment>(), &working_dir()?);
    // An operator's shell lacks the variables of the systemd unit. Any other settings may mean another node.
    let has_file_of_unit = match &loaded {
        Ok(loaded) => loaded.path.starts_with(SETTINGS_OF_UNIT) && !commands::status_socket(&loaded.config).exists(),
        Err(error) => matches!(error, OrdererYamlError::NotFound { .. }),
    };
    let names_a_place = variables().any(|(name, _)| PLACES.contains(&name.as_str()));
    if has_file_of_unit && !names_a_place && Path::new(SOCKET_OF_UNIT).exists() {
        return Ok(SOCKET_OF_UNIT.into());
    }
    Ok(commands::status_socket(&loaded.context("give this command the node's settings, or --socket")?.config))
}

fn variables() -> impl Iterator<Item = (String, String)> {
    let text = |os: std::ffi::OsString| os.to_string_lossy().into_owned();
    std::env::vars_os().map(move |(name, value)| (text(name), text(value)))
}

fn working_dir() -> anyhow::Result<PathBuf> {
    std::env::current_dir().context("there is no working directory")
}

fn start() -> anyhow::Result<()> {
    let node = load()?;
    let log = logging::start(&node.config().log, &node.config().log_format)?;
    let file = node.file().map(|file| tracing::field::display(file.display()));
    tracing::info!(target: TARGET, version = version::VERSION, commit = version::COMMIT, file, "starting");
    block_on(async {
        let asked = signal(SignalKind::user_defined1())?;
        tokio::spawn(answer_user_signals(asked));
        node.with_log(Arc::new(log)).run().await
    })
}

/// Fabric's operators request a dump with SIGUSR1. This node has none, but an unhandled signal would end it.
async fn answer_user_signals(mut asked: Signal) {
    while asked.recv().await.is_some() {
        tracing::info!(target: TARGET,
            "Received signal: {} (SIGUSR1); what this node is doing is on its status page",
            SignalKind::user_defined1().as_raw_value()
        );
    }
}

const SOCKET_OF_UNIT: &str = "/run/orderer/status.sock";
const SETTINGS_OF_UNIT: &str = "/etc/hyperledger/fabric";
const PLACES: [&str; 2] = ["ORDERER_BFT_SOCKETS_STATUS", "ORDERER_FILELEDGER_LOCATION"];

/// Operators' log filters name the program, not this module.
const TARGET: &str = "orderer";
