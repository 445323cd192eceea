//! The ordering groups that this process hosts.
//!
//! A group starts when its first channel is joined. All channels with the same consenters share it.

mod ending;
mod hosted;
mod inheritance;
mod site;
mod standing;
mod unstarted;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use anyhow::Context as _;
use arc_swap::ArcSwap;
use block_store::consenter_history::ConsenterSpan;
use block_store::group::OrderingGroup;
use blockcutter::{Level, Verification};
use channel_life::life::{Arrival, Departures};
use fabric_channel::{ChannelConfig, NamedSettings};
use fabric_proto::ChannelId;
use frontend_shim::admission::authentication::Authentication;
use frontend_shim::channels::ChannelState;
use frontend_shim::channels::settings::FileSettings;
use frontend_shim::identity::signing::SigningIdentity;
use frontend_shim::links::frontend::FrontendHandle;
use frontend_shim::links::router::Router;
use frontend_shim::links::trial::OwnNode;
use frontend_shim::release::Notice;
use mod_smart::quorum::Voters;
use mod_smart::{GroupId, Limits};
use replica_host::disk::DirDisk;
use replica_host::journal::Durability;
use replica_host::mesh::{Mesh, MeshAcceptor, MeshLimits, MeshSetup};
use replica_host::net::directory::Directory;
use replica_host::settings::GroupSettings;
use replica_host::tls::identity::TlsIdentity;
use replica_host::work_pool::WorkPool;

pub(super) use self::ending::holds_requests;
use self::ending::{GroupStart, OnCall, Traces};
pub use self::hosted::HostedGroup;
use self::hosted::Trials;
pub(super) use self::site::Site;
use self::unstarted::Unstarted;
use super::destinations::{ChannelDestinations, Destination};
use super::join_block::Membership;
use super::opening::read_ahead::ReadAhead;
use super::relays::Relays;
use super::store::JoinStore;
use super::stored_settings;
use crate::channels::catch_up::BlockSource;
use crate::config::GroupLife;
use crate::execution::group::{self, GroupSetup};
use crate::execution::joined::{JoinedChannel, JoinedChannels};
use crate::execution::resubmission::{self, Resubmissions};
use crate::execution::{embedded, evidence};
use crate::fault::Faults;
use crate::keys::{NodeKeyring, OwnMember};
use crate::sessions::SessionHost;
use crate::tasks::spawn;

/// What every group of this process works with.
#[derive(Debug)]
pub struct HostingSetup {
    /// Signs blocks.
    pub identity: Arc<SigningIdentity>,
    /// Shown to other nodes when this one connects to them.
    pub mesh_identity: TlsIdentity,
    /// Overrides of the addresses that the channels' configurations give for nodes.
    pub addresses: BTreeMap<String, String>,
    /// Journals and checkpoints are stored in folders below this one. The folder `evidence` is beside it.
    pub dir: PathBuf,
    /// If set, journals are stored below this folder instead.
    pub journal_dir: Option<PathBuf>,
    /// Whether journals wait for the disk.
    pub durability: Durability,
    /// How far frontends are relied on.
    pub verification: Verification,
    /// Whether frontends with expired certificates may read.
    pub authentication: Authentication,
    /// Limits of the protocol.
    pub limits: Limits,
    /// The shared settings for channels that name none.
    pub settings: GroupSettings,
    /// Verifies clients' requests.
    pub verify: WorkPool,
    /// Verifies the other members' messages.
    pub hear: WorkPool,
    /// Signs blocks.
    pub sign: WorkPool,
    /// Where links of other replicas come in.
    pub mesh_door: MeshAcceptor,
    /// Where the envelopes of clients are sent; none if this node serves no clients.
    pub router: Option<Arc<Router>>,
    /// Where faults go.
    pub faults: Faults,
}

/// The running groups.
pub struct Hosting {
    site: Site,
    /// None at a standalone frontend, which starts no group.
    setup: Option<HostingSetup>,
    pub(super) relays: Relays,
    /// The highest level to which this node consents, by its settings or by command.
    consent: Mutex<Level>,
    store: Arc<JoinStore>,
    pub(super) own_node: OnceLock<OwnNode>,
    pub(super) departures: Arc<ArcSwap<Departures>>,
    groups: Mutex<BTreeMap<GroupId, Running>>,
    ended: Mutex<BTreeMap<GroupId, Option<OnCall>>>,
    unstarted: Mutex<BTreeMap<GroupId, Unstarted>>,
    destinations: ChannelDestinations,
}

