//! Starts the HTTP services of a node or a standalone frontend.

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use frontend_shim::api::service::{Service, Throttling, TransportLimits};
use frontend_shim::identity::local_msp::LocalMsp;
use frontend_shim::limits::{CONNECTIONS_MAX, MESSAGE_BYTES_MAX};
use mod_smart::Limits;
use replica_host::net::descriptors;
use replica_host::tls::identity::load_certificates;
use rustls_pki_types::CertificateDer;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::channels::administration::Administration;
use crate::channels::participation;
use crate::channels::registrar::Registrar;
use crate::config::{Config, GrpcLimits, HttpListener, MetricsProvider};
use crate::disk_space::Disks;
use crate::health::renewal::{Audience, Credential, WatchedCertificate};
use crate::http_server::{HttpLimits, HttpServer, HttpTls};
use crate::operations;
use crate::operations::{LogSpec, MonitoredResources, NodeObserver, Operations, Version, certificate_expiry, version};
use crate::runtime::begin_start_step;
use crate::status::NodeStatus;
use crate::tasks::spawn;

/// Warns of settings that cannot be honoured.
pub(super) fn warn_of_ignored_settings(config: &Config) {
    if config.grpc.max_recv_message_size > MESSAGE_BYTES_MAX {
        tracing::warn!(
            setting = "General.MaxRecvMsgSize",
            "no message from a client may have more than {MESSAGE_BYTES_MAX} bytes, whatever is allowed"
        );
    }
    let (wanted, possible) = (config.connections_max, descriptors::connections(config.connections_max));
    if possible < wanted && wanted != CONNECTIONS_MAX {
        tracing::warn!(
            "BFT.ConnectionsMax is {wanted}, but clients get only {possible} connections: raise the \
             limit of open files to twice the setting"
        );
    }
    if config.group_life.serves_followed && !config.embedded_frontend {
        tracing::warn!("BFT.Ordering.ServeFollowed has no effect without the embedded frontend");
    }
    if !config.listeners.is_empty() {
        tracing::warn!("BFT.Listeners has no effect at a node: only frontend-shim reads it");
    }
    match &config.tls {
        _ if config.throttling.rate == 0 => {}
        None => tracing::warn!(
            "General.Throttling has no effect: clients are told apart by their TLS certificates, and \
             General.TLS.Enabled is false"
        ),
        Some(tls) if !tls.client_auth_required => tracing::warn!(
            "General.Throttling limits only clients that choose to show a TLS certificate, and none is verified: set \
             General.TLS.ClientAuthRequired to limit all"
        ),
        Some(_) => {}
    }
}

/// Warns of very long timeouts and checkpoint intervals. Such settings show no harm until a node fails.
pub(super) fn warn_of_long_waits(limits: &Limits) {
    let leader = limits.request_timeout.max(limits.decision_time).saturating_mul(2);
    if leader > LONG_WAIT {
        tracing::warn!(
            "by BFT.Ordering.RequestTimeout and DecisionTime, this node bears with a dead leader for {} s",
            leader.as_secs()
        );
    }
    if limits.request_timeout_max > LONG_WAIT {
        tracing::warn!(
            "by BFT.Ordering.RequestTimeoutMax, this node waits {} s for an absent member after the loss of its disk",
            limits.request_timeout_max.as_secs()
        );
    }
    if limits.checkpoint_interval > fabric_channel::NamedSettings::LONGEST_INTERVAL {
        tracing::warn!(
            "by BFT.Ordering.CheckpointInterval, journals grow for {} decisions, and a restored node may wait as long \
             before it votes",
            limits.checkpoint_interval
        );
    }
}

const LONG_WAIT: Duration = Duration::from_secs(120);

