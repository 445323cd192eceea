//! Serves other members' requests for stored data from blocking threads: journal decisions or checkpoint chunks.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use mod_smart::allowance::Allowance;
use mod_smart::{InstanceId, Message, ReplicaId};
use tokio::sync::Semaphore;

use crate::checkpoint::{CheckpointError, CheckpointStore, DamagedFile, KEPT};
use crate::disk::DiskError;
use crate::journal::{JournalError, JournalReader};
use crate::log::pace::paced;
use crate::mesh::MeshHandle;
use crate::replica::clock::Clock;
use crate::replica::decision_budget::DecisionBudget;

#[derive(Debug)]
pub struct Serving {
    mesh: MeshHandle,
    decisions: JournalReader,
    checkpoints: Arc<CheckpointStore>,
    /// For each member, the permits that bound the disk reads which run for it, so that one that asks too much does not
    /// delay the others.
    readings: BTreeMap<ReplicaId, Arc<Semaphore>>,
    /// For each member, how many bytes of past decisions it may still get in the current period.
    allowances: BTreeMap<ReplicaId, Arc<Mutex<Allowance>>>,
    clock: Clock,
    budget: DecisionBudget,
    damage: Arc<DamageSeen>,
}

/// The damage found in the journal and the checkpoints, for log lines and status displays. It is found at the start, by
/// the periodic verification (scrub), or while reading for another member. Damaged data is never sent. The other
/// members repair the journal at the next start.
#[derive(Debug, Default)]
pub struct DamageSeen {
    count: AtomicU64,
    last: Mutex<Option<String>>,
    /// The instance of the newest checkpoint when damage was last found. Once enough newer checkpoints exist, the
    /// damaged file is not needed and the damage counts as repaired.
    outdated_after: Mutex<Option<InstanceId>>,
    /// Whether the start has set the journal aside as damaged.
    is_journal_lost: AtomicBool,
    /// A reader of the journal, which is set once the replica runs.
    journal: OnceLock<JournalReader>,
    /// Why the marker file that records lost votes could not be written. The replica keeps trying, and ends once it is
    /// written.
    pub(super) unwritten_marker: OnceLock<String>,
}

impl DamageSeen {
    /// How often damage was found, and the description of the latest.
    #[must_use]
    pub fn read(&self) -> (u64, Option<String>) {
        let last = self.last.lock().unwrap_or_else(PoisonError::into_inner).clone();
        (self.count.load(Ordering::Relaxed), last)
    }

    /// What is missing or damaged in the running journal, so that the replica would lose its vote at a restart.
    #[must_use]
    pub fn journal_flaw(&self) -> Option<String> {
        self.journal.get()?.flaw()
    }

    /// Describes damage that is not repaired yet: a flaw of the running journal, or else the latest damage found. The
    /// latter lasts until the replica votes again and has replaced the checkpoints that it kept at the time. `kept` are
    /// the checkpoints that it keeps at present, oldest first.
    #[must_use]
    pub fn unrepaired(&self, is_silent: bool, kept: &[InstanceId]) -> Option<String> {
        let outdated_after = *self.outdated_after.lock().unwrap_or_else(PoisonError::into_inner);
        let is_needed = outdated_after.is_some_and(|after| kept.iter().filter(|it| **it > after).count() < KEPT);
        let lasts = is_needed || is_silent && self.is_journal_lost.load(Ordering::Relaxed);
        self.journal_flaw().or_else(|| self.read().1.filter(|_| lasts))
    }

    /// The disk error that keeps a replica from recording that it has forgotten votes. While it lasts, the replica
    /// neither votes nor restarts.
    #[must_use]
    pub fn write_fault(&self) -> Option<String> {
        self.unwritten_marker.get().cloned()
    }

    /// Verifies one checkpoint or journal segment that the next start needs, and records any damage. To verify all,
    /// count `step` up from 0 until the result is `None`. Returns the number of bytes that were read. Blocks the
    /// thread.
    pub fn scrub(&self, checkpoints: &CheckpointStore, step: u32) -> Option<u64> {
        // Only errors that a restart would meet again count. A process that is out of descriptors, for example, has
        // lost nothing.
        let lost = |error: &DiskError| error.outlasts_a_restart().then(|| error.to_string());
        let read = match step.checked_sub(CHECKPOINT_STEPS) {
            None => match checkpoints.verify(step as usize).unwrap_or(Ok(Ok(0))) {
                Ok(read) => read.map_err(|DamagedFile { file, reason }| Some(format!("{file}: {reason}"))),
                Err(CheckpointError::Disk(error)) => Err(lost(&error)),
                Err(error) => Err(Some(error.to_string())),
            },
            Some(nth) => self.journal.get()?.verify(nth)?.map_err(|error| match &error {
                JournalError::Disk(error) => lost(error),
                _ => Some(error.to_string()),
            }),
        };
        match &read {
            Err(Some(what)) if step < CHECKPOINT_STEPS => self.note(what, checkpoints),
            // Damage in the journal is only counted and logged here. The journal's reader itself tracks whether it is
            // repaired.
            Err(Some(what)) => log_damage(self.count(what), what),
            _ => {}
        }
        Some(read.unwrap_or(0))
    }

    pub(super) fn note_journal(&self, what: &str) {
        self.is_journal_lost.store(true, Ordering::Relaxed);
        self.count(what);
    }

    /// Records damage that newer checkpoints will make harmless. `newest` is the newest good checkpoint. Returns how
    /// often damage was found so far.
    pub(super) fn note_checkpoint(&self, what: &str, newest: InstanceId) -> u64 {
        *self.outdated_after.lock().unwrap_or_else(PoisonError::into_inner) = Some(newest);
        self.count(what)
    }

