//! Starts a standalone frontend: a node that follows its channels, serves their clients, and never votes.

pub mod config;
mod configured;
mod error;
mod listeners;
mod repair;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use frontend_shim::api::service::{Service, ServiceLimits};
use frontend_shim::audit;
use frontend_shim::channels::Channels;
use frontend_shim::extras::{Extras, ExtrasGuard};
use frontend_shim::identity::signing::SigningKey;
use frontend_shim::identity::token::TokenKey;
use frontend_shim::links::frontend::FrontendHandle;
use frontend_shim::links::router::Router;
use frontend_shim::process::status::Counters;
use frontend_shim::release::{Stamp, is_unknown_format};
use futures::future::BoxFuture;
use replica_host::mesh::MeshAcceptor;
use replica_host::stages;
use replica_host::tls::identity::TlsIdentity;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::config::{ListenerSettings, Options, Settings, SettingsError};
pub use self::error::StandaloneError;
use self::error::other;
use self::listeners::{Listener, Socket, bind_unix};
use crate::channels::registrar::renewal::{Audience, Credential};
use crate::channels::registrar::{FrontendSetup, Registrar};
use crate::config::{CERTIFICATE_EXPIRY_WARNING, GroupLife, Participation};
use crate::fault::{Fault, Faults, is_of_later_release};
use crate::node::permissions::tighten_data;
use crate::node::report_unsynced;
use crate::node::services::Services;
use crate::operations::disk_space::{Disks, has_ended_full};
use crate::operations::status::NodeStatus;
use crate::operations::{FixedLogSpec, LogSpec, WatchedCertificate, prune};
use crate::runtime::{begin_start_step, watch_start};
use crate::tasks::spawn_blocking;

/// A running standalone frontend.
pub struct Standalone {
    registrar: Registrar,
    /// Signs the results of config updates.
    key: Arc<SigningKey>,
    addresses: Vec<SocketAddr>,
    sockets: Vec<PathBuf>,
    tasks: TaskTracker,
    stop: CancellationToken,
    extras: ExtrasGuard,
    faults: mpsc::Receiver<Fault>,
    disks: Disks,
}

/// A standalone frontend before it starts. Its start wraps the panic hook, as a [node's](crate::node::NodeBuilder) does.
#[must_use]
pub struct StandaloneBuilder {
    settings: Settings,
    extras: Extras,
    options: Options,
    log: Arc<dyn LogSpec>,
}

impl StandaloneBuilder {
    /// A frontend with these settings, without an audit log or traces.
    pub fn new(settings: Settings) -> Self {
        Self {
            settings,
            extras: Extras::default(),
            options: Options::default(),
            log: Arc::new(FixedLogSpec(String::new())),
        }
    }

    /// The frontend that a TOML file describes. The settings of traces come from the environment.
    ///
    /// # Errors
    /// [`SettingsError`]: what is wrong, and in which file.
    pub fn from_toml(path: &Path) -> Result<Self, SettingsError> {
        Settings::load_to_start(path).map(|(settings, extras, options)| Self { extras, options, ..Self::new(settings) })
    }

    /// Keeps this audit log and exports these traces, whatever a file has said. Signature tables that are off stay off.
    pub fn with_extras(self, extras: Extras) -> Self {
        Self { extras: extras.replacing(&self.extras), ..self }
    }

    /// Serves this as `/logspec`. Without it, the frontend refuses to change its log levels.
    pub fn with_log(self, log: Arc<dyn LogSpec>) -> Self {
        Self { log, ..self }
    }

    /// Opens the ledgers, begins to connect to the nodes, and listens.
    ///
    /// # Errors
    /// [`StandaloneError`]; nothing runs then.
    #[inline(never)]
    pub fn start(self) -> BoxFuture<'static, Result<Standalone, StandaloneError>> {
        // Boxed, or each program would compile much of the node a second time.
        Box::pin(watch_start(Box::pin(Standalone::open(self))))
    }
}

