//! Decides which envelopes are traced.

/// One of the standard samplers of OpenTelemetry.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Sampler {
    /// Whether the sampled flag in a client's `traceparent` decides, where there is one.
    pub(super) is_parent_based: bool,
    /// The share of traces that are sampled where no client decides, from 0 to 1.
    pub(super) ratio: f64,
}

impl Sampler {
    /// Whether to record this trace. Depends only on the arguments, so orderers with the same ratio trace the same
    /// transactions.
    pub(super) fn samples(self, trace_id: u128, is_parent_sampled: Option<bool>) -> bool {
        // The low half of a trace id is its random part.
        let by_ratio = || (trace_id as u64) >> 1 < (self.ratio * (1_u64 << 63) as f64) as u64;
        is_parent_sampled.filter(|_| self.is_parent_based).unwrap_or_else(by_ratio)
    }
}
