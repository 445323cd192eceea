//! Tells an envelope that nobody will order from one that our node has not come to yet.
//!
//! Both are overdue. But if our node lags or the group is slow, copies add to the load that is the cause. So one overdue
//! envelope goes ahead in a request of our own, the *probe*. The others follow only if that overtakes them. To hold them
//! back, a faulty leader must delay a correct frontend's request.

use std::collections::BTreeSet;
use std::time::Instant;

use mod_smart::Digest;

use super::{EnvelopeDigest, Source};
use crate::limits::{UNDER_WAY_MAX, WAIT_MAX};

#[derive(Debug, Default)]
pub(super) struct Probe {
    under_way: Option<UnderWay>,
    /// When the last one that our node has executed was submitted.
    passed: Option<Instant>,
}

#[derive(Debug)]
struct UnderWay {
    since: Instant,
    /// Our requests that have reached our node since. Any of them stands for the probe, which may be renumbered or lost.
    requests: BTreeSet<Digest>,
    /// Its envelope, if we expected it from the leader and have seen no sign of that since.
    unseen: Option<(EnvelopeDigest, Source)>,
}

impl Probe {
    /// Has our node executed a request that we made when this time had come?
    pub(super) fn has_overtaken(&self, due: Instant) -> bool {
        self.passed.is_some_and(|since| due <= since)
    }

    /// When the probe that is under way counts as lost. A state transfer may skip its decision.
    pub(super) fn expiry(&self) -> Option<Instant> {
        self.under_way.as_ref().map(|probe| probe.since + WAIT_MAX)
    }

    /// An overdue envelope is submitted. It becomes the probe, unless one is under way.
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

    /// Another frontend has put these envelopes into a request.
    pub(super) fn on_copies(&mut self, digests: &[EnvelopeDigest]) {
        if let Some(probe) = &mut self.under_way {
            probe.unseen.take_if(|(digest, _)| digests.contains(digest));
        }
    }

    /// Our node has executed a request. If that ends a probe whose envelope no other frontend had, returns its source.
    pub(super) fn on_delivered(&mut self, request: Digest) -> Option<Source> {
        let probe = self.under_way.take_if(|probe| probe.requests.contains(&request))?;
        self.passed = Some(probe.since);
        probe.unseen.map(|(_, source)| source)
    }
}
