//! JSON for the messages of the package `msp`.

use bytes::Bytes;
use fabric_proto::msp::{FabricMspConfig, FabricNodeOUs, FabricOuIdentifier, MspConfig, SerializedIdentity};
use serde_json::json;

use super::fields::{base64, base64_list, decoded, optional};
use super::lazy::{Json, object};

pub(super) fn msp(definition: MspConfig) -> Json {
    let config = match definition.r#type {
        TYPE_X509 => decoded(&definition.config, fabric_msp),
        _ => base64(&definition.config).into(),
    };
    object! { "config": config, "type": definition.r#type }
}

fn fabric_msp(config: FabricMspConfig) -> Json {
    object! {
        "admins": base64_list(config.admins),
        "crypto_config": optional(config.crypto_config, |crypto| json!({
            "identity_identifier_hash_function": crypto.identity_identifier_hash_function,
            "signature_hash_family": crypto.signature_hash_family,
        })),
        "fabric_node_ous": optional(config.fabric_node_ous, node_ous),
        "intermediate_certs": base64_list(config.intermediate_certs),
        "name": config.name,
        "organizational_unit_identifiers": Json::list(config.organizational_unit_identifiers, ou_identifier),
        "revocation_list": base64_list(config.revocation_list),
        "root_certs": base64_list(config.root_certs),
        "signing_identity": optional(config.signing_identity, |signing| object! {
            "private_signer": optional(signing.private_signer, |key| json!({
                "key_identifier": key.key_identifier,
                "key_material": base64(&key.key_material),
            })),
            "public_signer": base64(&signing.public_signer),
        }),
        "tls_intermediate_certs": base64_list(config.tls_intermediate_certs),
        "tls_root_certs": base64_list(config.tls_root_certs),
    }
}

fn node_ous(units: FabricNodeOUs) -> Json {
    object! {
        "admin_ou_identifier": optional(units.admin_ou_identifier, ou_identifier),
        "client_ou_identifier": optional(units.client_ou_identifier, ou_identifier),
        "enable": units.enable,
        "orderer_ou_identifier": optional(units.orderer_ou_identifier, ou_identifier),
        "peer_ou_identifier": optional(units.peer_ou_identifier, ou_identifier),
    }
}

fn ou_identifier(unit: FabricOuIdentifier) -> Json {
    object! {
        "certificate": base64(&unit.certificate),
        "organizational_unit_identifier": unit.organizational_unit_identifier,
    }
}

/// The JSON of a marshalled `SerializedIdentity`; empty bytes are `null`.
pub(super) fn identity(bytes: &Bytes) -> Json {
    if bytes.is_empty() {
        return Json::NULL;
    }
    decoded(
        bytes,
        |identity: SerializedIdentity| json!({ "id_bytes": base64(&identity.id_bytes), "mspid": identity.mspid }),
    )
}

const TYPE_X509: i32 = 0;
