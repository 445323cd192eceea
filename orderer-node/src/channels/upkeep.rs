//! Watches the ledgers: one may be damaged, be above its bound, wait for a block that the others have pruned, or be
//! synced by nobody else. The journals and checkpoints are scrubbed here too.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use block_store::ledger::{Ledger, Scrub};
use fabric_proto::ChannelId;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use crate::channels::registrar::Inner;
use crate::config::GroupLife;
use crate::error_text::describe;
use crate::fault::{Fault, Faults};
use crate::ledgers::{fast_forward, repair};
use crate::runtime::hangs::log_hangs;
use crate::tasks::{spawn, spawn_blocking};

/// Runs for as long as the registrar lives.
pub(crate) async fn watch(registrar: Weak<Inner>, life: GroupLife, faults: Faults) {
    let [mut starting, mut pruning, mut repairing] = <[Tasks; 3]>::default();
    let (bytes_max, scrubbed) = (life.ledger_bytes_max, registrar.clone());
    let ledgers =
        move || scrubbed.upgrade().iter().flat_map(|inner| inner.open_ledgers.all().clone().into_values()).collect();
    let _scrubbing = AbortOnDropHandle::new(spawn(Scrub::run(ledgers, life.scrub_bytes_per_second)));
    let _groups = AbortOnDropHandle::new(spawn(scrub_groups(registrar.clone(), life.scrub_bytes_per_second)));
    let _hangs = AbortOnDropHandle::new(spawn(log_hangs()));
    let _syncing = AbortOnDropHandle::new(spawn(sync_unserved(registrar.clone(), faults)));
    loop {
        sleep(INTERVAL).await;
        let Some(inner) = registrar.upgrade() else { return };
        let open = inner.open_ledgers.all().clone();
        for (id, ledger) in open.iter().filter(|(_, ledger)| ledger.needs_repair()) {
            repairing.begin(id, repair::run(registrar.clone(), id.clone(), Arc::downgrade(ledger)));
        }
        for (id, ledger) in inner.ledgers() {
            if let Some(want) = inner.want(&id) {
                starting.begin(&id, fast_forward::look(registrar.clone(), id.clone(), want, bytes_max.is_none()));
            }
            if let Some(bytes_max) = bytes_max.filter(|bytes_max| ledger.bytes() > *bytes_max) {
                pruning.begin(&id, keep_bound(registrar.clone(), id.clone(), Arc::downgrade(&ledger), bytes_max));
            }
        }
    }
}

/// Syncs the ledgers of channels that are not served, or no full segment would get its summary. They take turns, so that
/// a hung disk holds one thread.
async fn sync_unserved(registrar: Weak<Inner>, faults: Faults) {
    loop {
        sleep(INTERVAL).await;
        let Some(inner) = registrar.upgrade() else { return };
        let unserved = inner.ledgers().into_iter().filter(|(id, _)| inner.channels.find(id.as_str()).is_none());
        let unserved: Vec<_> = unserved.map(|(id, ledger)| (id, Arc::downgrade(&ledger))).collect();
        drop(inner);
        for (channel, ledger) in unserved {
            let Some(ledger) = ledger.upgrade() else { continue };
            // A follower outlasts any other error, such as a full disk.
            let syncing = spawn_blocking(move || ledger.sync().err().filter(|_| ledger.has_failed_sync()));
            if let Ok(Some(error)) = syncing.await {
                faults.report(Fault::Unsynced { channel, error: error.into() });
            }
        }
    }
}

/// Reads the journals and checkpoints of the running groups round and round. Their damage would otherwise show at the
/// next start, perhaps on several nodes at once.
async fn scrub_groups(registrar: Weak<Inner>, bytes_per_second: u64) {
    if bytes_per_second == 0 {
        return;
    }
    loop {
        sleep(GROUP_ROUND_PAUSE).await;
        let Some(groups) = registrar.upgrade().map(|inner| inner.hosting.list()) else { return };
        // A group that ends waits for its files, so none is held during a pause.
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

/// Ends when the ledger is within its bound, or closed.
async fn keep_bound(registrar: Weak<Inner>, id: ChannelId, ledger: Weak<Ledger>, bytes_max: u64) {
    for attempt in 1_u64.. {
        let began = Instant::now();
        let (Some(inner), Some(open)) = (registrar.upgrade(), ledger.upgrade()) else { return };
        let Err(error) = inner.prune_to(&id, &open, bytes_max).await else { return };
        if attempt.is_power_of_two() {
            tracing::warn!(channel = %id, mib = open.bytes() >> 20, why = describe(&error),
                "the ledger is larger than BFT.Ordering.LedgerMiBMax allows");
        }
        drop((inner, open));
        pause_after(began.elapsed(), || ledger.upgrade().map(|ledger| ledger.bytes())).await;
    }
}

/// An attempt reads many blocks, so the pause is long. It ends when the ledger has grown by an eighth, which makes the
/// next attempt worth its cost.
async fn pause_after(attempt: Duration, bytes: impl Fn() -> Option<u64>) {
    let (until, enough) = (Instant::now() + attempt * PAUSE_FACTOR, bytes().map(|bytes| bytes + bytes / 8));
    sleep(INTERVAL).await;
    while Instant::now() < until && bytes().is_some_and(|bytes| Some(bytes) < enough) {
        sleep(INTERVAL).await;
    }
}

const INTERVAL: Duration = Duration::from_secs(2);

const GROUP_ROUND_PAUSE: Duration = Duration::from_secs(10);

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
