//! The counters of client connections, streams and answers, over all channels.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use fabric_proto::common::Status;
use serde::{Deserialize, Serialize};

use super::calls::{CallCounts, CallSnapshot, Method};
use super::per_channel::{BROADCAST_STATUSES, ChannelTraffic};
use super::pools::{Pool, PoolCounts, PoolSnapshot};
use super::relaxed::{add_one, load};

/// The counters of client connections, streams and answers. All reported counts only grow, except for the bytes in
/// flight.
#[derive(Debug, Default)]
pub struct Counters {
    broadcast: [AtomicU64; BROADCAST_STATUSES.len()],
    deliver_streams_opened: AtomicU64,
    deliver_streams_closed: AtomicU64,
    blocks_sent: AtomicU64,
    connections_opened: AtomicU64,
    connections_closed: AtomicU64,
    deliver_bytes_in_flight: AtomicU64,
    tls_hellos: AtomicU64,
    failed_handshakes: Mutex<(u64, String)>,
    refused_connections: Mutex<RefusedConnections>,
    has_admitted_peer: AtomicBool,
    unknown: ChannelTraffic,
    calls: [Arc<CallCounts>; Method::ALL.len()],
    pools: [PoolCounts; Pool::ALL.len()],
}

#[derive(Debug, Default)]
struct RefusedConnections {
    by_limit: BTreeMap<&'static str, u64>,
    last: Option<(Instant, String)>,
}

impl Counters {
    /// An envelope was answered with this status.
    pub fn on_broadcast_answered(&self, status: Status) {
        if let Some(at) = BROADCAST_STATUSES.iter().position(|known| *known == status) {
            add_one(&self.broadcast[at]);
        }
    }

    /// A Deliver stream began.
    pub fn on_deliver_opened(&self) {
        add_one(&self.deliver_streams_opened);
    }

    /// A Deliver stream ended, for any reason.
    pub fn on_deliver_closed(&self) {
        add_one(&self.deliver_streams_closed);
    }

    /// A block, or its header with signatures, was given to a Deliver stream's connection.
    pub fn on_block_sent(&self) {
        add_one(&self.blocks_sent);
    }

    /// Bytes of blocks were given to a Deliver stream's connection.
    pub(crate) fn on_deliver_bytes_queued(&self, bytes: usize) {
        self.deliver_bytes_in_flight.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Bytes of blocks were written to a connection, or their Deliver stream has ended.
    pub(crate) fn on_deliver_bytes_released(&self, bytes: usize) {
        self.deliver_bytes_in_flight.fetch_sub(bytes as u64, Ordering::Relaxed);
    }

    /// A client connected.
    pub fn on_connection_opened(&self) {
        add_one(&self.connections_opened);
    }

    /// A client's connection ended.
    pub fn on_connection_closed(&self) {
        add_one(&self.connections_closed);
    }

    /// Counts a client connection that was refused because `limit` was reached. Returns how many connections this limit
    /// has refused.
    pub(crate) fn on_connection_refused(&self, limit: &'static str, whose_and_why: String) -> u64 {
        let mut refused = self.refused_connections.lock().unwrap_or_else(PoisonError::into_inner);
        refused.last = Some((Instant::now(), whose_and_why));
        *refused.by_limit.entry(limit).and_modify(|count| *count += 1).or_insert(1)
    }

    /// How many connections each limit has refused. The keys are `all` for the total and `address` for one host's
    /// limit.
    #[must_use]
    pub fn refused_connections(&self) -> BTreeMap<&'static str, u64> {
        self.refused_connections.lock().unwrap_or_else(PoisonError::into_inner).by_limit.clone()
    }

    /// Whose connection was refused last and why, if that happened within `time`.
    #[must_use]
    pub fn connection_refused_within(&self, time: Duration) -> Option<String> {
        let refused = self.refused_connections.lock().unwrap_or_else(PoisonError::into_inner);
        refused.last.as_ref().filter(|(at, _)| at.elapsed() < time).map(|(_, text)| text.clone())
    }

