//! Bounds the numbers of client connections and of streams. One host may take at most half of each.
//!
//! A connection without a stream is evicted when a new one finds no slot. That does no harm, because gRPC clients are
//! notified and reconnect when they need to. A connection is unauthorised until a channel's policy has accepted one of
//! its messages. Anyone can open streams, so an unauthorised connection is evicted even if it has some, both for new
//! connections and for the streams of others.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use replica_host::net::descriptors;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::message_quotas::Sender;
use crate::api::shared_quota::{Host, LimitReached, Share, SharedQuota};
use crate::limits::{CONNECTIONS_MAX, HEALTH_WATCHERS_PER_CONNECTION_MAX, STREAMS_MAX};

/// How many connections and streams a process serves at a time. The clients of one host get half of each.
#[derive(Clone, Copy, Debug)]
pub struct ServiceLimits {
    /// The most connections of clients.
    pub connections_max: usize,
    /// The most streams and calls on all connections together.
    pub streams_max: usize,
}

impl Default for ServiceLimits {
    fn default() -> Self {
        Self::for_connections(CONNECTIONS_MAX)
    }
}

impl ServiceLimits {
    /// The limits of a process that keeps at most `connections_max` client connections open, and at most half of its
    /// limit of open files.
    #[must_use]
    pub fn for_connections(connections_max: usize) -> Self {
        let open_max = descriptors::connections(connections_max);
        // Keep a sixteenth of the allowed connections in reserve. New clients use them while they wait for an idle
        // connection to be evicted.
        Self { connections_max: open_max - open_max / 16, streams_max: STREAMS_MAX }
    }
}

/// All client connections of a process, with the quotas that bound their number and that of their streams.
#[derive(Debug)]
pub(super) struct Connections {
    slots: Arc<SharedQuota>,
    streams: Arc<SharedQuota>,
    served: Mutex<Served>,
}

#[derive(Debug, Default)]
struct Served {
    by_number: BTreeMap<u64, Arc<Connection>>,
    last: u64,
}

/// A client connection that is being served.
#[derive(Debug)]
pub(super) struct Connection {
    streams: Mutex<Streams>,
    since: Instant,
    pub sender: Sender,
    /// Bounds how many `Watch` calls of the gRPC health service the connection has open.
    pub watchers: Arc<Semaphore>,
    /// Cancelled when the connection is to end.
    pub ending: CancellationToken,
}

#[derive(Debug)]
struct Streams {
    open: usize,
    /// When the connection's last stream ended.
    idle_since: Instant,
}

/// A connection's slot among the process's connections. Dropping it releases the slot.
#[derive(Debug)]
pub(super) struct ConnectionSlot {
    connections: Arc<Connections>,
    number: u64,
    pub connection: Arc<Connection>,
    _slot: Share,
}

/// An open stream of a client connection. It counts towards the limit on streams until it is dropped.
#[derive(Debug)]
pub(super) struct OpenStream {
    connection: Arc<Connection>,
    _slot: Share,
}

impl Connections {
    pub fn new(limits: ServiceLimits) -> Arc<Self> {
        Arc::new(Self {
            slots: SharedQuota::new(limits.connections_max),
            streams: SharedQuota::new(limits.streams_max),
            served: Mutex::default(),
        })
    }

    /// Admits a new connection, if necessary by evicting the one that has been idle longest. Fails if the limit on
    /// connections is reached and none can be evicted.
    pub async fn enter(
        self: &Arc<Self>,
        host: Host,
        shutdown: &CancellationToken,
    ) -> Result<ConnectionSlot, LimitReached> {
        let slot = take_slot(&self.slots, host, |reached| self.evict_idlest(reached)).await?;
        let (since, sender) = (Instant::now(), Sender::at(host));
        let streams = Mutex::new(Streams { open: 0, idle_since: since });
        let watchers = Arc::new(Semaphore::new(HEALTH_WATCHERS_PER_CONNECTION_MAX));
        let connection = Arc::new(Connection { streams, since, sender, watchers, ending: shutdown.child_token() });
        let mut served = self.served();
        served.last += 1;
        let number = served.last;
        served.by_number.insert(number, Arc::clone(&connection));
        Ok(ConnectionSlot { connections: Arc::clone(self), number, connection, _slot: slot })
    }

    /// Admits a new stream, if necessary by evicting the connection with most streams among those that have had no
    /// message accepted yet. `None` if the limit on streams is reached and no connection can be evicted.
    pub async fn open_stream(&self, connection: Arc<Connection>) -> Option<OpenStream> {
        let make_space = |reached| self.evict_unauthorised_for(&connection, reached);
        let slot = take_slot(&self.streams, connection.sender.host, make_space).await.ok()?;
        connection.streams().open += 1;
        Some(OpenStream { connection, _slot: slot })
    }

