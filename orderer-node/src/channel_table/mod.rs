//! The table of this process's channels, with its role in each.
//!
//! The registrar owns the [`ChannelTable`] and alone changes it. Everything else gets a read-only [`ChannelView`].

pub(crate) mod entry;
pub(crate) mod following;
pub(crate) mod guard_findings;
pub mod info;
pub(crate) mod intended_consenter;
pub(crate) mod rejoins;

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use block_store::ledger::Ledger;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use mod_smart::GroupId;

use self::entry::Entry;
use self::guard_findings::Findings;
use self::rejoins::GroupsToRejoin;
use crate::execution::joined::JoinedChannel;

/// The table of this process's channels, with the right to change it.
#[derive(Debug, Default)]
pub(crate) struct ChannelTable(ChannelView);

/// Read access to the table of this process's channels. Clones see the same table.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChannelView {
    entries: Arc<Mutex<BTreeMap<ChannelId, Entry>>>,
    rejoins: Arc<GroupsToRejoin>,
}

impl ChannelTable {
    pub(crate) fn view(&self) -> ChannelView {
        self.0.clone()
    }

    pub(crate) fn entries_mut(&self) -> MutexGuard<'_, BTreeMap<ChannelId, Entry>> {
        self.0.lock()
    }

    pub(crate) fn rejoins(&self) -> &GroupsToRejoin {
        &self.0.rejoins
    }
}

impl Deref for ChannelTable {
    type Target = ChannelView;

    fn deref(&self) -> &ChannelView {
        &self.0
    }
}

impl ChannelView {
    /// The role of this process in each channel. The table stays locked until the result is dropped.
    pub(crate) fn entries(&self) -> impl Deref<Target = BTreeMap<ChannelId, Entry>> + '_ {
        self.lock()
    }

    /// The names of all channels, in order.
    pub(crate) fn joined(&self) -> Vec<ChannelId> {
        self.entries().keys().cloned().collect()
    }

    /// The channel, if this node is one of its consenters.
    pub(crate) fn ordered(&self, id: &ChannelId) -> Option<Arc<JoinedChannel>> {
        match self.entries().get(id)? {
            Entry::Consenter { channel, .. } => Some(Arc::clone(channel)),
            _ => None,
        }
    }

    /// The ledger of a followed channel that has reached its join block. Before that block, the ledger may be replaced.
    pub(crate) fn followed(&self, id: &ChannelId) -> Option<Arc<Ledger>> {
        match self.entries().get(id)? {
            Entry::Follower { following, .. } if following.ledger.height() > following.join_number => {
                Some(Arc::clone(&following.ledger))
            }
            _ => None,
        }
    }

    /// The newest known configuration and the ledger of a channel that is ordered or followed here.
    pub(crate) fn config_and_ledger(&self, id: &ChannelId) -> Option<(Arc<ChannelConfig>, Arc<Ledger>)> {
        match self.entries().get(id)? {
            Entry::Consenter { channel, .. } => Some((channel.served.config(), Arc::clone(&channel.ledger))),
            Entry::Follower { following, .. } => {
                Some((Arc::clone(&following.progress.config.borrow()), Arc::clone(&following.ledger)))
            }
            _ => None,
        }
    }

    /// The ledgers of the channels that are ordered or followed here.
    pub(crate) fn ledgers(&self) -> Vec<(ChannelId, Arc<Ledger>)> {
        self.entries().iter().filter_map(|(id, entry)| Some((id.clone(), Arc::clone(entry.ledger()?)))).collect()
    }

    /// The warnings about the configuration of a channel that this node orders.
    pub(crate) fn guard_findings(&self, id: &ChannelId) -> Option<Arc<Findings>> {
        let cache = match self.entries().get(id)? {
            Entry::Consenter { guard_findings, .. } => Arc::clone(guard_findings),
            _ => return None,
        };
        Some(cache.findings())
    }

    /// The former groups that are expected to readmit this node, each with a channel that has left the group.
    pub(crate) fn expected_rejoins(&self) -> Vec<(GroupId, ChannelId)> {
        self.rejoins.expected()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<ChannelId, Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
