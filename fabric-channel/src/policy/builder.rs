//! Builders of signature policy messages.

use fabric_proto::common::signature_policy::{NOutOf, Type as RuleType};
use fabric_proto::common::{Policy as PolicyMessage, SignaturePolicy, SignaturePolicyEnvelope, policy};
use fabric_proto::msp::MspPrincipal;
use prost::Message as _;

/// A policy of type SIGNATURE.
pub(crate) fn signature_policy(rule: SignaturePolicy, identities: Vec<MspPrincipal>) -> PolicyMessage {
    let envelope = SignaturePolicyEnvelope { version: 0, rule: Some(rule), identities };
    PolicyMessage { r#type: policy::PolicyType::Signature.into(), value: envelope.encode_to_vec().into() }
}

pub(crate) fn signed_by(index: i32) -> SignaturePolicy {
    SignaturePolicy { r#type: Some(RuleType::SignedBy(index)) }
}

pub(crate) fn n_out_of(n: i32, rules: Vec<SignaturePolicy>) -> SignaturePolicy {
    SignaturePolicy { r#type: Some(RuleType::NOutOf(NOutOf { n, rules })) }
}
