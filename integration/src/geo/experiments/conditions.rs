//! The conditions that all experiments of a run share.

use crate::geo::world::{Cost, LinkQuality};

/// What is the same in all experiments of a run.
#[derive(Clone, Copy, Debug)]
pub struct Conditions {
    /// What the network is like where it is not calm.
    pub link_quality: LinkQuality,
    /// What work costs.
    pub cost: Cost,
    /// The size of the wider window that is compared with a window of one.
    pub window: u64,
    /// How many requests of each client stand behind a figure with jitter, about.
    pub requests: u32,
    /// The source of all randomness.
    pub seed: u64,
}
