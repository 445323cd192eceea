//! The status of a group's replica, with the group's members.

use std::collections::BTreeMap;
use std::time::Instant;

use frontend_shim::channels::Channels;
use mod_smart::ReplicaId;
use replica_host::mesh::PeerCounters;
use replica_host::replica::task::RegencyChange;
use replica_host::settings::GroupSettings;
use serde::{Deserialize, Serialize};

use crate::groups::hosting::HostedGroup;

/// One ordering group in a report; section `ordering` holds a list of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OrderingReport {
    /// The group's id, hexadecimal.
    pub group: String,
    /// The channels that the group orders, as far as they are joined here.
    pub channels: Vec<String>,
    /// This node's replica number in the group.
    pub replica: u16,
    /// How many replicas the group has.
    pub replicas: usize,
    /// The shared settings in force.
    pub settings: GroupSettings,
    /// The group's members, in replica order.
    pub members: Vec<MemberReport>,
    /// Do we form a quorum with the members that are linked in both directions?
    pub has_quorum: bool,
    /// The regency our replica is in.
    pub regency: u64,
    /// Has that regency begun here? If not, its leader's SYNC is awaited.
    pub is_synced: bool,
    /// The last change of regency since the node started.
    pub regency_change: Option<RegencyChangeReport>,
    /// Regencies that began since the node started, by reason.
    pub regency_changes: BTreeMap<String, u64>,
    /// Is our replica non-voting, because it has lost its journal or is new, until the others readmit it?
    pub is_silent: bool,
    /// Is the replica fetching a checkpoint from the others, because it cannot catch up decision by decision?
    pub is_transferring: bool,
    /// The replica number of the leader.
    pub leader: u16,
    /// The last instance delivered here.
    pub delivered: u64,
    /// How long ago the last instance was delivered, in milliseconds. `None` if that was before the node started.
    pub progress_age_ms: Option<u64>,
    /// The newest checkpoint that is durable here.
    pub checkpoint: Option<u64>,
    /// The newest instance whose state is known to be that of a quorum.
    pub stable_checkpoint: Option<u64>,
    /// The highest instance that another replica claims to have delivered.
    pub highest_claimed: u64,
    /// Requests that wait to be ordered.
    pub pending_requests: usize,
    /// The bytes of the pending requests.
    pub pending_bytes: usize,
    /// How long the oldest pending request has waited, in milliseconds.
    pub pending_age_ms: Option<u64>,
    /// Open frontend sessions.
    pub sessions: usize,
    /// Requests refused before they reached the replica.
    pub requests_refused: u64,
    /// The protocol violations that this node has seen, by replica and kind.
    pub misbehaviour: Vec<MisbehaviourReport>,
}

/// A member of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberReport {
    /// The member's replica number.
    pub replica: u16,
    /// The member's consenter id in the channel configuration.
    pub id: u32,
    /// The member's address in the channel configuration, regardless of overrides.
    pub address: String,
    /// Is the member this node?
    pub is_us: bool,
    /// Is the member linked with this node in both directions?
    pub is_linked: bool,
    /// How many of the member's votes have arrived here.
    pub votes: u64,
    /// The total time by which the member's votes arrived after the first vote of their round, in microseconds.
    pub vote_delay_us: u64,
}

/// A change of regency.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegencyChangeReport {
    /// Why this replica asked for the change, or went along with it.
    pub reason: String,
    /// How long ago the new regency began, in milliseconds.
    pub age_ms: u64,
}

/// Something that no correct replica does, and how often it was seen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MisbehaviourReport {
    /// The replica that misbehaved.
    pub replica: u16,
    /// The kind of misbehaviour.
    pub what: String,
    /// How often it was seen.
    pub count: u64,
}

