//! What becomes of the envelopes that a group orders after their channel has moved.
//!
//! These envelopes were acknowledged, so every member that moves along resubmits them to the new group, which drops
//! duplicates as far as it remembers (docs/internals/membership.md#succession). These envelopes, the old group's
//! backlog, are kept for as long as that takes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use fabric_proto::{ChannelId, Envelope};
use mod_smart::{GroupId, InstanceId, ReplicaId, View, Voters};

use crate::serving::Presence;

/// Which group orders each channel at this node, with whatever the host needs to submit there.
#[derive(Debug)]
pub struct Destinations<D> {
    here: BTreeMap<ChannelId, (GroupId, D)>,
    /// The channels that have moved to groups without this node. A channel that is neither listed here nor ordered by
    /// this node may be ordered here soon.
    elsewhere: BTreeSet<ChannelId>,
}

/// Where to resubmit the envelopes that a group has ordered after their channel left it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResubmitTarget<D> {
    /// The new group is not known yet, so the envelopes wait.
    Unknown,
    /// This node is not in the new group, whose members resubmit the envelopes.
    Nowhere,
    /// Resubmit the envelopes to this destination in another group of this node.
    To(D),
}

impl<D> Default for Destinations<D> {
    fn default() -> Self {
        Self { here: BTreeMap::new(), elsewhere: BTreeSet::new() }
    }
}

impl<D> Destinations<D> {
    /// Records that `group` orders the channel at this node.
    pub fn set(&mut self, channel: ChannelId, group: GroupId, destination: D) {
        self.elsewhere.remove(&channel);
        self.here.insert(channel, (group, destination));
    }

    /// Records that the channel has moved to a group without this node.
    pub fn set_elsewhere(&mut self, channel: &ChannelId) {
        self.elsewhere.insert(channel.clone());
    }

    /// Records that no group of this node orders the channel any more.
    pub fn remove(&mut self, channel: &ChannelId) {
        self.here.remove(channel);
    }

    #[must_use]
    pub fn get(&self, channel: &ChannelId) -> Option<&(GroupId, D)> {
        self.here.get(channel)
    }

    /// Where to resubmit the channel's envelopes that are left in `group`.
    #[must_use]
    pub fn after(&self, channel: &ChannelId, group: GroupId) -> ResubmitTarget<&D> {
        match self.here.get(channel) {
            Some((now, destination)) if *now != group => ResubmitTarget::To(destination),
            None if self.elsewhere.contains(channel) => ResubmitTarget::Nowhere,
            _ => ResubmitTarget::Unknown,
        }
    }
}

/// What a consenter that was removed from a channel knows of the group that it has left. The members that stay may need
/// its signature on the last block, and its votes to order the envelopes that are still pending there.
#[derive(Clone, Copy, Debug)]
pub struct RemovedConsenter<'a> {
    pub channel: &'a ChannelId,
    /// The group that this node has left.
    pub view: &'a View,
    /// The latest report of each other member of the group that this node has left, or that the member is away.
    pub others: &'a [(ReplicaId, Presence)],
    /// The number of the block that removed this node.
    pub last: u64,
    /// The number of blocks in the ledger here.
    pub height: u64,
    /// The last consensus instance that this node has delivered in the old group. `None` while the group orders other
    /// channels, which keep this node a member.
    pub delivered: Option<InstanceId>,
}

impl RemovedConsenter<'_> {
    /// The members that have not shown that they go on without this removed node. Empty once `f + 1` have shown it,
    /// because one of those is correct and resubmits the remaining envelopes to the new group.
    #[must_use]
    pub fn awaited(&self) -> Voters {
        // A block after the one that removed this node shows that the new group works.
        let has_gone_on = self.height > self.last + 1;
        let is_done = |presence: &Presence| match presence {
            Presence::Away(_) => has_gone_on,
            Presence::Reporting(report) => {
                let (signs, tip) = (report.channels.contains(self.channel), report.samples_of(self.channel).first());
                let has_last = tip.is_some_and(|tip| tip.number >= self.last);
                let serves = signs && has_last && !report.unserved.contains(self.channel);
                // A member that votes but reports nothing of the channel has removed it, or has left it too, and so
                // does not need this node.
                let lacks_channel = report.votes && !signs && tip.is_none();
                (has_gone_on || serves || lacks_channel) && self.delivered.is_none_or(|ours| report.delivered >= ours)
            }
        };
        let (done, awaited): (Vec<_>, Vec<_>) = self.others.iter().partition(|(_, presence)| is_done(presence));
        let voters = |members: Vec<&(ReplicaId, Presence)>| members.into_iter().map(|(member, _)| *member).collect();
        if self.view.is_any_correct(voters(done)) { Voters::NONE } else { voters(awaited) }
    }
}

