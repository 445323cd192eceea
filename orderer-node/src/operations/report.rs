//! The report that the status socket serves to the `status` command: the node's own report, with its readiness,
//! channels, certificates and disk.

use std::sync::Arc;
use std::time::SystemTime;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::routing::get;
use frontend_shim::status;
use frontend_shim::status::{Reporter, StatusReport};
use serde::Serialize;
use tokio::net::UnixListener;

use super::readiness;
use super::readiness::ReadinessQuery;
use super::snapshot::{NodeObserver, Observed as _, Snapshot};
use crate::channel_table::info::{ChannelStatus, ConsensusRelation};
use crate::status::CertificateEnd;

/// This node's role, status and height in one channel, as the participation API reports them.
#[derive(Serialize)]
pub(super) struct Participation {
    name: String,
    #[serde(rename = "consensusRelation")]
    relation: ConsensusRelation,
    status: ChannelStatus,
    height: u64,
}

impl Snapshot {
    /// The node's report, with the sections `readiness`, `participation`, `certificates` and `disk` besides those of
    /// [`crate::status::NodeReport`].
    #[must_use]
    pub fn into_status_report(self) -> StatusReport {
        let added = [
            ("readiness", serde_json::to_value(readiness(&self))),
            ("participation", serde_json::to_value(participation(&self))),
            ("certificates", serde_json::to_value(certificate_ends(&self))),
            ("disk", serde_json::to_value(self.disk)),
        ];
        let mut report = self.node.into_status_report();
        // Leave out a section that cannot be serialised, instead of failing the whole report.
        let added = added.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value.ok()?)));
        report.sections.extend(added);
        report
    }
}

impl NodeObserver {
    /// Serves the status report, `/readyz` and the routes in `others` on the node's Unix socket, for as long as the
    /// node lives.
    pub(crate) async fn serve_status(self: Arc<Self>, socket: UnixListener, others: Router) {
        let observer = Arc::clone(&self);
        let snapshots = Reporter::new(Arc::new(move || observer.snapshot()));
        let others = others.merge(Router::new().route("/readyz", get(on_readyz)).with_state(snapshots));
        let report = move || self.snapshot().into_status_report();
        if let Err(error) = status::serve_with(socket, Arc::new(report), others).await {
            tracing::error!(%error, "the status socket failed");
        }
    }
}

/// Answers `/readyz` on the status socket, in the form that operators' commands expect: 200, or 409 with one reason on
/// each line.
async fn on_readyz(State(snapshots): State<Reporter<Snapshot>>, uri: Uri) -> (StatusCode, String) {
    let snapshot = match snapshots.report().await {
        Ok(snapshot) => snapshot,
        Err(error) => return (StatusCode::CONFLICT, format!("{error}\n")),
    };
    let (is_ready, parts) = ReadinessQuery::of(uri.query().unwrap_or_default()).answer(&snapshot);
    let reasons = parts.iter().flat_map(|part| part.reasons.iter().map(|why| format!("{}: {why}\n", part.component)));
    (if is_ready { StatusCode::OK } else { StatusCode::CONFLICT }, reasons.collect())
}

pub(super) fn participation(snapshot: &Snapshot) -> Vec<Participation> {
    let channels = snapshot.channels.iter().map(|channel| Participation {
        name: channel.id.to_string(),
        relation: channel.relation,
        status: channel.status,
        height: channel.height,
    });
    channels.collect()
}

pub(super) fn certificate_ends(snapshot: &Snapshot) -> Vec<CertificateEnd> {
    let own = snapshot.certificates.iter().map(|certificate| (certificate.name.clone(), certificate.not_after_unix_s));
    let of_consenters = snapshot.consenter_certificates.iter().map(|certificate| {
        let name = format!("{} of consenter {} in {}", certificate.kind, certificate.consenter, certificate.channel);
        (name, certificate.not_after_unix_s)
    });
    let ends = own.chain(of_consenters);
    ends.map(|(name, end)| CertificateEnd { name, seconds_left: snapshot.seconds_until(end) }).collect()
}

/// A moment as RFC 3339 writes it, in UTC.
pub(super) fn rfc3339(time: SystemTime) -> String {
    prost_types::Timestamp::from(time).to_string()
}
