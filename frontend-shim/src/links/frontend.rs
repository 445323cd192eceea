//! Runs the tasks that make up the frontend of one ordering group. These are a relay that submits envelopes, a link to
//! each node, and a collector of signed blocks for each channel.
//!
//! A node embeds a frontend for its own clients. That frontend reaches the node inside the process, and shares its
//! ledgers. A standalone process has one frontend for each group whose channels it serves. A frontend tolerates `f`
//! nodes that are down, silent or malicious, and trusts no single node.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use block_store::group::OrderingGroup;
use channel_life::guard::Refusal;
use channel_life::serving::Claim;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use frontend_client::dispatch::Source;
use frontend_client::in_flight::RequestSender;
use frontend_client::message::Bodies;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use mod_smart::{FrontendId, ReplicaId, Voters};
use replica_host::keys::frontend::{Credential, FrontendKey, KeyError};
use replica_host::net::directory::Directory;
use replica_host::session_number::session_of_now;
use replica_host::stages::Stage;
use replica_host::tls::identity::TlsIdentity;
use tokio::io::DuplexStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::admission::order::{Order, Submission, Submit, SubmitError};
use crate::channels::{Channel, ChannelState};
use crate::identity::signing::SigningIdentity;
use crate::links::collector::{Collector, CollectorError, CollectorSetup, CollectorStats};
use crate::links::counters::{ChannelCounters, FrontendCounters};
use crate::links::dispatch::{Dispatch, LeaderOf};
use crate::links::frame::{Hello, VERSION};
use crate::links::inbox::Inbox;
use crate::links::node_handle::NodeHandle;
use crate::links::node_link::{NodeLink, OwnSession, Transport};
use crate::links::quorum_watch::{Linked, QuorumWatch};
use crate::links::reach::ConsenterProber;
use crate::links::relay::{Relay, relay};
use crate::links::subscriptions::Subscriptions;
use crate::links::trial::OwnNode;

/// The arguments for starting a frontend.
#[derive(Debug)]
pub struct FrontendSetup {
    /// The ordering group whose nodes the frontend talks to.
    pub group: OrderingGroup,
    /// How each node is reached. A member that is not listed counts as down.
    pub nodes: Vec<NodeEndpoint>,
    /// The frontend's TLS identity. It is shown to the nodes, and certifies the key with which the frontend signs
    /// requests.
    pub identity: TlsIdentity,
    /// The frontend's MSP identity, which the nodes check against each channel's `Readers` policy.
    pub enrolment: SigningIdentity,
    /// Whether the nodes push the bodies of blocks, or the frontend reads them from the ledger of the node in its
    /// process.
    pub bodies: Bodies,
    /// How many consecutively numbered requests the frontend may have open at the nodes. It must equal `session_window`
    /// of the group's `mod_smart::Limits`.
    pub session_window: u64,
}

/// One node, and how it is reached.
#[derive(Debug)]
pub struct NodeEndpoint {
    /// The node's replica number in the group.
    pub replica: ReplicaId,
    /// How the frontend connects to the node.
    pub address: NodeAddress,
}

/// Where a node is.
#[derive(Debug)]
pub enum NodeAddress {
    /// The node is dialled over TLS, at the address that the group's [`Directory`] gives for it.
    Dial(Arc<Directory>),
    /// The node is in this process. Holds the frontend's end of an in-memory stream, whose other end the node serves.
    InProcess(DuplexStream),
}

impl NodeAddress {
    fn directory(&self) -> Option<Weak<Directory>> {
        match self {
            Self::Dial(directory) => Some(Arc::downgrade(directory)),
            Self::InProcess(_) => None,
        }
    }
}

/// Why a frontend or one of its channels cannot start.
#[derive(Debug, thiserror::Error)]
pub enum FrontendError {
    /// The frontend's key or credential cannot be made.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// An endpoint names a replica that is no member of the group, or that another endpoint names too.
    #[error("replica {0} is not in the group or is named twice")]
    Node(ReplicaId),
    /// The channel is served already.
    #[error("channel {0} is served already")]
    Exists(ChannelId),
    /// The ledger of a channel does not fit the channel.
    #[error("channel {channel}: {reason}")]
    Channel { channel: ChannelId, reason: String },
}

/// The entry point for starting a frontend. See [`Frontend::start`].
#[derive(Debug)]
pub struct Frontend;

/// A running frontend. Clones share it.
#[derive(Clone)]
pub struct FrontendHandle(Arc<Running>);

