//! The state that is replicated in memory beside the tables on disk, and its pages in a checkpoint. Does no I/O.

use std::collections::{BTreeMap, HashMap, VecDeque};

use anyhow::{Context, Result};
use bytes::Bytes;
use prost::Message;
use replicated_service::{At, State};
use sha2::{Digest, Sha256};

use super::advisory::Holders;
use super::database::Entry;
use super::register::{Open, Register, micros, owner};
use crate::limits::{EFFECTS_BYTES_MAX, KEYS_MAX, STAGED_BYTES_MAX};
use crate::messages::{Outcome, Verdict};
use crate::protocol::{Holding, LockRefusal, marked, unmarked};

#[derive(Default)]
pub struct Metadata {
    pub register: Register,
    /// The position of the last ordered operation that has an entry in the database's commit log. `stamp` is that
    /// entry's [chained hash](Entry::stamp).
    pub stored: u64,
    pub stamp: Bytes,
    /// The hash of the first entry in the database's commit log. It identifies the group's history: a group that begins
    /// anew gets another.
    pub history: Bytes,
    last_time_us: u64,
    pub certifier: Certifier,
    pub holders: Holders,
    /// The parts of large commits that have been ordered ahead of their last part, by transaction.
    staged: BTreeMap<u64, Vec<Bytes>>,
}

/// The first page of a checkpoint. It begins with a zero byte, so release 0.2.0 refuses it. Each part of a large commit
/// that is not complete yet follows as a separate page.
#[derive(Message)]
struct Header {
    #[prost(message, required, tag = "1")]
    register: Register,
    #[prost(uint64, tag = "2")]
    stored: u64,
    #[prost(bytes = "bytes", tag = "3")]
    stamp: Bytes,
    #[prost(uint64, tag = "4")]
    last_time_us: u64,
    #[prost(uint64, tag = "5")]
    forgotten: u64,
    #[prost(message, repeated, tag = "6")]
    recent: Vec<Recent>,
    /// For each further page of the checkpoint, the transaction of whose unfinished commit it is a part.
    #[prost(uint64, repeated, tag = "7")]
    staged: Vec<u64>,
    #[prost(bytes = "bytes", tag = "8")]
    history: Bytes,
    #[prost(message, required, tag = "9")]
    holders: Holders,
}

impl Metadata {
    /// The state of a group that has just been converted from release 0.2.0. `entry` is the first entry of its log.
    pub fn after(register: Register, entry: Entry) -> Self {
        Self { register, stored: entry.position, stamp: entry.stamp.clone(), history: entry.stamp, ..Self::default() }
    }

    /// Decodes the state from a checkpoint. `None` for a state of release 0.2.0.
    pub fn read(state: &State) -> Result<Option<Self>> {
        let Some(first) = state.pages().first().and_then(unmarked) else { return Ok(None) };
        let Header { register, stored, stamp, last_time_us, forgotten, recent, staged, history, holders } =
            Header::decode(first)?;
        let certifier = Certifier { forgotten, ..Certifier::default() };
        let mut metadata =
            Self { register, stored, stamp, history, last_time_us, certifier, holders, staged: BTreeMap::new() };
        recent.into_iter().for_each(|recent| metadata.certifier.record(recent.commits, recent.keys));
        for (place, transaction) in (1..).zip(staged) {
            metadata
                .staged
                .entry(transaction)
                .or_default()
                .push(state.pages().get(place).context("a page is missing")?.clone());
        }
        Ok(Some(metadata))
    }

    pub fn state(&self) -> State {
        let header = Header {
            register: self.register.clone(),
            stored: self.stored,
            stamp: self.stamp.clone(),
            history: self.history.clone(),
            holders: self.holders.clone(),
            last_time_us: self.last_time_us,
            forgotten: self.certifier.forgotten,
            recent: self.certifier.recent.iter().cloned().collect(),
            staged: self.staged.iter().flat_map(|(transaction, parts)| parts.iter().map(|_| *transaction)).collect(),
        };
        State::from_pages([marked(&header)].into_iter().chain(self.staged.values().flatten().cloned()).collect())
    }

