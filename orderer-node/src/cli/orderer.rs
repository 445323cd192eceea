//! The program `orderer`, which replaces Fabric's orderer. It starts a node, and has all commands for operators.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Parser, Subcommand};
use replica_host::log::panics;
use replica_host::net::descriptors;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::start::{environment, finish, load_and_log, working_dir};
use crate::commands::{migration, procedures, recover, verify};
use crate::config::{self, Config, ConfigError, Loaded, Program, SettingsFile};
use crate::node::builder::NodeBuilder;
use crate::operations::version;
use crate::runtime::block_on;
use crate::{commands, dev};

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
    /// Start a network of nodes on loopback, with keys and a channel of its own, and watch it.
    Dev(Box<dev::DevArgs>),
    /// Print the settings that orderer.yaml and the variables result in, with the defaults and without secrets.
    Config,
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
    let serves = matches!(command, Command::Start);
    let ended = match command {
        Command::Version => {
            println!("{}", version::describe());
            Ok(())
        }
        Command::Start => start(),
        Command::Dev(arguments) => run_dev(*arguments),
        Command::Config => print_config(),
        Command::Running(command) => command.print(own_socket),
        Command::Check(arguments) => load().and_then(|config| procedures::check(&config, &arguments)),
        Command::Restore(arguments) => load().and_then(|config| procedures::restore(&config, &arguments)),
        Command::Rehearse => load().and_then(|config| migration::rehearse(&config)),
        Command::Export(arguments) => load().and_then(|config| migration::export(&config, &arguments)),
        Command::Verify(arguments) => verify::run(arguments, || {
            let config = config::load(&environment(), &working_dir()?)?.config;
            Ok((config.data_dir, config.journal_dir))
        }),
        Command::Recover(arguments) => load().and_then(|config| recover::run(config, *arguments)),
    };
    finish("orderer", serves, ended)
}

/// Loads the node's settings for an operator's command, and applies those that hold for the whole process.
fn load() -> anyhow::Result<Config> {
    let config = config::load_for(Program::Node, &environment(), &working_dir()?)?.config;
    config.apply_to_process();
    Ok(config)
}

fn run_dev(arguments: dev::DevArgs) -> anyhow::Result<()> {
    descriptors::raise_limit();
    tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(dev::run(arguments))
}

/// Prints the settings in force to standard output, and any warnings about them to standard error.
fn print_config() -> anyhow::Result<()> {
    let Loaded { path, config, notices } = config::load(&environment(), &working_dir()?)?;
    for notice in notices {
        replica_host::files::console::progress(notice.text);
    }
    let hidden = if config.token.is_some() { " General.BCCSP.PKCS11.Pin is left out." } else { "" };
    let settings = SettingsFile::of(&config).text()?;
    Ok(replica_host::files::console::print(format!(
        "# From {path:?}, the variables and the defaults.{hidden}\n{settings}"
    ))?)
}

fn own_socket() -> anyhow::Result<PathBuf> {
    let environment = environment();
    let loaded = config::load(&environment, &working_dir()?);
    // An operator's shell lacks the variables of the systemd unit, so it may compute a wrong socket path. Use the
    // unit's socket if the shell finds the unit's settings file or none. Any other settings may mean another node.
    let has_file_of_unit = match &loaded {
        Ok(loaded) => loaded.path.starts_with(SETTINGS_OF_UNIT) && !commands::status_socket(&loaded.config).exists(),
        Err(error) => matches!(error, ConfigError::NotFound { .. }),
    };
    let names_a_place = PLACES.iter().any(|name| environment.value(name).is_some());
    if has_file_of_unit && !names_a_place && Path::new(SOCKET_OF_UNIT).exists() {
        return Ok(SOCKET_OF_UNIT.into());
    }
    Ok(commands::status_socket(&loaded.context("give this command the node's settings, or --socket")?.config))
}

fn start() -> anyhow::Result<()> {
    let (config, log) = load_and_log(Program::Node)?;
    block_on(async {
        let asked = signal(SignalKind::user_defined1())?;
        tokio::spawn(answer_user_signals(asked));
        NodeBuilder::new(config).with_log(log).run().await
    })
}

/// Answers SIGUSR1 with a log line. Fabric's operators send that signal to get a goroutine dump. This node has no such
/// dump, but an unhandled signal would end it.
async fn answer_user_signals(mut asked: Signal) {
    while asked.recv().await.is_some() {
        tracing::info!(
            "Received signal: {} (SIGUSR1); what this node is doing is on its status page",
            SignalKind::user_defined1().as_raw_value()
        );
    }
}

const SOCKET_OF_UNIT: &str = "/run/orderer/status.sock";
const SETTINGS_OF_UNIT: &str = "/etc/hyperledger/fabric";
const PLACES: [&str; 2] = ["ORDERER_BFT_SOCKETS_STATUS", "ORDERER_FILELEDGER_LOCATION"];
