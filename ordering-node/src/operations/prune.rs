//! The operator's command to prune a ledger (docs/pruning.md).
//!
//! It arrives on the status socket. `POST /prune/CHANNEL/FIRST` drops the blocks below FIRST. A further segment names
//! the folder of the archive, percent-encoded. The answer is 200 with what was done, or 409 with the reason why not.

use std::path::PathBuf;

use axum::Router;
use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use fabric_proto::ChannelId;
use ordering_frontend::process::status::PeerUser;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

use crate::channels::registrar::Registrar;
use crate::error_text::describe;
use crate::tasks::spawn;

/// The route that asks for a pruning.
#[must_use]
pub fn route(channel: &ChannelId, first: u64, archive: Option<&str>) -> String {
    match archive {
        Some(archive) => format!("/prune/{channel}/{first}/{}", utf8_percent_encode(archive, NON_ALPHANUMERIC)),
        None => format!("/prune/{channel}/{first}"),
    }
}

/// What the status socket answers beside the status.
pub(crate) fn routes(registrar: Registrar) -> Router {
    Router::new()
        .route("/prune/{channel}/{first}", post(on_prune))
        .route("/prune/{channel}/{first}/{archive}", post(on_prune))
        .route_layer(from_fn_with_state("prune", admit_owner))
        .with_state(registrar)
}

/// The socket may be open to monitoring, which must change nothing for good, and write no files as the node's user.
pub(crate) async fn admit_owner(State(action): State<&'static str>, request: Request, next: Next) -> Response {
    if request.extensions().get::<PeerUser>().is_some_and(|user| user.is_owner_or_root()) {
        return next.run(request).await;
    }
    (StatusCode::CONFLICT, format!("only root and the user that runs the node may {action}")).into_response()
}

#[derive(Deserialize)]
struct Asked {
    channel: String,
    first: u64,
    archive: Option<String>,
}

async fn on_prune(State(registrar): State<Registrar>, Path(asked): Path<Asked>) -> (StatusCode, String) {
    // In a task, so that it is finished and logged even if the operator hangs up.
    let pruning = spawn(async move {
        let channel = ChannelId::new(&asked.channel)?;
        let pruned = registrar.prune(channel.clone(), asked.first, asked.archive.map(PathBuf::from)).await;
        pruned.inspect_err(|error| tracing::info!(%channel, error = describe(error), "the ledger is not pruned"))
    });
    match pruning.await.unwrap_or_else(|error| Err(error.into())) {
        Ok(done) => (StatusCode::OK, done),
        Err(error) => (StatusCode::CONFLICT, describe(&error)),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::Arc;

    use axum::Extension;
    use axum::extract::ConnectInfo;
    use ordering_frontend::audit::Caller;
    use ordering_frontend::process::status::{order, serve_with};
    use tokio::net::UnixListener;

    use super::*;

    #[tokio::test]
    async fn another_user_who_may_open_the_socket_cannot_prune() {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("status.sock");
        // The audit log needs the caller.
        let guarded =
            || post(async |_: ConnectInfo<Caller>| "done").route_layer(from_fn_with_state("prune", admit_owner));
        let as_other = guarded().route_layer(Extension(PeerUser(Some(u32::MAX - 7))));
        let routes = Router::new().route("/own", guarded()).route("/other", as_other);
        spawn(serve_with(UnixListener::bind(&socket).unwrap(), Arc::new(|| unreachable!()), routes));
        assert_eq!(order(&socket, "/own").await.unwrap().unwrap(), "done");
        assert!(order(&socket, "/other").await.unwrap().unwrap_err().starts_with("only root"));
    }

    #[tokio::test]
    async fn a_command_that_a_node_lacks_ends_with_the_remedy() {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("status.sock");
        spawn(serve_with(UnixListener::bind(&socket).unwrap(), Arc::new(|| unreachable!()), Router::new()));
        let error = order(&socket, "/level/5").await.unwrap_err().to_string();
        assert!(error.contains("HTTP 404: that process lacks the command") && error.contains("upgrade"), "{error}");
    }
}
