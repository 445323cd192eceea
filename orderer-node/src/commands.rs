//! The commands of operators. [`Command`] lists those that `orderer` sends to a running process, on its status socket.

pub mod hand_over;
pub(crate) mod level;
pub mod migration;
pub mod procedures;
pub mod prune;
pub mod recover;
pub(crate) mod recovery;
pub(crate) mod renew;
pub mod settings;
mod stopped;
pub mod verify;
pub(crate) mod waiting;

use std::fmt::Write as _;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use fabric_proto::ChannelId;
use frontend_shim::status::{fetch, order};
use replica_host::log::printable::{in_json, in_lines};

use crate::ledgers::pruning::Disposal;
use crate::status;
pub use crate::status::socket::status_socket;
use crate::status::socket::{ShortPath, Socket};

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
        /// Consent to this level and those below, in all groups. That cannot be undone, and a release that lacks the level cannot run the group afterwards.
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
    /// Move the old blocks of a channel from the ledger of a running node to an archive. Its config blocks stay.
    Prune {
        /// The channel's name.
        #[arg(long)]
        channel: ChannelId,
        /// The first block to keep.
        #[arg(long, value_name = "NUMBER")]
        below: u64,
        /// The folder of the archive, which `channel verify` and a return to Fabric's orderer read. By default `archive/<CHANNEL>` in the data folder.
        #[arg(long, value_name = "DIR")]
        archive: Option<PathBuf>,
        /// Write no archive. The node refuses unless another orderer has the blocks.
        #[arg(long, conflicts_with = "archive")]
        discard: bool,
        /// With --discard: delete the blocks even if no other orderer has them.
        #[arg(long, requires = "discard", conflicts_with = "archive")]
        last_copy: bool,
        /// Where the node listens.
        #[command(flatten)]
        socket: Socket,
    },
    /// Delete the blocks that a running node has set aside, as it does when a channel is removed.
    Discard {
        /// The channel's name.
        #[arg(long)]
        channel: ChannelId,
        /// Where the node listens.
        #[command(flatten)]
        socket: Socket,
    },
    /// Remove a channel from a former consenter although the others may need it to order acknowledged envelopes.
    ForceRemove {
        /// The channel's name.
        #[arg(long)]
        channel: ChannelId,
        /// Where the node listens.
        #[command(flatten)]
        socket: Socket,
    },
}

impl Command {
    /// Runs the command and prints its output, also if it fails. `own_socket` gives the status socket if no flag names
    /// one.
    ///
    /// # Errors
    /// The node cannot be reached, or refuses.
    pub fn print(self, own_socket: fn() -> anyhow::Result<PathBuf>) -> anyhow::Result<()> {
        let socket = self.socket().socket.clone().map_or_else(own_socket, Ok)?;
        let (runtime, mut report) =
            (tokio::runtime::Builder::new_current_thread().enable_all().build()?, String::new());
        let ended = runtime.block_on(self.run(ShortPath::to(&socket).path(), &mut report));
        // Ignore a write error: a reader such as `head` may have closed the pipe.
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
            Self::Prune { channel, below, archive, discard, last_copy, .. } => {
                let disposal = match (discard, last_copy) {
                    (true, true) => Disposal::DiscardLastCopy,
                    (true, false) => Disposal::Discard,
                    // Send an absolute path, because the node has another working directory.
                    (false, _) => Disposal::Archive(archive.map(std::path::absolute).transpose()?),
                };
                command(socket, &prune::route(&channel, below, &disposal)?).await?
            }
            Self::Discard { channel, .. } => command(socket, &format!("/discard/{channel}")).await?,
            Self::ForceRemove { channel, .. } => command(socket, &format!("/force-remove/{channel}")).await?,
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
            | Self::Prune { socket, .. }
            | Self::Discard { socket, .. }
            | Self::ForceRemove { socket, .. } => socket,
        }
    }
}

async fn command(socket: &Path, route: &str) -> anyhow::Result<String> {
    Ok(order(socket, route).await?.map_err(anyhow::Error::msg)? + "\n")
}
