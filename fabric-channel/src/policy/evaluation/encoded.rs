//! Compiles a signature policy straight from its bytes, accepting exactly what the generated decoder accepts.
//!
//! That decoder turns a principal of two bytes into 40, in a list that grows by doubling. Here every list is counted
//! first, and a principal that no leaf refers to is never compiled.

use std::collections::BTreeSet;

use fabric_proto::common::SignaturePolicyEnvelope;
use fabric_proto::msp::MspPrincipal;
use fabric_proto::{go, wire};
use prost::{Message, Name};

use super::{PolicyError, Rule, SignaturePolicy};
use crate::limits::POLICY_DEPTH_MAX;
use crate::msp::manager::Msps;
use crate::policy::principal::{Principal, RawPrincipal, is_oversized};
use crate::wire_fields::{contents, last_int32};

/// Checks that the bytes parse as a `SignaturePolicyEnvelope`.
fn check_form(bytes: &[u8]) -> Result<(), PolicyError> {
    go::decode::<EnvelopeForm>(bytes).map(drop).map_err(|_| PolicyError::Malformed)
}

impl SignaturePolicy {
    /// Compiles a marshalled `SignaturePolicyEnvelope`.
    pub fn from_bytes(bytes: &[u8], msps: &Msps) -> Result<Self, PolicyError> {
        check_form(bytes)?;
        Self::read(bytes, msps)
    }

    /// Compiles a policy against the MSPs of a channel.
    pub fn compile(envelope: &SignaturePolicyEnvelope, msps: &Msps) -> Result<Self, PolicyError> {
        Self::read(&envelope.encode_to_vec(), msps)
    }

    /// Compiles a marshalled `SignaturePolicyEnvelope` that is known to parse.
    fn read(envelope: &[u8], msps: &Msps) -> Result<Self, PolicyError> {
        if let Some(version) = last_int32(envelope, 1).filter(|version| *version != 0) {
            return Err(PolicyError::Version(version));
        }
        let mut leaves = Leaves { slots: vec![None; contents(envelope, 3).count()], used: 0 };
        // Protobuf merges a message that occurs twice, which is the same as reading the concatenation of both.
        let mut rule = Vec::new();
        contents(envelope, 2).for_each(|part| rule.extend_from_slice(part));
        let rule = leaves.read_rule(&rule, 0)?;
        let used = leaves.used as usize;
        let (mut principals, mut holders_max) = (vec![Principal::Never; used], vec![0; used]);
        let mut oversized = BTreeSet::new();
        for (encoded, slot) in contents(envelope, 3).zip(leaves.slots) {
            let Some(slot) = slot.map(|slot| slot as usize) else { continue };
            let raw = RawPrincipal::read(encoded);
            principals[slot] = Principal::of(raw, msps);
            holders_max[slot] = principals[slot].holders_max(raw, msps);
            oversized.extend(is_oversized(encoded).then_some(slot));
        }
        Ok(Self { rule, principals, holders_max, oversized })
    }
}

/// Compiles the rules of a signature policy, and renumbers its principals in the order in which leaves first refer to
/// them.
struct Leaves {
    /// The new number of each principal, by its index in the policy. `None` if no leaf has referred to it yet.
    slots: Vec<Option<u32>>,
    used: u32,
}

impl Leaves {
    fn read_rule(&mut self, rule: &[u8], depth: usize) -> Result<Rule, PolicyError> {
        if depth >= POLICY_DEPTH_MAX {
            return Err(PolicyError::TooDeep);
        }
        // A rule is a protobuf `oneof`, so skip to after its last `signed_by`, which replaces all earlier fields. Any
        // `n_out_of` fields after that replace it in turn, and are merged.
        let (mut rest, mut read) = (rule, 0);
        for field in wire::fields(rule).flatten() {
            read += field.raw().len();
            if field.number == 1 && field.varint().is_some() {
                rest = &rule[read..];
            }
        }
        if contents(rest, 2).next().is_none() {
            return self.read_leaf(last_int32(rule, 1).ok_or(PolicyError::EmptyRule)?);
        }
        let parts = || contents(rest, 2).flat_map(|threshold| contents(threshold, 2));
        let mut rules = Vec::with_capacity(parts().count());
        for part in parts() {
            rules.push(self.read_rule(part, depth + 1)?);
        }
        let n = contents(rest, 2).filter_map(|threshold| last_int32(threshold, 1)).last().unwrap_or_default();
        Ok(Rule::NOutOf { n, rules })
    }

    fn read_leaf(&mut self, index: i32) -> Result<Rule, PolicyError> {
        let count = self.slots.len();
        let slot = usize::try_from(index).ok().and_then(|at| self.slots.get_mut(at));
        let slot = *slot.ok_or(PolicyError::PrincipalIndex { index, count })?.get_or_insert(self.used);
        self.used = self.used.max(slot + 1);
        Ok(Rule::SignedBy(slot as usize))
    }
}

/// A `SignaturePolicyEnvelope` with a single message in place of each list. It parses exactly if the real message does,
/// but merges a list's entries into one, and so takes no memory for each.
#[derive(Clone, PartialEq, Message)]
struct EnvelopeForm {
    #[prost(int32, tag = "1")]
    version: i32,
    #[prost(message, optional, tag = "2")]
    rule: Option<RuleForm>,
    #[prost(message, optional, tag = "3")]
    principal: Option<MspPrincipal>,
}

impl Name for EnvelopeForm {
    const NAME: &str = SignaturePolicyEnvelope::NAME;
    const PACKAGE: &str = SignaturePolicyEnvelope::PACKAGE;
}

#[derive(Clone, PartialEq, Message)]
struct RuleForm {
    #[prost(int32, tag = "1")]
    signed_by: i32,
    #[prost(message, optional, boxed, tag = "2")]
    threshold: Option<Box<ThresholdForm>>,
}

#[derive(Clone, PartialEq, Message)]
struct ThresholdForm {
    #[prost(int32, tag = "1")]
    n: i32,
    #[prost(message, optional, tag = "2")]
    rule: Option<RuleForm>,
}
