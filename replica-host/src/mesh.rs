//! The links between the replicas of an ordering group.
//!
//! Every node dials every other. The dialer sends and the acceptor receives, so two nodes have two connections and need
//! no tie-break. An inbound link shows that the peer is up, so a waiting dialer retries at once. Both sides are
//! authenticated by the TLS keys that the configurations name at that moment ([`Directory`]), and exchange their vote
//! key bindings first. A frame names its group. Known vote keys are sent on every new connection and on every change,
//! straight from [`VoteKeys`].
//!
//! Links may lose messages: the core, which is the consensus in `mod-smart`, resends on [`MeshEvent::Connected`], or on
//! its slow timer. So nothing here waits for a peer. Outgoing frames are queued within bounds, and the oldest are
//! dropped. Unconsumed incoming frames stop the reading from that one peer. A replica's messages to itself do not pass
//! through here.

mod acceptor;
mod announcements;
mod counters;
mod dialer;
pub mod frame;
mod gossip;
mod inbound;
mod limits;
mod round_trips;
#[cfg(test)]
pub(crate) mod tests;
mod twins;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use mod_smart::limits::CHUNKS_ASKED_PER_HELPER_MAX;
use mod_smart::{GroupId, ReplicaId};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

pub use self::acceptor::{MeshAcceptor, MeshAcceptorCounters};
pub use self::announcements::Announcements;
use self::counters::Meter;
pub use self::counters::PeerCounters;
pub use self::frame::MESH_VERSION;
pub use self::limits::MeshLimits;
use self::twins::Twins;
use crate::keys::{BindError, VoteBinding, VoteKeys};
use crate::log::pace::LogPace;
use crate::net::directory::{Directory, MemberIds};
use crate::net::framing::COALESCE_BYTES;
use crate::net::outbox::Outbox;
use crate::settings::handshake::HandshakeParameters;
use crate::stages::Stage;
use crate::tls::identity::TlsIdentity;

/// What [`Mesh::start`] needs to link one replica with the other members of its group.
#[derive(Debug)]
pub struct MeshSetup {
    pub group: GroupId,
    /// The group's members and shared settings, which this node states in each handshake so that a mismatch can be
    /// explained.
    pub terms: HandshakeParameters,
    /// The number of this replica in the group.
    pub me: ReplicaId,
    /// The TLS certificate and key that this node presents to its peers.
    pub identity: TlsIdentity,
    /// This replica's signed statement of its vote key. The mesh sends it to the peers, and adds it to `keyring`.
    pub binding: VoteBinding,
    /// The other replicas.
    pub peers: Vec<ReplicaId>,
    /// The peers' addresses and TLS keys.
    pub directory: Arc<Directory>,
    /// The group's vote keys. The mesh adds the peers' bindings.
    pub keyring: Arc<VoteKeys>,
    /// The application's control messages, which the mesh carries between members.
    pub announcements: Arc<dyn Announcements>,
    /// Bounds and timeouts.
    pub limits: MeshLimits,
}

/// What the mesh reports to the replica: a change of a link, or a message from a peer.
#[derive(Debug)]
pub enum MeshEvent {
    /// The outbound link to this replica has come up, for the first time or again. The replica may have missed any
    /// earlier message.
    Connected(ReplicaId),
    /// The outbound link to this replica has gone down.
    Disconnected(ReplicaId),
    /// A message from a replica.
    Frame {
        /// The sender, authenticated by its pinned TLS key.
        from: ReplicaId,
        /// The encoded consensus message, not yet verified. `Sealed::<Message>::open` decodes and verifies it.
        message: Bytes,
        /// The message's share of the sender's quota of unprocessed bytes. Keep it until the message has been
        /// processed.
        credit: Credit,
    },
}

/// One message's share of the bytes that a peer may have received but not yet processed here. It is returned when
/// dropped. While the peer's quota is used up, the mesh reads nothing more from that peer.
#[derive(Debug)]
#[must_use = "dropping the credit allows the peer to send more"]
pub struct Credit {
    _share: OwnedSemaphorePermit,
}

