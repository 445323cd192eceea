//! Loads the certificate chain and the private key that a TLS endpoint presents.
//!
//! An error names the file and what is wrong with it: these are the mistakes an operator makes.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};

use rustls::SignatureScheme;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::{CertifiedKey, SigningKey};
use rustls_pki_types::CertificateDer;

use crate::files::credentials;
use crate::tls::delegation::{self, ALPN_DELEGATE, DelegationError};
use crate::tls::error::TlsError;
use crate::tls::spki::Spki;

/// A certificate chain and the private key of its first certificate. Cloning is cheap.
#[derive(Clone)]
pub struct TlsIdentity {
    certified: Arc<CertifiedKey>,
    delegate: Option<Arc<Delegate>>,
    /// The files and the latest renewal, if the identity was read from files.
    renewable: Option<Arc<Renewable>>,
}

/// The part of an identity that all its clones share, so that a renewal reaches them all.
struct Renewable {
    certificate: PathBuf,
    key: PathBuf,
    current: RwLock<Arc<CertifiedKey>>,
}

/// A generated TLS key and certificate that the long-term key `owner` has signed for, so that peers take its holder for
/// `owner`.
pub(crate) struct Delegate {
    pub(crate) identity: TlsIdentity,
    pub(crate) owner: Spki,
}

/// Where something in PEM came from, for error texts.
#[derive(Debug, Clone)]
enum PemSource {
    File(PathBuf),
    Memory(&'static str),
}

impl TlsIdentity {
    /// Reads a chain in any order and a private key (PKCS#8, SEC1 or PKCS#1) from files in PEM or DER.
    ///
    /// # Errors
    /// A file that cannot be read, holds no such thing, or a key that is not the certificate's.
    pub fn load(certificate: &Path, key: &Path) -> Result<Self, TlsError> {
        let (chain_pem, key_pem) = (read(certificate)?, read(key)?);
        let read =
            Self::parse(&chain_pem, &PemSource::File(certificate.into()), &key_pem, &PemSource::File(key.into()))?;
        let renewable =
            Renewable { certificate: certificate.into(), key: key.into(), current: read.certified_key().into() };
        Ok(Self { renewable: Some(Arc::new(renewable)), ..read })
    }

    /// The paths of the certificate and the key, if the identity was read from files.
    #[must_use]
    pub fn files(&self) -> Option<(&Path, &Path)> {
        self.renewable.as_deref().map(|it| (it.certificate.as_path(), it.key.as_path()))
    }

    /// Makes the certificate and key of `next` the [current](Self::current) ones of this identity and its clones.
    /// Listeners present them from their next handshake on. Does nothing unless this identity was read from files.
    pub fn renew(&self, next: &Self) {
        if let Some(renewable) = &self.renewable {
            *renewable.current.write().unwrap_or_else(PoisonError::into_inner) = next.certified_key();
        }
    }

    /// A copy of this identity with the certificate and key of its latest renewal. A renewal never changes an existing
    /// `TlsIdentity`, so whatever was signed for the certificate of one stays valid.
    #[must_use]
    pub fn current(&self) -> Self {
        let Some(renewable) = &self.renewable else { return self.clone() };
        let certified = Arc::clone(&renewable.current.read().unwrap_or_else(PoisonError::into_inner));
        Self { certified, ..self.clone() }
    }

    /// Reads a certificate chain in any order and a private key from bytes in PEM or DER.
    ///
    /// # Errors
    /// The bytes hold no certificate or no key, or the key is not the certificate's.
    pub fn from_pem(chain: &[u8], key: &[u8]) -> Result<Self, TlsError> {
        Self::parse(chain, &PemSource::Memory("certificate"), key, &PemSource::Memory("private key"))
    }

    fn parse(chain: &[u8], chain_origin: &PemSource, key: &[u8], key_origin: &PemSource) -> Result<Self, TlsError> {
        let mut chain = certificates_in(chain, chain_origin)?;
        let keys = credentials::private_keys(key).map_err(|error| key_origin.wrong(error.to_string()))?;
        let usable: Vec<_> = keys.iter().filter_map(|key| any_supported_type(key).ok()).collect();
        if usable.is_empty() {
            return Err(key_origin.wrong(UNSUPPORTED_KEY.to_owned()));
        }
        let with_key = |(at, certificate)| {
            let spki = Spki::of_certificate(certificate).ok()?;
            let is_its = |key: &&Arc<dyn SigningKey>| key.public_key().is_some_and(|it| it[..] == spki.der()[..]);
            Some((at, Arc::clone(usable.iter().find(is_its)?)))
        };
        let (leaf, key) = chain.iter().enumerate().find_map(with_key).ok_or_else(|| {
            key_origin.wrong(format!("the private key does not belong to the certificate in {chain_origin}"))
        })?;
        // Move the key's certificate to the front. Peers take the rest of the chain in any order.
        chain[..=leaf].rotate_right(1);
        Ok(Self { certified: Arc::new(CertifiedKey::new(chain, key)), delegate: None, renewable: None })
    }

