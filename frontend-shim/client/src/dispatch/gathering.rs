//! The batch of envelopes that the leader's frontend collects before it submits them as one request.
//!
//! An envelope that completes no block gains nothing from an early decision but an early SUCCESS. So a batch is sent
//! when it completes a block, when no more envelopes come, or after a short time. That makes about one decision for
//! each block, on processors that are idle when the decision begins.

use std::collections::BTreeMap;
use std::time::Instant;

use fabric_proto::ChannelId;

use super::amount::Amount;
use super::envelope::{Envelope, EnvelopeDigest, Source};
use super::traffic::Traffic;
use crate::limits::{BATCH_BYTES_MAX, BATCH_ENVELOPES_MAX, GATHER_MAX, GATHER_QUIET};

#[derive(Debug)]
pub(super) struct Gathering<E> {
    envelopes: Vec<(E, EnvelopeDigest)>,
    channels: BTreeMap<ChannelId, Amount>,
    total: Amount,
    /// The latest time at which the batch must be sent, and when its last envelope came.
    times: Option<(Instant, Instant)>,
    /// Large envelopes in the batch that other members probably hold too. The batch waits for their announcements, so
    /// that those members can be sent digests instead.
    pub(super) awaited: Vec<(EnvelopeDigest, Source)>,
    /// Set if the previous batch held several envelopes: until when that counts as a sign of several clients.
    shared_until: Option<Instant>,
}

impl<E: Envelope> Gathering<E> {
    pub(super) const fn new() -> Self {
        Self {
            envelopes: Vec::new(),
            channels: BTreeMap::new(),
            total: Amount { envelopes: 0, bytes: 0 },
            times: None,
            awaited: Vec::new(),
            shared_until: None,
        }
    }

    pub(super) fn add(&mut self, envelope: E, digest: EnvelopeDigest, traffic: &Traffic, now: Instant) {
        let (amount, latest) = (Amount::one(envelope.bytes()), now + traffic.gather_max(envelope.channel()));
        self.times = Some((self.times.map_or(latest, |(before, _)| before.min(latest)), now));
        self.channels.entry(envelope.channel().clone()).or_default().add(amount);
        self.total.add(amount);
        self.envelopes.push((envelope, digest));
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let (latest, last_came) = self.times?;
        Some(if self.awaited.is_empty() { latest.min(last_came + GATHER_QUIET) } else { latest })
    }

    /// Whether the batch should be sent now. Only the channel `changed` is checked for a complete block; `None` checks
    /// all.
    pub(super) fn is_due(&self, changed: Option<&ChannelId>, traffic: &Traffic, now: Instant) -> bool {
        let Some(deadline) = self.deadline() else { return false };
        if now >= deadline || self.total.envelopes >= BATCH_ENVELOPES_MAX {
            return true;
        }
        let completes = |(channel, amount): (&ChannelId, &Amount)| traffic.completes_block(channel, *amount);
        let completes_block = match changed {
            Some(channel) => self.channels.get_key_value(channel).is_some_and(completes),
            None => self.channels.iter().any(completes),
        };
        // A lone client sends nothing more until it has its answer, so its envelope should not wait for others.
        let is_alone =
            self.total.envelopes == 1 && traffic.is_idle(now) && self.shared_until.is_none_or(|until| now >= until);
        self.awaited.is_empty() && (completes_block || is_alone || self.total.bytes >= BATCH_BYTES_MAX)
    }

    pub(super) fn take(&mut self, now: Instant) -> Vec<(E, EnvelopeDigest)> {
        let shared_until = (self.total.envelopes > 1).then(|| now + GATHER_MAX);
        std::mem::replace(self, Self { shared_until, ..Self::new() }).envelopes
    }
}
