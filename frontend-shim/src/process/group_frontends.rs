//! Runs one frontend for each ordering group of a standalone process.
//!
//! A channel moves when a certified config block names other consenters. Its envelopes wait until enough of the new
//! nodes are reachable; the old nodes remain responsible for those acknowledged before. A frontend without channels
//! ends after a while: until then it may still answer clients.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use block_store::consenter_history::{HistoryError, consenter_spans, settings_named_in, span_of};
use block_store::group::{GroupError, OrderingGroup};
use frontend_client::limits::SUBMIT_TIMEOUT_MAX;
use frontend_client::message::Bodies;
use mod_smart::{GroupId, Limits};
use replica_host::net::directory::Directory;
use replica_host::settings::GroupSettings;
use replica_host::tls::identity::TlsIdentity;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::channels::settings::FileSettings;
use crate::channels::{Channel, ChannelState, Channels};
use crate::links::frontend::{Frontend, FrontendError, FrontendHandle, FrontendSetup, NodeAddress, NodeEndpoint};
use crate::links::router::Router;

/// The running frontends. Clones share them.
#[derive(Clone)]
pub(crate) struct GroupFrontends(Arc<Shared>);

struct Shared {
    channels: Channels,
    identity: TlsIdentity,
    /// What is dialled in the place of an address of the configuration.
    addresses: BTreeMap<String, String>,
    /// The shared settings for channels that name none.
    settings: GroupSettings,
    router: Arc<Router>,
    running: Mutex<BTreeMap<GroupId, FrontendHandle>>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

/// Why a channel cannot be served.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// Its consenters cannot be read from its ledger.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// Its consenters cannot be a group.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// The frontend towards the nodes cannot start or take the channel.
    #[error(transparent)]
    Frontend(#[from] FrontendError),
}

impl GroupFrontends {
    pub(crate) fn new(
        channels: Channels,
        identity: TlsIdentity,
        addresses: BTreeMap<String, String>,
        settings: GroupSettings,
        router: Arc<Router>,
    ) -> Self {
        let (running, tasks, stop) = (Mutex::default(), TaskTracker::new(), CancellationToken::new());
        Self(Arc::new(Shared { channels, identity, addresses, settings, router, running, tasks, stop }))
    }

    /// Serves a channel by the group that its ledger names, and follows it to other groups.
    ///
    /// # Errors
    /// [`ServeError`].
    pub(crate) fn serve(&self, channel: &Arc<Channel>) -> Result<(), ServeError> {
        let (group, frontend) = self.0.attach(channel)?;
        self.0.router.add(channel.id().clone(), Arc::new(frontend));
        let (shared, channel) = (Arc::clone(&self.0), Arc::clone(channel));
        self.0.tasks.spawn(async move {
            let stop = shared.stop.clone();
            tokio::select! {
                () = shared.follow(&channel, group) => {}
                () = stop.cancelled() => {}
            }
        });
        Ok(())
    }

    pub(crate) fn list(&self) -> Vec<FrontendHandle> {
        self.0.running().values().cloned().collect()
    }

    /// Stops all frontends.
    pub(crate) async fn stop(&self) {
        self.0.stop.cancel();
        for frontend in self.list() {
            frontend.stop().await;
        }
        self.0.tasks.close();
        self.0.tasks.wait().await;
    }
}

impl Shared {
    /// Collects the blocks of a channel with the frontend of its group, which is started if it does not run.
    fn attach(&self, channel: &Arc<Channel>) -> Result<(OrderingGroup, FrontendHandle), ServeError> {
        let consenter_spans = consenter_spans(channel.ledger())?;
        let span =
            span_of(&consenter_spans, channel.ledger().certified_height().max(1)).ok_or(HistoryError::Missing(0))?;
        let group = span.group(&self.settings)?;
        let named_in = settings_named_in(consenter_spans.iter().filter(|earlier| earlier.moves <= span.moves));
        channel.note_settings(&group, named_in, FileSettings { settings: &self.settings, checkpoint_interval: None });
        let frontend = self.frontend_of(&group)?;
        frontend.add_channel(Arc::clone(channel))?;
        Ok((group, frontend))
    }

    fn frontend_of(&self, group: &OrderingGroup) -> Result<FrontendHandle, FrontendError> {
        let mut running = self.running();
        if let Some(frontend) = running.get(&group.id()) {
            return Ok(frontend.clone());
        }
        if let Some(misfit) = group.misfit() {
            tracing::warn!("group {} has no weights: {misfit}", group.id());
        }
        tracing::info!("group {} of {} nodes: {}", group.id(), group.view().n(), group.settings());
        let channels = self.channels.clone();
        let in_force = move || channels.list().iter().map(|channel| channel.config()).collect();
        let directory = Arc::new(Directory::following(group, self.addresses.clone(), in_force));
        let endpoint = |replica| NodeEndpoint { replica, address: NodeAddress::Dial(Arc::clone(&directory)) };
        let frontend = Frontend::start(FrontendSetup {
            nodes: group.view().replicas().map(endpoint).collect(),
            group: group.clone(),
            identity: self.identity.clone(),
            bodies: Bodies::Pushed,
            session_window: Limits::default().session_window,
        })?;
        running.insert(group.id(), frontend.clone());
        Ok(frontend)
    }

    /// Moves a channel whenever its configuration names other consenters, until it is served no more.
    async fn follow(&self, channel: &Arc<Channel>, mut group: OrderingGroup) {
        let mut sequences = channel.watch_sequence();
        loop {
            sequences.mark_unchanged();
            if !group.is_of(&channel.config()) {
                match self.move_from(&group, channel).await {
                    Ok(next) => group = next,
                    Err(error) => {
                        tracing::error!("channel {}: cannot follow it to its new nodes: {error}", channel.id());
                        self.router.remove(channel.id());
                        return channel.enter_state(ChannelState::Errored);
                    }
                }
            }
            if sequences.changed().await.is_err() {
                return;
            }
        }
    }

    async fn move_from(&self, old: &OrderingGroup, channel: &Arc<Channel>) -> Result<OrderingGroup, ServeError> {
        let id = channel.id().clone();
        self.router.hold(id.clone());
        if let Some(frontend) = self.running().get(&old.id()) {
            frontend.remove_channel(&id);
        }
        let (group, frontend) = self.attach(channel)?;
        tracing::info!("channel {id}: {} nodes order it now, in group {}", group.view().n(), group.id());
        self.end_when_idle(old.id());
        frontend.is_taking(&id).await;
        self.router.add(id, Arc::new(frontend));
        Ok(group)
    }

    /// Stops an idle frontend after a delay in which all its submitters get an answer.
    fn end_when_idle(&self, group: GroupId) {
        let Some(frontend) = self.running().get(&group).filter(|frontend| frontend.is_idle()).cloned() else { return };
        let stop = self.stop.clone();
        self.running().remove(&group);
        self.tasks.spawn(async move {
            tokio::select! {
                () = tokio::time::sleep(SUBMIT_TIMEOUT_MAX * 2) => {}
                () = stop.cancelled() => {}
            }
            frontend.stop().await;
        });
    }

    fn running(&self) -> MutexGuard<'_, BTreeMap<GroupId, FrontendHandle>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
