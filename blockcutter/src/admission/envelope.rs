//! The checks of a single envelope, and the reasons for which one is not ordered.

use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fabric_channel::config_transaction::ConfigTransactionReject;
use fabric_channel::filters::{self, FilterReject};
use fabric_proto::canonical::CanonicalError;
use fabric_proto::{ChannelId, Envelope, EnvelopeError};

use crate::level::Level;

/// Why an envelope is not ordered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EnvelopeReject {
    /// The envelope does not decode.
    #[error(transparent)]
    Malformed(#[from] EnvelopeError),
    /// Peers would refuse a block that holds it.
    #[error(transparent)]
    NotCanonical(#[from] CanonicalError),
    /// The envelope's header names another channel than its command does.
    #[error("its header names the channel {named:?}")]
    OtherChannel {
        /// The channel name in the header, truncated to the longest valid length.
        named: String,
    },
    /// The header type is CONFIG_UPDATE or ORDERER_TRANSACTION, or does not match the command (CONFIG or ordinary).
    #[error("envelopes of header type {0} are not ordered so")]
    HeaderType(i32),
    /// The channel is under maintenance.
    #[error("ordinary envelopes are not ordered in maintenance mode")]
    Maintenance,
    /// One of the channel's filters rejects the envelope.
    #[error(transparent)]
    Filter(#[from] FilterReject),
    /// The CONFIG envelope does not yield the next configuration.
    #[error(transparent)]
    Config(#[from] Box<ConfigTransactionReject>),
    /// The group's rule level is too low for the CONFIG envelope, for example because the update adds the channel's
    /// first group mark (an orderer capability that is part of the group's id).
    #[error("the update needs a higher level, as the first group mark of a channel needs level {}", Level::GROUP_MARKS)]
    FirstMark,
}

impl From<ConfigTransactionReject> for EnvelopeReject {
    fn from(reject: ConfigTransactionReject) -> Self {
        Self::Config(Box::new(reject))
    }
}

/// Decodes an ordinary envelope that is to be ordered in `channel` and checks everything that needs no state.
pub fn admit_envelope(channel: &ChannelId, envelope: Bytes) -> Result<Envelope, EnvelopeReject> {
    let envelope = admit(channel, envelope)?;
    if !filters::is_ordinary(&envelope) {
        return Err(EnvelopeReject::HeaderType(envelope.header_type()));
    }
    Ok(envelope)
}

/// Decodes a CONFIG envelope that is to be ordered in `channel` and checks everything that needs no state.
pub fn admit_config(channel: &ChannelId, envelope: Bytes) -> Result<Envelope, EnvelopeReject> {
    let envelope = admit(channel, envelope)?;
    if !envelope.is_config() {
        return Err(EnvelopeReject::HeaderType(envelope.header_type()));
    }
    Ok(envelope)
}

/// Checks that this configuration permits an ordinary envelope.
///
/// # Errors
/// The channel is in maintenance mode, or a filter rejects the envelope.
pub fn permit(config: &ChannelConfig, envelope: &Envelope) -> Result<(), EnvelopeReject> {
    if filters::is_in_maintenance(config) {
        return Err(EnvelopeReject::Maintenance);
    }
    Ok(filters::check(config, envelope, None)?)
}

fn admit(channel: &ChannelId, envelope: Bytes) -> Result<Envelope, EnvelopeReject> {
    let envelope = Envelope::decode(envelope)?;
    envelope.check_canonical()?;
    if envelope.channel_id() != channel.as_str() {
        let named = envelope.channel_id().chars().take(ChannelId::BYTES_MAX).collect();
        return Err(EnvelopeReject::OtherChannel { named });
    }
    Ok(envelope)
}
