//! The operator's limits on the number of streams: Fabric's `General.MaxConcurrentStreams` and `General.Limits`.
//!
//! Fabric needs these limits to bound its memory, and so has defaults for them. Here the memory of streams is bounded
//! in bytes (see [`crate::limits`]), so a limit applies only if the operator sets it.

use std::num::NonZeroU32;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Poll, ready};
use std::time::Duration;

use futures::stream::{Stream, StreamExt as _};
use tonic::Status;

use crate::channels::traffic::{Counters, Pool};
use crate::limits::BROADCAST_IDLE_TIMEOUT;

/// How many streams of each kind a process serves at a time. `None` is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamLimits {
    /// The most streams of any kind on one connection. The default is [`crate::limits::STREAMS_PER_CONNECTION_MAX`].
    pub per_connection: Option<NonZeroU32>,
    /// The most Deliver streams that wait for a request.
    pub deliver_waiting: Option<NonZeroU32>,
    /// The most Deliver streams that serve whole blocks.
    pub deliver_blocks: Option<NonZeroU32>,
    /// The most Deliver streams that serve headers.
    pub deliver_headers: Option<NonZeroU32>,
    /// The most Deliver streams that serve a consenter. The same number limits [`Pool::ConsenterWaiting`], the slots
    /// that are reserved for consenters' streams which wait for a request.
    pub replication: Option<NonZeroU32>,
    /// The most Broadcast streams that wait for their first envelope.
    pub broadcast_waiting: Option<NonZeroU32>,
    /// The most Broadcast streams that have received an envelope.
    pub broadcast_active: Option<NonZeroU32>,
    /// How long a Deliver stream may wait for a request.
    pub seek_timeout: Option<Duration>,
}

/// Enforces the operator's limits on streams. Each kind of stream has a [`Pool`] of slots, and a stream holds one slot.
/// Clones share the counts.
#[derive(Clone, Debug)]
pub(crate) struct Pools {
    pub(crate) limits: StreamLimits,
    counters: Arc<Counters>,
}

/// A stream's slot under the limit for its kind of stream, released on drop. It holds nothing if that kind has no
/// limit.
#[derive(Debug)]
pub(crate) struct PoolSlot(Option<(Arc<Counters>, Pool)>);

/// A Broadcast stream's slot under the operator's limits on streams, which is held until the last answer. `None` if no
/// limit applies to Broadcast.
pub(crate) type BroadcastSlot = Option<Arc<Mutex<PoolSlot>>>;

/// The limit for a kind of stream is reached. The error text is Fabric's.
#[derive(Debug, thiserror::Error)]
#[error("too many {} {} streams, exceeding concurrency limit ({limit})", .pool.service(), .pool.label())]
pub(crate) struct PoolFull {
    pool: Pool,
    limit: NonZeroU32,
}

impl Pools {
    pub(crate) fn new(counters: Arc<Counters>) -> Self {
        Self { limits: StreamLimits::default(), counters }
    }

    /// Takes a slot under the limit for this kind of stream. If the limit is reached, counts and logs the rejection.
    pub(crate) fn enter(&self, pool: Pool) -> Result<PoolSlot, PoolFull> {
        self.try_enter(pool).inspect_err(|full| self.reject(full))
    }

    /// Takes a slot for a Deliver stream that waits for a request. Consenters have reserved slots, so that idle streams
    /// of other clients cannot keep them from their blocks.
    pub(crate) fn enter_waiting(&self, is_consenter: impl Fn() -> bool) -> Result<PoolSlot, PoolFull> {
        match self.try_enter(Pool::DeliverWaiting) {
            Err(_) if is_consenter() => self.enter(Pool::ConsenterWaiting),
            entered => entered.inspect_err(|full| self.reject(full)),
        }
    }