impl std::fmt::Debug for Hosting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.groups().keys()).finish()
    }
}

/// A group, with what it takes to end it.
#[derive(Debug)]
struct Running {
    hosted: Arc<HostedGroup>,
    origin: GroupStart,
    resubmissions: Resubmissions,
    /// Is its first decision noted?
    is_noted: bool,
}

/// Channels that come to a group.
#[derive(Clone, Debug)]
pub(super) struct Joining {
    /// The configuration of one of them.
    pub(super) config: ChannelConfig,
    pub(super) group: OrderingGroup,
    /// Our place in it.
    pub(super) membership: Membership,
    /// The channels that it orders.
    pub(super) channels: Vec<(ChannelId, Arc<JoinedChannel>)>,
    /// Channels that it ordered before they moved. Late members still read their blocks.
    pub(super) former: Vec<(ChannelId, Arc<JoinedChannel>)>,
    /// The channels that have left it, also those that this node only follows now.
    pub(super) left_by: BTreeSet<ChannelId>,
    /// Whether envelopes wait for it.
    pub(super) arrival: Arrival,
    /// Who may found the group without the others, if it starts for a trial.
    pub(super) founders: Option<Voters>,
}

impl Joining {
    /// Lets the channels of another one come along.
    pub(super) fn add(&mut self, other: Self) {
        self.channels.extend(other.channels);
        self.former.extend(other.former);
        self.left_by.extend(other.left_by);
    }

