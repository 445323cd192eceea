//! Distinguishes an envelope that nobody will order from one that our node has not reached yet.
//!
//! Both kinds are overdue. But if our node lags or the group is slow, submitting copies adds to the load that is the
//! cause. So one overdue envelope goes ahead in a request of our own, the *probe*. The other envelopes follow only if
//! the probe overtakes them. To hold them back, a faulty leader must delay a correct frontend's request.

use std::collections::BTreeSet;
use std::time::Instant;

use mod_smart::Digest;

use super::{EnvelopeDigest, Source};
use crate::limits::{UNDER_WAY_MAX, WAIT_MAX};

#[derive(Debug, Default)]
pub(super) struct Probe {
    under_way: Option<UnderWay>,
    /// When the last probe that our node has executed was submitted.
    passed: Option<Instant>,
}

#[derive(Debug)]
struct UnderWay {
    since: Instant,
    /// Our requests that have reached our node since the probe was submitted. Any of them counts as the probe, because
    /// the probe itself may be renumbered or lost.
    requests: BTreeSet<Digest>,
    /// The probe's envelope, if the leader was expected to submit it and no other frontend's request has held it since.
    unseen: Option<(EnvelopeDigest, Source)>,
}

impl Probe {
    /// Whether our node has executed a probe that was submitted at or after `due`.
    pub(super) fn has_overtaken(&self, due: Instant) -> bool {
        self.passed.is_some_and(|since| due <= since)
    }

    /// When the probe that is under way counts as lost. A state transfer may skip its decision.
    pub(super) fn expiry(&self) -> Option<Instant> {
        self.under_way.as_ref().map(|probe| probe.since + WAIT_MAX)
    }

    /// Records the submission of an overdue envelope, which becomes the probe unless a probe is under way.
    pub(super) fn on_submitted(&mut self, unseen: Option<(EnvelopeDigest, Source)>, now: Instant) {
        if self.expiry().is_none_or(|expiry| now >= expiry) {
            self.under_way = Some(UnderWay { since: now, requests: BTreeSet::new(), unseen });
        }
    }

    pub(super) fn on_own_request(&mut self, request: Digest) {
        if let Some(probe) = self.under_way.as_mut().filter(|probe| probe.requests.len() < UNDER_WAY_MAX) {
            probe.requests.insert(request);
        }
    }

    /// Records that another frontend has put these envelopes into a request.
    pub(super) fn on_copies(&mut self, digests: &[EnvelopeDigest]) {
        if let Some(probe) = &mut self.under_way {
            probe.unseen.take_if(|(digest, _)| digests.contains(digest));
        }
    }

    /// Records that our node has executed a request. If that ends a probe whose envelope no other frontend had, returns
    /// the envelope's source.
    pub(super) fn on_delivered(&mut self, request: Digest) -> Option<Source> {
        let probe = self.under_way.take_if(|probe| probe.requests.contains(&request))?;
        self.passed = Some(probe.since);
        probe.unseen.map(|(_, source)| source)
    }
}