impl OrderingReport {
    pub(crate) fn of(status: &HostedGroup, channels: &Channels) -> Self {
        let (group, me) = (&status.group, status.me);
        let view = &group.sessions.view;
        let replica_status = *group.replica.status.borrow();
        let misbehaviour = group.replica.misbehaviour.read().into_iter();
        let links = status.mesh.counters();
        let joined = group.sessions.channels.list();
        let ordered = joined.iter().filter(|(_, channel)| channel.moved.borrow().is_none());
        let ordered: Vec<String> = ordered.map(|(id, _)| id.to_string()).collect();
        Self {
            group: hex::encode(view.group().0),
            settings: group.sessions.parameters.settings.clone(),
            members: members(status, ordered.first().map_or("", String::as_str), channels, &links),
            channels: ordered,
            replica: me.0,
            replicas: view.n(),
            has_quorum: status.has_quorum(),
            regency: replica_status.regency.0,
            is_synced: replica_status.is_synced,
            regency_change: replica_status.changed.map(RegencyChangeReport::of),
            regency_changes: replica_status.changes.iter().map(|(reason, count)| (reason.to_owned(), count)).collect(),
            is_silent: replica_status.is_silent,
            is_transferring: replica_status.is_transferring,
            leader: replica_status.leader.0,
            delivered: replica_status.delivered.0,
            progress_age_ms: replica_status.progressed.map(age_ms),
            checkpoint: group.replica.checkpoints.instances().last().map(|instance| instance.0),
            stable_checkpoint: group.replica.checkpoints.stable_instance().map(|instance| instance.0),
            highest_claimed: replica_status.highest_claimed.0,
            pending_requests: replica_status.pending_requests,
            pending_bytes: replica_status.pending_bytes,
            pending_age_ms: replica_status.pending_since.map(age_ms),
            sessions: group.sessions.table.count(),
            requests_refused: group.sessions.table.refused(),
            misbehaviour: misbehaviour
                .map(|(replica, what, count)| MisbehaviourReport { replica: replica.0, what, count })
                .collect(),
        }
    }

    /// The consenter id of the leader, if a channel configuration names it.
    #[must_use]
    pub fn leader_id(&self) -> Option<u32> {
        self.member(self.leader).map(|member| member.id)
    }

    /// A member by its replica number.
    #[must_use]
    pub fn member(&self, replica: u16) -> Option<&MemberReport> {
        self.members.iter().find(|member| member.replica == replica)
    }
}

/// Describes the group's members from the configuration of one of its channels, whose consenters are the members in
/// replica order.
fn members(status: &HostedGroup, channel: &str, channels: &Channels, links: &[PeerCounters]) -> Vec<MemberReport> {
    let Some(channel) = channels.find(channel) else { return Vec::new() };
    let config = channel.config();
    let delays = status.group.replica.vote_arrivals.read();
    let member = |(replica, consenter): (u16, &fabric_channel::Consenter)| {
        let delays = delays.get(&ReplicaId(replica)).copied().unwrap_or_default();
        MemberReport {
            replica,
            id: consenter.id,
            address: consenter.address(),
            is_us: replica == status.me.0,
            is_linked: links.iter().any(|peer| peer.replica == replica && peer.is_linked()),
            votes: delays.votes,
            vote_delay_us: u64::try_from(delays.total.as_micros()).unwrap_or(u64::MAX),
        }
    };
    (0..).zip(config.consenters()).map(member).collect()
}

fn age_ms(since: Instant) -> u64 {
    u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX)
}

impl RegencyChangeReport {
    fn of(change: RegencyChange) -> Self {
        let age = change.at.elapsed().unwrap_or_default();
        let reason = change.reason.map_or_else(|| "unknown".to_owned(), |reason| reason.to_string());
        Self { reason, age_ms: u64::try_from(age.as_millis()).unwrap_or(u64::MAX) }
    }
}

/// The first digits of a group's id, which tell the groups of one node apart.
pub(crate) fn short(group: &str) -> &str {
    group.get(..GROUP_DIGITS).unwrap_or(group)
}

const GROUP_DIGITS: usize = 8;
