//! Reports a replica's health: in the log when it changes, and over HTTP.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use prometheus::core::Collector as _;
use prometheus::{IntCounter, TextEncoder};
use replica_host::log::panics;
use replicated_service::{Node, NodeStatus};
use tokio::net::TcpListener;
use tokio::sync::watch;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

const STARTING: &str =
    "it is starting; if its tables were lost, they are first filled from the other members, so keep those running";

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
    let replica = shown.borrow().as_ref().map(NodeStatus::metrics);
    let replica = replica.filter(|_| !is_stopping(&shown)).ok_or(StatusCode::SERVICE_UNAVAILABLE)?;
    let panics = panics_metric().map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?;
    Ok([replica, panics].concat())
}

fn panics_metric() -> prometheus::Result<String> {
    let counter = IntCounter::new("steeldb_panics", "Times that this process has met a bug and gone on.")?;
    counter.inc_by(panics::so_far().unwrap_or_default().count);
    TextEncoder.encode_to_string(&counter.collect())
}

fn is_stopping(shown: &Shown) -> bool {
    shown.has_changed().is_err()
}
