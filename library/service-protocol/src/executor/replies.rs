//! The last reply to each caller, so that a call that comes again is answered and not executed.
//!
//! The consensus orders a *request* at most once. But a caller puts its call into a new request when its session has
//! ended or the membership has changed, without knowing whether the first request was executed. This table detects such
//! repeats.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use mod_smart::codec::{CodecError, Reader, Writer};

use crate::command::Call;
use crate::identity::{Caller, Peer, PublicKey};
use crate::limits::{CALLERS_MAX, REMEMBERED_BYTES_MAX};

#[derive(Clone, Debug, Default)]
pub(super) struct Replies {
    /// How many calls have been recorded. An entry's *place* is this count right after its call.
    calls: u64,
    /// The place of the newest entry that was evicted.
    evicted: u64,
    entries: BTreeMap<u64, Entry>,
    places: BTreeMap<Caller, u64>,
    /// The places of the entries that still have their results. `bytes` is the total size of those results.
    with_results: BTreeSet<u64>,
    bytes: usize,
}

#[derive(Clone, Debug)]
struct Entry {
    peer: Peer,
    number: u64,
    /// Whether this call is known to be the caller's latest. If not, an evicted entry may have had a higher number.
    is_certain: bool,
    /// The encoded outcome of the call. Empty once the outcome is forgotten.
    outcome: Bytes,
}

/// What to do with a call.
pub(super) enum Verdict {
    New,
    Executed,
    /// The caller's entry may have been evicted, so the call may have been executed already.
    Doubtful,
}

impl Replies {
    pub(super) const fn calls(&self) -> u64 {
        self.calls
    }

    pub(super) fn last_call(&self, caller: Caller) -> Option<u64> {
        self.entry(caller).map(|entry| entry.number)
    }

    pub(super) fn classify(&self, caller: Caller, call: &Call) -> Verdict {
        match self.entry(caller) {
            Some(entry) if call.number <= entry.number => Verdict::Executed,
            Some(entry) if entry.is_certain => Verdict::New,
            _ if call.repeated_since.is_some_and(|since| since < self.evicted) => Verdict::Doubtful,
            _ => Verdict::New,
        }
    }

    pub(super) fn outcome(&self, peer: Peer, number: u64) -> Option<Bytes> {
        let entry = self.entry(peer.caller).filter(|entry| entry.peer == peer && entry.number == number)?;
        Some(entry.outcome.clone())
    }

    /// Replaces the caller's entry. A [`Verdict::Doubtful`] call has no outcome.
    pub(super) fn remember(&mut self, peer: Peer, number: u64, outcome: Option<Bytes>) {
        if let Some(&place) = self.places.get(&peer.caller) {
            self.remove(place);
        }
        self.calls += 1;
        let (is_certain, outcome) = (outcome.is_some(), outcome.unwrap_or_default());
        self.insert(self.calls, Entry { peer, number, is_certain, outcome });
        if self.entries.len() > CALLERS_MAX
            && let Some((&oldest, _)) = self.entries.first_key_value()
        {
            self.evicted = oldest;
            self.remove(oldest);
        }
        while self.bytes > REMEMBERED_BYTES_MAX
            && let Some(entry) = self.with_results.pop_first().and_then(|oldest| self.entries.get_mut(&oldest))
        {
            self.bytes -= std::mem::take(&mut entry.outcome).len();
        }
    }

    fn entry(&self, caller: Caller) -> Option<&Entry> {
        self.entries.get(self.places.get(&caller)?)
    }

    fn insert(&mut self, place: u64, entry: Entry) {
        self.places.insert(entry.peer.caller, place);
        self.with_results.extend((!entry.outcome.is_empty()).then_some(place));
        self.bytes += entry.outcome.len();
        self.entries.insert(place, entry);
    }

    fn remove(&mut self, place: u64) {
        let Some(entry) = self.entries.remove(&place) else { return };
        self.places.remove(&entry.peer.caller);
        self.with_results.remove(&place);
        self.bytes -= entry.outcome.len();
    }

    pub(super) fn write(&self, writer: &mut Writer) {
        writer.u64(self.calls);
        writer.u64(self.evicted);
        writer.count(self.entries.len());
        for (place, Entry { peer, number, is_certain, outcome }) in &self.entries {
            writer.u64(*place);
            writer.raw(&peer.caller.0);
            writer.raw(&peer.client.0);
            writer.u64(*number);
            writer.bool(*is_certain);
            writer.bytes(outcome);
        }
    }

    pub(super) fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        let mut replies = Self { calls: reader.u64()?, evicted: reader.u64()?, ..Self::default() };
        reader.list(CALLERS_MAX, 85, |reader| {
            let (place, caller, client) = (reader.u64()?, Caller(reader.array()?), PublicKey(reader.array()?));
            let (number, is_certain) = (reader.u64()?, reader.bool()?);
            // A copy, so that one entry does not pin the results of all others.
            let outcome = Bytes::copy_from_slice(&reader.bytes()?);
            replies.insert(place, Entry { peer: Peer { caller, client }, number, is_certain, outcome });
            Ok(())
        })?;
        Ok(replies)
    }
}