impl Standalone {
    async fn open(builder: StandaloneBuilder) -> Result<Self, StandaloneError> {
        let StandaloneBuilder { settings, extras, options, log } = builder;
        if !settings.stage_times {
            stages::switch_off();
        }
        if settings.stage_times_exact {
            stages::time_every_visit();
        }
        let (disks, (reports, faults)) = (Disks(vec![settings.data_dir.clone()]), Faults::channel());
        // It needs no space to serve what it has, unless the lack of it has ended the last process.
        if has_ended_full() {
            disks.wait_for_room_answering(options.operations.as_ref()).await;
        }
        let data_dir = settings.data_dir.clone();
        spawn_blocking(move || tighten_data(&data_dir)).await.map_err(other)?;
        let ((channels, extras), router) = (Channels::with_extras(&extras)?, Arc::new(Router::new()));
        let mut running = Self {
            registrar: registrar(
                &settings,
                options.life.clone(),
                (channels.clone(), Arc::clone(&router)),
                reports.clone(),
            )
            .await?,
            key: Arc::clone(settings.msp.identity().key()),
            addresses: Vec::new(),
            sockets: Vec::new(),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
            extras,
            faults,
            disks,
        };
        begin_start_step("opening the endpoints");
        running.spawn(report_unsynced(channels.clone(), reports));
        if let Err(error) = running.serve((settings, options), (channels, router), log).await {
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
        self.registrar.relays()
    }

    /// Waits for a fault that only a restart cures. After a full disk the process replaces itself instead.
    pub async fn fault(&mut self) -> anyhow::Error {
        let Some(fault) = self.faults.recv().await else { return std::future::pending().await };
        fault.log();
        let error = fault.into();
        self.disks.begin_again_after(&error);
        error
    }

    /// Ends everything and waits for it.
    pub async fn stop(self) {
        self.stop.cancel();
        self.registrar.stop_frontend().await;
        self.tasks.close();
        self.tasks.wait().await;
        drop(spawn_blocking(move || drop(self.extras)).await);
        drop(spawn_blocking(move || self.key.token().map(TokenKey::close)).await);
        for socket in &self.sockets {
            // A socket that is gone already is as good.
            let _ = std::fs::remove_file(socket);
        }
    }

    /// Serves clients and the operator.
    async fn serve(
        &mut self,
        (settings, mut options): (Settings, Options),
        (channels, router): (Channels, Arc<Router>),
        log: Arc<dyn LogSpec>,
    ) -> Result<(), StandaloneError> {
        let (counters, certificates) = (Arc::new(Counters::default()), watched_certificates(&settings));
        let limits = ServiceLimits::for_connections(settings.connections_max);
        let service = Service::with_limits(channels.clone(), router, counters.clone(), limits)
            .signing_with(Arc::new(settings.msp.identity().clone()))
            .authenticating(settings.authentication);
        credentials(&settings, &options).into_iter().for_each(|it| self.registrar.keep_current(it));
        if settings.listeners.iter().all(|listener| matches!(listener, ListenerSettings::Tls { .. })) {
            self.registrar.note_listeners(shown_on_tcp(&settings).cloned().collect());
        }
        for listener in settings.listeners {
            let listener = Listener::bind(listener, &mut options.sockets, &channels).await?;
            match &listener.socket {
                Socket::Unix(path, _) => self.sockets.push(path.clone()),
                Socket::Tcp(address, _) => self.addresses.push(*address),
            }
            self.tasks.spawn(listener.serve(service.clone(), self.stop.clone()));
        }
        self.spawn(self.disks.clone().watch(channels.room().clone()));
        let services = Services {
            admin: options.admin,
            participation: Participation::default(),
            operations: options.operations,
            metrics: options.metrics,
            certificate_expiry_warning: CERTIFICATE_EXPIRY_WARNING,
            data_dir: settings.data_dir,
            journal_dir: None,
        };
        let commands = audit::http::commands(prune::routes(self.registrar.clone()), channels.audit().cloned());
        let (registrar, mesh_door) = (self.registrar.clone(), MeshAcceptor::new());
        let status = NodeStatus { channels, counters, registrar, mesh_door, listeners: Vec::new() };
        let observer = services.start((status, service), certificates, log, &self.stop).await.map_err(other)?;
        if let Some(path) = settings.status_socket {
            let (socket, observer) = (bind_unix(&path, None)?, Arc::clone(&observer));
            self.spawn(socket.serve(move |listener| Arc::clone(&observer).serve_status(listener, commands.clone())));
            self.sockets.push(path);
        }
        // A frontend whose handle is dropped goes on.
        self.spawn(async move {
            let _observer = observer;
            std::future::pending().await
        });
        Ok(())
    }

    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(self.stop.clone().run_until_cancelled_owned(work));
    }
}

