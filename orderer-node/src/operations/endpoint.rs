//! The data sources of the operations endpoint: snapshots of the node, log levels and the version.

use std::sync::Arc;

use frontend_shim::status::Reporter;

use super::snapshot::{Observed, Snapshot};
use crate::logging::LogCounts;

/// What is logged, and how to change it while the node runs. The syntax is Fabric's: `info:orderer.consensus=debug`.
pub trait LogSpec: Send + Sync + 'static {
    /// The log levels in force.
    fn spec(&self) -> String;

    /// Replaces the log levels.
    ///
    /// # Errors
    /// Says why `spec` is refused. The previous levels then stay in force.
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

/// Log levels that can be read but not changed.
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
    /// The version of this program.
    pub version: String,
    /// The commit of the source, if the build knew it.
    pub commit: Option<String>,
}

/// What the endpoint serves.
#[derive(Clone)]
pub struct Operations {
    /// The source of the node's status snapshots.
    pub observed: Arc<dyn Observed>,
    /// The log levels, which `/logspec` reads and changes.
    pub log_spec: Arc<dyn LogSpec>,
    /// Served at `/version`.
    pub version: Version,
    /// Whether `/metrics` is served, which `Metrics.Provider: prometheus` in `orderer.yaml` asks for.
    pub has_metrics: bool,
}

impl Operations {
    /// A source of snapshots of the node, which include the counts of its log entries.
    pub(super) fn reporter(&self) -> Reporter<Snapshot> {
        let Self { observed, log_spec, .. } = self.clone();
        Reporter::new(Arc::new(move || Snapshot { log: log_spec.counts(), ..observed.snapshot() }))
    }
}
