//! Loads the signing identity of a local MSP folder.
//!
//! The certificate is in `signcerts/`, and its key in `keystore/` or in a PKCS#11 token. Loading fails if every
//! signature would be worthless: the authorities in `cacerts/` did not issue the certificate, or its key is missing. An
//! expired certificate is only logged as an error, because only a running node can follow the configuration update that
//! replaces it.
//!
//! Files that hold something else are skipped, as in Fabric. The private key is found by its public key, so its file
//! need not be named after the SKI. `config.yaml` is not read: the channel's definition of the MSP decides on roles
//! (fabric-channel/CONTRACT.md#local-msp).

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use fabric_channel::{
    Certificate, ChainError, IdentityError, InvalidIdentity, KeyAlgorithm, Msp, MspError, MspVersion,
};
use fabric_proto::msp::{FabricMspConfig, MspConfig};
use prost::Message as _;
use replica_host::files::credentials;
use replica_host::files::credentials::CredentialError;

use crate::identity::signing::{SigningIdentity, SigningKey, SigningKeyError};
use crate::identity::token::{TokenError, TokenKey, TokenSettings};

/// A loaded local MSP.
#[derive(Clone, Debug)]
pub struct LocalMsp {
    identity: SigningIdentity,
    has_expired: bool,
    dir: PathBuf,
}

/// Why a local MSP cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// A file or folder that cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Unreadable { path: PathBuf, source: std::io::Error },
    /// A folder lacks the certificate or key that must be in it.
    #[error("{}: no {what} in PEM or DER in this folder", path.display())]
    Missing { path: PathBuf, what: &'static str },
    /// A folder has more files than a local MSP plausibly needs.
    #[error("{}: more than {FILES_MAX} files", path.display())]
    TooMany { path: PathBuf },
    /// The folder's authorities do not form a valid MSP.
    #[error("{}: {source}", path.display())]
    Authorities { path: PathBuf, source: MspError },
    /// The certificate does not belong to this MSP.
    #[error("{}: {source}{}", path.display(), remedy_for(source))]
    Identity {
        /// The file of the certificate.
        path: PathBuf,
        /// Why the MSP does not recognise the certificate.
        source: IdentityError,
    },
    /// The certificate belongs to this MSP, but is not valid in it.
    #[error("{}: the identity is not valid: {source}", path.display())]
    Invalid {
        /// The file of the certificate.
        path: PathBuf,
        /// Why the MSP rejects the certificate.
        source: InvalidIdentity,
    },
    /// The keystore has private keys, but none belongs to the certificate.
    #[error(
        "certificate and key do not match: none of the {keys} private keys in {} belongs to {}",
        keystore.display(), certificate.display()
    )]
    Mismatch {
        /// The file of the certificate.
        certificate: PathBuf,
        /// The folder of keys.
        keystore: PathBuf,
        /// How many usable private keys the keystore holds.
        keys: usize,
    },
    /// A file with the right kind of content that cannot be used.
    #[error("{}: {reason}", path.display())]
    Unusable { path: PathBuf, reason: String },
    /// The PKCS#11 token fails, or has no private key for the certificate.
    #[error(transparent)]
    Token(#[from] TokenError),
}

impl LocalMsp {
    /// Reads the folder `dir` as the local MSP of a member of `msp_id`.
    pub fn load(dir: &Path, msp_id: &str) -> Result<Self, KeyError> {
        Self::load_with_keystore(dir, &dir.join("keystore"), msp_id)
    }

    /// Reads the folder `dir` as a local MSP, with the private key in the folder `keystore`.
    pub fn load_with_keystore(dir: &Path, keystore: &Path, msp_id: &str) -> Result<Self, KeyError> {
        Self::load_with_token(dir, keystore, None, msp_id)
    }