/// Gives the client service its signing identity, and the configured bounds on what clients may send and receive.
pub(crate) fn configured(service: Service, config: &Config, msp: &LocalMsp) -> Service {
    let service = service.signing_with(Arc::new(msp.identity().clone())).authenticating(config.authentication);
    let GrpcLimits { max_recv_message_size, max_send_message_size, connection_timeout, keepalive, streams } =
        config.grpc;
    let service = service.with_stream_limits(streams).with_transport(TransportLimits {
        receive_bytes_max: max_recv_message_size,
        send_bytes_max: max_send_message_size,
        preface_timeout: connection_timeout,
        keepalive_interval: keepalive.server_interval,
        keepalive_timeout: keepalive.server_timeout,
    });
    match NonZeroU32::new(config.throttling.rate) {
        Some(rate) => service.throttling(Throttling { rate, inactivity_timeout: config.throttling.inactivity_timeout }),
        None => service,
    }
}

/// Starts the participation API, the operations endpoint and the sending of metrics, as far as they are configured.
/// Returns the source of the node's status snapshots.
pub(crate) async fn start(
    config: &Config,
    registrar: &Arc<Registrar>,
    status: NodeStatus,
    service: Service,
    certificates: Vec<WatchedCertificate>,
    log: Arc<dyn LogSpec>,
    shutdown: &CancellationToken,
) -> anyhow::Result<Arc<NodeObserver>> {
    let administration =
        Administration { registrar: Arc::clone(registrar), service, channels: status.channels.clone() };
    administer(config, Arc::new(administration), shutdown.clone()).await?;
    let observer = observer(config, status, certificates)?;
    operate(config, Arc::clone(&observer), registrar, log, shutdown.clone()).await?;
    Ok(observer)
}

/// Waits until the disks have enough space for the start. Meanwhile a temporary operations endpoint answers probes with
/// the reason, because an orchestrator would restart a process that does not answer.
pub(crate) async fn wait_for_room(disks: &Disks, endpoint: Option<&HttpListener>) {
    let Some(lack) = disks.lack_at_start() else { return };
    begin_start_step("waiting for disk space");
    let (reason, stop) = (watch::Sender::new(lack), CancellationToken::new());
    let stopping = stop.clone().drop_guard();
    let serving = async {
        let endpoint = endpoint?;
        let tls = endpoint.tls.as_ref().map(HttpTls::of).transpose().ok()?;
        let server = HttpServer::bind(&endpoint.address.to_string(), tls.as_ref()).await.ok()?;
        Some(server.start(operations::routes::while_waiting("disk", reason.subscribe()), HttpLimits::default(), stop))
    };
    // If the temporary endpoint cannot be served, wait without it. The real start reports the error later.
    let server = serving.await;
    disks.wait_for_room(&reason).await;
    drop(stopping);
    if let Some(server) = server {
        server.stopped().await;
    }
}

/// Serves the channel participation API, if it is configured.
async fn administer(
    config: &Config,
    administration: Arc<Administration>,
    shutdown: CancellationToken,
) -> anyhow::Result<()> {
    let Some(admin) = &config.admin else { return Ok(()) };
    let body_bytes_max = config.participation.max_request_body_size;
    let (address, tls) = (admin.address.to_string(), http_tls("admin", admin, &administration.registrar)?);
    let handle = participation::serve(&address, tls.as_ref(), body_bytes_max, administration, shutdown).await?;
    tracing::info!(address = %handle.address(), "serving the channel participation API");
    if is_open_to_network(handle.address(), tls.as_ref()) {
        tracing::warn!(address = %handle.address(), "{OPEN_ADMIN}");
    }
    Ok(())
}

fn is_open_to_network(address: SocketAddr, tls: Option<&HttpTls>) -> bool {
    tls.is_none() && !address.ip().to_canonical().is_loopback()
}

const OPEN_ADMIN: &str = "the listener for osnadmin has no TLS, so whoever reaches it can remove channels: bind it to \
                          loopback, or set Admin.TLS";