/// Takes up what an administrator has joined, and what the configuration names besides.
async fn registrar(
    settings: &Settings,
    life: GroupLife,
    (channels, router): (Channels, Arc<Router>),
    faults: Faults,
) -> Result<Registrar, StandaloneError> {
    let (stamp, dir) = (Stamp::read(&settings.data_dir)?, configured::own_dir(settings));
    let (mut configured, mut own_heights) = (BTreeMap::new(), BTreeMap::new());
    for (id, channel) in settings.channels.iter().filter(|(id, _)| !Registrar::has_stored(&dir, id)) {
        begin_start_step(format!("channel {id}: reading its ledger"));
        let (block, own_height) = match configured::prepare(settings, id, &channel.genesis).await {
            Err(error) if is_unknown_format(&error) => {
                return Err(other(anyhow::anyhow!("{}: {error}", stamp.advice())));
            }
            prepared => prepared?,
        };
        configured.insert(id.clone(), block);
        own_heights.extend(own_height.map(|height| (id.clone(), height)));
    }
    let setup = FrontendSetup {
        dir,
        ledgers_dir: configured::ledgers_dir(settings),
        identity: Arc::new(settings.msp.identity().clone()),
        tls: settings.identity.clone(),
        addresses: settings.addresses.clone(),
        settings: settings.ordering.clone(),
        channels,
        router,
        faults,
        configured,
        own_heights,
    };
    let advise = |error: anyhow::Error| if is_of_later_release(&error) { error.context(stamp.advice()) } else { error };
    Registrar::resume_frontend(setup, life).await.inspect(|_| stamp.renew()).map_err(advise).map_err(other)
}

/// One that TLS takes and Fabric's rules do not is left out.
fn watched_certificates(settings: &Settings) -> Vec<WatchedCertificate> {
    let signing = WatchedCertificate::new("signing", settings.msp.identity().certificate().der());
    let shown =
        shown_on_tcp(settings).filter_map(|identity| WatchedCertificate::new("tls", identity.certificate()).ok());
    let own = [signing, WatchedCertificate::new("cluster", settings.identity.certificate())].into_iter().flatten();
    own.chain(shown.min_by_key(|certificate| certificate.not_after_unix_s)).collect()
}

/// What is renewed from its files.
fn credentials(settings: &Settings, options: &Options) -> Vec<Credential> {
    let on_sockets = options.sockets.values().filter_map(|socket| Some(&socket.tls.as_ref()?.identity));
    let shown =
        shown_on_tcp(settings).chain(on_sockets).map(|identity| Credential::Tls(Audience::Clients, identity.clone()));
    let own = Credential::Enrolment(settings.msp.clone());
    shown.chain([own, Credential::Tls(Audience::Dialled, settings.identity.clone())]).collect()
}

fn shown_on_tcp(settings: &Settings) -> impl Iterator<Item = &TlsIdentity> {
    settings.listeners.iter().filter_map(|listener| match listener {
        ListenerSettings::Tls { identity, .. } => Some(identity),
        ListenerSettings::Unix(_) | ListenerSettings::Plain(_) => None,
    })
}
