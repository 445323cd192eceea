//! The state that all frontend sessions of one group share, and how a session's caller is connected.

use std::sync::Arc;

use arc_swap::ArcSwap;
use block_store::group::OrderingGroup;
use channel_life::life::Departures;
use frontend_shim::admission::authentication::Timing;
use mod_smart::{Event, ReplicaId, View};
use replica_host::log::pace::LogPace;
use replica_host::net::directory::Directory;
use replica_host::replica::observation::ProtocolMetrics;
use replica_host::replica::task::ReplicaStatus;
use replica_host::settings::handshake::HandshakeParameters;
use replica_host::work_pool::WorkPool;
use rustls_pki_types::CertificateDer;
use tokio::sync::{Semaphore, mpsc, watch};

use super::table::SessionTable;
use crate::execution::joined::JoinedChannels;
use crate::execution::observer::Observer;
use crate::execution::resubmission::SpoolIndex;
use crate::execution::signer::BlockSigner;
use crate::execution::validator::BodyValidator;
use crate::keys::NodeKeyring;

/// What all sessions of one group at this node share.
#[derive(Debug)]
pub struct SessionHost {
    pub(crate) me: ReplicaId,
    pub(crate) view: View,
    /// The members and shared settings that a frontend must agree on with this group.
    pub(crate) parameters: HandshakeParameters,
    /// The group's members, identified by the keys that the channel configuration pins. These never change in a group.
    pub(crate) group: Arc<OrderingGroup>,
    /// The members' current TLS keys and addresses.
    pub(crate) members: Arc<Directory>,
    /// Incremented after each change of the channels' configurations.
    pub(crate) configured: watch::Sender<u64>,
    /// Decides which frontends may open a session, and verifies the signatures of their requests.
    pub(crate) keyring: Arc<NodeKeyring>,
    /// The clock and the setting that decide whether a reader's certificate has expired.
    pub(crate) timing: Timing,
    /// The channels joined here.
    pub(crate) channels: JoinedChannels,
    /// Which of the node's channels have moved away from which groups.
    pub(crate) departures: Arc<ArcSwap<Departures>>,
    /// The index of the envelopes that wait on disk for resubmission, because their channel has moved to another group.
    pub(crate) spooled: SpoolIndex,
    /// Signs stored blocks that lack this node's signature.
    pub(crate) signer: BlockSigner,
    /// The pool in which `signer` runs.
    pub(crate) sign: WorkPool,
    /// Limits to [`PUSH_SIGNATURES_MAX`] the jobs that sign stored blocks in order to push them to frontends.
    pub(crate) push_signing_permits: Arc<Semaphore>,
    /// The pool that verifies requests.
    pub(crate) verify: WorkPool,
    pub(crate) validator: BodyValidator,
    /// The replica's inbox, which takes the validated requests.
    pub(crate) inbox: mpsc::Sender<Event>,
    /// The replica's status, which names the leader.
    pub(crate) status: watch::Receiver<ReplicaStatus>,
    /// The replica's metrics, which show how far the other members have got.
    pub(crate) protocol: Arc<ProtocolMetrics>,
    pub(crate) table: Arc<SessionTable>,
    /// Reports other frontends' requests to the embedded frontend.
    pub(crate) observer: Observer,
    /// Rate-limits the log lines about subscriptions to pruned blocks.
    pub(crate) pruned_pace: LogPace,
    /// Rate-limits the log lines about subscriptions to channels that the frontend may not read.
    pub(crate) no_right_pace: LogPace,
}

/// How many stored blocks of a group may be in the signing pool at a time in order to be pushed to frontends. New
/// blocks queue behind these jobs.
pub(crate) const PUSH_SIGNATURES_MAX: usize = 8;

/// Where a frontend connects from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Caller {
    /// Over mutual TLS, with this certificate.
    Tls(CertificateDer<'static>),
    /// From our own process.
    Embedded,
}
