//! The checks behind `/healthz`.
//!
//! An orchestrator restarts an unhealthy node, so only what a restart may cure makes it unhealthy. A quorum that is
//! missing, or a disk that is full, does not get better by that, and makes the node [unready](super::readiness).

use frontend_shim::status::TokenReport;
use serde::Serialize;

use super::snapshot::Snapshot;

/// A failed health check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FailedCheck {
    /// The part of the node that failed.
    pub component: String,
    /// What is the matter.
    pub reason: String,
}

/// What a restart may cure; nothing if the process is well.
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
