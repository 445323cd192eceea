//! The status and the text with which Broadcast refuses an envelope, and the check that its channel can take one now.

use channel_life::serving::Verdict;
use fabric_channel::filters::FilterReject;
use fabric_proto::EnvelopeError;
use fabric_proto::common::Status;
use replica_host::log::printable::printable;

use crate::admission::idemix;
use crate::admission::order::SubmitError;
use crate::channels::{Channel, ChannelState, Outage};

/// The answer to an envelope that is not admitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The status of the answer, never SUCCESS.
    pub status: Status,
    /// The text for the `info` field of the answer.
    pub info: String,
}

impl Refusal {
    /// Makes a refusal whose text is one printable line of bounded length. The text may quote the envelope, and no
    /// quota covers it while the answer waits to be sent.
    pub fn new(status: Status, info: impl Into<String>) -> Self {
        let info: String = info.into();
        Self { status, info: printable(&info).into_owned() }
    }

    pub(super) fn unavailable(info: String) -> Self {
        Self::new(Status::ServiceUnavailable, info)
    }

    /// The refusal for a filter's rejection, with `prefix` before its text.
    pub(crate) fn filtered(prefix: &str, reject: &FilterReject) -> Self {
        if let FilterReject::NotAWriter(unsatisfied) = reject {
            idemix::warn_of(unsatisfied);
        }
        let status = if reject.is_forbidden() { Status::Forbidden } else { Status::BadRequest };
        Self::new(status, format!("{prefix}{reject}"))
    }
}

impl From<SubmitError> for Refusal {
    fn from(error: SubmitError) -> Self {
        Self::new(error.status(), error.to_string())
    }
}

/// Checks that this process can take an envelope for the channel now. The channel's [`Verdict`] on whether it is served
/// decides first. A channel may have no verdict, so its outages and its state are checked too.
pub(crate) fn check_ready(channel: &Channel, is_update: bool) -> Result<(), Refusal> {
    if let Some(verdict) = channel.refusal(is_update) {
        return Err(reject_unserved(channel, &verdict));
    }
    if channel.has_outage(Outage::Unserved) {
        let why = channel.with_missing_nodes(Outage::Unserved, "too few of its nodes serve it");
        return Err(reject_try_another_orderer(
            channel.id().as_str(),
            &format!("{why}; /readyz of those that run says why"),
        ));
    }
    if channel.has_outage(Outage::RejectedIdentity) {
        return Err(reject_try_another_orderer(
            channel.id().as_str(),
            "the channel does not accept the identity of this node",
        ));
    }
    if channel.has_outage(Outage::NoQuorum) {
        let why = channel.with_missing_nodes(Outage::NoQuorum, "no quorum of the consenters is in reach");
        return Err(reject_try_another_orderer(channel.id().as_str(), &why));
    }
    if channel.state() == ChannelState::Open {
        return Ok(());
    }
    let info = format!("channel {} does not take envelopes now: not connected to enough nodes", channel.id());
    Err(Refusal::new(Status::ServiceUnavailable, info))
}

/// Turns a 400 or 403 into a 503 if this process does not serve the channel, because its configuration may be outdated.
/// Anybody may get this answer, so it does not say why the channel is not served.
pub(super) fn retryable_unless_served(channel: &Channel, refusal: Refusal) -> Refusal {
    let is_final = matches!(refusal.status, Status::BadRequest | Status::Forbidden);
    // Keep a 400 or 403 if this node still takes config updates. Such a node at worst lacks disk space, and has the
    // newest configuration.
    if !is_final || channel.verdict().is_none_or(|verdict| verdict.takes_updates()) {
        return refusal;
    }
    let why = format!("its configuration here may be outdated, and refuses the envelope: {}", refusal.info);
    reject_try_another_orderer(channel.id().as_str(), &why)
}

pub(super) fn reject_unreadable(error: EnvelopeError) -> Refusal {
    Refusal::new(Status::BadRequest, format!("could not determine channel ID: {error}"))
}

pub(super) fn reject_type(info: &str) -> Refusal {
    Refusal::new(Status::BadRequest, info)
}

pub(crate) fn reject_without_signer() -> Refusal {
    let info = "this orderer takes no config updates: it has no MSP identity to sign their results with";
    Refusal::new(Status::ServiceUnavailable, info)
}

pub(super) fn reject_try_another_orderer(channel: &str, why: &str) -> Refusal {
    Refusal::unavailable(format!("this orderer cannot serve channel {channel} now, try another one: {why}"))
}

/// The 503 for a channel that this process does not serve. Its text includes a machine-readable code for the reason,
/// which the command `orderer restore` reads.
fn reject_unserved(channel: &Channel, verdict: &Verdict) -> Refusal {
    let refusal = reject_try_another_orderer(channel.id().as_str(), &verdict.to_string());
    match verdict.reason() {
        Some(reason) => Refusal::new(refusal.status, reason.coded(&refusal.info)),
        None => refusal,
    }
}

/// The refusal while all ordinary envelopes are paused, for maintenance or lack of space. If the channel is not served,
/// the text carries a machine-readable code for the reason, which the command `orderer restore` reads. The reason's
/// details are left out, because anybody may get this answer.
pub(super) fn reject_paused(channel: &Channel, info: &str) -> Refusal {
    let reason = channel.refusal(false).and_then(|verdict| verdict.reason());
    Refusal::unavailable(reason.map_or_else(|| info.to_owned(), |reason| reason.coded(info)))
}

/// The answer to a client whose envelope could not be submitted to the nodes. The submitter does not know why the nodes
/// take no requests for a channel, so the cause and its remedy come from the channel's serving [`Verdict`].
pub(crate) fn reject_submitted(channel: &Channel, error: SubmitError) -> Refusal {
    match channel.verdict() {
        Some(verdict) if error == SubmitError::NotOpen && verdict.takes_probes() => reject_unserved(channel, &verdict),
        _ => error.into(),
    }
}