    /// Only starts the group.
    pub(super) const fn without_channels(config: ChannelConfig, group: OrderingGroup, membership: Membership) -> Self {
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

impl Hosting {
    pub(super) fn new(
        site: Site,
        setup: Option<HostingSetup>,
        life: &GroupLife,
        store: Arc<JoinStore>,
        relays: Relays,
    ) -> Self {
        let destinations = ChannelDestinations::new(site.settings.clone(), site.dir.clone());
        let consent = Mutex::new(life.level.max(store.consent().unwrap_or_default()));
        Self {
            site,
            setup,
            relays,
            consent,
            store,
            own_node: OnceLock::new(),
            departures: Arc::default(),
            groups: Mutex::default(),
            ended: Mutex::default(),
            unstarted: Mutex::default(),
            destinations,
        }
    }

    /// The running groups, in the order of their ids.
    #[must_use]
    pub fn list(&self) -> Vec<Arc<HostedGroup>> {
        self.groups().values().map(|running| Arc::clone(&running.hosted)).collect()
    }

    /// Every frontend that runs in this process, with or without channels.
    pub(crate) fn frontends(&self) -> Vec<FrontendHandle> {
        let embedded = self.list().into_iter().filter_map(|hosted| Some(hosted.frontend.as_ref()?.handle()));
        embedded.chain(self.relays.list_all()).collect()
    }

    /// What sessions of frontends and readers of blocks are served by.
    #[must_use]
    pub fn session_hosts(&self) -> Vec<Arc<SessionHost>> {
        self.groups().values().map(|running| Arc::clone(&running.hosted.group.sessions)).collect()
    }

    /// Takes these channels of one group in, and starts the group if it does not run yet.
    ///
    /// # Errors
    /// The group cannot be started, or a channel does not fit what it has ordered; the channels before that one are in.
    pub(super) async fn attach(&self, joining: Joining) -> anyhow::Result<()> {
        let Joining { config, group: ordering, membership, channels, former, arrival, founders, .. } = joining;
        let (notes, group) = (self.store.notes(), ordering.id());
        let hosted = match self.find(ordering.id()) {
            Some(hosted) => {
                for (id, channel) in channels.iter().chain(&former) {
                    hosted.group.sessions.channels.set_base(id, notes.base(group, id));
                    hosted.join(id, channel).await?;
                }
                hosted
            }
            None => {
                let before = self.on_call(ordering.id());
                let (joined, settled) =
                    before.map(|origin| (origin.channels.list(), origin.settled)).unwrap_or_default();
                let joined = Arc::unwrap_or_clone(joined).into_iter().chain(channels.iter().chain(&former).cloned());
                let channels: JoinedChannels = joined.collect();
                channels.list().keys().for_each(|id| channels.set_base(id, notes.base(group, id)));
                let trials = Trials::default();
                let directory = self.directory(&ordering, channels.clone(), trials.clone());
                let origin = GroupStart { config, group: ordering, membership, channels, directory, trials, settled };
                self.start(origin, founders).await?
            }
        };
        let Some(frontend) = &hosted.frontend else {
            // Its resubmissions after a move wait for its next group.
            for (id, channel) in channels {
                self.destinations.set(id, hosted.id(), Destination::new(None, channel));
            }
            return Ok(());
        };
        for (id, channel) in channels {
            // Without clients of its own a node has no use for certificates.
            if self.collects() {
                frontend.add_channel(Arc::clone(&channel.served))?;
            }
            self.destinations.set(id.clone(), hosted.id(), Destination::new(Some(frontend.as_submit()), channel));
            let Some(router) = &self.site.router else { continue };
            match arrival {
                Arrival::Here => router.add(id, frontend.as_submit()),
                Arrival::Moving => {
                    router.hold(id.clone());
                    spawn(self.destinations.clone().route(id, hosted.id(), frontend.clone(), Arc::clone(router)));
                }
            }
        }
        Ok(())
    }

    /// What it shows to other nodes when it dials.
    pub(super) fn mesh_identity(&self) -> TlsIdentity {
        self.site.mesh_identity.current()
    }

    /// Are certificates collected here?
    pub(super) const fn collects(&self) -> bool {
        self.site.router.is_some()
    }

    /// The group, if it is running.
    pub(super) fn find(&self, group: GroupId) -> Option<Arc<HostedGroup>> {
        self.groups().get(&group).map(|running| Arc::clone(&running.hosted))
    }

    /// See [`HostingSetup::addresses`].
    pub(crate) fn address_overrides(&self) -> &BTreeMap<String, String> {
        &self.site.addresses
    }

    /// What is dialled for an address of a channel's configuration.
    pub(super) fn dialled(&self, address: String) -> String {
        self.site.addresses.get(&address).cloned().unwrap_or(address)
    }

    /// Where the folders of groups are.
    pub(super) fn dir(&self) -> &Path {
        &self.site.dir
    }

    /// Has this group ever worked here?
    pub(super) fn has_worked(&self, group: GroupId) -> bool {
        stored_settings::is_known(&self.site.dir, group)
    }

    /// The shared settings for channels that name none.
    pub(super) const fn settings(&self) -> &GroupSettings {
        &self.site.settings
    }

    /// The same with the checkpoint interval.
    pub(super) const fn file_settings(&self) -> FileSettings<'_> {
        FileSettings { settings: self.settings(), checkpoint_interval: Some(self.site.limits.checkpoint_interval) }
    }

    /// The group of a span that its channel has left. Reads files.
    pub(super) fn former_group(&self, span: &ConsenterSpan) -> anyhow::Result<OrderingGroup> {
        stored_settings::former_group(&self.site.dir, span, self.settings())
    }

    /// A channel has gone to a group without this node.
    pub(super) fn set_elsewhere(&self, channel: &ChannelId) {
        self.destinations.set_elsewhere(channel);
    }

    /// The envelopes of a channel that moves to another group wait from now on, and no more of its blocks are collected
    /// in its old one. Other members may still read them there.
    pub(super) fn let_move(&self, group: GroupId, channel: &ChannelId) {
        self.relays.detach(channel);
        if let Some(router) = &self.site.router {
            router.hold(channel.clone());
        }
        let hosted = self.find(group);
        if let Some(frontend) = hosted.as_ref().and_then(|hosted| hosted.frontend.as_ref()) {
            frontend.remove_channel(channel);
        }
    }

    /// The decisions between two checkpoints of this group.
    pub(crate) fn checkpoint_interval(&self, hosted: &HostedGroup) -> u64 {
        limits_of(&self.site.limits, &hosted.group.sessions.group).checkpoint_interval
    }

    /// Lets go of a channel: afterwards no group touches its ledger.
    pub(super) async fn detach(&self, channel: &ChannelId) {
        self.relays.detach(channel);
        if let Some(router) = &self.site.router {
            router.remove(channel);
        }
        self.destinations.remove(channel);
        self.ended().values().flatten().for_each(|on_call| on_call.origin.channels.remove(channel));
        self.unstarted().values_mut().for_each(|it| it.joining.former.retain(|(id, _)| id != channel));
        for hosted in self.list() {
            if let Some(frontend) = &hosted.frontend {
                frontend.remove_channel(channel);
            }
            // That ends the pushers of a channel that is only kept in a former group.
            if let Some(joined) = hosted.group.sessions.channels.get(channel) {
                joined.served.enter_state(ChannelState::Closed);
            }
            hosted.leave(channel).await;
        }
    }

    fn directory(&self, group: &OrderingGroup, joined: JoinedChannels, trials: Trials) -> Arc<Directory> {
        let in_force =
            move || joined.list().values().map(|channel| channel.served.config()).chain(trials.configs()).collect();
        Arc::new(Directory::following(group, self.site.addresses.clone(), in_force))
    }

    /// Starts a group. A failure leaves no task, no lock, and no new folder unless the replica may have voted.
    async fn start(&self, origin: GroupStart, founders: Option<Voters>) -> anyhow::Result<Arc<HostedGroup>> {
        let group = origin.group.id();
        let mut traces = Traces::before(self.folders(group));
        let started = self.try_start(origin, founders, &mut traces).await;
        if started.is_err() {
            self.undo_start(group, traces).await;
        }
        started
    }

    async fn try_start(
        &self,
        origin: GroupStart,
        founders: Option<Voters>,
        traces: &mut Traces,
    ) -> anyhow::Result<Arc<HostedGroup>> {
        let GroupStart {
            config,
            group: ordering,
            membership: Membership { me, pinned },
            channels,
            directory,
            trials,
            settled,
        } = origin.clone();
        let setup = self.setup.as_ref().context("a standalone frontend hosts no group")?;
        let (id, view, tls) = (ordering.id(), ordering.view().clone(), self.mesh_identity());
        // A frontend of the new group resubmits what a channel's old group still orders.
        let frontend = (self.collects() || ordering.moves() > 0)
            .then(|| embedded::Prepared::new(me, ordering.clone(), &tls, &setup.identity, &directory));
        let frontend = frontend.transpose().context("embedded frontend")?;
        if view.f() == 0 {
            tracing::warn!(group = %id, replicas = view.n(), "this ordering group tolerates no fault: fewer than four replicas");
        }
        if let Some(misfit) = ordering.misfit() {
            tracing::warn!(group = %id, "this ordering group has no weights: {misfit}");
        }
        stored_settings::keep(&setup.dir, &ordering)?;
        let keyring = Arc::new(keyring(&config, &ordering).with_members(Arc::clone(&directory)));
        let own = OwnMember { me, pinned, level: self.level(), folders: self.folders(id) };
        let (vote_key, binding) = own.enter(&keyring).await?;
        let limits = limits_of(&setup.limits, &ordering);
        keyring.levels().record_release(me, Some(Notice::among_members(&limits)));
        let (mesh, events) = Mesh::start(MeshSetup {
            group: id,
            terms: ordering.handshake_parameters(),
            me,
            identity: tls.clone(),
            binding,
            peers: view.replicas().filter(|replica| *replica != me).collect(),
            directory: Arc::clone(&directory),
            keyring: Arc::clone(keyring.vote_keys()),
            announcements: keyring.clone(),
            limits: MeshLimits::default(),
        })?;
        traces.mesh = Some(mesh.clone());
        let (dir, journal_dir) = self.folders(id);
        let (mut resubmissions, queue) = resubmission::resubmissions();
        resubmissions.settled = settled;
        let spool =
            DirDisk::open(dir.join(SPOOL_FOLDER)).context("cannot use the folder of what channels left over")?;
        let spool = Arc::new(resubmission::Spool::open(Arc::new(spool), resubmission::KEPT_AFTER)?);
        spawn(resubmission::pass_on(queue, id, Arc::new(self.destinations.clone()), Arc::clone(&spool)));
        setup.mesh_door.open(&mesh);
        let given = Mutex::new(channels.list().keys().cloned().collect());
        let group = GroupSetup {
            me,
            group: Arc::new(ordering.clone()),
            limits,
            journal_dir,
            dir,
            durability: setup.durability,
            verification: setup.verification,
            authentication: setup.authentication,
            channels,
            keyring,
            members: Arc::clone(&directory),
            vote_key,
            identity: Arc::clone(&setup.identity),
            mesh: (mesh.clone(), events),
            sources: BlockSource::of_group(&ordering, me, &tls, &directory),
            verify: setup.verify.clone(),
            hear: setup.hear.clone(),
            sign: setup.sign.clone(),
            left_overs: resubmissions.clone(),
            faults: setup.faults.clone(),
        };
        let observer = frontend.as_ref().map(embedded::Prepared::observer).unwrap_or_default();
        let notes = self.store.notes();
        let founding = notes.founding(&view, founders);
        let (group, own_requests) =
            group::start(group, observer, founding, Arc::clone(&self.departures), spool.index.clone()).await?;
        traces.new_folders.clear();
        resubmissions.follow(group.replica.status.clone());
        let folder = setup.dir.with_file_name(evidence::FOLDER);
        let found = group.replica.misbehaviour.double_votes().watch();
        spawn(mesh.until_closed(evidence::keep(folder, ordering.clone(), found)));
        let settings = ordering.settings();
        tracing::info!(group = %id, replica = %me, of = view.n(), %settings, "hosting an ordering group");
        let frontend = frontend.map(|frontend| frontend.start(Arc::clone(&group.sessions), &mesh));
        if let Some((frontend, own_node)) = frontend.as_ref().zip(self.own_node.get()) {
            frontend.reach_own_node(Arc::clone(own_node));
        }
        let read_ahead = ReadAhead::default();
        let hosted = Arc::new(HostedGroup {
            me,
            mesh,
            group,
            frontend,
            spool,
            own_requests,
            trials,
            read_ahead,
            given,
            released: Mutex::default(),
        });
        self.ended().remove(&id);
        self.groups().insert(id, Running { hosted: Arc::clone(&hosted), origin, resubmissions, is_noted: false });
        Ok(hosted)
    }

    /// The folder of a group, and that of its journal.
    fn folders(&self, group: GroupId) -> (PathBuf, PathBuf) {
        folders_in(&self.site.dir, self.site.journal_dir.as_deref(), group)
    }

    fn ended(&self) -> MutexGuard<'_, BTreeMap<GroupId, Option<OnCall>>> {
        self.ended.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn groups(&self) -> MutexGuard<'_, BTreeMap<GroupId, Running>> {
        self.groups.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The folder of a group below `groups`, and that of its journal.
pub(super) fn folders_in(groups: &Path, journals: Option<&Path>, group: GroupId) -> (PathBuf, PathBuf) {
    let name = hex::encode(group.0);
    let dir = groups.join(&name);
    let journal = journals.map_or_else(|| dir.join("journal"), |all| all.join(&name));
    (dir, journal)
}

/// The limits of a group: what its members share is the same for all of them.
pub(super) fn limits_of(limits: &Limits, group: &OrderingGroup) -> Limits {
    let settings = group.settings();
    let checkpoint_interval =
        group.named_settings().map_or(limits.checkpoint_interval, NamedSettings::checkpoint_interval);
    Limits {
        instances_open_max: settings.window(),
        tentative: settings.is_tentative(),
        checkpoint_interval,
        ..limits.clone()
    }
}

/// The folder of the resubmission spool, within that of a group.
pub(super) const SPOOL_FOLDER: &str = "left-over";

fn keyring(config: &ChannelConfig, ordering: &OrderingGroup) -> NodeKeyring {
    let key = |consenter: &fabric_channel::Consenter| consenter.pinned_certificate().public_key().clone();
    let pins = ordering.consenters().iter().map(key).collect();
    let authorities = config.msps().iter().filter(|msp| config.is_orderer_msp(msp.id())).cloned();
    NodeKeyring::new(ordering.id(), pins, authorities.collect())
}
