//! The content of the status page.

use frontend_shim::status::StatusReport;
use serde::Serialize;

use super::health;
use super::health::FailedCheck;
use super::readiness::ReadinessQuery;
use super::report::{Participation, certificate_ends, participation, rfc3339};
use super::snapshot::Snapshot;
use crate::disk_space::DiskSpace;
use crate::status::{CertificateEnd, Component};

/// The HTML of the status page, which requests `status.json` every two seconds.
pub(super) const PAGE: &str = include_str!("page.html");

/// The content of `status.json`, which the status page shows.
#[derive(Serialize)]
pub(super) struct PageContent {
    time: String,
    uptime_s: u64,
    failed_checks: Vec<FailedCheck>,
    /// Does `/readyz` answer 200?
    is_ready: bool,
    /// Whether `/readyz?all` answers 200 too. If only that check fails on a node that has channels, the report's
    /// warnings say why.
    is_fully_ready: bool,
    components: Vec<Component>,
    participation: Vec<Participation>,
    certificates: Vec<CertificateEnd>,
    disk: Option<DiskSpace>,
    #[serde(flatten)]
    report: StatusReport,
}

/// Builds the content of `status.json` from a snapshot of the node.
pub(super) fn content(snapshot: Snapshot) -> PageContent {
    let (is_ready, components) = ReadinessQuery::Any.answer(&snapshot);
    PageContent {
        time: rfc3339(snapshot.time),
        uptime_s: snapshot.time.duration_since(snapshot.started).unwrap_or_default().as_secs(),
        failed_checks: health(&snapshot),
        is_ready,
        is_fully_ready: is_ready && ReadinessQuery::All.answer(&snapshot).0,
        components,
        participation: participation(&snapshot),
        certificates: certificate_ends(&snapshot),
        disk: snapshot.disk,
        report: snapshot.node.into_status_report(),
    }
}