struct Running {
    id: FrontendId,
    group: Arc<OrderingGroup>,
    identity: TlsIdentity,
    /// The addresses of the group's nodes. The reference is weak, because the directory may hold the ledgers, which
    /// must close when the links have ended.
    directory: Weak<Directory>,
    bodies: Bodies,
    relay: Relay,
    dispatch: OnceLock<Arc<Dispatch>>,
    own_node: OnceLock<OwnNode>,
    /// The randomly keyed hasher that turns a connection and a channel into a [`Source`]. The secret key keeps a client
    /// from causing a collision with another client's source.
    sources: RandomState,
    nodes: Vec<Arc<NodeHandle>>,
    subscriptions: Arc<Subscriptions>,
    linked: Arc<OnceLock<Linked>>,
    is_quiescent: Arc<AtomicBool>,
    collectors: Mutex<BTreeMap<ChannelId, RunningCollector>>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

struct RunningCollector {
    stats: Arc<CollectorStats>,
    stop: CancellationToken,
}

impl Frontend {
    /// Starts a frontend without channels: links begin to connect at once. Needs a tokio runtime around it.
    pub fn start(setup: FrontendSetup) -> Result<FrontendHandle, FrontendError> {
        Prepared::new(setup).map(Prepared::start)
    }
}

/// A frontend inside a consenter that is not running yet. It starts in two steps, because the node needs
/// [`Self::dispatch`] for its own start.
pub struct MemberFrontend {
    prepared: Prepared,
    dispatch: Arc<Dispatch>,
}

impl MemberFrontend {
    /// Makes the frontend's key and tasks. Nothing runs yet.
    pub fn prepare(setup: FrontendSetup, me: ReplicaId) -> Result<Self, FrontendError> {
        let prepared = Prepared::new(setup)?;
        Ok(Self { dispatch: prepared.handle.0.new_dispatch(me), prepared })
    }

    /// The handle to which the node must report the requests that it receives and the decisions that it executes.
    #[must_use]
    pub fn dispatch(&self) -> Arc<Dispatch> {
        Arc::clone(&self.dispatch)
    }

    /// Sets how to open another session with the frontend's own node. `connect` returns `None` once the group has
    /// ended.
    pub fn reconnect_by(&self, connect: impl Fn() -> Option<DuplexStream> + Send + Sync + 'static) {
        drop(self.prepared.own_session.set(Box::new(connect)));
    }

    /// Starts the frontend. It cooperates with the other members' frontends, so that an envelope which a client sends
    /// to all of them is submitted only once.
    #[must_use]
    pub fn start(self, leader: LeaderOf) -> FrontendHandle {
        let running = &self.prepared.handle.0;
        self.dispatch.hand_off_requests();
        running.dispatch.get_or_init(|| running.run_dispatch(self.dispatch, leader));
        self.prepared.start()
    }

    /// Starts a frontend that submits all its envelopes itself, for a node that reports no requests or decisions.
    #[must_use]
    pub fn start_alone(self) -> FrontendHandle {
        self.prepared.start()
    }
}

/// A frontend whose tasks are not spawned yet.
struct Prepared {
    handle: FrontendHandle,
    work: Vec<BoxFuture<'static, ()>>,
    own_session: Arc<OnceLock<OwnSession>>,
}

impl Prepared {
    fn start(self) -> FrontendHandle {
        self.work.into_iter().for_each(|task| self.handle.0.spawn(task));
        self.handle
    }

