//! Renders the metrics in the text format of Prometheus.
//!
//! Names and labels are Fabric's where the meaning is the same, so that existing dashboards and alerts keep working.
//! Metrics that Fabric's orderer does not have begin with `ordering_`. Labels name only joined channels and their
//! consenters, so every metric has a bounded number of series.

mod calls;
mod channels;
mod cluster;
mod damage;
mod etcdraft;
pub(super) mod families;
mod frontend;
mod groups;
mod mesh;
mod ordered;
mod smartbft;
mod stages;
mod surroundings;

use self::families::Families;
use super::snapshot::Snapshot;

/// All metrics of a snapshot, in the text format of Prometheus.
#[must_use]
pub fn render(snapshot: &Snapshot) -> String {
    families(snapshot).into_text()
}

/// Collects all metric families from a snapshot of the node.
pub(super) fn families(snapshot: &Snapshot) -> Families {
    let mut families = Families::default();
    surroundings::render(&mut families, snapshot);
    channels::render(&mut families, snapshot);
    damage::render(&mut families, snapshot);
    let ordered = ordered::channels(snapshot);
    etcdraft::render(&mut families, &ordered);
    smartbft::render(&mut families, &ordered);
    cluster::render(&mut families, &ordered);
    groups::render(&mut families, &snapshot.node.groups);
    mesh::render(&mut families, &snapshot.node);
    frontend::render(&mut families, &snapshot.node);
    calls::render(&mut families, &snapshot.measurements.calls);
    calls::render_pools(&mut families, &snapshot.measurements.pools);
    stages::render(&mut families, &snapshot.node.stages);
    families
}
