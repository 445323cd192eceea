//! When a channel has moved to a new group, resubmits there the envelopes that its old group still orders for it.
//!
//! These envelopes were acknowledged, so every member that belongs to the new group too resubmits them, without relying
//! on the others. The new group drops duplicates. Envelopes that were ordered so long ago that the new group may have
//! forgotten them are dropped here.
//!
//! A checkpoint of the old group waits until enough members of the new group hold the envelopes that were ordered
//! before it. So after a crash they are replayed from the journal. If the new group cannot take them, the checkpoint
//! waits until they are on disk in the [`Spool`] (docs/internals/membership.md#succession).

mod merging;
mod spool;
mod spool_index;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use channel_life::resubmission::time_in_memory;
use fabric_proto::ChannelId;
use frontend_shim::admission::order::{Order, Submission, Submit, SubmitError};
use futures::stream::{FuturesOrdered, FuturesUnordered};
use futures::{FutureExt as _, StreamExt as _};
use mod_smart::{GroupId, InstanceId};
use replica_host::disk::DiskError;
use replica_host::replica::task::ReplicaStatus;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

pub(super) use self::merging::merge_left_overs;
use self::spool::Envelopes;
pub use self::spool::Spool;
pub(crate) use self::spool_index::{SPOOLED_BYTES_MAX, SpoolIndex};
use crate::tasks::spawn_blocking;

/// The sending end of a group's queue of envelopes that must be resubmitted, because their channel has moved to another
/// group. Clones share the queue.
#[derive(Clone, Debug)]
pub struct Resubmissions {
    queue: mpsc::UnboundedSender<Resubmission>,
    quota: Arc<Semaphore>,
    taken: watch::Sender<u64>,
    passed_on: watch::Receiver<u64>,
    /// The replica's status. Set once the replica has replayed its journal.
    status: Arc<OnceLock<watch::Receiver<ReplicaStatus>>>,
    /// For each channel, a cancellation token that discards all of its envelopes that are queued so far.
    discards: Arc<Mutex<BTreeMap<ChannelId, CancellationToken>>>,
    /// The envelopes that were ordered up to this instance were resubmitted before the group was last stopped, so a
    /// replay skips them.
    pub(crate) settled: InstanceId,
}

/// The receiving end of a group's queue of envelopes that must be resubmitted to another group.
#[derive(Debug)]
pub struct ResubmissionQueue {
    waiting: mpsc::UnboundedReceiver<Resubmission>,
    passed_on: watch::Sender<u64>,
}

#[derive(Debug)]
struct Resubmission {
    what: Envelopes,
    /// Whether the envelopes come from the journal's replay, or from the history with which a restored node catches up.
    is_replay: bool,
    since: Instant,
    discarded: CancellationToken,
    _permit: Option<OwnedSemaphorePermit>,
}

/// Finds the groups to which channels have moved, as far as this node is a member of them.
pub trait Destinations: Send + Sync {
    /// Waits until a group other than `group` orders the channel, and returns the way to submit to it. `None` if the
    /// channel has moved without this node.
    fn after(&self, channel: &ChannelId, group: GroupId) -> impl Future<Output = Option<Arc<dyn Submit>>> + Send;

    /// Removes the envelopes that are already in the channel's blocks around its move from `group`. The new group's
    /// duplicate filter has a limited memory, so it might order them a second time.
    fn not_ordered(
        &self,
        channel: &ChannelId,
        group: GroupId,
        envelopes: Vec<Bytes>,
    ) -> impl Future<Output = Vec<Bytes>> + Send;

    /// Whether this node still has to fetch blocks of the channel. Those blocks may already contain the envelopes that
    /// wait for resubmission.
    fn lacks_blocks(&self, channel: &ChannelId) -> bool {
        let _ = channel;
        false
    }

    /// Whether the blocks after the channel's move from `group` are pruned. Pruning waits until all envelopes are
    /// resubmitted. So envelopes that the journal replays are ordered already in that case, although no block is left
    /// to show it.
    fn is_pruned(&self, channel: &ChannelId, group: GroupId) -> impl Future<Output = bool> + Send {
        let _ = (channel, group);
        std::future::ready(false)
    }
}

/// Creates both ends of one group's resubmission queue.
#[must_use]
pub fn resubmissions() -> (Resubmissions, ResubmissionQueue) {
    let (queue, waiting) = mpsc::unbounded_channel();
    let (sender, passed_on) = watch::channel(0);
    let quota = Arc::new(Semaphore::new(QUEUED_BYTES_MAX));
    (
        Resubmissions {
            queue,
            quota,
            taken: watch::Sender::new(0),
            passed_on,
            status: Arc::default(),
            discards: Arc::default(),
            settled: InstanceId(0),
        },
        ResubmissionQueue { waiting, passed_on: sender },
    )
}