    /// Takes a slot for a new Broadcast stream. The returned stream of envelopes ends with an error if no slot for
    /// active streams is free when the first envelope comes, or if the client stays idle.
    pub(crate) fn enter_broadcast<M, S>(
        &self,
        envelopes: S,
    ) -> Result<(impl Stream<Item = Result<M, Status>> + Unpin + use<M, S>, BroadcastSlot), PoolFull>
    where
        S: Stream<Item = Result<M, Status>> + Unpin,
    {
        if self.limits.broadcast_waiting.or(self.limits.broadcast_active).is_none() {
            return Ok((envelopes.left_stream(), None));
        }
        let slot = Arc::new(Mutex::new(self.enter(Pool::BroadcastWaiting)?));
        let mut before_first = Some((self.clone(), Arc::clone(&slot)));
        let idle = |time: Duration| Status::deadline_exceeded(format!("no broadcast message received within {time:?}"));
        let envelopes = end_when_idle(envelopes, Some(BROADCAST_IDLE_TIMEOUT), idle).map(move |envelope| {
            if let Some((pools, slot)) = before_first.take().filter(|_| envelope.is_ok()) {
                let active = pools.enter(Pool::BroadcastActive)?;
                *slot.lock().unwrap_or_else(PoisonError::into_inner) = active;
            }
            envelope
        });
        Ok((envelopes.right_stream(), Some(slot)))
    }

    /// Ends a stream of Deliver requests with an error if the client sends no request within
    /// [`StreamLimits::seek_timeout`].
    pub(crate) fn with_seek_timeout<M, S>(
        &self,
        requests: S,
    ) -> impl Stream<Item = Result<M, Status>> + Unpin + use<M, S>
    where
        S: Stream<Item = Result<M, Status>> + Unpin,
    {
        let idle = |time: Duration| Status::unknown(format!("no seek request received within {time:?}"));
        end_when_idle(requests, self.limits.seek_timeout, idle)
    }

    fn try_enter(&self, pool: Pool) -> Result<PoolSlot, PoolFull> {
        let limit = match pool {
            Pool::DeliverWaiting => self.limits.deliver_waiting,
            Pool::DeliverBlocks => self.limits.deliver_blocks,
            Pool::DeliverHeaders => self.limits.deliver_headers,
            Pool::Replication | Pool::ConsenterWaiting => self.limits.replication,
            Pool::BroadcastWaiting => self.limits.broadcast_waiting,
            Pool::BroadcastActive => self.limits.broadcast_active,
        };
        match limit {
            None => Ok(PoolSlot(None)),
            Some(limit) if self.counters.pool(pool).try_enter(limit.get()) => {
                Ok(PoolSlot(Some((Arc::clone(&self.counters), pool))))
            }
            Some(limit) => Err(PoolFull { pool, limit }),
        }
    }

    fn reject(&self, full: &PoolFull) {
        self.counters.pool(full.pool).on_rejected();
        replica_host::paced!(warn!("{full}: raise it in General.Limits.Concurrency if these clients are wanted"));
    }
}

impl From<PoolFull> for Status {
    fn from(full: PoolFull) -> Self {
        Self::resource_exhausted(full.to_string())
    }
}

impl Drop for PoolSlot {
    fn drop(&mut self) {
        if let Some((counters, pool)) = &self.0 {
            counters.pool(*pool).on_left();
        }
    }
}

/// Ends a stream with `error` if no message arrives within `timeout`. The time runs only while a message is awaited,
/// not while the previous one is served.
fn end_when_idle<M, S>(
    mut messages: S,
    timeout: Option<Duration>,
    error: fn(Duration) -> Status,
) -> impl Stream<Item = Result<M, Status>> + Unpin + use<M, S>
where
    S: Stream<Item = Result<M, Status>> + Unpin,
{
    let mut timer = None;
    futures::stream::poll_fn(move |context| match (messages.poll_next_unpin(context), timeout) {
        (Poll::Pending, Some(timeout)) => {
            ready!(timer.get_or_insert_with(|| Box::pin(tokio::time::sleep(timeout))).as_mut().poll(context));
            Poll::Ready(Some(Err(error(timeout))))
        }
        (polled, _) => {
            timer = None;
            polled
        }
    })
}
