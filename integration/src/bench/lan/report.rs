//! The results of `bench lan`, as they are written to JSON.

use serde::{Deserialize, Serialize};

use crate::bench::machine::MachineFacts;

/// Both figures.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LanReport {
    /// [`SCHEMA`](crate::bench::SCHEMA).
    pub schema: u32,
    /// What it ran on.
    pub machine: MachineFacts,
    /// What envelopes are, who checks them, what is on the disk when.
    pub conditions: String,
    /// Seconds of a point.
    pub seconds: u64,
    /// Figure 6.12.
    pub signing: Vec<SigningPoint>,
    /// Figure 6.13.
    pub throughput: Vec<ThroughputPoint>,
}

/// A point of figure 6.12.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct SigningPoint {
    /// Threads that sign.
    pub threads: usize,
    /// Envelopes in a block, of 1 KiB each.
    pub block_envelopes: usize,
    /// Signatures a second, of all threads together.
    pub signatures_per_s: f64,
}

/// A point of figure 6.13.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ThroughputPoint {
    /// Nodes.
    pub nodes: u16,
    /// Envelopes in a block at most.
    pub block_envelopes: u32,
    /// Bytes of an envelope or, if it is signed, of its payload.
    pub envelope_bytes: usize,
    /// Deliver streams over TLS, besides the one that measures.
    pub receivers: usize,
    /// Envelopes delivered a second; none if it could not be measured.
    pub delivered_per_s: Option<f64>,
    /// Mean over the nodes, microseconds.
    pub cpu_us_per_envelope: Option<f64>,
    /// Equation 6.1; none where what can be ordered could not be measured.
    pub bound_per_s: Option<f64>,
    /// What went wrong.
    pub failures: Vec<String>,
}
