//! The identities by which the consenters of a channel sign blocks.

use std::collections::BTreeMap;

use bytes::Bytes;
use fabric_channel::Consenter;
use fabric_proto::msp::SerializedIdentity;
use prost::Message as _;

/// What is known about who signs as whom. A BFT configuration names the identities. On type etcdraft only the members
/// can tell.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Signers {
    /// Serialized identities by the pinned key of their consenter, which outlasts a change of positions.
    learnt: BTreeMap<Bytes, Bytes>,
}

impl Signers {
    /// Notes the serialized identity by which `consenter` signs now.
    pub fn learn(&mut self, consenter: &Consenter, identity: Bytes) {
        self.learnt.insert(consenter.pinned_key().clone(), identity);
    }

    /// The serialized identity that peers see in the block signatures of `consenter`, if it is known.
    #[must_use]
    pub fn of(&self, consenter: &Consenter) -> Option<Bytes> {
        let Some(named) = &consenter.identity else {
            return self.learnt.get(consenter.pinned_key()).cloned();
        };
        let identity = SerializedIdentity { mspid: consenter.msp_id.clone()?, id_bytes: named.pem.clone() };
        Some(identity.encode_to_vec().into())
    }
}
