//! Verifies client certificates for a listener that requires them.
//!
//! It accepts chains to an authority that the operator or the [`TrustSource`] names, and the source's pinned keys. In
//! Fabric, for example, these are the TLS roots and intermediates of every organization of every channel, and the
//! consenters' keys (docs/fabric-contract.md#transport). Each handshake checks whether the source has changed, so an
//! added or removed authority takes effect with the next one. Open connections are not affected; the application
//! decides what they may do.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, RootCertStore};
use rustls_pki_types::{CertificateDer, UnixTime};

use crate::tls::{Spki, TlsError, presented, provider};

/// Which client certificates are good when the operator demands one.
#[derive(Debug)]
pub struct TrustedClients {
    current: ArcSwap<Trusted>,
    source: Option<Source>,
    /// A certificate that was valid this long ago is accepted.
    time_shift: Duration,
}

/// Configurations that change while the listener runs, and name what it trusts.
pub trait TrustSource: std::fmt::Debug + Send + Sync + 'static {
    /// Changes whenever [`Self::trust`] may. Called at every handshake.
    fn revision(&self) -> u64;

    /// What the configurations name now.
    fn trust(&self) -> Trust;
}

/// What a [`TrustSource`] names.
#[derive(Debug, Default)]
pub struct Trust {
    /// Certificate authorities in DER, each after the name of its origin for the log.
    pub authorities: Vec<(String, Bytes)>,
    /// Keys that are trusted whatever their certificates say.
    pub pins: BTreeSet<Spki>,
}

/// What is trusted at one revision of the source.
#[derive(Debug)]
struct Trusted {
    revision: u64,
    chains: Option<Arc<dyn ClientCertVerifier>>,
    pins: BTreeSet<Spki>,
}

#[derive(Debug)]
struct Source {
    configurations: Box<dyn TrustSource>,
    /// Those that the operator names.
    authorities: Vec<CertificateDer<'static>>,
    /// Held while the trusted set is rebuilt.
    change: Mutex<()>,
}

impl TrustedClients {
    /// Trusts certificates that chain to one of `authorities`, and those whose key is one of `pins`, whatever happens.
    ///
    /// # Errors
    /// An authority that does not parse.
    pub fn new(authorities: &[CertificateDer<'static>], pins: Vec<Spki>) -> Result<Self, TlsError> {
        let trusted = Trusted::new(0, roots(authorities)?, pins.into_iter().collect())?;
        Ok(Self { current: ArcSwap::from_pointee(trusted), source: None, time_shift: Duration::ZERO })
    }

    /// Trusts certificates that chain to one of `authorities`, and whatever `source` names at the time.
    ///
    /// # Errors
    /// An authority of the operator does not parse. One of the source that does not parse is logged and skipped.
    pub fn following(source: impl TrustSource, authorities: Vec<CertificateDer<'static>>) -> Result<Self, TlsError> {
        roots(&authorities)?;
        let source = Source { configurations: Box::new(source), authorities, change: Mutex::new(()) };
        let trusted = source.trusted()?;
        Ok(Self { current: ArcSwap::from_pointee(trusted), source: Some(source), time_shift: Duration::ZERO })
    }

    /// Also accepts certificates that were valid this long ago, so that clients with expired ones can still connect to
    /// have them replaced (as with Fabric's `TLSHandshakeTimeShift`). Certificates that are valid now stay accepted.
    #[must_use]
    pub const fn looking_back(mut self, time_shift: Duration) -> Self {
        self.time_shift = time_shift;
        self
    }

    /// Verifies a certificate that was presented with these intermediates.
    pub(crate) fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let trusted = self.current();
        if trusted.pins.contains(&presented(end_entity)?) {
            return Ok(ClientCertVerified::assertion());
        }
        match &trusted.chains {
            Some(chains) => chains.verify_client_cert(end_entity, intermediates, now).or_else(|error| {
                let before = Duration::from_secs(now.as_secs()).saturating_sub(self.time_shift);
                let is_shifted = !self.time_shift.is_zero();
                let again = || chains.verify_client_cert(end_entity, intermediates, UnixTime::since_unix_epoch(before));
                if is_shifted { again() } else { Err(error) }
            }),
            None => Err(CertificateError::UnknownIssuer.into()),
        }
    }

    fn current(&self) -> Arc<Trusted> {
        let trusted = self.current.load_full();
        let Some(source) = &self.source else { return trusted };
        if trusted.revision == source.configurations.revision() {
            return trusted;
        }
        let _change = source.change.lock().unwrap_or_else(PoisonError::into_inner);
        let trusted = self.current.load_full();
        if trusted.revision == source.configurations.revision() {
            return trusted;
        }
        match source.trusted() {
            Ok(next) => {
                let next = Arc::new(next);
                self.current.store(Arc::clone(&next));
                next
            }
            Err(error) => {
                // Nothing that was checked before can fail now.
                tracing::error!("the certificate authorities of clients stay as they were: {error}");
                trusted
            }
        }
    }
}

impl Source {
    fn trusted(&self) -> Result<Trusted, TlsError> {
        // Read first: a change that comes meanwhile is looked at with the next handshake.
        let revision = self.configurations.revision();
        let mut roots = roots(&self.authorities)?;
        let Trust { authorities, pins } = self.configurations.trust();
        let mut seen = BTreeSet::new();
        for (origin, authority) in authorities.into_iter().filter(|(_, authority)| seen.insert(authority.clone())) {
            if let Err(error) = roots.add(CertificateDer::from(authority.to_vec())) {
                tracing::warn!("{origin}: unusable TLS authority of an organization: {error}");
            }
        }
        tracing::debug!("clients are trusted by {} certificate authorities and {} keys", roots.len(), pins.len());
        Trusted::new(revision, roots, pins)
    }
}

impl Trusted {
    fn new(revision: u64, roots: RootCertStore, pins: BTreeSet<Spki>) -> Result<Self, TlsError> {
        let chains = if roots.is_empty() {
            None
        } else {
            let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider());
            Some(builder.build().map_err(|error| TlsError::Authority(error.to_string()))?)
        };
        Ok(Self { revision, chains, pins })
    }
}

fn roots(authorities: &[CertificateDer<'static>]) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for authority in authorities {
        roots.add(authority.clone()).map_err(|error| TlsError::Authority(error.to_string()))?;
    }
    Ok(roots)
}
