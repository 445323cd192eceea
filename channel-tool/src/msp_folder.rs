//! Reading of MSP folders (fabric-channel/CONTRACT.md#local-msp).

mod node_ous;
mod private_key;
mod signing_identity;
mod subfolder;

use std::path::Path;

use anyhow::ensure;
use fabric_proto::msp::{FabricCryptoConfig, FabricMspConfig, MspConfig};
use prost::Message as _;
use replica_host::files::credentials;
pub(crate) use signing_identity::SigningIdentity;

use self::subfolder::{credentials_in_folder, pem_files};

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
