//! When a consenter asks whether its channel has moved without it
//! (docs/internals/membership.md#a-member-that-missed-the-move).

use std::time::Duration;

use fabric_channel::{BlockVerifier, ChannelConfig, Consenter, consenter_set};
use fabric_proto::block::Tip;
use fabric_proto::common::Block;
use mod_smart::{ReplicaId, View, Voters};

use crate::forks::{self, Chain};
use crate::guard;
use crate::serving::{Reason, Verdict};

/// Whether the group is working on the channel. `orders` says that the group's state has opened the channel and has not
/// let it move.
///
/// Links alone do not show that a group works: restored members of a dead group link with each other, and never vote.
#[must_use]
pub const fn is_at_work(verdict: &Verdict, orders: bool) -> bool {
    orders && matches!(verdict.reason(), None | Some(Reason::Fetching | Reason::Behind))
}

/// Whether this node, if it finds no config block that has moved the channel, also compares the orderers' blocks with
/// its own.
///
/// The block of a disaster recovery may have the number of one of our blocks. Then no move follows our chain, and the
/// others refuse the links over which they would report their [block hashes](crate::forks).
#[must_use]
pub const fn compares_chains(verdict: &Verdict) -> bool {
    matches!(verdict.reason(), Some(Reason::NoQuorum | Reason::Forked))
}

/// Whether the members have another chain than `me`, or `None` if `evidence` does not decide that. Each member
/// shows its block with the number of our newest, or its own newest block if its chain is shorter.
///
/// A fork takes at least two differing members, and so many that the rest is no quorum. Fewer may be the ones that were
/// left behind. Only an agreeing quorum refutes a fork, because fewer may have been left behind with us, and a shorter
/// chain may end below the fork.
#[must_use]
pub fn is_contradicted(chain: &impl Chain, me: ReplicaId, evidence: &[(ReplicaId, Tip)], view: &View) -> Option<bool> {
    // Ignore answers from this node's own address, which may lead to a forgotten frontend. Ignore block 0 too: another
    // genesis block means a wrong join, and no fork.
    let others = || evidence.iter().filter(|(member, theirs)| *member != me && theirs.number > 0);
    let differing = others().filter(|(_, theirs)| forks::differing(chain, *theirs).is_some());
    let differing: Voters = differing.map(|(member, _)| *member).collect();
    let tip = chain.tip()?;
    let agreeing = others().filter(|(_, theirs)| *theirs == tip).map(|(member, _)| *member).chain([me]).collect();
    if view.is_quorum(agreeing) {
        return Some(false);
    }
    let rest = view.replicas().filter(|member| !differing.contains(*member)).collect();
    (!view.is_quorum(rest) && differing.len() >= 2).then_some(true)
}

/// Whether our own ledger says that this node should leave the channel's group. `None` if the ledger has no change of
/// group after block `opened_at`; others may then prove one. `moves` are the numbers of the config blocks that change
/// the group, oldest first. `next` is the first block without a certificate.
///
/// A member stays until it has the move's certificate itself. A faulty member could show the certificate once, and
/// withhold it after the others have left and sign no more.
#[must_use]
pub fn by_own_ledger(opened_at: u64, next: u64, moves: impl IntoIterator<Item = u64>) -> Option<bool> {
    moves.into_iter().find(|number| *number > opened_at).map(|number| number < next)
}

/// Verifies the config blocks that one orderer sends, in order, to find one that moves the channel to another group.
#[derive(Debug)]
pub struct MoveVerifier {
    config: ChannelConfig,
    is_proof: bool,
}

/// A config block from another orderer that moves the channel to another group. It counts only once the headers before
/// it are seen to follow our chain: another channel of the same name may have had the same consenters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MoveEvidence {
    block: Tip,
    /// Whether the signatures alone prove this block: BlockValidation was too strict for malicious nodes to have signed
    /// it, or a config block before it, by themselves.
    is_proof: bool,
}

/// The config blocks by which, according to each member that has answered, the channel has moved to another group.
#[derive(Debug, Default)]
pub struct MoveReports(Vec<(ReplicaId, Tip)>);

