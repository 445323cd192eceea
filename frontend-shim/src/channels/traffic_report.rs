//! Gathers the client metrics of all channels of a process, for the metrics endpoint.

use super::Channels;
use super::traffic::{Counters, TrafficSnapshot, UNKNOWN};

impl Counters {
    /// The counts of every channel in the order of their names, followed by those for unknown channels.
    #[must_use]
    pub fn traffic(&self, channels: &Channels) -> Vec<TrafficSnapshot> {
        let channels = channels.list();
        let known = channels.iter().map(|channel| channel.traffic().snapshot(channel.id().as_str()));
        // Rename the label for unknown channels if a channel is called "unknown". No two Prometheus series may have the
        // same labels. `UNKNOWN` is safe, because no channel has capitals in its name.
        let is_taken = channels.iter().any(|channel| channel.id().as_str() == UNKNOWN);
        known.chain([self.unknown_traffic().snapshot(if is_taken { "UNKNOWN" } else { UNKNOWN })]).collect()
    }
}
