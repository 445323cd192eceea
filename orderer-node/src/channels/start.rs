//! Starts the registrar of a node or of a standalone frontend, and stops the latter.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use channel_life::life::{Life, Scope};
use fabric_proto::ChannelId;
use frontend_shim::channels::Channels;
use frontend_shim::identity::signing::{SigningIdentity, SigningKey};
use frontend_shim::links::router::Router;
use mod_smart::Limits;
use replica_host::mesh::MeshAcceptor;
use replica_host::settings::GroupSettings;
use replica_host::tls::identity::TlsIdentity;

use super::performer::Performer;
use super::proposal_locks::ProposalLocks;
use super::{performer, trial};
use crate::channel_table::ChannelTable;
use crate::channel_table::entry::Entry;
use crate::channel_table::intended_consenter::TlsKeys;
use crate::channels::registrar::Registrar;
use crate::config::{GroupLife, fabrics_logs};
use crate::data_folder::join_block::OurKeys;
use crate::data_folder::store::{JOINED, JoinStore};
use crate::fault::Faults;
use crate::groups::hosting::{CommonSetup, Hosting, HostingSetup};
use crate::groups::relays::Relays;
use crate::health::{Health, HealthSetup, renewal, rollback, sampling, serving};
use crate::ledgers::other_orderers::OtherOrderers;
use crate::ledgers::sources::Puller;
use crate::ledgers::{Ledgers, LedgersSetup};
use crate::life_lock::{LifeLock, Work, log_hold_ups};
use crate::runtime::begin_start_step;
use crate::tasks::spawn;

/// What the registrar of a node begins with.
#[derive(Debug)]
pub(crate) struct RegistrarSetup {
    /// The node's data folder.
    pub data_dir: PathBuf,
    /// The key of our TLS certificate, if its algorithm is one that may identify a consenter.
    pub tls_key: Option<Arc<SigningKey>>,
    /// The TLS identity of the listener for clients. `None` if that listener has no TLS.
    pub tls: Option<TlsIdentity>,
    /// The channels that clients see.
    pub channels: Channels,
    /// The settings and shared resources of the ordering groups.
    pub hosting: HostingSetup,
}

/// What the registrar of a standalone frontend begins with.
pub(crate) struct FrontendSetup {
    /// The folder for everything but the ledgers.
    pub dir: PathBuf,
    pub ledgers_dir: PathBuf,
    pub identity: Arc<SigningIdentity>,
    /// The TLS identity that the frontend presents to the nodes.
    pub tls: TlsIdentity,
    pub addresses: BTreeMap<String, String>,
    pub settings: GroupSettings,
    pub channels: Channels,
    pub router: Arc<Router>,
    pub faults: Faults,
    /// The join blocks that the frontend's settings name.
    pub configured: BTreeMap<ChannelId, Bytes>,
    /// For each configured join block that is ahead of its ledger, the ledger's height before that block was
    /// configured.
    pub own_heights: BTreeMap<ChannelId, u64>,
}