impl Resubmissions {
    /// Waits until the resubmission queue has room for `envelopes`. The old group may hold more than the queue's limit,
    /// and orders faster than envelopes are resubmitted. Envelopes that the new group does not take are spooled to
    /// disk, so the wait is long only while the disk fails or hangs.
    pub(crate) async fn wait_for_capacity(&self, envelopes: &[Bytes]) {
        drop(self.quota.acquire_many(charge(envelopes)).await);
    }

    /// Queues envelopes for resubmission, in order, and drops none. The caller keeps the queue within its limit by
    /// awaiting `wait_for_capacity` first.
    pub fn take(&self, channel: ChannelId, sequence: u64, envelopes: Vec<Bytes>) {
        self.taken.send_modify(|taken| *taken += 1);
        let permit = Arc::clone(&self.quota).try_acquire_many_owned(charge(&envelopes)).ok();
        let discarded = self.discards().entry(channel.clone()).or_default().clone();
        let what = Envelopes { channel, sequence, envelopes };
        let is_replay = self.status.get().is_none_or(|status| status.borrow().is_silent);
        drop(self.queue.send(Resubmission { what, is_replay, since: Instant::now(), discarded, _permit: permit }));
    }

    /// Drops all envelopes that wait for resubmission to a chain that has been closed for good, in memory and in
    /// `spool`. Does file I/O.
    pub(crate) fn discard(&self, channel: &ChannelId, spool: &Spool) -> Result<(), DiskError> {
        // Cancel the queued envelopes before deleting the spooled ones, so that none is spooled afterwards.
        if let Some(discarded) = self.discards().remove(channel) {
            discarded.cancel();
        }
        spool.discard(channel)
    }

    fn discards(&self) -> MutexGuard<'_, BTreeMap<ChannelId, CancellationToken>> {
        self.discards.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Supplies the replica's status. Envelopes count as replayed until then, and while the replica does not vote.
    /// Called once the replica has recovered from its journal.
    pub(crate) fn follow(&self, status: watch::Receiver<ReplicaStatus>) {
        drop(self.status.set(status));
    }

    /// The number of calls of [`Self::take`] so far.
    #[must_use]
    pub fn taken(&self) -> u64 {
        *self.taken.borrow()
    }

    /// Whether any queued envelopes are neither resubmitted to their new group nor spooled to disk yet.
    pub(crate) fn is_in_progress(&self) -> bool {
        *self.passed_on.borrow() < self.taken()
    }

    /// Waits until the first `taken` entries of the queue are resubmitted or spooled. Never returns if the node stops
    /// first.
    pub async fn wait_until_passed_on(&self, taken: u64) {
        let mut passed_on = self.passed_on.clone();
        if passed_on.wait_for(|passed_on| *passed_on >= taken).await.is_err() {
            std::future::pending().await
        }
    }
}

fn charge(envelopes: &[Bytes]) -> u32 {
    let bytes: usize = envelopes.iter().map(Bytes::len).sum();
    u32::try_from(bytes.clamp(1, QUEUED_BYTES_MAX)).unwrap_or(u32::MAX)
}

/// Resubmits the envelopes that `group` has ordered for moved channels, until that group stops. Envelopes that their
/// new group does not take in time are spooled to disk, and retried from there.
pub async fn pass_on(
    queue: ResubmissionQueue,
    group: GroupId,
    destinations: Arc<impl Destinations + 'static>,
    spool: Arc<Spool>,
) {
    let ResubmissionQueue { mut waiting, passed_on } = queue;
    let (mut in_flight, mut has_ended) = (FuturesOrdered::new(), false);
    let mut behind = std::pin::pin!(resubmit_spooled(group, &*destinations, &spool));
    while !(has_ended && in_flight.is_empty()) {
        tokio::select! {
            Some(()) = in_flight.next(), if !in_flight.is_empty() => passed_on.send_modify(|count| *count += 1),
            resubmission = waiting.recv(), if !has_ended && in_flight.len() < AT_ONCE_MAX => match resubmission {
                Some(resubmission) => in_flight.push_back(resubmit_or_spool(resubmission, group, &*destinations, &spool)),
                None => has_ended = true,
            },
            () = &mut behind => {}
        }
    }
}

