//! The `[ordering]` section of the TOML form.

use std::time::Duration;

use replica_host::settings::{FaultModel, WrittenSettings};
use serde::Deserialize;

use crate::config::common::Ordering;

/// What was written; what is not there keeps its default.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WrittenOrdering {
    request_timeout_ms: Option<u64>,
    request_timeout_max_ms: Option<u64>,
    decision_time_ms: Option<u64>,
    checkpoint_interval: Option<u64>,
    batch_requests_max: Option<usize>,
    level: Option<u16>,
    rest_time_ms: Option<u64>,
    ledger_mib_max: Option<u32>,
    scrub_mib_per_second: Option<u32>,
    #[serde(default)]
    serve_followed: bool,
    #[serde(default)]
    take_over_without: Vec<String>,
    fault_model: Option<FaultModel>,
    delta: Option<usize>,
    heavy: Option<Vec<u32>>,
    leaders: Option<Vec<u32>>,
    window: Option<u64>,
    tentative: Option<bool>,
}

impl From<WrittenOrdering> for Ordering {
    fn from(written: WrittenOrdering) -> Self {
        let WrittenOrdering { fault_model, delta, heavy, leaders, window, tentative, .. } = written;
        Self {
            request_timeout: written.request_timeout_ms.map(Duration::from_millis),
            request_timeout_max: written.request_timeout_max_ms.map(Duration::from_millis),
            decision_time: written.decision_time_ms.map(Duration::from_millis),
            checkpoint_interval: written.checkpoint_interval,
            batch_requests_max: written.batch_requests_max,
            level: written.level,
            rest_time: written.rest_time_ms.map(Duration::from_millis),
            ledger_mib_max: written.ledger_mib_max,
            scrub_mib_per_second: written.scrub_mib_per_second,
            serve_followed: written.serve_followed,
            take_over_without: written.take_over_without,
            group: WrittenSettings { fault_model, delta, heavy, leaders, window, tentative },
        }
    }
}