    /// Reads the folder `dir` as a local MSP, with the private key in `token` if one is given, or else in `keystore`.
    /// With a token the keystore need not exist. If it does hold the key, the token takes over that key's secrets: see
    /// [`SigningKey::in_token`]. Blocks until the token has answered.
    ///
    /// # Errors
    /// See [`KeyError`]; the text names the file, folder or token.
    pub fn load_with_token(
        dir: &Path,
        keystore: &Path,
        token: Option<&TokenSettings>,
        msp_id: &str,
    ) -> Result<Self, KeyError> {
        let (path, certificate) = valid_certificate(dir, msp_id)?;
        let key = match (token, find_key(keystore, &certificate, &path)) {
            (None, in_file) => in_file?,
            (Some(token), in_file) => {
                let key = TokenKey::open(token, certificate.public_key())?;
                tracing::info!(token = key.label(), sessions = key.sessions(), "the signing key is in a PKCS#11 token");
                SigningKey::in_token(key, certificate.spki_der(), in_file.ok()).with_msp_dir(dir)
            }
        };
        let has_expired = certificate.not_after_unix_s() < now_unix_s();
        if has_expired {
            tracing::error!(
                certificate = %path.display(),
                "THE CERTIFICATE OF THIS NODE HAS EXPIRED: others may refuse what it signs; renew it for the same key, \
                 or replace it by a configuration update"
            );
        }
        Ok(Self {
            identity: SigningIdentity::new(msp_id, certificate, Arc::new(key)),
            has_expired,
            dir: dir.to_owned(),
        })
    }

    /// Reads and validates the certificate that the MSP folder holds now. The key is not read.
    pub fn read_certificate(&self) -> Result<Certificate, KeyError> {
        valid_certificate(&self.dir, self.identity.msp_id()).map(|(_, certificate)| certificate)
    }

    /// The files on which [`Self::read_certificate`] depends.
    #[must_use]
    pub fn certificate_files(&self) -> Vec<PathBuf> {
        let folders = ["signcerts", "cacerts", "intermediatecerts", "crls"];
        folders.iter().flat_map(|folder| paths_in(&self.dir.join(folder)).unwrap_or_default()).collect()
    }

    /// Had the certificate expired when it was read?
    #[must_use]
    pub const fn has_expired(&self) -> bool {
        self.has_expired
    }

    /// The identity with which this process signs.
    #[must_use]
    pub const fn identity(&self) -> &SigningIdentity {
        &self.identity
    }
}

/// Advice to append to an identity error. A channel's MSP refuses a certificate in the same words, so the advice must
/// say that the local folder is meant.
const fn remedy_for(error: &IdentityError) -> &'static str {
    match error {
        IdentityError::Chain(ChainError::Several(_)) => {
            "; keep only one certificate of each authority in this folder and in the channels \
             (docs/consenters.md#revoke-a-certificate-or-replace-an-authority)"
        }
        IdentityError::Chain(_) => "; cacerts/ and intermediatecerts/ of this folder must have its authorities",
        _ => "",
    }
}

fn valid_certificate(dir: &Path, msp_id: &str) -> Result<(PathBuf, Certificate), KeyError> {
    let (path, own) = own_certificate(&dir.join("signcerts"))?;
    let authorities = Authorities::read(dir)?;
    let certificate = authorities
        .validate(&own, &path, msp_id)
        .or_else(|error| authorities.unbundled().validate(&own, &path, msp_id).map_err(|_| error))?;
    Ok((path, certificate))
}

/// The certificate in the first file of `signcerts/`, by name, that holds any. If the file holds a chain, this is the
/// first certificate that is not a CA's.
fn own_certificate(folder: &Path) -> Result<(PathBuf, Certificate), KeyError> {
    let (path, found) = parsed_files(folder, "certificate", credentials::certificates)?.swap_remove(0);
    let mut parsed: Vec<_> = found.iter().map(|der| Certificate::from_der(der)).collect();
    let at = parsed.iter().position(|parsed| !parsed.as_ref().is_ok_and(Certificate::is_ca)).unwrap_or(0);
    match parsed.swap_remove(at) {
        Ok(certificate) => Ok((path, certificate)),
        Err(error) => Err(KeyError::Identity { path, source: error.into() }),
    }
}

