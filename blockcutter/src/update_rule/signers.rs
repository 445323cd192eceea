//! The identities by which the consenters of a channel sign blocks.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use fabric_channel::{Consenter, serialise};

/// The identity with which each consenter signs blocks. A BFT configuration names the identities. On an etcdraft
/// channel only the members themselves can report them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Signers {
    /// Serialized identities, keyed by the key that identifies their consenter (its pinned key), which stays the same
    /// when the list is reordered.
    learnt: BTreeMap<Bytes, Bytes>,
    /// The identifying (pinned) keys of members that were seen but have sent no block signing identity. Earlier
    /// releases send none.
    met: BTreeSet<Bytes>,
    /// Whether this process hears from the members. If so, it is worth waiting for an identity that is not known yet.
    is_listening: bool,
}

impl Signers {
    /// Notes the serialized identity by which `consenter` signs now.
    pub fn learn(&mut self, consenter: &Consenter, identity: Bytes) {
        self.learnt.insert(consenter.pinned_key().clone(), identity);
    }

    /// Notes that a node takes part in the group as `consenter`, and so has its key.
    pub fn meet(&mut self, consenter: &Consenter) {
        self.met.insert(consenter.pinned_key().clone());
    }

    /// Whether any node has been seen with the key of `consenter`.
    #[must_use]
    pub fn has_met(&self, consenter: &Consenter) -> bool {
        self.learnt(consenter).is_some() || self.met.contains(consenter.pinned_key())
    }

    /// Notes that this process receives the members' identities from now on.
    pub const fn listen(&mut self) {
        self.is_listening = true;
    }

    pub const fn is_listening(&self) -> bool {
        self.is_listening
    }

    /// The serialized identity that peers see in the block signatures of `consenter`, if it is known.
    #[must_use]
    pub fn of(&self, consenter: &Consenter) -> Option<Bytes> {
        match &consenter.identity {
            Some(named) => Some(serialise(consenter.msp_id.as_ref()?, &named.pem)),
            None => self.learnt(consenter).cloned(),
        }
    }

    /// The serialized identity that the node of `consenter` was last seen with. On type BFT it may be a renewal of the
    /// configured one.
    #[must_use]
    pub fn learnt(&self, consenter: &Consenter) -> Option<&Bytes> {
        self.learnt.get(consenter.pinned_key())
    }
}
