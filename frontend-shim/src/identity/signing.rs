//! Private keys that sign as Fabric signs (fabric-channel/CONTRACT.md#signing).
//!
//! ECDSA signs the SHA-256 digest on every curve, whatever Fabric's security level is, in DER and with the smaller of
//! the two `s` values. Ed25519 signs the message. An RSA key never belongs to an MSP identity. It can only be the TLS
//! key by which a channel of type etcdraft names a consenter, and it signs only that consenter's own statements.
//!
//! A node signs its blocks with such a key, and admission signs the CONFIG envelopes of configuration updates.

mod file_key;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aws_lc_rs::signature::EcdsaKeyPair;
use bytes::Bytes;
use fabric_channel::Certificate;
use fabric_channel::config_transaction::{EnvelopeSigner, SignError};
use replica_host::files::credentials;
use replica_host::files::credentials::CredentialError;
use replica_host::keys::MemberKey;
use tokio::sync::watch;

use self::file_key::FileKey;
use crate::identity::token::{Secret, SecretSource, TokenError, TokenKey};

/// A private key, read from a file or held by a PKCS#11 token.
pub struct SigningKey {
    private: Private,
    spki_der: Vec<u8>,
    msp_dir: Option<PathBuf>,
}

enum Private {
    File(FileKey),
    /// A key in a token, and the same key from a file if that file still exists.
    Token(TokenKey, Option<FileKey>),
}

/// Why something is not a [`SigningKey`].
#[derive(Debug, thiserror::Error)]
pub enum SigningKeyError {
    /// The file cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Unreadable { path: PathBuf, source: std::io::Error },
    /// The input holds no private key.
    #[error("no private key in PEM or DER")]
    NotPem,
    /// The private key is of an unsupported kind.
    #[error("the private key is not ECDSA on P-256, P-384 or P-521, nor Ed25519, nor RSA of 2048 to 8192 bits")]
    Kind,
    /// A private key that is damaged or needs a password.
    #[error(transparent)]
    Unusable(CredentialError),
}

impl SigningKey {
    /// Reads the first private key of a file.
    pub fn load(path: &Path) -> Result<Self, SigningKeyError> {
        Self::from_pem(&read(path)?)
    }

    /// Reads the private key with this `SubjectPublicKeyInfo` from a file that may hold several.
    ///
    /// # Errors
    /// The file cannot be read, or does not hold that key.
    pub fn load_matching(path: &Path, spki_der: &[u8]) -> Result<Self, SigningKeyError> {
        let mut keys = Self::all_in(&read(path)?)?.into_iter();
        keys.find(|key| key.spki_der == spki_der).ok_or(SigningKeyError::Kind)
    }

    /// Reads the first private key in the bytes of a file: PKCS#8, SEC 1 or PKCS#1, in PEM or DER.
    ///
    /// # Errors
    /// The bytes hold no private key, or one of a kind that cannot sign here.
    pub fn from_pem(pem: &[u8]) -> Result<Self, SigningKeyError> {
        Ok(Self::all_in(pem)?.swap_remove(0))
    }

    /// The usable keys in the bytes of a file, at least one.
    pub(super) fn all_in(bytes: &[u8]) -> Result<Vec<Self>, SigningKeyError> {
        let found = credentials::private_keys(bytes).map_err(|error| match error {
            CredentialError::Missing { .. } => SigningKeyError::NotPem,
            error => SigningKeyError::Unusable(error),
        })?;
        let usable = found.iter().filter_map(|key| FileKey::parse(key.secret_der()));
        let keys: Vec<Self> =
            usable.map(|(key, spki_der)| Self { private: Private::File(key), spki_der, msp_dir: None }).collect();
        if keys.is_empty() { Err(SigningKeyError::Kind) } else { Ok(keys) }
    }

    /// Wraps the key with this `SubjectPublicKeyInfo` in a PKCS#11 token. If the same key is given as `file` too, the
    /// token takes over the secrets derived from that file. A consenter derives the key for its consensus votes from
    /// such a secret, and so keeps it after moving to a token.
    #[must_use]
    pub fn in_token(key: TokenKey, spki_der: &[u8], file: Option<Self>) -> Self {
        let file = file.and_then(|file| match file.private {
            Private::File(key) if file.spki_der == spki_der => Some(key),
            _ => None,
        });
        Self { private: Private::Token(key, file), spki_der: spki_der.to_vec(), msp_dir: None }
    }