/// The CA certificates and revocation lists of an MSP folder, in PEM. As in Fabric, only the first certificate or list
/// in each file counts.
struct Authorities<'a> {
    dir: &'a Path,
    roots: Vec<Bytes>,
    intermediates: Vec<Bytes>,
    revocation_lists: Vec<Bytes>,
}

impl<'a> Authorities<'a> {
    fn read(dir: &'a Path) -> Result<Self, KeyError> {
        let read = |folder: &str, parse: fn(&[u8]) -> Result<Vec<u8>, CredentialError>| {
            let files = parsed_files(&dir.join(folder), "certificate", parse)?;
            Ok(files.into_iter().map(|(_, pem)| Bytes::from(pem)).collect())
        };
        let read_if_there = |folder: &str, parse| match dir.join(folder).is_dir().then(|| read(folder, parse)) {
            None | Some(Err(KeyError::Missing { .. })) => Ok(Vec::new()),
            Some(read) => read,
        };
        Ok(Self {
            dir,
            roots: read("cacerts", credentials::certificates_for_fabric)?,
            intermediates: read_if_there("intermediatecerts", credentials::certificates_for_fabric)?,
            revocation_lists: usable(dir, read_if_there("crls", credentials::revocation_lists_for_fabric)?),
        })
    }

    /// A copy of the authorities in which every certificate of every file counts, as a root if it is self-issued. This
    /// is only the fallback, because a file may hold a renewed authority beside the old one, and an identity must have
    /// exactly one chain.
    fn unbundled(&self) -> Self {
        let bundles = self.roots.iter().chain(&self.intermediates);
        let all = bundles.flat_map(|pem| credentials::certificates(pem).unwrap_or_default());
        let (roots, intermediates): (Vec<_>, Vec<_>) = all
            .filter_map(|der| Certificate::from_der(&der).ok())
            .partition(|certificate| certificate.issuer_der() == certificate.subject_der());
        let pem = |all: Vec<Certificate>| all.iter().map(|certificate| certificate.to_pem().into()).collect();
        let revocation_lists = self.revocation_lists.clone();
        Self { dir: self.dir, roots: pem(roots), intermediates: pem(intermediates), revocation_lists }
    }

    /// Validates the certificate without regard to roles, and returns it sanitised as in Fabric, with a low-S
    /// signature.
    fn validate(&self, certificate: &Certificate, path: &Path, msp_id: &str) -> Result<Certificate, KeyError> {
        let pem = Bytes::from(certificate.to_pem());
        // Accept Ed25519 here, because each channel's capabilities decide on it. An MSP of the version that supports
        // Ed25519 must list an administrator, so the MSP that is built for this check lists the certificate itself.
        let (version, admins) = match certificate.public_key().algorithm() {
            KeyAlgorithm::Ed25519 => (MspVersion::V3_0, vec![pem.clone()]),
            _ => (MspVersion::V1_0, Vec::new()),
        };
        let definition = FabricMspConfig {
            name: msp_id.to_owned(),
            root_certs: self.roots.clone(),
            intermediate_certs: self.intermediates.clone(),
            revocation_list: self.revocation_lists.clone(),
            admins,
            ..FabricMspConfig::default()
        };
        let config = MspConfig { config: definition.encode_to_vec().into(), ..MspConfig::default() };
        let msp = Msp::from_config(&config, version)
            .map_err(|source| KeyError::Authorities { path: self.dir.to_owned(), source })?;
        let identity = msp.deserialise(&pem).map_err(|source| KeyError::Identity { path: path.to_owned(), source })?;
        identity.validity().map_err(|source| KeyError::Invalid { path: path.to_owned(), source })?;
        Ok(identity.certificate().clone())
    }
}

/// Drops revocation lists without an authority key identifier, which would make our own certificate invalid. Fabric's
/// orderer starts with such a list.
fn usable(dir: &Path, mut lists: Vec<Bytes>) -> Vec<Bytes> {
    if lists.extract_if(.., |list| Msp::is_unusable_revocation_list(list)).count() > 0 {
        tracing::warn!(folder = %dir.join("crls").display(), "a revocation list without an authority key identifier is ignored");
    }
    lists
}