    /// A copy of this identity with a new delegate: a generated TLS key that the long-term key `owner` vouches for,
    /// with a signature from `sign`. Other members accept the delegate where their configurations name another TLS key.
    ///
    /// # Errors
    /// `sign` fails, or its signature is not one of `owner`.
    pub fn acting_for<E: Error + Send + Sync + 'static>(
        &self,
        owner: Spki,
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<Self, DelegationError> {
        let (certificate, key) = delegation::delegate(&owner, sign)?;
        let identity = Self::from_pem(&certificate, &key.serialize_der())?;
        Ok(Self { delegate: Some(Arc::new(Delegate { identity, owner })), ..self.clone() })
    }

    /// This identity with the delegate of `other`: the generated TLS key that acts for the member's long-term key.
    #[must_use]
    pub fn with_delegate_of(self, other: &Self) -> Self {
        Self { delegate: other.delegate.clone(), ..self }
    }

    /// The generated TLS key and certificate that act for the member's long-term key (the delegate), if this identity
    /// has them.
    #[must_use]
    pub fn delegated(&self) -> Option<&Self> {
        self.delegate().map(|delegate| &delegate.identity)
    }

    pub(crate) fn delegate(&self) -> Option<&Delegate> {
        self.delegate.as_deref()
    }

    /// The certificates, leaf first.
    #[must_use]
    pub fn chain(&self) -> &[CertificateDer<'static>] {
        &self.certified.cert
    }

    /// The first certificate of the chain.
    #[must_use]
    pub fn certificate(&self) -> &CertificateDer<'static> {
        &self.certified.cert[0]
    }

    /// The public key of the first certificate.
    ///
    /// # Errors
    /// The certificate does not parse.
    pub fn spki(&self) -> Result<Spki, TlsError> {
        Spki::of_certificate(self.certificate())
    }

    /// Signs a message with the private key: ECDSA with the hash that fits the curve, Ed25519, or RSA-PSS with
    /// SHA-256.
    ///
    /// # Errors
    /// The key is of another kind.
    pub fn sign(&self, message: &[u8]) -> Result<Vec<u8>, TlsError> {
        let signer = self.certified.key.choose_scheme(&SIGNATURE_SCHEMES).ok_or(TlsError::KeyKind)?;
        Ok(signer.sign(message)?)
    }

    pub(crate) fn certified_key(&self) -> Arc<CertifiedKey> {
        self.certified.clone()
    }

    pub(crate) fn signing_key(&self) -> &Arc<dyn SigningKey> {
        &self.certified.key
    }
}

impl std::fmt::Debug for TlsIdentity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "TlsIdentity({:?})", self.signing_key().algorithm())
    }
}

/// Chooses the certificate that a listener presents: its latest renewed one, or its delegated one if the client asks
/// for that by ALPN.
#[derive(Debug)]
pub(super) struct Resolver(pub(super) TlsIdentity);

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let is_asked = hello.alpn().is_some_and(|mut offered| offered.any(|protocol| protocol == ALPN_DELEGATE));
        Some(self.0.delegated().filter(|_| is_asked).unwrap_or(&self.0).current().certified)
    }
}

impl PemSource {
    fn wrong(&self, reason: String) -> TlsError {
        TlsError::Material { origin: self.to_string(), reason }
    }
}

impl std::fmt::Display for PemSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::File(path) => write!(f, "{}", path.display()),
            Self::Memory(what) => write!(f, "the given {what}"),
        }
    }
}

/// Reads every certificate of a file.
///
/// # Errors
/// The file cannot be read, or holds no certificate.
pub fn load_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    certificates_in(&read(path)?, &PemSource::File(path.into()))
}

/// Reads every certificate in the bytes of a file.
///
/// # Errors
/// The bytes hold no certificate, or a damaged one.
pub fn parse_certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    certificates_in(pem, &PemSource::Memory("certificate"))
}

