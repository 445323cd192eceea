//! Decides which block signatures count together.
//!
//! A decided block is final. A tentative block has a WRITE quorum in one regency (one leader's term), and is rolled
//! back if that regency ends too early. It is final once a quorum of nodes has signed it in *the same* regency, because
//! a quorum then holds the certificate that obliges later leaders to propose its batch
//! (docs/internals/weights.md#tentative-blocks). A signature marked as decided counts with those of any regency: a
//! correct node marks only final blocks so, and a malicious node could as well claim that regency.

use std::collections::{BTreeMap, BTreeSet};

use mod_smart::{Regency, ReplicaId, Voters};

/// Whether a block is decided or only tentative at the node that signs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Finality {
    /// The block's batch has a WRITE quorum in this regency (leader's term), but is not decided yet.
    Tentative(Regency),
    /// The block's batch is decided.
    Decided,
}

/// The nodes that have signed one block header, each with whether it reported the block as decided or as tentative.
#[derive(Clone, Debug, Default)]
pub struct Support(BTreeMap<ReplicaId, Finality>);

impl Support {
    /// Records whether a node signed the header as decided or as tentative. Only a decision or a later regency replaces
    /// an earlier report.
    pub fn add(&mut self, replica: ReplicaId, finality: Finality) {
        let known = self.0.entry(replica).or_insert(finality);
        *known = finality.max(*known);
    }

    /// All nodes that have signed the header.
    #[must_use]
    pub fn all(&self) -> Voters {
        self.of(|_| true)
    }

    /// The signers that report the block as decided.
    #[must_use]
    pub fn decided(&self) -> Voters {
        self.of(|finality| finality == Finality::Decided)
    }

    /// The sets of nodes whose signatures count together: for each regency (leader's term), those that signed
    /// tentatively in it plus those that report a decision. No set is empty.
    pub fn together(&self) -> impl Iterator<Item = Voters> {
        let finalities: BTreeSet<Finality> = self.0.values().copied().collect();
        finalities.into_iter().map(|one| self.of(|other| other == one || other == Finality::Decided))
    }

    fn of(&self, counts: impl Fn(Finality) -> bool) -> Voters {
        self.0.iter().filter(|(_, finality)| counts(**finality)).map(|(replica, _)| *replica).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sets(said: &[(u16, Finality)]) -> Vec<Vec<u16>> {
        let mut support = Support::default();
        said.iter().for_each(|(replica, finality)| support.add(ReplicaId(*replica), *finality));
        support.together().map(|voters| voters.iter().map(|replica| replica.0).collect()).collect()
    }

    #[test]
    fn tentative_signatures_count_with_those_of_their_regency_and_with_decided_ones() {
        use Finality::{Decided, Tentative};
        let (early, late) = (Tentative(Regency(0)), Tentative(Regency(3)));
        assert_eq!(sets(&[]), Vec::<Vec<u16>>::new());
        assert_eq!(sets(&[(0, early), (1, late), (2, early)]), [vec![0, 2], vec![1]]);
        assert_eq!(sets(&[(0, early), (1, Decided), (2, late)]), [vec![0, 1], vec![1, 2], vec![1]]);
    }

    #[test]
    fn nobody_becomes_less_sure() {
        use Finality::{Decided, Tentative};
        assert_eq!(sets(&[(0, Decided), (0, Tentative(Regency(9))), (1, Decided)]), [vec![0, 1]]);
        assert_eq!(
            sets(&[(0, Tentative(Regency(2))), (0, Tentative(Regency(1))), (1, Tentative(Regency(1)))]),
            [vec![1], vec![0]]
        );
    }
}