    fn new(setup: FrontendSetup) -> Result<Self, FrontendError> {
        let key = Arc::new(FrontendKey::generate()?);
        let view = setup.group.view().clone();
        let group = Arc::new(setup.group);
        let nodes: Vec<_> =
            view.replicas().map(|replica| Arc::new(NodeHandle::new(replica, group.name(replica)))).collect();
        let directory = setup.nodes.iter().find_map(|node| node.address.directory()).unwrap_or_default();
        let transports = transports(setup.nodes, &setup.identity, nodes.len())?;
        let bodies = setup.bodies;
        let hello_of = |identity: &TlsIdentity| {
            let terms = Box::new(group.handshake_parameters());
            let hello =
                |credential| Hello { version: VERSION, group: group.id(), credential, bodies, terms, proof: None };
            Credential::issue(group.id(), key.id(), identity).map(hello)
        };
        let (hello, delegated_key_hello) =
            (hello_of(&setup.identity)?, setup.identity.delegated().map(hello_of).transpose()?);

        let (id, session_window) = (key.id(), setup.session_window);
        let origin = RequestSender { view: view.clone(), frontend: id, key, session: session_of_now(), session_window };
        let (relay, link_events, relay_task) = relay(origin, nodes.clone());
        let sequence_bases = (bodies != Bodies::SharedLedger).then(|| Arc::clone(relay.queue().sequence_bases()));
        let subscriptions = Arc::new(Subscriptions::new(Arc::clone(&group), sequence_bases));
        let (tasks, stop) = (TaskTracker::new(), CancellationToken::new());
        let mut work = vec![Stage::Relay.follow(relay_task.run(stop.clone())).boxed()];
        let (linked, is_quiescent) = (Arc::<OnceLock<Linked>>::default(), Arc::<AtomicBool>::default());
        let watch =
            QuorumWatch { view, nodes: nodes.clone(), subscriptions: subscriptions.clone(), linked: linked.clone() };
        work.push(stop.clone().run_until_cancelled_owned(watch.run()).map(drop).boxed());
        let own_session = Arc::default();
        for (replica, transport) in transports {
            let link = NodeLink {
                node: nodes[replica.index()].clone(),
                hello: hello.clone(),
                delegated_key_hello: delegated_key_hello.clone(),
                enrolment: setup.enrolment.clone(),
                relay: link_events.clone(),
                subscriptions: subscriptions.clone(),
                own_session: Arc::clone(&own_session),
                is_standalone: bodies != Bodies::SharedLedger,
                is_quiescent: is_quiescent.clone(),
                stop: stop.clone(),
            };
            work.push(Stage::SessionSocket.follow(link.run(transport)).boxed());
        }
        let collectors = Mutex::default();
        let handle = FrontendHandle(Arc::new(Running {
            id,
            group,
            identity: setup.identity,
            directory,
            bodies,
            relay,
            dispatch: OnceLock::new(),
            own_node: OnceLock::new(),
            sources: RandomState::new(),
            nodes,
            subscriptions,
            linked,
            is_quiescent,
            collectors,
            tasks,
            stop,
        }));
        Ok(Self { handle, work, own_session })
    }
}

impl FrontendHandle {
    /// The id of this frontend, which is the public key that verifies its requests.
    #[must_use]
    pub fn id(&self) -> FrontendId {
        self.0.id
    }

    /// Starts collecting a channel's blocks from the nodes, beginning with the first uncertified one. Opens the channel
    /// for envelopes once enough nodes report it as open. The channel's ledger must hold at least the genesis block.
    ///
    /// # Errors
    /// The channel is served already, or its ledger is not one of this group.
    pub fn add_channel(&self, channel: Arc<Channel>) -> Result<(), FrontendError> {
        let running = &self.0;
        let id = channel.id().clone();
        let mut collectors = running.collectors();
        if collectors.contains_key(&id) {
            return Err(FrontendError::Exists(id));
        }
        if running.dispatch.get().is_some() {
            channel.known().enable();
        }
        let stats = Arc::<CollectorStats>::default();
        let (inbox, collector) = self.collector(channel, stats.clone())?;
        let stop = running.stop.child_token();
        running.subscriptions.add(inbox);
        running.spawn(Stage::Collect.follow(collector.run(stop.clone())).boxed());
        collectors.insert(id, RunningCollector { stats, stop });
        Ok(())
    }

    /// Stops collecting the blocks of a channel.
    pub fn remove_channel(&self, id: &ChannelId) {
        if let Some(collector) = self.0.collectors().remove(id) {
            collector.stop.cancel();
        }
        self.0.subscriptions.remove(id);
    }

    /// Signals that a node is up, which a node in this process may learn first. If the link to that node is pausing
    /// before a reconnect, it dials at once.
    pub fn on_node_up(&self, replica: ReplicaId) {
        if let Some(node) = self.0.nodes.get(replica.index()) {
            node.signal_up();
        }
    }

    /// Sets the function that lists the members with which the node in this process has links, itself included. The
    /// frontend then counts only those towards a quorum. Later calls are ignored.
    pub fn follow_links(&self, linked: impl Fn() -> Voters + Send + Sync + 'static) {
        drop(self.0.linked.set(Box::new(linked)));
    }

    /// Makes the frontend inside member `me` cooperate with the other members' frontends, so that an envelope which a
    /// client sends to all of them is submitted only once. The node must report its requests and decisions to the
    /// returned [`Dispatch`]. Only the first call counts.
    #[must_use]
    pub fn dispatch_as(&self, me: ReplicaId, leader: LeaderOf) -> Arc<Dispatch> {
        let running = &self.0;
        Arc::clone(running.dispatch.get_or_init(|| running.run_dispatch(running.new_dispatch(me), leader)))
    }

