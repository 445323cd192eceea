//! Counts the streams of each kind that an operator can limit with `General.Limits.Concurrency`. Each kind is called a
//! pool.

use std::sync::atomic::{AtomicU64, Ordering};

use super::calls::Method;
use super::relaxed::{add_one, load};

/// A kind of stream with a limit of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pool {
    /// Deliver streams that wait for a request.
    DeliverWaiting,
    /// Deliver streams of consenters that wait for a request while [`Self::DeliverWaiting`] is full.
    ConsenterWaiting,
    /// Deliver streams that serve whole blocks.
    DeliverBlocks,
    /// Deliver streams that serve headers.
    DeliverHeaders,
    /// Deliver streams that serve a consenter of their channel.
    Replication,
    /// Broadcast streams that wait for their first envelope.
    BroadcastWaiting,
    /// Broadcast streams that have received an envelope.
    BroadcastActive,
}

/// The counts of one pool at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PoolSnapshot {
    pub pool: Pool,
    /// How many streams of this kind are open. They are counted only if the operator has set a limit for the kind.
    pub held: u64,
    /// How many streams of this kind were refused because a limit was reached.
    pub rejected: u64,
}

#[derive(Debug, Default)]
pub(crate) struct PoolCounts {
    held: AtomicU64,
    rejected: AtomicU64,
}

impl Pool {
    pub(super) const ALL: [Self; 7] = [
        Self::DeliverWaiting,
        Self::ConsenterWaiting,
        Self::DeliverBlocks,
        Self::DeliverHeaders,
        Self::Replication,
        Self::BroadcastWaiting,
        Self::BroadcastActive,
    ];

    /// The gRPC service of the pool's streams, as Fabric's metrics and errors name it.
    #[must_use]
    pub const fn service(self) -> &'static str {
        match self {
            Self::BroadcastWaiting | Self::BroadcastActive => "broadcast",
            _ => "deliver",
        }
    }

    /// The pool's name in Fabric's metrics and errors.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::DeliverWaiting | Self::BroadcastWaiting => "preauth",
            Self::ConsenterWaiting => "consenter-preauth",
            Self::DeliverBlocks => "block",
            Self::DeliverHeaders => "header",
            Self::Replication => "replication",
            Self::BroadcastActive => "active",
        }
    }

    /// The pool in which a stream of this method begins.
    pub(crate) const fn first_of(method: Method) -> Option<Self> {
        match method {
            Method::Broadcast => Some(Self::BroadcastWaiting),
            Method::Deliver => Some(Self::DeliverWaiting),
            Method::HealthCheck | Method::HealthList | Method::HealthWatch => None,
        }
    }
}

impl PoolCounts {
    /// Counts a stream, unless the pool has `limit` of them already.
    pub(crate) fn try_enter(&self, limit: u32) -> bool {
        let one_more = |held: u64| (held < u64::from(limit)).then_some(held + 1);
        self.held.try_update(Ordering::Relaxed, Ordering::Relaxed, one_more).is_ok()
    }

    pub(crate) fn on_left(&self) {
        self.held.fetch_sub(1, Ordering::Relaxed);
    }

    pub(crate) fn on_rejected(&self) {
        add_one(&self.rejected);
    }

    pub(super) fn snapshot(&self, pool: Pool) -> PoolSnapshot {
        PoolSnapshot { pool, held: load(&self.held), rejected: load(&self.rejected) }
    }
}
