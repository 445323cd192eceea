//! JSON for the messages around a configuration: blocks, envelopes, updates.

use fabric_channel::ConfigContent;
use fabric_channel::authoring::SignedUpdate;
use fabric_proto::Envelope;
use fabric_proto::common::{self, Block, ChannelHeader, HeaderType, SignatureHeader};
use prost::Message as _;
use serde_json::json;

use super::fields::{base64, base64_list, decoded, optional};
use super::lazy::{Json, object};
use super::{msp, tree};
use crate::report::time;

/// The JSON of a `Block` message.
pub(crate) fn block(block: Block) -> Json {
    object! {
        "data": object! { "data": Json::list(block.data.unwrap_or_default().data, entry) },
        "header": optional(block.header, |header| json!({
            "data_hash": base64(&header.data_hash),
            "number": header.number.to_string(),
            "previous_hash": base64(&header.previous_hash),
        })),
        "metadata": optional(block.metadata, |metadata| object! { "metadata": base64_list(metadata.metadata) }),
    }
}

fn entry(bytes: bytes::Bytes) -> Json {
    Envelope::decode(bytes.clone()).map_or_else(|_| base64(&bytes).into(), |envelope| self::envelope(&envelope))
}

/// The JSON of an `Envelope` message.
pub(crate) fn envelope(envelope: &Envelope) -> Json {
    let data = match HeaderType::try_from(envelope.header_type()) {
        Ok(HeaderType::Config) => config_content(envelope.data()),
        Ok(HeaderType::ConfigUpdate) => SignedUpdate::read(envelope.bytes()).ok().map(|update| update_content(&update)),
        _ => None,
    };
    object! {
        "payload": object! {
            "data": data.unwrap_or_else(|| base64(envelope.data()).into()),
            "header": object! {
                "channel_header": channel_header(envelope.channel_header()),
                "signature_header": optional(envelope.signature_header().ok(), signature_header),
            },
        },
        "signature": base64(envelope.signature()),
    }
}

fn config_content(bytes: &bytes::Bytes) -> Option<Json> {
    let content = ConfigContent::decode(bytes).ok()?;
    // Decode the field `last_update` as an envelope only if it holds an update. CONFIG envelopes could otherwise nest
    // without bound.
    let last_update = |update: common::Envelope| {
        let bytes = update.encode_to_vec().into();
        if SignedUpdate::read(&bytes).is_ok() { entry(bytes) } else { base64(&bytes).into() }
    };
    Some(object! {
        "config": optional(content.config, tree::config),
        "last_update": optional(content.last_update, last_update),
    })
}

/// The JSON of a `ConfigUpdateEnvelope` message.
pub(crate) fn update_content(update: &SignedUpdate) -> Json {
    let signatures = Json::list(update.content().signatures.clone(), |entry| {
        let header = decoded(&entry.signature_header, |header: SignatureHeader| signature_header(&header));
        object! { "signature": base64(&entry.signature), "signature_header": header }
    });
    object! { "config_update": config_update(update), "signatures": signatures }
}

/// The JSON of a `ConfigUpdate` message.
pub(crate) fn config_update(update: &SignedUpdate) -> Json {
    object! {
        "channel_id": update.channel_id(),
        "isolated_data": json!({}),
        "read_set": tree::group(update.read_set().clone()),
        "write_set": tree::group(update.write_set().clone()),
    }
}

fn channel_header(header: &ChannelHeader) -> Json {
    object! {
        "channel_id": header.channel_id.as_str(),
        "epoch": header.epoch.to_string(),
        "extension": (!header.extension.is_empty()).then(|| base64(&header.extension)),
        "timestamp": header.timestamp.map(|at| time::instant(at.seconds, at.nanos)),
        "tls_cert_hash": base64(&header.tls_cert_hash),
        "tx_id": header.tx_id.as_str(),
        "type": header.r#type,
        "version": header.version,
    }
}

fn signature_header(header: &SignatureHeader) -> Json {
    object! { "creator": msp::identity(&header.creator), "nonce": base64(&header.nonce) }
}
