//! The `orderer-node` program.
//! It runs a node or a whole network on loopback, or shows the status of a node.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Arg, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use frontend_shim::process::log::{lenient_filter, plain_log};
use replica_host::log::{output, panics};
use replica_host::net::descriptors;
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::node::NodeBuilder;
use crate::operations::logging::names::TARGETS;
use crate::operations::version;
use crate::runtime::block_on;
use crate::{commands, dev, error_text, migration, procedures, programs, recover, verify};

/// A Byzantine-fault-tolerant ordering service for Hyperledger Fabric.
#[derive(Debug, Parser)]
#[command(version = version::WITH_COMMIT, about, propagate_version = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a network of nodes on loopback, with keys and a channel of its own, and watch it.
    Dev(Box<dev::DevArgs>),
    /// Run one node.
    Node {
        /// Its configuration file; `configs/node.toml` explains one.
        #[arg(long)]
        config: PathBuf,
    },
    /// Show that a channel orders: send an envelope to each of its endpoints, and verify the blocks as a peer does.
    Check {
        /// The configuration file of one of its consenters, which runs.
        #[arg(long)]
        config: PathBuf,
        #[command(flatten)]
        arguments: Box<procedures::CheckArgs>,
    },
    /// Bring a node that has lost its disk back into its groups.
    Restore {
        /// The node's configuration file.
        #[arg(long)]
        config: PathBuf,
        #[command(flatten)]
        arguments: procedures::RestoreArgs,
    },
    /// Bring channels back after their group has lost too many disks. The node must be stopped.
    Recover {
        /// The node's configuration file.
        #[arg(long)]
        config: PathBuf,
        #[command(flatten)]
        arguments: Box<recover::RecoverArgs>,
    },
    /// Read the ledgers, journals and checkpoints of a stopped node, and report damage. Changes nothing.
    Verify {
        /// The node's configuration file, in place of DIR.
        #[arg(long, required_unless_present = "data_dir", conflicts_with = "data_dir")]
        config: Option<PathBuf>,
        #[command(flatten)]
        arguments: verify::VerifyArgs,
    },
    /// Write the channels of a stopped node as a data folder for Fabric's orderer.
    Export {
        /// The node's configuration file.
        #[arg(long)]
        config: PathBuf,
        #[command(flatten)]
        arguments: migration::ExportArgs,
    },
    #[command(flatten)]
    Running(commands::Command),
}

/// Runs the command that the arguments of the process name.
pub fn main() -> ExitCode {
    panics::count();
    // Only `orderer` knows where its settings are.
    let needs_socket = |flag: Arg| if flag.get_id() == "socket" { flag.required(true) } else { flag };
    let matches = Arguments::command().mut_subcommands(|command| command.mut_args(needs_socket)).get_matches();
    let ended = match Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()).command {
        Command::Dev(arguments) => {
            descriptors::raise_limit();
            run(programs::dev(*arguments))
        }
        Command::Node { config } => run_node(&config),
        Command::Recover { config, arguments } => {
            with_node(&config, |node| recover::run(node.config().clone(), node.extras(), *arguments))
        }
        Command::Check { config, arguments } => {
            with_node(&config, |node| procedures::check(node.config(), node.extras(), &arguments))
        }
        Command::Restore { config, arguments } => {
            with_node(&config, |node| procedures::restore(node.config(), &arguments))
        }
        Command::Verify { config, arguments } => verify::run(arguments, || {
            let config = NodeBuilder::from_toml(&config.unwrap_or_default())?.config().clone();
            Ok((config.data_dir, config.journal_dir))
        }),
        Command::Export { config, arguments } => with_node(&config, |node| migration::export(node, &arguments)),
        Command::Running(command) => command.print(|| anyhow::bail!("name the status socket with --socket")),
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            output::finish(&format!("error: {}\n", error_text::describe(&error)));
            crate::exit_status::after(&error)
        }
    }
}

fn run_node(config: &std::path::Path) -> anyhow::Result<()> {
    let node = NodeBuilder::from_toml(config)?;
    let (filter, flaw) = lenient_filter(&node.config().log);
    plain_log(filter, TARGETS, output::stderr).init();
    if let Some(flaw) = flaw {
        tracing::warn!(target: TARGET, "the setting `log` may be misspelt, so the log also has the level info: {flaw}");
    }
    block_on(node.run())
}

fn with_node(config: &std::path::Path, work: impl FnOnce(&NodeBuilder) -> anyhow::Result<()>) -> anyhow::Result<()> {
    work(&NodeBuilder::from_toml(config)?)
}

fn run(work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(work)
}

/// Operators' log filters name the program, not this module.
const TARGET: &str = "orderer_node";