/// How long envelopes are resubmitted to the channel's new group from memory, before they are written to disk.
/// Meanwhile they hold back the checkpoints of the old group, which orders other channels too. Zero if earlier
/// envelopes of the channel are on disk already, because these would fail as well.
#[must_use]
pub const fn time_in_memory(usual: Duration, has_spooled: bool) -> Duration {
    if has_spooled { Duration::ZERO } else { usual }
}

/// Searches the chain for envelopes that are to be resubmitted after a move, but are already ordered. A node that was
/// away or has restarted resubmits long after the others, when the new group no longer detects the duplicates.
#[derive(Clone, Copy, Debug)]
pub struct Search {
    /// The number of the config block with which the channel left the old group.
    pub last: u64,
    /// The height of the ledger.
    pub height: u64,
    /// The most envelopes that a block can hold.
    pub per_block: u64,
    /// How many envelopes a group remembers to detect duplicates.
    pub memory: usize,
}

/// The digests of the envelopes in the blocks around one move, cached so that searches for duplicates read no block
/// twice. It holds at most five times as many as a group remembers, plus those of two blocks.
#[derive(Debug, Default)]
pub struct Seen {
    digests: BTreeSet<[u8; 32]>,
    after: Progress,
    before: Progress,
}

/// How many blocks and envelopes the search for duplicates has read on one side of the move.
#[derive(Debug, Default)]
struct Progress {
    blocks: usize,
    envelopes: usize,
}

impl Search {
    /// Whether the group that the channel has left may still accept its envelopes. This ends once the chain has grown
    /// too far. A later envelope would enter the chain beyond the blocks that are searched for duplicates, and so be
    /// resubmitted after every start. Or those blocks are pruned, and a start would drop the envelope.
    #[must_use]
    pub const fn covers_new_envelopes(self) -> bool {
        self.height.saturating_sub(self.last + 1).saturating_mul(self.per_block) <= self.memory as u64
    }

    /// Returns `envelopes` without those that were ordered soon after the move, or shortly before it if the new group
    /// may have forgotten them. `read` gives the envelopes of a block, or `None` if it is pruned.
    pub fn not_ordered<E>(
        self,
        mut envelopes: Vec<Bytes>,
        seen: &mut Seen,
        mut read: impl FnMut(u64) -> Result<Option<Vec<Bytes>>, E>,
    ) -> Result<Vec<Bytes>, E> {
        let (Self { last, height, per_block, memory }, Seen { digests, after, before }) = (self, seen);
        let digest_of = |envelope: &Bytes| Envelope::digest_of(envelope);
        let mut left: BTreeSet<_> = envelopes.iter().map(digest_of).filter(|it| !digests.contains(it)).collect();
        let mut look = |numbers: &mut dyn Iterator<Item = u64>, done: &mut Progress, most: usize| -> Result<(), E> {
            let mut numbers = numbers.skip(done.blocks);
            while let Some(number) = numbers.next().filter(|_| done.envelopes < most && !left.is_empty())
                && let Some(ordered) = read(number)?
            {
                for digest in ordered.iter().map(digest_of) {
                    left.remove(&digest);
                    digests.insert(digest);
                }
                done.blocks += 1;
                done.envelopes += ordered.len();
            }
            Ok(())
        };
        look(&mut (last + 1..height), after, MEMORIES_AFTER_A_MOVE * memory)?;
        // Search the blocks before the move too if many have followed it. Each envelope ordered since the move has
        // displaced an earlier one from the new group's memory of duplicates.
        if height.saturating_sub(last).saturating_mul(per_block) > memory as u64 / 2 {
            look(&mut (1..=last).rev(), before, memory)?;
        }
        envelopes.retain(|envelope| left.contains(&digest_of(envelope)));
        Ok(envelopes)
    }
}

