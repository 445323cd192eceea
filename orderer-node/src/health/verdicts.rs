//! Keeps, between health checks, the history from which each channel's serving state is decided.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Instant;

use arc_swap::ArcSwap;
use block_store::ledger::{Ledger, Tip};
use channel_life::serving::{ServingMonitor, Verdict};
use fabric_proto::ChannelId;
use mod_smart::GroupId;

/// One [`ServingMonitor`] for each channel, which decides whether this node serves the channel. The lock is
/// held from collecting the facts until the result is in force, so that an older result never replaces a newer one.
#[derive(Debug)]
pub(crate) struct Verdicts {
    pub(super) epoch: Instant,
    by_channel: Mutex<BTreeMap<ChannelId, ServingMonitor>>,
    pub(super) samples: Samples,
}

impl Verdicts {
    pub(crate) fn new() -> Self {
        Self { epoch: Instant::now(), by_channel: Mutex::default(), samples: Samples::default() }
    }

    /// Registers the channels that were already joined when the node started.
    pub(crate) fn resume(&self, channels: Vec<ChannelId>) {
        let now = self.epoch.elapsed();
        self.lock().extend(channels.into_iter().map(|id| (id, ServingMonitor::resumed(now))));
    }

    /// Drops a channel's health history, so that it starts afresh if it is joined again.
    pub(crate) fn forget(&self, id: &ChannelId) {
        self.lock().remove(id);
    }

    pub(crate) fn last_verdict(&self, id: &ChannelId) -> Verdict {
        self.lock().get(id).map_or_else(Verdict::starting, |monitor| monitor.verdict().clone())
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, BTreeMap<ChannelId, ServingMonitor>> {
        self.by_channel.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// For each channel in each group, the block numbers and header hashes that this node last sampled. Members compare
/// them to detect a fork.
#[derive(Debug, Default)]
pub(super) struct Samples(pub(super) ArcSwap<BTreeMap<(GroupId, ChannelId), LedgerSamples>>);

#[derive(Debug)]
pub(super) struct LedgerSamples {
    pub(super) from: Weak<Ledger>,
    pub(super) samples: Vec<Tip>,
}

impl Samples {
    /// The sampled block hashes of a channel. `None` if there are none yet, or they come from an earlier ledger of the
    /// same name.
    pub(super) fn of(&self, group: GroupId, id: &ChannelId, ledger: &Arc<Ledger>) -> Option<Vec<Tip>> {
        let all = self.0.load();
        let taken = all.get(&(group, id.clone())).filter(|it| it.from.as_ptr() == Arc::as_ptr(ledger))?;
        Some(taken.samples.clone())
    }
}
