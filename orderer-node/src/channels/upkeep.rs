//! Background maintenance of the ledgers: repairs damage, prunes to the size bound, fast-forwards past blocks that the
//! others have pruned, and syncs ledgers that no other task syncs. Journals and checkpoints are scrubbed here too.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use block_store::ledger::{Ledger, Scrub};
use channel_life::life::Input;
use fabric_proto::ChannelId;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::missing_blocks;
use crate::channels::registrar::Registrar;
use crate::config::GroupLife;
use crate::error_text::describe;
use crate::fault::{Fault, Faults};
use crate::ledgers::growing_timeout::GrowingTimeout;
use crate::ledgers::open_ledgers::REMEDY;
use crate::ledgers::queries::FETCH_TIMEOUT;
use crate::runtime::hangs::log_hangs;
use crate::tasks::{spawn, spawn_blocking};

/// Checks all ledgers periodically and starts the maintenance that they need, for as long as the registrar lives.
pub(crate) async fn watch(weak: Weak<Registrar>, life: GroupLife, faults: Faults) {
    let [mut starting, mut pruning, mut repairing] = <[Tasks; 3]>::default();
    let (bytes_max, scrubbed) = (life.ledger_bytes_max, weak.clone());
    let ledgers = move || {
        scrubbed
            .upgrade()
            .iter()
            .flat_map(|registrar| registrar.ledgers.open_ledgers.all().clone().into_values())
            .collect()
    };
    let _scrubbing = AbortOnDropHandle::new(spawn(Scrub::run(ledgers, life.scrub_bytes_per_second)));
    let _groups = AbortOnDropHandle::new(spawn(scrub_groups(weak.clone(), life.scrub_bytes_per_second)));
    let _hangs = AbortOnDropHandle::new(spawn(log_hangs()));
    let _syncing = AbortOnDropHandle::new(spawn(sync_unserved(weak.clone(), faults)));
    loop {
        sleep(INTERVAL).await;
        let Some(registrar) = weak.upgrade() else { return };
        let open = registrar.ledgers.open_ledgers.all().clone();
        for (id, ledger) in open.iter().filter(|(_, ledger)| ledger.needs_repair()) {
            repairing.begin(id, repair(weak.clone(), id.clone(), Arc::downgrade(ledger)));
        }
        for (id, ledger) in registrar.table.ledgers() {
            if let Some(next) = registrar.missing_block(&id).map(|missing| missing.next) {
                starting.begin(
                    &id,
                    missing_blocks::recover_missing_block(weak.clone(), id.clone(), next, bytes_max.is_none()),
                );
            }
            if let Some(bytes_max) = bytes_max.filter(|bytes_max| ledger.bytes() > *bytes_max) {
                pruning.begin(&id, keep_bound(weak.clone(), id.clone(), Arc::downgrade(&ledger), bytes_max));
            }
        }
    }
}

/// Syncs the ledgers of channels that are not served, because a full segment file gets its summary only by a sync. One
/// ledger is synced at a time, so that a hung disk blocks only one thread.
async fn sync_unserved(weak: Weak<Registrar>, faults: Faults) {
    loop {
        sleep(INTERVAL).await;
        let Some(registrar) = weak.upgrade() else { return };
        let unserved =
            registrar.table.ledgers().into_iter().filter(|(id, _)| registrar.channels.find(id.as_str()).is_none());
        let unserved: Vec<_> = unserved.map(|(id, ledger)| (id, Arc::downgrade(&ledger))).collect();
        drop(registrar);
        for (channel, ledger) in unserved {
            let Some(ledger) = ledger.upgrade() else { continue };
            // Only a failed sync is fatal. A follower survives any other error, such as a full disk.
            let syncing = spawn_blocking(move || ledger.sync().err().filter(|_| ledger.has_failed_sync()));
            if let Ok(Some(error)) = syncing.await {
                faults.report(Fault::Unsynced { channel, error: error.into() });
            }
        }
    }
}

/// Reads the journals and checkpoints of the running groups round and round. Their damage would otherwise show at the
/// next start, perhaps on several nodes at once.
async fn scrub_groups(weak: Weak<Registrar>, bytes_per_second: u64) {
    if bytes_per_second == 0 {
        return;
    }
    loop {
        sleep(GROUP_ROUND_PAUSE).await;
        let Some(groups) = weak.upgrade().map(|registrar| registrar.hosting.list()) else { return };
        // Hold the groups weakly during the pauses, because a group that ends waits until its files are released.
        let groups: Vec<_> = groups.into_iter().map(|hosted| Arc::downgrade(&hosted)).collect();
        for group in groups {
            for step in 0.. {
                let Some(hosted) = group.upgrade() else { break };
                let read = move || hosted.group.replica.damage.scrub(&hosted.group.replica.checkpoints, step);
                let Ok(Some(bytes)) = spawn_blocking(read).await else { break };
                sleep(Duration::from_secs_f64(bytes as f64 / bytes_per_second as f64)).await;
            }
        }
    }
}

