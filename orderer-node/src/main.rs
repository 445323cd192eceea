//! The `orderer-node` program.
//! It runs a node or a whole network on loopback, or shows the status of a node.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use fabric_proto::ChannelId;
use frontend_shim::process::log::plain_log;
use mimalloc::MiMalloc;
use orderer_node::node::NodeBuilder;
use orderer_node::operations::logging::names::TARGETS;
use orderer_node::operations::{prune, settings, status, version};
use orderer_node::{dev, error_text, programs, recover, verify};
use ordering_node::migration;
use replica_host::net::descriptors;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::util::SubscriberInitExt as _;

/// Keeps memory use flat in a process that runs for months.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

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
    /// Show the status of a running node or frontend.
    Status {
        /// The Unix socket on which it serves its status.
        #[arg(long)]
        socket: PathBuf,
        /// Everything, as JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show the shared settings of the channels, or propose others.
    Settings(Box<settings::SettingsArgs>),
    /// Let the node that leads give the lead to another one.
    HandOver {
        /// The consenter that is to lead, by its id.
        #[arg(long)]
        to: u32,
        /// The Unix socket on which the node that leads serves its status.
        #[arg(long)]
        socket: PathBuf,
    },
    /// Drop the old blocks of a channel from a running node. Its config blocks stay.
    Prune {
        /// The channel's name.
        #[arg(long)]
        channel: ChannelId,
        /// The first block to keep.
        #[arg(long, value_name = "NUMBER")]
        below: u64,
        /// Let the node write the blocks to this folder first, for `channel verify`. A return to Fabric's orderer needs them.
        #[arg(long, value_name = "DIR")]
        archive: Option<PathBuf>,
        /// The Unix socket on which the node serves its status.
        #[arg(long)]
        socket: PathBuf,
    },
}

fn main() -> ExitCode {
    let ended = match Arguments::parse().command {
        Command::Dev(arguments) => {
            descriptors::raise_limit();
            run(programs::dev(*arguments))
        }
        Command::Node { config } => run_node(&config),
        Command::Recover { config, arguments } => run_recover(&config, *arguments),
        Command::Verify { config, arguments } => verify::run(arguments, || {
            let config = NodeBuilder::from_toml(&config.unwrap_or_default())?.config().clone();
            Ok((config.data_dir, config.journal_dir))
        }),
        Command::Export { config, arguments } => run_export(&config, &arguments),
        Command::Status { socket, json } => run(show_status(socket, json)),
        Command::Settings(arguments) => run(settings(*arguments)),
        Command::HandOver { to, socket } => run(hand_over(to, socket)),
        Command::Prune { channel, below, archive, socket } => run(prune(channel, below, archive, socket)),
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {}", error_text::describe(&error));
            ExitCode::FAILURE
        }
    }
}

fn run_node(config: &std::path::Path) -> anyhow::Result<()> {
    let node = NodeBuilder::from_toml(config)?;
    let filter = EnvFilter::try_new(&node.config().log)?;
    plain_log(filter, TARGETS, std::io::stderr).init();
    run(node.run())
}

fn run_recover(config: &std::path::Path, arguments: recover::RecoverArgs) -> anyhow::Result<()> {
    let node = NodeBuilder::from_toml(config)?;
    recover::run(node.config().clone(), node.extras(), arguments)
}

fn run_export(config: &std::path::Path, arguments: &migration::ExportArgs) -> anyhow::Result<()> {
    let node = NodeBuilder::from_toml(config)?;
    migration::export(node.config(), node.extras(), arguments)
}

fn run(work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(work)
}

async fn settings(arguments: settings::SettingsArgs) -> anyhow::Result<()> {
    let mut report = String::new();
    let ended = settings::run(arguments, &mut report).await;
    print!("{report}");
    ended
}

async fn hand_over(to: u32, socket: PathBuf) -> anyhow::Result<()> {
    let asked = frontend_shim::process::status::order(&socket, &format!("/hand-over/{to}")).await?;
    println!("{}", asked.map_err(anyhow::Error::msg)?);
    Ok(())
}

async fn prune(channel: ChannelId, below: u64, archive: Option<PathBuf>, socket: PathBuf) -> anyhow::Result<()> {
    // The node has another working directory.
    let archive = archive.map(std::path::absolute).transpose()?;
    let not_text = || anyhow::anyhow!("--archive: the path is not UTF-8");
    let archive = archive.as_deref().map(|dir| dir.to_str().ok_or_else(not_text)).transpose()?;
    let done = frontend_shim::process::status::order(&socket, &prune::route(&channel, below, archive)).await?;
    println!("{}", done.map_err(anyhow::Error::msg)?);
    Ok(())
}

async fn show_status(socket: PathBuf, json: bool) -> anyhow::Result<()> {
    let report = frontend_shim::process::status::fetch(&socket).await?;
    match json {
        true => println!("{}", serde_json::to_string_pretty(&report)?),
        false => print!("{}", status::text(&report)),
    }
    Ok(())
}
