//! The channels that this node orders, each with the figures of its group.
//!
//! Fabric runs one consensus for each channel and labels its metrics so. Here a group orders several channels, and each
//! of them shows the figures of that group.

use frontend_shim::channels::traffic::BroadcastSnapshot;
use replica_host::histogram::Distribution;

use super::families::Sample;
use crate::operations::measurements::{ChannelMeasurements, GroupMeasurements};
use crate::operations::snapshot::Snapshot;
use crate::status::GroupReport;

/// A channel of which this node is a consenter.
#[derive(Clone, Copy)]
pub(super) struct OrderedChannel<'a> {
    pub channel: &'a ChannelMeasurements,
    pub report: &'a GroupReport,
    pub group: &'a GroupMeasurements,
    /// The counts of Broadcast answers to the channel's envelopes.
    pub broadcast: &'a [BroadcastSnapshot],
}

/// The channels of which this node is a consenter. Each is listed once, although a channel that is moving may be in two
/// groups for a moment.
pub(super) fn channels(snapshot: &Snapshot) -> Vec<OrderedChannel<'_>> {
    let (node, measured) = (&snapshot.node, &snapshot.measurements);
    let ordered = measured.channels.iter().filter_map(|channel| {
        let report = node.groups.iter().find(|group| group.ordering.channels.contains(&channel.channel))?;
        let group = measured.groups.iter().find(|group| group.group == report.ordering.group)?;
        let traffic = node.traffic.iter().find(|traffic| traffic.channel == channel.channel);
        Some(OrderedChannel { channel, report, group, broadcast: traffic.map_or(&[], |traffic| &traffic.broadcast) })
    });
    ordered.collect()
}

impl OrderedChannel<'_> {
    /// Adds the label of the channel.
    pub(super) fn label(&self, sample: Sample) -> Sample {
        sample.label("channel", &self.channel.channel)
    }
}

/// One sample for each channel.
pub(super) fn samples(channels: &[OrderedChannel<'_>], value: impl Fn(&OrderedChannel<'_>) -> u64) -> Vec<Sample> {
    channels.iter().map(|it| it.label(Sample::new(value(it)))).collect()
}

/// One histogram for each channel.
pub(super) fn distributions(
    channels: &[OrderedChannel<'_>],
    seen: impl Fn(&OrderedChannel<'_>) -> Distribution,
) -> Vec<(Sample, Distribution)> {
    channels.iter().map(|it| (it.label(Sample::default()), seen(it))).collect()
}
