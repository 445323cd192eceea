//! Verifies client certificates for a listener that requires them.
//!
//! The listener accepts chains to an authority that the operator or the [`TrustSource`] names, and the source's pinned
//! keys. In Fabric, for example, these are the TLS roots and intermediates of every organization of every channel, and
//! the consenters' keys (fabric-channel/CONTRACT.md#transport). Each handshake checks whether the source has changed,
//! so an added or removed authority takes effect with the next one. Open connections are not affected; the application
//! decides what they may do.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, RootCertStore};
use rustls_pki_types::{CertificateDer, UnixTime};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use crate::log::pace::LogPace;
use crate::log::printable::in_one_line;
use crate::tls::delegation::presented_owner;
use crate::tls::error::TlsError;
use crate::tls::provider::provider;
use crate::tls::spki::Spki;

/// Decides which TLS client certificates a listener accepts if the operator has turned client authentication on.
#[derive(Debug)]
pub struct TrustedClients {
    current: ArcSwap<Trusted>,
    source: Option<Source>,
    members: Option<Box<dyn MemberKeys>>,
    /// An expired certificate is still accepted if it was valid this long ago.
    time_shift: Duration,
    rules: ChainRules,
    refusals: LogPace,
    /// Text that is appended to the warning about a refused certificate.
    advice: &'static str,
}

/// A function that builds a verifier of certificate chains for the given authorities.
pub type ChainRules = fn(&[CertificateDer<'static>]) -> Arc<dyn ChainVerifier>;

/// Verifies that a client's certificate leads to one of some authorities.
pub trait ChainVerifier: std::fmt::Debug + Send + Sync {
    /// Verifies a certificate that was presented with these intermediates.
    fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), rustls::Error>;
}

/// The application's configurations, such as those of Fabric's channels, which name the authorities and keys that a
/// listener trusts and may change while it runs.
pub trait TrustSource: std::fmt::Debug + Send + Sync + 'static {
    /// A number that changes whenever the result of [`Self::trust`] may. Called at every handshake.
    fn revision(&self) -> u64;

    /// The authorities and keys that the configurations name at present.
    fn trust(&self) -> Trust;
}

/// Recognises the keys of the members of running groups. A group may still run when no configuration names its members
/// any more.
pub trait MemberKeys: std::fmt::Debug + Send + Sync + 'static {
    /// Whether `key` is a member's TLS client key or long-term key.
    fn has_member(&self, key: &Spki) -> bool;
}

/// The certificate authorities and single keys that a [`TrustSource`] trusts.
#[derive(Debug, Default)]
pub struct Trust {
    /// Certificate authorities in DER, each after the name of its origin for the log.
    pub authorities: Vec<(String, Bytes)>,
    /// Keys that are trusted whatever their certificates say.
    pub pins: BTreeSet<Spki>,
}

/// The authorities and keys that are trusted at one revision of the [`TrustSource`].
#[derive(Debug)]
struct Trusted {
    revision: u64,
    authorities: Vec<CertificateDer<'static>>,
    /// The verifier of chains. Made at the first handshake, by when the `ChainRules` are known.
    chains: OnceLock<Arc<dyn ChainVerifier>>,
    pins: BTreeSet<Spki>,
}

#[derive(Debug)]
struct Source {
    configurations: Box<dyn TrustSource>,
    /// The authorities that the operator names.
    authorities: Vec<CertificateDer<'static>>,
    /// Held while the trusted set is rebuilt.
    change: Mutex<()>,
}

