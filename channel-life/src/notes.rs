//! The notes: what a node records for good about groups and channel names, even if its journals and ledgers are lost.
//!
//! The notes are lines of text:
//!
//! ```text
//! begun <group>                      the group has made a decision
//! base <group> <channel> <number>    a chain of this name with a lower base is not the one that is joined here
//! removed <channel>                  the administrator has removed the channel, and it has not been taken up since
//! ```

mod left;
mod mark;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use fabric_proto::ChannelId;
use mod_smart::replica::Founding;
use mod_smart::{GroupId, View, Voters};

pub use self::left::{DepartureKind, Genesis, Left};
pub use self::mark::Mark;

/// A node's permanent records: which groups have made a decision, and which channel names were removed or used again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notes {
    begun: BTreeSet<GroupId>,
    bases: BTreeMap<(GroupId, ChannelId), u64>,
    removed: BTreeSet<ChannelId>,
}

/// One change to the permanent records that a node keeps about groups and channel names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Note {
    /// The group has made a decision, so it must never begin again from an empty state.
    Begun(GroupId),
    /// This node has begun to order the channel in the group while its name had this base: the offset on config
    /// sequences that tells chains of one name apart.
    Base(GroupId, ChannelId, u64),
    /// The administrator removes the channel.
    Removed(ChannelId),
    /// The channel is ordered or followed again, which cancels the record of its removal.
    TakenUp(ChannelId),
}

impl Notes {
    /// Parses the node's file of notes, and also returns the unreadable lines. Those are no error: a lost note costs
    /// only the protection that it gave.
    #[must_use]
    pub fn parse(text: &str) -> (Self, Vec<&str>) {
        let (mut notes, mut damaged) = (Self::default(), Vec::new());
        // Skip the `level` lines in which release 0.3.0 recorded the level of a recovered channel. They are no damage.
        for line in text.lines().filter(|line| !line.starts_with("level ")) {
            match Note::parse(line) {
                Some(note) => notes.add(note),
                None => damaged.push(line),
            }
        }
        (notes, damaged)
    }

    /// Whether adding `note` would change nothing.
    #[must_use]
    pub fn has(&self, note: &Note) -> bool {
        match note {
            Note::Begun(group) => self.has_begun(*group),
            Note::Base(group, channel, base) => self.base(*group, channel) >= *base,
            Note::Removed(channel) => self.is_removed(channel),
            Note::TakenUp(channel) => !self.is_removed(channel),
        }
    }

    pub fn add(&mut self, note: Note) {
        match note {
            _ if self.has(&note) => {}
            Note::Begun(group) => _ = self.begun.insert(group),
            Note::Base(group, channel, base) => _ = self.bases.insert((group, channel), base),
            Note::Removed(channel) => _ = self.removed.insert(channel),
            Note::TakenUp(channel) => _ = self.removed.remove(&channel),
        }
    }

    /// Is the group known to have made a decision?
    #[must_use]
    pub fn has_begun(&self, group: GroupId) -> bool {
        self.begun.contains(&group)
    }

    /// The lowest base that the chain joined under this name can have in `group`, or 0. A name's base is an offset on
    /// config sequences, which rises each time the group closes a chain of that name.
    #[must_use]
    pub fn base(&self, group: GroupId, channel: &ChannelId) -> u64 {
        self.bases.get(&(group, channel.clone())).copied().unwrap_or(0)
    }

    /// Whether the channel was removed from this node, and has not been ordered or followed since.
    #[must_use]
    pub fn is_removed(&self, channel: &ChannelId) -> bool {
        self.removed.contains(channel)
    }

    /// Whether a starting node may join a channel with block `number` merely because its settings name that block. If
    /// the group `may_close` old chains, joining a genesis block after a removal gives the old chain up, which only an
    /// administrator may ask for.
    #[must_use]
    pub fn may_join_unasked(&self, channel: &ChannelId, number: u64, may_close: bool) -> bool {
        number > 0 || !may_close || !self.is_removed(channel)
    }

    /// Tells a starting replica whether its group may still be founded, that is begin from an empty state, and by which
    /// members. A group that has made a decision is never founded again, not even by a lone member, because peers have
    /// its chains.
    #[must_use]
    pub fn founding(&self, view: &View, founders: Option<Voters>) -> Founding {
        match founders {
            _ if self.has_begun(view.group()) => Founding::Past,
            Some(founders) => Founding::By(founders),
            None => Founding::Unknown,
        }
    }
}

impl Note {
    fn parse(line: &str) -> Option<Self> {
        let group = |text| Some(GroupId(hex::decode(text).ok()?.try_into().ok()?));
        let channel = |text| ChannelId::new(text).ok();
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["begun", id] => Some(Self::Begun(group(id)?)),
            ["base", id, name, base] => Some(Self::Base(group(id)?, channel(name)?, base.parse().ok()?)),
            ["removed", name] => Some(Self::Removed(channel(name)?)),
            _ => None,
        }
    }
}

impl fmt::Display for Notes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for group in &self.begun {
            writeln!(f, "begun {}", hex::encode(group.0))?;
        }
        for ((group, channel), base) in &self.bases {
            writeln!(f, "base {} {channel} {base}", hex::encode(group.0))?;
        }
        self.removed.iter().try_for_each(|channel| writeln!(f, "removed {channel}"))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId([0xab; 32]);

    #[test]
    fn the_text_of_notes_stays_and_a_damaged_line_costs_no_other() {
        let (channel, mut notes) = (ChannelId::new("ch").unwrap(), Notes::default());
        let base = |base| Note::Base(GROUP, channel.clone(), base);
        [Note::Removed(channel.clone()), base(7), base(3), Note::Begun(GROUP)].into_iter().for_each(|it| notes.add(it));
        let id = "ab".repeat(32);
        let text = format!("begun {id}\nbase {id} ch 7\nremoved ch\n");
        assert_eq!(notes.to_string(), text);
        assert_eq!(Notes::parse(&format!("begun ab\nlevel {id} 5\n{text}")), (notes.clone(), vec!["begun ab"]));
        notes.add(Note::TakenUp(channel.clone()));
        assert!(!notes.is_removed(&channel) && notes.base(GROUP, &channel) == 7);
    }

    #[test]
    fn a_start_does_not_begin_a_removed_channel_again() {
        let (channel, mut notes) = (ChannelId::new("ch").unwrap(), Notes::default());
        assert!(notes.may_join_unasked(&channel, 0, true));
        notes.add(Note::Removed(channel.clone()));
        assert!(!notes.may_join_unasked(&channel, 0, true));
        assert!(notes.may_join_unasked(&channel, 3, true) && notes.may_join_unasked(&channel, 0, false));
    }

    #[test]
    fn not_even_a_lone_member_founds_a_group_again() {
        let (mut notes, founders) = (Notes::default(), Voters::from_bits(3));
        let founding = |notes: &Notes, n| notes.founding(&View::flat(GROUP, n).unwrap(), Some(founders));
        assert_eq!(founding(&notes, 3), Founding::By(founders));
        notes.add(Note::Begun(GROUP));
        assert_eq!([3, 1].map(|n| founding(&notes, n)), [Founding::Past; 2]);
    }
}
