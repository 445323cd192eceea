//! The model peer of a channel.

use std::collections::BTreeSet;
use std::rc::Rc;

use bytes::Bytes;

use crate::lives::chain::Block;

/// A peer of one chain, with what its clients have sent.
pub(in crate::lives) struct Peer {
    pub newest: Rc<Block>,
    pub sent: BTreeSet<Bytes>,
    /// Acknowledged, and not committed yet.
    pub owed: BTreeSet<Bytes>,
    /// Committed, with an entry for each copy that may follow.
    pub repeatable: Vec<Bytes>,
}

impl Peer {
    pub fn new(genesis: &Rc<Block>) -> Self {
        Self { newest: Rc::clone(genesis), sent: BTreeSet::new(), owed: BTreeSet::new(), repeatable: Vec::new() }
    }

    /// Lets the chain have one more copy.
    pub fn allow_repeat(&mut self, envelope: Bytes) {
        self.repeatable.push(envelope);
    }

    /// Whether the chain may have this envelope now.
    pub fn commit(&mut self, envelope: &Bytes) -> bool {
        self.sent.remove(envelope) || self.repeatable.extract_if(.., |it| it == envelope).next().is_some()
    }
}