/// Why a mesh cannot start.
#[derive(Debug, thiserror::Error)]
pub enum MeshError {
    /// The keyring refuses this replica's own statement (binding) of its vote key.
    #[error("this node's own vote key binding: {0}")]
    Binding(#[from] BindError),
    /// The list of peers names this replica itself, or names a peer twice.
    #[error("replica {0} is named twice")]
    Repeated(ReplicaId),
}

/// A running mesh of one group. Clones are the same mesh; it ends with the last of them.
#[derive(Clone, Debug)]
pub struct MeshHandle {
    shared: Arc<Shared>,
    _until_last: Arc<DropGuard>,
}

/// An empty type that only holds the constructor [`Mesh::start`].
#[derive(Debug)]
pub struct Mesh;

impl Mesh {
    /// Starts dialling the peers. Connections that peers dial are accepted only after the returned handle has been
    /// passed to [`MeshAcceptor::open`]. Must be called inside a tokio runtime.
    pub fn start(setup: MeshSetup) -> Result<(MeshHandle, mpsc::Receiver<MeshEvent>), MeshError> {
        setup.keyring.bind(&setup.binding)?;
        let (events, receiver) = mpsc::channel(setup.limits.events_max(setup.peers.len()));
        let mut peers = BTreeMap::new();
        for replica in setup.peers {
            let state = Arc::new(PeerState::new(replica, &setup.directory, &setup.limits));
            if replica == setup.me || peers.insert(replica, state).is_some() {
                return Err(MeshError::Repeated(replica));
            }
        }
        let stop = CancellationToken::new();
        let shared = Arc::new(Shared {
            group: setup.group,
            parameters: setup.terms,
            me: setup.me,
            ids: setup.directory.ids.clone(),
            identity: setup.identity,
            binding: setup.binding,
            keyring: setup.keyring,
            announcements: setup.announcements,
            limits: setup.limits,
            peers,
            events,
            stop: stop.clone(),
            is_wanted: AtomicBool::new(false),
            is_quiescent: AtomicBool::new(false),
            twin_pace: LogPace::default(),
        });
        for peer in shared.peers.values() {
            tokio::spawn(Stage::MeshSocket.follow(dialer::keep_dialling(Arc::clone(&shared), Arc::clone(peer))));
        }
        Ok((MeshHandle { shared, _until_last: Arc::new(stop.drop_guard()) }, receiver))
    }
}

impl MeshHandle {
    /// The group that this mesh links.
    #[must_use]
    pub fn group(&self) -> GroupId {
        self.shared.group
    }

    /// Queues an encoded consensus message for one peer. Never waits and never fails, but the message may be lost. Does
    /// nothing if `to` is this replica.
    ///
    /// # Panics
    /// The message is longer than a frame can be, which the limits of the consensus exclude. [`Self::send_others`]
    /// panics likewise.
    pub fn send(&self, to: ReplicaId, message: &[u8]) {
        if let Some(peer) = self.shared.peers.get(&to) {
            peer.push(frame::consensus(self.shared.group, message));
        }
    }

    /// Queues an encoded consensus message for every peer. The frame is built once and shared.
    pub fn send_others(&self, message: &[u8]) {
        let frame = frame::consensus(self.shared.group, message);
        for peer in self.shared.peers.values() {
            peer.push(frame.clone());
        }
    }

    /// Reports that this peer sent an invalid message. The link is closed, counted and logged, and the peer must wait
    /// before it may open another.
    pub fn reject(&self, from: ReplicaId, why: &str) {
        if let Some(peer) = self.shared.peers.get(&from) {
            peer.reject_garbage("message", why, self.shared.limits.penalty);
        }
    }

    /// A counter that changes whenever a link with this peer comes up, in either direction. Other code that dials the
    /// peer can watch it to retry at once. `None` if the group has no such peer.
    #[must_use]
    pub fn link_up_signal(&self, peer: ReplicaId) -> Option<watch::Receiver<u64>> {
        Some(self.shared.peers.get(&peer)?.up.subscribe())
    }

    /// The state and the traffic counters of the links with each peer.
    #[must_use]
    pub fn counters(&self) -> Vec<PeerCounters> {
        self.shared.counters()
    }

    /// The shortest round trip to this peer in about the last minute; none while there is no link to it.
    #[must_use]
    pub fn round_trip(&self, peer: ReplicaId) -> Option<std::time::Duration> {
        self.shared.peers.get(&peer)?.meter.round_trips().shortest()
    }

    /// The members, this one included, that seem to run as two processes at present. Each comes with a message that
    /// gives the evidence and the remedy.
    #[must_use]
    pub fn doubled(&self) -> Vec<(ReplicaId, String)> {
        let peers = self.shared.peers.values().filter_map(|peer| Some((peer.replica, peer.twins().sign_of_peer()?)));
        peers.chain(self.shared.sign_of_own_twin().map(|sign| (self.shared.me, sign))).collect()
    }

