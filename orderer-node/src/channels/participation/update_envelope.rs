//! The checks of a config update envelope that need no channel state.

use bytes::Bytes;
use fabric_proto::common::{ChannelHeader, Envelope, HeaderType, Payload};
use prost::Message;

/// Why an envelope is not a config update. The texts are Fabric's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum UpdateEnvelopeError {
    #[error("bad payload")]
    Payload,
    #[error("bad header")]
    Header,
    #[error("could not unmarshall channel header")]
    ChannelHeader,
    #[error("bad type")]
    Type,
    #[error("empty channel id")]
    EmptyChannel,
    #[error("bad config update envelope: {0}")]
    Update(prost::DecodeError),
}

/// The name of the channel that an envelope updates. It is taken from the update itself, because that part is signed.
pub(super) fn channel_of(envelope: &Envelope) -> Result<String, UpdateEnvelopeError> {
    let payload = Payload::decode(envelope.payload.clone()).map_err(|_| UpdateEnvelopeError::Payload)?;
    let header = payload.header.map(|header| header.channel_header).filter(|header| !header.is_empty());
    let header = ChannelHeader::decode(header.ok_or(UpdateEnvelopeError::Header)?)
        .map_err(|_| UpdateEnvelopeError::ChannelHeader)?;
    if header.r#type != i32::from(HeaderType::ConfigUpdate) {
        return Err(UpdateEnvelopeError::Type);
    }
    if header.channel_id.is_empty() {
        return Err(UpdateEnvelopeError::EmptyChannel);
    }
    update(payload.data).map(|update| update.channel_id).map_err(UpdateEnvelopeError::Update)
}

/// Decodes only the update's channel name. The frontend's admission checks decode the rest, once they know what that
/// would cost.
fn update(data: Bytes) -> Result<ConfigUpdate, prost::DecodeError> {
    ConfigUpdate::decode(ConfigUpdateEnvelope::decode(data)?.config_update)
}

/// Fabric's `ConfigUpdateEnvelope`, without its signatures.
#[derive(Message)]
struct ConfigUpdateEnvelope {
    #[prost(bytes = "bytes", tag = "1")]
    config_update: Bytes,
}

/// Fabric's `ConfigUpdate`, without its read and write sets.
#[derive(Message)]
struct ConfigUpdate {
    #[prost(string, tag = "1")]
    channel_id: String,
}
