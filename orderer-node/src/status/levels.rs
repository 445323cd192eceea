//! The level of a group, with the members that keep it from rising.

use blockcutter::Level;
use channel_life::serving::Presence;
use mod_smart::ReplicaId;
use serde::{Deserialize, Serialize};

use crate::groups::hosting::HostedGroup;

/// The level of one group and its members' consents. The status section `levels` holds one for each running group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LevelReport {
    /// The group's id, hexadecimal.
    pub(super) group: String,
    level: u16,
    /// The last level that this node can execute.
    highest: u16,
    members: Vec<MemberLevels>,
}

/// What one member has announced about its release and levels. A field is `None` if the member has not announced it.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct MemberLevels {
    id: u32,
    highest: Option<u16>,
    consented: Option<u16>,
    release: Option<String>,
    /// Describes a number that must be equal on all members, but differs between this member and this node.
    differs: Option<String>,
    #[serde(default)]
    is_away: bool,
}

impl LevelReport {
    pub(super) fn of(hosted: &HostedGroup) -> Self {
        let (host, presences) = (&hosted.group.sessions, hosted.presences());
        let member = |(replica, consenter): (u16, &fabric_channel::Consenter)| {
            let (levels, replica) = (host.keyring.levels(), ReplicaId(replica));
            let (message, release) = (levels.of(replica), levels.release_of(replica).map(|message| message.release));
            let (highest, consented) = message.map(|message| (message.highest.0, message.consented().0)).unzip();
            let (differs, is_away) =
                (levels.difference(host.me, replica), matches!(presences[replica.index()], (_, Presence::Away(_))));
            MemberLevels { id: consenter.id, highest, consented, release, differs, is_away }
        };
        let members = (0..).zip(host.group.consenters()).map(member).collect();
        Self { group: hex::encode(hosted.id().0), level: host.validator.level().0, highest: Level::HIGHEST.0, members }
    }
}

impl std::fmt::Display for LevelReport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "level {}", self.level)?;
        let lacks = |member: &MemberLevels| {
            let why = match member.highest.zip(member.consented) {
                None => "not heard",
                Some((highest, _)) if highest <= self.level => "needs an upgrade",
                Some((_, consented)) if consented <= self.level => "level not set",
                Some(_) if member.is_away => "away",
                Some(_) => return None,
            };
            Some(format!("node {} ({why})", member.id))
        };
        let lacking: Vec<_> = self.members.iter().filter_map(lacks).collect();
        // Once a group is above level 1, say whom the next level waits for only if some member has consented to a
        // higher one.
        let is_wanted = self.level == 1 || self.members.iter().any(|member| member.consented > Some(self.level));
        if self.level < self.highest && is_wanted && !lacking.is_empty() {
            write!(f, "; level {} waits for {}", self.level + 1, lacking.join(", "))?;
        }
        let mut differing = self.members.iter().filter_map(|member| Some((member.id, member.differs.as_ref()?)));
        differing.try_for_each(|(id, difference)| write!(f, "; node {id} differs: {difference}"))
    }
}
