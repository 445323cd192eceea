//! The state that the block fetches of all channels of one group share.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use block_store::group::OrderingGroup;
use replica_host::work_pool::WorkPool;
use tokio::sync::Semaphore;

use super::limits::CatchUpLimits;
use super::source::BlockSource;
use crate::execution::signer::BlockSigner;
use crate::fault::Faults;

/// The state that the fetches of all channels share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) group: Arc<OrderingGroup>,
    pub(super) sources: Vec<BlockSource>,
    pub(super) signer: BlockSigner,
    pub(super) verify: WorkPool,
    pub(super) faults: Faults,
    pub(super) limits: CatchUpLimits,
    /// Bounds how many channels fetch at once.
    pub(super) places: Arc<Semaphore>,
    pub(super) counts: Counts,
}

#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) blocks: AtomicU64,
    pub(super) certified: AtomicU64,
    pub(super) retries: AtomicU64,
}