    /// Records whether all channels have left the ordering group. If so, its nodes may have stopped serving it, and
    /// failures to reach them are not logged as warnings.
    pub fn set_quiescent(&self, is_quiescent: bool) {
        self.0.is_quiescent.store(is_quiescent, Ordering::Relaxed);
    }

    /// Waits until a channel of this frontend takes envelopes: enough nodes are reachable and report it as open.
    pub async fn wait_until_taking(&self, id: &ChannelId) {
        while !(self.0.relay.is_in_reach() && self.0.subscriptions.is_open(id)) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// The nodes with which the frontend has a session.
    #[must_use]
    pub fn sessions(&self) -> Voters {
        self.0.nodes.iter().filter(|node| node.is_connected()).map(|node| node.replica).collect()
    }

    /// What each node reports of the channel, by consenter id: whether it has the channel, and how its chain compares
    /// with the local one.
    #[must_use]
    pub fn claims(&self, id: &ChannelId) -> Vec<(u32, Claim)> {
        let nodes = self.0.group.consenters().iter().zip(&self.0.nodes);
        nodes.map(|(consenter, node)| (consenter.id, self.0.subscriptions.claim(node, id))).collect()
    }

    /// Whether the nodes keep ignoring this frontend's requests for the channel.
    #[must_use]
    pub fn is_blocked(&self, id: &ChannelId) -> bool {
        self.0.relay.is_blocked(id)
    }

    /// Records the TLS client key that a member has reported to the node in this process. An update that changes the
    /// member's TLS certificates is checked against that key.
    pub fn note_client_key(&self, member: ReplicaId, key: &bytes::Bytes) {
        self.0.nodes.iter().filter(|node| node.replica == member).for_each(|node| node.note_client_key(key));
    }

    /// Sets how a frontend inside a node connects to that node when it tests a new group of consenters. Later calls are
    /// ignored.
    pub fn reach_own_node(&self, connect: OwnNode) {
        drop(self.0.own_node.set(connect));
    }

    /// Whether the frontend serves no channel.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.0.collectors().is_empty()
    }

    /// A snapshot of the frontend's counters.
    #[must_use]
    pub fn counters(&self) -> FrontendCounters {
        let relay = self.0.relay.queue().counters();
        let load = |counter: &std::sync::atomic::AtomicU64| counter.load(Ordering::Relaxed);
        let channels = self
            .0
            .collectors()
            .iter()
            .map(|(id, collector)| ChannelCounters {
                channel: id.to_string(),
                certified: load(&collector.stats.certified),
                bodies_fetched: load(&collector.stats.bodies_fetched),
                stopped: collector.stats.stopped.get().cloned(),
            })
            .collect();
        FrontendCounters {
            requests_in_flight: load(&relay.requests.in_flight),
            submitted_bytes: self.0.relay.submitted_bytes() as u64,
            envelopes_held: load(&relay.held),
            envelopes_overloaded: load(&relay.overloaded),
            envelopes_timed_out: load(&relay.timed_out),
            envelopes_shared: load(&relay.shared),
            envelopes_forwarded: load(&relay.forwarded),
            envelopes_overdue: load(&relay.overdue),
            envelopes_restored: load(&relay.restored),
            requests_sent: load(&relay.requests.sent),
            requests_resent: load(&relay.requests.resent),
            nodes: self.0.nodes.iter().map(|node| node.record.snapshot()).collect(),
            channels,
        }
    }

    /// Ends all tasks, waits for them, and releases the channels. Clients that still wait learn that the frontend has
    /// closed.
    pub async fn stop(&self) {
        self.0.stop.cancel();
        self.0.tasks.close();
        self.0.tasks.wait().await;
        self.0.subscriptions.clear();
    }

