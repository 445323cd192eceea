//! The command `renew`: the node reads its certificates, and each channel gets an update that names them
//! (docs/consenters.md#renew-a-certificate).
//!
//! `POST /renew` on the status socket answers 200 with what the node uses then.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::middleware::from_fn_with_state;
use axum::routing::post;
use bytes::Bytes;
use fabric_channel::authoring::edit::{ConsenterEdit, ConsenterSelector, replace_consenter};
use fabric_channel::authoring::{SignedUpdate, UpdateDraft};
use fabric_channel::config_tree::ConfigTree;
use fabric_channel::{Certificate, ChannelConfig, Consenter};
use frontend_shim::status::order;

use crate::commands::prune::admit_owner;
use crate::commands::settings::config_in_force;
use crate::commands::waiting::{Wait, tell, tell_with_details};
use crate::error_text::describe;
use crate::health::renewal::{InUse, Renewals};
use crate::status::socket::Socket;
use crate::tasks::spawn_blocking;

/// The arguments of `orderer renew`.
#[derive(Debug, clap::Args)]
pub struct RenewArgs {
    /// The folder for the updates, one file for each channel that names an old certificate.
    #[arg(long, short, value_name = "DIR")]
    out: PathBuf,
    #[command(flatten)]
    pub(crate) socket: Socket,
}

impl RenewArgs {
    pub(crate) async fn run_at(self, socket: &Path) -> anyhow::Result<()> {
        let in_use: InUse = serde_json::from_str(&order(socket, "/renew").await?.map_err(anyhow::Error::msg)?)?;
        ensure!(in_use.held_back.is_empty(), "{}", in_use.held_back.join("\n"));
        for (what, pem) in
            [("enrolment", &in_use.identity), ("server TLS", &in_use.server_tls), ("client TLS", &in_use.client_tls)]
        {
            let until =
                prost_types::Timestamp { seconds: Certificate::from_pem(pem.as_bytes())?.not_after_unix_s(), nanos: 0 };
            tell(format!("the node uses the {what} certificate in its files, which ends at {until}"));
        }
        let (mut ordered, mut updates, mut failed) = (Vec::new(), 0, 0);
        for (channel, id) in &in_use.channels {
            let Some(id) = id else {
                if in_use.expected.contains(channel) {
                    failed += 1;
                    tell(format!(
                        "{channel}: FAILED: the node does not order it at present: see `status`, and try again"
                    ));
                } else {
                    tell(format!("{channel}: no update, because the node is none of its consenters"));
                }
                continue;
            };
            ordered.push(channel);
            let written = async { self.write_update(&config_in_force(socket, channel).await?, *id, &in_use) };
            match written.await {
                Ok(is_needed) => updates += usize::from(is_needed),
                Err(error) => {
                    failed += 1;
                    tell(format!("{channel}: FAILED: {}", describe(&error)));
                }
            }
        }
        ensure!(failed == 0, "{failed} of the updates could not be made");
        if !ordered.is_empty() {
            Wait::of(Some(SERVES_WITHIN)).until_ready(|| socket.to_owned(), &ordered).await?;
            tell("the node serves each channel that it orders");
        }
        if updates > 0 {
            tell(format!(
                "TO DO: have the updates in {} signed (`channel update sign`), and send each to its channel",
                self.out.display()
            ));
        }
        Ok(())
    }

    /// Writes the config update that names this node's current certificates. Returns whether the channel needs one.
    fn write_update(&self, config: &ChannelConfig, id: u32, in_use: &InUse) -> anyhow::Result<bool> {
        let (channel, file) = (config.channel_id(), self.out.join(format!("{}.pb", config.channel_id())));
        let us =
            config.consenters().iter().find(|it| it.id == id).context("it is changing its consenters: try again")?;
        ensure!(
            !config.awaits_bft_capability(),
            "without capability V3_0 only the very certificates in `Orderers` count: keep those until you have added it"
        );
        let edit = edit_for(us, in_use)?;
        let earlier = std::fs::read(&file).ok().and_then(|bytes| SignedUpdate::read(&bytes.into()).ok());
        if edit == ConsenterEdit::default() {
            tell(format!("{channel}: it names these certificates, so this node needs no update"));
            return Ok(false);
        }
        let apply = |tree: &mut ConfigTree| Ok(replace_consenter(tree, &ConsenterSelector::Id(id), &edit)?);
        let mut desired = config.bundle().tree().clone();
        apply(&mut desired)?;
        let needed = SignedUpdate::read(&UpdateDraft::new(config.bundle(), &desired)?.envelope())?;
        // Keep an equal update from an earlier run, because administrators may have signed it.
        if let Some(earlier) = earlier.filter(|it| it.content().config_update == needed.content().config_update) {
            let count = earlier.content().signatures.len();
            tell(format!("{channel}: {} is still its update, with {count} signatures", file.display()));
            return Ok(true);
        }
        std::fs::create_dir_all(&self.out).with_context(|| format!("cannot create {}", self.out.display()))?;
        let mut report = String::new();
        let written = channel_tool::report::write_update(config.bundle(), &file, &mut report, apply);
        tell_with_details(format_args!("{channel}:"), &report);
        written.map(|()| true)
    }
}

/// The edit that replaces each certificate of consenter `us` that differs from the one that the node uses.
fn edit_for(us: &Consenter, in_use: &InUse) -> anyhow::Result<ConsenterEdit> {
    let instead = |named: &Certificate, pem: &str| {
        let own = Certificate::from_pem(pem.as_bytes())?;
        // Compare fields and not bytes, because an MSP rewrites the signature of a certificate.
        let facts = |it: &Certificate| {
            (it.issuer_der().clone(), it.serial().to_vec(), it.spki_der().clone(), it.not_after_unix_s())
        };
        anyhow::Ok((facts(&own) != facts(named)).then(|| Bytes::from(pem.to_owned())))
    };
    Ok(ConsenterEdit {
        identity_pem: us.identity.as_ref().map(|it| instead(&it.certificate, &in_use.identity)).transpose()?.flatten(),
        client_tls_cert_pem: instead(&us.client_tls_cert, &in_use.client_tls)?,
        server_tls_cert_pem: instead(&us.server_tls_cert, &in_use.server_tls)?,
        ..ConsenterEdit::default()
    })
}

/// The status socket's route for `orderer renew`.
pub(crate) fn routes(renewals: Arc<Renewals>) -> Router {
    let only_owner = from_fn_with_state("have the certificates read", admit_owner);
    Router::new().route("/renew", post(on_renew)).route_layer(only_owner).with_state(renewals)
}

async fn on_renew(State(renewals): State<Arc<Renewals>>) -> Result<String, (StatusCode, String)> {
    let reading = spawn_blocking(move || anyhow::Ok(serde_json::to_string(&renewals.renew_now()?)?));
    reading.await.unwrap_or_else(|error| Err(error.into())).map_err(|error| (StatusCode::CONFLICT, describe(&error)))
}

const SERVES_WITHIN: Duration = Duration::from_secs(30);
