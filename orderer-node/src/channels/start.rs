//! Starts the registrar of a node or of a standalone frontend, and stops the latter.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use channel_life::life::{Life, Scope};
use fabric_proto::ChannelId;
use frontend_shim::channels::Channels;
use frontend_shim::identity::signing::SigningIdentity;
use frontend_shim::links::router::Router;
use mod_smart::Limits;
use replica_host::disk::DirDisk;
use replica_host::mesh::MeshAcceptor;
use replica_host::settings::GroupSettings;
use replica_host::tls::identity::TlsIdentity;

use super::performer::{self, Performer, Remembered};
use super::trial;
use crate::channel_table::intended_consenter::TlsKeys;
use crate::channels::registrar::{Entry, Inner, JOINED, Registrar, RegistrarSetup};
use crate::config::{GroupLife, fabrics_logs};
use crate::data_folder::join_block::OurKeys;
use crate::data_folder::store::JoinStore;
use crate::fault::Faults;
use crate::groups::hosting::{Hosting, HostingSetup, Site};
use crate::groups::relays::Relays;
use crate::health::renewal::Renewals;
use crate::health::serving::Judges;
use crate::health::{renewal, serving};
use crate::ledgers::sources::Puller;
use crate::ledgers::{ChannelLocks, OpenLedgers};
use crate::life_lock::{LifeLock, Work, log_hold_ups};
use crate::runtime::begin_start_step;
use crate::tasks::spawn;

/// What the registrar of a standalone frontend begins with.
pub(crate) struct FrontendSetup {
    /// For all but the ledgers.
    pub dir: PathBuf,
    pub ledgers_dir: PathBuf,
    pub identity: Arc<SigningIdentity>,
    /// Shown to the nodes.
    pub tls: TlsIdentity,
    pub addresses: BTreeMap<String, String>,
    pub settings: GroupSettings,
    pub channels: Channels,
    pub router: Arc<Router>,
    pub faults: Faults,
    /// The join blocks that its configuration names.
    pub configured: BTreeMap<ChannelId, Bytes>,
    /// Where such a block is ahead of the ledger, how many blocks were there before it was named.
    pub own_heights: BTreeMap<ChannelId, u64>,
}

/// What any registrar begins with.
struct Parts {
    scope: Scope,
    data_dir: PathBuf,
    ledgers_dir: PathBuf,
    fabrics_wal: Option<PathBuf>,
    keys: OurKeys,
    /// What the listener for clients shows.
    tls: Option<TlsIdentity>,
    channels: Channels,
    site: Site,
    faults: Faults,
    hosting: Option<HostingSetup>,
    configured: BTreeMap<ChannelId, Bytes>,
    own_heights: BTreeMap<ChannelId, u64>,
}

impl Registrar {
    /// Resumes what was joined before: each group once, with all its channels, then the followed channels.
    ///
    /// # Errors
    /// The data folder cannot be used. A single channel that cannot be taken up is reported and shown as failed.
    pub(crate) async fn resume(
        setup: RegistrarSetup,
        life: GroupLife,
        fabrics_wal: Option<PathBuf>,
    ) -> anyhow::Result<Self> {
        let RegistrarSetup { data_dir, tls_key, tls, channels, hosting } = setup;
        let parts = Parts {
            scope: if life.serves_followed && hosting.router.is_some() { Scope::Followed } else { Scope::Ordered },
            ledgers_dir: data_dir.join("ledger"),
            data_dir,
            fabrics_wal,
            keys: OurKeys::of_node(&hosting.identity, tls_key),
            tls,
            channels,
            site: Site::of(&hosting),
            faults: hosting.faults.clone(),
            hosting: Some(hosting),
            configured: BTreeMap::new(),
            own_heights: BTreeMap::new(),
        };
        parts.start(life).await
    }

    /// The same for a standalone frontend.
    pub(crate) async fn resume_frontend(setup: FrontendSetup, life: GroupLife) -> anyhow::Result<Self> {
        let parts = Parts {
            scope: Scope::Frontend,
            site: Site {
                mesh_identity: setup.tls,
                addresses: setup.addresses,
                dir: setup.dir.join("groups"),
                journal_dir: None,
                limits: Limits::default(),
                settings: setup.settings,
                mesh_door: MeshAcceptor::new(),
                router: Some(setup.router),
            },
            data_dir: setup.dir,
            ledgers_dir: setup.ledgers_dir,
            fabrics_wal: None,
            keys: OurKeys { identity: setup.identity, may_vote: false, tls: Arc::default() },
            tls: None,
            channels: setup.channels,
            faults: setup.faults,
            hosting: None,
            configured: setup.configured,
            own_heights: setup.own_heights,
        };
        parts.start(life).await
    }

