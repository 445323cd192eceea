//! The identity of an MSP folder that signs updates.

use std::fmt;
use std::path::Path;

use anyhow::{Context as _, anyhow};
use bytes::Bytes;
use fabric_channel::{Certificate, serialise};
use replica_host::files::credentials::{self, CredentialError};

use super::private_key::PrivateKey;
use super::subfolder::{files_of, pem_files};
use crate::files;
use crate::report::display;

/// The certificate of an MSP folder with its private key.
pub(crate) struct SigningIdentity {
    name: String,
    creator: Bytes,
    key: PrivateKey,
}

impl SigningIdentity {
    /// Reads the first certificate in `signcerts`, and the key in `keystore` that belongs to it, whatever the key's
    /// file is called.
    pub(crate) fn read(folder: &Path, msp_id: &str) -> anyhow::Result<Self> {
        let name = || folder.display().to_string();
        let pem = pem_files(&folder.join("signcerts"))?.into_iter().next();
        let pem = pem.with_context(|| format!("{}: no certificate in signcerts", name()))?;
        let certificate = own_certificate(&pem).with_context(|| format!("{}: signcerts", name()))?;
        let mut unusable = None;
        for path in files_of(&folder.join("keystore"))? {
            match credentials::private_keys(&files::read(&path)?) {
                Ok(keys) => {
                    if let Some(key) = keys.iter().find_map(|key| PrivateKey::of(&certificate, key.secret_der())) {
                        let creator = serialise(msp_id, certificate.to_pem().as_bytes());
                        return Ok(Self { name: format!("{msp_id}/{}", display::name(&certificate)), creator, key });
                    }
                }
                Err(CredentialError::Missing { .. }) => {}
                Err(error) => unusable = Some(anyhow!("{}: {error}", path.display())),
            }
        }
        Err(unusable.unwrap_or_else(|| {
            let owner = display::name(&certificate);
            anyhow!("{}: keystore has no ECDSA or Ed25519 key that belongs to the certificate of {owner}", name())
        }))
    }

    /// This identity as a marshalled `SerializedIdentity`.
    pub(crate) fn creator(&self) -> &Bytes {
        &self.creator
    }

    /// Signs a message in the form that Fabric demands.
    pub(crate) fn sign(&self, message: &[u8]) -> Bytes {
        self.key.sign(message).into()
    }
}

/// The first certificate in a PEM chain that is not a CA's, or else the first one.
fn own_certificate(pem: &[u8]) -> anyhow::Result<Certificate> {
    let chain = credentials::certificates(pem).unwrap_or_default();
    let own = chain.iter().filter_map(|der| Certificate::from_der(der).ok()).find(|certificate| !certificate.is_ca());
    Ok(own.map_or_else(|| Certificate::from_pem(pem), Ok)?)
}

/// Prints the MSP ID and the name, never the key.
impl fmt::Display for SigningIdentity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.name)
    }
}
