//! Fetches the blocks that a ledger lacks after a state transfer.
//!
//! The state names the newest block of each channel by its header hash, and a quorum has signed the state, so the hash
//! chain authenticates every earlier block. Headers are requested downwards from that block until they meet the ledger;
//! each must have the hash that the one above it names. Then the blocks are fetched upwards and checked against their
//! headers. One correct source that has the blocks, certified or not, is enough.
//!
//! Signature sets are verified under the configuration in force at each block, and stored with it for clients. A block
//! whose set is incomplete at the source gets only our own signature, as if we had cut it, and its certificate is
//! collected as usual. It takes `f + 1` sources to know which metadata value to sign.
//!
//! Requests are pipelined. Blocks are verified in parallel in the verify pool and stored in order. The node keeps
//! running meanwhile: the blocks that it cuts wait behind the missing ones ([`Ledger::expect`]). Memory is bounded by a
//! few megabytes of blocks (or a few blocks, if they are larger) and one section of hashes per channel; pipelined
//! answers wait at the source. A malicious, silent or slow source costs one retry: it is logged, counted and avoided
//! for a while.
//!
//! ```text
//! start -> survey (links, downwards) -> for each section: links again, blocks (upwards) -> ledger -> backlog -> done
//! ```

mod channel;
mod failure;
mod flow;
mod limits;
mod reading;
mod section;
mod shared;
mod source;
mod store;
#[cfg(test)]
pub(crate) mod tests;
pub mod tip_sync;
mod votes;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use block_store::group::OrderingGroup;
use block_store::ledger::{Ledger, LedgerError, Tip};
use fabric_proto::ChannelId;
use frontend_shim::links::counters::NodeCounters;
use replica_host::work_pool::WorkPool;
use serde::Serialize;
use tokio::sync::Semaphore;
use tokio_util::sync::{CancellationToken, DropGuard};

use self::channel::ChannelCatchUp;
pub use self::limits::CatchUpLimits;
use self::shared::{Counts, Shared};
pub use self::source::{BlockSource, Connection};
use crate::execution::signer::{BlockSigner, SignatureStyle};
use crate::fault::{Fault, Faults};
use crate::tasks::spawn;

/// Everything needed to fetch a group's missing blocks.
#[derive(Debug)]
pub struct CatchUpSetup {
    /// The group that orders the channels.
    pub group: Arc<OrderingGroup>,
    /// The nodes to fetch from; see [`BlockSource::of_group`].
    pub sources: Vec<BlockSource>,
    /// Adds this node's signature to the fetched blocks.
    pub signer: BlockSigner,
    /// The thread pool in which fetched blocks are verified.
    pub verify: WorkPool,
    pub faults: Faults,
    /// Timeouts and back-off times.
    pub limits: CatchUpLimits,
}

/// Fetches the missing blocks of one group's channels. Clones share the state, and fetching stops when the last clone
/// is dropped.
#[derive(Clone, Debug)]
pub struct BlockCatchUp {
    shared: Arc<Shared>,
    running: Arc<Mutex<BTreeMap<ChannelId, Running>>>,
    stop: CancellationToken,
    _until_last: Arc<DropGuard>,
}

/// A channel whose blocks are being fetched.
#[derive(Debug)]
struct Running {
    ledger: Arc<Ledger>,
    taken_up_at: u64,
    is_starved: Arc<AtomicBool>,
    is_refused: Arc<AtomicBool>,
    stop: CancellationToken,
}

/// Counts of the blocks that were fetched from other nodes, and the blocks that are still missing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct CatchUpReport {
    /// Blocks fetched and stored since the node started.
    pub blocks: u64,
    /// How many of the fetched blocks came with a certificate, that is, with enough signatures for peers.
    pub certified: u64,
    /// How often a fetch failed and had to be tried again, usually at another node.
    pub retries: u64,
    /// The channels that still lack blocks.
    pub channels: Vec<ChannelReport>,
    /// The nodes that blocks are fetched from, with counts of their misbehaviour.
    pub sources: Vec<NodeCounters>,
}

/// A channel that lacks blocks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ChannelReport {
    pub channel: String,
    /// The first block that is missing.
    pub from: u64,
    /// The last block that is missing.
    pub to: u64,
}

impl BlockCatchUp {
    /// Creates the fetcher, which is idle until [`Self::start`].
    #[must_use]
    pub fn new(setup: CatchUpSetup) -> Self {
        let CatchUpSetup { group, sources, signer, verify, faults, limits } = setup;
        let places = Arc::new(Semaphore::new(limits.channels_at_once));
        let shared = Shared { group, sources, signer, verify, faults, limits, places, counts: Counts::default() };
        let stop = CancellationToken::new();
        let until_last = Arc::new(stop.clone().drop_guard());
        Self { shared: Arc::new(shared), running: Arc::default(), stop, _until_last: until_last }
    }

