//! Records the groups that the channels of one name have left at this node. The record outlives a channel's removal.
//!
//! A channel that is joined again from its first block must not return to such a group, which may have lost its
//! journals and would order other blocks in place of those that exist.

use std::collections::BTreeSet;
use std::fmt;

use mod_smart::GroupId;

/// The hash of a chain's first header. Another channel of the same name has another one.
pub type Genesis = [u8; 32];

/// The groups that the chains of one channel name have left. Stored as lines of `<genesis> <group>`, with ` ended`
/// behind a group that has no running member left.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Left {
    groups: BTreeSet<(Genesis, GroupId, DepartureKind)>,
    /// Lines that this release cannot parse. They are written back, for a release that can.
    other_lines: BTreeSet<String>,
}

/// How a node has learnt that a channel has left a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DepartureKind {
    /// The node's own ledger has had the config block that moved the channel.
    Moved,
    /// Other orderers have proven the move, or the node has given the group up in a disaster recovery. The node may
    /// lack blocks that the group has ordered.
    Ended,
}

impl Left {
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let hash = |text: &str| <[u8; 32]>::try_from(hex::decode(text).ok()?).ok();
        let parse = |line: &str| match line.split(' ').collect::<Vec<_>>()[..] {
            [genesis, group] => Some((hash(genesis)?, GroupId(hash(group)?), DepartureKind::Moved)),
            [genesis, group, ENDED] => Some((hash(genesis)?, GroupId(hash(group)?), DepartureKind::Ended)),
            _ => None,
        };
        let other_lines = text.lines().filter(|line| parse(line).is_none()).map(str::to_owned).collect();
        Self { groups: text.lines().filter_map(parse).collect(), other_lines }
    }

    /// Records that the chain has left `group`, and returns whether the entry is new.
    pub fn add(&mut self, genesis: Genesis, group: GroupId, departure: DepartureKind) -> bool {
        self.groups.insert((genesis, group, departure))
    }

    /// Whether the chain with this genesis hash is recorded as having left `group`, with this kind of evidence.
    #[must_use]
    pub fn has(&self, genesis: Genesis, group: GroupId, departure: DepartureKind) -> bool {
        self.groups.contains(&(genesis, group, departure))
    }

    /// The groups that the chain with this genesis hash has left, whatever the evidence.
    pub fn groups_of(&self, genesis: Genesis) -> impl Iterator<Item = GroupId> {
        self.groups.iter().filter(move |(of, ..)| *of == genesis).map(|(_, group, _)| *group)
    }

    /// Whether the chain with this genesis hash has left any group.
    #[must_use]
    pub fn has_chain(&self, genesis: Genesis) -> bool {
        self.groups_of(genesis).next().is_some()
    }

    /// Whether any chain with this channel name has left `group`.
    #[must_use]
    pub fn has_group(&self, group: GroupId) -> bool {
        self.groups.iter().any(|(_, left, _)| *left == group)
    }
}

impl fmt::Display for Left {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (genesis, group, departure) in &self.groups {
            write!(f, "{} {}", hex::encode(genesis), hex::encode(group.0))?;
            match departure {
                DepartureKind::Moved => writeln!(f),
                DepartureKind::Ended => writeln!(f, " {ENDED}"),
            }?;
        }
        self.other_lines.iter().try_for_each(|line| writeln!(f, "{line}"))
    }
}

const ENDED: &str = "ended";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_stays_as_released_and_no_line_is_lost() {
        let (chain, group) = ("01".repeat(32), "ab".repeat(32));
        let text = format!("{chain} {group}\n{chain} {group} ended\nof a later release\n");
        let left = Left::parse(&text);
        assert_eq!(left.to_string(), text);
        assert!(left.has([1; 32], GroupId([0xab; 32]), DepartureKind::Ended) && !left.has_chain([2; 32]));
    }
}