    /// The chained hash (stamp) of the commit log's next entry, if that entry is for the operation at `at`. The hash
    /// covers whether the [outcome](Entry::outcome) is a refusal, but not its reason, since replicas with equal tables
    /// may find different reasons.
    pub fn next_stamp(&self, at: &At<'_>, outcome: &[u8]) -> Bytes {
        let hash = Sha256::new().chain_update(&self.stamp).chain_update(at.random());
        Bytes::copy_from_slice(&hash.chain_update([u8::from(outcome.is_empty())]).finalize()[..16])
    }

    pub fn next_entry(&self, at: &At<'_>, outcome: Bytes, effects: Bytes) -> Entry {
        Entry { position: at.position(), stamp: self.next_stamp(at, &outcome), outcome, effects: Some(effects) }
    }

    /// Records that the database has added an entry to its commit log for the operation at `at`.
    pub fn note_entry(&mut self, at: &At<'_>, outcome: &[u8]) {
        (self.stored, self.stamp) = (at.position(), self.next_stamp(at, outcome));
    }

    /// The snapshot, time, random seed and lease of the next transaction to be opened.
    pub fn next_open(&mut self, at: &At<'_>, lease_ms: u64) -> Open {
        let (now_us, snapshot) = (micros(at), self.register.commits);
        self.last_time_us = now_us.max(self.last_time_us + 1);
        Open {
            owner: owner(at.client(), at.caller()),
            snapshot,
            time_ms: now_us / 1000,
            time_us: self.last_time_us,
            seed: [&at.random()[..], &self.last_time_us.to_be_bytes()].concat(),
            until_ms: now_us / 1000 + lease_ms,
        }
    }

    /// Sets the session-level advisory locks of a connection: see [`Action::Hold`](crate::protocol::Action::Hold).
    pub fn hold(&mut self, Holding { holder, locks }: Holding, at: &At<'_>) -> Outcome {
        let (owner, now_ms) = (owner(at.client(), at.caller()), micros(at) / 1000);
        let number = match holder {
            Some(number) if !self.holders.renew(number, &owner, now_ms) => {
                return Outcome::failed(LockRefusal::Lost.code());
            }
            Some(number) => number,
            None => {
                self.register.begun += 1;
                self.register.begun
            }
        };
        match self.holders.set(number, owner, locks, now_ms) {
            Ok(()) => Outcome { transaction: number, ..Outcome::of(Verdict::Done) },
            Err(refusal) => Outcome::failed(refusal.code()),
        }
    }

    /// Keeps a part of a transaction's changes until the last part is ordered. Returns `false` if the part would exceed
    /// a limit.
    pub fn stage(&mut self, transaction: u64, part: Bytes) -> bool {
        // Count each part as at least 1 MiB, which bounds the number of pages in a checkpoint.
        let bytes = |parts: &Vec<Bytes>| parts.iter().map(|part| part.len().max(1 << 20)).sum::<usize>();
        let all: usize = self.staged.values().map(bytes).sum();
        let parts = self.staged.entry(transaction).or_default();
        let fits = all + part.len() <= STAGED_BYTES_MAX && bytes(parts) + part.len() <= EFFECTS_BYTES_MAX;
        parts.extend(fits.then_some(part));
        fits
    }

    /// Removes the earlier parts of a transaction's changes, and returns them joined with `last`.
    pub fn unstage(&mut self, transaction: u64, last: Bytes) -> Bytes {
        match self.staged.remove(&transaction) {
            Some(parts) => parts.into_iter().chain([last]).collect::<Vec<_>>().concat().into(),
            None => last,
        }
    }

    /// Forgets the partial commits of closed transactions, and the conflict-detection hashes that no open transaction
    /// can conflict with.
    pub fn tidy(&mut self) {
        self.staged.retain(|transaction, _| self.register.open.contains_key(transaction));
        let oldest = self.register.open.values().map(|open| open.snapshot).min();
        self.certifier.forget(oldest.unwrap_or(self.register.commits));
    }
}

/// Detects write conflicts: of two concurrent transactions with a common key (the hash of a changed row or the like),
/// only the first commits.
#[derive(Default)]
pub struct Certifier {
    /// The hashes of the rows changed by the commits up to this number have been forgotten.
    forgotten: u64,
    recent: VecDeque<Recent>,
    count: usize,
    /// For each hash of a recently changed row or the like, the number of the last commit that had it.
    last: HashMap<u64, u64>,
}