    /// Returns a function that reads [`Self::counters`] without keeping the mesh alive.
    pub fn weak_counters(&self) -> impl Fn() -> Vec<PeerCounters> + Send + Sync + use<> {
        let shared = Arc::downgrade(&self.shared);
        move || shared.upgrade().map(|shared| shared.counters()).unwrap_or_default()
    }

    /// Closes all links and stops dialling, even if clones of this handle still exist.
    pub fn close(&self) {
        self.shared.stop.cancel();
    }

    /// Is there an inbound link from every other member?
    #[must_use]
    pub fn has_all_inbound_links(&self) -> bool {
        self.shared.peers.values().all(|peer| peer.meter.is_heard())
    }

    pub(crate) fn keyring(&self) -> &Arc<VoteKeys> {
        &self.shared.keyring
    }

    /// The public key that identifies this peer across groups: its long-term key, or else its TLS client key. Every
    /// peer that has sent something has one.
    pub(crate) fn key_of(&self, peer: ReplicaId) -> Option<crate::tls::Spki> {
        let directory = &self.shared.peers.get(&peer)?.directory;
        let of_tls = || directory.contacts(peer).into_iter().next().map(|contact| contact.client_key);
        directory.long_term_key(peer).cloned().or_else(of_tls)
    }

    pub(crate) fn ids(&self) -> &MemberIds {
        &self.shared.ids
    }

    /// Has the mesh ended?
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.shared.stop.is_cancelled()
    }

    /// Runs `work` until the mesh ends. Yields `None` if the mesh ends first.
    pub fn until_closed<F: Future>(&self, work: F) -> impl Future<Output = Option<F::Output>> + use<F> {
        self.shared.stop.clone().run_until_cancelled_owned(work)
    }

    /// Records whether the group has nothing left to order. Its members may be gone then, so failed dials are logged at
    /// debug level instead of as warnings.
    pub fn set_quiescent(&self, is_quiescent: bool) {
        self.shared.is_quiescent.store(is_quiescent, Ordering::Relaxed);
    }

    /// Records a request to start this group again although its mesh is closed; see [`Self::take_wake_request`]. A
    /// member that dials the closed mesh has the same effect.
    pub fn knock(&self) {
        self.shared.is_wanted.store(true, Ordering::Relaxed);
    }

    /// Whether somebody has asked, since the last call, to start the group of this closed mesh again.
    #[must_use]
    pub fn take_wake_request(&self) -> bool {
        self.shared.is_wanted.swap(false, Ordering::Relaxed)
    }
}

/// What all links of a mesh share.
#[derive(Debug)]
struct Shared {
    group: GroupId,
    parameters: HandshakeParameters,
    me: ReplicaId,
    ids: MemberIds,
    identity: TlsIdentity,
    binding: VoteBinding,
    keyring: Arc<VoteKeys>,
    announcements: Arc<dyn Announcements>,
    limits: MeshLimits,
    peers: BTreeMap<ReplicaId, Arc<PeerState>>,
    events: mpsc::Sender<MeshEvent>,
    stop: CancellationToken,
    /// Whether somebody has asked to start the group again since this mesh was closed.
    is_wanted: AtomicBool,
    /// Whether the group has nothing left to order, so that unreachable peers deserve no warning.
    is_quiescent: AtomicBool,
    /// Rate-limits the warning that a second process seems to run with this replica's keys.
    twin_pace: LogPace,
}

impl Shared {
    fn counters(&self) -> Vec<PeerCounters> {
        self.peers.values().map(|peer| peer.meter.counters(peer.replica, peer.addresses(), &peer.outbox)).collect()
    }

    fn sign_of_own_twin(&self) -> Option<String> {
        let cutting = self.peers.values().filter(|peer| peer.twins().keeps_cutting()).count();
        twins::sign_of_self(cutting, self.peers.len())
    }
}

/// The state of one peer, which the outbound and the inbound link with it share.
#[derive(Debug)]
struct PeerState {
    replica: ReplicaId,
    directory: Arc<Directory>,
    outbox: Outbox,
    meter: Meter,
    /// Rate-limits the log lines about failed dials of this peer.
    dial_pace: LogPace,
    /// Rate-limits the log lines about a link that comes up and goes down.
    link_pace: LogPace,
    /// Rate-limits the log lines about links that are closed because this peer sent garbage.
    garbage_pace: LogPace,
    /// Rate-limits the log lines about rejected vote keys from this peer.
    gossip_pace: LogPace,
    /// Rate-limits the log lines about a setting in which this peer differs.
    setting_pace: LogPace,
    /// Rate-limits the warning that a second process seems to run with this peer's keys.
    twin_pace: LogPace,
    twins: Mutex<Twins>,
    /// The peer's quota, in bytes, for messages that are received but not yet processed by the replica.
    inflight: Arc<Semaphore>,
    inbound: Mutex<Inbound>,
    /// Counts the links with this peer that came up, in either direction.
    up: watch::Sender<u64>,
}

