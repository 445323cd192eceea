//! A Deliver client that records when each block of one node arrives.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use fabric_proto::common::Block;
use orderer_node::client::{DeliverClient, Endpoint, EnvelopeFactory, Seek};
use tokio_util::task::AbortOnDropHandle;

use super::trace::Trace;
use crate::client::{Key, key_of};
use crate::site::{NodeId, Site};

/// It follows until it is dropped, through every end of the node.
#[derive(Debug)]
pub(crate) struct Watch {
    id: NodeId,
    seen: Arc<Mutex<Vec<Seen>>>,
    _task: AbortOnDropHandle<()>,
}

/// Of block 1 and those that follow it.
#[derive(Debug)]
struct Seen {
    at: Instant,
    trace: Trace,
    envelopes: Vec<Key>,
}

impl Watch {
    /// Begins with block 1.
    ///
    /// # Errors
    /// There is no such node.
    pub(super) fn start(site: &Site, id: NodeId) -> anyhow::Result<Self> {
        Self::noting(site, id, |_| Vec::new())
    }

    /// The same, and keeps the key of every envelope for [`Self::arrivals`].
    pub(super) fn of_envelopes(site: &Site, id: NodeId) -> anyhow::Result<Self> {
        Self::noting(site, id, |block| block.entries().iter().map(|entry| key_of(entry)).collect())
    }

    fn noting(site: &Site, id: NodeId, keys: fn(&Block) -> Vec<Key>) -> anyhow::Result<Self> {
        let seen = Arc::<Mutex<Vec<Seen>>>::default();
        let task = tokio::spawn(follow(site.endpoint(id)?, site.user().clone(), Arc::clone(&seen), keys));
        Ok(Self { id, seen, _task: AbortOnDropHandle::new(task) })
    }

    /// One for each node.
    ///
    /// # Errors
    /// There is no such node.
    pub(crate) fn all(site: &Site, ids: &[NodeId]) -> anyhow::Result<Vec<Self>> {
        ids.iter().map(|&id| Self::start(site, id)).collect()
    }

    /// Of which node.
    pub(super) const fn id(&self) -> NodeId {
        self.id
    }

    /// How many blocks have come.
    pub(super) fn count(&self) -> usize {
        lock(&self.seen).len()
    }

    /// The blocks that have come, from block 1 on.
    pub(super) fn traces(&self) -> Vec<Trace> {
        lock(&self.seen).iter().map(|seen| seen.trace).collect()
    }

    /// When each envelope came.
    pub(super) fn arrivals(&self) -> BTreeMap<Key, Instant> {
        lock(&self.seen).iter().flat_map(|seen| seen.envelopes.iter().map(|key| (*key, seen.at))).collect()
    }

    /// How many came from this moment on.
    pub(super) fn count_since(&self, since: Instant) -> usize {
        lock(&self.seen).iter().rev().take_while(|seen| seen.at >= since).count()
    }

    /// The longest time without a block between two moments.
    pub(crate) fn longest_gap(&self, from: Instant, until: Instant) -> Duration {
        let mut arrivals: Vec<Instant> =
            lock(&self.seen).iter().map(|seen| seen.at).filter(|at| (from..until).contains(at)).collect();
        arrivals.insert(0, from);
        arrivals.push(until);
        arrivals.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }
}

async fn follow(endpoint: Endpoint, user: EnvelopeFactory, seen: Arc<Mutex<Vec<Seen>>>, keys: fn(&Block) -> Vec<Key>) {
    loop {
        if let Ok(connection) = endpoint.connect().await {
            let next = lock(&seen).len() as u64 + 1;
            if let Ok(mut stream) = DeliverClient::open(&connection, &user, Seek::from(next)).await {
                while let Ok(Some(block)) = stream.next().await {
                    lock(&seen).push(Seen { at: Instant::now(), trace: Trace::of(&block), envelopes: keys(&block) });
                }
            }
        }
        tokio::time::sleep(RECONNECT_PAUSE).await;
    }
}

fn lock(seen: &Mutex<Vec<Seen>>) -> MutexGuard<'_, Vec<Seen>> {
    seen.lock().unwrap_or_else(PoisonError::into_inner)
}

const RECONNECT_PAUSE: Duration = Duration::from_millis(50);
