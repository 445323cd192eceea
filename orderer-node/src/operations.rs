//! The operations endpoint: how an operator observes a node over HTTP.
//! It has health, readiness, log levels, version, metrics and a status page.
//!
//! Every answer comes from one [`Snapshot`], taken on request, so an unused endpoint costs nothing. `/healthz`,
//! `/readyz`, `/ok-to-stop` and `/version` need no client certificate, because probes have none; with TLS all other
//! paths do. See fabric-channel/CONTRACT.md#operations-endpoint.

pub(crate) mod certificate_expiry;
mod endpoint;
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

use tokio_util::sync::CancellationToken;

pub use self::endpoint::{FixedLogSpec, LogSpec, Operations, Version};
pub use self::health::{FailedCheck, health};
pub use self::measurements::{ChannelMeasurements, GroupMeasurements, Measurements};
pub use self::metrics::render;
pub use self::readiness::readiness;
pub use self::routes::router;
pub(crate) use self::snapshot::NodeObserver;
pub use self::snapshot::{ConsenterCertificate, MonitoredResources, Observed, ProcessFigures, Snapshot};
pub use self::statsd::push;
use crate::http_server::{HttpHandle, HttpLimits, HttpServer, HttpServerError, HttpTls};

/// Serves the endpoint on `Operations.ListenAddress` until `stop` is cancelled.
///
/// # Errors
/// The address cannot be bound, or the TLS settings cannot be used.
pub async fn serve(
    address: &str,
    tls: Option<&HttpTls>,
    operations: Operations,
    stop: CancellationToken,
) -> Result<HttpHandle, HttpServerError> {
    let server = HttpServer::bind(address, tls).await?;
    Ok(server.start(router(operations), HttpLimits::default(), stop))
}
