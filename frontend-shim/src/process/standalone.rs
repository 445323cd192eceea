//! Starts the parts of a standalone frontend: ledgers, links to the nodes, listeners.

use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::FileTypeExt as _;
use std::os::unix::net::UnixStream as BlockingUnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use block_store::consenter_history::consenter_spans;
use block_store::ledger::{Ledger, LedgerError, Scrub};
use block_store::limits::SCRUB_BYTES_PER_SECOND;
use fabric_proto::ChannelId;
use replica_host::stages::{self, StageReport};
use replica_host::tls::{ALPN_GRPC, ClientAuth, TlsError, TrustedClients, server_config};
use rustls_pki_types::CertificateDer;
use tokio::net::{TcpListener, UnixListener};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::api::service::{Service, ServiceLimits};
use crate::api::tls_clients::{CertificateBinding, serve_tls};
use crate::channels::{Channels, ChannelsError};
use crate::extras::{Extras, ExtrasGuard};
use crate::identity::client_chains;
use crate::identity::signing::SigningKey;
use crate::identity::token::TokenKey;
use crate::links::frontend::FrontendHandle;
use crate::links::router::Router;
use crate::process::config::{ChannelSettings, ListenerSettings, Settings, SettingsError};
use crate::process::group_frontends::{GroupFrontends, ServeError};
use crate::process::repair::{REMEDY, repair};
use crate::process::status::{self, Counters, StatusReport, TokenReport};
use crate::release::{Stamp, is_unknown_format};

/// Why the process cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StandaloneError {
    /// The ledger of a channel cannot be opened.
    #[error("channel {channel}: {source}")]
    Ledger {
        /// The channel that failed.
        channel: ChannelId,
        /// The underlying error.
        source: LedgerError,
    },
    /// Too many channels.
    #[error(transparent)]
    Channels(#[from] ChannelsError),
    /// A channel that cannot be served.
    #[error("channel {channel}: {source}")]
    Serve {
        /// The channel that failed.
        channel: ChannelId,
        /// The underlying error.
        source: ServeError,
    },
    /// The certificates of a listener cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// An address that cannot be listened on.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The TCP address or socket path.
        address: String,
        /// The operating system's error.
        source: io::Error,
    },
    /// No thread or socket.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A running standalone frontend.
pub struct Standalone {
    frontends: GroupFrontends,
    /// Signs the results of config updates.
    key: Option<Arc<SigningKey>>,
    addresses: Vec<SocketAddr>,
    sockets: Vec<PathBuf>,
    tasks: TaskTracker,
    stop: CancellationToken,
    extras: ExtrasGuard,
}

/// A standalone frontend before it starts.
#[must_use]
pub struct StandaloneBuilder {
    settings: Settings,
    extras: Extras,
}

impl StandaloneBuilder {
    /// A frontend with these settings, without an audit log or traces.
    pub fn new(settings: Settings) -> Self {
        Self { settings, extras: Extras::default() }
    }

    /// The frontend that a TOML file describes. The settings of traces come from the environment.
    ///
    /// # Errors
    /// [`SettingsError`]: what is wrong, and in which file.
    pub fn from_toml(path: &Path) -> Result<Self, SettingsError> {
        Settings::load_to_start(path).map(|(settings, extras)| Self { settings, extras })
    }

    /// Keeps this audit log and exports these traces, whatever a file has said. Signature tables that are off stay off.
    pub fn with_extras(self, extras: Extras) -> Self {
        Self { extras: extras.replacing(&self.extras), ..self }
    }

    /// Opens the ledgers, begins to connect to the nodes, and listens.
    ///
    /// # Errors
    /// [`StandaloneError`]; nothing runs then.
    pub async fn start(self) -> Result<Standalone, StandaloneError> {
        Standalone::open(self.settings, self.extras).await
    }
}

impl Standalone {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `StandaloneBuilder::start`")]
    pub async fn start(settings: Settings) -> Result<Self, StandaloneError> {
        StandaloneBuilder::new(settings).start().await
    }

    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `StandaloneBuilder::start`")]
    pub async fn start_with_extras(settings: Settings, extras: Extras) -> Result<Self, StandaloneError> {
        StandaloneBuilder::new(settings).with_extras(extras).start().await
    }