    /// Records damage that needs no further repair. Returns how often damage was found so far.
    pub fn count(&self, what: &str) -> u64 {
        *self.last.lock().unwrap_or_else(PoisonError::into_inner) = Some(what.to_owned());
        self.count.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Counts damage that a read has found, and logs it.
    fn note(&self, what: &str, checkpoints: &CheckpointStore) {
        let count = self.note_checkpoint(what, checkpoints.instances().pop().unwrap_or(InstanceId(0)));
        log_damage(count, what);
    }
}

fn log_damage(count: u64, what: &str) {
    if count.is_power_of_two() {
        tracing::error!(count, "what was durable is damaged, and is not given to others: {what}");
    }
}

impl Serving {
    #[must_use]
    pub(crate) fn with_budget(
        mesh: MeshHandle,
        decisions: JournalReader,
        checkpoints: Arc<CheckpointStore>,
        damage: Arc<DamageSeen>,
        clock: Clock,
        budget: DecisionBudget,
    ) -> Self {
        damage.journal.get_or_init(|| decisions.clone());
        let (readings, allowances) = (BTreeMap::new(), BTreeMap::new());
        Self { mesh, decisions, checkpoints, readings, allowances, clock, budget, damage }
    }

    /// Sends decisions from `from` on, as many as fit one message and the member's allowance.
    pub fn send_decisions(&mut self, to: ReplicaId, from: InstanceId) {
        let allowance = Arc::clone(self.allowances.entry(to).or_default());
        let now = self.clock.now();
        let Some(reservation) = self.budget.reserve(&mut lock(&allowance), now) else { return };
        let (decisions, mesh, damage) = (self.decisions.clone(), self.mesh.clone(), Arc::clone(&self.damage));
        let checkpoints = Arc::clone(&self.checkpoints);
        self.read(to, move || match reservation.read(&decisions, from, || lock(&allowance)) {
            Ok(Some((_, encoded))) => mesh.send(to, &encoded),
            Ok(None) => tracing::debug!(%to, %from, "asked for decisions not kept here"),
            Err(error @ JournalError::NotKept { .. }) => tracing::debug!(%to, %from, %error, "asked for decisions"),
            Err(error) if error.is_damage() => damage.note(&error.to_string(), &checkpoints),
            Err(error) => {
                let member = mesh.ids().of(to);
                paced!(error!(%error, %from, member, "cannot read decisions for replica {to}"));
            }
        });
    }

    /// Sends one chunk of a checkpoint, if that is still kept.
    pub fn send_chunk(&mut self, to: ReplicaId, instance: InstanceId, index: u32) {
        let (checkpoints, mesh, damage) = (Arc::clone(&self.checkpoints), self.mesh.clone(), Arc::clone(&self.damage));
        self.read(to, move || match checkpoints.read_chunk(instance, index) {
            Ok(Some(chunk)) => mesh.send(to, &Message::Chunk(instance, index, chunk).encode()),
            Ok(None) => tracing::debug!(%to, %instance, index, "asked for a chunk not kept here"),
            Err(error @ CheckpointError::Damaged { .. }) => damage.note(&error.to_string(), &checkpoints),
            Err(error) => {
                let member = mesh.ids().of(to);
                paced!(error!(%error, %instance, member, "cannot read a checkpoint for replica {to}"));
            }
        });
    }

    /// Runs a disk read for member `to` on a blocking thread. Drops the read if [`READINGS_MAX`] are running for that
    /// member, which then asks again.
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

/// The most disk reads of decisions or checkpoint chunks that run at once for one member.
const READINGS_MAX: usize = 16;

/// How many of the first steps of [`DamageSeen::scrub`] verify checkpoints: one for each of the newest states, and one
/// for the newest stable state. Later steps verify journal segments.
const CHECKPOINT_STEPS: u32 = KEPT as u32 + 1;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use mod_smart::{GroupId, Record, Regency};

    use super::*;
    use crate::checkpoint::Checkpoint;
    use crate::disk::{Disk as _, MemDisk};
    use crate::journal::{Journal, JournalOptions};

    #[test]
    fn a_scrub_finds_a_changed_byte_or_a_missing_file_among_journal_and_checkpoints() {
        let (disk, group) = (MemDisk::default(), GroupId([4; 32]));
        let (mut journal, _) =
            Journal::open(Arc::new(disk.clone()), group, JournalOptions::default(), InstanceId(0)).unwrap();
        journal.append(&Record::Stopped(Regency(1))).unwrap();
        journal.commit().unwrap();
        let (checkpoints, _) = CheckpointStore::open(Arc::new(disk.clone()), group).unwrap();
        for instance in [InstanceId(10), InstanceId(20)] {
            checkpoints
                .save(&Checkpoint { instance, sessions: "sessions".into(), application: "state".into() })
                .unwrap();
        }
        let found = || {
            let damage = DamageSeen { journal: journal.reader().into(), ..DamageSeen::default() };
            (0..).map_while(|step| damage.scrub(&checkpoints, step)).for_each(drop);
            damage.unrepaired(false, &checkpoints.instances()).unwrap_or_default()
        };
        assert_eq!((found(), disk.list().unwrap().len()), (String::new(), 3));
        for name in disk.list().unwrap() {
            let (file, bytes) = (disk.open(&name).unwrap(), disk.content(&name).unwrap());
            for at in [0, 10, 70] {
                file.write_at(at, &[!bytes[at as usize]]).unwrap();
                assert!(found().contains(&name), "{name} {at}: {}", found());
                file.write_at(0, &bytes).unwrap();
            }
            disk.rename(&name, "away").unwrap();
            assert!(found().contains(&name), "{name}: {}", found());
            disk.rename("away", &name).unwrap();
        }
    }
}