impl MoveVerifier {
    /// Starts from `config`, our newest configuration.
    #[must_use]
    pub const fn new(config: ChannelConfig) -> Self {
        Self { config, is_proof: true }
    }

    /// Verifies the next config block, and returns it if it moves the channel to another group.
    ///
    /// # Errors
    ///
    /// No peer would accept the block.
    pub fn advance(&mut self, number: u64, block: &Block) -> Result<Option<MoveEvidence>, String> {
        let header_hash = block.header.as_ref().ok_or("a block without a header")?.hash();
        BlockVerifier::new(&self.config).verify_block(block, number, None).map_err(|why| why.to_string())?;
        let later = ChannelConfig::from_block(block).map_err(|why| why.to_string())?;
        if later.channel_id() != self.config.channel_id() {
            return Err(format!("block {number} configures another channel"));
        }
        self.is_proof &= guard::weak_policy(&self.config).is_none();
        let moves = !consenter_set::is_same(&self.config, &later);
        self.config = later;
        Ok(moves.then_some(MoveEvidence { block: Tip { number, header_hash }, is_proof: self.is_proof }))
    }
}

impl MoveReports {
    /// Records a move that `member` has shown, and returns whether the move is certain: by its signatures, or because a
    /// correct member is among those that show it. An address without a member may be a frontend's, and does not count.
    pub fn hear(&mut self, member: Option<ReplicaId>, evidence: MoveEvidence, view: &View) -> bool {
        self.0.extend(member.map(|member| (member, evidence.block)));
        let agreeing = self.0.iter().filter(|(_, block)| *block == evidence.block);
        evidence.is_proof || view.is_any_correct(agreeing.map(|(member, _)| *member).collect())
    }
}

/// The id of the consenter that answers at `address`. A consenter's configured port may serve the cluster alone, so any
/// port on its host counts, unless that host has several consenters.
#[must_use]
pub fn consenter_at(consenters: &[Consenter], address: &str) -> Option<u32> {
    let host = address.rsplit_once(':')?.0;
    let there: Vec<_> = consenters.iter().filter(|it| it.host.eq_ignore_ascii_case(host)).collect();
    there.iter().find(|it| there.len() == 1 || it.address().eq_ignore_ascii_case(address)).map(|it| it.id)
}

/// Limits how often a consenter whose group does not work asks whether the channel has moved without it. Each search
/// costs a connection to every orderer.
#[derive(Clone, Debug)]
pub struct Searches {
    /// When the group last worked on the channel, or the last search for a missed move began.
    since: Duration,
    pause: Duration,
    first: u64,
}

impl Searches {
    /// Starts the timer for the first search. `first` is the ledger's first unpruned block.
    #[must_use]
    pub const fn new(now: Duration, first: u64) -> Self {
        Self { since: now, pause: PAUSE_MIN, first }
    }

    /// Whether to search for a missed move now. A search is due at once when the ledger's `first` block changes,
    /// because skipping pruned blocks may have brought the proof of a move.
    pub fn is_due(&mut self, now: Duration, is_at_work: bool, first: u64) -> bool {
        if is_at_work {
            *self = Self::new(now, first);
            return false;
        }
        let is_due = first != self.first || now >= self.since + self.pause;
        if is_due {
            *self = Self { since: now, pause: (2 * self.pause).min(PAUSE_MAX), first };
        }
        is_due
    }
}