/// The search for already ordered envelopes after a move stops at this multiple of the envelopes that a group
/// remembers. That suffices because the other members resubmit soon after the move.
const MEMORIES_AFTER_A_MOVE: usize = 4;

#[cfg(test)]
mod tests {
    use fabric_proto::block::Tip;

    use super::*;
    use crate::report::MemberReport;

    #[test]
    fn a_former_group_takes_envelopes_only_while_the_new_one_cannot_have_forgotten_the_move() {
        let takes = |height| Search { last: 3, height, per_block: 2, memory: 6 }.covers_new_envelopes();
        assert_eq!([0, 4, 7, 8].map(takes), [true, true, true, false]);
    }

    #[test]
    fn one_of_two_may_leave_once_the_other_serves_the_channel_and_has_all_decisions() {
        let (id, view) = (ChannelId::new("one").expect("a name"), View::flat(GroupId([1; 32]), 2).expect("a view"));
        let may_leave = |height, other: Presence| {
            let (others, delivered) = (&[(ReplicaId(1), other)], Some(InstanceId(7)));
            RemovedConsenter { channel: &id, view: &view, others, last: 3, height, delivered }.awaited().is_empty()
        };
        let reporting = |change: &dyn Fn(&mut MemberReport)| {
            let (channels, tip) = ([id.clone()].into(), Tip { number: 3, header_hash: [0; 32] });
            let samples = [(id.clone(), vec![tip])].into();
            let mut report =
                MemberReport { votes: true, delivered: InstanceId(7), channels, samples, ..MemberReport::default() };
            change(&mut report);
            Presence::Reporting(report.into())
        };
        assert!(may_leave(4, reporting(&|_| {})));
        assert!(!may_leave(4, reporting(&|it| it.samples.clear())));
        assert!(!may_leave(4, reporting(&|it| it.unserved = [id.clone()].into())));
        assert!(!may_leave(5, reporting(&|it| it.delivered = InstanceId(6))));
        assert!(
            may_leave(4, reporting(&|it| (it.channels, it.samples) = Default::default())),
            "it has removed the channel"
        );
        assert_eq!([4, 5].map(|height| may_leave(height, Presence::Away(None))), [false, true]);
    }

    #[test]
    fn a_backlog_that_was_ordered_since_is_not_passed_on_again() {
        let of = |numbers: &[u64]| numbers.iter().map(|number| Bytes::from(number.to_string())).collect::<Vec<_>>();
        let read = |number| Ok::<_, ()>(Some(of(&[number, 10 + number])));
        let search = |memory| {
            Search { last: 3, height: 6, per_block: 2, memory }.not_ordered(
                of(&[5, 9, 1, 12, 5]),
                &mut Seen::default(),
                read,
            )
        };
        assert_eq!(search(6), Ok(of(&[9])));
        assert_eq!(search(100), Ok(of(&[9, 1, 12])), "the new group drops those from before the move");
    }

    #[test]
    fn later_searches_read_only_new_blocks() {
        let of = |numbers: &[u64]| numbers.iter().map(|number| Bytes::from(number.to_string())).collect::<Vec<_>>();
        let (mut seen, mut blocks) = (Seen::default(), Vec::new());
        for (height, left) in [(6, of(&[6, 9])), (6, of(&[6, 9])), (7, of(&[9]))] {
            let read = |number: u64| {
                blocks.push(number);
                Ok::<_, ()>(Some(of(&[number])))
            };
            let search = Search { last: 3, height, per_block: 1, memory: 2 };
            assert_eq!(search.not_ordered(of(&[2, 5, 6, 9]), &mut seen, read), Ok(left));
        }
        assert_eq!(blocks, [4, 5, 3, 2, 6]);
    }
}
