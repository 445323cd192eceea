//! The operator's commands that take blocks away (docs/pruning.md, docs/channels.md#remove-a-channel).
//!
//! They arrive as `POST` on the status socket. The answer is 200 with what was done, or 409 with the reason why not.
//!
//! | route | effect |
//! |---|---|
//! | `/prune/CHANNEL/FIRST/FOLDER` | drops the blocks below FIRST, after archiving them in FOLDER, which is percent-encoded |
//! | `/prune/CHANNEL/FIRST/and/HOW` | the same, where HOW is `archive`, `discard` or `discard-last-copy` |
//! | `/discard/CHANNEL` | deletes the ledgers that were set aside |
//! | `/force-remove/CHANNEL` | removes the channel, although a group that it has left may need this node |

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
use axum::Router;
use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodRouter, post};
use fabric_proto::ChannelId;
use frontend_shim::status::PeerUser;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use tokio::time::Instant;

use crate::channels::registrar::Registrar;
use crate::error_text::describe;
use crate::ledgers::pruning::Disposal;
use crate::life_lock::deadline::Deadline;
use crate::tasks::spawn;

/// The route that asks for a pruning. A node of an earlier release, which discards unless it is given a folder, knows
/// only the route with a folder.
///
/// # Errors
/// The path of the archive is not UTF-8.
pub fn route(channel: &ChannelId, first: u64, disposal: &Disposal) -> anyhow::Result<String> {
    let last = match disposal {
        Disposal::Archive(Some(folder)) => {
            let folder = folder.to_str().context("--archive: the path is not UTF-8")?;
            utf8_percent_encode(folder, NON_ALPHANUMERIC).to_string()
        }
        Disposal::Archive(None) => "and/archive".to_owned(),
        Disposal::Discard => "and/discard".to_owned(),
        Disposal::DiscardLastCopy => "and/discard-last-copy".to_owned(),
    };
    Ok(format!("/prune/{channel}/{first}/{last}"))
}

/// The status socket's routes for `prune`, `discard` and `force-remove`.
pub(crate) fn routes(registrar: Arc<Registrar>) -> Router {
    let by_owner = |action: &'static str, route: MethodRouter<Arc<Registrar>>| {
        route.route_layer(from_fn_with_state(action, admit_owner))
    };
    Router::new()
        .route("/prune/{channel}/{first}/{archive}", by_owner("prune", post(on_prune)))
        .route("/prune/{channel}/{first}/and/{how}", by_owner("prune", post(on_prune)))
        .route("/discard/{channel}", by_owner("discard blocks", post(on_discard)))
        .route("/force-remove/{channel}", by_owner("remove a channel", post(on_force_remove)))
        .with_state(registrar)
}

/// Lets only root and the node's user through. The status socket may be open to monitoring, which must make no lasting
/// change and write no files as the node's user.
pub(crate) async fn admit_owner(State(action): State<&'static str>, request: Request, next: Next) -> Response {
    if request.extensions().get::<PeerUser>().is_some_and(|user| user.is_owner_or_root()) {
        return next.run(request).await;
    }
    (StatusCode::CONFLICT, format!("only root and the user that runs the node may {action}")).into_response()
}

#[derive(Deserialize)]
struct PruneRequest {
    channel: String,
    first: u64,
    archive: Option<String>,
    how: Option<How>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
enum How {
    Archive,
    Discard,
    DiscardLastCopy,
}

async fn on_prune(
    State(registrar): State<Arc<Registrar>>,
    Path(prune_request): Path<PruneRequest>,
) -> (StatusCode, String) {
    let PruneRequest { channel, first, archive, how } = prune_request;
    let disposal = match how {
        None | Some(How::Archive) => Disposal::Archive(archive.map(PathBuf::from)),
        Some(How::Discard) => Disposal::Discard,
        Some(How::DiscardLastCopy) => Disposal::DiscardLastCopy,
    };
    answer(async move {
        let channel = ChannelId::new(&channel)?;
        let pruned = registrar.prune(channel.clone(), first, disposal).await;
        pruned.inspect_err(|error| tracing::info!(%channel, error = describe(error), "the ledger is not pruned"))
    })
    .await
}

async fn on_discard(State(registrar): State<Arc<Registrar>>, Path(channel): Path<String>) -> (StatusCode, String) {
    answer(async move { registrar.ledgers().discard(ChannelId::new(&channel)?).await }).await
}

async fn on_force_remove(State(registrar): State<Arc<Registrar>>, Path(channel): Path<String>) -> (StatusCode, String) {
    answer(async move {
        let channel = ChannelId::new(&channel)?;
        registrar.force_removal(&channel, Deadline::AfterRequestAt(Instant::now())).await?;
        Ok(format!("channel {channel} is removed, and its blocks are set aside"))
    })
    .await
}

/// The work runs in a task, so that it is finished and logged even if the operator hangs up.
async fn answer(work: impl Future<Output = anyhow::Result<String>> + Send + 'static) -> (StatusCode, String) {
    match spawn(work).await.unwrap_or_else(|error| Err(error.into())) {
        Ok(done) => (StatusCode::OK, done),
        Err(error) => (StatusCode::CONFLICT, describe(&error)),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use axum::Extension;
    use axum::extract::ConnectInfo;
    use frontend_shim::audit::Caller;
    use frontend_shim::status::{order, serve_with};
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
