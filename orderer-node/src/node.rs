//! Puts a node together from its configuration. Programs start one with [`builder::NodeBuilder`].

pub mod builder;
pub(crate) mod connections;
mod journal_move;
pub(crate) mod permissions;
pub(crate) mod services;

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use anyhow::Context as _;
use blockcutter::Verification;
use bytes::Bytes;
use frontend_shim::api::service::{Service, ServiceLimits};
use frontend_shim::audit;
use frontend_shim::audit::AuditLog;
use frontend_shim::channels::room::AdmissionSwitch;
use frontend_shim::channels::{Channels, UnsyncedLedger};
use frontend_shim::identity::client_chains;
use frontend_shim::identity::local_msp::LocalMsp;
use frontend_shim::identity::signing::SigningKey;
use frontend_shim::links::router::Router;
use frontend_shim::recorders::{Recorders, RecordersGuard};
use frontend_shim::status::Counters;
use replica_host::disk::DirDisk;
use replica_host::mesh::MeshAcceptor;
use replica_host::net::descriptors;
use replica_host::net::listener::{Acceptors, Listener, ListenerLimits, MESH_CONNECTIONS_MAX, Security, acceptor};
use replica_host::tls;
use replica_host::tls::identity::TlsIdentity;
use replica_host::tls::trusted_clients::TrustedClients;
use replica_host::tls::{ClientAuth, Spki};
use replica_host::work_pool::WorkPool;
use tokio_util::sync::CancellationToken;

use self::connections::{bind_status, bind_unix, frontend_acceptor, serve_clients, serve_frontends};
use crate::channels::participation::JoinError;
use crate::channels::registrar::Registrar;
use crate::channels::start::RegistrarSetup;
use crate::commands::{hand_over, level, prune, renew};
use crate::config::{CertificateFiles, Config, FabricFolders};
use crate::data_folder::store::JoinStore;
use crate::data_folder::{export_mark, folders, journal_folder};
use crate::disk_space::Disks;
use crate::execution::signer::BlockSigner;
use crate::fault::{Fault, Faults};
use crate::groups::hosting::HostingSetup;
use crate::health::renewal::{Audience, Credential, WatchedCertificate};
use crate::keys::VoteSecret;
use crate::operations::LogSpec;
use crate::runtime::begin_start_step;
use crate::status::NodeStatus;
use crate::tasks::{spawn, spawn_blocking};

/// A node that has loaded its keys and checked its folders, but has not opened a socket yet.
struct Node {
    msp: LocalMsp,
    tls: Option<TlsIdentity>,
    mesh_identity: TlsIdentity,
    /// The TLS certificate and key that this node presents when it dials other nodes.
    mesh_client_identity: TlsIdentity,
    /// The key of `mesh_identity`, by which a channel of type etcdraft knows this node.
    tls_key: Arc<SigningKey>,
    channels: Channels,
    audit: Option<AuditLog>,
    room: AdmissionSwitch,
    recorders_guard: RecordersGuard,
    /// The config blocks of the channels to join, from the files in `BFT.Channels`.
    join_blocks: Vec<(PathBuf, Bytes)>,
    /// Where Fabric's orderer kept its write-ahead logs.
    fabrics_wal: Option<PathBuf>,
    /// The lock on the data folder. It is held until just before the registrar, which manages the channels, takes it.
    alone: Option<DirDisk>,
}