/// Finds the certificate's private key in the keystore. An unreadable or unusable file is reported only if the key is
/// not found, because that file may be the key.
fn find_key(keystore: &Path, certificate: &Certificate, path: &Path) -> Result<SigningKey, KeyError> {
    let (mut keys, mut unusable) = (0, None);
    for file in paths_in(keystore)? {
        let content = match content_of(&file) {
            Ok(Some(content)) => content,
            Ok(None) => continue,
            Err(error) => {
                unusable = unusable.or(Some(error));
                continue;
            }
        };
        match SigningKey::all_in(&content) {
            Ok(found) => {
                keys += found.len();
                if let Some(key) = found.into_iter().find(|key| key.is_key_of(certificate)) {
                    return Ok(key);
                }
            }
            Err(SigningKeyError::NotPem) => tracing::debug!(file = %file.display(), "passed over"),
            Err(error) => unusable = unusable.or(Some(KeyError::Unusable { path: file, reason: error.to_string() })),
        }
    }
    Err(unusable.unwrap_or_else(|| match keys {
        0 => KeyError::Missing { path: keystore.to_owned(), what: "private key" },
        _ => KeyError::Mismatch { certificate: path.to_owned(), keystore: keystore.to_owned(), keys },
    }))
}

/// Parses the files of a folder, and fails unless at least one holds a `what`. A file that does not parse is an error
/// only if no other file does.
fn parsed_files<T>(
    folder: &Path,
    what: &'static str,
    parse: fn(&[u8]) -> Result<T, CredentialError>,
) -> Result<Vec<(PathBuf, T)>, KeyError> {
    let (mut found, mut unusable) = (Vec::new(), Vec::new());
    for path in paths_in(folder)? {
        let content = match content_of(&path) {
            Ok(Some(content)) => content,
            Ok(None) => continue,
            // Skip an unreadable hidden file: editors, rsync and Kubernetes leave those. Any other file may be a new
            // certificate or a revocation list, so it must be readable.
            Err(error) if path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b".")) => {
                tracing::debug!(%error, "passed over");
                continue;
            }
            Err(error) => return Err(error),
        };
        match parse(&content) {
            Ok(parsed) => found.push((path, parsed)),
            Err(CredentialError::Missing { .. }) => {}
            Err(error) => unusable.push(KeyError::Unusable { path, reason: error.to_string() }),
        }
    }
    if found.is_empty() {
        return Err(unusable.pop().unwrap_or_else(|| KeyError::Missing { path: folder.to_owned(), what }));
    }
    unusable.iter().for_each(|error| tracing::warn!("a file is passed over: {error}"));
    Ok(found)
}

/// Reads a file. `None` if the path is not a regular file, or is too large to hold certificates or keys.
fn content_of(path: &Path) -> Result<Option<Vec<u8>>, KeyError> {
    let unreadable = |source| KeyError::Unreadable { path: path.to_owned(), source };
    let metadata = std::fs::metadata(path).map_err(unreadable)?;
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        return Ok(None);
    }
    replica_host::files::read(path).map(Some).map_err(|error| unreadable(error.cause.into()))
}

fn paths_in(folder: &Path) -> Result<Vec<PathBuf>, KeyError> {
    let unreadable = |source| KeyError::Unreadable { path: folder.to_owned(), source };
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(folder).map_err(unreadable)? {
        if paths.len() == FILES_MAX {
            return Err(KeyError::TooMany { path: folder.to_owned() });
        }
        paths.push(entry.map_err(unreadable)?.path());
    }
    paths.sort();
    Ok(paths)
}

/// Seconds since 1970. A clock before 1970 gives 0, so that no certificate counts as expired.
fn now_unix_s() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_secs()).unwrap_or(i64::MAX)
}

const FILES_MAX: usize = 1000;
const FILE_BYTES_MAX: u64 = 1 << 20;

#[cfg(test)]
mod tests;