/// Builds the source of this node's status snapshots. It watches the expiry of `certificates`, and of those of the HTTP
/// listeners.
fn observer(
    config: &Config,
    status: NodeStatus,
    mut certificates: Vec<WatchedCertificate>,
) -> anyhow::Result<Arc<NodeObserver>> {
    for (name, listener) in [("operations", &config.operations), ("admin", &config.admin)] {
        let Some(tls) = listener.as_ref().and_then(|listener| listener.tls.as_ref()) else { continue };
        if let Some(certificate) = load_certificates(&tls.server.certificate)?.first() {
            certificates.push(WatchedCertificate::new(name, certificate)?);
        }
    }
    warn_of_ends(&certificates, config.certificate_expiry_warning);
    let resources = MonitoredResources {
        data_dir: config.data_dir.clone(),
        journal_dir: config.journal_dir.clone(),
        disk_free_min_bytes: MonitoredResources::DISK_FREE_MIN_BYTES,
        certificates,
    };
    Ok(Arc::new(NodeObserver::new(status, resources)))
}

/// Logs certificates that have expired or soon will. The metrics show this continuously.
fn warn_of_ends(certificates: &[WatchedCertificate], threshold: Duration) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    for WatchedCertificate { name, not_after_unix_s } in certificates {
        let left = i128::from(*not_after_unix_s) - i128::from(now.as_secs());
        if left <= 0 {
            tracing::error!(certificate = name, "a certificate of this node has ended {} hours ago", -left / 3600);
        } else if left <= i128::from(threshold.as_secs()) {
            tracing::warn!(certificate = name, "a certificate of this node ends in {} hours", left / 3600);
        }
    }
}

/// Starts the task that logs expiring certificates. Also serves the operations endpoint and sends metrics to StatsD, if
/// those are configured.
async fn operate(
    config: &Config,
    observed: Arc<NodeObserver>,
    registrar: &Registrar,
    log_spec: Arc<dyn LogSpec>,
    shutdown: CancellationToken,
) -> anyhow::Result<()> {
    let watched = Arc::clone(&observed);
    let watch = certificate_expiry::watch(move || watched.certificates(), config.certificate_expiry_warning);
    spawn(shutdown.clone().run_until_cancelled_owned(watch));
    let operations = Operations {
        observed,
        log_spec,
        version: Version { version: version::VERSION.to_owned(), commit: Some(version::COMMIT.to_owned()) },
        has_metrics: config.metrics == MetricsProvider::Prometheus,
    };
    if let MetricsProvider::Statsd(statsd) = &config.metrics {
        tracing::info!(address = %statsd.address, prefix = statsd.prefix, "sending metrics to StatsD");
        spawn(operations::push(statsd.clone(), operations.clone(), shutdown.clone()));
    }
    let Some(listener) = &config.operations else { return Ok(()) };
    let tls = http_tls("operations", listener, registrar)?;
    let handle = operations::serve(&listener.address.to_string(), tls.as_ref(), operations, shutdown).await?;
    tracing::info!(address = %handle.address(), "serving the operations endpoint");
    Ok(())
}

fn http_tls(name: &'static str, listener: &HttpListener, registrar: &Registrar) -> anyhow::Result<Option<HttpTls>> {
    let Some(files) = &listener.tls else { return Ok(None) };
    let tls = HttpTls::of(files)?;
    registrar.health().renewals.keep_current(Credential::Tls(Audience::Http(name), tls.identity.clone()));
    Ok(Some(tls))
}

pub(crate) fn authorities(files: &[PathBuf]) -> anyhow::Result<Vec<CertificateDer<'static>>> {
    let mut authorities = Vec::new();
    for file in files {
        authorities.extend(load_certificates(file)?);
    }
    Ok(authorities)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_without_tls_is_open_to_the_network_unless_it_is_on_loopback() {
        let is_open = |address: &str| is_open_to_network(address.parse().unwrap(), None);
        assert_eq!(["0.0.0.0:9443", "[::]:9443", "192.0.2.1:9443"].map(is_open), [true; 3]);
        assert_eq!(["127.0.0.1:9443", "[::1]:9443", "[::ffff:127.0.0.1]:9443"].map(is_open), [false; 3]);
    }
}
