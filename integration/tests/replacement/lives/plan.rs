//! Derives a life from its number: the setup of its nodes, the beginning of its channel, its steps.

use blockcutter::Level;
use fastrand::Rng;

#[derive(Debug)]
pub struct Plan {
    /// In which order the nodes join.
    pub order: [u16; 4],
    pub oddity: Oddity,
    pub beginning: Beginning,
    /// Does a second channel stay in the first group?
    pub has_bystander: bool,
    /// Are checkpoints so frequent that a short absence ends in a state transfer?
    pub has_short_log: bool,
    /// Is more ordered in the end than a group remembers?
    pub is_long: bool,
    /// The level that all nodes consent to from the beginning, if any.
    pub level: Option<Level>,
    /// Before which step they consent to the highest level, one after the other.
    pub rises_before: Option<usize>,
    /// Do groups without channels end within the life?
    pub has_short_quiescence: bool,
    /// Each with the node that it concerns.
    pub steps: Vec<(Step, u16)>,
}

/// What is special about the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Oddity {
    None,
    /// This one serves no clients until the end.
    WithoutClients(u16),
    /// None serves clients: a standalone frontend does.
    BehindFrontend,
    /// This one votes, and withholds its block signatures.
    Withholds(u16),
    /// This one gives wrong blocks to other nodes, also when it is no consenter any more.
    Misleads(u16),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Beginning {
    /// All join with the genesis block.
    Joined,
    /// The last one has joined with a wrong one before the others come.
    WronglyJoined,
    /// Orderers of Fabric left so many percent of a chain at each node. The last node may come only before a later
    /// step.
    TakenOver { percent: [usize; 4], last_comes_before: Option<usize> },
}

/// What an operator or fate does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// A node is killed at some moment, and started again.
    Crash,
    /// All are, at once. If it can be spared, one stays down until the others have ordered again.
    CrashAll,
    /// A node is down while the others decide some dozen times.
    Absence,
    /// A follower is killed between a block and its certificate.
    TornCopy,
    /// A node starts with a block that nobody has ordered.
    ForeignBlock,
    /// The channel is removed at a node and joined again.
    JoinAgain(With),
    /// The same, with a wrong block before the right one.
    JoinWrongly(With),
    /// A node's disk is lost.
    Wipe(With),
    /// The blocks of a node are backed up.
    BackUp,
    /// Its disk is lost, and the backup restored.
    Restore,
    /// A consenter goes, or the one that is missing comes.
    Move,
    /// A consenter gets another enrolment key.
    Replace,
    /// The folders of groups that no channel uses are deleted.
    DeleteGroups,
    /// The shared settings change, after some mistakes, and nodes are killed on the way.
    Settings,
}

/// The block that a channel is joined with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum With {
    Genesis,
    NewestConfig,
}