    /// Makes the ledger of a channel hold every block up to `tip`, the block that this node's state continues from.
    /// The blocks up to `taken_up_at` were made before this group began to order the channel. Returns whether blocks
    /// are missing. They are then fetched in the background, and [`Ledger::watch`] shows the progress.
    ///
    /// Call this before the ledger is given the first block after `tip`: from this call on, the ledger holds such
    /// blocks back until the gap is filled. It may be called again with a later tip, even during a fetch. Needs a tokio
    /// runtime.
    ///
    /// # Errors
    /// The ledger's chain contradicts `tip`, or the ledger does not even hold the genesis block.
    pub fn start(
        &self,
        channel: &ChannelId,
        ledger: &Arc<Ledger>,
        style: SignatureStyle,
        taken_up_at: u64,
        tip: Tip,
    ) -> Result<bool, Fault> {
        self.start_or_refuse(channel, ledger, style, taken_up_at, tip, Err)
    }

    /// Like [`Self::start`], but a fault during the fetch is first passed to `refuse`. That may give up only this
    /// channel and return `Ok`, so that the node continues.
    pub fn start_or_refuse(
        &self,
        channel: &ChannelId,
        ledger: &Arc<Ledger>,
        style: SignatureStyle,
        taken_up_at: u64,
        tip: Tip,
        refuse: impl FnOnce(Fault) -> Result<(), Fault> + Send + 'static,
    ) -> Result<bool, Fault> {
        if ledger.height() == 0 {
            return Err(LedgerError::NotStored { number: 0, height: 0 }.into());
        }
        if !ledger.expect(tip)? {
            return Ok(false);
        }
        let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        if !running.contains_key(channel) {
            let (ledger, stop) = (Arc::clone(ledger), self.stop.child_token());
            let fetching = ChannelCatchUp::new(&self.shared, channel.clone(), Arc::clone(&ledger), style, taken_up_at);
            let (is_starved, is_refused) = (Arc::clone(&fetching.is_starved), Arc::clone(&fetching.is_refused));
            spawn(run(fetching, refuse, channel.clone(), Arc::clone(&self.running), stop.clone()));
            running.insert(channel.clone(), Running { ledger, taken_up_at, is_starved, is_refused, stop });
        }
        Ok(true)
    }

    /// Whether the channel's missing blocks seem to be unavailable: since the last progress every other member has
    /// failed to supply them, and at least one has said that it lacks them. Always true during a fetch if the group has
    /// no other member.
    pub(crate) fn is_starved(&self, channel: &ChannelId) -> bool {
        let running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        running
            .get(channel)
            .is_some_and(|running| self.shared.sources.is_empty() || running.is_starved.load(Ordering::Relaxed))
    }

    /// Whether every other member has failed to supply the channel's missing blocks, and one has long refused this
    /// node's requests. A refusal does not show that the blocks are pruned, so it is no reason to skip them and
    /// continue the ledger at a later block.
    pub(crate) fn is_refused(&self, channel: &ChannelId) -> bool {
        let running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        running.get(channel).is_some_and(|running| running.is_refused.load(Ordering::Relaxed))
    }

    /// The last block that was made before this group began to order the channel. `None` unless the channel's blocks
    /// are being fetched.
    pub(crate) fn taken_up_at(&self, channel: &ChannelId) -> Option<u64> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner).get(channel).map(|running| running.taken_up_at)
    }

    /// Stops fetching for a channel.
    pub fn forget(&self, channel: &ChannelId) {
        let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(Running { stop, .. }) = running.remove(channel) {
            stop.cancel();
        }
    }

    /// Counts of the blocks that were fetched, and the blocks that are still missing.
    #[must_use]
    pub fn report(&self) -> CatchUpReport {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let channel = |(id, running): (&ChannelId, &Running)| {
            let missing = running.ledger.missing_numbers();
            (!missing.is_empty()).then(|| ChannelReport {
                channel: id.to_string(),
                from: missing.start,
                to: missing.end - 1,
            })
        };
        let channels = self.running.lock().unwrap_or_else(PoisonError::into_inner).iter().filter_map(channel).collect();
        CatchUpReport {
            blocks: load(&self.shared.counts.blocks),
            certified: load(&self.shared.counts.certified),
            retries: load(&self.shared.counts.retries),
            channels,
            sources: self.shared.sources.iter().map(|source| source.record().snapshot()).collect(),
        }
    }
}

/// Fetches a channel's blocks until none is missing. The last check and the removal from `running` happen under one
/// lock, so a concurrent `start` with a later tip either extends this fetch or begins a new one.
async fn run(
    mut fetching: ChannelCatchUp,
    refuse: impl FnOnce(Fault) -> Result<(), Fault> + Send,
    channel: ChannelId,
    running: Arc<Mutex<BTreeMap<ChannelId, Running>>>,
    stop: CancellationToken,
) {
    loop {
        let outcome = tokio::select! {
            () = stop.cancelled() => return,
            outcome = fetching.fetch_all() => outcome,
        };
        let mut running = running.lock().unwrap_or_else(PoisonError::into_inner);
        // The fetch was cancelled at the last moment, and the entry in `running` may already belong to a new fetch.
        if stop.is_cancelled() {
            return;
        }
        if let Err(fault) = outcome {
            if let Err(fault) = refuse(fault) {
                fetching.report(fault);
            }
        } else if fetching.is_missing_blocks() {
            continue;
        }
        running.remove(&channel);
        return;
    }
}