    /// Describes the limit at which a connection is refused. Returns a label for the metric, and a text for the
    /// operator.
    pub fn limit(&self, reached: LimitReached) -> (&'static str, String) {
        let (label, whose) = match reached {
            LimitReached::OfHost(Host::At(_)) => ("address", "from one IP address, which gets half of the places"),
            LimitReached::OfAll | LimitReached::OfHost(Host::Local) => ("all", "in all"),
        };
        let bound = self.slots.bound(reached);
        let remedy = "Unless they are unwanted, raise BFT.ConnectionsMax, and the limit of open files";
        (label, format!("too many are open {whose} (at most {bound}). {remedy}"))
    }

    /// Evicts the connection that has been idle for longest, among those that count towards the limit that was reached.
    fn evict_idlest(&self, reached: LimitReached) -> bool {
        let served = self.served();
        let idle = served.blocking(reached).filter_map(|it| Some((it.idle_since()?, it)));
        let idlest = idle.min_by_key(|(since, _)| *since).filter(|(since, _)| since.elapsed() >= EVICTION_IDLE_MIN);
        idlest.inspect(|(_, connection)| connection.ending.cancel()).is_some()
    }

    /// To free a stream for the connection `asking`, evicts the unauthorised connection with the most streams. A
    /// connection is unauthorised until one of its messages is accepted. If `asking` is unauthorised too, it may evict
    /// only for its first stream, or such connections would evict each other for ever.
    fn evict_unauthorised_for(&self, asking: &Connection, reached: LimitReached) -> bool {
        if asking.sender.authorisation.is_unauthorised() && asking.streams().open > 0 {
            return false;
        }
        let (served, now) = (self.served(), Instant::now());
        let unauthorised = served
            .blocking(reached)
            .filter(|it| it.sender.authorisation.is_unauthorised() && now >= it.since + EVICTION_IDLE_MIN);
        let busiest = unauthorised.map(|it| (it.streams().open, it)).max_by_key(|(open, _)| *open);
        busiest.filter(|(open, _)| *open > 0).inspect(|(_, connection)| connection.ending.cancel()).is_some()
    }

    // Ignores poisoning: no code panics while it holds the lock.
    fn served(&self) -> MutexGuard<'_, Served> {
        self.served.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Takes a slot for one of a host's connections or streams. If none is free, has `make_space` evict a connection, and
/// waits up to `SLOT_TIMEOUT` for a slot.
async fn take_slot(
    slots: &Arc<SharedQuota>,
    host: Host,
    make_space: impl FnOnce(LimitReached) -> bool,
) -> Result<Share, LimitReached> {
    match slots.take(host, 1) {
        Ok(slot) => return Ok(slot),
        Err(reached) => make_space(reached).then_some(()).ok_or(reached)?,
    }
    let begun = Instant::now();
    loop {
        sleep(SLOT_RETRY_INTERVAL).await;
        let slot = slots.take(host, 1);
        if slot.is_ok() || begun.elapsed() > SLOT_TIMEOUT {
            return slot;
        }
    }
}

impl Served {
    /// The connections that count towards the limit that was reached, and are not ending already. Evicting one of them
    /// frees a slot.
    fn blocking(&self, reached: LimitReached) -> impl Iterator<Item = &Arc<Connection>> {
        self.by_number.values().filter(move |it| reached.concerns(it.sender.host) && !it.ending.is_cancelled())
    }
}

impl Connection {
    /// Since when the connection has been idle; `None` if it is in use. A connection that has had no message accepted
    /// counts as idle from its start, whatever streams it has.
    fn idle_since(&self) -> Option<Instant> {
        if self.sender.authorisation.is_unauthorised() {
            return Some(self.since);
        }
        let streams = self.streams();
        (streams.open == 0).then_some(streams.idle_since)
    }

    fn streams(&self) -> MutexGuard<'_, Streams> {
        self.streams.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        let mut streams = self.connection.streams();
        streams.open -= 1;
        streams.idle_since = Instant::now();
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.connections.served().by_number.remove(&self.number);
    }
}

/// How long a connection must be idle before it can be evicted. Its first or next stream may be on the way.
const EVICTION_IDLE_MIN: Duration = Duration::from_secs(1);
/// How long a new connection or stream waits for the slot of an evicted connection. This is longer than an evicted
/// connection may take to close.
const SLOT_TIMEOUT: Duration = Duration::from_secs(2);
const SLOT_RETRY_INTERVAL: Duration = Duration::from_millis(10);