impl Node {
    fn prepare(config: &Config) -> anyhow::Result<Self> {
        config.apply_to_process();
        let msp = config.load_msp()?;
        let load = |files: &CertificateFiles| TlsIdentity::load(&files.certificate, &files.key);
        let files = &config.mesh_identity;
        let tls = config.tls.as_ref().map(|tls| load(&tls.server)).transpose()?;
        let mesh_identity = with_delegate(load(files)?, msp.identity().key());
        let tls = tls.map(|tls| tls.with_delegate_of(&mesh_identity));
        let mesh_client_identity = load(&config.mesh_client_identity)?.with_delegate_of(&mesh_identity);
        let tls_key = SigningKey::load_matching(&files.key, mesh_identity.spki()?.der())
            .map(Arc::new)
            .with_context(|| files.key.display().to_string())?;
        export_mark::check_not_left_to_fabric(&config.data_dir)?;
        // Create the data folder through `DirDisk`, which also syncs a new folder's name to the disk.
        DirDisk::open_shared(&config.data_dir)
            .map_err(|error| error.source)
            .with_context(|| format!("cannot create data folder {}", config.data_dir.display()))?;
        permissions::tighten_data(&config.data_dir);
        permissions::tighten_consensus(config.journal_dir.as_deref(), &config.fabric_folders);
        // Lock the data folder first, so that a second process with other settings cannot change what a running node
        // has recorded.
        let alone = JoinStore::lock_if_used(&config.data_dir)?;
        let FabricFolders { wal: fabrics_wal, journal_move, .. } = config.fabric_folders.clone();
        let journals_now = journal_move.as_ref().map(|plan| &plan.from).or(config.journal_dir.as_ref());
        folders::check(&config.data_dir, journals_now.map(PathBuf::as_path), fabrics_wal.as_deref())?;
        if let Some(plan) = &journal_move {
            journal_move::run(&config.data_dir, plan)?;
        }
        VoteSecret::of(msp.identity().key(), &config.data_dir).check_at_start();
        let (recorders, recorders_guard) = Recorders::start(config.audit.as_ref(), &config.traces)?;
        let (audit, room) = (recorders.audit.clone(), AdmissionSwitch::default());
        let channels = Channels::from_parts(recorders, room.clone())?;
        let read = |path: &PathBuf| -> anyhow::Result<(PathBuf, Bytes)> {
            let block = std::fs::read(path).with_context(|| format!("cannot read join block {}", path.display()))?;
            Ok((path.clone(), block.into()))
        };
        let join_blocks = config.channels.iter().map(read).collect::<anyhow::Result<_>>()?;
        Ok(Self {
            msp,
            tls,
            mesh_identity,
            mesh_client_identity,
            tls_key,
            channels,
            audit,
            room,
            recorders_guard,
            join_blocks,
            fabrics_wal,
            alone,
        })
    }

    async fn start(
        mut self,
        config: &Config,
        log: Arc<dyn LogSpec>,
        faults: Faults,
        shutdown: CancellationToken,
    ) -> anyhow::Result<Arc<Registrar>> {
        let closing = ClosesToken(Arc::clone(self.msp.identity().key()));
        log_verification_mode(config.verification);
        services::warn_of_ignored_settings(config);
        services::warn_of_long_waits(&config.limits);
        for (named, dialled) in &config.addresses {
            tracing::info!("where a channel names {named}, this node dials {dialled}");
        }
        begin_start_step("resolving and binding the listen addresses");
        let listener = Listener::bind(config.listen_address.resolve().await?).await?;
        let cluster = match &config.cluster {
            Some(cluster) => Some(Listener::bind(cluster.listen_address.resolve().await?).await?),
            None => None,
        };
        let (mesh_acceptor, router) = (MeshAcceptor::new(), Arc::new(Router::new()));
        let registrar = self.registrar(config, &mesh_acceptor, &router, faults.clone()).await?;

        begin_start_step("opening the endpoints");
        self.credentials(config)
            .into_iter()
            .for_each(|credential| registrar.health().renewals.keep_current(credential));

        let counters = Arc::new(Counters::default());
        let limits = ServiceLimits::for_connections(config.connections_max);
        let service = Service::with_limits(self.channels.clone(), router, Arc::clone(&counters), limits);
        let service = services::configured(service, config, &self.msp);
        // Let the listener accept more connections than the gRPC service does. An excess client is then refused by the
        // service, which tells it why.
        let places = descriptors::connections(config.connections_max).max(limits.connections_max + 1);
        let (grpc, accepted_grpc) = acceptor(places);
        let (mesh, accepted_mesh) = acceptor(MESH_CONNECTIONS_MAX);
        let (frontend, accepted_frontends) = frontend_acceptor(registrar.clone());
        let private = Acceptors { grpc: None, mesh: Some(mesh), frontend: Some(frontend) };
        let grpc = config.embedded_frontend.then_some(grpc);
        let acceptors = match cluster {
            Some(_) => Acceptors { grpc, mesh: None, frontend: None },
            None => Acceptors { grpc, ..private.clone() },
        };
        let trusted = self.trusted_clients(config, &mesh_acceptor)?;
        let address = listener.address();
        let limits = ListenerLimits { handshake_time_max: config.grpc.connection_timeout, ..ListenerLimits::default() };
        let mut listeners = vec![listener.start(self.security(trusted.clone())?, acceptors, limits)];
        if let Some(cluster) = cluster {
            let security =
                Security::Tls(tls::server_config(&self.mesh_identity, &tls::ALPN_PRIVATE, ClientAuth::Requested)?);
            listeners.push(cluster.start(security, private, limits));
        }
        spawn(mesh_acceptor.clone().run(accepted_mesh));
        spawn(serve_frontends(accepted_frontends, registrar.clone()));
        spawn(serve_clients(accepted_grpc, service.clone(), trusted, shutdown.clone()));
        if let Some(path) = &config.sockets.broadcast {
            let (socket, service, shutdown) = (bind_unix(path, None)?, service.clone(), shutdown.clone());
            spawn(async move { socket.serve(|listener| service.serve_unix(listener, shutdown.clone())).await });
        }
        let watched = self.watched_certificates(config)?;
        let status = NodeStatus {
            channels: self.channels.clone(),
            counters,
            health: Arc::clone(registrar.health()),
            ledgers: Arc::clone(registrar.ledgers()),
            mesh_door: mesh_acceptor,
            listeners,
            frontend_history: Mutex::default(),
        };
        let observer = services::start(config, &registrar, status, service, watched, log, &shutdown).await?;
        if let Some((socket, short_path)) = bind_status(config)? {
            let others = hand_over::routes(Arc::clone(registrar.hosting()), self.channels.clone());
            let others = others.merge(prune::routes(registrar.clone())).merge(level::routes(registrar.clone()));
            let others = others.merge(crate::commands::settings::routes(self.channels.clone()));
            let others = others.merge(renew::routes(Arc::clone(&registrar.health().renewals)));
            let others = audit::http::commands(others, self.audit.clone());
            let others = others.merge(crate::commands::recovery::routes(Arc::clone(registrar.health())));
            let observer = Arc::clone(&observer);
            spawn(shutdown.clone().run_until_cancelled_owned(async move {
                socket.serve(move |listener| Arc::clone(&observer).serve_status(listener, others.clone())).await;
                drop(short_path);
            }));
        }
        spawn(report_unsynced(self.channels.clone(), faults));
        let (disks, room, stopped) = (Disks::of(config), self.room.clone(), shutdown.clone());
        spawn(async move { stopped.run_until_cancelled(disks.watch(room)).await });
        // A task owns the listeners, the channels, the audit log and the traces, to keep them alive until shutdown.
        let (recorders, kept_registrar) = (self.recorders_guard, Arc::clone(&registrar));
        spawn(async move {
            shutdown.cancelled().await;
            drop((observer, kept_registrar, closing, recorders));
        });
        tracing::info!(%address, "Beginning to serve requests");
        Ok(registrar)
    }

