//! The operations endpoint: how an operator observes a node over HTTP.
//! It has health, readiness, log levels, version, metrics and a status page.
//!
//! Every answer comes from one [`Snapshot`], taken on request, so an unused endpoint costs nothing. `/healthz`,
//! `/readyz`, `/ok-to-stop` and `/version` need no client certificate, because probes have none; with TLS all other paths
//! do. See fabric-channel/CONTRACT.md#operations-endpoint.

pub(crate) mod certificate_expiry;
pub(crate) mod health;
mod measurements;
mod metrics;
mod page;
mod readiness;
mod report;
pub(crate) mod routes;
mod snapshot;
mod statsd;
pub mod version;

use std::sync::Arc;

use frontend_shim::status::Reporter;
use tokio_util::sync::CancellationToken;

pub use self::health::{FailedCheck, health};
pub use self::measurements::{ChannelMeasurements, GroupMeasurements, Measurements};
pub use self::metrics::render;
pub use self::readiness::{Component, readiness};
pub use self::report::CertificateEnd;
pub use self::routes::router;
pub use self::snapshot::{
    ConsenterCertificate, NodeObserver, Observed, ProcessFigures, Snapshot, Surroundings, WatchedCertificate,
};
pub use self::statsd::push;
use crate::http_server::{HttpHandle, HttpLimits, HttpServer, HttpServerError, HttpTls};
use crate::logging::LogCounts;

/// What is logged, and how to change it while the node runs. The syntax is Fabric's: `info:orderer.consensus=debug`.
pub trait LogSpec: Send + Sync + 'static {
    /// The specification in force.
    fn spec(&self) -> String;

    /// Puts another one in force.
    ///
    /// # Errors
    /// Why it cannot be; the one before stays.
    fn set(&self, spec: &str) -> Result<(), String>;

    /// How many entries were logged; zero if this log does not count them.
    fn counts(&self) -> LogCounts {
        LogCounts::default()
    }
}

impl LogSpec for crate::logging::LogControl {
    fn spec(&self) -> String {
        Self::spec(self)
    }

    fn set(&self, spec: &str) -> Result<(), String> {
        self.set_spec(spec).map_err(|error| error.to_string())
    }

    fn counts(&self) -> LogCounts {
        Self::counts(self)
    }
}

/// A specification that stays as it was when the program started.
#[derive(Clone, Debug)]
pub struct FixedLogSpec(pub String);

impl LogSpec for FixedLogSpec {
    fn spec(&self) -> String {
        self.0.clone()
    }

    fn set(&self, _: &str) -> Result<(), String> {
        Err("what this program logs is set in its configuration file".to_owned())
    }
}

/// What `/version` answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// Of this program.
    pub version: String,
    /// Of its source, if the build knew.
    pub commit: Option<String>,
}

/// What the endpoint serves.
#[derive(Clone)]
pub struct Operations {
    /// Where snapshots come from.
    pub observed: Arc<dyn Observed>,
    /// Log levels.
    pub log_spec: Arc<dyn LogSpec>,
    /// Served at `/version`.
    pub version: Version,
    /// Is `/metrics` served? `Metrics.Provider: prometheus` in `orderer.yaml`.
    pub has_metrics: bool,
}

impl Operations {
    /// Tells how the node is, with the counts of its log.
    fn reporter(&self) -> Reporter<Snapshot> {
        let Self { observed, log_spec, .. } = self.clone();
        Reporter::new(Arc::new(move || Snapshot { log: log_spec.counts(), ..observed.snapshot() }))
    }
}

/// Serves the endpoint on `Operations.ListenAddress` until `stop` is cancelled.
///
/// # Errors
/// The socket, or its certificates.
pub async fn serve(
    address: &str,
    tls: Option<&HttpTls>,
    operations: Operations,
    stop: CancellationToken,
) -> Result<HttpHandle, HttpServerError> {
    let server = HttpServer::bind(address, tls).await?;
    Ok(server.start(router(operations), HttpLimits::default(), stop))
}
