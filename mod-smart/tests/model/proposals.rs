//! Model 3: a leader that sends PROPOSE before it is durable, and restarts.
//!
//! One regency and two instances, open together. Leader 0 is correct and crashes whenever it likes; its disk writes one
//! record at a time, in order. The adversary (replica 3) is silent, so a certificate needs the three correct WRITEs,
//! and a STOP of the leader alone moves nobody. No follower has a timer. *Properties.* A correct leader never sends two
//! proposals for one instance and epoch (others would name it an adversary for it). The regency can always finish or
//! end.

use std::fmt;

use crate::model::collects::{Value, Values};
use crate::model::explorer::{Model, always_possible, explore};
use crate::model::rules::Rules;
use crate::model::verdict::{breaks, holds};

struct Proposals {
    rules: Rules,
    blame: Blame,
}

/// Whether two proposals are wrong in themselves, or only what follows from them.
#[derive(PartialEq, Eq)]
enum Blame {
    Sending,
    Nothing,
}

const INSTANCES: usize = 2;

/// Most records on their way to the disk: enough for a resignation, two proposals and a withdrawal.
const UNSYNCED_MAX: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Record {
    Resignation,
    Withdrawal,
    Proposed(usize, Value),
}

/// What a sequence of records says.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Journal {
    has_resignation: bool,
    proposed: [Option<Value>; INSTANCES],
}

impl Journal {
    const fn with(mut self, record: Record) -> Self {
        match record {
            Record::Resignation => self.has_resignation = true,
            Record::Withdrawal => self.has_resignation = false,
            Record::Proposed(instance, value) => self.proposed[instance] = Some(value),
        }
        self
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct State {
    durable: Journal,
    /// The records on their way to the disk, oldest first.
    unsynced: [Option<Record>; UNSYNCED_MAX],
    has_resigned: bool,
    /// The followers have left the regency.
    is_over: bool,
    sent: [Values; INSTANCES],
    /// The WRITEs of the two correct followers. The leader's is its durable proposal.
    wrote: [[Option<Value>; 2]; INSTANCES],
}

impl State {
    /// What the running leader knows.
    fn memory(&self) -> Journal {
        self.unsynced.into_iter().flatten().fold(self.durable, Journal::with)
    }

    fn appending(mut self, record: Record) -> Option<Self> {
        *self.unsynced.iter_mut().find(|place| place.is_none())? = Some(record);
        Some(self)
    }

    fn sending(mut self, instance: usize, value: Value) -> Self {
        self.sent[instance] = self.sent[instance].with(value);
        self
    }
}

#[derive(Clone, Copy)]
enum Step {
    Append(Record),
    ProposeEarly(usize, Value),
    Sync(Record),
    Restart,
    Write(usize, usize, Value),
    Leave,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Append(record) => write!(f, "the leader appends {record:?}"),
            Self::ProposeEarly(instance, value) => write!(f, "the leader sends PROPOSE {value:?} for {instance} early"),
            Self::Sync(record) => write!(f, "{record:?} is durable, and what waited for it is sent"),
            Self::Restart => write!(f, "the leader restarts and has forgotten what was not durable"),
            Self::Write(replica, instance, value) => write!(f, "replica {replica} WRITEs {value:?} in {instance}"),
            Self::Leave => write!(f, "the followers join the STOP of the leader"),
        }
    }
}

impl Proposals {
    fn lead(&self, state: &State, each: &mut dyn FnMut(Step, State)) {
        let memory = state.memory();
        let change = if memory.has_resignation { Record::Withdrawal } else { Record::Resignation };
        if let Some(mut next) = state.appending(change) {
            if change == Record::Withdrawal && !self.rules.withdrawal_follows_proposals {
                next = State { durable: state.durable.with(change), ..*state };
            }
            each(Step::Append(change), next);
        }
        let is_durable = state.durable.has_resignation && !state.unsynced.contains(&Some(Record::Resignation));
        let is_early = memory.has_resignation && (is_durable || !self.rules.resignation_is_durable);
        let Some(instance) = memory.proposed.iter().position(Option::is_none) else { return };
        for value in Value::BOTH {
            let record = Record::Proposed(instance, value);
            match state.appending(record) {
                Some(next) if is_early => each(Step::ProposeEarly(instance, value), next.sending(instance, value)),
                Some(next) => each(Step::Append(record), next),
                None => {}
            }
        }
    }
}

