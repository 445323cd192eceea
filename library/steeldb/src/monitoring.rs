//! Reports a replica's health: in the log when it changes, and over HTTP.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use replica_host::log::panics;
use replicated_service::{Node, NodeStatus};
use tokio::net::TcpListener;
use tokio::sync::watch;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

const STARTING: &str =
    "it is starting; if its tables were lost, they are first filled from the other members, so keep those running";

/// The text of the metric `steeldb_panics`, up to its value.
const PANICS: &str = "# HELP steeldb_panics Times that this process has met a bug and gone on.\n\
                      # TYPE steeldb_panics counter\n\
                      steeldb_panics";

/// A problem is logged only once it has lasted this many polls, which leaves out the brief ones of a start.
const POLLS_BEFORE_LOGGING: u32 = 40;

/// The newest status, once the node has started.
type Shown = watch::Receiver<Option<NodeStatus>>;

pub struct Monitor(watch::Sender<Option<NodeStatus>>);

impl Monitor {
    pub async fn bind(address: Option<SocketAddr>) -> Result<Self> {
        let (status, shown) = watch::channel(None);
        if let Some(address) = address {
            let listener = TcpListener::bind(address).await;
            let listener =
                listener.with_context(|| format!("cannot listen on {address}; choose another with --metrics"))?;
            tracing::info!("health and metrics are on {}", listener.local_addr()?);
            let routes = Router::new().route("/healthz", get(health)).route("/metrics", get(metrics)).with_state(shown);
            tokio::spawn(axum::serve(listener, routes).into_future());
        }
        Ok(Self(status))
    }

    /// Polls the node's status for ever. Once this future is dropped, the replica is shown as stopping.
    pub async fn watch(self, node: &Node) -> Infallible {
        let (mut seen, mut polls, mut told) = (None, 0_u32, None);
        loop {
            let status = node.status();
            polls = if std::mem::replace(&mut seen, status.trouble()) == seen { polls.saturating_add(1) } else { 0 };
            if seen != told && (seen.is_none() || polls >= POLLS_BEFORE_LOGGING) {
                told = seen;
                match seen {
                    Some(trouble) => tracing::warn!("this replica is not well: {trouble}"),
                    None => tracing::info!("this replica is well again"),
                }
            }
            self.0.send_replace(Some(status));
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

async fn health(State(shown): State<Shown>) -> (StatusCode, String) {
    let trouble = shown.borrow().as_ref().map_or(Some(STARTING), NodeStatus::trouble);
    match if is_stopping(&shown) { Some("it is stopping") } else { trouble } {
        None => (StatusCode::OK, "ok\n".to_owned()),
        Some(trouble) => (StatusCode::SERVICE_UNAVAILABLE, format!("{trouble}\n")),
    }
}

async fn metrics(State(shown): State<Shown>) -> Result<String, StatusCode> {
    let panics = panics::so_far().unwrap_or_default().count;
    let metrics = shown.borrow().as_ref().map(|status| format!("{}{PANICS} {panics}\n", status.metrics()));
    metrics.filter(|_| !is_stopping(&shown)).ok_or(StatusCode::SERVICE_UNAVAILABLE)
}

fn is_stopping(shown: &Shown) -> bool {
    shown.has_changed().is_err()
}
