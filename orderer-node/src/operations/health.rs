//! The checks behind `/healthz`.
//!
//! An orchestrator restarts an unhealthy node, so only what a restart may cure makes it unhealthy. A restart cures
//! neither a missing quorum nor a full disk, so those only make the node [unready](super::readiness).

use frontend_shim::status::TokenReport;
use serde::Serialize;

use super::snapshot::Snapshot;

/// A failed health check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FailedCheck {
    /// The part of the node that failed.
    pub component: String,
    /// Why the check failed.
    pub reason: String,
}

/// The failed checks of `/healthz`, which are the problems that a restart may cure. Empty if the process is healthy.
#[must_use]
pub fn health(snapshot: &Snapshot) -> Vec<FailedCheck> {
    let served = snapshot.node.client_side.channels.iter().filter(|channel| channel.state == "errored");
    let errored = served.map(|channel| FailedCheck {
        component: format!("channel {}", channel.id),
        reason: "its blocks can no longer be stored or collected".to_owned(),
    });
    let collectors = snapshot.node.frontends.iter().flat_map(|frontend| &frontend.channels);
    let stopped = collectors.filter_map(|channel| {
        let reason = format!("no more blocks are collected: {}", channel.stopped.as_ref()?);
        Some(FailedCheck { component: format!("channel {}", channel.channel), reason })
    });
    let hanging = snapshot.node.token.iter().filter(|token| token.hangs);
    let hanging = hanging.map(|_| FailedCheck { component: "token".to_owned(), reason: TokenReport::HANGS.to_owned() });
    errored.chain(stopped).chain(hanging).collect()
}
