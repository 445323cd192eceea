//! Schedules of regencies: in each, one process may come further than all others before the next one begins.
//!
//! A parted network loses everything that crosses it, of whatever kind. So whoever hears a proposal also hears the
//! votes, and what one process knows its neighbours know a moment later. Between two regencies that is not all that can
//! happen: a certificate may be with one process alone when the regency is left, and so may a decision. Here that is
//! enumerated.
//!
//! *A schedule.* In each round the network is parted in two sides, as in the other schedules, and each side gets
//! requests of its own. Either everything arrives on a side; or, where a side is a quorum, votes of one kind reach a
//! single process on it: it alone holds the certificates, or it alone delivers. The round is over when somebody asks
//! for a later regency, and the next one decides who enters it, and whose STOPDATA its leader hears first. The last
//! regency begins in a network that is whole.

use mod_smart::Voters;
use mod_smart::certificate::VoteKind;

use crate::twins::schedule::{Ending, Group, Length, Partition, Round, Schedule, Schedules};

/// Schedules of some regencies.
#[derive(Clone, Debug)]
pub struct Regencies {
    group: Group,
    /// What can happen in each regency but the last.
    rounds: Vec<Vec<Round>>,
}

impl Regencies {
    /// All schedules with this many regencies.
    pub fn all(group: Group, regencies: u32) -> Self {
        let every = rounds(&group);
        Self { group, rounds: vec![every; regencies as usize - 1] }
    }

    /// Those in which votes of the first kind reach a single process in the first regency, and so on.
    pub fn of_kinds(group: Group, kinds: &[VoteKind]) -> Self {
        let is_of = |round: &Round, kind| matches!(round.length, Length::Regency(_, heard) if heard == kind);
        let of = |&kind: &VoteKind| rounds(&group).into_iter().filter(|round| is_of(round, kind)).collect();
        Self { rounds: kinds.iter().map(of).collect(), group }
    }
}

impl Schedules for Regencies {
    fn numbers(&self) -> u64 {
        self.rounds.iter().map(|options| options.len() as u64).product()
    }

    fn schedule(&self, mut number: u64) -> Option<Schedule> {
        let mut choose = |options: &Vec<Round>| {
            let count = options.len() as u64;
            let chosen = options[(number % count) as usize];
            number /= count;
            chosen
        };
        let rounds = self.rounds.iter().map(&mut choose).collect();
        let ending = if self.group.twins.is_empty() { Ending::Whole } else { Ending::OneCopy };
        Some(Schedule { group: self.group.clone(), rounds, ending })
    }
}

/// What can happen in a regency.
fn rounds(group: &Group) -> Vec<Round> {
    Partition::all(group.processes().len()).flat_map(|partition| rounds_of(group, partition)).collect()
}

/// What can happen in a regency while the network is parted in this way.
fn rounds_of(group: &Group, partition: Partition) -> Vec<Round> {
    let processes = group.processes();
    let side = |of: usize| (0..processes.len()).filter(move |&other| partition.side(other) == partition.side(of));
    let is_in_quorum = |&process: &usize| {
        let ids: Voters = side(process).map(|other| processes[other]).collect();
        group.view.is_quorum(ids)
    };
    let alone = (0..processes.len()).filter(is_in_quorum);
    let lengths =
        alone.flat_map(|process| [VoteKind::Write, VoteKind::Accept].map(|heard| Length::Regency(process, heard)));
    let round = |length| Round { partition, length, restarted: None };
    std::iter::once(Length::Long).chain(lengths).map(round).collect()
}
