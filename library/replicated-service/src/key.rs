//! The long-term private key of a member, an administrator or a client.

use std::fmt;
use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;

use aws_lc_rs::encoding::AsBigEndian as _;
use aws_lc_rs::hmac;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use mod_smart::{Signature, Signer};
use replica_host::disk::private;
use replica_host::keys::MemberKey;
use replica_host::net::directory::Contact;
use replica_host::tls::Spki;
use replica_host::tls::identity::TlsIdentity;
use service_protocol::identity::PublicKey;
use service_protocol::membership::Member;
use tokio_rustls::rustls::pki_types::CertificateDer;

use crate::error::Error;

/// A private Ed25519 key, stored in the format that `openssl genpkey -algorithm ed25519` writes. Clones share the key.
///
/// ```
/// # let folder = tempfile::tempdir()?;
/// # let path = folder.path().join("member.key");
/// use replicated_service::SecretKey;
/// let key = SecretKey::generate()?;
/// key.save(&path)?;
/// assert_eq!(SecretKey::load(&path)?.public(), key.public());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct SecretKey(pub(crate) Arc<KeyPair>);

/// The key material behind a [`SecretKey`]. A separate type, so that the traits of `mod-smart` and `replica-host` stay
/// out of the public interface.
pub(crate) struct KeyPair {
    seed: [u8; 32],
    pair: Ed25519KeyPair,
    public: PublicKey,
    /// A self-signed TLS certificate for the key. Peers read nothing from the certificate but the key.
    pub(crate) identity: TlsIdentity,
}

impl SecretKey {
    /// A new key.
    ///
    /// # Errors
    /// The system gives no randomness.
    pub fn generate() -> Result<Self, Error> {
        Self::from_seed(random()?).map_err(Error::config)
    }

    /// Reads a key in PEM or DER.
    ///
    /// # Errors
    /// The file cannot be read, or holds no Ed25519 key.
    pub fn load(path: impl AsRef<Path>) -> Result<Self, Error> {
        let path = path.as_ref();
        let der = replica_host::files::read_private_key(path).map_err(Error::config)?;
        let parse = || {
            let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(der.secret_der())?;
            Self::from_seed(pair.seed()?.as_be_bytes()?.as_ref().try_into()?)
        };
        parse().map_err(|_| {
            Error::config(format_args!(
                "{}: no Ed25519 key; `openssl genpkey -algorithm ed25519` makes one",
                path.display()
            ))
        })
    }

    /// Writes the key to a new file that only its owner can read.
    ///
    /// # Errors
    /// The file exists, or cannot be written.
    pub fn save(&self, path: impl AsRef<Path>) -> Result<(), Error> {
        let path = path.as_ref();
        let write = || {
            let mut file = private::create_secret(path)?;
            let written = file.write_all(pem_of(&self.0.seed).as_bytes()).and_then(|()| file.sync_all());
            // Remove a partly written file, or the next attempt would fail because the file exists.
            written.inspect_err(|_| drop(std::fs::remove_file(path)))
        };
        write().map_err(|cause| Error::config(format_args!("cannot write the key {}: {cause}", path.display())))
    }

    /// The public key, by which memberships name the key's owner.
    #[must_use]
    pub fn public(&self) -> PublicKey {
        self.0.public
    }

    fn from_seed(seed: [u8; 32]) -> anyhow::Result<Self> {
        let (pair, pem) = (Ed25519KeyPair::from_seed_unchecked(&seed)?, pem_of(&seed));
        let public = PublicKey(pair.public_key().as_ref().try_into()?);
        let certificate = rcgen::CertificateParams::default().self_signed(&rcgen::KeyPair::from_pem(&pem)?)?;
        let identity = TlsIdentity::from_pem(certificate.pem().as_bytes(), pem.as_bytes())?;
        Ok(Self(Arc::new(KeyPair { seed, pair, public, identity })))
    }
}

impl fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SecretKey(of {})", self.public())
    }
}

impl Signer for KeyPair {
    fn sign(&self, message: &[u8]) -> Signature {
        let mut signature = Signature([0; 64]);
        signature.0.copy_from_slice(self.pair.sign(message).as_ref());
        signature
    }
}

impl MemberKey for KeyPair {
    fn sign(&self, message: &[u8]) -> Vec<u8> {
        Signer::sign(self, message).0.to_vec()
    }

    fn derive_secret(&self, label: &[u8]) -> [u8; 32] {
        let mut secret = [0; 32];
        secret.copy_from_slice(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.seed), label).as_ref());
        secret
    }
}

/// Makes AWS-LC verify every signature in this process from now on. The switch cannot be undone.
///
/// By default, the signatures of busy clients are verified with precomputed tables, which are faster and not audited.
/// The signatures of members never are. Call this function before the first node starts.
pub fn switch_signature_tables_off() {
    replica_host::keys::switch_tables_off();
}

/// The address at which a member is dialled, and the TLS keys by which it is recognised.
pub(crate) fn contact(member: &Member) -> Contact {
    let key = Spki::from_der([&SPKI_PREFIX[..], &member.key.0].concat().into());
    Contact { address: member.address.clone(), server_key: key.clone(), client_key: key }
}

/// The key that identifies the holder of a TLS certificate, both raw and as SPKI. `None` unless it is an Ed25519 key.
///
/// The result must be the key by which the listener counts connections. Anybody can sign a delegation to another's TLS
/// key. If the two keys differed, one holder could appear under many owners and take all connection slots.
pub(crate) fn holder_of(certificate: &CertificateDer<'_>) -> Option<(PublicKey, Spki)> {
    let spki = Spki::of_owner(certificate).ok()?;
    let key = PublicKey(spki.der().strip_prefix(&SPKI_PREFIX)?.try_into().ok()?);
    Some((key, spki))
}

pub(crate) fn random() -> Result<[u8; 32], Error> {
    let mut bytes = [0; 32];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| Error::config("the system gives no randomness"))?;
    Ok(bytes)
}

fn pem_of(seed: &[u8; 32]) -> String {
    let config = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    pem::encode_config(&pem::Pem::new("PRIVATE KEY", [&PKCS8_PREFIX[..], seed].concat()), config)
}

/// The DER prefix of an Ed25519 public key in SPKI form (RFC 8410).
const SPKI_PREFIX: [u8; 12] = [0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00];
const PKCS8_PREFIX: [u8; 16] =
    [0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20];
