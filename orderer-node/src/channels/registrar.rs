//! The registrar: the owner of this process's channels (fabric-channel/CONTRACT.md#joining-a-channel).

use std::path::PathBuf;
use std::sync::Arc;

use fabric_proto::ChannelId;
use frontend_shim::channels::Channels;

use super::proposal_locks::ProposalLocks;
use crate::channel_table::ChannelTable;
use crate::channel_table::info::ChannelInfo;
use crate::data_folder::join_block::OurKeys;
use crate::data_folder::store::JoinStore;
use crate::groups::hosting::Hosting;
use crate::health::Health;
use crate::ledgers::Ledgers;
use crate::ledgers::sources::Puller;
use crate::life_lock::LifeLock;

/// Joins, moves and removes the channels of a node or a standalone frontend. Its tasks end when it is dropped.
pub struct Registrar {
    pub(super) data_dir: PathBuf,
    pub(super) keys: OurKeys,
    pub(super) puller: Puller,
    /// The channels that clients see.
    pub(super) channels: Channels,
    pub(super) store: Arc<JoinStore>,
    pub(super) table: ChannelTable,
    pub(super) proposal_locks: ProposalLocks,
    /// The consenters that a takeover from Fabric's orderers does not wait for, as the operator has named them.
    pub(super) take_over_without: Vec<String>,
    /// This lock serialises all changes of channels and groups.
    pub(super) life: Arc<LifeLock>,
    pub(super) hosting: Arc<Hosting>,
    pub(super) ledgers: Arc<Ledgers>,
    pub(super) health: Arc<Health>,
}

impl std::fmt::Debug for Registrar {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Registrar").field("data_dir", &self.data_dir).finish_non_exhaustive()
    }
}

impl Registrar {
    /// The groups of this process.
    #[must_use]
    pub const fn hosting(&self) -> &Arc<Hosting> {
        &self.hosting
    }

    pub(crate) const fn ledgers(&self) -> &Arc<Ledgers> {
        &self.ledgers
    }

    pub(crate) const fn health(&self) -> &Arc<Health> {
        &self.health
    }

    /// The channels that are joined, in the order of their names.
    #[must_use]
    pub fn list(&self) -> Vec<ChannelId> {
        self.table.joined()
    }

    /// The state of a channel at this node.
    #[must_use]
    pub fn info(&self, id: &ChannelId) -> Option<ChannelInfo> {
        self.health.service(id).map(|service| service.info)
    }

    /// Why this node cannot do its work for a channel, and what to do about it.
    #[must_use]
    pub fn failure(&self, id: &ChannelId) -> Option<String> {
        self.health.failure(id)
    }
}
