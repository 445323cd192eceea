//! Starts the mesh of a group, and lets the replica send on it and observe it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use mod_smart::{GroupId, ReplicaId};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::announcements::Announcements;
use super::counters::PeerCounters;
use super::event::MeshEvent;
use super::limits::MeshLimits;
use super::peer::PeerState;
use super::shared::Shared;
use super::{dialer, frame};
use crate::keys::{BindError, VoteBinding, VoteKeys};
use crate::log::pace::LogPace;
use crate::net::directory::{Directory, MemberIds};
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
    pub(super) shared: Arc<Shared>,
    _until_last: Arc<DropGuard>,
}

/// An empty type that only holds the constructor [`Mesh::start`].
#[derive(Debug)]
pub struct Mesh;

impl Mesh {
    /// Starts dialling the peers. Connections that peers dial are accepted only after the returned handle has been
    /// passed to [`super::MeshAcceptor::open`]. Must be called inside a tokio runtime.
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
            duplicate_pace: LogPace::default(),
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
        let peers =
            self.shared.peers.values().filter_map(|peer| Some((peer.replica, peer.duplicates().warning_about_peer()?)));
        peers.chain(self.shared.duplicate_warning().map(|sign| (self.shared.me, sign))).collect()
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
