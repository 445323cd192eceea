//! Starts a standalone frontend: a node that follows its channels, serves their clients, and never votes.

mod configured;
mod listeners;
mod repair;
mod setup;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use frontend_shim::api::service::{Service, ServiceLimits};
use frontend_shim::audit;
use frontend_shim::channels::Channels;
use frontend_shim::channels::room::AdmissionSwitch;
use frontend_shim::identity::signing::SigningKey;
use frontend_shim::identity::token::TokenKey;
use frontend_shim::links::frontend::FrontendHandle;
use frontend_shim::links::router::Router;
use frontend_shim::recorders::{Recorders, RecordersGuard};
use frontend_shim::release::Stamp;
use frontend_shim::status::Counters;
use replica_host::mesh::MeshAcceptor;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::listeners::Socket;
use self::setup::Setup;
use crate::channels::registrar::Registrar;
use crate::channels::start::FrontendSetup;
use crate::commands::prune;
use crate::config::Config;
use crate::data_folder::store::{JOINED, JoinStore};
use crate::disk_space::{Disks, has_ended_full};
use crate::fault::{Fault, Faults, is_of_later_release};
use crate::node::connections::bind_status;
use crate::node::permissions::tighten_data;
use crate::node::{report_unsynced, services};
use crate::operations::LogSpec;
use crate::runtime::{begin_start_step, watch_start};
use crate::status::NodeStatus;
use crate::tasks::spawn_blocking;

/// A running standalone frontend.
pub struct Standalone {
    registrar: Arc<Registrar>,
    /// The frontend's enrolment key, which signs the results of config updates.
    key: Arc<SigningKey>,
    addresses: Vec<SocketAddr>,
    tasks: TaskTracker,
    stop: CancellationToken,
    recorders_guard: RecordersGuard,
    faults: mpsc::Receiver<Fault>,
    disks: Disks,
}

impl Standalone {
    /// Opens the ledgers, begins to connect to the nodes, and listens. `log` is served as `/logspec`.
    ///
    /// Starting wraps the panic hook, as [starting a node](crate::node::builder::NodeBuilder) does.
    pub async fn start(config: Config, log: Arc<dyn LogSpec>) -> anyhow::Result<Self> {
        watch_start(Box::pin(Self::open(config, log))).await
    }

    async fn open(config: Config, log: Arc<dyn LogSpec>) -> anyhow::Result<Self> {
        config.apply_to_process();
        let (disks, (reports, faults)) = (Disks(vec![config.data_dir.clone()]), Faults::channel());
        // A frontend needs no disk space to serve what it has, so it waits for space only if a full disk ended the last
        // process.
        if has_ended_full() {
            services::wait_for_room(&disks, config.operations.as_ref()).await;
        }
        begin_start_step("loading the keys and checking the folders");
        // Load the keys on a blocking thread, because an HSM may take long to answer.
        let setup =
            spawn_blocking(move || Setup::load(config).inspect(|it| tighten_data(&it.config.data_dir))).await??;
        let (recorders, recorders_guard) = Recorders::start(setup.config.audit.as_ref(), &setup.config.traces)?;
        let (channels, router) =
            (Channels::from_parts(recorders, AdmissionSwitch::default())?, Arc::new(Router::new()));
        let mut running = Self {
            registrar: registrar(&setup, channels.clone(), Arc::clone(&router), reports.clone()).await?,
            key: Arc::clone(setup.msp.identity().key()),
            addresses: Vec::new(),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
            recorders_guard,
            faults,
            disks,
        };
        begin_start_step("opening the endpoints");
        running.spawn(report_unsynced(channels.clone(), reports));
        if let Err(error) = running.serve(setup, channels, router, log).await {
            running.stop().await;
            return Err(error);
        }
        Ok(running)
    }

    /// The TCP addresses that are listened on, in the order of the configuration.
    #[must_use]
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// The frontends, one for each ordering group.
    #[must_use]
    pub fn frontends(&self) -> Vec<FrontendHandle> {
        self.registrar.hosting().relays.list()
    }

    /// Waits for a fault that only a restart cures, and returns it. If the fault is a full disk, this does not return:
    /// the process replaces itself with a new one, which waits for space.
    pub async fn fault(&mut self) -> anyhow::Error {
        let Some(fault) = self.faults.recv().await else { return std::future::pending().await };
        fault.log();
        let error = fault.into();
        self.disks.begin_again_after(&error);
        error
    }

