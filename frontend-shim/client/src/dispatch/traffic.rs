//! What a frontend sees of its group's load: the requests in flight, and how full the open blocks are.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use fabric_proto::ChannelId;
use mod_smart::Digest;

use super::amount::{Amount, OpenBlock};
use crate::batching_delay::Latencies;
use crate::limits::{DISPATCH_TIMEOUT_MAX, DISPATCH_TIMEOUT_MIN, GATHER_MAX, UNDER_WAY_MAX};

#[derive(Debug, Default)]
pub(super) struct Traffic {
    /// The requests that have reached this frontend's node and are not delivered, oldest first. A request has one entry
    /// for each of its channels.
    in_flight: VecDeque<InFlight>,
    channels: BTreeMap<ChannelId, Channel>,
    /// The times from a request's arrival at this frontend's node to its delivery.
    pub(super) decisions: Latencies,
    /// The times from arrival to delivery for this frontend's own requests. They include the path to the leader, and
    /// the leader timeout bounds them.
    pub(super) own_decisions: Latencies,
    /// When two envelopes were last in flight at the same time.
    overlapped_at: Option<Instant>,
}

#[derive(Debug)]
struct InFlight {
    request: Digest,
    is_own: bool,
    since: Instant,
    channel: ChannelId,
    amount: Amount,
}

#[derive(Debug, Default)]
struct Channel {
    open: Option<OpenBlock>,
    in_flight: Amount,
}

impl Traffic {
    pub(super) fn on_request(
        &mut self,
        request: Digest,
        is_own: bool,
        channel: &ChannelId,
        amount: Amount,
        now: Instant,
    ) {
        // Old entries are dropped: a request may never be delivered, or may have been delivered before it was reported
        // here.
        while self.in_flight.len() >= UNDER_WAY_MAX
            || self.in_flight.front().is_some_and(|oldest| now >= oldest.since + DISPATCH_TIMEOUT_MAX)
        {
            self.remove(0);
        }
        if amount.envelopes > 1 || !self.is_idle(now) {
            self.overlapped_at = Some(now);
        }
        self.channels.entry(channel.clone()).or_default().in_flight.add(amount);
        self.in_flight.push_back(InFlight { request, is_own, since: now, channel: channel.clone(), amount });
    }

    pub(super) fn on_delivered(&mut self, request: Digest, now: Instant) {
        let Some(at) = self.in_flight.iter().position(|it| it.request == request) else { return };
        let took = now.saturating_duration_since(self.in_flight[at].since);
        if self.in_flight[at].is_own {
            self.own_decisions.add(took, now);
            self.decisions.add(took, now);
        } else {
            // Cap the time of another frontend's request. A faulty frontend can have its request arrive long before any
            // leader has to order it, and would inflate the timeouts.
            self.decisions.add(took.min(self.own_decisions.usual().max(DISPATCH_TIMEOUT_MIN)), now);
        }
        while self.in_flight.get(at).is_some_and(|it| it.request == request) {
            self.remove(at);
        }
    }

    pub(super) fn set_open_block(&mut self, channel: &ChannelId, open: Option<OpenBlock>) {
        match open {
            Some(open) => self.channels.entry(channel.clone()).or_default().open = Some(open),
            None => drop(self.channels.remove(channel)),
        }
    }

    /// Whether no undelivered request has reached this frontend's node within the last `GATHER_MAX`.
    pub(super) fn is_idle(&self, now: Instant) -> bool {
        self.in_flight.back().is_none_or(|newest| now >= newest.since + GATHER_MAX)
    }

    /// Whether envelopes have lately come so closely that several could share a decision.
    pub(super) fn is_busy(&self, now: Instant) -> bool {
        self.overlapped_at.is_some_and(|at| now < at + BUSY_FOR)
    }

    /// Whether `more` envelopes would complete a block, on top of the envelopes in flight. True if that is not known.
    pub(super) fn completes_block(&self, channel: &ChannelId, more: Amount) -> bool {
        let Some(Channel { open: Some(open), in_flight }) = self.channels.get(channel) else { return true };
        let before = (open.content.envelopes + in_flight.envelopes) % open.capacity.envelopes.max(1);
        let bytes_before = if before == open.content.envelopes + in_flight.envelopes {
            open.content.bytes + in_flight.bytes
        } else {
            0
        };
        before + more.envelopes >= open.capacity.envelopes || bytes_before + more.bytes > open.capacity.bytes
    }

    /// How long an envelope may wait to be batched with others. At most a quarter of the channel's batch timeout,
    /// because the batch timer starts only when the envelope is ordered.
    pub(super) fn gather_max(&self, channel: &ChannelId) -> Duration {
        let open = self.channels.get(channel).and_then(|channel| channel.open);
        open.map_or(Duration::ZERO, |open| (open.timeout / 4).min(GATHER_MAX))
    }

    fn remove(&mut self, at: usize) {
        let Some(InFlight { channel, amount, .. }) = self.in_flight.remove(at) else { return };
        if let Some(channel) = self.channels.get_mut(&channel) {
            channel.in_flight.subtract(amount);
        }
    }
}

const BUSY_FOR: Duration = Duration::from_millis(100);
