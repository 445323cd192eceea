//! Watches the ledgers: one may be damaged, be above its bound, or wait for a block that the others have pruned. The
//! journals and checkpoints are scrubbed here too.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use block_store::ledger::{Ledger, Scrub};
use fabric_proto::ChannelId;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::{fast_forward, repair};
use crate::channels::registrar::Inner;
use crate::config::GroupLife;
use crate::tasks::{spawn, spawn_blocking};

/// Runs for as long as the registrar lives.
pub(in crate::channels::registrar) async fn watch(registrar: Weak<Inner>, life: GroupLife) {
    let (mut starting, mut pruning, mut repairing) = (Tasks::default(), Tasks::default(), Tasks::default());
    let (bytes_max, scrubbed) = (life.ledger_bytes_max, registrar.clone());
    let ledgers =
        move || scrubbed.upgrade().iter().flat_map(|inner| inner.open_ledgers.all().clone().into_values()).collect();
    let _scrubbing = AbortOnDropHandle::new(spawn(Scrub::run(ledgers, life.scrub_bytes_per_second)));
    let _groups = AbortOnDropHandle::new(spawn(scrub_groups(registrar.clone(), life.scrub_bytes_per_second)));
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
        let (Some(inner), Some(ledger)) = (registrar.upgrade(), ledger.upgrade()) else { return };
        let Err(error) = inner.prune_to(&id, &ledger, bytes_max).await else { return };
        if attempt.is_power_of_two() {
            tracing::warn!(channel = %id, mib = ledger.bytes() >> 20, why = format!("{error:#}"),
                "the ledger is larger than BFT.Ordering.LedgerMiBMax allows");
        }
        drop((inner, ledger));
        sleep(INTERVAL.max(began.elapsed() * PAUSE_FACTOR)).await;
    }
}

const INTERVAL: Duration = Duration::from_secs(2);

const GROUP_ROUND_PAUSE: Duration = Duration::from_secs(10);

/// An attempt reads many blocks. If it is in vain, the pause after it is so many times as long.
const PAUSE_FACTOR: u32 = 100;