impl Plan {
    pub fn of(number: u64, random: &mut Rng) -> Self {
        let mut order = [1, 2, 3, 4];
        random.shuffle(&mut order);
        let oddity = match number % 8 {
            // Who fetches blocks asks the first nodes first.
            1 | 5 => Oddity::Misleads(random.u16(1..=2)),
            2 => Oddity::WithoutClients(order[3]),
            6 => Oddity::BehindFrontend,
            3 | 7 => Oddity::Withholds(order[3]),
            _ => Oddity::None,
        };
        let beginning = match number % 16 {
            4 | 9 | 12 => Beginning::TakenOver {
                percent: shared_by_a_correct_node(order.map(|_| random.usize(50..=100)), oddity),
                last_comes_before: (number % 32 == 12).then(|| random.usize(1..STEPS_TAKEN)),
            },
            8 | 10 => Beginning::WronglyJoined,
            _ => Beginning::Joined,
        };
        let (is_long, has_frontend) = (number.is_multiple_of(LONG_EVERY), oddity == Oddity::BehindFrontend);
        let (opening, choice) = if has_frontend {
            (&[Step::Move][..], STEPS_BEHIND_FRONTEND)
        } else {
            (OPENINGS[number as usize % OPENINGS.len()], STEPS)
        };
        let mut steps: Vec<_> = opening.iter().map(|step| (*step, order[0])).collect();
        steps.resize_with(STEPS_TAKEN, || (choice[random.usize(..choice.len())], random.u16(1..=4)));
        if is_long {
            // What it leaves over is still in a journal when the new group has forgotten it.
            steps.push((Step::Move, order[0]));
        }
        if matches!(number % 19, 1 | 5 | 6 | 10) {
            // The first change needs a level, and the second does not.
            for at in [number as usize / 3 % 3, STEPS_TAKEN - 1] {
                steps.insert(at, (Step::Settings, order[at % 4]));
            }
        }
        let has_bystander = number % 5 == 2 && !has_frontend;
        let has_short_log = !is_long && number % 3 != 2;
        let (is_raised, has_short_quiescence) = (number % 13 > 5, number % 11 > 5);
        let (level, rises_before) = match (is_raised, number % 17) {
            (true, 2 | 10 | 14 | 16) => (Some(Level::FORGETTING), None),
            (true, 0 | 7 | 12) => (Some(Level::FORGETTING), Some(STEPS_TAKEN / 2)),
            (true, _) => (Some(Level::HIGHEST), None),
            (false, _) => (None, None),
        };
        Self {
            order,
            oddity,
            beginning,
            has_bystander,
            has_short_log,
            is_long,
            level,
            rises_before,
            has_short_quiescence,
            steps,
        }
    }

    pub const fn is_taken_over(&self) -> bool {
        matches!(self.beginning, Beginning::TakenOver { .. })
    }

    /// Keys are made for a life, with one to spare, unless signed blocks or a frontend tie it to those of the test
    /// data.
    pub fn has_own_keys(&self) -> bool {
        !self.is_taken_over() && self.oddity != Oddity::BehindFrontend
    }
}

/// A node that keeps its newest blocks from the others ends with another chain than theirs, and nobody owes it service.
fn shared_by_a_correct_node(mut percent: [usize; 4], oddity: Oddity) -> [usize; 4] {
    if let Oddity::Misleads(id) = oddity {
        let own = std::mem::take(&mut percent[usize::from(id) - 1]);
        percent[usize::from(id) - 1] = own.min(percent.into_iter().max().unwrap());
    }
    percent
}

/// Steps at one node that chance seldom puts in a row. Their number is prime, so each meets every kind of life.
const OPENINGS: [&[Step]; 7] = [
    &[],
    &[Step::Move, Step::DeleteGroups, Step::JoinAgain(With::Genesis)],
    &[Step::Move, Step::TornCopy, Step::Move],
    &[Step::Absence],
    &[Step::Move, Step::JoinWrongly(With::NewestConfig)],
    &[Step::ForeignBlock],
    &[Step::BackUp, Step::Replace, Step::Restore],
];

const STEPS: &[Step] = &[
    Step::Crash,
    Step::CrashAll,
    Step::Absence,
    Step::TornCopy,
    Step::ForeignBlock,
    Step::JoinAgain(With::Genesis),
    Step::JoinAgain(With::NewestConfig),
    Step::JoinWrongly(With::Genesis),
    Step::JoinWrongly(With::NewestConfig),
    Step::Wipe(With::Genesis),
    Step::Wipe(With::NewestConfig),
    Step::BackUp,
    Step::Restore,
    Step::Move,
    Step::Move,
    Step::Replace,
    Step::DeleteGroups,
];

/// The genesis block of these lives names no address that serves blocks, so nobody joins with it again.
const STEPS_BEHIND_FRONTEND: &[Step] =
    &[Step::Crash, Step::CrashAll, Step::Absence, Step::Move, Step::JoinAgain(With::NewestConfig)];

const STEPS_TAKEN: usize = 6;

/// How many lives it is from one long one to the next.
const LONG_EVERY: u64 = 128;