    /// Starts the registrar, which manages the node's channels. It resumes the channels that were joined before, and
    /// then joins those in `BFT.Channels`.
    async fn registrar(
        &mut self,
        config: &Config,
        mesh_acceptor: &MeshAcceptor,
        router: &Arc<Router>,
        faults: Faults,
    ) -> anyhow::Result<Arc<Registrar>> {
        let identity = Arc::new(self.msp.identity().clone());
        let hosting = HostingSetup {
            identity: Arc::clone(&identity),
            mesh_identity: self.mesh_client_identity.clone(),
            addresses: config.addresses.clone(),
            dir: config.data_dir.join("groups"),
            journal_dir: config.journal_dir.clone(),
            durability: config.durability,
            verification: config.verification,
            authentication: config.authentication,
            limits: config.limits.clone(),
            settings: config.group_settings.clone(),
            // At least two threads, so that one is always free of large jobs.
            verify: WorkPool::start("verify", threads().max(2), VERIFY_JOBS_MAX)?,
            // This pool verifies the messages of other members. One member may occupy as many threads as there are
            // processors, and one more is still free for the others.
            hear: WorkPool::start("hear", threads() + 1, VERIFY_JOBS_MAX)?,
            sign: BlockSigner::new(identity).start_pool(threads())?,
            mesh_door: mesh_acceptor.clone(),
            router: config.embedded_frontend.then(|| Arc::clone(router)),
            faults,
        };
        let setup = RegistrarSetup {
            data_dir: config.data_dir.clone(),
            tls_key: Some(Arc::clone(&self.tls_key)),
            tls: self.tls.clone(),
            channels: self.channels.clone(),
            hosting,
        };
        begin_start_step("checking the journal folder");
        // Record the journals' folder as late as possible. If it is a new, empty folder, recording it makes the
        // journals of the last start outdated, even if this start fails before any group runs.
        let (data_dir, journal_dir) = (config.data_dir.clone(), config.journal_dir.clone());
        spawn_blocking(move || journal_folder::pair(&data_dir, journal_dir.as_deref())).await??;
        drop(self.alone.take());
        let registrar = Registrar::resume(setup, config.group_life.clone(), self.fabrics_wal.take()).await?;
        for (path, block) in std::mem::take(&mut self.join_blocks) {
            begin_start_step(format!("joining the channel of {}", path.display()));
            if registrar.would_begin_again(block.clone()) {
                tracing::warn!(file = %path.display(),
                    "the configured genesis block is not joined, because its channel was removed here and could begin \
                     again: join it with osnadmin, or take it out of the settings (docs/channels.md#use-a-name-again)");
                continue;
            }
            match registrar.join(block.clone()).await {
                Ok(joined) => tracing::info!(channel = %joined.id, relation = ?joined.relation, "joined the channel"),
                Err(JoinError::AlreadyExists) => {}
                // The channel is already reported in the status, for example because its takeover from Fabric's orderer
                // has failed. That must not keep the node from serving its other channels.
                Err(error) if registrar.reports_channel_of(block.clone()) => {
                    tracing::warn!(file = %path.display(), %error, "the configured block is not joined");
                }
                Err(error) => return Err(anyhow::Error::new(error).context(path.display().to_string())),
            }
        }
        Ok(registrar)
    }