    /// Takes the lock that a running node holds, unless none has run with this data folder yet.
    pub(crate) fn lock_if_used(data_dir: &Path) -> anyhow::Result<Option<DirDisk>> {
        let joined = data_dir.join(JOINED);
        JoinStore::is_used(&joined)?.then(|| DirDisk::open(joined)).transpose().map_err(|error| {
            let is_busy = error.source.kind() == std::io::ErrorKind::ResourceBusy;
            let remedy = "another node, or a command such as `orderer verify`, uses the data folder; let it end, and \
                          never delete the lock";
            if is_busy { anyhow::Error::from(error).context(remedy) } else { error.into() }
        })
    }

    /// Has an administrator joined this channel at the registrar with this folder, or begun to remove it?
    pub(crate) fn has_stored(dir: &Path, id: &ChannelId) -> bool {
        JoinStore::has(&dir.join(JOINED), id)
    }

    /// Ends all work of a standalone frontend, and waits a moment for its folder to be free.
    pub(crate) async fn stop_frontend(self) {
        let Self(inner) = self;
        // Events that are still in flight find no channel.
        *inner.life.hold(Work::Node("stopping")).await = Life::new(Duration::MAX, inner.scope);
        inner.entries().clear();
        inner.hosting.relays.stop().await;
        let store = Arc::downgrade(&inner.store);
        drop(inner);
        let released = async {
            while store.strong_count() > 0 {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        _ = tokio::time::timeout(RELEASED_WITHIN, released).await;
    }
}

impl Parts {
    async fn start(self, life: GroupLife) -> anyhow::Result<Registrar> {
        let Self { scope, data_dir, ledgers_dir, fabrics_wal, keys, tls, channels, site, faults, hosting, .. } = self;
        let (configured, own_heights) = (self.configured, Mutex::new(self.own_heights));
        let listener = tls.as_ref().and_then(|tls| tls.spki().ok()).map(|key| key.der().clone());
        let cluster = keys.tls.load().as_ref().map(|key| key.spki_der().to_vec().into());
        let puller =
            Puller::new(keys.identity.clone(), &site.mesh_identity, tls.as_ref()).with_detours(site.addresses.clone());
        begin_start_step("reading the folder `joined`");
        let (store, mut joins) = JoinStore::open(&data_dir.join(JOINED))?;
        joins.joined.extend(configured.clone());
        let (store, router) = (Arc::new(store.with_configured(configured)), site.router.clone().unwrap_or_default());
        let enrolment = keys.identity.current();
        let relays =
            Relays::new(channels.clone(), site.mesh_identity.clone(), enrolment, site.addresses.clone(), router);
        let inner = Arc::new(Inner {
            scope,
            data_dir,
            ledgers_dir,
            fabrics_logs: fabrics_wal.as_deref().map(fabrics_logs).unwrap_or_default(),
            keys,
            tls_keys: ArcSwap::from_pointee(TlsKeys::new(site.mesh_identity.clone(), cluster.or(listener))),
            renewals: Renewals::default(),
            puller: if scope == Scope::Ordered { puller } else { puller.asking_consenters() },
            channels,
            hosting: Hosting::new(site, hosting, &life, Arc::clone(&store), relays),
            store,
            remembered: Remembered::default(),
            lanes: trial::Lanes::default(),
            entries: Mutex::default(),
            take_over_without: life.take_over_without.clone(),
            life: Arc::new(LifeLock::new(Life::new(life.rest_time, scope))),
            folders: ChannelLocks::default(),
            prunings: ChannelLocks::default(),
            open_ledgers: OpenLedgers::default(),
            own_heights,
            judges: Judges::new(),
        });
        let weak = || Arc::downgrade(&inner);
        inner.hosting.own_node.get_or_init(|| trial::own_node(weak()));
        let (asked, is_expected) = (weak(), move |entry: &Entry| scope != Scope::Ordered || entry.is_expected());
        inner.channels.set_expected(move |name| {
            asked.upgrade().is_some_and(|inner| inner.entries().get(name).is_some_and(is_expected))
        });
        Performer::new(&inner, &mut inner.life.hold(Work::Node("starting")).await).start(joins).await?;
        for (id, why) in inner.lone_logs() {
            tracing::warn!(channel = %id, "{why}");
        }
        inner.judges.resume(inner.joined());
        faults.spawn_vital("judging", serving::watch(weak()));
        spawn(serving::sample_chains(weak()));
        if scope != Scope::Frontend {
            spawn(serving::guard_rollback(weak()));
        }
        spawn(renewal::watch(weak()));
        spawn(log_hold_ups(Arc::downgrade(&inner.life)));
        faults.spawn_vital("registrar", performer::tick(weak(), life.rest_time));
        faults.spawn_vital("upkeep", super::upkeep::watch(weak(), life, faults.clone()));
        Ok(Registrar(inner))
    }
}

/// A repair, or a connection to the status socket, may hold the registrar for longer.
const RELEASED_WITHIN: Duration = Duration::from_secs(2);
