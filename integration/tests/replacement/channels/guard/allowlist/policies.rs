//! Writes policies and principals field by field, also such as no tool would.

use fabric_channel::config_tree::{PolicyBody, PolicyEntry};
use fabric_proto::wire::push_content;

use super::certificates::ODD;

pub const MEMBER: i32 = 0;
pub const ADMIN: i32 = 1;

/// A role in the odd organisation.
pub fn role(role: i32) -> Vec<u8> {
    principal(0, &[content(1, ODD.as_bytes()), number(2, role)].concat())
}

pub fn combined(parts: &[Vec<u8>]) -> Vec<u8> {
    principal(4, &parts.iter().flat_map(|part| content(1, part)).collect::<Vec<_>>())
}

pub fn nested(innermost: Vec<u8>, levels: usize) -> Vec<u8> {
    (0..levels).fold(innermost, |inner, _| combined(&[inner]))
}

pub fn principal(classification: i32, encoded: &[u8]) -> Vec<u8> {
    [number(1, classification), content(2, encoded)].concat()
}

pub fn signed_by(index: i32) -> Vec<u8> {
    number(1, index)
}

pub fn out_of(threshold: i32, rules: &[Vec<u8>]) -> Vec<u8> {
    content(2, &[number(1, threshold), rules.iter().flat_map(|rule| content(2, rule)).collect()].concat())
}

pub fn signature_policy(rule: &[u8], principals: &[Vec<u8>]) -> PolicyBody {
    let principals = principals.iter().flat_map(|principal| content(3, principal));
    PolicyBody { kind: 1, value: content(2, rule).into_iter().chain(principals).collect(), ..PolicyBody::default() }
}

/// The policy that asks for one signer.
pub fn one(principal: Vec<u8>) -> PolicyBody {
    signature_policy(&out_of(1, &[signed_by(0)]), &[principal])
}

pub fn implicit(rule: i32, sub_policy: &str) -> PolicyBody {
    PolicyBody {
        kind: 3,
        value: [content(1, sub_policy.as_bytes()), number(2, rule)].concat().into(),
        ..PolicyBody::default()
    }
}

pub fn entry(policy: PolicyBody, mod_policy: &str) -> PolicyEntry {
    PolicyEntry { policy: Some(policy), mod_policy: mod_policy.to_owned(), ..PolicyEntry::default() }
}

/// Also a zero is written, as some encoders do.
pub fn number(field: u32, value: i32) -> Vec<u8> {
    let mut encoded = Vec::new();
    prost::encoding::int32::encode(field, &value, &mut encoded);
    encoded
}

pub fn content(field: u64, value: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::new();
    push_content(&mut encoded, field, value);
    encoded
}
