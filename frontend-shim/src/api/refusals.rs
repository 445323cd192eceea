//! Logs why clients are refused. The answers to the clients keep Fabric's texts, which often name no cause.

use std::fmt::Display;

use bytes::Bytes;
use fabric_proto::Envelope;
use fabric_proto::common::Status;
use replica_host::log::pace::LogPace;
use replica_host::log::printable::bounded;
use tracing::Level;

use crate::channels::Channels;

/// Logs the refusals of Broadcast or of Deliver. FORBIDDEN, SERVICE_UNAVAILABLE and the remaining statuses each have
/// their own rate limit, so that a frequent kind hides no other.
#[derive(Debug, Default)]
pub(super) struct RefusalLog {
    forbidden: LogPace,
    unavailable: LogPace,
    other: LogPace,
}

/// The details of one refused request, for its log line.
pub(super) struct Refused<'a> {
    /// What was refused, such as "an envelope".
    pub(super) what: &'static str,
    pub(super) client: &'a str,
    pub(super) status: Status,
    pub(super) why: &'a dyn Display,
    /// The refused message. Empty if it was not read.
    pub(super) request: Bytes,
}

impl RefusalLog {
    /// Logs a refusal, subject to the rate limit. The request is decoded and verified again only if a line is written.
    pub(super) fn note(&self, channels: &Channels, Refused { what, client, status, why, request }: Refused<'_>) {
        let pace = match status {
            Status::Forbidden => &self.forbidden,
            Status::ServiceUnavailable => &self.unavailable,
            _ => &self.other,
        };
        let held_back = pace.due();
        if held_back.is_none() && !tracing::enabled!(Level::DEBUG) {
            return;
        }
        let (request, status, why) = (Envelope::decode(request).ok(), status.as_str_name(), why.to_string());
        let creator = request.as_ref().and_then(|request| describe_creator(channels, request));
        let (channel, creator) = (request.as_ref().map(|it| bounded(it.channel_id())), creator.as_deref().map(bounded));
        let (channel, creator, why) = (channel.as_deref(), creator.as_deref(), bounded(&why));
        match held_back {
            Some(held_back) => tracing::warn!(client, channel, status, creator, held_back, "refused {what}: {why}"),
            None => tracing::debug!(client, channel, status, creator, "refused {what}: {why}"),
        }
    }
}

/// Describes the identity that a request claims, and why its certificate or signature is invalid, if it is.
fn describe_creator(channels: &Channels, request: &Envelope) -> Option<String> {
    let config = channels.find(request.channel_id())?.config();
    let identity = match config.msps().deserialise(&request.signature_header().ok()?.creator) {
        Ok(identity) => identity,
        Err(unknown) => return Some(unknown.to_string()),
    };
    Some(match (identity.validity(), identity.verify(request.payload(), request.signature())) {
        (Err(invalid), _) => format!("{identity}: {invalid}"),
        (_, Err(wrong)) => format!("{identity}: {wrong}"),
        _ => identity.to_string(),
    })
}
