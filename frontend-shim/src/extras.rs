//! The settings that a node and a standalone frontend take beside their main ones.
//!
//! Programs build the main settings by literals, so those structs can get no new field. [`Extras`] can.

use std::io;

use crate::audit::{AuditGuard, AuditLog, AuditSettings};
use crate::traces::{ExporterGuard, TraceSettings, Tracer};

/// What a process does besides ordering. By default, nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Extras {
    /// Where it keeps an audit log.
    pub audit: Option<AuditSettings>,
    /// Where it exports traces, if anywhere.
    pub traces: TraceSettings,
    /// Whether it does without this project's own curve arithmetic. That holds for the whole process, until it ends.
    pub no_signature_tables: bool,
}

/// The running extras, as the parts of the process use them.
#[derive(Clone, Debug, Default)]
pub struct Recorders {
    pub audit: Option<AuditLog>,
    pub(crate) tracer: Option<Tracer>,
}

/// Ends the extras when it is dropped. That blocks the thread for a moment, while their last records leave.
#[derive(Debug)]
pub struct ExtrasGuard {
    _audit: Option<AuditGuard>,
    _exporter: Option<ExporterGuard>,
}

impl Extras {
    /// Takes the place of `earlier`, but turns no tables on that it has turned off.
    #[must_use]
    pub fn replacing(self, earlier: &Self) -> Self {
        Self { no_signature_tables: self.no_signature_tables || earlier.no_signature_tables, ..self }
    }

    /// Switches the tables of both curves off, if that is asked for.
    pub fn choose_arithmetic(&self) {
        if self.no_signature_tables {
            fabric_channel::switch_tables_off();
            replica_host::keys::switch_tables_off();
            tracing::info!("signature tables are off");
        }
    }

    /// Chooses the arithmetic, opens the audit log and starts the exporter of traces.
    pub fn start(&self) -> io::Result<(Recorders, ExtrasGuard)> {
        self.choose_arithmetic();
        let (audit, _audit) = self.audit.as_ref().map(AuditLog::open).transpose()?.unzip();
        let (tracer, _exporter) = Tracer::start(&self.traces)?.unzip();
        Ok((Recorders { audit, tracer }, ExtrasGuard { _audit, _exporter }))
    }
}
