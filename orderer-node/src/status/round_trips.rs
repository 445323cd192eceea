//! The round trips from this node to the other members of a group, for the planner of weights.

use std::collections::BTreeMap;

use mod_smart::ReplicaId;
use serde::{Deserialize, Serialize};

use crate::groups::hosting::HostedGroup;

/// The round-trip times from this node to the members of one group. Section [`Self::SECTION`] holds one for each
/// running group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RoundTripReport {
    /// The group's id, hexadecimal.
    pub group: String,
    /// The group's channels that are joined here.
    pub channels: Vec<String>,
    /// This node's consenter id.
    pub from: u32,
    /// By consenter id, the shortest round trip of about the last minute in microseconds; none without a link.
    pub to_us: BTreeMap<u32, Option<u64>>,
}

impl RoundTripReport {
    /// The name of the section.
    pub const SECTION: &'static str = "round_trips";

    pub(super) fn of(hosted: &HostedGroup) -> Option<Self> {
        let host = &hosted.group.sessions;
        let members = (0..).map(ReplicaId).zip(host.group.consenters());
        let micros = |replica| u64::try_from(hosted.mesh.round_trip(replica)?.as_micros()).ok();
        let others = members.filter(|(replica, _)| *replica != hosted.me);
        let joined = host.channels.list();
        let ordered = joined.iter().filter(|(_, channel)| channel.moved.borrow().is_none());
        Some(Self {
            group: hex::encode(hosted.id().0),
            channels: ordered.map(|(id, _)| id.to_string()).collect(),
            from: host.group.consenter(hosted.me)?.id,
            to_us: others.map(|(replica, consenter)| (consenter.id, micros(replica))).collect(),
        })
    }
}