    /// Counts a client that began a TLS handshake at a plaintext port.
    pub(crate) fn on_tls_hello(&self) {
        add_one(&self.tls_hellos);
    }

    /// Counts a TLS handshake that either side refused, and keeps the reason. Returns the number of failed handshakes.
    pub(crate) fn on_handshake_failed(&self, why: String) -> u64 {
        let mut failed = self.failed_handshakes.lock().unwrap_or_else(PoisonError::into_inner);
        *failed = (failed.0 + 1, why);
        failed.0
    }

    /// Records that a Deliver request was accepted, and resets the count of TLS handshakes at a plaintext port. Other
    /// nodes try TLS first and then connect without it, so those attempts show no misconfiguration.
    pub(crate) fn on_reader_admitted(&self) {
        self.tls_hellos.store(0, Ordering::Relaxed);
    }

    /// A peer's Deliver request was accepted.
    pub(crate) fn on_peer_admitted(&self) {
        self.has_admitted_peer.store(true, Ordering::Relaxed);
    }

    /// How many connections have begun a TLS handshake at a plaintext port since a Deliver request was last accepted.
    #[must_use]
    pub fn tls_hellos(&self) -> u64 {
        load(&self.tls_hellos)
    }

    /// How many TLS handshakes one side has refused at a standalone frontend, and the reason for the last.
    #[must_use]
    pub fn failed_handshakes(&self) -> (u64, String) {
        self.failed_handshakes.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Whether any Deliver request of a peer has been accepted since the process started.
    #[must_use]
    pub fn has_admitted_peer(&self) -> bool {
        self.has_admitted_peer.load(Ordering::Relaxed)
    }

    /// The counts of requests that name no channel of this process.
    pub(crate) const fn unknown_traffic(&self) -> &ChannelTraffic {
        &self.unknown
    }

    /// The counts of the calls of one method.
    pub(crate) fn calls_of(&self, method: Method) -> Arc<CallCounts> {
        Arc::clone(&self.calls[method as usize])
    }

    /// The counts of every gRPC method.
    #[must_use]
    pub fn calls(&self) -> Vec<CallSnapshot> {
        Method::ALL.iter().zip(&self.calls).map(|(method, counts)| counts.snapshot(*method)).collect()
    }

    pub(crate) const fn pool(&self, pool: Pool) -> &PoolCounts {
        &self.pools[pool as usize]
    }

    /// For each kind of stream that an operator can limit, how many streams are open and how many were refused.
    #[must_use]
    pub fn pools(&self) -> Vec<PoolSnapshot> {
        Pool::ALL.into_iter().map(|pool| self.pool(pool).snapshot(pool)).collect()
    }

    /// A snapshot of the counters, for the status report.
    #[must_use]
    pub fn report(&self) -> CountersReport {
        let counts = BROADCAST_STATUSES.iter().zip(&self.broadcast);
        CountersReport {
            broadcast: counts.map(|(status, count)| (status.as_str_name().to_owned(), load(count))).collect(),
            deliver_streams_opened: load(&self.deliver_streams_opened),
            deliver_streams_closed: load(&self.deliver_streams_closed),
            blocks_sent: load(&self.blocks_sent),
            connections_opened: load(&self.connections_opened),
            connections_closed: load(&self.connections_closed),
            deliver_bytes_in_flight: load(&self.deliver_bytes_in_flight),
        }
    }
}

/// [`Counters`] at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountersReport {
    /// Envelopes answered, by the name of the status.
    pub broadcast: BTreeMap<String, u64>,
    /// Deliver streams that began.
    pub deliver_streams_opened: u64,
    /// Deliver streams that ended.
    pub deliver_streams_closed: u64,
    /// Blocks given to Deliver streams.
    pub blocks_sent: u64,
    /// Client connections that began.
    pub connections_opened: u64,
    /// Client connections that ended.
    pub connections_closed: u64,
    /// Bytes of blocks that wait in Deliver streams for their clients to read.
    #[serde(default)]
    pub deliver_bytes_in_flight: u64,
}