    /// The certificates that the node reloads from their files when they are renewed.
    fn credentials(&self, config: &Config) -> Vec<Credential> {
        let audience = if config.cluster.is_some() { Audience::Clients } else { Audience::Everybody };
        let mut all = vec![
            Credential::Enrolment(self.msp.clone()),
            Credential::Tls(Audience::Members, self.mesh_identity.clone()),
            Credential::Tls(Audience::Dialled, self.mesh_client_identity.clone()),
        ];
        all.extend(self.tls.clone().map(|identity| Credential::Tls(audience, identity)));
        all
    }

    /// The certificates of this node whose expiry is monitored.
    fn watched_certificates(&self, config: &Config) -> anyhow::Result<Vec<WatchedCertificate>> {
        let mut watched = vec![WatchedCertificate::new("signing", self.msp.identity().certificate().der())?];
        if let Some(tls) = &self.tls {
            watched.push(WatchedCertificate::new("tls", tls.certificate())?);
        }
        if config.cluster.is_some() || config.mesh_client_identity != config.mesh_identity {
            watched.push(WatchedCertificate::new("cluster", self.mesh_client_identity.certificate())?);
        }
        Ok(watched)
    }

    /// The client certificates that the main listener accepts, if it requires any: those of every organisation of every
    /// channel, those from `General.TLS.ClientRootCAs`, and those of the groups' members. Members count because a
    /// removed consenter may still be needed in its former group.
    fn trusted_clients(&self, config: &Config, groups: &MeshAcceptor) -> anyhow::Result<Option<Arc<TrustedClients>>> {
        let Some(files) = config.tls.as_ref().filter(|tls| tls.client_auth_required) else { return Ok(None) };
        let authorities = services::authorities(&files.client_root_cas)?;
        let trusted = TrustedClients::following(self.channels.clone(), authorities)?.admitting(groups.clone());
        Ok(Some(Arc::new(trusted.with_time_shift(files.time_shift).verifying_with(client_chains::as_fabric))))
    }

    fn security(&self, trusted: Option<Arc<TrustedClients>>) -> anyhow::Result<Security> {
        let Some(identity) = &self.tls else { return Ok(Security::Plain) };
        let client_auth = trusted.map_or(ClientAuth::Requested, ClientAuth::Required);
        let protocols = [&[tls::ALPN_GRPC][..], &tls::ALPN_PRIVATE[..]].concat();
        Ok(Security::Tls(tls::server_config(identity, &protocols, client_auth)?))
    }
}

/// Has the enrolment key sign a delegation for this TLS identity. Other nodes then accept the identity on channels of
/// type BFT, even if the configuration names other TLS keys.
fn with_delegate(identity: TlsIdentity, enrolment: &SigningKey) -> TlsIdentity {
    let owner = Spki::from_der(enrolment.spki_der().to_vec().into());
    identity.acting_for(owner, |statement| enrolment.try_sign(statement)).unwrap_or_else(|error| {
        let error = anyhow::Error::new(error);
        tracing::warn!("until its next start this node links only with the TLS keys that its channels name: {error:#}");
        identity
    })
}

/// Closes the HSM token when it is dropped, so that calls to the token end before the process exits.
struct ClosesToken(Arc<SigningKey>);

impl Drop for ClosesToken {
    fn drop(&mut self) {
        if let Some(token) = self.0.token() {
            token.close();
        }
    }
}

/// Waits until syncing any ledger fails, and reports that as a fault. A node whose blocks do not become durable must
/// stop.
pub(crate) async fn report_unsynced(channels: Channels, faults: Faults) {
    let UnsyncedLedger { channel, error } = channels.unsynced().await;
    faults.report(Fault::Unsynced { channel, error });
}

fn log_verification_mode(verification: Verification) {
    match verification {
        Verification::Full => {
            tracing::info!("verification: every envelope against its channel's Writers policy, by every node")
        }
        Verification::Frontends => tracing::warn!(
            "verification: frontends alone check that the creator of an envelope may write; a frontend or a member that lies can have anything ordered"
        ),
    }
}

fn threads() -> usize {
    std::thread::available_parallelism().map_or(2, std::num::NonZero::get)
}

/// How many fetched blocks may be in the verify pool, including those whose results are not collected yet. The jobs of
/// clients and members have their own bounds: [`replica_host::work_pool::ClientWork`].
const VERIFY_JOBS_MAX: usize = 1024;