/// The state of the link that a peer has dialled: its current connection, and any ban.
#[derive(Debug, Default)]
struct Inbound {
    /// The token that ends the peer's current inbound link when cancelled. It is also cancelled once that link has
    /// ended by itself.
    current: Option<CancellationToken>,
    banned_until: Option<Instant>,
}

impl PeerState {
    fn new(replica: ReplicaId, directory: &Arc<Directory>, limits: &MeshLimits) -> Self {
        Self {
            replica,
            directory: Arc::clone(directory),
            outbox: Outbox::new(limits.queue_bytes_max, limits.queue_frames_max),
            meter: Meter::default(),
            dial_pace: LogPace::default(),
            link_pace: LogPace::default(),
            garbage_pace: LogPace::default(),
            gossip_pace: LogPace::default(),
            setting_pace: LogPace::default(),
            twin_pace: LogPace::default(),
            twins: Mutex::default(),
            inflight: Arc::new(Semaphore::new(limits.inflight_bytes_max as usize)),
            inbound: Mutex::default(),
            up: watch::Sender::new(0),
        }
    }

    fn member(&self) -> Option<u32> {
        self.directory.ids.of(self.replica)
    }

    /// The peer's current addresses, for display.
    fn addresses(&self) -> String {
        self.directory.addresses(self.replica)
    }

    /// Signals that a link with this peer has come up.
    fn signal_link_up(&self) {
        self.up.send_modify(|links| *links += 1);
    }

    fn push(&self, frame: Bytes) {
        // Drop a large frame if an equal one already waits to be sent. A peer behind a slow link asks again while the
        // answer waits, and votes would queue behind all the copies. Comparing with a few frames of the same length is
        // enough: a correct peer awaits several answers of one length only if they are checkpoint chunks.
        if frame.len() > COALESCE_BYTES && self.outbox.holds(&frame, CHUNKS_ASKED_PER_HELPER_MAX) {
            return;
        }
        let dropped = self.outbox.push_evicting_oldest(frame);
        if dropped > 0 {
            self.meter.on_dropped(dropped as u64);
        }
    }

    /// Registers `link` as the peer's only inbound link, and closes an older one. That one belongs to a connection that
    /// broke unnoticed, or to a second process with the peer's keys, which is logged if it repeats.
    fn replace_inbound(&self, link: CancellationToken, source: IpAddr) {
        let older = self.inbound.lock().unwrap_or_else(PoisonError::into_inner).current.replace(link);
        self.twins().on_inbound(source);
        let Some(older) = older.filter(|older| !older.is_cancelled()) else { return };
        older.cancel();
        self.twins().on_replaced();
        let sign = self.twins().sign_of_peer();
        if let Some(sign) = sign
            && let Some(held_back) = self.twin_pace.due()
        {
            let (replica, member, address) = (self.replica, self.member(), self.addresses());
            tracing::warn!(%replica, member, %address, held_back, "a member may run twice: {sign}");
        }
    }

    fn twins(&self) -> MutexGuard<'_, Twins> {
        self.twins.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_banned(&self) -> bool {
        let inbound = self.inbound.lock().unwrap_or_else(PoisonError::into_inner);
        inbound.banned_until.is_some_and(|until| Instant::now() < until)
    }

    /// Closes the peer's inbound link and bans the peer for `penalty`, because it sent what no correct replica sends.
    fn reject_garbage(&self, reason: &'static str, why: &str, penalty: Duration) {
        self.meter.on_reject(reason);
        let mut inbound = self.inbound.lock().unwrap_or_else(PoisonError::into_inner);
        inbound.banned_until = Some(Instant::now() + penalty);
        if let Some(link) = inbound.current.take() {
            link.cancel();
        }
        drop(inbound);
        if let Some(held_back) = self.garbage_pace.due() {
            let (replica, member, address) = (self.replica, self.member(), self.addresses());
            tracing::warn!(%replica, member, %address, held_back, "closed a link that carried garbage: {why}");
        }
    }
}
