//! Remarks on a configuration that do not keep the node from starting.

/// One thing to say, in the log, once per start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// How much it matters.
    pub weight: Weight,
    /// The text of the log line.
    pub text: String,
}

/// How much a notice matters.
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

    /// Writes it to the log.
    pub fn log(&self) {
        match self.weight {
            Weight::Warning => tracing::warn!("{}", self.text),
            Weight::Information => tracing::info!("{}", self.text),
        }
    }
}
