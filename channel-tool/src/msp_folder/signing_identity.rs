//! The identity of an MSP folder that signs updates.

use std::fmt;
use std::path::Path;

use anyhow::{Context as _, anyhow};
use bytes::Bytes;
use fabric_channel::{Certificate, serialise};
use p256::SecretKey;
use p256::ecdsa::signature::Signer as _;
use p256::ecdsa::{Signature, SigningKey};
use p256::pkcs8::{DecodePrivateKey as _, EncodePublicKey as _};

use super::{files_of, pem_files};
use crate::{display, files};

/// The certificate of an MSP folder with its private key.
pub(crate) struct SigningIdentity {
    name: String,
    creator: Bytes,
    key: SigningKey,
}

impl SigningIdentity {
    /// The first certificate in `signcerts`, and the key in `keystore` that belongs to it, whatever its file is
    /// called.
    pub(crate) fn read(folder: &Path, msp_id: &str) -> anyhow::Result<Self> {
        let name = || folder.display().to_string();
        let pem = pem_files(&folder.join("signcerts"))?.into_iter().next();
        let pem = pem.with_context(|| format!("{}: no certificate in signcerts", name()))?;
        let certificate = Certificate::from_pem(&pem).with_context(|| format!("{}: signcerts", name()))?;
        for path in files_of(&folder.join("keystore"))? {
            let Some(secret) = read_key(&files::read(&path)?) else {
                continue;
            };
            let public = secret.public_key().to_public_key_der().map_err(|_| anyhow!("{}: the key", path.display()))?;
            if public.as_bytes() == &certificate.spki_der()[..] {
                let creator = serialise(msp_id, certificate.to_pem().as_bytes());
                let name = format!("{msp_id}/{}", display::name(&certificate));
                return Ok(Self { name, creator, key: SigningKey::from(secret) });
            }
        }
        Err(anyhow!(
            "{}: keystore has no P-256 key in PEM that belongs to the certificate of {}",
            name(),
            display::name(&certificate)
        ))
    }

    /// A marshalled `SerializedIdentity`.
    pub(crate) fn creator(&self) -> &Bytes {
        &self.creator
    }

    /// ECDSA over SHA-256, DER with low S, as Fabric demands.
    pub(crate) fn sign(&self, message: &[u8]) -> Bytes {
        let signature: Signature = self.key.sign(message);
        signature.normalize_s().to_der().as_bytes().to_vec().into()
    }
}

/// PKCS#8 as Fabric writes it, or SEC1.
fn read_key(pem: &[u8]) -> Option<SecretKey> {
    let text = std::str::from_utf8(pem).ok()?;
    SecretKey::from_pkcs8_pem(text).or_else(|_| SecretKey::from_sec1_pem(text)).ok()
}

/// MSP and name, never the key.
impl fmt::Display for SigningIdentity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.name)
    }
}
