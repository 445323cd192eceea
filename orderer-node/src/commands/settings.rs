//! The operator's command to show the shared settings and to propose others (docs/configuration.md#shared-settings).
//!
//! The node only tells what is in force: `GET /settings/CHANNEL` on the status socket answers 200 with the channel's
//! configuration, or 409 with the reason why not. The command writes the update, and administrators sign it.

mod proposal;

use std::fmt::Write as _;
use std::path::PathBuf;

use anyhow::Context as _;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Extension, Router};
use clap::Args;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use frontend_shim::channels::Channels;
use frontend_shim::channels::settings::ChannelSettings;
use frontend_shim::status::{PeerUser, fetch, query};
use replica_host::log::printable::in_one_line;

use self::proposal::{Changes, InForce};
use crate::status::socket::Socket;

/// The arguments of the command `settings`.
#[derive(Debug, Args)]
pub struct SettingsArgs {
    #[command(flatten)]
    pub(crate) socket: Socket,
    /// Only this channel.
    #[arg(long)]
    channel: Option<ChannelId>,
    /// Write the configuration update that changes the settings of --channel. What is not named keeps its value.
    #[arg(long, requires_all = ["channel", "out"])]
    propose: bool,
    /// Where to write the unsigned update.
    #[arg(long, short, value_name = "FILE", requires = "propose")]
    out: Option<PathBuf>,
    #[command(flatten)]
    changes: Changes,
}

/// Runs the command and appends its output to `report`.
///
/// # Errors
/// The node cannot be asked, or the settings would be refused. The report may hold an explanation.
pub async fn run(arguments: SettingsArgs, report: &mut String) -> anyhow::Result<()> {
    let socket = arguments.socket.socket.clone().context("name the node's status socket with --socket")?;
    arguments.run_at(&socket, report).await
}

impl SettingsArgs {
    pub(crate) async fn run_at(self, socket: &std::path::Path, report: &mut String) -> anyhow::Result<()> {
        let Self { channel, out, changes, .. } = self;
        if let (Some(channel), Some(out)) = (&channel, out) {
            let answer = query(socket, &format!("/settings/{channel}")).await;
            let answer = answer.context("--propose needs the socket of a node whose release has level 4")?;
            return changes.propose(&serde_json::from_str(&answer.map_err(anyhow::Error::msg)?)?, &out, report);
        }
        let section = fetch(socket).await?.sections.remove(ChannelSettings::SECTION);
        let mut all: Vec<ChannelSettings> = section.map(serde_json::from_value).transpose()?.unwrap_or_default();
        if let Some(channel) = channel {
            all.retain(|settings| settings.channel == channel.as_str());
            anyhow::ensure!(!all.is_empty(), not_ordered(channel.as_str()));
        }
        if all.is_empty() {
            writeln!(report, "no channel is ordered here")?;
        }
        for settings in all {
            writeln!(report, "channel {}: {}", settings.channel, settings.source())?;
            let lapsed = settings.lapsed.as_ref().map(|why| format!("note: the weights have lapsed: {why}"));
            let advice = settings.advice().map(|advice| format!("note: {advice}"));
            for line in settings.lines().into_iter().chain(lapsed).chain(advice) {
                writeln!(report, "  {}", in_one_line(line.into()))?;
            }
        }
        Ok(())
    }
}

/// Asks the node at this socket for the configuration of a channel that it orders.
pub(crate) async fn config_in_force(socket: &std::path::Path, channel: &str) -> anyhow::Result<ChannelConfig> {
    let answer = query(socket, &format!("/settings/{channel}")).await?.map_err(anyhow::Error::msg)?;
    serde_json::from_str::<InForce>(&answer)?.config()
}

/// The status socket's route by which commands read a channel's configuration.
pub(crate) fn routes(channels: Channels) -> Router {
    Router::new().route("/settings/{channel}", get(on_settings)).with_state(channels)
}

async fn on_settings(
    State(channels): State<Channels>,
    user: Option<Extension<PeerUser>>,
    Path(name): Path<String>,
) -> Result<String, (StatusCode, String)> {
    let refuse = |why: String| (StatusCode::CONFLICT, why);
    // Admit only root and the node's user. The socket may be open to monitoring, which has no right to read the
    // channel.
    if !user.is_some_and(|user| user.is_owner_or_root()) {
        return Err(refuse("only root and the user that runs the node may read a configuration".to_owned()));
    }
    let in_force = channels.find(&name).and_then(|channel| InForce::of(&channel));
    serde_json::to_string(&in_force.ok_or_else(|| refuse(not_ordered(&name)))?)
        .map_err(|error| refuse(error.to_string()))
}

fn not_ordered(channel: &str) -> String {
    format!("channel {channel} is not ordered here: ask one of its consenters")
}