/// The setup that the registrars of a node and of a standalone frontend have in common.
struct Parts {
    scope: Scope,
    data_dir: PathBuf,
    ledgers_dir: PathBuf,
    fabrics_wal: Option<PathBuf>,
    keys: OurKeys,
    /// The TLS identity of the listener for clients.
    tls: Option<TlsIdentity>,
    channels: Channels,
    common: CommonSetup,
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
    ) -> anyhow::Result<Arc<Self>> {
        let RegistrarSetup { data_dir, tls_key, tls, channels, hosting } = setup;
        let parts = Parts {
            scope: if life.serves_followed && hosting.router.is_some() { Scope::Followed } else { Scope::Ordered },
            ledgers_dir: data_dir.join("ledger"),
            data_dir,
            fabrics_wal,
            keys: OurKeys::of_node(&hosting.identity, tls_key),
            tls,
            channels,
            common: CommonSetup::of(&hosting),
            faults: hosting.faults.clone(),
            hosting: Some(hosting),
            configured: BTreeMap::new(),
            own_heights: BTreeMap::new(),
        };
        parts.start(life).await
    }

    /// Resumes the channels of a standalone frontend.
    pub(crate) async fn resume_frontend(setup: FrontendSetup, life: GroupLife) -> anyhow::Result<Arc<Self>> {
        let parts = Parts {
            scope: Scope::Frontend,
            common: CommonSetup {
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

    /// Ends all work of a standalone frontend, and waits a moment for its folder to be free.
    pub(crate) async fn stop_frontend(self: Arc<Self>) {
        // Replace the channels' state machine by an empty one, so that events still in flight find no channel.
        *self.life.hold(Work::Node("stopping")).await = Life::new(Duration::MAX, Scope::Frontend);
        self.table.entries_mut().clear();
        self.hosting.relays.stop().await;
        let store = Arc::downgrade(&self.store);
        drop(self);
        let released = async {
            while store.strong_count() > 0 {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        _ = tokio::time::timeout(RELEASED_WITHIN, released).await;
    }
}

impl Parts {
    async fn start(self, life: GroupLife) -> anyhow::Result<Arc<Registrar>> {
        let Self { scope, data_dir, ledgers_dir, fabrics_wal, keys, tls, channels, common, faults, hosting, .. } = self;
        let (configured, own_heights) = (self.configured, self.own_heights);
        let listener = tls.as_ref().and_then(|tls| tls.spki().ok()).map(|key| key.der().clone());
        let cluster = keys.tls.load().as_ref().map(|key| key.spki_der().to_vec().into());
        let puller = Puller::new(keys.identity.clone(), &common.mesh_identity, tls.as_ref())
            .with_address_overrides(common.addresses.clone());
        begin_start_step("reading the folder `joined`");
        let (store, mut joins) = JoinStore::open(&data_dir.join(JOINED))?;
        joins.joined.extend(configured.clone());
        let (store, router) = (Arc::new(store.with_configured(configured)), common.router.clone().unwrap_or_default());
        let enrolment = keys.identity.current();
        let relays =
            Relays::new(channels.clone(), common.mesh_identity.clone(), enrolment, common.addresses.clone(), router);
        let tls_keys = TlsKeys::new(common.mesh_identity.clone(), cluster.or(listener));
        let puller = if scope == Scope::Ordered { puller } else { puller.asking_consenters() };
        let (table, lock) = (ChannelTable::default(), Arc::new(LifeLock::new(Life::new(life.rest_time, scope))));
        let hosting = Arc::new(Hosting::new(common, hosting, &life, Arc::clone(&store), relays));
        let view = table.view();
        let ledgers = Ledgers::new(LedgersSetup {
            data_dir: data_dir.clone(),
            ledgers_dir,
            store: Arc::clone(&store),
            life: Arc::clone(&lock),
            others: OtherOrderers { puller: puller.clone(), keys: keys.clone() },
            own_heights,
            is_joined: Box::new(move |id| {
                view.entries().get(id).is_some_and(|entry| !matches!(entry, Entry::Removing))
            }),
        });
        let health = Health::new(HealthSetup {
            table: table.view(),
            hosting: Arc::clone(&hosting),
            channels: channels.clone(),
            store: Arc::clone(&store),
            life: Arc::clone(&lock),
            keys: keys.clone(),
            tls_keys,
            fabric_logs: fabrics_wal.as_deref().map(fabrics_logs).unwrap_or_default(),
        });
        let registrar = Arc::new(Registrar {
            data_dir,
            keys,
            puller,
            channels,
            store,
            table,
            proposal_locks: ProposalLocks::default(),
            take_over_without: life.take_over_without.clone(),
            life: lock,
            hosting,
            ledgers: Arc::new(ledgers),
            health: Arc::new(health),
        });
        let (weak, health) = (|| Arc::downgrade(&registrar), &registrar.health);
        registrar.hosting.own_node.get_or_init(|| trial::own_node(weak()));
        let (asked, is_expected) = (weak(), move |entry: &Entry| scope != Scope::Ordered || entry.is_expected());
        registrar.channels.set_expected(move |name| {
            asked.upgrade().is_some_and(|registrar| registrar.table.entries().get(name).is_some_and(is_expected))
        });
        Performer::new(&registrar, &mut registrar.life.hold(Work::Node("starting")).await).start(joins).await?;
        for (id, why) in health.fabric_logs.without_chain() {
            tracing::warn!(channel = %id, "{why}");
        }
        health.verdicts.resume(registrar.list());
        faults.spawn_vital("judging", serving::watch(Arc::downgrade(health)));
        spawn(sampling::sample_chains(Arc::downgrade(health)));
        if scope != Scope::Frontend {
            spawn(rollback::guard_rollback(Arc::downgrade(health), registrar.data_dir.clone()));
        }
        spawn(renewal::watch(Arc::downgrade(&health.renewals)));
        spawn(log_hold_ups(Arc::downgrade(&registrar.life)));
        faults.spawn_vital("registrar", performer::groups::tick(weak(), life.rest_time));
        faults.spawn_vital("upkeep", super::upkeep::watch(weak(), life, faults.clone()));
        Ok(registrar)
    }
}

/// How long a stopping frontend waits for its folder to be unlocked. A repair, or a connection to the status socket,
/// may keep it locked for longer.
const RELEASED_WITHIN: Duration = Duration::from_secs(2);
