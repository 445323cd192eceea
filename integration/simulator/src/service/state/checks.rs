//! What the checks of the properties remember of a run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{Receiver, Sender, channel};

use mod_smart::{Digest, InstanceId};

use crate::clocks::TODAY_US;
use crate::queue::Place;
use crate::service::linearizability::Entry;
use crate::service::map::{ABSENT, Executed, Operation, Value};

pub(in crate::service) struct Checks {
    /// By key, and by the operation's id, which is the moment of its invocation.
    pub history: BTreeMap<u64, BTreeMap<u64, Entry>>,
    pub witness: (Sender<Executed>, Receiver<Executed>),
    /// In the order of their positions, with their ids.
    pub executions: Vec<Executed>,
    pub executed: BTreeSet<u64>,
    /// The agreed time of each node's last execution.
    pub times: BTreeMap<Place, u64>,
    /// By membership and instance. A founding state is that of instance 0.
    pub decisions: BTreeMap<(u64, InstanceId), Vec<Digest>>,
    pub states: BTreeMap<(u64, InstanceId), Digest>,
    /// The replicas that have ever run, by node and membership.
    pub started: BTreeSet<(Place, u64)>,
}

impl Default for Checks {
    fn default() -> Self {
        Self {
            history: BTreeMap::new(),
            witness: channel(),
            executions: Vec::new(),
            executed: BTreeSet::new(),
            times: BTreeMap::new(),
            decisions: BTreeMap::new(),
            states: BTreeMap::new(),
            started: BTreeSet::new(),
        }
    }
}

impl Checks {
    /// Where a map reports what it executes.
    pub fn witness(&self) -> Sender<Executed> {
        self.witness.0.clone()
    }

    pub fn on_invoked(&mut self, Operation { id, key, access }: Operation) {
        self.history.entry(key).or_default().insert(id, Entry { access, invoked: id, returned: None });
    }

    pub fn on_returned(&mut self, operation: Operation, moment: u64, found: Value) {
        if let Some(entry) = self.history.entry(operation.key).or_default().get_mut(&operation.id) {
            entry.returned = Some((moment, found));
        }
    }

    pub fn on_started(&mut self, place: Place, membership: u64) {
        self.started.insert((place, membership));
    }

    /// What a member that lags by one write would answer.
    pub fn value_before_last_write(&self, key: u64) -> Value {
        let last = self.executions.iter().rev().find(|it| it.operation.is_some_and(|operation| operation.key == key));
        last.map_or(ABSENT, |executed| executed.found)
    }

    /// Whether the group of this membership has decided anything.
    pub fn has_begun(&self, membership: u64) -> bool {
        self.decisions.contains_key(&(membership, InstanceId(1)))
    }

    pub fn judge(&mut self, executed: Executed, clock_max: u64) -> Result<(), (&'static str, String)> {
        let Executed { position, micros, operation, .. } = executed;
        if let Some(first) = self.executions.get(position as usize - 1) {
            return if *first == executed {
                Ok(())
            } else {
                Err(("agreement", format!("{executed:?}, not {first:?}")))
            };
        }
        let before = self.executions.last().map_or(TODAY_US, |last| last.micros);
        self.executions.push(executed);
        if !operation.is_some_and(|operation| self.executed.insert(operation.id)) {
            return Err(("exactly once", format!("{operation:?} again, at position {position}")));
        }
        if !(before..=clock_max).contains(&micros) {
            return Err(("time", format!("position {position} at {micros}, outside of {before} to {clock_max}")));
        }
        Ok(())
    }
}
