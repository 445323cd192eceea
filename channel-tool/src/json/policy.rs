//! JSON for policies.

use fabric_channel::config_tree::PolicyBody;
use fabric_proto::common::implicit_meta_policy::Rule;
use fabric_proto::common::policy::PolicyType;
use fabric_proto::common::signature_policy::Type as RuleType;
use fabric_proto::common::{ImplicitMetaPolicy, SignaturePolicy, SignaturePolicyEnvelope};
use fabric_proto::msp::msp_principal::Classification;
use fabric_proto::msp::msp_role::MspRoleType;
use fabric_proto::msp::{MspPrincipal, MspRole, OrganizationUnit};
use serde_json::json;

use super::fields::{base64, decoded, optional};
use super::lazy::{Json, object};
use super::msp;

pub(super) fn policy(body: PolicyBody) -> Json {
    let value = match PolicyType::try_from(body.kind) {
        Ok(PolicyType::Signature) => decoded(&body.value, signature),
        Ok(PolicyType::ImplicitMeta) => decoded(&body.value, implicit_meta),
        _ => base64(&body.value).into(),
    };
    object! { "type": body.kind, "value": value }
}

fn implicit_meta(policy: ImplicitMetaPolicy) -> Json {
    let rule = Rule::try_from(policy.rule).map_or_else(|_| json!(policy.rule), |rule| json!(rule.as_str_name()));
    object! { "rule": rule, "sub_policy": policy.sub_policy }
}

fn signature(policy: SignaturePolicyEnvelope) -> Json {
    object! {
        "identities": Json::list(policy.identities, principal),
        "rule": optional(policy.rule, rule),
        "version": policy.version,
    }
}

/// Converts a signature rule recursively. The protobuf decoder bounds the nesting.
fn rule(message: SignaturePolicy) -> Json {
    match message.r#type {
        None => json!({}).into(),
        Some(RuleType::SignedBy(index)) => object! { "signed_by": index },
        Some(RuleType::NOutOf(part)) => {
            object! { "n_out_of": object! { "n": part.n, "rules": Json::list(part.rules, rule) } }
        }
    }
}

fn principal(message: MspPrincipal) -> Json {
    let bytes = &message.principal;
    let classification = Classification::try_from(message.principal_classification);
    let principal = match classification {
        Ok(Classification::Role) => decoded(bytes, |named: MspRole| {
            let role =
                MspRoleType::try_from(named.role).map_or_else(|_| json!(named.role), |role| json!(role.as_str_name()));
            json!({ "msp_identifier": named.msp_identifier, "role": role })
        }),
        Ok(Classification::OrganizationUnit) => decoded(bytes, |unit: OrganizationUnit| {
            json!({
                "certifiers_identifier": base64(&unit.certifiers_identifier),
                "msp_identifier": unit.msp_identifier,
                "organizational_unit_identifier": unit.organizational_unit_identifier,
            })
        }),
        Ok(Classification::Identity) => msp::identity(bytes),
        _ => base64(bytes).into(),
    };
    let name =
        classification.map_or_else(|_| json!(message.principal_classification), |known| json!(known.as_str_name()));
    object! { "principal": principal, "principal_classification": name }
}
