//! Learns from block signatures which identities the members of an etcdraft channel sign with. Members of earlier
//! releases do not report their identity in any other way.

use block_store::certificate::PushVerifier;
use block_store::group::OrderingGroup;
use bytes::Bytes;
use fabric_proto::block::header_der;
use fabric_proto::common::{MetadataSignature, SignatureHeader};
use frontend_client::message::Push;
use frontend_client::tally::SignatureVerifier as _;
use mod_smart::ReplicaId;
use prost::Message as _;

use crate::channels::Channel;

/// Learns with which identities the consenters of an etcdraft channel sign, from their signatures on block `number`. A
/// signature is verified for this purpose only if its identity is new.
pub(super) fn learn(
    channel: &Channel,
    group: &OrderingGroup,
    verifier: &PushVerifier,
    number: u64,
    pushes: &[(ReplicaId, Push)],
) {
    let known = channel.signers();
    for (replica, push) in pushes {
        let Some(consenter) = group.consenter(*replica).filter(|consenter| consenter.identity.is_none()) else {
            return;
        };
        let Some(creator) = creator(push).filter(|creator| known.learnt(consenter) != Some(creator)) else { continue };
        if verifier.verify(*replica, &header_der(number, &push.previous_hash, &push.data_hash), push).is_ok() {
            channel.note_signer(consenter, &creator);
        }
    }
}

fn creator(push: &Push) -> Option<Bytes> {
    let signature = MetadataSignature::decode(push.signature.clone()).ok()?;
    Some(SignatureHeader::decode(signature.signature_header).ok()?.creator)
}