    fn collector(
        &self,
        channel: Arc<Channel>,
        stats: Arc<CollectorStats>,
    ) -> Result<(Arc<Inbox>, Collector), FrontendError> {
        let running = &self.0;
        let id = channel.id().clone();
        let refuse = |error: CollectorError| FrontendError::Channel { channel: id.clone(), reason: error.to_string() };
        let hash = channel.genesis_hash().map_err(|error| refuse(error.into()))?;
        let hash = hash.ok_or_else(|| FrontendError::Channel {
            channel: id.clone(),
            reason: "the ledger holds no genesis block".to_owned(),
        })?;
        let inbox = Arc::new(Inbox::new(
            channel,
            hash,
            running.id,
            running.bodies,
            running.group.view().clone(),
            running.nodes.clone(),
        ));
        let setup = CollectorSetup {
            inbox: inbox.clone(),
            group: running.group.clone(),
            frontend: running.id,
            bodies: running.bodies,
            stats,
        };
        Ok((inbox, Collector::new(setup).map_err(refuse)?))
    }
}

impl Submit for FrontendHandle {
    fn submit(&self, submission: Submission<'_>) -> BoxFuture<'static, Result<(), SubmitError>> {
        let (Submission { channel, order, deadline, connection, digest }, relay) = (submission, &self.0.relay);
        let order = relay.queue().sequence_bases().add_base(channel, order);
        match (&order, self.0.dispatch.get(), connection) {
            (Order::Envelope { .. }, Some(dispatch), Some(connection)) => {
                let source = Source(self.0.sources.hash_one((connection, channel)));
                return relay
                    .submit_by(channel, order, deadline, |waiting| dispatch.on_client(waiting, digest, source));
            }
            // First submit the envelopes that wait for the leader's frontend, so that envelopes which were admitted
            // before a config update are ordered before it.
            (Order::Config { .. }, Some(dispatch), _) => dispatch.flush(),
            _ => {}
        }
        relay.submit_by(channel, order, deadline, |waiting| relay.queue().push(vec![waiting]))
    }

    fn try_move(
        &self,
        channel: &ChannelId,
        next: Arc<ChannelConfig>,
        update: Order,
    ) -> BoxFuture<'static, Result<(), SubmitError>> {
        let (frontend, channel) = (self.clone(), channel.clone());
        Box::pin(async move {
            let running = &frontend.0;
            let directory = running.directory.upgrade();
            let directory = directory.unwrap_or_else(|| Arc::new(Directory::of_group(&running.group)));
            let (group, nodes, identity) = (&running.group, &running.nodes, &running.identity);
            let prober =
                ConsenterProber { group, nodes, directory: &directory, identity, own_node: running.own_node.get() };
            let checked = match running.subscriptions.channel(&channel).filter(|_| !group.is_of(&next)) {
                Some(served) => prober.try_move(&served, &next, &update).await,
                None => prober.check(&next).await,
            };
            checked.map_err(|refusal| {
                let why = format!("error applying config update to existing channel '{channel}': {refusal}");
                match refusal {
                    Refusal::Stops(_) => SubmitError::Refused(why),
                    Refusal::Undecided(_) => SubmitError::Undecided(why),
                }
            })
        })
    }
}

impl Running {
    /// Spawns a task of the frontend. Nothing replaces a task that panics, so the frontend's channels are then marked
    /// as errored, and the process asks for a restart.
    fn spawn(&self, task: BoxFuture<'static, ()>) {
        let subscriptions = Arc::clone(&self.subscriptions);
        self.tasks.spawn(async move {
            if AssertUnwindSafe(task).catch_unwind().await.is_err() {
                tracing::error!("a task of a frontend has panicked: its channels are out of service until a restart");
                subscriptions.channels().iter().for_each(|channel| channel.enter_state(ChannelState::Errored));
            }
        });
    }

    fn new_dispatch(&self, me: ReplicaId) -> Arc<Dispatch> {
        Arc::new(Dispatch::new(me, self.nodes.clone(), self.relay.queue().clone()))
    }

    fn run_dispatch(&self, dispatch: Arc<Dispatch>, leader: LeaderOf) -> Arc<Dispatch> {
        dispatch.begin(leader);
        self.spawn(Stage::Relay.follow(Arc::clone(&dispatch).run(self.stop.clone())).boxed());
        dispatch
    }

    fn collectors(&self) -> MutexGuard<'_, BTreeMap<ChannelId, RunningCollector>> {
        self.collectors.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The interval at which a frontend polls whether enough nodes have opened a channel.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Chooses for each node how to reach it: by TLS, or inside this process. Fails if a node is named twice, or is no
/// member of the group.
fn transports(
    endpoints: Vec<NodeEndpoint>,
    identity: &TlsIdentity,
    replicas: usize,
) -> Result<BTreeMap<ReplicaId, Transport>, FrontendError> {
    let mut transports = BTreeMap::new();
    for NodeEndpoint { replica, address } in endpoints {
        let transport = match address {
            NodeAddress::InProcess(stream) => Transport::InProcess(Some(stream)),
            NodeAddress::Dial(directory) => Transport::Dial { directory, identity: identity.clone() },
        };
        if replica.index() >= replicas || transports.insert(replica, transport).is_some() {
            return Err(FrontendError::Node(replica));
        }
    }
    Ok(transports)
}