    /// Stops all tasks and waits until they have ended.
    pub async fn stop(self) {
        self.stop.cancel();
        self.registrar.stop_frontend().await;
        self.tasks.close();
        self.tasks.wait().await;
        drop(spawn_blocking(move || drop(self.recorders_guard)).await);
        drop(spawn_blocking(move || self.key.token().map(TokenKey::close)).await);
    }

    /// Opens the listeners for clients, the HTTP services and the status socket, and starts their tasks.
    async fn serve(
        &mut self,
        setup: Setup,
        channels: Channels,
        router: Arc<Router>,
        log: Arc<dyn LogSpec>,
    ) -> anyhow::Result<()> {
        let (counters, certificates) = (Arc::new(Counters::default()), setup.watched_certificates());
        setup.credentials().into_iter().for_each(|it| self.registrar.health().renewals.keep_current(it));
        if let Some(shown) = setup.shown_on_tcp().map(Option::<&_>::cloned).collect() {
            self.registrar.health().renewals.note_listeners(shown);
        }
        let Setup { config, msp, listeners, .. } = setup;
        let limits = ServiceLimits::for_connections(config.connections_max);
        let service = Service::with_limits(channels.clone(), router, counters.clone(), limits);
        let service = services::configured(service, &config, &msp);
        for listener in listeners {
            let listener = listener.bind(&channels).await?;
            if let Socket::Tcp(address, _) = &listener.socket {
                self.addresses.push(*address);
            }
            self.tasks.spawn(listener.serve(service.clone(), self.stop.clone()));
        }
        self.spawn(self.disks.clone().watch(channels.room().clone()));
        let commands = audit::http::commands(prune::routes(self.registrar.clone()), channels.audit().cloned());
        let registrar = Arc::clone(&self.registrar);
        let status = NodeStatus {
            channels,
            counters,
            health: Arc::clone(registrar.health()),
            ledgers: Arc::clone(registrar.ledgers()),
            mesh_door: MeshAcceptor::new(),
            listeners: Vec::new(),
            frontend_history: Mutex::default(),
        };
        let observer = services::start(&config, &registrar, status, service, certificates, log, &self.stop).await?;
        if let Some((socket, short_path)) = bind_status(&config)? {
            let observer = Arc::clone(&observer);
            self.spawn(async move {
                let serve = move |listener| Arc::clone(&observer).serve_status(listener, commands.clone());
                socket.removed_at_end().serve(serve).await;
                drop(short_path);
            });
        }
        // A task that never ends owns the status observer and the registrar, so that the frontend keeps running if its
        // `Standalone` handle is dropped.
        self.spawn(async move {
            let _kept = (observer, registrar);
            std::future::pending().await
        });
        Ok(())
    }

    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(self.stop.clone().run_until_cancelled_owned(work));
    }
}

/// Starts the registrar, which manages the frontend's channels: those that an administrator has joined, and those in
/// `BFT.Channels`.
async fn registrar(
    setup: &Setup,
    channels: Channels,
    router: Arc<Router>,
    faults: Faults,
) -> anyhow::Result<Arc<Registrar>> {
    let config = &setup.config;
    let (stamp, dir) = (Stamp::read(&config.data_dir)?, configured::own_dir(config));
    let (mut configured, mut own_heights) = (BTreeMap::new(), BTreeMap::new());
    for (id, block) in setup.join_blocks.iter().filter(|(id, _)| !JoinStore::has(&dir.join(JOINED), id)) {
        begin_start_step(format!("channel {id}: reading its ledger"));
        let (block, own_height) = match configured::prepare(setup, id, block).await {
            Err(error) if is_of_later_release(&error) => return Err(error.context(stamp.advice())),
            prepared => prepared?,
        };
        configured.insert(id.clone(), block);
        own_heights.extend(own_height.map(|height| (id.clone(), height)));
    }
    let frontend = FrontendSetup {
        dir,
        ledgers_dir: configured::ledgers_dir(config),
        identity: Arc::new(setup.msp.identity().clone()),
        tls: setup.identity.clone(),
        addresses: config.addresses.clone(),
        settings: config.group_settings.clone(),
        channels,
        router,
        faults,
        configured,
        own_heights,
    };
    let advise = |error: anyhow::Error| if is_of_later_release(&error) { error.context(stamp.advice()) } else { error };
    Registrar::resume_frontend(frontend, config.group_life.clone()).await.inspect(|_| stamp.renew()).map_err(advise)
}
