//! Finds the write-ahead logs of Fabric's orderer whose chains are missing from the data folder.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use channel_life::takeover;
use fabric_proto::ChannelId;

use crate::channel_table::ChannelView;
use crate::config::holds_fabrics_log;
use crate::data_folder::store::JoinStore;

#[derive(Debug)]
pub(crate) struct FabricLogs {
    /// The folders of the write-ahead logs that Fabric's orderer had left when this node started.
    pub(super) folders: BTreeMap<ChannelId, PathBuf>,
    pub(super) table: ChannelView,
    pub(super) store: Arc<JoinStore>,
}

impl FabricLogs {
    /// The channels for which this node has only a write-ahead log of Fabric's orderer, each with a message for the
    /// operator. The folders are checked at each call, so that a log can be moved away without a restart. Joined
    /// channels are left out before any file is read, so that a status request does not wait for a slow disk.
    pub(crate) fn without_chain(&self) -> BTreeMap<ChannelId, String> {
        let mut logs = self.folders.clone();
        logs.retain(|id, _| !self.table.entries().contains_key(id));
        // A takeover mark that cannot be read counts as no mark.
        logs.retain(|id, _| {
            takeover::knows_only_the_log(self.store.marked(id).ok().flatten(), self.store.notes().is_removed(id))
        });
        logs.retain(|_, log| holds_fabrics_log(log));
        logs.into_iter().map(|(id, log)| (id, takeover::describe_log(log.display()))).collect()
    }
}