async fn resubmit_or_spool(
    resubmission: Resubmission,
    group: GroupId,
    destinations: &impl Destinations,
    spool: &Arc<Spool>,
) {
    let Resubmission { what, is_replay, since, discarded, _permit } = resubmission;
    let mut attempt = Attempt::new(what, is_replay);
    // Envelopes are spooled to disk if they are not resubmitted within `limit`. Their time in the queue and the search
    // of the chain for duplicates count against it, because the old group waits during both.
    let limit = time_in_memory(spool.after, spool.index.has(&attempt.what.channel)).saturating_sub(since.elapsed());
    let mut is_passed_on = !limit.is_zero()
        && timeout(limit, or_discarded(attempt.pass_on(limit, group, destinations), &discarded)).await.unwrap_or(false);
    let mut _warning = None;
    while !is_passed_on {
        let (on_disk, keeping, unless) = (Arc::clone(spool), attempt.what.clone(), discarded.clone());
        let Envelopes { channel, envelopes, .. } = &attempt.what;
        match spawn_blocking(move || on_disk.keep(&keeping, &unless)).await {
            _ if discarded.is_cancelled() => return,
            Ok(Ok(())) => {
                tracing::info!(%channel, envelopes = envelopes.len(), "left over by a channel that moved, and its new ordering group does not take it: kept on the disk until it does");
                return;
            }
            Ok(Err(error)) => {
                tracing::error!(%channel, %error,
                    "cannot keep what a channel has left over, so its former group may have to wait: correct that, and it goes on by itself");
                _warning = Some(spool.note_unkept(channel, &error));
            }
            Err(_) => {}
        }
        is_passed_on = or_discarded(attempt.pass_on(spool.after, group, destinations), &discarded).await;
    }
}

/// Resubmits the envelopes that are spooled on disk, oldest file first. Never ends, and gives nothing up. The files of
/// a channel whose new group does not run here yet are not read, so they cost no memory and delay no other channel.
async fn resubmit_spooled(group: GroupId, destinations: &impl Destinations, spool: &Arc<Spool>) {
    // `stuck` lists the channels that are skipped until the next round. `begun` holds what remains of each such
    // channel's oldest file, so that the other channels need not wait for it.
    let (mut stuck, mut begun) = (BTreeSet::new(), BTreeMap::<u64, Attempt>::new());
    let mut without_group = Vec::new();
    loop {
        let Some((number, channel, discarded)) = spool.index.oldest(&stuck) else {
            _ = timeout(spool.after, any_arrives(&without_group, group, destinations)).await;
            stuck.clear();
            without_group.clear();
            begun.retain(|_, attempt| spool.index.has(&attempt.what.channel));
            continue;
        };
        if tokio::task::unconstrained(destinations.after(&channel, group)).now_or_never().is_none() {
            begun.remove(&number);
            without_group.push(channel.clone());
            stuck.insert(channel);
            continue;
        }
        let mut attempt = match begun.remove(&number) {
            Some(attempt) => attempt,
            None => match on_disk(spool, channel.clone(), number, Spool::read).await {
                Ok(Some(what)) => Attempt::new(what, true),
                Ok(None) => {
                    stuck.insert(channel);
                    continue;
                }
                Err(error) => {
                    tracing::error!(%channel, %error, "cannot read what the channel has left over");
                    spool.index.note_fault(&channel, number, Some(error.to_string()));
                    stuck.insert(channel);
                    continue;
                }
            },
        };
        let is_passed_on = or_discarded(attempt.pass_on(spool.after, group, destinations), &discarded).await;
        if !is_passed_on {
            spool.index.note_fault(&channel, number, None);
            // Other members may resubmit these envelopes before our next attempt, so that attempt must search the chain
            // for duplicates again.
            begun.insert(number, Attempt::new(attempt.what, true));
            stuck.insert(channel);
            continue;
        }
        if let Err(error) = on_disk(spool, channel.clone(), number, Spool::remove).await {
            tracing::error!(%channel, %error, "cannot delete what the channel has left over, and has taken");
            spool.index.note_fault(&channel, number, Some(error.to_string()));
            stuck.insert(channel);
        }
    }
}

/// Waits until the new group of one of `channels` is known. Never returns if `channels` is empty.
async fn any_arrives(channels: &[ChannelId], group: GroupId, destinations: &impl Destinations) {
    let mut arrivals = FuturesUnordered::new();
    for channel in channels {
        arrivals.push(destinations.after(channel, group));
    }
    let has_arrived = arrivals.next().await.is_some();
    if !has_arrived {
        std::future::pending().await
    }
}

