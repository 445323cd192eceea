//! The switch that pauses admission while the disk is nearly full, so that accepted work can finish.

use std::sync::Arc;

use arc_swap::ArcSwapOption;

/// The switch that pauses admission for lack of disk space. The disk monitor and admission share it.
#[derive(Clone, Debug, Default)]
pub struct AdmissionSwitch(Arc<ArcSwapOption<DiskShortage>>);

/// Why admission is paused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskShortage {
    /// The explanation for clients and the log.
    pub reason: String,
    /// Whether space is so low that requests of remote frontends are refused too. Those frontends are told no reason,
    /// and send their requests again.
    pub is_urgent: bool,
}

impl AdmissionSwitch {
    /// Pauses the admission of envelopes.
    pub fn close(&self, lack: DiskShortage) {
        self.0.store(Some(Arc::new(lack)));
    }

    /// Resumes the admission of envelopes.
    pub fn open(&self) {
        self.0.store(None);
    }

    /// Why admission is paused, if it is.
    #[must_use]
    pub fn lack(&self) -> Option<Arc<DiskShortage>> {
        self.0.load_full()
    }
}
