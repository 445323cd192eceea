//! Remarks on a configuration that do not keep the node from starting.

/// A remark on the configuration, logged once at each start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    pub weight: Weight,
    pub text: String,
}

/// The log level of a notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Weight {
    /// Probably a mistake.
    Warning,
    /// Good to know.
    Information,
}

impl Notice {
    pub(super) fn warning(text: impl Into<String>) -> Self {
        Self { weight: Weight::Warning, text: text.into() }
    }

    pub(super) fn information(text: impl Into<String>) -> Self {
        Self { weight: Weight::Information, text: text.into() }
    }

    pub fn log(&self) {
        match self.weight {
            Weight::Warning => tracing::warn!("{}", self.text),
            Weight::Information => tracing::info!("{}", self.text),
        }
    }
}
