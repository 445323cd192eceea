//! The conditions under which a channel sends its clients to another orderer for a while.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Mutex, PoisonError};

/// A reason why a channel answers SERVICE_UNAVAILABLE, so that clients try another orderer. Several may hold at once.
/// Readers that ask for the best effort are served during all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// No quorum of the channel's consenters answers: envelopes are refused.
    NoQuorum,
    /// This process has lost contact with the other consenters, which may go on without it: readers get no blocks.
    CutOff,
    /// This node's block signatures do not count towards the channel's BlockValidation policy. Envelopes are refused,
    /// and readers get the stored blocks but may not wait for new ones.
    RejectedIdentity,
    /// This node has been unable to serve the channel for too long. Readers get the stored blocks, but may not wait for
    /// new ones.
    Stalled,
    /// Too few nodes tell a standalone frontend that they serve the channel: envelopes are refused.
    Unserved,
    /// The ordering nodes have a channel of this name with another genesis block, so the local ledger is of an old
    /// chain. Readers get no blocks, because a peer that was reset would commit the old chain.
    OtherChain,
}

/// The outages that hold for a channel now, and the nodes whose absence has caused them.
#[derive(Debug, Default)]
pub(super) struct Outages {
    /// One bit for each outage that holds. Atomic, because every envelope reads it.
    set: AtomicU8,
    /// For each outage, keyed by its bit, the names of the nodes that were missing when it last held. Refusals quote
    /// them.
    absent: Mutex<BTreeMap<u8, String>>,
}

impl Outage {
    const fn bit(self) -> u8 {
        1 << self as u8
    }
}

impl Outages {
    pub(super) fn holds(&self, outage: Outage) -> bool {
        self.set.load(Ordering::Acquire) & outage.bit() != 0
    }

    /// Records whether an outage holds, and returns whether that is a change.
    pub(super) fn set(&self, outage: Outage, holds: bool) -> bool {
        let (set, bit) = (&self.set, outage.bit());
        let before = if holds { set.fetch_or(bit, Ordering::AcqRel) } else { set.fetch_and(!bit, Ordering::AcqRel) };
        (before & bit != 0) != holds
    }

    pub(super) fn note_absent(&self, outage: Outage, names: String) {
        self.absent.lock().unwrap_or_else(PoisonError::into_inner).insert(outage.bit(), names);
    }

    pub(super) fn with_missing_nodes(&self, outage: Outage, cause: &str) -> String {
        let absent = self.absent.lock().unwrap_or_else(PoisonError::into_inner);
        absent.get(&outage.bit()).map_or_else(|| cause.to_owned(), |names| format!("{cause} (missing: {names})"))
    }
}