    async fn open(settings: Settings, extras: Extras) -> Result<Self, StandaloneError> {
        if !settings.stage_times {
            stages::switch_off();
        }
        if settings.stage_times_exact {
            stages::time_every_visit();
        }
        let stamp = Stamp::read(&settings.data_dir)?;
        let advise = |error: StandaloneError| match is_unknown_format(&error) {
            true => io::Error::other(format!("{}: {error}", stamp.advice())).into(),
            false => error,
        };
        let (channels, extras) = Channels::with_extras(&extras)?;
        let (mut served, mut left_out) = (Vec::new(), Vec::new());
        let (identity, addresses, of_groups) = (settings.identity, settings.addresses, settings.ordering);
        let frontends_for = |channels, router| {
            GroupFrontends::new(channels, identity.clone(), addresses.clone(), of_groups.clone(), router)
        };
        for (id, channel) in settings.channels {
            let ledger = ledger(&settings.data_dir, &id, &channel).map_err(advise)?;
            repair(&id, &ledger, |channels| frontends_for(channels, Arc::new(Router::new()))).await;
            match fatal_damage(&ledger) {
                None => served.push(channels.add(channel.config, Arc::new(ledger))?),
                Some(damage) => left_out.push(format!("channel {id} is not served: {damage}")),
            }
        }
        left_out.iter().for_each(|complaint| tracing::error!("{complaint}"));
        stamp.renew();
        let listeners = listen(settings.listeners, &channels).await?;
        let status_listener = settings.status_socket.as_deref().map(bind_unix).transpose()?;

        let router = Arc::new(Router::new());
        let frontends = frontends_for(channels.clone(), Arc::clone(&router));
        for channel in &served {
            let failed = |source| StandaloneError::Serve { channel: channel.id().clone(), source };
            frontends.serve(channel).map_err(failed)?;
        }
        let counters = Arc::new(Counters::default());
        let limits = ServiceLimits::for_connections(settings.connections_max);
        let mut service = Service::with_limits(channels.clone(), router, counters.clone(), limits)
            .authenticating(settings.authentication);
        let key = settings.msp.as_ref().map(|msp| Arc::clone(msp.identity().key()));
        match settings.msp {
            Some(msp) => service = service.signing_with(Arc::new(msp.identity().clone())),
            None => {
                tracing::warn!("config updates are refused: the configuration has no [msp] to sign their results with")
            }
        }
        let mut running = Self {
            frontends,
            key,
            addresses: Vec::new(),
            sockets: settings.status_socket.into_iter().collect(),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
            extras,
        };
        for listener in listeners {
            running.serve(listener, service.clone())?;
        }
        let ledgers: Vec<_> = served.iter().map(|channel| Arc::clone(channel.ledger())).collect();
        let scrubbing = Scrub::run(move || ledgers.clone(), SCRUB_BYTES_PER_SECOND);
        running.tasks.spawn(running.stop.clone().run_until_cancelled_owned(scrubbing));
        if let Some(listener) = status_listener {
            running.serve_status(listener, channels, counters, left_out);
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
        self.frontends.list()
    }

    /// Ends everything and waits for it.
    pub async fn stop(self) {
        self.stop.cancel();
        self.frontends.stop().await;
        self.tasks.close();
        self.tasks.wait().await;
        drop(tokio::task::spawn_blocking(move || drop(self.extras)).await);
        if let Some(key) = self.key {
            drop(tokio::task::spawn_blocking(move || key.token().map(TokenKey::close)).await);
        }
        for socket in &self.sockets {
            // A socket that is gone already is as good.
            let _ = std::fs::remove_file(socket);
        }
    }

    fn serve(&mut self, listener: Listener, service: Service) -> Result<(), StandaloneError> {
        let stop = self.stop.clone();
        match listener {
            Listener::Unix(path, listener) => {
                tracing::info!("clients are served on {}", path.display());
                self.sockets.push(path);
                self.tasks.spawn(async move { service.serve_unix(listener, stop).await });
            }
            Listener::Plain(listener) => {
                self.addresses.push(listener.local_addr()?);
                tracing::info!("clients are served on {}, without TLS", listener.local_addr()?);
                self.tasks.spawn(async move { service.serve_tcp(listener, stop).await });
            }
            Listener::Tls(listener, config, binding) => {
                self.addresses.push(listener.local_addr()?);
                tracing::info!("clients are served on {}, with TLS", listener.local_addr()?);
                self.tasks.spawn(async move { serve_tls(&service, listener, config, binding, stop).await });
            }
        }
        Ok(())
    }

    fn serve_status(&self, listener: UnixListener, channels: Channels, counters: Arc<Counters>, left_out: Vec<String>) {
        let (frontends, key) = (self.frontends.clone(), self.key.clone());
        let report = move || {
            let mut report = report(&channels, &counters, &frontends.list());
            report.complaints.extend_from_slice(&left_out);
            if let Some(token) = key.as_deref().and_then(SigningKey::token) {
                TokenReport::add_to(&mut report, token);
            }
            report
        };
        let stop = self.stop.clone();
        self.tasks.spawn(async move {
            tokio::select! {
                outcome = status::serve(listener, Arc::new(report)) => {
                    if let Err(error) = outcome {
                        tracing::error!("the status socket failed: {error}");
                    }
                }
                () = stop.cancelled() => {}
            }
        });
    }
}

/// A bound listener.
enum Listener {
    Unix(PathBuf, UnixListener),
    Plain(TcpListener),
    Tls(TcpListener, Arc<rustls::ServerConfig>, CertificateBinding),
}

async fn listen(settings: Vec<ListenerSettings>, channels: &Channels) -> Result<Vec<Listener>, StandaloneError> {
    let mut listeners = Vec::new();
    for settings in settings {
        listeners.push(match settings {
            ListenerSettings::Unix(path) => {
                let listener = bind_unix(&path)?;
                Listener::Unix(path, listener)
            }
            ListenerSettings::Plain(address) => Listener::Plain(bind_tcp(address).await?),
            ListenerSettings::Tls { address, identity, client_authorities } => {
                let (client_auth, binding) = match client_authorities {
                    None => (ClientAuth::Requested, CertificateBinding::NotRequired),
                    Some(more) => (required(more, channels)?, CertificateBinding::Required),
                };
                Listener::Tls(bind_tcp(address).await?, server_config(&identity, &[ALPN_GRPC], client_auth)?, binding)
            }
        });
    }
    Ok(listeners)
}

/// Clients of any organization of the channels (docs/fabric-contract.md#transport), or of these authorities.
fn required(authorities: Vec<CertificateDer<'static>>, channels: &Channels) -> Result<ClientAuth, TlsError> {
    Ok(ClientAuth::Required(Arc::new(
        TrustedClients::following(channels.clone(), authorities)?.verifying_with(client_chains::as_fabric),
    )))
}

fn ledger(data_dir: &Path, id: &ChannelId, channel: &ChannelSettings) -> Result<Ledger, StandaloneError> {
    let failed = |source| StandaloneError::Ledger { channel: id.clone(), source };
    let ledger = Ledger::open_mending(&data_dir.join("channels").join(id.as_str())).map_err(failed)?;
    // Accepted again if it is the same block; a fork otherwise.
    ledger.append(0, channel.genesis.clone()).map_err(failed)?;
    if ledger.lost().first().is_some_and(|run| run.start == 0) {
        ledger.mend(std::slice::from_ref(&channel.genesis)).map_err(failed)?;
    }
    Ok(ledger)
}

/// The damage of a ledger, if no block can be collected without what it has hit.
fn fatal_damage(ledger: &Ledger) -> Option<String> {
    let mut newest = ledger.certified_height().saturating_sub(1)..ledger.height();
    let is_usable = consenter_spans(ledger).is_ok() && newest.all(|number| ledger.read(number).is_ok());
    ledger.damage_report().damage.filter(|_| !is_usable).map(with_remedy)
}

fn with_remedy(damage: String) -> String {
    if damage.contains(REMEDY) { damage } else { format!("{damage}; {REMEDY}") }
}

fn report(channels: &Channels, counters: &Counters, frontends: &[FrontendHandle]) -> StatusReport {
    let mut report = StatusReport::of(channels, counters);
    let frontends: Vec<_> = frontends.iter().map(FrontendHandle::counters).collect();
    for channel in frontends.iter().flat_map(|frontend| &frontend.channels) {
        if let Some(reason) = &channel.stopped {
            report.complaints.push(format!("channel {}: no more blocks are collected: {reason}", channel.channel));
        }
    }
    for channel in &report.channels {
        let damage = channel.damage.clone().map(with_remedy);
        report.complaints.extend(damage.map(|damage| format!("channel {}: {damage}", channel.id)));
    }
    let frontends = serde_json::to_value(frontends).unwrap_or_default();
    report.sections.insert("frontends".to_owned(), frontends);
    let stages = serde_json::to_value(StageReport::now()).unwrap_or_default();
    report.sections.insert(stages::SECTION.to_owned(), stages);
    report
}

async fn bind_tcp(address: SocketAddr) -> Result<TcpListener, StandaloneError> {
    TcpListener::bind(address).await.map_err(|source| StandaloneError::Listen { address: address.to_string(), source })
}

/// Binds a Unix socket. A stale socket that refuses connections is removed first; a live one, or any other file, is
/// left alone.
fn bind_unix(path: &Path) -> Result<UnixListener, StandaloneError> {
    let failed = |source| StandaloneError::Listen { address: path.display().to_string(), source };
    let is_socket = std::fs::symlink_metadata(path).is_ok_and(|file| file.file_type().is_socket());
    let is_dead = || BlockingUnixStream::connect(path).is_err_and(|e| e.kind() == io::ErrorKind::ConnectionRefused);
    if is_socket && is_dead() {
        std::fs::remove_file(path).map_err(failed)?;
    }
    UnixListener::bind(path).map_err(failed)
}
