//! One group that runs at this node.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use blockcutter::Level;
use channel_life::serving::Presence;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use mod_smart::quorum::Voters;
use mod_smart::{GroupId, ReplicaId};
use replica_host::mesh::MeshHandle;
use replica_host::replica::task::ReplicaStatus;
use tokio::sync::oneshot;

use crate::execution::hosted::Control;
use crate::execution::joined::JoinedChannel;
use crate::execution::own_requests::OwnRequests;
use crate::execution::resubmission;
use crate::fault::Fault;
use crate::groups::embedded;
use crate::groups::embedded::EmbeddedFrontend;
use crate::groups::group::GroupHandle;
use crate::groups::opening::read_ahead::ReadAhead;

/// One running group.
#[derive(Debug)]
pub struct HostedGroup {
    /// This node's replica number in the group.
    pub me: ReplicaId,
    /// The links to the other members.
    pub mesh: MeshHandle,
    /// The group's tasks.
    pub group: GroupHandle,
    /// The group's embedded frontend, which submits the envelopes of this node's clients and resubmits backlogs.
    pub frontend: Option<EmbeddedFrontend>,
    /// Envelopes of moved channels that their new groups do not accept yet.
    pub(crate) spool: Arc<resubmission::Spool>,
    pub(crate) own_requests: OwnRequests,
    pub(crate) trials: Trials,
    pub(crate) read_ahead: ReadAhead,
    /// The channels that the group's executor has been given, and has not been told to leave.
    pub(super) given: Mutex<BTreeSet<ChannelId>>,
    /// The channels that have moved on without this node, and whose remaining members have shown that they no longer
    /// need it.
    pub(crate) released: Mutex<BTreeSet<ChannelId>>,
}

/// The proposed configurations for which a group is being tried out before a move. Its members are also dialled at the
/// addresses and keys in these. Clones share the list.
#[derive(Clone, Debug, Default)]
pub(crate) struct Trials(Arc<Mutex<Vec<Weak<Trial>>>>);

/// Keeps one trial of a proposed configuration registered. It is a separate type, so that holding only the
/// configuration does not prolong the trial.
#[derive(Debug)]
pub(crate) struct Trial(Arc<ChannelConfig>);

impl Trials {
    /// Registers a proposed configuration as under trial, until the result is dropped.
    pub(crate) fn begin(&self, next: ChannelConfig) -> Arc<Trial> {
        let trial = Arc::new(Trial(Arc::new(next)));
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(Arc::downgrade(&trial));
        trial
    }

    pub(crate) fn configs(&self) -> Vec<Arc<ChannelConfig>> {
        let mut trials = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        trials.retain(|trial| trial.strong_count() > 0);
        trials.iter().filter_map(|trial| Some(Arc::clone(&trial.upgrade()?.0))).collect()
    }
}

impl HostedGroup {
    /// The group's id.
    #[must_use]
    pub fn id(&self) -> GroupId {
        self.group.sessions.view.group()
    }

    /// Does the group order no channel of this node, because all have moved or were removed?
    #[must_use]
    pub fn has_no_channels(&self) -> bool {
        self.group.sessions.channels.list().values().all(|channel| channel.moved.borrow().is_some())
    }

    /// This member and those that are linked with it in both directions.
    #[must_use]
    pub fn reached(&self) -> Voters {
        embedded::linked(self.me, &self.mesh)
    }

    /// Do this member and those that are linked with it form a quorum?
    #[must_use]
    pub fn has_quorum(&self) -> bool {
        self.group.sessions.view.is_quorum(self.reached())
    }

    /// For each member, its latest report about itself, or that it is not linked.
    pub(crate) fn presences(&self) -> Vec<(ReplicaId, Presence)> {
        let (host, links) = (&self.group.sessions, self.mesh.counters());
        let reports = host.keyring.reports();
        let presence = |member: ReplicaId| match links.iter().find(|link| link.replica == member.0) {
            _ if member == self.me => Presence::Reporting(reports.own()),
            Some(link) if link.is_linked() => reports.presence(member),
            link => Presence::Away(link.and_then(|link| link.refused.clone())),
        };
        host.view.replicas().map(|member| (member, presence(member))).collect()
    }

    /// Casts or withdraws this node's vote to close the chain that the group has under this channel name, unless the
    /// vote already stands as `closes` says.
    pub(crate) fn vote_on_closing(&self, id: &ChannelId, closes: bool) {
        let rules = self.group.sessions.validator.rules();
        if rules.level() >= Level::GUARDED && rules.closings().voters(id).contains(self.me) != closes {
            self.own_requests.vote_on_closing(id, rules.closings().base(id), closes);
        }
    }

    /// Tells the links and the frontend whether the group has no channels left. Such a group does not warn of members
    /// that are gone, such as one that has a new key.
    pub(crate) fn update_quiescence(&self) {
        let is_quiescent = self.has_no_channels();
        self.mesh.set_quiescent(is_quiescent);
        if let Some(frontend) = &self.frontend {
            frontend.set_quiescent(is_quiescent);
        }
    }

    pub(super) async fn join(&self, id: &ChannelId, channel: &Arc<JoinedChannel>) -> Result<(), Fault> {
        self.given().insert(id.clone());
        let (done, joined) = oneshot::channel();
        let join = Control::Join { id: id.clone(), channel: Arc::clone(channel), done };
        self.group.replica.control.send(join).await.map_err(|_| Fault::Ended("effects"))?;
        joined.await.unwrap_or(Err(Fault::Ended("effects")))
    }

    /// Takes a channel from the group's executor, and waits until that is done or the group's tasks have ended. A group
    /// that never had the channel is not asked, because its executor may be waiting for an HSM token or a disk.
    pub(super) async fn leave(&self, id: &ChannelId) {
        if !self.given().contains(id) {
            return;
        }
        let (done, left) = oneshot::channel();
        if self.group.replica.control.send(Control::Leave { id: id.clone(), done }).await.is_ok() {
            drop(left.await);
        }
        self.given().remove(id);
    }

    fn given(&self) -> MutexGuard<'_, BTreeSet<ChannelId>> {
        self.given.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Does the replica have requests to order? The empty requests that a non-voting member sends while it waits for
/// readmission do not count.
pub(crate) fn holds_requests(status: &ReplicaStatus) -> bool {
    !status.is_silent && mod_smart::request::have_content(status.pending_requests, status.pending_bytes)
}
