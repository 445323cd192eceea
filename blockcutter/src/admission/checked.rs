//! Checks the form of an ordinary envelope without decoding it.
//!
//! A node checks each envelope twice, and needs its fields only where it verifies the signature.

use bytes::Bytes;
use fabric_channel::filters;
use fabric_proto::{ChannelId, Envelope, EnvelopeOutline};

use super::envelope::{EnvelopeReject, admit_envelope};

/// An ordinary envelope whose form has been checked, so that it is known to decode.
#[derive(Debug)]
pub(crate) enum CheckedEnvelope<'a> {
    Outlined {
        bytes: &'a Bytes,
        size: usize,
    },
    /// An envelope that had to be decoded to be checked. It is kept, because a sender can choose a form that is slow to
    /// decode.
    Decoded(Box<Envelope>),
}

impl<'a> CheckedEnvelope<'a> {
    /// Checks an ordinary envelope with the same result as [`admit_envelope`], if possible without decoding it.
    pub(crate) fn new(channel: &ChannelId, bytes: &'a Bytes) -> Result<Self, EnvelopeReject> {
        match EnvelopeOutline::of(bytes) {
            Some(it) if it.channel_id == channel.as_str() && filters::is_ordinary_type(it.header_type) => {
                Ok(Self::Outlined { bytes, size: it.size })
            }
            _ => admit_envelope(channel, bytes.clone()).map(Self::from),
        }
    }

    pub(crate) fn bytes(&self) -> &Bytes {
        match self {
            Self::Outlined { bytes, .. } => bytes,
            Self::Decoded(envelope) => envelope.bytes(),
        }
    }

    /// See [`Envelope::size`].
    pub(crate) fn size(&self) -> usize {
        match self {
            Self::Outlined { size, .. } => *size,
            Self::Decoded(envelope) => envelope.size(),
        }
    }

    /// Decodes the envelope. Only a bug in `EnvelopeOutline` can make this fail, and a panic would stop every replica.
    pub(crate) fn decode(self) -> Result<Envelope, EnvelopeReject> {
        match self {
            Self::Outlined { bytes, .. } => Ok(Envelope::decode(bytes.clone())?),
            Self::Decoded(envelope) => Ok(*envelope),
        }
    }
}

impl From<Envelope> for CheckedEnvelope<'_> {
    fn from(envelope: Envelope) -> Self {
        Self::Decoded(Box::new(envelope))
    }
}
