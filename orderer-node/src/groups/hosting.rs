//! The ordering groups that this process hosts.
//!
//! A group starts when its first channel is joined. All channels with the same consenters share it.

mod consent;
mod ending;
mod hosted;
mod member_state;
mod setup;
mod states;
mod unstarted;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use anyhow::Context as _;
use arc_swap::ArcSwap;
use block_store::consenter_history::ConsenterSpan;
use block_store::group::OrderingGroup;
use blockcutter::Level;
use channel_life::life::{Arrival, Departures};
use fabric_channel::{ChannelConfig, NamedSettings};
use fabric_proto::ChannelId;
use frontend_shim::channels::ChannelState;
use frontend_shim::channels::settings::FileSettings;
use frontend_shim::links::frontend::FrontendHandle;
use frontend_shim::links::trial::OwnNode;
use frontend_shim::release::Notice;
use mod_smart::quorum::Voters;
use mod_smart::{GroupId, Limits};
use replica_host::disk::DirDisk;
use replica_host::mesh::{Mesh, MeshLimits, MeshSetup};
use replica_host::net::directory::Directory;
use replica_host::settings::GroupSettings;
use replica_host::tls::identity::TlsIdentity;

pub use self::hosted::HostedGroup;
use self::hosted::Trials;
pub(crate) use self::hosted::holds_requests;
pub(crate) use self::setup::CommonSetup;
pub use self::setup::HostingSetup;
pub(crate) use self::states::Joining;
use self::states::{GroupStart, PartialStart, Suspended, Unstarted};
use super::destinations::{ChannelDestinations, Destination};
use super::opening::read_ahead::ReadAhead;
use super::relays::Relays;
use crate::config::GroupLife;
use crate::data_folder::join_block::Membership;
use crate::data_folder::store::JoinStore;
use crate::data_folder::stored_settings;
use crate::execution::catch_up::BlockSource;
use crate::execution::joined::JoinedChannels;
use crate::execution::resubmission::Resubmissions;
use crate::execution::{evidence, resubmission};
use crate::groups::group::GroupSetup;
use crate::groups::{embedded, group};
use crate::keys::{NodeKeyring, OwnMember};
use crate::sessions::SessionHost;
use crate::tasks::spawn;

/// The running groups.
pub struct Hosting {
    common: CommonSetup,
    /// None at a standalone frontend, which starts no group.
    setup: Option<HostingSetup>,
    pub(crate) relays: Relays,
    /// The highest level to which this node consents, by its settings or by command.
    consent: Mutex<Level>,
    store: Arc<JoinStore>,
    pub(crate) own_node: OnceLock<OwnNode>,
    pub(crate) departures: Arc<ArcSwap<Departures>>,
    groups: Mutex<BTreeMap<GroupId, Running>>,
    ended: Mutex<BTreeMap<GroupId, Option<Suspended>>>,
    unstarted: Mutex<BTreeMap<GroupId, Unstarted>>,
    destinations: ChannelDestinations,
}

impl std::fmt::Debug for Hosting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.groups().keys()).finish()
    }
}

/// A running group, with what is needed to suspend it and to start it again.
#[derive(Debug)]
struct Running {
    hosted: Arc<HostedGroup>,
    origin: GroupStart,
    resubmissions: Resubmissions,
    /// Is it recorded on the disk that the group has made a decision and that this node votes in it?
    is_noted: bool,
}

