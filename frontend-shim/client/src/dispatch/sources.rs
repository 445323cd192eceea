//! Learns which clients send their envelopes to the other orderers too.
//!
//! A gateway sends every envelope of a `BFT` channel to all orderers, and never does so on an `etcdraft` channel.
//! Nothing in a call says which kind of client it comes from, but the copies in other frontends' requests show it.

use std::collections::BTreeMap;
use std::time::Instant;

use super::backoff::Backoff;
use super::envelope::{EnvelopeDigest, Source};
use crate::limits::SOURCES_MAX;

#[derive(Debug, Default)]
pub(super) struct Sources(BTreeMap<Source, History>);

/// What a frontend has learnt about one pair of client connection and channel.
#[derive(Debug, Default)]
pub(super) struct History {
    /// How many envelopes the client has lately sent on this connection and channel. `copies` counts those that another
    /// orderer had too.
    envelopes: u16,
    copies: u16,
    sends_to_all: bool,
    backoff: Backoff,
    /// The last envelope of this client connection and channel that had to wait for another frontend's request.
    pub(super) last_waiting: Option<EnvelopeDigest>,
}

impl Sources {
    /// Counts an envelope of this client connection and channel. If `SOURCES_MAX` of them are tracked already, a new
    /// one evicts another, whose history is then lost.
    pub(super) fn on_envelope(&mut self, source: Source) -> &mut History {
        if self.0.len() >= SOURCES_MAX && !self.0.contains_key(&source) {
            let next = self.0.range(source..).chain(&self.0).next().map(|(other, _)| *other);
            next.map(|other| self.0.remove(&other));
        }
        let history = self.0.entry(source).or_default();
        if history.envelopes >= ENVELOPES_COUNTED {
            (history.envelopes, history.copies) = (history.envelopes / 2, history.copies / 2);
        }
        history.envelopes += 1;
        history
    }

    pub(super) fn get_mut(&mut self, source: Source) -> Option<&mut History> {
        self.0.get_mut(&source)
    }

    pub(super) fn sends_to_all(&self, source: Source) -> bool {
        self.0.get(&source).is_some_and(History::sends_to_all)
    }

    /// Records that another orderer also had an envelope of this client connection and channel.
    pub(super) fn on_copy(&mut self, source: Source, now: Instant) {
        let Some(history) = self.0.get_mut(&source) else { return };
        history.copies = (history.copies + 1).min(history.envelopes);
        history.sends_to_all |=
            history.copies >= COPIES_MIN && 2 * history.copies >= history.envelopes && history.backoff.is_over(now);
    }

    /// Stops assuming that this client connection sends to all orderers, because the leader did not have an envelope
    /// that it was expected to have.
    pub(super) fn on_missed(&mut self, source: Source, now: Instant) {
        let Some(history) = self.0.get_mut(&source) else { return };
        (history.envelopes, history.copies, history.sends_to_all) = (0, 0, false);
        history.backoff.on_failed(now);
    }
}

impl History {
    pub(super) const fn sends_to_all(&self) -> bool {
        self.sends_to_all
    }
}

/// How many of a client's envelopes other orderers must have had too, to show that a client sends to all orderers.
/// Fewer copies may be retries.
const COPIES_MIN: u16 = 3;

/// At this many envelopes a client connection's counts of envelopes, and of copies at other orderers, are halved, so
/// that recent envelopes weigh more.
const ENVELOPES_COUNTED: u16 = 256;
