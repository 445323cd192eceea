//! Runs one frontend towards each group that orders a channel which this process serves without a vote.
//!
//! A frontend without channels ends after a while. Until then it may still answer clients.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use block_store::group::OrderingGroup;
use fabric_proto::ChannelId;
use frontend_client::limits::SUBMIT_TIMEOUT_MAX;
use frontend_client::message::Bodies;
use frontend_shim::channels::{Channel, Channels};
use frontend_shim::identity::signing::SigningIdentity;
use frontend_shim::links::frontend::{
    Frontend, FrontendError, FrontendHandle, FrontendSetup, NodeAddress, NodeEndpoint,
};
use frontend_shim::links::router::Router;
use mod_smart::{GroupId, Limits};
use replica_host::net::directory::Directory;
use replica_host::tls::identity::TlsIdentity;
use tokio::time::Instant;

/// The frontends through which this process serves channels without a vote, one for each group. Clones share them.
#[derive(Clone)]
pub(crate) struct Relays(Arc<Shared>);

struct Shared {
    channels: Channels,
    identity: TlsIdentity,
    enrolment: SigningIdentity,
    /// The operator's overrides for the node addresses in channel configurations.
    addresses: BTreeMap<String, String>,
    router: Arc<Router>,
    running: Mutex<BTreeMap<GroupId, Running>>,
}

struct Running {
    frontend: FrontendHandle,
    channels: Vec<ChannelId>,
    /// When a channel last left this frontend.
    left_at: Instant,
}

/// A channel that is served without a vote, with its group and the frontend that relays to that group.
#[derive(Clone)]
pub(crate) struct Relayed {
    pub(crate) channel: Arc<Channel>,
    pub(crate) group: Arc<OrderingGroup>,
    pub(crate) frontend: FrontendHandle,
}

impl std::fmt::Debug for Relayed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Relayed").field(&self.group.id()).finish()
    }
}

impl Relays {
    pub(crate) fn new(
        channels: Channels,
        identity: TlsIdentity,
        enrolment: SigningIdentity,
        addresses: BTreeMap<String, String>,
        router: Arc<Router>,
    ) -> Self {
        Self(Arc::new(Shared { channels, identity, enrolment, addresses, router, running: Mutex::default() }))
    }

    /// Collects the blocks of a channel from this group, and from no other. Its envelopes wait until [`Self::route`].
    pub(crate) fn attach(&self, channel: Arc<Channel>, group: OrderingGroup) -> Result<Relayed, FrontendError> {
        self.detach(channel.id());
        self.0.router.hold(channel.id().clone());
        let mut all = self.running();
        let running = match all.entry(group.id()) {
            Entry::Occupied(running) => running.into_mut(),
            Entry::Vacant(place) => {
                place.insert(Running { frontend: self.start(&group)?, channels: Vec::new(), left_at: Instant::now() })
            }
        };
        running.frontend.add_channel(Arc::clone(&channel))?;
        running.frontend.set_quiescent(false);
        running.channels.push(channel.id().clone());
        Ok(Relayed { channel, group: Arc::new(group), frontend: running.frontend.clone() })
    }

    /// Sends the channel's envelopes to its group as soon as the group takes them, unless the channel has left that
    /// group again.
    pub(crate) async fn route(self, Relayed { channel, group, frontend }: Relayed) {
        frontend.wait_until_taking(channel.id()).await;
        let all = self.running();
        if all.get(&group.id()).is_some_and(|running| running.channels.contains(channel.id())) {
            self.0.router.add(channel.id().clone(), Arc::new(frontend));
        }
    }

    pub(crate) fn detach(&self, id: &ChannelId) {
        for running in self.running().values_mut().filter(|running| running.channels.contains(id)) {
            running.channels.retain(|other| other != id);
            running.left_at = Instant::now();
            running.frontend.remove_channel(id);
            running.frontend.set_quiescent(running.channels.is_empty());
        }
    }

    /// The frontends that have a channel.
    pub(crate) fn list(&self) -> Vec<FrontendHandle> {
        self.running().values().filter(|it| !it.channels.is_empty()).map(|it| it.frontend.clone()).collect()
    }

    /// All frontends, including those that only still answer the clients of a channel that has left.
    pub(crate) fn list_all(&self) -> Vec<FrontendHandle> {
        self.running().values().map(|it| it.frontend.clone()).collect()
    }

    /// Stops the frontends that have had no channel for so long that all their clients have an answer.
    pub(crate) async fn stop_idle(&self) {
        self.stop_if(|running| running.channels.is_empty() && running.left_at.elapsed() >= 2 * SUBMIT_TIMEOUT_MAX)
            .await;
    }

    pub(crate) async fn stop(&self) {
        self.stop_if(|_| true).await;
    }

    async fn stop_if(&self, is_due: impl Fn(&Running) -> bool) {
        let due: BTreeMap<_, _>;
        {
            let mut all = self.running();
            (due, *all) = std::mem::take(&mut *all).into_iter().partition(|(_, running)| is_due(running));
        }
        for running in due.into_values() {
            running.frontend.stop().await;
        }
    }

    fn start(&self, group: &OrderingGroup) -> Result<FrontendHandle, FrontendError> {
        if let Some(misfit) = group.misfit() {
            tracing::warn!("group {} has no weights: {misfit}", group.id());
        }
        tracing::info!("group {} of {} nodes: {}", group.id(), group.view().n(), group.settings());
        let channels = self.0.channels.clone();
        let in_force = move || channels.list().iter().map(|channel| channel.config()).collect();
        let directory = Arc::new(Directory::following(group, self.0.addresses.clone(), in_force));
        let endpoint = |replica| NodeEndpoint { replica, address: NodeAddress::Dial(Arc::clone(&directory)) };
        Frontend::start(FrontendSetup {
            nodes: group.view().replicas().map(endpoint).collect(),
            group: group.clone(),
            identity: self.0.identity.current(),
            enrolment: self.0.enrolment.clone(),
            bodies: Bodies::Pushed,
            session_window: Limits::default().session_window,
        })
    }

    fn running(&self) -> MutexGuard<'_, BTreeMap<GroupId, Running>> {
        self.0.running.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
