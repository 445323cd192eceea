//! Decides which envelopes are traced.

/// One of the standard samplers of OpenTelemetry.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Sampler {
    /// A client's own choice counts, where it has made one.
    pub(super) is_parent_based: bool,
    /// The share of all other traces, from 0 to 1.
    pub(super) ratio: f64,
}

impl Sampler {
    /// Depends only on its arguments, so orderers with one ratio trace the same transactions.
    pub(super) fn samples(self, trace_id: u128, is_parent_sampled: Option<bool>) -> bool {
        // The low half of an id is the random one.
        let by_ratio = || (trace_id as u64) >> 1 < (self.ratio * (1_u64 << 63) as f64) as u64;
        is_parent_sampled.filter(|_| self.is_parent_based).unwrap_or_else(by_ratio)
    }
}
