//! What is kept of a group before it starts, while it starts, and while it does not run.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use block_store::group::OrderingGroup;
use channel_life::life::Arrival;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use mod_smart::InstanceId;
use mod_smart::quorum::Voters;
use replica_host::mesh::MeshHandle;
use replica_host::net::directory::Directory;
use tokio::time::Instant;

use super::hosted::Trials;
use crate::data_folder::join_block::Membership;
use crate::execution::joined::{JoinedChannel, JoinedChannels};

/// A request to attach channels to a group, which is started if necessary.
#[derive(Clone, Debug)]
pub(crate) struct Joining {
    /// The configuration of one of the channels.
    pub(crate) config: ChannelConfig,
    pub(crate) group: OrderingGroup,
    /// This node's place in the group.
    pub(crate) membership: Membership,
    /// The channels that the group orders.
    pub(crate) channels: Vec<(ChannelId, Arc<JoinedChannel>)>,
    /// Channels that the group ordered before they moved. Late members still read their blocks.
    pub(crate) former: Vec<(ChannelId, Arc<JoinedChannel>)>,
    /// The channels that have left the group, also those that this node only follows now.
    pub(crate) left_by: BTreeSet<ChannelId>,
    /// Whether the channels' envelopes must wait until the group has opened them.
    pub(crate) arrival: Arrival,
    /// Who may found the group without the others, if it starts for a trial.
    pub(crate) founders: Option<Voters>,
}

impl Joining {
    /// Adds the channels of `other`, which must be for the same group.
    pub(crate) fn add(&mut self, other: Self) {
        self.channels.extend(other.channels);
        self.former.extend(other.former);
        self.left_by.extend(other.left_by);
    }

    /// A request that only starts the group, without attaching a channel.
    pub(crate) const fn without_channels(config: ChannelConfig, group: OrderingGroup, membership: Membership) -> Self {
        Self {
            config,
            group,
            membership,
            channels: Vec::new(),
            former: Vec::new(),
            left_by: BTreeSet::new(),
            arrival: Arrival::Here,
            founders: None,
        }
    }
}

/// What a group is started with, besides its folder.
#[derive(Clone, Debug)]
pub(super) struct GroupStart {
    /// The configuration of one of its channels.
    pub(super) config: ChannelConfig,
    pub(super) group: OrderingGroup,
    pub(super) membership: Membership,
    pub(super) channels: JoinedChannels,
    /// The members' addresses and TLS keys. It is kept across restarts of the group, because nothing else remembers
    /// them once the channels have moved.
    pub(super) directory: Arc<Directory>,
    pub(super) trials: Trials,
    /// The last instance whose left-over envelopes have been resubmitted to their channels' new groups.
    pub(super) settled: InstanceId,
}

/// A group that has ended and restarts on demand.
#[derive(Debug)]
pub(super) struct Suspended {
    pub(super) origin: GroupStart,
    /// The group's closed set of links. It still recognises members that dial, so that they can wake the group.
    pub(super) mesh: MeshHandle,
    pub(super) since: Instant,
    /// Was the restart delay over at the last check? If not, a request to wake may date from within the delay.
    pub(super) is_listening: bool,
}

/// What the start of a group has created so far, so that a failure can undo it.
#[derive(Debug)]
pub(super) struct PartialStart {
    pub(super) mesh: Option<MeshHandle>,
    /// The folders that did not exist before, as long as the replica cannot have voted.
    pub(super) new_folders: Vec<PathBuf>,
}

impl PartialStart {
    /// Notes which of a group's folder and journal folder do not exist yet. Call this before starting the group.
    pub(super) fn before(dir: PathBuf, journal: PathBuf) -> Self {
        // List the journal first, so that it is deleted before the group's folder. A node refuses to start with
        // journals but no groups.
        let mut new_folders = vec![journal, dir];
        new_folders.retain(|folder| folder.try_exists().is_ok_and(|exists| !exists));
        Self { mesh: None, new_folders }
    }
}

/// A group without channels whose last start has failed.
#[derive(Debug)]
pub(super) struct Unstarted {
    pub(super) joining: Joining,
    pub(super) why: String,
    pub(super) since: Instant,
}
