//! The operator's command to prune a ledger (docs/pruning.md).
//!
//! It arrives on the Unix socket, which only the machine's operator can reach. `POST /prune/CHANNEL/FIRST` drops the
//! blocks below FIRST. A further segment names the folder of the archive, percent-encoded. The answer is 200 with what
//! was done, or 409 with the reason why not.

use std::fmt::Write as _;
use std::path::PathBuf;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::post;
use fabric_proto::ChannelId;
use serde::Deserialize;

use crate::channels::registrar::Registrar;

/// The route that asks for a pruning.
#[must_use]
pub fn route(channel: &ChannelId, first: u64, archive: Option<&str>) -> String {
    let mut route = format!("/prune/{channel}/{first}");
    if let Some(archive) = archive {
        route.push('/');
        for byte in archive.bytes() {
            // Writing to a string cannot fail.
            let _ =
                if byte.is_ascii_alphanumeric() { route.write_char(byte.into()) } else { write!(route, "%{byte:02X}") };
        }
    }
    route
}

/// What the status socket answers beside the status.
pub(crate) fn routes(registrar: Registrar) -> Router {
    Router::new()
        .route("/prune/{channel}/{first}", post(on_prune))
        .route("/prune/{channel}/{first}/{archive}", post(on_prune))
        .with_state(registrar)
}

#[derive(Deserialize)]
struct Asked {
    channel: String,
    first: u64,
    archive: Option<String>,
}

async fn on_prune(State(registrar): State<Registrar>, Path(asked): Path<Asked>) -> (StatusCode, String) {
    // In a task, so that it is finished and logged even if the operator hangs up.
    let pruning = tokio::spawn(async move {
        registrar.prune(ChannelId::new(&asked.channel)?, asked.first, asked.archive.map(PathBuf::from)).await
    });
    match pruning.await.unwrap_or_else(|error| Err(error.into())) {
        Ok(done) => (StatusCode::OK, done),
        Err(error) => (StatusCode::CONFLICT, format!("{error:#}")),
    }
}
