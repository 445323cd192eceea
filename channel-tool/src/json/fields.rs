//! JSON for the kinds of protobuf fields: bytes, optional messages and encoded messages.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use super::lazy::Json;

pub(super) fn base64(bytes: &[u8]) -> Value {
    Value::String(STANDARD.encode(bytes))
}

pub(super) fn base64_list(list: Vec<bytes::Bytes>) -> Json {
    Json::list(list, |bytes| base64(&bytes))
}

/// Converts an optional message to JSON. An absent message is `null`.
pub(super) fn optional<T, J: Into<Json>>(message: Option<T>, to_json: impl FnOnce(T) -> J) -> Json {
    message.map_or(Json::NULL, |message| to_json(message).into())
}

/// Decodes these bytes as a message and converts it to JSON. Bytes that do not decode become Base64.
pub(super) fn decoded<M: prost::Message + Default, J: Into<Json>>(
    bytes: &bytes::Bytes,
    to_json: impl FnOnce(M) -> J,
) -> Json {
    M::decode(bytes.clone()).map_or_else(|_| base64(bytes).into(), |message| to_json(message).into())
}