const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(60);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_has_the_block_of_a_move_leaves_only_with_its_certificate() {
        assert_eq!([9, 10].map(|next| by_own_ledger(4, next, [0, 4, 9])), [Some(false), Some(true)]);
        assert_eq!(by_own_ledger(4, 9, [0, 4]), None);
    }

    #[test]
    fn a_move_that_one_node_could_sign_counts_only_if_a_correct_member_shows_the_same_block() {
        let evidence = |hash, is_proof| MoveEvidence { block: Tip { number: 9, header_hash: [hash; 32] }, is_proof };
        let (mut reports, view) = (MoveReports::default(), View::flat(mod_smart::GroupId([1; 32]), 4).unwrap());
        let said = [(Some(1), 1), (Some(1), 1), (None, 1), (Some(2), 2), (Some(3), 2)];
        let heard = said.map(|(member, hash)| reports.hear(member.map(ReplicaId), evidence(hash, false), &view));
        assert_eq!(heard, [false, false, false, false, true]);
        assert!(MoveReports::default().hear(None, evidence(1, true), &view));
    }

    /// What member 0 of `n` finds with the chain `abc`, if members show these numbers and hashes.
    fn found(n: usize, evidence: &[(u16, u64, u8)]) -> Option<bool> {
        let view = View::flat(mod_smart::GroupId([1; 32]), n).unwrap();
        let evidence: Vec<_> = evidence
            .iter()
            .map(|&(id, number, hash)| (ReplicaId(id), Tip { number, header_hash: [hash; 32] }))
            .collect();
        is_contradicted(&&b"abc"[..], ReplicaId(0), &evidence, &view)
    }

    #[test]
    fn a_fork_takes_two_other_members_and_more_than_f_each_counted_once() {
        let (own, first, second, third) = ((0, 2, b'C'), (1, 2, b'C'), (2, 1, b'B'), (3, 2, b'C'));
        for n in 2..=4 {
            assert_ne!(found(n, &[own, first, first]), Some(true), "{n}");
        }
        assert_eq!([3, 4].map(|n| found(n, &[first, second])), [Some(true); 2]);
        assert_ne!(found(7, &[first, second]), Some(true));
        assert_eq!(found(7, &[first, second, third]), Some(true));
        assert_ne!(found(4, &[(1, 0, b'A'), (2, 0, b'A')]), Some(true));
    }

    #[test]
    fn as_many_members_as_a_recovery_may_leave_behind_show_no_fork_to_the_others() {
        let differing = |count: u16| (1..=count).map(|id| (id, 2, b'C')).collect::<Vec<_>>();
        for (n, left_behind) in [(4, 1), (6, 2), (7, 2), (9, 3), (12, 4)] {
            assert_eq!(found(n, &differing(left_behind)), None, "{n}");
            assert_eq!(found(n, &differing(left_behind + 1)), Some(true), "{n}");
        }
    }

    #[test]
    fn only_a_quorum_with_our_newest_block_takes_a_fork_back() {
        assert_eq!(found(4, &[]), None);
        assert_eq!(found(4, &[(1, 2, b'c'), (1, 2, b'c')]), None);
        assert_eq!(found(4, &[(1, 1, b'b'), (2, 1, b'b'), (3, 1, b'b')]), None);
        assert_eq!(found(4, &[(1, 2, b'c'), (2, 2, b'c'), (3, 2, b'C')]), Some(false));
    }

    #[test]
    fn an_address_speaks_for_a_consenter_only_if_it_is_its_own_or_on_a_host_that_it_has_alone() {
        let genesis = include_bytes!("../../fabric-channel/tests/data/bft/genesis.block");
        let config = ChannelConfig::from_block(&prost::Message::decode(&genesis[..]).unwrap()).unwrap();
        let places = config.consenters().iter().zip([("a", 1), ("b", 1), ("b", 2)]);
        let consenters: Vec<_> =
            places.map(|(it, (host, port))| Consenter { host: host.to_owned(), port, ..it.clone() }).collect();
        let found = ["A:9", "b:2", "b:9", "c:1"].map(|address| consenter_at(&consenters, address));
        assert_eq!(found, [Some(1), Some(3), None, None]);
    }

    #[test]
    fn members_of_a_dead_group_that_link_now_and_then_put_no_search_off() {
        let mut searches = Searches::new(Duration::ZERO, 0);
        let is_due = |second: &u64| {
            let reason = if second % 14 < 11 { Reason::JournalsLost } else { Reason::NoQuorum };
            searches.is_due(Duration::from_secs(*second), is_at_work(&Verdict::Waiting(reason.into()), true), 0)
        };
        assert_eq!((0..200).filter(is_due).collect::<Vec<_>>(), [10, 30, 70, 130, 190]);
    }
}
