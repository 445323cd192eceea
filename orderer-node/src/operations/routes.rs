//! The handlers of the operations endpoint's paths.

use std::time::SystemTime;

use axum::body::Body;
use axum::extract::State;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{Method, Request, StatusCode, Uri};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::{any, get};
use axum::{Extension, Json, Router, middleware};
use frontend_shim::status::{NoReport, Reporter};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::endpoint::Operations;
use super::health::FailedCheck;
use super::readiness::{ReadinessQuery, needs};
use super::report::rfc3339;
use super::snapshot::Snapshot;
use super::{health, metrics, page};
use crate::http_server::{read_body, require_certificate};
use crate::status::Component;

/// The routes of the operations endpoint.
pub fn router(operations: Operations) -> Router {
    let mut protected = Router::new()
        .route("/logspec", any(on_logspec))
        .route("/", get(on_page))
        .route("/status", get(on_page))
        .route("/status.json", get(on_status));
    if operations.has_metrics {
        protected = protected.route("/metrics", get(on_metrics));
    }
    Router::new()
        .route("/healthz", get(on_healthz))
        .route("/readyz", get(on_readyz))
        .route("/ok-to-stop", get(on_ok_to_stop))
        .route("/version", any(on_version))
        .merge(protected.route_layer(middleware::from_fn(require_certificate)))
        .layer(Extension(operations.reporter()))
        .with_state(operations)
}

type Snapshots = Extension<Reporter<Snapshot>>;

/// The operations endpoint of a process whose start waits for something that a restart would not bring, such as disk
/// space. `/healthz` answers 200, and every other path 503 with the `reason`.
pub(crate) fn while_waiting(component: &'static str, reason: watch::Receiver<String>) -> Router {
    let time = || rfc3339(SystemTime::now());
    let healthy =
        move || async move { uncached(Json(Health { status: "OK", time: time(), failed_checks: Vec::new() })) };
    let unready = move || {
        let part = Component { component: component.to_owned(), ready: false, reasons: vec![reason.borrow().clone()] };
        let (code, status) = verdict(false);
        std::future::ready(uncached((code, Json(Readiness { status, time: time(), components: vec![part] }))))
    };
    Router::new().route("/healthz", get(healthy)).fallback(unready)
}

#[derive(Serialize)]
struct Health {
    status: &'static str,
    time: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    failed_checks: Vec<FailedCheck>,
}

#[derive(Serialize)]
struct Readiness {
    status: &'static str,
    time: String,
    components: Vec<Component>,
}

#[derive(Serialize, Deserialize)]
struct Spec {
    #[serde(default)]
    spec: String,
}

async fn on_healthz(snapshots: Snapshots) -> Result<Response, NoReport> {
    let snapshot = snapshots.report().await?;
    let failed_checks = health(&snapshot);
    let (code, status) = verdict(failed_checks.is_empty());
    Ok(uncached((code, Json(Health { status, time: rfc3339(snapshot.time), failed_checks }))))
}

async fn on_readyz(snapshots: Snapshots, uri: Uri) -> Result<Response, NoReport> {
    let snapshot = snapshots.report().await?;
    let (is_ready, components) = ReadinessQuery::of(uri.query().unwrap_or_default()).answer(&snapshot);
    let (code, status) = verdict(is_ready);
    Ok(uncached((code, Json(Readiness { status, time: rfc3339(snapshot.time), components }))))
}

/// Answers whether this node can be stopped without halting a channel. The question has its own path, because earlier
/// releases would ignore a parameter of `/readyz` and say yes.
async fn on_ok_to_stop(snapshots: Snapshots, uri: Uri) -> Result<Response, NoReport> {
    let snapshot = snapshots.report().await?;
    let components = needs(&snapshot, uri.query().unwrap_or_default());
    let (code, status) = verdict(components.iter().all(|part| part.ready));
    Ok(uncached((code, Json(Readiness { status, time: rfc3339(snapshot.time), components }))))
}

/// Answers `/version`. As in Fabric, any method other than GET gets 400.
async fn on_version(State(operations): State<Operations>, method: Method) -> Response {
    #[derive(Serialize)]
    struct VersionAnswer {
        #[serde(rename = "CommitSHA", skip_serializing_if = "Option::is_none")]
        commit: Option<String>,
        #[serde(rename = "Version")]
        version: String,
    }
    if method != Method::GET {
        let answer = serde_json::json!({ "Error": format!("invalid request method: {method}") });
        return (StatusCode::BAD_REQUEST, Json(answer)).into_response();
    }
    let version = operations.version;
    Json(VersionAnswer { commit: version.commit, version: version.version }).into_response()
}

async fn on_logspec(State(operations): State<Operations>, request: Request<Body>) -> Response {
    match *request.method() {
        Method::GET => Json(Spec { spec: operations.log_spec.spec() }).into_response(),
        Method::PUT => match set_log_spec(&operations, request.into_body()).await {
            Ok(()) => StatusCode::NO_CONTENT.into_response(),
            Err(why) => bad(&why),
        },
        ref other => bad(&format!("invalid request method: {other}")),
    }
}

async fn set_log_spec(operations: &Operations, body: Body) -> Result<(), String> {
    let body = read_body(body, LOG_SPEC_BYTES_MAX).await.map_err(|error| error.to_string())?;
    let wanted: Spec = serde_json::from_slice(&body).map_err(|error| error.to_string())?;
    operations.log_spec.set(&wanted.spec)?;
    tracing::info!(spec = wanted.spec, "the log specification was changed");
    Ok(())
}

async fn on_metrics(snapshots: Snapshots) -> Result<Response, NoReport> {
    let text = metrics::render(&snapshots.report().await?);
    Ok(([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text).into_response())
}

async fn on_status(snapshots: Snapshots) -> Result<Response, NoReport> {
    Ok(uncached(Json(page::content(snapshots.report().await?))))
}

/// Serves the status page, which is one self-contained file. The content security policy forbids loading anything else.
async fn on_page() -> Response {
    let policy = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; connect-src 'self'";
    uncached(([("content-security-policy", policy)], Html(page::PAGE)))
}

fn verdict(is_good: bool) -> (StatusCode, &'static str) {
    match is_good {
        true => (StatusCode::OK, "OK"),
        false => (StatusCode::SERVICE_UNAVAILABLE, "Service Unavailable"),
    }
}

fn bad(why: &str) -> Response {
    (StatusCode::BAD_REQUEST, Json(serde_json::json!({ "error": why }))).into_response()
}

fn uncached(answer: impl IntoResponse) -> Response {
    ([(CACHE_CONTROL, "no-store")], answer).into_response()
}

const LOG_SPEC_BYTES_MAX: usize = 64 << 10;
