//! The last reply to each caller (connected client), so that a call (batch of operations) that comes again is answered
//! and not executed.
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
    /// How many calls (batches of operations) of all clients have been recorded. The value of this counter right after
    /// a call is the key of that call's entry, called its *place*.
    calls: u64,
    /// The value of the call counter at the newest stored reply that was evicted. A call that was first sent before
    /// then may have been executed and forgotten.
    evicted: u64,
    entries: BTreeMap<u64, Entry>,
    places: BTreeMap<Caller, u64>,
    /// The keys of the stored replies whose results have not been dropped for space. `bytes` is the total size of those
    /// results.
    with_results: BTreeSet<u64>,
    bytes: usize,
}

#[derive(Clone, Debug)]
struct Entry {
    peer: Peer,
    number: u64,
    /// Whether this call is known to be the client's latest. If not, a reply that was evicted from the table may have
    /// been to a call with a higher number.
    is_certain: bool,
    /// The encoded results of the client's last batch of operations. Empty once they have been dropped for space, or if
    /// they are unknown.
    outcome: Bytes,
}

/// Whether a decided batch of operations must be executed, or has been executed before.
pub(super) enum Verdict {
    New,
    Executed,
    /// The client's last reply may have been evicted from the table, so these operations may have been executed
    /// already.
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

    /// Stores the reply to a client's latest batch of operations, in place of its previous one. `outcome` is `None` for
    /// a [`Verdict::Doubtful`] batch, which was not executed now.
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
            // Copy the results, so that one stored reply does not keep the buffer with all the others in memory.
            let outcome = Bytes::copy_from_slice(&reader.bytes()?);
            replies.insert(place, Entry { peer: Peer { caller, client }, number, is_certain, outcome });
            Ok(())
        })?;
        Ok(replies)
    }
}
