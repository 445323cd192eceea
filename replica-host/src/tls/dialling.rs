//! Finds a server among the addresses of its name.
//!
//! A stale record may lead to another server, so an address counts only when its handshake has succeeded.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::sync::CancellationToken;

use super::error::{TlsError, classify_io_error};
use super::limits::HANDSHAKE_TIMEOUT;
use crate::sockets::resolver::resolve;
use crate::sockets::tcp;

/// Connects to the first address of `host:port` that completes the handshake, within [`HANDSHAKE_TIMEOUT`].
///
/// # Errors
/// The address is invalid, the server does not answer, or it fails authentication.
pub async fn dial(address: &str, config: Arc<ClientConfig>) -> Result<TlsStream<TcpStream>, TlsError> {
    dial_via(address, address, config).await
}

/// Connects to `dialled` within [`HANDSHAKE_TIMEOUT`], but uses the server name of `address` in the handshake.
pub async fn dial_via(
    address: &str,
    dialled: &str,
    config: Arc<ClientConfig>,
) -> Result<TlsStream<TcpStream>, TlsError> {
    let name = server_name(address)?;
    let deadline = Instant::now() + HANDSHAKE_TIMEOUT;
    let addresses = timeout_at(deadline, resolve(dialled)).await.map_err(|_| TlsError::TimedOut)??;
    Dialling::new(name, config).first_among(addresses, deadline).await
}

/// The name a certificate must be valid for when `host:port` is dialled.
pub(super) fn server_name(address: &str) -> Result<ServerName<'static>, TlsError> {
    let wrong = || TlsError::Address(address.to_owned());
    let (host, port) = address.rsplit_once(':').ok_or_else(wrong)?;
    port.parse::<u16>().map_err(|_| wrong())?;
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    // Go dials a host name whose last label is a number, but rustls refuses it as a server name. Send no name for such
    // a host: a server with a pinned key needs none.
    let unnamed = |_| ServerName::try_from(format!("{host}.x")).map(|_| std::net::Ipv4Addr::UNSPECIFIED.into());
    ServerName::try_from(host.to_owned()).or_else(unnamed).map_err(|_| wrong())
}

/// One attempt to reach a TLS server, which tries each IP address of the server's name.
pub(super) struct Dialling {
    name: ServerName<'static>,
    connector: TlsConnector,
    /// The handshake error to report: a wrong key if there was one, or else the first error.
    failure: Mutex<Option<TlsError>>,
    has_failure: CancellationToken,
    /// How long the server's other addresses still get to answer once the handshake at one address has failed.
    pub(super) silence_max: Duration,
}

impl Dialling {
    pub(super) fn new(name: ServerName<'static>, config: Arc<ClientConfig>) -> Self {
        Self {
            name,
            connector: config.into(),
            failure: Mutex::new(None),
            has_failure: CancellationToken::new(),
            silence_max: SILENCE_AFTER_FAILURE_MAX,
        }
    }

    /// Returns the first connection whose server passes authentication. If none does, a handshake's error is preferred
    /// to that of a dead address.
    pub(super) async fn first_among(
        self,
        addresses: Vec<SocketAddr>,
        deadline: Instant,
    ) -> Result<TlsStream<TcpStream>, TlsError> {
        let attempts = addresses.into_iter().map(|address| self.attempt(address));
        let error = match timeout_at(deadline, tcp::first_to_answer(attempts)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => TlsError::Io(error),
            Err(_) => TlsError::TimedOut,
        };
        Err(self.failure.into_inner().unwrap_or_else(PoisonError::into_inner).unwrap_or(error))
    }

    async fn attempt(&self, address: SocketAddr) -> io::Result<TlsStream<TcpStream>> {
        let given_up = async {
            self.has_failure.cancelled().await;
            sleep(self.silence_max).await;
        };
        tokio::select! {
            biased;
            stream = self.connect(address) => stream,
            () = given_up => Err(io::ErrorKind::TimedOut.into()),
        }
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<TlsStream<TcpStream>> {
        let stream = tcp::prepared(TcpStream::connect(address).await?);
        self.connector.connect(self.name.clone(), stream).await.map_err(|error| {
            let kind = error.kind();
            self.note(classify_io_error(error));
            io::Error::from(kind)
        })
    }

    /// Records a handshake error for the final report. An error about a wrong server key replaces any other, because
    /// only on that error does the caller dial again and ask for the server's delegated key.
    fn note(&self, error: TlsError) {
        self.has_failure.cancel();
        let mut failure = self.failure.lock().unwrap_or_else(PoisonError::into_inner);
        if failure.is_none() || error.is_other_key() {
            *failure = Some(error);
        }
    }
}

/// How long a server's other addresses still get to answer once a handshake has failed. It is short, so that the caller
/// has time to dial again and ask for the server's delegated key.
const SILENCE_AFTER_FAILURE_MAX: Duration = Duration::from_secs(1);
