//! The audit log and the exporter of traces, which a node and a standalone frontend both run.

use std::io;

use crate::audit::{AuditGuard, AuditLog, AuditSettings};
use crate::traces::{ExporterGuard, TraceSettings, Tracer};

/// The handles through which the parts of a process write audit entries and traces. The default records nothing.
#[derive(Clone, Debug, Default)]
pub struct Recorders {
    pub audit: Option<AuditLog>,
    pub(crate) tracer: Option<Tracer>,
}

/// Ends the audit log and the exporter of traces when it is dropped. The drop blocks the thread briefly, while the last
/// entries are written and the last traces sent.
#[derive(Debug)]
pub struct RecordersGuard {
    _audit: Option<AuditGuard>,
    _exporter: Option<ExporterGuard>,
}

impl Recorders {
    /// Opens the audit log and starts the exporter of traces, each only if it is configured.
    pub fn start(audit: Option<&AuditSettings>, traces: &TraceSettings) -> io::Result<(Self, RecordersGuard)> {
        let (audit, _audit) = audit.map(AuditLog::open).transpose()?.unzip();
        let (tracer, _exporter) = Tracer::start(traces)?.unzip();
        Ok((Self { audit, tracer }, RecordersGuard { _audit, _exporter }))
    }
}
