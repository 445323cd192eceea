//! Decides whether a follower's frontend forwards its envelopes to the leader's frontend.
//!
//! Forwarding saves a request and often a decision for each envelope. But it adds a hop, and the leader then sends the
//! envelope to every member. So frontends forward only where members are near each other and the load is light.

use std::time::{Duration, Instant};

use mod_smart::ReplicaId;

use super::backoff::Backoff;
use super::envelope::EnvelopeDigest;
use super::traffic::Traffic;
use crate::limits::{
    DISPATCH_TIMEOUT_MIN, ENVELOPE_OVERHEAD_BYTES, FORWARD_DECISION_MAX, FORWARD_LEADER_BYTES_PER_S,
    FORWARDED_ENVELOPE_BYTES_MAX,
};

#[derive(Debug)]
pub(super) struct Forwarding {
    /// How many bytes of envelopes one frontend may forward to the leader in one `PERIOD`.
    allowance: usize,
    /// The bytes of the envelopes that were candidates for forwarding in the current `PERIOD`. Above the allowance the
    /// load counts as heavy, and forwarding pauses.
    own: Meter,
    heavy_until: Option<Instant>,
    /// The bytes that each member has forwarded to this frontend in the current period.
    members: Vec<Meter>,
    pub(super) backoff: Backoff,
    /// The last envelope that this frontend submitted itself. Forwarded envelopes could overtake it until it is
    /// ordered.
    submitted: Option<(EnvelopeDigest, Instant)>,
    /// The digests of the envelopes to forward to the leader, in this order. They wait until the last envelope that
    /// this frontend submitted itself is ordered.
    pub(super) deferred: Vec<EnvelopeDigest>,
}

#[derive(Clone, Debug, Default)]
struct Meter {
    period_began: Option<Instant>,
    bytes: usize,
}

impl Meter {
    /// Counts an envelope, and returns the total bytes counted in the current `PERIOD`.
    fn add(&mut self, bytes: usize, now: Instant) -> usize {
        if self.period_began.is_none_or(|began| now >= began + PERIOD) {
            (self.period_began, self.bytes) = (Some(now), 0);
        }
        self.bytes = self.bytes.saturating_add(bytes + ENVELOPE_OVERHEAD_BYTES);
        self.bytes
    }
}

impl Forwarding {
    pub(super) fn new(members: usize) -> Self {
        // Divide the leader's bandwidth among the frontends: every other member may forward, and the leader sends each
        // envelope on to every other member.
        let others = members.saturating_sub(1).max(1);
        Self {
            allowance: FORWARD_LEADER_BYTES_PER_S / PERIODS_PER_S as usize / (others * others),
            own: Meter::default(),
            heavy_until: None,
            members: vec![Meter::default(); members],
            backoff: Backoff::default(),
            submitted: None,
            deferred: Vec::new(),
        }
    }

    /// Counts an envelope towards this frontend's load, and returns whether to forward it to the leader instead of
    /// submitting it.
    pub(super) fn should_forward(&mut self, bytes: usize, traffic: &Traffic, now: Instant) -> bool {
        // Above the allowance, stop forwarding for a whole `HEAVY_FOR`. Each switch from forwarding to submitting sends
        // the waiting envelopes again, so switches must be rare.
        if self.own.add(bytes, now) > self.allowance {
            self.heavy_until = Some(now + HEAVY_FOR);
        }
        bytes <= FORWARDED_ENVELOPE_BYTES_MAX
            && self.heavy_until.is_none_or(|until| now >= until)
            && self.backoff.is_over(now)
            && traffic.is_busy(now)
            && traffic.own_decisions.fastest().is_some_and(|fastest| fastest <= FORWARD_DECISION_MAX)
    }

    /// Counts an envelope that a member has forwarded, and returns whether a correct member could have forwarded it.
    /// The member's rate-limit periods are not aligned with this frontend's, so twice its allowance may arrive in one
    /// period.
    pub(super) fn admits(&mut self, member: ReplicaId, bytes: usize, now: Instant) -> bool {
        let total = self.members.get_mut(member.index()).map(|meter| meter.add(bytes, now));
        bytes <= FORWARDED_ENVELOPE_BYTES_MAX && total.is_some_and(|total| total <= 2 * self.allowance)
    }

    pub(super) const fn on_submitted(&mut self, digest: EnvelopeDigest, now: Instant) {
        self.submitted = Some((digest, now));
    }

    pub(super) fn on_ordered(&mut self, digest: &EnvelopeDigest) {
        self.submitted.take_if(|(submitted, _)| submitted == digest);
    }

    /// Takes the envelopes that may be forwarded now. They wait only a bounded time for the last submitted envelope,
    /// because that one may have been skipped.
    pub(super) fn take_ready(&mut self, now: Instant) -> Vec<EnvelopeDigest> {
        self.submitted.take_if(|(_, at)| now >= *at + DISPATCH_TIMEOUT_MIN);
        if self.submitted.is_some() { Vec::new() } else { std::mem::take(&mut self.deferred) }
    }
}

const HEAVY_FOR: Duration = Duration::from_secs(1);
const PERIODS_PER_S: u32 = 10;
const PERIOD: Duration = Duration::from_millis(1000 / PERIODS_PER_S as u64);
