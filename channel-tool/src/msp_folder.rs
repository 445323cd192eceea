//! Reading of MSP folders (fabric-channel/CONTRACT.md#local-msp).

mod node_ous;
mod private_key;
mod signing_identity;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use fabric_proto::msp::{FabricCryptoConfig, FabricMspConfig, MspConfig};
use prost::Message as _;
use replica_host::files::credentials;
use replica_host::files::credentials::CredentialError;
pub(crate) use signing_identity::SigningIdentity;

use crate::files;

/// Reads an organisation's MSP folder into the message that the configuration's value `MSP` holds.
pub(crate) fn definition(folder: &Path, msp_id: &str) -> anyhow::Result<MspConfig> {
    let root_certs = pem_files(&folder.join("cacerts"))?;
    ensure!(!root_certs.is_empty(), "{}: an MSP folder needs certificates in cacerts", folder.display());
    let units = node_ous::read(folder)?;
    let config = FabricMspConfig {
        name: msp_id.to_owned(),
        root_certs,
        intermediate_certs: pem_files(&folder.join("intermediatecerts"))?,
        admins: pem_files(&folder.join("admincerts"))?,
        revocation_list: credentials_in_folder(&folder.join("crls"), credentials::revocation_lists_for_fabric)?,
        signing_identity: None,
        organizational_unit_identifiers: units.organizational_unit_identifiers,
        crypto_config: Some(FabricCryptoConfig {
            signature_hash_family: "SHA2".to_owned(),
            identity_identifier_hash_function: "SHA256".to_owned(),
        }),
        tls_root_certs: pem_files(&folder.join("tlscacerts"))?,
        tls_intermediate_certs: pem_files(&folder.join("tlsintermediatecerts"))?,
        fabric_node_ous: units.node_ous,
    };
    Ok(MspConfig { r#type: 0, config: config.encode_to_vec().into() })
}

/// The certificates of a folder in order of their files' names; none if there is no such folder.
fn pem_files(folder: &Path) -> anyhow::Result<Vec<Bytes>> {
    credentials_in_folder(folder, credentials::certificates_for_fabric)
}

/// The certificates or revocation lists in a folder's files, as PEM. Files without any are skipped, as in Fabric. So is
/// a copy of a certificate in another encoding.
fn credentials_in_folder(
    folder: &Path,
    to_pem: fn(&[u8]) -> Result<Vec<u8>, CredentialError>,
) -> anyhow::Result<Vec<Bytes>> {
    let (mut found, mut originals) = (Vec::new(), Vec::new());
    for path in files_of(folder)? {
        let bytes = files::read(&path)?;
        let pem = match to_pem(&bytes) {
            Err(CredentialError::Missing { found: None, .. }) => continue,
            other => other.with_context(|| path.display().to_string())?,
        };
        let certificates = credentials::certificates(&pem).ok();
        if pem == bytes {
            originals.extend(certificates);
            found.push((bytes, None));
        } else {
            found.push((pem.into(), certificates));
        }
    }
    found.retain(|(_, converted)| converted.as_ref().is_none_or(|certificates| !originals.contains(certificates)));
    Ok(found.into_iter().map(|(pem, _)| pem).collect())
}

fn files_of(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    if !folder.exists() {
        return Ok(Vec::new());
    }
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(folder).with_context(|| folder.display().to_string())? {
        let path = entry.with_context(|| folder.display().to_string())?.path();
        if path.is_file() {
            paths.push(path);
        }
    }
    paths.sort_unstable();
    Ok(paths)
}