    /// Sets the folder of the local MSP. Secrets that the key's token cannot store are kept there.
    #[must_use]
    pub fn with_msp_dir(mut self, dir: &Path) -> Self {
        self.msp_dir = Some(dir.to_owned());
        self
    }

    /// The folder of the local MSP, if [`Self::with_msp_dir`] has set it.
    #[must_use]
    pub fn msp_dir(&self) -> Option<&Path> {
        self.msp_dir.as_deref()
    }

    /// Signs a message. A key from a file cannot fail. A PKCS#11 token can, and then the signature is empty: use
    /// [`Self::try_sign`] where the key may be in a token.
    ///
    /// # Panics
    /// The system has no randomness or no memory left.
    #[must_use]
    pub fn sign(&self, message: &[u8]) -> Vec<u8> {
        self.try_sign(message).unwrap_or_default()
    }

    /// Signs a message. If the key is in a PKCS#11 token, blocks the thread for up to some seconds.
    ///
    /// # Errors
    /// The token fails.
    ///
    /// # Panics
    /// The system has no randomness or no memory left.
    pub fn try_sign(&self, message: &[u8]) -> Result<Vec<u8>, TokenError> {
        match &self.private {
            Private::File(key) => Ok(key.sign(message)),
            Private::Token(key, _) => key.sign(message),
        }
    }

    /// A secret of 32 bytes that is tied to this key and to `label`, from which further keys can be derived. It is the
    /// same at every start once [`Self::keep_secret`] has succeeded. Blocks the thread if the key is in a PKCS#11
    /// token.
    pub fn secret(&self, label: &[u8]) -> Result<Secret, TokenError> {
        match &self.private {
            Private::File(key) => Ok(Secret { value: key.secret(label), origin: SecretSource::Kept }),
            Private::Token(key, file) => Ok(match (key.secret(label)?, file) {
                (Secret { origin: SecretSource::Derived | SecretSource::New, .. }, Some(file)) => {
                    Secret { value: file.secret(label), origin: SecretSource::New }
                }
                (secret, _) => secret,
            }),
        }
    }

    /// The secret for `label` that is derived from this key's file, if the key exists as a file. A PKCS#11 token that
    /// holds the same key may keep a different secret.
    #[must_use]
    pub fn secret_of_file(&self, label: &[u8]) -> Option<[u8; 32]> {
        match &self.private {
            Private::File(key) | Private::Token(_, Some(key)) => Some(key.secret(label)),
            Private::Token(_, None) => None,
        }
    }

    /// Makes sure that [`Self::secret`] gives this secret from now on. Blocks the thread if the key is in a PKCS#11
    /// token.
    ///
    /// # Errors
    /// The token can neither derive nor store the secret.
    pub fn keep_secret(&self, label: &[u8], secret: &Secret) -> Result<(), TokenError> {
        self.token().map_or(Ok(()), |key| key.keep_secret(label, secret))
    }

    /// The token that holds this key, if any.
    #[must_use]
    pub const fn token(&self) -> Option<&TokenKey> {
        match &self.private {
            Private::File(_) => None,
            Private::Token(key, _) => Some(key),
        }
    }

    /// The public key as `SubjectPublicKeyInfo` in DER.
    #[must_use]
    pub fn spki_der(&self) -> &[u8] {
        &self.spki_der
    }

    /// Whether this is the private key of `certificate`.
    #[must_use]
    pub fn is_key_of(&self, certificate: &Certificate) -> bool {
        certificate.spki_der() == &self.spki_der[..]
    }

    /// The ECDSA key pair, for direct use with the crypto library.
    ///
    /// # Panics
    /// The key is not an ECDSA key from a file.
    #[must_use]
    pub const fn pair(&self) -> &EcdsaKeyPair {
        match &self.private {
            Private::File(FileKey::Ecdsa(pair, _)) => pair,
            _ => panic!("only an ECDSA key from a file has such a pair"),
        }
    }
}

impl MemberKey for SigningKey {
    fn sign(&self, message: &[u8]) -> Vec<u8> {
        self.sign(message)
    }

