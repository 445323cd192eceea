//! Structural checks on the definitions of Idemix MSPs.
//!
//! Idemix identities are not read here, and validating an issuer's key needs pairings. Fabric's peers stop at a
//! definition that they cannot set up. So a structurally wrong definition is refused, and a definition that is new on a
//! channel is not ordered (`allowlist/msp.rs`).

use bytes::Bytes;
use prost::Message;

use crate::keys::algorithm::KeyAlgorithm;
use crate::keys::public_key::PublicKey;
use crate::msp::version::MspVersion;
use crate::wire_fields::contents;
use crate::x509::pem;

/// The name of the MSP that a definition sets up. None if Fabric cannot set it up.
pub(crate) fn name_of(definition: &Bytes, version: MspVersion) -> Option<String> {
    if version < MspVersion::V1_1 {
        return None;
    }
    let definition = Definition::decode(definition.clone()).ok()?;
    let key = &definition.issuer_key;
    IssuerKey::decode(key.clone()).ok()?;
    let revocation_key = PublicKey::from_spki(&pem::first_block(&definition.revocation_key)?).ok()?;
    let is_whole = contents(key, 1).eq(ATTRIBUTES.map(str::as_bytes)) && contents(key, 4).count() >= ATTRIBUTES.len();
    (is_whole && matches!(revocation_key.algorithm(), KeyAlgorithm::Ecdsa(_))).then_some(definition.name)
}

#[derive(Clone, PartialEq, Message)]
struct Definition {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(bytes = "bytes", tag = "2")]
    issuer_key: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    revocation_key: Bytes,
}

/// Two repeated fields of an Idemix issuer's public key, declared as single values. The same bytes parse that way, and
/// take no memory for each entry.
#[derive(Clone, PartialEq, Message)]
struct IssuerKey {
    #[prost(string, tag = "1")]
    attribute: String,
    #[prost(bytes = "bytes", tag = "4")]
    attribute_point: Bytes,
}

/// The attributes of an Idemix credential, in the order that Fabric requires.
const ATTRIBUTES: [&str; 4] = ["OU", "Role", "EnrollmentID", "RevocationHandle"];
