//! The HTTP server of the status socket.
//!
//! `/status` returns the report as JSON. `/healthz` returns 200, or 503 with the reasons
//! (docs/fabric-contract.md#operations-endpoint). The socket is for the machine's operator: only the permissions of its
//! path protect it.

use std::io;
use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use axum::routing::get;
use axum::{Json, Router};
use tokio::net::UnixListener;

use super::StatusReport;

/// Makes a fresh report; called for every request.
pub type MakeReport = Arc<dyn Fn() -> StatusReport + Send + Sync>;

/// Answers status requests on `listener` until it fails. Ends when its task is dropped.
///
/// # Errors
/// The listener has failed.
pub async fn serve(listener: UnixListener, report: MakeReport) -> io::Result<()> {
    serve_with(listener, report, Router::new()).await
}

/// Like [`serve`], with further routes of the process.
///
/// # Errors
/// The listener has failed.
pub async fn serve_with(listener: UnixListener, report: MakeReport, others: Router) -> io::Result<()> {
    let router = Router::new().route("/status", get(on_status)).route("/healthz", get(on_healthz)).with_state(report);
    axum::serve(listener, router.merge(others)).await
}

async fn on_status(State(report): State<MakeReport>) -> Json<StatusReport> {
    Json(report())
}

async fn on_healthz(State(report): State<MakeReport>) -> impl IntoResponse {
    let complaints = report().complaints;
    let code = if complaints.is_empty() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let status = if complaints.is_empty() { "OK" } else { "Service Unavailable" };
    (code, Json(serde_json::json!({ "status": status, "failed_checks": complaints })))
}
