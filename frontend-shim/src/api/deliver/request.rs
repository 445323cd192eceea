//! The checks of a Deliver request that come before its start and stop positions are resolved. Their order is Fabric's
//! (fabric-channel/CONTRACT.md#deliver).

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use fabric_channel::{Certificate, Consenter};
use fabric_proto::common::ChannelHeader;
use fabric_proto::orderer::SeekInfo;
use fabric_proto::{Envelope, EnvelopeError};
use prost::Message;
use sha2::{Digest as _, Sha256};

use super::reject::RequestReject;
use super::tolerance::OutageTolerance;
use crate::admission::authentication::Timing;
use crate::api::throttle::ThrottledAs;
use crate::channels::{Channel, Channels};
use crate::limits::DELIVER_REQUEST_BYTES_MAX;

/// What is known of the connection that a request came over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientConnection {
    /// The client's address, for log lines.
    pub address: String,
    /// How the client's requests are tied to its TLS certificate.
    pub binding: TlsBinding,
    /// The identity under which the client's envelopes are throttled; `None` if it showed no certificate.
    pub throttled_as: Option<ThrottledAs>,
    /// The public key of the client's certificate, in DER.
    pub key: Option<Bytes>,
}

impl ClientConnection {
    /// A connection without a client certificate. Its Deliver requests need no `tls_cert_hash`.
    #[must_use]
    pub fn unbound(address: impl Into<String>) -> Self {
        Self { address: address.into(), binding: TlsBinding::NotRequired, throttled_as: None, key: None }
    }

    /// A connection with mutual TLS, whose requests must carry the hash of the client's certificate. `certificate` is
    /// in DER, and the listener has verified it.
    #[must_use]
    pub fn over_tls(address: impl Into<String>, certificate: &[u8]) -> Self {
        let binding = TlsBinding::Required { certificate_hash: Sha256::digest(certificate).into() };
        Self { binding, ..Self::showing(address, certificate) }
    }

    /// A connection whose client has shown this certificate, in DER, although none is required.
    #[must_use]
    pub fn showing(address: impl Into<String>, certificate: &[u8]) -> Self {
        let key = Certificate::from_der(certificate).ok().map(|parsed| parsed.spki_der().clone());
        Self { throttled_as: Some(ThrottledAs::holder_of(certificate)), key, ..Self::unbound(address) }
    }

    /// Whether the client has shown a TLS key of one of the channel's consenters.
    pub(super) fn is_consenter_of(&self, channel: &Channel) -> bool {
        self.key.as_ref().is_some_and(|key| {
            let has_key = |it: &Consenter| it.client_tls_cert.spki_der() == key || it.server_tls_cert.spki_der() == key;
            channel.config().consenters().iter().any(has_key)
        })
    }
}

/// Whether Deliver requests must carry the hash of the client's TLS certificate. They must only with mutual TLS
/// (fabric-channel/CONTRACT.md#deliver).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsBinding {
    /// No TLS, or the listener does not require client certificates.
    NotRequired,
    /// The listener requires client certificates.
    Required {
        /// The SHA-256 of the client's certificate in DER, which requests must carry as `tls_cert_hash`.
        certificate_hash: [u8; 32],
    },
}

/// Decodes a request, checks its timestamp and its TLS binding, and finds the channel that it names.
pub(super) fn open(
    request: Bytes,
    channels: &Channels,
    client: &ClientConnection,
    timing: &Timing,
) -> Result<(Envelope, Arc<Channel>), RequestReject> {
    if request.len() > DELIVER_REQUEST_BYTES_MAX {
        return Err(RequestReject::TooLarge(request.len()));
    }
    let envelope = Envelope::decode(request).map_err(RequestReject::Unreadable)?;
    if let Err(error @ EnvelopeError::MalformedSignatureHeader(_)) = envelope.signature_header() {
        return Err(RequestReject::Unreadable(error.clone()));
    }
    check_timestamp(envelope.channel_header(), timing.clock.now(), timing.authentication.time_window)?;
    check_binding(envelope.channel_header(), client.binding)?;
    let name = envelope.channel_id();
    let missing =
        || if channels.is_expected(name) { RequestReject::Unavailable } else { RequestReject::UnknownChannel };
    let channel = channels.find(name).ok_or_else(missing)?;
    Ok((envelope, channel))
}

/// Decodes a request's seek info, and checks that the channel's state allows serving this reader.
pub(super) fn seek(envelope: &Envelope, channel: &Channel) -> Result<(SeekInfo, OutageTolerance), RequestReject> {
    let seek = SeekInfo::decode(envelope.data().clone()).map_err(RequestReject::SeekInfo)?;
    let tolerance = OutageTolerance::of(envelope, &seek);
    if !tolerance.is_served(channel, channel.state()) {
        return Err(RequestReject::Unavailable);
    }
    Ok((seek, tolerance))
}

fn check_timestamp(header: &ChannelHeader, now: SystemTime, window: Duration) -> Result<(), RequestReject> {
    let timestamp = header.timestamp.as_ref().ok_or(RequestReject::NoTimestamp)?;
    let theirs = i128::from(timestamp.seconds) * NANOS_PER_SECOND + i128::from(timestamp.nanos);
    let ours = match now.duration_since(UNIX_EPOCH) {
        Ok(since) => since.as_nanos() as i128,
        Err(before) => -(before.duration().as_nanos() as i128),
    };
    if (ours - theirs).unsigned_abs() > window.as_nanos() {
        return Err(RequestReject::Timestamp);
    }
    Ok(())
}

fn check_binding(header: &ChannelHeader, binding: TlsBinding) -> Result<(), RequestReject> {
    match binding {
        TlsBinding::Required { certificate_hash } if header.tls_cert_hash != certificate_hash[..] => {
            Err(RequestReject::Binding)
        }
        _ => Ok(()),
    }
}

const NANOS_PER_SECOND: i128 = 1_000_000_000;
