//! Why no envelopes are taken at the moment, although everything works: the disk is nearly full, and what is in hand has to end well.

use std::sync::Arc;

use arc_swap::ArcSwapOption;

/// Shared by whoever watches the disk and whoever takes envelopes.
#[derive(Clone, Debug, Default)]
pub struct Room(Arc<ArcSwapOption<Lack>>);

/// What is missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lack {
    /// For clients and the log.
    pub reason: String,
    /// Is there so little left that nothing is taken from frontends elsewhere either? They are not told why, and send again.
    pub is_urgent: bool,
}

impl Room {
    /// Takes no envelopes any more.
    pub fn close(&self, lack: Lack) {
        self.0.store(Some(Arc::new(lack)));
    }

    /// Takes them again.
    pub fn open(&self) {
        self.0.store(None);
    }

    /// Why none are taken.
    #[must_use]
    pub fn lack(&self) -> Option<Arc<Lack>> {
        self.0.load_full()
    }
}