/// At most one task for each channel.
#[derive(Default)]
struct Tasks(BTreeMap<ChannelId, AbortOnDropHandle<()>>);

impl Tasks {
    fn begin(&mut self, id: &ChannelId, work: impl Future<Output = ()> + Send + 'static) {
        if self.0.get(id).is_none_or(AbortOnDropHandle::is_finished) {
            self.0.retain(|_, task| !task.is_finished());
            self.0.insert(id.clone(), AbortOnDropHandle::new(spawn(work)));
        }
    }
}

/// Repairs a ledger again and again, until it is whole or closed.
async fn repair(weak: Weak<Registrar>, id: ChannelId, ledger: Weak<Ledger>) {
    let mut limit = GrowingTimeout::new(FETCH_TIMEOUT);
    for attempt in 1_u32.. {
        limit.begin_attempt();
        let (Some(registrar), Some(ledger)) = (weak.upgrade(), ledger.upgrade()) else { return };
        if attempt == 1 {
            ledger.note_obstacle("this node is repairing it".to_owned());
        }
        let before = ledger.damage_report();
        let outcome = registrar.ledgers.repair(&id, &ledger, &limit).await;
        let after = ledger.damage_report();
        if (after.lost, after.repairs) != (before.lost, before.repairs) {
            // Report the repair from a new task, because this task may be aborted.
            drop(spawn(Arc::clone(&registrar).tell(Input::Repaired(id.clone()))).await);
        }
        let Err(error) = outcome else { return };
        ledger.note_obstacle(format!("this node keeps trying to repair it: {}; {REMEDY}", describe(&error)));
        if attempt.is_power_of_two() {
            tracing::error!(channel = %id, damage = ledger.damage_report().damage, "the ledger cannot be repaired yet");
        }
        drop((registrar, ledger));
        sleep(REPAIR_PAUSE_MAX.min(Duration::from_secs(attempt.into()))).await;
    }
}

/// Retries pruning a ledger until it has at most `bytes_max` bytes, or is closed.
async fn keep_bound(weak: Weak<Registrar>, id: ChannelId, ledger: Weak<Ledger>, bytes_max: u64) {
    for attempt in 1_u64.. {
        let began = Instant::now();
        let (Some(registrar), Some(open)) = (weak.upgrade(), ledger.upgrade()) else { return };
        let Err(error) = registrar.prune_to(&id, &open, bytes_max).await else { return };
        if attempt.is_power_of_two() {
            tracing::warn!(channel = %id, mib = open.bytes() >> 20, why = describe(&error),
                "the ledger is larger than BFT.Ordering.LedgerMiBMax allows");
        }
        drop((registrar, open));
        pause_after(began.elapsed(), || ledger.upgrade().map(|ledger| ledger.bytes())).await;
    }
}

/// Waits after a failed pruning. An attempt reads many blocks, so the pause is long. It ends early when the ledger has
/// grown by an eighth, which makes the next attempt worth its cost.
async fn pause_after(attempt: Duration, bytes: impl Fn() -> Option<u64>) {
    let (until, enough) = (Instant::now() + attempt * PAUSE_FACTOR, bytes().map(|bytes| bytes + bytes / 8));
    sleep(INTERVAL).await;
    while Instant::now() < until && bytes().is_some_and(|bytes| Some(bytes) < enough) {
        sleep(INTERVAL).await;
    }
}

const INTERVAL: Duration = Duration::from_secs(2);

const GROUP_ROUND_PAUSE: Duration = Duration::from_secs(10);

/// The pause between attempts to repair a ledger grows up to this.
const REPAIR_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The longest pause after a failed pruning, as a multiple of the time that the pruning took.
const PAUSE_FACTOR: u32 = 100;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_ledger_above_its_bound_is_pruned_again_as_soon_as_it_has_grown() {
        for (bytes_per_second, seconds) in [(0, 2000), (10, 10)] {
            let began = Instant::now();
            pause_after(Duration::from_secs(20), || Some(800 + bytes_per_second * began.elapsed().as_secs())).await;
            assert_eq!(began.elapsed().as_secs(), seconds);
        }
    }
}
