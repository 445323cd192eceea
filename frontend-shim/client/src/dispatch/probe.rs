//! Distinguishes an envelope that nobody will order from one that this frontend's node has not reached yet.
//!
//! Both kinds are overdue. But if our node lags or the group is slow, submitting copies adds to the load that is the
//! cause. So one overdue envelope goes ahead in a request of our own, the *probe*. The other envelopes follow only if
//! the probe overtakes them. To hold them back, a faulty leader must delay a correct frontend's request.

use std::collections::BTreeSet;
use std::time::Instant;

use mod_smart::Digest;

use super::envelope::{EnvelopeDigest, Source};
use crate::limits::{UNDER_WAY_MAX, WAIT_MAX};

#[derive(Debug, Default)]
pub(super) struct Probe {
    under_way: Option<UnderWay>,
    /// The submission time of the last test request (probe) that this frontend's node has executed. Envelopes that were
    /// overdue by then are not just late.
    passed: Option<Instant>,
}

#[derive(Debug)]
struct UnderWay {
    since: Instant,
    /// This frontend's requests that have reached its node since an overdue envelope was submitted as a test (the
    /// probe). Any of them counts as the probe, because the probe itself may be renumbered or lost.
    requests: BTreeSet<Digest>,
    /// The overdue envelope that was submitted as a test, if the leader was expected to submit it and no other
    /// frontend's request has held it since.
    unseen: Option<(EnvelopeDigest, Source)>,
}

impl Probe {
    /// Whether this frontend's node has executed a test request (probe) that was submitted at or after `due`. If so, an
    /// envelope that was overdue at `due` is not just late.
    pub(super) fn has_overtaken(&self, due: Instant) -> bool {
        self.passed.is_some_and(|since| due <= since)
    }

    /// When the test request (probe) that is under way counts as lost, as when a state transfer skips its decision.
    pub(super) fn expiry(&self) -> Option<Instant> {
        self.under_way.as_ref().map(|probe| probe.since + WAIT_MAX)
    }

    /// Records the submission of an overdue envelope, which becomes the test of whether the group is only slow (the
    /// probe), unless such a test is under way.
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

    /// Records that this frontend's node has executed a request. If that was the test request (probe), and no other
    /// frontend had its envelope, returns the client connection that sent the envelope.
    pub(super) fn on_delivered(&mut self, request: Digest) -> Option<Source> {
        let probe = self.under_way.take_if(|probe| probe.requests.contains(&request))?;
        self.passed = Some(probe.since);
        probe.unseen.map(|(_, source)| source)
    }
}
