//! The typed parts of the status report.

use std::collections::BTreeMap;

use bytes::Bytes;
use fabric_proto::ChannelId;
use frontend_shim::channels::traffic::TrafficSnapshot;
use frontend_shim::links::counters::FrontendCounters;
use frontend_shim::status::StatusReport;
use replica_host::mesh::{MeshAcceptorCounters, PeerCounters};
use replica_host::net::listener::ListenerCounters;
use replica_host::stages::{self, StageReport};
use serde::{Deserialize, Serialize};

use super::{FrontendHistory, JournalReport, OrderingReport};
use crate::execution::application::ApplicationCounts;
use crate::execution::catch_up::CatchUpReport;
use crate::groups::hosting::HostedGroup;

/// What a node tells about itself at one moment.
#[derive(Clone, Debug)]
pub struct NodeReport {
    /// Version, channels and what the client side counts; and the sections that only the status tells.
    pub client_side: StatusReport,
    /// What clients do, by channel.
    pub traffic: Vec<TrafficSnapshot>,
    /// The running groups.
    pub groups: Vec<GroupReport>,
    /// The groups that order no channel of this node any more, by the first digits of their ids. It does not matter
    /// which of their members are up.
    pub resting: Vec<String>,
    /// What waits on the disk for the new groups of channels that moved.
    pub left_over: Vec<LeftOverReport>,
    /// Where links come in.
    pub mesh_door: MeshAcceptorCounters,
    /// The frontends embedded.
    pub frontends: Vec<FrontendCounters>,
    /// Where connections come in.
    pub listeners: Vec<ListenerCounters>,
    /// What each stage of an envelope's path has cost the process.
    pub stages: StageReport,
}

/// Spooled envelopes of a moved channel that its new group does not accept yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LeftOverReport {
    /// The group, by the first digits of its id.
    pub group: String,
    /// The channel's name.
    pub channel: String,
    /// Ordered commands whose envelopes wait.
    pub commands: usize,
}

impl LeftOverReport {
    pub(super) fn all_of(hosted: &HostedGroup) -> impl Iterator<Item = Self> {
        let group = hosted.id().to_string();
        let waiting = hosted.spool.waiting().into_iter();
        waiting.map(move |(channel, commands)| Self { group: group.clone(), channel: channel.to_string(), commands })
    }
}

/// A channel whose ledger is pruned.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PrunedReport {
    pub(super) channel: String,
    pub(super) first_block: u64,
    statement: serde_json::Value,
}

impl PrunedReport {
    pub(super) fn of((channel, first_block, statement): (ChannelId, u64, Bytes)) -> Self {
        let statement = serde_json::from_slice(&statement).unwrap_or_default();
        Self { channel: channel.to_string(), first_block, statement }
    }
}

/// What is told about one group.
#[derive(Clone, Debug)]
pub struct GroupReport {
    /// The status of its replica.
    pub ordering: OrderingReport,
    /// What was executed.
    pub execution: ApplicationCounts,
    /// The links, by peer.
    pub mesh: Vec<PeerCounters>,
    /// Its journal.
    pub journal: JournalReport,
    /// Blocks that are missing and being fetched.
    pub catch_up: CatchUpReport,
}

impl NodeReport {
    /// The report that the status socket serves: each part a section of its own, with one entry for each group.
    #[must_use]
    pub fn into_status_report(self) -> StatusReport {
        let mut report = self.client_side;
        for channel in self.frontends.iter().flat_map(|frontend| &frontend.channels) {
            if let Some(reason) = &channel.stopped {
                report.complaints.push(format!("channel {}: no more blocks are collected: {reason}", channel.channel));
            }
        }
        let sections = &mut report.sections;
        sections.remove(FrontendHistory::SECTION);
        let of_groups = |part: fn(&GroupReport) -> serde_json::Result<serde_json::Value>| -> Vec<serde_json::Value> {
            self.groups.iter().filter_map(|group| part(group).ok()).collect()
        };
        section(sections, "ordering", &of_groups(|group| serde_json::to_value(&group.ordering)));
        section(sections, "resting_groups", &self.resting);
        section(sections, "left_over", &self.left_over);
        section(sections, "execution", &of_groups(|group| serde_json::to_value(group.execution)));
        section(sections, "mesh", &of_groups(|group| serde_json::to_value(&group.mesh)));
        section(sections, "mesh_door", &self.mesh_door);
        section(sections, "journal", &of_groups(|group| serde_json::to_value(&group.journal)));
        section(sections, "block_catch_up", &of_groups(|group| serde_json::to_value(&group.catch_up)));
        section(sections, "frontends", &self.frontends);
        section(sections, "listeners", &self.listeners);
        section(sections, stages::SECTION, &self.stages);
        report
    }
}

/// A section that cannot be written as JSON is left out: a report must not fail for one part of it.
pub(super) fn section(sections: &mut BTreeMap<String, serde_json::Value>, name: &str, value: &impl Serialize) {
    if let Ok(value) = serde_json::to_value(value) {
        sections.insert(name.to_owned(), value);
    }
}
