//! Serves the connections that the sockets of a node accept.

use std::fs;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;
use std::sync::Arc;

use anyhow::Context as _;
use channel_life::trial::Inquiry;
use frontend_shim::api::service::Service;
use frontend_shim::api::tls_clients::{CertificateBinding, caller_with_chain, client_with_chain};
use replica_host::disk::private;
use replica_host::log::pace::LogPace;
use replica_host::net::listener::{Accepted, Acceptor, FRONTEND_PLACES, Priority, classifying_acceptor};
use replica_host::net::restart::needs_restart;
use replica_host::net::unix::NamedSocket;
use replica_host::stages::Stage;
use replica_host::tls::TrustedClients;
use rustls_pki_types::CertificateDer;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::channels::registrar::Registrar;
use crate::config::Config;
use crate::error_text::describe;
use crate::sessions::{self, Caller, Greeting, SessionEnd, priority};
use crate::status::socket::{ShortPath, default_socket, socket_note};
use crate::tasks::spawn;

/// Serves the connections of applications and peers.
pub(super) async fn serve_clients(
    mut accepted: mpsc::Receiver<Accepted>,
    service: Service,
    trusted: Option<Arc<TrustedClients>>,
    shutdown: CancellationToken,
) {
    while needs_restart(accept_clients(&mut accepted, &service, trusted.as_ref(), &shutdown)).await {}
}

async fn accept_clients(
    accepted: &mut mpsc::Receiver<Accepted>,
    service: &Service,
    trusted: Option<&Arc<TrustedClients>>,
    shutdown: &CancellationToken,
) {
    let binding = if trusted.is_some() { CertificateBinding::Required } else { CertificateBinding::NotRequired };
    while let Some(Accepted { socket, peer, certificates, .. }) = accepted.recv().await {
        let client = client_with_chain(peer.to_string(), &certificates, binding);
        let service = service.clone().called_by(|| caller_with_chain(&client.address, &certificates, binding));
        let (shutdown, trusted) = (shutdown.clone(), trusted.cloned());
        spawn(async move {
            // Check the certificate again. A removed consenter passes the TLS handshake, because its former group may
            // need it, but it must not be served as a client.
            if trusted.is_none_or(|trusted| trusted.is_client(&certificates)) {
                service.serve_connection(socket, client, shutdown).await;
            }
        });
    }
}

/// The queue for accepted connections of standalone frontends, of other members' frontends, and of nodes that fetch
/// blocks. Under load it ranks them by their certificates.
pub(super) fn frontend_acceptor(registrar: Arc<Registrar>) -> (Acceptor, mpsc::Receiver<Accepted>) {
    let classify = move |certificate: &CertificateDer<'static>| {
        priority::of_certificate(&registrar.hosting().session_hosts(), certificate)
    };
    classifying_acceptor(FRONTEND_PLACES, Arc::new(classify))
}

/// Serves the connections of frontends in other processes, and of nodes that fetch blocks or test a new group. The
/// first message of each connection says which of these it is, and for which group.
pub(super) async fn serve_frontends(mut accepted: mpsc::Receiver<Accepted>, registrar: Arc<Registrar>) {
    // Rate-limit the log lines about unknown callers separately, so that they cannot crowd out those about known ones.
    let (of_strangers, of_others) = (Arc::new(LogPace::default()), Arc::new(LogPace::default()));
    while let Some(Accepted { socket, peer, certificates, priority }) = accepted.recv().await {
        let Some(certificate) = certificates.into_iter().next() else { continue };
        let registrar = registrar.clone();
        let pace = Arc::clone(if priority == Priority::Stranger { &of_strangers } else { &of_others });
        spawn(async move {
            let hosts = |group| {
                if priority != Priority::Stranger {
                    registrar.hosting().ask_for(group);
                }
                registrar.hosting().session_hosts()
            };
            let (eviction, binding) = (socket.eviction(), socket.binding());
            let session = async {
                let (greeting, caller) = (Greeting::read(socket).await?, Caller::Tls(certificate));
                match greeting.first.kind {
                    // A trial tests whether a new group can decide. Unlike a session, it is not cancelled when the
                    // listener evicts its connection: it has its own deadline, and may be in the middle of starting a
                    // group.
                    Inquiry::KIND => registrar.serve_trial(greeting, &caller).await,
                    _ => {
                        let serving = sessions::serve_among(hosts, greeting, caller, binding);
                        eviction.run_until_cancelled(serving).await.unwrap_or(Ok(()))
                    }
                }
            };
            match Stage::SessionSocket.follow(session).await {
                Ok(()) => tracing::debug!(%peer, "a frontend session ended"),
                Err(end @ (SessionEnd::Garbage(_) | SessionEnd::Refused(_))) => {
                    if let Some(held_back) = pace.due() {
                        tracing::warn!(%peer, %end, held_back, "a frontend session ended");
                    }
                }
                Err(end) => tracing::debug!(%peer, %end, "a frontend session ended"),
            }
        });
    }
}

/// Binds the Unix socket for `status` and other operators' commands. The default socket is for the node's user alone.
/// If it cannot be bound, the node runs without it, because not every file system supports sockets. The caller must
/// keep the [`ShortPath`] as long as the socket, which may be bound again.
pub(crate) fn bind_status(config: &Config) -> anyhow::Result<Option<(NamedSocket, Option<ShortPath>)>> {
    let (path, note) = (default_socket(config), socket_note(config));
    drop(fs::remove_file(&note));
    if let Some(named) = &config.sockets.status {
        let socket = bind_unix(named, None)?;
        drop(std::path::absolute(named).and_then(|named| private::write(&note, named.as_os_str().as_encoded_bytes())));
        return Ok(Some((socket, None)));
    }
    let short = ShortPath::to(&path);
    let bound = bind_unix(short.path(), Some(private::OWNER_ONLY_MODE)).map(|socket| (socket, Some(short)));
    Ok(bound
        .inspect_err(|error| tracing::warn!("there is no status socket; set BFT.Sockets.Status: {}", describe(error)))
        .ok())
}

/// Binds a Unix socket at `path`. A socket that a dead process has left there is replaced, but one that is in use is
/// not.
pub(crate) fn bind_unix(path: &Path, mode: Option<u32>) -> anyhow::Result<NamedSocket> {
    if let Some(parent) = path.parent() {
        private::create_folder(parent).with_context(|| format!("cannot create {}", parent.display()))?;
    }
    let is_socket = fs::metadata(path).is_ok_and(|found| found.file_type().is_socket());
    if is_socket && std::os::unix::net::UnixStream::connect(path).is_err() {
        fs::remove_file(path).with_context(|| format!("cannot replace the dead socket {}", path.display()))?;
    }
    NamedSocket::bind(path, mode).with_context(|| format!("cannot listen on {}", path.display()))
}