impl Model for Proposals {
    type State = State;
    type Step = Step;
    type Key = State;

    fn start(&self) -> State {
        State {
            durable: Journal::default(),
            unsynced: [None; UNSYNCED_MAX],
            has_resigned: false,
            is_over: false,
            sent: [Values::NONE; INSTANCES],
            wrote: [[None; 2]; INSTANCES],
        }
    }

    fn steps(&self, state: &State, each: &mut dyn FnMut(Step, State)) {
        if !state.has_resigned {
            self.lead(state, each);
        } else if self.rules.resignation_is_joined {
            each(Step::Leave, State { is_over: true, ..*state });
        }
        if let Some(record) = state.unsynced[0] {
            let mut next = State { durable: state.durable.with(record), ..*state };
            next.unsynced[0] = None;
            next.unsynced.rotate_left(1);
            if let Record::Proposed(instance, value) = record {
                next = next.sending(instance, value);
            }
            each(Step::Sync(record), next);
        }
        let has_resigned = state.durable.has_resignation && self.rules.restarted_leader_resigns;
        each(Step::Restart, State { unsynced: [None; UNSYNCED_MAX], has_resigned, ..*state });
        for (instance, follower) in (0..INSTANCES).flat_map(|instance| [(instance, 0), (instance, 1)]) {
            for value in state.sent[instance].iter().filter(|_| state.wrote[instance][follower].is_none()) {
                let mut next = *state;
                next.wrote[instance][follower] = Some(value);
                each(Step::Write(follower + 1, instance, value), next);
            }
        }
    }

    fn broken(&self, state: &State) -> Option<String> {
        let two = self.blame == Blame::Sending && state.sent.contains(&Values::ALL);
        two.then(|| "ACCOUNTABILITY: a correct leader sent two proposals for one instance and epoch".to_owned())
    }

    fn key(&self, state: &State) -> State {
        *state
    }

    fn is_honest(&self, step: Step) -> bool {
        !matches!(step, Step::Restart)
    }
}

fn is_finished(state: &State) -> bool {
    let mut instances = state.durable.proposed.into_iter().zip(state.wrote);
    state.is_over || instances.all(|(proposed, wrote)| proposed.is_some() && wrote == [proposed; 2])
}

fn blaming(rules: Rules) -> Proposals {
    Proposals { rules, blame: Blame::Sending }
}

#[test]
fn a_regency_with_a_correct_leader_finishes_or_ends_whenever_it_restarts() {
    holds("a leader that restarts", always_possible(&blaming(Rules::ALL), is_finished), 500);
}

#[test]
fn a_leader_that_goes_on_after_a_forgotten_propose_looks_like_an_adversary() {
    let rules = Rules { restarted_leader_resigns: false, ..Rules::ALL };
    breaks("a restarted leader resigns", explore(&blaming(rules)), 5);
}

#[test]
fn a_leader_that_goes_on_after_a_forgotten_propose_splits_the_writes_for_ever() {
    let rules = Rules { restarted_leader_resigns: false, ..Rules::ALL };
    let model = Proposals { rules, blame: Blame::Nothing };
    breaks("a restarted leader resigns", always_possible(&model, is_finished), 6);
}

#[test]
fn a_propose_that_overtakes_the_resignation_is_forgotten_without_a_trace() {
    let rules = Rules { resignation_is_durable: false, ..Rules::ALL };
    breaks("the resignation is durable first", explore(&blaming(rules)), 5);
}

#[test]
fn so_is_one_that_the_withdrawal_overtakes() {
    let rules = Rules { withdrawal_follows_proposals: false, ..Rules::ALL };
    breaks("the withdrawal follows the proposals", explore(&blaming(rules)), 7);
}

#[test]
fn followers_that_ignore_a_resignation_need_their_timers() {
    let rules = Rules { resignation_is_joined: false, ..Rules::ALL };
    breaks("followers join a resignation", always_possible(&blaming(rules), is_finished), 3);
}