#[derive(Clone, Message)]
struct Recent {
    #[prost(uint64, tag = "1")]
    commits: u64,
    #[prost(fixed64, repeated, tag = "2")]
    keys: Vec<u64>,
}

impl Certifier {
    pub fn admits(&self, snapshot: u64, keys: &[u64]) -> bool {
        keys.iter().all(|key| *self.last.get(key).unwrap_or(&self.forgotten) <= snapshot)
    }

    pub fn record(&mut self, commits: u64, keys: Vec<u64>) {
        if keys.len() > KEYS_MAX {
            return self.forget(commits);
        }
        self.last.extend(keys.iter().map(|key| (*key, commits)));
        self.count += keys.len();
        self.recent.extend((!keys.is_empty()).then_some(Recent { commits, keys }));
        while self.count > KEYS_MAX
            && let Some(oldest) = self.recent.front()
        {
            self.forget(oldest.commits);
        }
    }

    /// Forgets which rows the commits up to number `commits` have changed. A transaction with an older snapshot then
    /// conflicts if it has any row hash to check.
    pub fn forget(&mut self, commits: u64) {
        self.forgotten = self.forgotten.max(commits);
        while self.recent.front().is_some_and(|oldest| oldest.commits <= commits)
            && let Some(oldest) = self.recent.pop_front()
        {
            self.count -= oldest.keys.len();
            for key in oldest.keys {
                if self.last.get(&key) == Some(&oldest.commits) {
                    self.last.remove(&key);
                }
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use replicated_service::testing::Circumstances;

    use super::*;

    #[test]
    fn only_a_common_key_with_a_later_commit_conflicts_also_after_a_restore() {
        let mut metadata = Metadata::default();
        metadata.certifier.record(1, vec![10, 11]);
        metadata.certifier.record(2, vec![11]);
        assert!(metadata.stage(7, "first ".into()));
        for mut metadata in [Metadata::read(&metadata.state()).unwrap().unwrap(), metadata] {
            let verdicts = [(0, 10), (1, 10), (1, 11), (2, 11), (0, 12)]
                .map(|(snapshot, key)| metadata.certifier.admits(snapshot, &[key]));
            assert_eq!(verdicts, [false, true, false, true, true]);
            assert_eq!(metadata.unstage(7, "last".into()), "first last");
        }
    }

    #[test]
    fn a_transaction_older_than_the_known_keys_conflicts_unless_it_only_inserts() {
        let mut certifier = Certifier::default();
        (1..=3).for_each(|commits| {
            certifier.record(commits, (0..KEYS_MAX as u64 / 2).map(|key| key * 4 + commits).collect())
        });
        assert!(certifier.count <= KEYS_MAX);
        assert_eq!(
            [certifier.admits(0, &[0]), certifier.admits(1, &[0]), certifier.admits(0, &[])],
            [false, true, true]
        );
    }

    #[test]
    fn a_stamp_shows_that_an_earlier_entry_is_missing() {
        let stamp_after = |stored: [bool; 3]| {
            let (mut metadata, mut circumstances) = (Metadata::default(), Circumstances::new(1));
            for is_stored in stored {
                let at = circumstances.at();
                if is_stored {
                    metadata.note_entry(&at, &[]);
                }
            }
            metadata.stamp
        };
        assert_eq!(stamp_after([true; 3]), stamp_after([true; 3]));
        assert_ne!(stamp_after([true; 3]), stamp_after([true, false, true]));
    }

    #[test]
    fn a_stamp_shows_that_an_earlier_entry_is_a_refusal_but_not_its_reason() {
        let [committed, refused, refused_otherwise] = ["", "one reason", "another"].map(|outcome| {
            let (mut metadata, mut circumstances) = (Metadata::default(), Circumstances::new(1));
            metadata.note_entry(&circumstances.at(), outcome.as_bytes());
            metadata.next_stamp(&circumstances.at(), &[])
        });
        assert_ne!(committed, refused);
        assert_eq!(refused, refused_otherwise);
    }

    #[test]
    fn transactions_at_one_agreed_time_have_rising_times_and_seeds_of_their_own() {
        let (mut metadata, mut circumstances) = (Metadata::default(), Circumstances::new(1));
        let at = circumstances.at();
        let [first, second] = [(); 2].map(|()| metadata.next_open(&at, 0));
        assert!(first.time_us < second.time_us && first.seed != second.seed);
    }
}
