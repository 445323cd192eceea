//! The state that all links of one mesh share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use mod_smart::{GroupId, ReplicaId};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::announcements::Announcements;
use super::counters::PeerCounters;
use super::duplicates;
use super::event::MeshEvent;
use super::limits::MeshLimits;
use super::peer::PeerState;
use crate::keys::{VoteBinding, VoteKeys};
use crate::log::pace::LogPace;
use crate::net::directory::MemberIds;
use crate::settings::handshake::HandshakeParameters;
use crate::tls::identity::TlsIdentity;

/// What all links of a mesh share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) group: GroupId,
    pub(super) parameters: HandshakeParameters,
    pub(super) me: ReplicaId,
    pub(super) ids: MemberIds,
    pub(super) identity: TlsIdentity,
    pub(super) binding: VoteBinding,
    pub(super) keyring: Arc<VoteKeys>,
    pub(super) announcements: Arc<dyn Announcements>,
    pub(super) limits: MeshLimits,
    pub(super) peers: BTreeMap<ReplicaId, Arc<PeerState>>,
    pub(super) events: mpsc::Sender<MeshEvent>,
    pub(super) stop: CancellationToken,
    /// Whether somebody has asked to start the group again since this mesh was closed.
    pub(super) is_wanted: AtomicBool,
    /// Whether the group has nothing left to order, so that unreachable peers deserve no warning.
    pub(super) is_quiescent: AtomicBool,
    /// Rate-limits the warning that a second process seems to run with this replica's keys.
    pub(super) duplicate_pace: LogPace,
}

impl Shared {
    pub(super) fn counters(&self) -> Vec<PeerCounters> {
        self.peers.values().map(|peer| peer.meter.counters(peer.replica, peer.addresses(), &peer.outbox)).collect()
    }

    pub(super) fn duplicate_warning(&self) -> Option<String> {
        let cutting = self.peers.values().filter(|peer| peer.duplicates().keeps_cutting()).count();
        duplicates::warning_about_self(cutting, self.peers.len())
    }
}
