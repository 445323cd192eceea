//! The replicated state beside the tables: which replica is master and so runs statements, and which transactions are
//! open. Does no I/O.

use std::collections::BTreeMap;

use prost::Message;
use replicated_service::{At, Caller, PublicKey};

use crate::limits::former::AGE_MAX_MS;
use crate::limits::{DEPOSAL_BURST, DEPOSAL_PAUSE_MS, DEPOSERS_MAX, OPEN_MAX, OPEN_PER_CLIENT_MAX};
use crate::messages::{IsFresh, Outcome, Verdict};

#[derive(Clone, PartialEq, Message)]
pub struct Register {
    /// The number of committed transactions that have written. It also names the current snapshot.
    #[prost(uint64, tag = "1")]
    pub commits: u64,
    /// The number of the newest transaction or holder of advisory locks.
    #[prost(uint64, tag = "2")]
    pub begun: u64,
    /// How often the master (the replica that runs statements) has been replaced.
    #[prost(uint64, tag = "3")]
    pub term: u64,
    #[prost(btree_map = "uint64, message", tag = "4")]
    pub open: BTreeMap<u64, Open>,
    /// For each client key that recently had the master replaced, the time in ms at which its rate limit for such
    /// requests is fully restored.
    #[prost(btree_map = "string, uint64", tag = "5")]
    deposers: BTreeMap<String, u64>,
    /// How many transactions of proxies of release 0.2.0 have ended with only a check of their answers, and no commit.
    #[prost(uint64, tag = "6")]
    pub checks: u64,
}

#[derive(Clone, PartialEq, Message)]
pub struct Open {
    #[prost(message, required, tag = "1")]
    pub owner: Owner,
    #[prost(uint64, tag = "3")]
    pub snapshot: u64,
    #[prost(uint64, tag = "4")]
    pub time_ms: u64,
    /// The transaction's time, which is unique among all transactions. Release 0.2.0 lacks this and the following
    /// fields, which then are zero and take no bytes.
    #[prost(uint64, tag = "5")]
    pub time_us: u64,
    /// The seed of the transaction's random numbers.
    #[prost(bytes = "vec", tag = "6")]
    pub seed: Vec<u8>,
    /// When the transaction is aborted, unless its lease is renewed.
    #[prost(uint64, tag = "7")]
    pub until_ms: u64,
}

/// The client connection that alone may use or end a transaction.
#[derive(Clone, PartialEq, Message)]
pub struct Owner {
    /// The client's key, against whose limit the transaction counts.
    #[prost(bytes = "vec", tag = "1")]
    client: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    caller: Vec<u8>,
}

pub fn owner(client: PublicKey, caller: Caller) -> Owner {
    Owner { client: client.0.to_vec(), caller: caller.0.to_vec() }
}

/// The agreed time in microseconds since 1970.
pub fn micros(at: &At<'_>) -> u64 {
    at.time().duration_since(std::time::UNIX_EPOCH).unwrap_or_default().as_micros() as u64
}

impl Register {
    /// Opens a transaction and returns its number. `None` if too many are open.
    pub fn begin(&mut self, open: Open) -> Option<u64> {
        self.begin_within(open, OPEN_MAX, OPEN_PER_CLIENT_MAX)
    }

    /// Opens a transaction in advance, so that a later BEGIN needs no consensus round. Such spares may use only half of
    /// each limit on open transactions, which leaves room for those that are needed.
    pub fn begin_spare(&mut self, open: Open) -> Option<u64> {
        self.begin_within(open, OPEN_MAX / 2, OPEN_PER_CLIENT_MAX / 2)
    }

    fn begin_within(&mut self, open: Open, all_max: usize, own_max: usize) -> Option<u64> {
        let own = self.open.values().filter(|other| other.owner.client == open.owner.client).count();
        if self.open.len() >= all_max || own >= own_max {
            return None;
        }
        self.begun += 1;
        self.open.insert(self.begun, open);
        Some(self.begun)
    }

    pub fn owned(&self, transaction: u64, owner: &Owner) -> Option<&Open> {
        self.open.get(&transaction).filter(|open| open.owner == *owner)
    }

    pub fn is_fresh(&self, IsFresh { transaction, term }: IsFresh) -> bool {
        term == self.term && self.open.get(&transaction).is_some_and(|open| open.snapshot == self.commits)
    }

    pub fn expired(&self, now_ms: u64) -> Vec<u64> {
        let until_ms = |open: &Open| if open.until_ms == 0 { open.time_ms + AGE_MAX_MS } else { open.until_ms };
        self.open.iter().filter(|(_, open)| now_ms > until_ms(open)).map(|(transaction, _)| *transaction).collect()
    }

    /// The id of the member that is master, to which proxies send their statements. The role rotates with each term.
    pub fn master(&self, at: &At<'_>) -> u32 {
        let members = at.membership().members();
        members[(self.term % members.len() as u64) as usize].id
    }

    /// Handles a client's request to replace the master of `term`, and returns the verdict.
    pub fn decide_deposal(&mut self, term: u64, at: &At<'_>) -> Verdict {
        if !self.depose(term, at.client().to_string(), micros(at) / 1000) {
            return Verdict::Conflict;
        }
        tracing::warn!("member {} is master now, at the request of {}", self.master(at), at.client());
        Verdict::Done
    }

    /// Adds the current master, term and number of commits to an outcome.
    pub fn complete(&self, outcome: Outcome, at: &At<'_>) -> Outcome {
        Outcome { master: self.master(at), term: self.term, commits: self.commits, ..outcome }
    }

    /// Replaces the master by ending `term`, if that is the current term and the client has not exceeded its rate limit
    /// for such requests.
    fn depose(&mut self, term: u64, client: String, now_ms: u64) -> bool {
        self.deposers.retain(|_, until_ms| *until_ms > now_ms);
        let until_ms = self.deposers.get(&client).unwrap_or(&now_ms) + DEPOSAL_PAUSE_MS;
        let is_allowed = until_ms <= now_ms + DEPOSAL_BURST * DEPOSAL_PAUSE_MS && self.deposers.len() < DEPOSERS_MAX;
        if term != self.term || !is_allowed {
            return false;
        }
        self.deposers.insert(client, until_ms);
        self.term += 1;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_client_cannot_replace_masters_at_will() {
        let mut register = Register::default();
        for now_ms in (0..=10 * DEPOSAL_PAUSE_MS).step_by(100) {
            register.depose(register.term, "faulty".into(), now_ms);
        }
        assert_eq!(register.term, DEPOSAL_BURST + 10);
        assert!(!register.depose(0, "late".into(), 10 * DEPOSAL_PAUSE_MS));
        assert!(register.depose(register.term, "correct".into(), 10 * DEPOSAL_PAUSE_MS));
    }

    #[test]
    fn open_transactions_are_bounded_in_number_and_age() {
        let mut register = Register::default();
        let mut fill = |client: &str, time_ms| {
            let open = Open { owner: Owner { client: client.into(), caller: Vec::new() }, time_ms, ..Open::default() };
            std::iter::from_fn(|| register.begin(open.clone())).count()
        };
        assert_eq!(
            [fill("a", 0), fill("b", 1), fill("c", 1)],
            [OPEN_PER_CLIENT_MAX, OPEN_MAX - OPEN_PER_CLIENT_MAX, 0]
        );
        assert_eq!(register.expired(AGE_MAX_MS).len(), 0);
        assert_eq!(register.expired(AGE_MAX_MS + 1).len(), OPEN_PER_CLIENT_MAX);
    }
}
