//! The result of a run.

use crate::checkers::Violation;
use crate::counts::{Counts, Timeline};

/// The result of a run.
#[derive(Debug)]
pub struct Outcome {
    /// Statistics of the run.
    pub counts: Counts,
    /// The first property that was violated, if any.
    pub violation: Option<Violation>,
    /// Equal for equal runs.
    pub hash: u64,
    /// The last [`crate::Options::lines`] lines of the trace.
    pub story: Vec<String>,
    /// Deliveries and regency changes over time, if the plan asked for them.
    pub timeline: Option<Timeline>,
}
