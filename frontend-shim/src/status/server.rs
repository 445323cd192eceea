//! The HTTP server of the status socket.
//!
//! `/status` returns the report as JSON. `/healthz` returns 200, or 503 with the reasons
//! (fabric-channel/CONTRACT.md#operations-endpoint). The socket is for the machine's operator: only the permissions of
//! its path protect it.

use std::io;
use std::sync::Arc;

use axum::extract::connect_info::Connected;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::StatusCode;
use axum::middleware::map_request;
use axum::response::IntoResponse;
use axum::routing::get;
use axum::serve::IncomingStream;
use axum::{Json, Router};
use futures::future::BoxFuture;
use tokio::net::UnixListener;

use crate::audit::{Caller, PeerUser};
use crate::status::report::StatusReport;
use crate::status::reporter::{NoReport, Reporter};

/// A function that builds a fresh status report. The server calls it for every request.
pub type MakeReport = Arc<dyn Fn() -> StatusReport + Send + Sync>;

/// Answers status requests on `listener` until it fails. Ends when its task is dropped.
pub async fn serve(listener: UnixListener, report: MakeReport) -> io::Result<()> {
    serve_with(listener, report, Router::new()).await
}

/// Answers status requests on `listener`, and serves the routes `others` too.
pub async fn serve_with(listener: UnixListener, report: MakeReport, others: Router) -> io::Result<()> {
    serve_boxed(listener, report, others).await
}

/// Runs the server. The future is boxed, or each calling crate would compile the HTTP server again.
fn serve_boxed(listener: UnixListener, report: MakeReport, others: Router) -> BoxFuture<'static, io::Result<()>> {
    let router = Router::new()
        .route("/status", get(on_status))
        .route("/healthz", get(on_healthz))
        .with_state(Reporter::new(report));
    let router = router.merge(others).layer(map_request(name_peer));
    Box::pin(axum::serve(listener, router.into_make_service_with_connect_info::<Peer>()).into_future())
}

#[derive(Clone)]
struct Peer(Caller, PeerUser);

impl Connected<IncomingStream<'_, UnixListener>> for Peer {
    fn connect_info(stream: IncomingStream<'_, UnixListener>) -> Self {
        let user = PeerUser::of(stream.io());
        Self(Caller::connect_info(stream), user)
    }
}

async fn name_peer(ConnectInfo(Peer(caller, user)): ConnectInfo<Peer>, mut request: Request) -> Request {
    request.extensions_mut().insert(ConnectInfo(caller));
    request.extensions_mut().insert(user);
    request
}

async fn on_status(State(reporter): State<Reporter<StatusReport>>) -> Result<Json<StatusReport>, NoReport> {
    reporter.report().await.map(Json)
}

async fn on_healthz(State(reporter): State<Reporter<StatusReport>>) -> impl IntoResponse {
    let complaints = reporter.report().await.map_or_else(|error| vec![error.to_string()], |report| report.complaints);
    let code = if complaints.is_empty() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let status = if complaints.is_empty() { "OK" } else { "Service Unavailable" };
    (code, Json(serde_json::json!({ "status": status, "failed_checks": complaints })))
}