/// Awaits an attempt to resubmit envelopes, and returns whether it succeeded. If `discarded` is cancelled first, that
/// counts as success.
async fn or_discarded(attempt: impl Future<Output = bool>, discarded: &CancellationToken) -> bool {
    tokio::select! {
        biased;
        () = discarded.cancelled() => true,
        is_passed_on = attempt => is_passed_on,
    }
}

async fn on_disk<T: Default + Send + 'static>(
    spool: &Arc<Spool>,
    channel: ChannelId,
    number: u64,
    work: fn(&Spool, &ChannelId, u64) -> Result<T, DiskError>,
) -> Result<T, DiskError> {
    let spool = Arc::clone(spool);
    spawn_blocking(move || work(&spool, &channel, number)).await.unwrap_or_else(|_| Ok(T::default()))
}

/// Envelopes that are being resubmitted to the new group.
struct Attempt {
    what: Envelopes,
    /// Set until the chain has been searched for these envelopes, which other members may already have resubmitted.
    is_new: bool,
    is_replay: bool,
}

impl Attempt {
    const fn new(what: Envelopes, is_replay: bool) -> Self {
        Self { what, is_new: true, is_replay }
    }

    /// Tries to resubmit the envelopes for at most `limit`, not counting the search of the chain for duplicates.
    /// Returns whether nothing is left to do. No envelope is lost if the future is dropped.
    async fn pass_on(&mut self, limit: Duration, group: GroupId, destinations: &impl Destinations) -> bool {
        let Envelopes { channel, sequence, envelopes } = &mut self.what;
        let mut until = Instant::now() + limit;
        while !envelopes.is_empty() {
            let submitter = match timeout_at(until, destinations.after(channel, group)).await {
                Ok(Some(submitter)) => submitter,
                Ok(None) => return true,
                Err(_) => return false,
            };
            if self.is_new && self.is_replay && destinations.is_pruned(channel, group).await {
                return true;
            }
            if self.is_new && destinations.lacks_blocks(channel) {
                if Instant::now() > until {
                    return false;
                }
                tokio::time::sleep(AGAIN_AFTER).await;
                continue;
            }
            if self.is_new {
                // Drop the envelopes that are already in the chain. If this node was down or has restarted, other
                // members may have resubmitted them long ago.
                *envelopes = destinations.not_ordered(channel, group, envelopes.clone()).await;
                self.is_new = false;
                until = Instant::now() + limit;
            }
            let count = envelopes.len();
            let submitting = timeout_at(until, submit_all(&*submitter, channel, *sequence, envelopes.clone()));
            let Ok(again) = submitting.await else { return false };
            *envelopes = again;
            let left = envelopes.len();
            tracing::debug!(%channel, envelopes = count - left, left, "left over by a channel that moved, and passed on");
            if left > 0 {
                if Instant::now() > until {
                    return false;
                }
                tokio::time::sleep(AGAIN_AFTER).await;
            }
        }
        true
    }
}

/// Submits the envelopes concurrently, and returns those that must be submitted again.
async fn submit_all(submitter: &dyn Submit, channel: &ChannelId, sequence: u64, envelopes: Vec<Bytes>) -> Vec<Bytes> {
    let mut submitted: FuturesUnordered<_> = envelopes
        .into_iter()
        .map(|envelope| {
            let outcome =
                submitter.submit(Submission::new(channel, Order::Envelope { sequence, envelope: envelope.clone() }));
            async move { (outcome.await, envelope) }
        })
        .collect();
    let mut again = Vec::new();
    while let Some((outcome, envelope)) = submitted.next().await {
        match outcome {
            Ok(()) => {}
            // Give the envelope up: it was accepted under an old configuration, and the current one does not permit it.
            Err(SubmitError::Refused(why)) => tracing::info!(%channel, why, "left over by a channel that moved"),
            Err(_) => again.push(envelope),
        }
    }
    again
}

/// The most bytes of envelopes that may wait in memory for resubmission.
const QUEUED_BYTES_MAX: usize = 256 << 20;

/// How many entries of the resubmission queue, each with the envelopes of one command, are handled concurrently.
const AT_ONCE_MAX: usize = 16;

const AGAIN_AFTER: Duration = Duration::from_millis(200);

/// How long a channel's new group may take to accept resubmitted envelopes before they are spooled to disk. Also the
/// interval of retries from the disk.
pub const SPOOL_AFTER: Duration = Duration::from_secs(10);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