impl TrustedClients {
    /// Trusts certificates that chain to one of `authorities`, and those whose key is one of `pins`. Neither set ever
    /// changes.
    ///
    /// # Errors
    /// An authority that does not parse.
    pub fn new(authorities: &[CertificateDer<'static>], pins: Vec<Spki>) -> Result<Self, TlsError> {
        check(authorities)?;
        Ok(Self::of(Trusted::new(0, authorities.to_vec(), pins.into_iter().collect()), None))
    }

    /// Trusts certificates that chain to one of `authorities`, and whatever `source` names at the time.
    ///
    /// # Errors
    /// An authority of the operator does not parse. One of the source that does not parse is logged and skipped.
    pub fn following(source: impl TrustSource, authorities: Vec<CertificateDer<'static>>) -> Result<Self, TlsError> {
        check(&authorities)?;
        let source = Source { configurations: Box::new(source), authorities, change: Mutex::new(()) };
        Ok(Self::of(source.trusted(), Some(source)))
    }

    fn of(trusted: Trusted, source: Option<Source>) -> Self {
        let current = ArcSwap::from_pointee(trusted);
        Self {
            current,
            source,
            members: None,
            time_shift: Duration::ZERO,
            rules: WebPki::of,
            refusals: LogPace::default(),
            advice: "",
        }
    }

    /// Appends `advice` to the warning about a refused certificate.
    #[must_use]
    pub const fn advising(mut self, advice: &'static str) -> Self {
        self.advice = advice;
        self
    }

    /// Lets the members of running groups pass the TLS handshake too, because the verifier cannot tell their protocols
    /// from those of clients. The server for clients must therefore check each connection with [`Self::is_client`].
    #[must_use]
    pub fn admitting(mut self, members: impl MemberKeys) -> Self {
        self.members = Some(Box::new(members));
        self
    }

    /// Is the chain of an accepted connection trusted as a client's, and not merely as that of a member from
    /// [`Self::admitting`]?
    #[must_use]
    pub fn is_client(&self, chain: &[CertificateDer<'_>]) -> bool {
        let Some((own, others)) = chain.split_first() else { return false };
        self.verify_client(own, others, UnixTime::now()).inspect_err(|error| self.log_refusal(own, error)).is_ok()
    }

    /// Verifies chains by the application's rules instead of those of the Web PKI.
    #[must_use]
    pub fn verifying_with(mut self, rules: ChainRules) -> Self {
        self.rules = rules;
        self
    }

    /// Also accepts certificates that were valid this long ago, so that clients with expired ones can still connect to
    /// have them replaced (as with Fabric's `TLSHandshakeTimeShift`). Certificates that are valid now stay accepted.
    #[must_use]
    pub const fn with_time_shift(mut self, time_shift: Duration) -> Self {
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
        let Err(error) = self.verify_client(end_entity, intermediates, now) else {
            return Ok(ClientCertVerified::assertion());
        };
        // Check for a member's key only after the certificate has failed as a client's, because that check searches all
        // groups.
        if let Some(members) = &self.members
            && members.has_member(&presented_owner(end_entity)?)
        {
            return Ok(ClientCertVerified::assertion());
        }
        self.log_refusal(end_entity, &error);
        Err(error)
    }

    fn verify_client(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), rustls::Error> {
        let trusted = self.current();
        if trusted.pins.contains(&presented_owner(end_entity)?) {
            return Ok(());
        }
        let chains = trusted.chains.get_or_init(|| (self.rules)(&trusted.authorities));
        chains.verify(end_entity, intermediates, now).or_else(|error| {
            let before = Duration::from_secs(now.as_secs()).saturating_sub(self.time_shift);
            let again = || chains.verify(end_entity, intermediates, UnixTime::since_unix_epoch(before));
            if self.time_shift.is_zero() { Err(error) } else { again() }
        })
    }

    /// Logs why a certificate was refused. The client learns no more than an alert, so the operator needs this line.
    fn log_refusal(&self, certificate: &CertificateDer<'_>, error: &rustls::Error) {
        let Some(held_back) = self.refusals.due() else { return };
        let names = X509Certificate::from_der(certificate).map(|(_, parsed)| {
            [parsed.subject(), parsed.issuer()]
                .map(|name| in_one_line(name.to_string().into()).chars().take(NAME_CHARS_MAX).collect())
        });
        let [subject, issuer]: [String; 2] = names.unwrap_or_default();
        tracing::warn!(
            subject,
            issuer,
            held_back,
            "the TLS certificate of a client is refused: {error}{}",
            self.advice
        );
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
        let next = Arc::new(source.trusted());
        self.current.store(Arc::clone(&next));
        next
    }
}

impl Source {
    fn trusted(&self) -> Trusted {
        // Read the source's revision before its authorities and keys, so that a change in between is noticed at the
        // next handshake.
        let revision = self.configurations.revision();
        let mut roots = self.authorities.clone();
        let Trust { authorities, pins } = self.configurations.trust();
        let mut seen = BTreeSet::new();
        for (origin, authority) in authorities.into_iter().filter(|(_, authority)| seen.insert(authority.clone())) {
            let authority = CertificateDer::from(authority.to_vec());
            match Spki::of_certificate(&authority) {
                Ok(_) => roots.push(authority),
                Err(error) => tracing::warn!("{origin}: unusable TLS authority of an organization: {error}"),
            }
        }
        tracing::debug!("clients are trusted by {} certificate authorities and {} keys", roots.len(), pins.len());
        Trusted::new(revision, roots, pins)
    }
}

impl Trusted {
    const fn new(revision: u64, authorities: Vec<CertificateDer<'static>>, pins: BTreeSet<Spki>) -> Self {
        Self { revision, authorities, chains: OnceLock::new(), pins }
    }
}

/// Verifies certificate chains by rustls's rules for the Web PKI. Holds `None`, and refuses every chain, if there is no
/// usable authority.
#[derive(Debug)]
struct WebPki(Option<Arc<dyn ClientCertVerifier>>);

impl WebPki {
    fn of(authorities: &[CertificateDer<'static>]) -> Arc<dyn ChainVerifier> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(authorities.iter().cloned());
        Arc::new(Self(WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider()).build().ok()))
    }
}

impl ChainVerifier for WebPki {
    fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), rustls::Error> {
        let verifier = self.0.as_ref().ok_or(CertificateError::UnknownIssuer)?;
        verifier.verify_client_cert(end_entity, intermediates, now).map(drop)
    }
}

fn check(authorities: &[CertificateDer<'static>]) -> Result<(), TlsError> {
    let parses = |authority| Spki::of_certificate(authority).map(drop);
    authorities.iter().try_for_each(parses).map_err(|error| TlsError::Authority(error.to_string()))
}

/// The most characters that are logged of a certificate's subject or issuer, which anybody can choose.
const NAME_CHARS_MAX: usize = 256;