fn certificates_in(pem: &[u8], origin: &PemSource) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let certificates = credentials::certificates(pem).map_err(|error| origin.wrong(error.to_string()))?;
    for certificate in &certificates {
        Spki::of_certificate(certificate).map_err(|e| origin.wrong(e.to_string()))?;
    }
    Ok(certificates)
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    crate::files::read(path).map_err(|error| TlsError::Unreadable { path: error.path, source: error.cause.into() })
}

const SIGNATURE_SCHEMES: [SignatureScheme; 5] = [
    SignatureScheme::ECDSA_NISTP256_SHA256,
    SignatureScheme::ECDSA_NISTP384_SHA384,
    SignatureScheme::ECDSA_NISTP521_SHA512,
    SignatureScheme::ED25519,
    SignatureScheme::RSA_PSS_SHA256,
];

const UNSUPPORTED_KEY: &str =
    "the private key is not ECDSA on P-256, P-384 or P-521, nor Ed25519, nor RSA of 2048 to 8192 bits";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use rustls_pki_types::pem::PemObject as _;

    use super::*;

    fn pem_pair() -> (String, String) {
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let certificate = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap().self_signed(&key).unwrap();
        (certificate.pem(), key.serialize_pem())
    }

    #[test]
    fn a_pair_that_belongs_together_loads() {
        let (certificate, key) = pem_pair();
        let identity = TlsIdentity::from_pem(certificate.as_bytes(), key.as_bytes()).unwrap();
        assert_eq!(identity.chain().len(), 1);
        assert!(!identity.sign(b"message").unwrap().is_empty());
    }

    #[test]
    fn the_certificate_of_the_key_comes_first_wherever_it_is_in_the_file() {
        let ((certificate, key), (other, other_key)) = (pem_pair(), pem_pair());
        let expected = parse_certificates(format!("{certificate}{other}").as_bytes()).unwrap();
        let all = format!("\u{feff}subject=other\n{other}{key}{certificate}").replace('\n', "\r\n");
        let wide: Vec<u8> = all.encode_utf16().flat_map(u16::to_be_bytes).collect();
        let der = ([&expected[1][..], &expected[0]].concat(), pem::parse(&key).unwrap().into_contents());
        for (chain, key) in [(all.as_bytes(), all.as_bytes()), (&wide, &wide), (&der.0, &der.1)] {
            assert_eq!(TlsIdentity::from_pem(chain, key).unwrap().chain(), expected);
        }
        TlsIdentity::from_pem(certificate.as_bytes(), (other_key + &key).as_bytes()).unwrap();
    }

    #[test]
    fn a_sec1_key_loads_too() {
        let (certificate, key) = pem_pair();
        let pkcs8 = p256_sec1_of(&key);
        assert!(pkcs8.contains("EC PRIVATE KEY"));
        TlsIdentity::from_pem(certificate.as_bytes(), pkcs8.as_bytes()).unwrap();
    }

    /// Takes the SEC1 structure out of the PKCS#8 one: the last OCTET STRING of the latter.
    fn p256_sec1_of(pkcs8_pem: &str) -> String {
        let pkcs8 = rustls_pki_types::PrivatePkcs8KeyDer::from_pem_slice(pkcs8_pem.as_bytes()).unwrap();
        let der = pkcs8.secret_pkcs8_der();
        let at = der.windows(3).position(|w| w == [2, 1, 1]).unwrap() - 2;
        pem::encode(&pem::Pem::new("EC PRIVATE KEY", &der[at..]))
    }

    #[test]
    fn mistakes_are_named_with_their_file() {
        let dir = tempfile::tempdir().unwrap();
        let (certificate, key) = pem_pair();
        let (cert_path, key_path) = (dir.path().join("server.crt"), dir.path().join("server.key"));
        let error = |cert: &str, key: &str| {
            std::fs::write(&cert_path, cert).unwrap();
            std::fs::write(&key_path, key).unwrap();
            TlsIdentity::load(&cert_path, &key_path).unwrap_err().to_string()
        };
        assert!(error(&key, &key).contains("server.crt: no certificate in PEM or DER"));
        assert!(error(&certificate, &certificate).contains("server.key: no private key in PEM or DER"));
        assert!(error(&certificate, &pem_pair().1).contains("does not belong to the certificate in"));
        assert!(error(&certificate[..certificate.len() - 60], &key).contains("server.crt: the PEM block"));
        assert!(error(&certificate, &key.replace("PRIVATE", "ENCRYPTED PRIVATE")).contains("key is encrypted"));
        let missing = TlsIdentity::load(&dir.path().join("none.crt"), &key_path).unwrap_err().to_string();
        assert!(missing.contains("none.crt"), "{missing}");
    }
}
