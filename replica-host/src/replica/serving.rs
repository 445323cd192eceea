//! Serves other members' requests for stored data from blocking threads: journal decisions or checkpoint chunks.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use mod_smart::allowance::Allowance;
use mod_smart::{InstanceId, Message, ReplicaId};
use tokio::sync::Semaphore;

use crate::checkpoint::{CheckpointError, CheckpointStore};
use crate::journal::{JournalError, JournalReader};
use crate::mesh::MeshHandle;
use crate::replica::clock::Clock;
use crate::replica::decision_budget::DecisionBudget;

#[derive(Debug)]
pub(crate) struct Serving {
    mesh: MeshHandle,
    decisions: JournalReader,
    checkpoints: Arc<CheckpointStore>,
    /// Running reads by requester, so that one that asks too much does not delay the others.
    readings: BTreeMap<ReplicaId, Arc<Semaphore>>,
    /// How much of the decision log each member may still get in this fetch interval.
    allowances: BTreeMap<ReplicaId, Arc<Mutex<Allowance>>>,
    clock: Clock,
    budget: DecisionBudget,
    damage: Arc<DamageSeen>,
}

/// Damage found while reading for another member, for log lines and status displays. Damaged data is never sent. The
/// other members repair the journal at the next start.
#[derive(Debug, Default)]
pub struct DamageSeen {
    count: AtomicU64,
    last: Mutex<Option<String>>,
}

impl DamageSeen {
    /// How often damage was found, and the description of the latest.
    #[must_use]
    pub fn read(&self) -> (u64, Option<String>) {
        let last = self.last.lock().unwrap_or_else(PoisonError::into_inner).clone();
        (self.count.load(Ordering::Relaxed), last)
    }

    /// Counts damage, and logs it whenever the count is a power of two.
    fn note(&self, what: &str) {
        let count = self.count.fetch_add(1, Ordering::Relaxed) + 1;
        *self.last.lock().unwrap_or_else(PoisonError::into_inner) = Some(what.to_owned());
        if count.is_power_of_two() {
            tracing::error!(count, "what was durable is damaged, and is not given to others: {what}");
        }
    }
}

impl Serving {
    #[must_use]
    pub(crate) fn new(
        mesh: MeshHandle,
        decisions: JournalReader,
        checkpoints: Arc<CheckpointStore>,
        damage: Arc<DamageSeen>,
        clock: Clock,
        budget: DecisionBudget,
    ) -> Self {
        let (readings, allowances) = (BTreeMap::new(), BTreeMap::new());
        Self { mesh, decisions, checkpoints, readings, allowances, clock, budget, damage }
    }

    /// Sends decisions from `from` on, as many as fit one message and the member's allowance.
    pub(crate) fn send_decisions(&mut self, to: ReplicaId, from: InstanceId) {
        let allowance = Arc::clone(self.allowances.entry(to).or_default());
        let now = self.clock.now();
        let Some(reservation) = self.budget.reserve(&mut lock(&allowance), now) else { return };
        let (decisions, mesh, damage) = (self.decisions.clone(), self.mesh.clone(), Arc::clone(&self.damage));
        self.read(to, move || match reservation.read(&decisions, from, || lock(&allowance)) {
            Ok(Some((_, encoded))) => mesh.send(to, &encoded),
            Ok(None) => tracing::debug!(%to, %from, "asked for decisions not kept here"),
            Err(error @ JournalError::NotKept { .. }) => tracing::debug!(%to, %from, %error, "asked for decisions"),
            Err(error) if error.is_damage() => damage.note(&error.to_string()),
            Err(error) => tracing::error!(%error, %from, "cannot read decisions for replica {to}"),
        });
    }

    /// Sends one chunk of a checkpoint, if that is still kept.
    pub(crate) fn send_chunk(&mut self, to: ReplicaId, instance: InstanceId, index: u32) {
        let (checkpoints, mesh, damage) = (Arc::clone(&self.checkpoints), self.mesh.clone(), Arc::clone(&self.damage));
        self.read(to, move || match checkpoints.read_chunk(instance, index) {
            Ok(Some(chunk)) => mesh.send(to, &Message::Chunk(instance, index, chunk).encode()),
            Ok(None) => tracing::debug!(%to, %instance, index, "asked for a chunk not kept here"),
            Err(error @ CheckpointError::Damaged { .. }) => damage.note(&error.to_string()),
            Err(error) => tracing::error!(%error, %instance, "cannot read a checkpoint for replica {to}"),
        });
    }

    /// Drops the read if [`READINGS_MAX`] are running for this member, which then asks again.
    fn read(&mut self, to: ReplicaId, reading: impl FnOnce() + Send + 'static) {
        let places = self.readings.entry(to).or_insert_with(|| Arc::new(Semaphore::new(READINGS_MAX)));
        let Ok(place) = Arc::clone(places).try_acquire_owned() else { return };
        tokio::task::spawn_blocking(move || {
            reading();
            drop(place);
        });
    }
}

fn lock(allowance: &Mutex<Allowance>) -> MutexGuard<'_, Allowance> {
    allowance.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Concurrent reads for one member.
const READINGS_MAX: usize = 16;
