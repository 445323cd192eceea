//! The commands that both programs send to a running node, on its status socket.

pub(crate) mod renew;

use std::fmt::Write as _;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Subcommand;
use fabric_proto::ChannelId;
use ordering_frontend::process::status::{fetch, order};
use replica_host::log::printable::{in_json, in_lines};

pub use crate::operations::socket::status_socket;
use crate::operations::socket::{ShortPath, Socket};
use crate::operations::{prune, settings, status};

/// A command for a running node.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show the status of a running node or frontend.
    Status {
        /// Where it listens.
        #[command(flatten)]
        socket: Socket,
        /// Everything, as JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show the shared settings of the channels, or propose others.
    Settings(Box<settings::SettingsArgs>),
    /// Show the level of each group, or consent to a higher one.
    Level {
        /// Consent to this level and those below, in all groups. That cannot be undone, and ends the rollback to earlier releases.
        #[arg(long, value_name = "LEVEL")]
        consent: Option<u16>,
        /// Where the node listens.
        #[command(flatten)]
        socket: Socket,
    },
    /// Have the node use the certificates in its files, and write the updates that name them in its channels.
    Renew(renew::RenewArgs),
    /// Let the node that leads give the lead to another one.
    HandOver {
        /// The consenter that is to lead, by its id.
        #[arg(long)]
        to: u32,
        /// Where the node that leads listens.
        #[command(flatten)]
        socket: Socket,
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
        /// Where the node listens.
        #[command(flatten)]
        socket: Socket,
    },
}

impl Command {
    /// Runs it, and prints what it has to say, also if it fails. `own_socket` is asked if no flag names one.
    ///
    /// # Errors
    /// The node cannot be reached, or refuses.
    pub fn print(self, own_socket: fn() -> anyhow::Result<PathBuf>) -> anyhow::Result<()> {
        let socket = self.socket().socket.clone().map_or_else(own_socket, Ok)?;
        let (runtime, mut report) =
            (tokio::runtime::Builder::new_current_thread().enable_all().build()?, String::new());
        let ended = runtime.block_on(self.run(ShortPath::to(&socket).path(), &mut report));
        // A reader such as `head` may have gone.
        let _ = std::io::stdout().write_all(in_lines(&report).as_bytes());
        ended
    }

    async fn run(self, socket: &Path, report: &mut String) -> anyhow::Result<()> {
        let done = match self {
            Self::Status { json: true, .. } => {
                format!("{}\n", in_json(&serde_json::to_string_pretty(&fetch(socket).await?)?))
            }
            Self::Status { .. } => status::text(&fetch(socket).await?),
            Self::Settings(arguments) => return arguments.run_at(socket, report).await,
            Self::Renew(arguments) => return arguments.run_at(socket).await,
            Self::Level { consent, .. } => {
                if let Some(level) = consent {
                    write!(report, "{}", command(socket, &format!("/level/{level}")).await?)?;
                }
                status::levels_text(&fetch(socket).await?)
            }
            Self::HandOver { to, .. } => command(socket, &format!("/hand-over/{to}")).await?,
            Self::Prune { channel, below, archive, .. } => {
                // The node has another working directory.
                let archive = archive.map(std::path::absolute).transpose()?;
                let archive = archive.as_deref().map(|dir| dir.to_str().context("--archive: the path is not UTF-8"));
                command(socket, &prune::route(&channel, below, archive.transpose()?)).await?
            }
        };
        Ok(report.write_str(&done)?)
    }

    fn socket(&self) -> &Socket {
        match self {
            Self::Settings(arguments) => &arguments.socket,
            Self::Renew(arguments) => &arguments.socket,
            Self::Status { socket, .. }
            | Self::Level { socket, .. }
            | Self::HandOver { socket, .. }
            | Self::Prune { socket, .. } => socket,
        }
    }
}

async fn command(socket: &Path, route: &str) -> anyhow::Result<String> {
    Ok(order(socket, route).await?.map_err(anyhow::Error::msg)? + "\n")
}