impl Hosting {
    pub(crate) fn new(
        common: CommonSetup,
        setup: Option<HostingSetup>,
        life: &GroupLife,
        store: Arc<JoinStore>,
        relays: Relays,
    ) -> Self {
        let destinations = ChannelDestinations::new(common.settings.clone(), common.dir.clone());
        let consent = Mutex::new(life.level.max(store.consent().unwrap_or_default()));
        Self {
            common,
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

    /// For each running group, the state that serves its sessions with frontends and readers of blocks.
    #[must_use]
    pub fn session_hosts(&self) -> Vec<Arc<SessionHost>> {
        self.groups().values().map(|running| Arc::clone(&running.hosted.group.sessions)).collect()
    }

    /// Adds these channels to their group, and starts the group if it does not run yet.
    ///
    /// # Errors
    /// The group cannot be started, or a channel does not fit what it has ordered; the channels before that one stay
    /// attached.
    pub(crate) async fn attach(&self, joining: Joining) -> anyhow::Result<()> {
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
            // Record each channel's group even without a frontend, because resubmissions after a move wait until the
            // next group is known.
            for (id, channel) in channels {
                self.destinations.set(id, hosted.id(), Destination::new(None, channel));
            }
            return Ok(());
        };
        for (id, channel) in channels {
            // Let the frontend collect block certificates only if this node serves clients. Otherwise nobody needs
            // them.
            if self.collects() {
                frontend.add_channel(Arc::clone(&channel.served))?;
            }
            self.destinations.set(id.clone(), hosted.id(), Destination::new(Some(frontend.as_submit()), channel));
            let Some(router) = &self.common.router else { continue };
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

    /// The TLS identity that this process shows to the nodes that it dials.
    pub(crate) fn mesh_identity(&self) -> TlsIdentity {
        self.common.mesh_identity.current()
    }

    /// Does this process serve clients, and therefore collect the certificates of blocks?
    pub(crate) const fn collects(&self) -> bool {
        self.common.router.is_some()
    }

    /// The group, if it is running.
    pub(crate) fn find(&self, group: GroupId) -> Option<Arc<HostedGroup>> {
        self.groups().get(&group).map(|running| Arc::clone(&running.hosted))
    }

    /// The operator's overrides of node addresses. See [`HostingSetup::addresses`].
    pub(crate) fn address_overrides(&self) -> &BTreeMap<String, String> {
        &self.common.addresses
    }

    /// The address to dial for one in a channel's configuration, after the operator's overrides.
    pub(crate) fn dialled(&self, address: String) -> String {
        self.common.addresses.get(&address).cloned().unwrap_or(address)
    }

    /// Where the folders of groups are.
    pub(crate) fn dir(&self) -> &Path {
        &self.common.dir
    }

    /// Does this group have a folder here, and so has been started at some time?
    pub(crate) fn has_worked(&self, group: GroupId) -> bool {
        stored_settings::is_known(&self.common.dir, group)
    }

    /// The shared settings for channels that name none.
    pub(crate) const fn settings(&self) -> &GroupSettings {
        &self.common.settings
    }

    /// The shared settings of the local file, with its checkpoint interval.
    pub(crate) const fn file_settings(&self) -> FileSettings<'_> {
        FileSettings { settings: self.settings(), checkpoint_interval: Some(self.common.limits.checkpoint_interval) }
    }

    /// The group that ordered the blocks of `span` before the channel moved on. Reads files.
    pub(crate) fn former_group(&self, span: &ConsenterSpan) -> anyhow::Result<OrderingGroup> {
        stored_settings::former_group(&self.common.dir, span, self.settings())
    }

    /// Notes that a channel has moved to a group without this node, so that this node does not resubmit its backlog.
    pub(crate) fn set_elsewhere(&self, channel: &ChannelId) {
        self.destinations.set_elsewhere(channel);
    }

    /// Begins a channel's move out of `group`: its envelopes are held back, and its blocks are no longer collected
    /// there. Other members may still read the blocks there.
    pub(crate) fn let_move(&self, group: GroupId, channel: &ChannelId) {
        self.relays.detach(channel);
        if let Some(router) = &self.common.router {
            router.hold(channel.clone());
        }
        let hosted = self.find(group);
        if let Some(frontend) = hosted.as_ref().and_then(|hosted| hosted.frontend.as_ref()) {
            frontend.remove_channel(channel);
        }
    }

    /// The number of decisions between two checkpoints of this group.
    pub(crate) fn checkpoint_interval(&self, hosted: &HostedGroup) -> u64 {
        limits_of(&self.common.limits, &hosted.group.sessions.group).checkpoint_interval
    }

    /// Removes a channel from all groups and frontends. Afterwards no group touches its ledger.
    pub(crate) async fn detach(&self, channel: &ChannelId) {
        self.relays.detach(channel);
        if let Some(router) = &self.common.router {
            router.remove(channel);
        }
        self.destinations.remove(channel);
        self.ended().values().flatten().for_each(|on_call| on_call.origin.channels.remove(channel));
        self.unstarted().values_mut().for_each(|it| it.joining.former.retain(|(id, _)| id != channel));
        for hosted in self.list() {
            if let Some(frontend) = &hosted.frontend {
                frontend.remove_channel(channel);
            }
            // Close the channel, which ends the tasks that still push its blocks from a former group.
            if let Some(joined) = hosted.group.sessions.channels.get(channel) {
                joined.served.enter_state(ChannelState::Closed);
            }
            hosted.leave(channel).await;
        }
    }

    fn directory(&self, group: &OrderingGroup, joined: JoinedChannels, trials: Trials) -> Arc<Directory> {
        let in_force =
            move || joined.list().values().map(|channel| channel.served.config()).chain(trials.configs()).collect();
        Arc::new(Directory::following(group, self.common.addresses.clone(), in_force))
    }

    /// Starts a group. A failure leaves no task, no lock, and no new folder unless the replica may have voted.
    async fn start(&self, origin: GroupStart, founders: Option<Voters>) -> anyhow::Result<Arc<HostedGroup>> {
        let group = origin.group.id();
        let (dir, journal) = self.folders(group);
        let mut partial = PartialStart::before(dir, journal);
        let started = self.try_start(origin, founders, &mut partial).await;
        if started.is_err() {
            self.undo_start(group, partial).await;
        }
        started
    }

    async fn try_start(
        &self,
        origin: GroupStart,
        founders: Option<Voters>,
        partial: &mut PartialStart,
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
        // Even a node that serves no clients needs a frontend in a group that a channel has moved to, to resubmit what
        // the old group still orders.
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
        partial.mesh = Some(mesh.clone());
        let (dir, journal_dir) = self.folders(id);
        let (mut resubmissions, queue) = resubmission::resubmissions();
        resubmissions.settled = settled;
        let spool =
            DirDisk::open(dir.join(SPOOL_FOLDER)).context("cannot use the folder of what channels left over")?;
        let spool = Arc::new(resubmission::Spool::open(Arc::new(spool), resubmission::SPOOL_AFTER)?);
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
        partial.new_folders.clear();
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
        folders_in(&self.common.dir, self.common.journal_dir.as_deref(), group)
    }

    fn ended(&self) -> MutexGuard<'_, BTreeMap<GroupId, Option<Suspended>>> {
        self.ended.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn groups(&self) -> MutexGuard<'_, BTreeMap<GroupId, Running>> {
        self.groups.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The folder of a group below `groups`, and that of its journal.
pub(crate) fn folders_in(groups: &Path, journals: Option<&Path>, group: GroupId) -> (PathBuf, PathBuf) {
    let name = hex::encode(group.0);
    let dir = groups.join(&name);
    let journal = journals.map_or_else(|| dir.join("journal"), |all| all.join(&name));
    (dir, journal)
}

/// The protocol limits for a group: the local `limits`, with the shared settings taken from the group.
pub(crate) fn limits_of(limits: &Limits, group: &OrderingGroup) -> Limits {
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

/// The subfolder of a group's folder that stores the envelopes waiting for resubmission after a move.
pub(crate) const SPOOL_FOLDER: &str = "left-over";

fn keyring(config: &ChannelConfig, ordering: &OrderingGroup) -> NodeKeyring {
    let key = |consenter: &fabric_channel::Consenter| consenter.pinned_certificate().public_key().clone();
    let pins = ordering.consenters().iter().map(key).collect();
    let authorities = config.msps().iter().filter(|msp| config.is_orderer_msp(msp.id())).cloned();
    NodeKeyring::new(ordering.id(), pins, authorities.collect())
}