    /// Panics if the key's PKCS#11 token fails. Falling back to another secret would change the consenter's vote key,
    /// and make it count as faulty. A node uses [`SigningKey::secret`] instead, which returns the error.
    fn derive_secret(&self, label: &[u8]) -> [u8; 32] {
        let kept = self.secret(label).and_then(|secret| self.keep_secret(label, &secret).map(|()| secret.value));
        kept.expect("a key from a file has every secret")
    }
}

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.private {
            Private::File(key) => write!(f, "SigningKey({})", key.kind()),
            Private::Token(key, _) => write!(f, "SigningKey(in token {:?})", key.label()),
        }
    }
}

fn read(path: &Path) -> Result<Vec<u8>, SigningKeyError> {
    replica_host::files::read(path)
        .map_err(|error| SigningKeyError::Unreadable { path: error.path, source: error.cause.into() })
}

/// An identity of an MSP with its private key. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct SigningIdentity {
    msp_id: String,
    certificate: Certificate,
    serialised: Bytes,
    key: Arc<SigningKey>,
    /// The newest certificate of this identity, with the `SerializedIdentity` that holds it. A renewal replaces both
    /// for all clones.
    current: watch::Sender<(Certificate, Bytes)>,
}

impl SigningIdentity {
    /// Makes the identity of a certificate's owner in the MSP `msp_id`. The certificate must be sanitised as in Fabric,
    /// with a low-S signature.
    #[must_use]
    pub fn new(msp_id: &str, certificate: Certificate, key: Arc<SigningKey>) -> Self {
        let serialised = fabric_channel::serialise(msp_id, certificate.to_pem().as_bytes());
        let current = watch::Sender::new((certificate.clone(), serialised.clone()));
        Self { msp_id: msp_id.to_owned(), certificate, serialised, key, current }
    }

    /// Makes another certificate for the same key the [current](Self::current) one of this identity and its clones.
    pub fn renew(&self, certificate: Certificate) {
        let Self { certificate, serialised, .. } = Self::new(&self.msp_id, certificate, Arc::clone(&self.key));
        self.current.send_replace((certificate, serialised));
    }

    /// A copy of the identity with its newest certificate. The certificate of an existing copy never changes.
    #[must_use]
    pub fn current(&self) -> Self {
        let (certificate, serialised) = self.current.borrow().clone();
        Self { certificate, serialised, ..self.clone() }
    }

    /// A receiver that is notified at each renewal of the certificate.
    #[must_use]
    pub fn watch_renewals(&self) -> watch::Receiver<impl Send + Sync + use<>> {
        self.current.subscribe()
    }

    /// Signs a message. The signature is empty if the key's token fails; see [`SigningKey::sign`].
    #[must_use]
    pub fn sign(&self, message: &[u8]) -> Vec<u8> {
        self.key.sign(message)
    }

    /// Signs a block, and records the signature so that a frontend in this process need not verify it. Signatures by a
    /// token, or by a key that is not the certificate's, are still verified.
    pub fn sign_block(&self, preimage: &[u8]) -> Result<Vec<u8>, TokenError> {
        let signature = self.key.try_sign(preimage)?;
        if self.key.token().is_none() && self.key.is_key_of(&self.certificate) {
            self.certificate.public_key().note_own_signature(preimage, &signature);
        }
        Ok(signature)
    }

    /// The identity as a `SerializedIdentity` message: MSP ID and certificate in PEM. It is the creator in signature
    /// headers.
    #[must_use]
    pub const fn serialised(&self) -> &Bytes {
        &self.serialised
    }

    #[must_use]
    pub fn msp_id(&self) -> &str {
        &self.msp_id
    }

    /// The identity's certificate, sanitised as in Fabric, with a low-S signature.
    #[must_use]
    pub const fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    #[must_use]
    pub const fn key(&self) -> &Arc<SigningKey> {
        &self.key
    }
}

impl EnvelopeSigner for SigningIdentity {
    fn creator(&self) -> Bytes {
        self.current.borrow().1.clone()
    }

    fn sign(&self, payload: &[u8]) -> Result<Bytes, SignError> {
        self.key.try_sign(payload).map(Bytes::from).map_err(|error| SignError(error.to_string()))
    }
}

#[cfg(test)]
mod tests;
