//! The fast path through admission for an envelope that this process has [validated before](crate::channels::known).

use bytes::Bytes;
use fabric_proto::Envelope;
use frontend_client::dispatch::EnvelopeDigest;

use super::authentication::Timing;
use super::order::Order;
use super::outcome::{Admissible, Admitted, ValidationResult};
use super::refusal::check_ready;
use crate::channels::known::Known;
use crate::channels::{Channel, Channels};

/// Admits an envelope that is in the cache of validated envelopes, without verifying its signature again. Refuses it if
/// its channel is not ready. Returns `None` if the envelope is not cached, its creator has expired or the disk is
/// nearly full: the caller then runs the full validation, which words any refusal.
pub(crate) fn admit(channels: &Channels, bytes: &Bytes, timing: &Timing) -> Option<(ValidationResult, EnvelopeDigest)> {
    let known = channels.known().find(bytes)?;
    let envelope = Envelope::decode(bytes.clone()).ok()?;
    let channel = channels.find(envelope.channel_id())?;
    let config = channel.config();
    let digest = known.under(&config)?;
    // Look the creator up only in the MSP's cache. Deserialising an identity could validate a certificate chain, which
    // is slow and may run only on the validation threads.
    let creator = config.msps().cached(&envelope.signature_header().ok()?.creator)?;
    let is_unexpired = |now| now < creator.certificate().not_after_unix_s();
    let is_permitted = channels.room().lack().is_none() && timing.moment().expiry_unix_s().is_none_or(is_unexpired);
    let what = Admissible::Ordinary(Order::Envelope { sequence: config.sequence(), envelope: bytes.clone() });
    let verdict = check_ready(&channel, false).map(|()| Admitted { channel: channel.clone(), what });
    let header_type = Some(envelope.header_type());
    is_permitted.then_some((ValidationResult { channel: Some(channel), header_type, verdict }, digest))
}

/// Remembers an ordinary envelope that has passed full validation, and returns its digest. Does nothing in a standalone
/// frontend.
pub(crate) fn remember(validation: &ValidationResult) -> Option<EnvelopeDigest> {
    let Admitted { channel, what } = validation.verdict.as_ref().ok()?;
    keep(channel, what)
}

/// Caches an ordinary envelope that has passed the filters, whether or not its channel is ready. Returns the envelope's
/// digest, or `None` if the cache is off.
pub(super) fn keep(channel: &Channel, what: &Admissible) -> Option<EnvelopeDigest> {
    let Admissible::Ordinary(order) = what else { return None };
    let digest = channel.known().is_enabled().then(|| Envelope::digest_of(order.envelope()))?;
    let config = channel.config();
    if config.sequence() == order.sequence() {
        channel.known().keep(vec![Known::new(order.envelope().clone(), digest, &config)], order.envelope().len());
    }
    Some(digest)
}
