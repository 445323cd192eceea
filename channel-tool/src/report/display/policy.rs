//! Policies as text: `MAJORITY Admins`, `2-of(Org1MSP.admin, Org2MSP.admin)`.

use std::ops::ControlFlow;

use fabric_channel::config_tree::{PolicyBody, PolicyEntry};
use fabric_proto::common::implicit_meta_policy::Rule;
use fabric_proto::common::policy::PolicyType;
use fabric_proto::common::signature_policy::Type as RuleType;
use fabric_proto::common::{ImplicitMetaPolicy, SignaturePolicy, SignaturePolicyEnvelope};
use fabric_proto::msp::msp_principal::Classification;
use fabric_proto::msp::msp_role::MspRoleType;
use fabric_proto::msp::{CombinedPrincipal, MspPrincipal, MspRole, OrganizationUnit};
use prost::Message as _;
use sha2::{Digest as _, Sha256};

use super::certificates::identity;

/// A policy entry as text; `no policy` if it has none.
pub fn policy_entry(entry: &PolicyEntry) -> String {
    entry.policy.as_ref().map_or_else(|| "no policy".to_owned(), policy)
}

fn policy(body: &PolicyBody) -> String {
    let bytes = &body.value[..];
    let words = match PolicyType::try_from(body.kind) {
        Ok(PolicyType::ImplicitMeta) => ImplicitMetaPolicy::decode(bytes).ok().map(|policy| implicit_meta(&policy)),
        Ok(PolicyType::Signature) => {
            SignaturePolicyEnvelope::decode(bytes).ok().map(|policy| signature(&policy, bytes))
        }
        _ => None,
    };
    words.unwrap_or_else(|| format!("an unreadable policy of type {}", body.kind))
}

fn implicit_meta(policy: &ImplicitMetaPolicy) -> String {
    let rule = Rule::try_from(policy.rule).map_or("an unknown rule over", |rule| rule.as_str_name());
    format!("{rule} {}", policy.sub_policy)
}

/// A signature policy as text. The text is truncated at a limit, because any number of leaves may name one long
/// principal.
fn signature(policy: &SignaturePolicyEnvelope, bytes: &[u8]) -> String {
    let principals: Vec<String> = policy.identities.iter().map(|listed| principal(listed, 0)).collect();
    let limit = (TEXT_BYTES_BASE + TEXT_PER_BYTE * bytes.len()).min(TEXT_BYTES_MAX);
    let mut text = String::new();
    if write_rule(policy.rule.as_ref().unwrap_or(&SignaturePolicy::default()), &principals, limit, &mut text).is_break()
    {
        // Append the policy's digest. Without it, two policies that differ only after the truncation would print alike.
        let digest = hex::encode(Sha256::digest(bytes));
        text.push_str(&format!("... (cut short, SHA-256 {digest}; `channel inspect --json` shows all)"));
    }
    text
}

/// Appends a rule to `text` recursively, and breaks once the text exceeds `limit`. The protobuf decoder bounds the
/// nesting.
fn write_rule(rule: &SignaturePolicy, principals: &[String], limit: usize, text: &mut String) -> ControlFlow<()> {
    if text.len() > limit {
        return ControlFlow::Break(());
    }
    match &rule.r#type {
        None => text.push_str("an empty rule"),
        Some(RuleType::SignedBy(index)) => match usize::try_from(*index).ok().and_then(|index| principals.get(index)) {
            Some(principal) => text.push_str(principal),
            None => text.push_str(&format!("principal {index}, which is not listed")),
        },
        Some(RuleType::NOutOf(threshold)) => {
            text.push_str(&format!("{}-of(", threshold.n));
            for (at, part) in threshold.rules.iter().enumerate() {
                text.push_str(if at == 0 { "" } else { ", " });
                write_rule(part, principals, limit, text)?;
            }
            text.push(')');
        }
    }
    ControlFlow::Continue(())
}

/// A principal as text. Combined principals nest inside opaque bytes, where the protobuf decoder's recursion limit does
/// not apply, so `depth` bounds their nesting.
fn principal(message: &MspPrincipal, depth: usize) -> String {
    let bytes = &message.principal[..];
    let words = match Classification::try_from(message.principal_classification) {
        Ok(Classification::Role) => MspRole::decode(bytes).ok().map(|named| {
            let role = MspRoleType::try_from(named.role);
            let role = role.map_or_else(|_| named.role.to_string(), |role| role.as_str_name().to_lowercase());
            format!("{}.{role}", named.msp_identifier)
        }),
        Ok(Classification::OrganizationUnit) => OrganizationUnit::decode(bytes)
            .ok()
            .map(|unit| format!("{} in unit {}", unit.msp_identifier, unit.organizational_unit_identifier)),
        Ok(Classification::Identity) => Some(identity(bytes)),
        Ok(Classification::Combined) if depth >= COMBINED_DEPTH_MAX => None,
        Ok(Classification::Combined) => CombinedPrincipal::decode(bytes).ok().map(|combined| {
            let parts: Vec<String> = combined.principals.iter().map(|part| principal(part, depth + 1)).collect();
            format!("all-in-one({})", parts.join(", "))
        }),
        Ok(Classification::Anonymity) => Some("anybody by anonymity".to_owned()),
        Err(_) => None,
    };
    words.unwrap_or_else(|| "an unreadable principal".to_owned())
}

const COMBINED_DEPTH_MAX: usize = 8;
/// How many bytes of text a printed signature policy may have for each byte of its encoding. A `signed_by` rule has
/// four bytes, and the name of a certificate seldom more than a hundred.
const TEXT_PER_BYTE: usize = 32;
const TEXT_BYTES_BASE: usize = 4 << 10;
const TEXT_BYTES_MAX: usize = 1 << 20;
