//! The status report as the process itself reads it.

use std::collections::BTreeMap;

use block_store::ledger::Ledger;
use fabric_proto::ChannelId;
use frontend_shim::channels::Channels;
use frontend_shim::channels::traffic::TrafficSnapshot;
use frontend_shim::links::counters::FrontendCounters;
use frontend_shim::status::{ClientSideReport, TokenReport};
use replica_host::log::panics::Panics;
use replica_host::mesh::{MeshAcceptorCounters, PeerCounters};
use replica_host::net::listener::ListenerCounters;
use replica_host::stages::StageReport;
use serde::{Deserialize, Serialize};

use super::damage::DiskDamage;
use super::frontends::FrontendHistory;
use super::journal::JournalReport;
use super::levels::LevelReport;
use super::ordering::OrderingReport;
use super::round_trips::RoundTripReport;
use super::service::ServiceReport;
use crate::execution::application::ApplicationCounts;
use crate::execution::catch_up::CatchUpReport;
use crate::groups::hosting::HostedGroup;
use crate::health::omissions::Omission;
use crate::warning::Warning;

/// What a node or a standalone frontend tells about itself at one moment. Maps by channel have its name as their key.
#[derive(Clone, Debug, Default)]
pub struct NodeReport {
    pub client_side: ClientSideReport,
    /// Is this a standalone frontend?
    pub is_frontend: bool,
    /// None if the signing key is in a file.
    pub token: Option<TokenReport>,
    /// The verdict on each joined channel, in the order of the names.
    pub services: Vec<ServiceReport>,
    /// By channel, what the operator has still to do.
    pub omissions: BTreeMap<String, Omission>,
    /// By channel, why its peers refuse this node's TLS certificate.
    pub refused_by_peers: BTreeMap<String, String>,
    /// The channels whose peers can use no other endpoint than this node, each with the remedy.
    pub sole_endpoints: BTreeMap<String, String>,
    /// By channel, why its backlog needs this node to keep running.
    pub backlogs: BTreeMap<String, String>,
    pub warnings: Vec<Warning>,
    /// Names a file that hangs or cannot be written, or a folder that the process cannot examine.
    pub disk_fault: Option<String>,
    /// A warning if one operation has held the lock on changes for too long, so that all joins, removals and moves
    /// wait.
    pub hold_up: Option<String>,
    /// None if the program does not count its panics.
    pub panics: Option<Panics>,
    pub pruned: Vec<PrunedReport>,
    /// The folders that hold the ledgers of removed channels. They are not warnings, because every removal leaves one.
    pub set_aside: Vec<String>,
    pub damage: Vec<DiskDamage>,
    /// The address that is dialled in place of each address that channels name.
    pub address_overrides: BTreeMap<String, String>,
    /// The address overrides that match no address in use. They are not warnings, because one may be meant for a future
    /// consenter.
    pub unmatched_overrides: Vec<String>,
    /// The clients' Broadcast and Deliver traffic, by channel.
    pub traffic: Vec<TrafficSnapshot>,
    /// How many connections of clients each limit has refused.
    pub refused_connections: BTreeMap<&'static str, u64>,
    /// The groups that order a channel of this node.
    pub groups: Vec<GroupReport>,
    pub levels: Vec<LevelReport>,
    pub round_trips: Vec<RoundTripReport>,
    /// The groups that order no channel of this node any more, by the first digits of their ids. It does not matter
    /// which of their members are up.
    pub resting: Vec<String>,
    /// The groups without channels that are suspended at present.
    pub ended_groups: Vec<String>,
    /// The envelopes that wait on the disk to be resubmitted to the new groups of channels that moved.
    pub left_over: Vec<LeftOverReport>,
    /// The counters of incoming links from other nodes, including the refused ones.
    pub mesh_door: MeshAcceptorCounters,
    /// The frontends that have channels or belong to a running group.
    pub frontends: Vec<FrontendCounters>,
    /// The counters of all frontends since the start. Only the metrics show them.
    pub frontend_history: FrontendHistory,
    pub listeners: Vec<ListenerCounters>,
    /// What each stage of an envelope's path has cost the process.
    pub stages: StageReport,
    /// The bytes of envelopes, requests and blocks that were hashed.
    pub hashed_bytes: u64,
}

/// The envelopes of a moved channel that wait on the disk, because its new group does not accept them yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LeftOverReport {
    /// The former group that holds the envelopes, by the first digits of its id.
    pub group: String,
    /// The channel's name.
    pub channel: String,
    /// How many ordered commands have envelopes that wait for resubmission.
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
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PrunedReport {
    pub(super) channel: String,
    pub(super) first_block: u64,
    statement: serde_json::Value,
}

impl PrunedReport {
    /// None if the ledger is not pruned.
    pub(super) fn of(id: &ChannelId, ledger: &Ledger) -> Option<Self> {
        let statement = serde_json::from_slice(&ledger.statement()?).unwrap_or_default();
        Some(Self { channel: id.to_string(), first_block: ledger.first(), statement })
    }
}

/// The status of one running group.
#[derive(Clone, Debug)]
pub struct GroupReport {
    /// The status of its replica.
    pub ordering: OrderingReport,
    /// The counts of executed decisions, blocks and envelopes.
    pub execution: ApplicationCounts,
    /// The counters of the link to each other member.
    pub mesh: Vec<PeerCounters>,
    /// The group's journal.
    pub journal: JournalReport,
    /// Blocks that are missing and being fetched.
    pub catch_up: CatchUpReport,
}

impl GroupReport {
    pub(super) fn of(hosted: &HostedGroup, channels: &Channels) -> Self {
        Self {
            ordering: OrderingReport::of(hosted, channels),
            execution: *hosted.group.counts.borrow(),
            mesh: hosted.mesh.counters(),
            journal: JournalReport::of(&hosted.group),
            catch_up: hosted.group.catch_up.report(),
        }
    }
}
