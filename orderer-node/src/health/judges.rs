//! The history behind the verdict on each channel.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Instant;

use arc_swap::ArcSwap;
use block_store::ledger::{Ledger, Tip};
use channel_life::serving::{Judge, Verdict};
use fabric_proto::ChannelId;
use mod_smart::GroupId;

/// One [`Judge`] for each channel. The lock is held from collecting the evidence until the verdict is in force, so that
/// no verdict replaces a newer one.
#[derive(Debug)]
pub(crate) struct Judges {
    pub(super) epoch: Instant,
    by_channel: Mutex<BTreeMap<ChannelId, Judge>>,
    pub(super) samples: Samples,
}

impl Judges {
    pub(crate) fn new() -> Self {
        Self { epoch: Instant::now(), by_channel: Mutex::default(), samples: Samples::default() }
    }

    /// Notes the channels that the node has at its start.
    pub(crate) fn resume(&self, channels: Vec<ChannelId>) {
        let now = self.epoch.elapsed();
        self.lock().extend(channels.into_iter().map(|id| (id, Judge::resumed(now))));
    }

    /// A channel that is joined again starts with no history.
    pub(crate) fn forget(&self, id: &ChannelId) {
        self.lock().remove(id);
    }

    pub(crate) fn last_verdict(&self, id: &ChannelId) -> Verdict {
        self.lock().get(id).map_or_else(Verdict::starting, |judge| judge.verdict().clone())
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, BTreeMap<ChannelId, Judge>> {
        self.by_channel.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The latest samples of each channel in each group.
#[derive(Debug, Default)]
pub(super) struct Samples(pub(super) ArcSwap<BTreeMap<(GroupId, ChannelId), Taken>>);

#[derive(Debug)]
pub(super) struct Taken {
    pub(super) from: Weak<Ledger>,
    pub(super) samples: Vec<Tip>,
}

impl Samples {
    /// None if the samples were taken from an earlier ledger of the same name.
    pub(super) fn of(&self, group: GroupId, id: &ChannelId, ledger: &Arc<Ledger>) -> Option<Vec<Tip>> {
        let all = self.0.load();
        let taken = all.get(&(group, id.clone())).filter(|it| it.from.as_ptr() == Arc::as_ptr(ledger))?;
        Some(taken.samples.clone())
    }
}
