//! JSON in the shape of Fabric's `configtxlator`: nested messages decoded, bytes in Base64, 64-bit numbers as strings.
//!
//! Bytes that cannot be decoded stay Base64. Unknown fields of the configuration tree, which Fabric's tool drops, are
//! shown under `unknown_fields`.

mod definition;
mod lazy;
mod message;
mod msp;
mod policy;
mod tree;

pub(crate) use definition::read_organization;
pub(crate) use message::{block, config_update, envelope, update_content};
pub(crate) use tree::config;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use lazy::{Json, object};
use serde_json::Value;

fn base64(bytes: &[u8]) -> Value {
    Value::String(STANDARD.encode(bytes))
}

fn base64_list(list: Vec<bytes::Bytes>) -> Json {
    Json::list(list, |bytes| base64(&bytes))
}

/// Converts an optional message to JSON. An absent message is `null`.
fn optional<T, J: Into<Json>>(message: Option<T>, to_json: impl FnOnce(T) -> J) -> Json {
    message.map_or(Json::NULL, |message| to_json(message).into())
}

/// Decodes these bytes as a message and converts it to JSON. Bytes that do not decode become Base64.
fn decoded<M: prost::Message + Default, J: Into<Json>>(bytes: &bytes::Bytes, to_json: impl FnOnce(M) -> J) -> Json {
    M::decode(bytes.clone()).map_or_else(|_| base64(bytes).into(), |message| to_json(message).into())
}
