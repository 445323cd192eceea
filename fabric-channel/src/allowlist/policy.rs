//! The policies on the allowlist, and the names by which a configuration refers to them.

use std::collections::BTreeSet;

use fabric_proto::common::implicit_meta_policy::Rule;
use fabric_proto::common::policy::PolicyType;
use fabric_proto::msp::msp_identity_anonymity::MspIdentityAnonymityType;
use fabric_proto::msp::msp_principal::Classification;
use fabric_proto::msp::msp_role::MspRoleType;

use super::certificate;
use super::encoding::Field::{Content, List, Number};
use super::encoding::check_fields;
use super::flaw::Flaw;
use crate::config::names::illegal_part;
use crate::config_tree::PolicyBody;
use crate::policy::principal::is_oversized;
use crate::policy::tree::is_plain_reference;
use crate::wire_fields::{contents, last_content, last_int32};

/// Checks a policy against the allowlist. The policy must have compiled, which bounds the nesting of its rules.
/// Principals that also occur in `before`, the policy that it replaces, are not checked.
pub(super) fn check(before: Option<&PolicyBody>, policy: &PolicyBody) -> Result<(), Flaw> {
    if policy.kind == i32::from(PolicyType::ImplicitMeta) {
        check_implicit(&policy.value)?;
    } else {
        let before = before.filter(|before| before.kind == policy.kind);
        check_signature_policy(before.map_or(&[], |before| &before.value), &policy.value)?;
    }
    if policy.unknown.is_empty() { Ok(()) } else { Err(Flaw::Fields) }
}

/// Checks that a `mod_policy`, or the policy name in an ACL, is relative or begins with `/Channel/`.
pub(super) fn check_reference(name: &[u8]) -> Result<(), Flaw> {
    if is_plain_reference(name) { Ok(()) } else { Err(Flaw::PolicyName) }
}

fn check_implicit(policy: &[u8]) -> Result<(), Flaw> {
    check_fields(policy, [Content, Number])?;
    check_enumeration::<Rule>(policy, 2, "a rule other than ANY, ALL and MAJORITY")?;
    let sub_policy = std::str::from_utf8(last_content(policy, 1)).unwrap_or_default();
    if sub_policy.starts_with('/') || illegal_part(sub_policy).is_some() {
        return Err(Flaw::Policy("a sub-policy that is not a relative name"));
    }
    Ok(())
}

fn check_signature_policy(before: &[u8], envelope: &[u8]) -> Result<(), Flaw> {
    check_fields(envelope, [Number, Content, List])?;
    check_rule(last_content(envelope, 2))?;
    let known: BTreeSet<_> = contents(before, 3).collect();
    contents(envelope, 3).filter(|principal| !known.contains(principal)).try_for_each(|principal| {
        if is_oversized(principal) {
            return Err(Flaw::Policy("a combined principal with more than 8 levels or 1,024 parts"));
        }
        check_principal(principal)
    })
}

fn check_rule(rule: &[u8]) -> Result<(), Flaw> {
    check_fields(rule, [Number, Content])?;
    let Some(threshold) = contents(rule, 2).next() else { return Ok(()) };
    // `signed_by` and `n_out_of` are alternatives of a `oneof`, so a rule must not have both.
    if last_int32(rule, 1).is_some() {
        return Err(Flaw::Fields);
    }
    check_fields(threshold, [Number, List])?;
    contents(threshold, 2).try_for_each(check_rule)?;
    let needed = usize::try_from(last_int32(threshold, 1).unwrap_or_default()).map_err(|_| Flaw::NegativeThreshold)?;
    // Allow a threshold of one above the number of rules, because Fabric writes the policy that nobody satisfies as 1
    // out of 0.
    if needed > contents(threshold, 2).count() + 1 {
        return Err(Flaw::Policy("a threshold far above the number of its rules"));
    }
    Ok(())
}

/// Checks one principal against the allowlist. The caller has verified that it is not nested too deeply, which bounds
/// the recursion.
fn check_principal(principal: &[u8]) -> Result<(), Flaw> {
    check_fields(principal, [Number, Content])?;
    let content = last_content(principal, 2);
    match check_enumeration(principal, 1, "a principal of an unknown kind")? {
        Classification::Role => {
            check_fields(content, [Content, Number])?;
            check_enumeration::<MspRoleType>(content, 2, "an unknown role")?;
            check_texts(content, &[1])
        }
        Classification::OrganizationUnit => {
            check_fields(content, [Content, Content, Content])?;
            check_texts(content, &[1, 2])
        }
        Classification::Identity => {
            check_fields(content, [Content, Content])?;
            check_texts(content, &[1])?;
            certificate::check_pem(last_content(content, 2)).map(drop)
        }
        Classification::Anonymity => {
            check_fields(content, [Number])?;
            check_enumeration::<MspIdentityAnonymityType>(content, 1, "an unknown kind of anonymity").map(drop)
        }
        Classification::Combined if content.is_empty() => Err(Flaw::Policy("a combined principal without parts")),
        Classification::Combined => {
            check_fields(content, [List])?;
            contents(content, 1).try_for_each(check_principal)
        }
    }
}

fn check_enumeration<E: TryFrom<i32>>(message: &[u8], field: u64, unusual: &'static str) -> Result<E, Flaw> {
    E::try_from(last_int32(message, field).unwrap_or_default()).map_err(|_| Flaw::Policy(unusual))
}

fn check_texts(message: &[u8], fields: &[u64]) -> Result<(), Flaw> {
    let are_texts = fields.iter().all(|field| std::str::from_utf8(last_content(message, *field)).is_ok());
    if are_texts { Ok(()) } else { Err(Flaw::Policy("a name that is not UTF-8")) }
}
