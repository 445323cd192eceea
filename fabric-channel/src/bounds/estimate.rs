//! What decoding and validating configuration groups would cost, read from their bytes without any allocation.
//!
//! Only what can be far larger than its encoding is counted: elements, their paths, and the entries of lists. The
//! weights are bytes at the peak of an evaluation, with all copies. They are literal numbers and not `size_of`, because
//! all replicas must compute the same estimate, whatever their compiler. So they may change only with a new level
//! (version of the replicated rules).

use fabric_proto::msp::msp_principal::Classification;

use crate::config_tree::{ConfigTree, Group};
use crate::limits::{CONSENTERS_MAX, GROUP_DEPTH_MAX, POLICY_DEPTH_MAX};
use crate::wire_fields::{contents, last_content as last, last_int32};

/// The estimated memory and hashing that configuration groups cost. No term overflows: each is at most the product of
/// two lengths in a message.
#[derive(Debug, Default)]
pub(super) struct Estimate {
    memory: u64,
    /// The bytes hashed to check the certificates that MSPs list.
    hashed: u64,
    /// The number of certificates that policies and consenters name. Each may be of any MSP.
    identities: u64,
    /// The largest total size of one MSP's authority certificates.
    authorities_longest: u64,
    msp_id_longest: u64,
}

impl Estimate {
    /// The estimate for marshalled root groups.
    pub(super) fn of_roots<'a>(roots: impl Iterator<Item = &'a [u8]>) -> Self {
        let mut estimate = Self::default();
        roots.for_each(|root| estimate.add_group(root, "/Channel".len() as u64, 0));
        estimate
    }

    /// The estimate for a decoded tree, which equals that for its encoding.
    pub(super) fn of_tree(tree: &ConfigTree) -> Self {
        let mut estimate = Self::default();
        tree.root.iter().for_each(|root| estimate.add_decoded(root, "/Channel".len() as u64));
        estimate
    }

    /// The estimate for a list of `count` byte strings.
    pub(super) fn of_byte_strings(count: usize) -> Self {
        Self { memory: LIST_ENTRY * count as u64, ..Self::default() }
    }

    pub(super) const fn memory(&self) -> u64 {
        // Each consenter of type etcdraft gets a copy of the ID of its MSP.
        self.memory + self.msp_id_longest * CONSENTERS_MAX as u64
    }

    /// The estimated number of bytes hashed to validate the certificates. Each identity's CA chain is hashed, and those
    /// CAs may also come from the configuration that `other` estimates.
    pub(super) fn hashed(&self, other: &Self) -> u64 {
        self.hashed + self.identities * self.authorities_longest.max(other.authorities_longest)
    }

    fn add_group(&mut self, group: &[u8], path: u64, depth: usize) {
        // The decoder refuses deeper groups, so they cost nothing.
        if depth > GROUP_DEPTH_MAX {
            return;
        }
        for kind in [GROUPS, VALUES, POLICIES] {
            let mut members = 0;
            for entry in contents(group, kind) {
                let name = last(entry, 1);
                let path = self.add_element(path, name);
                members += 1;
                for part in contents(entry, 2) {
                    match kind {
                        GROUPS => self.add_group(part, path, depth + 1),
                        VALUES => self.add_value(name, last(part, 2)),
                        _ => contents(part, 2).for_each(|body| self.add_policy(last(body, 2))),
                    }
                }
            }
            self.add_map(members);
        }
    }

    fn add_decoded(&mut self, group: &Group, path: u64) {
        for (name, child) in &group.groups {
            let path = self.add_element(path, name.as_bytes());
            self.add_decoded(child, path);
        }
        for (name, value) in &group.values {
            self.add_element(path, name.as_bytes());
            self.add_value(name.as_bytes(), &value.value);
        }
        for (name, entry) in &group.policies {
            self.add_element(path, name.as_bytes());
            entry.policy.iter().for_each(|body| self.add_policy(&body.value));
        }
        [group.groups.len(), group.values.len(), group.policies.len()].into_iter().for_each(|it| self.add_map(it));
    }

    /// Adds the cost of a group, value or policy, and returns the length of its path.
    fn add_element(&mut self, group_path: u64, name: &[u8]) -> u64 {
        let path = group_path + 1 + name.len() as u64;
        self.memory += ELEMENT + PATH_BYTE * path;
        path
    }

    fn add_map(&mut self, members: usize) {
        if members > 0 {
            self.memory += MAP.max(MAP_ENTRY * members as u64);
        }
    }

    fn add_value(&mut self, name: &[u8], value: &[u8]) {
        match name {
            b"MSP" => self.add_msp(last(value, 2)),
            b"Orderers" => self.add_consenters(value),
            b"ConsensusType" => self.add_consenters(last(value, 2)),
            // Addresses, anchor peers, capabilities and ACLs are each field 1 of their value.
            _ => self.memory += NAMED_ENTRY * count(value, 1),
        }
    }

    fn add_consenters(&mut self, list: &[u8]) {
        let consenters = count(list, 1);
        self.memory += CONSENTER * consenters;
        self.identities += consenters;
    }

    fn add_msp(&mut self, msp: &[u8]) {
        let entries = |numbers: &[u64]| numbers.iter().map(|number| count(msp, *number)).sum::<u64>();
        let bytes = |number| contents(msp, number).map(|entry| entry.len() as u64).sum::<u64>();
        let authorities = bytes(ROOTS) + bytes(INTERMEDIATES);
        self.memory += LIST_ENTRY * entries(&[ROOTS, INTERMEDIATES, ADMINS, REVOCATIONS, TLS_ROOTS, TLS_INTERMEDIATES]);
        self.memory += NAMED_ENTRY * entries(&[UNITS]);
        self.hashed += entries(&[ADMINS, UNITS]) * authorities;
        self.hashed += entries(&[INTERMEDIATES, TLS_INTERMEDIATES]) * bytes(REVOCATIONS);
        self.authorities_longest = self.authorities_longest.max(authorities);
        self.msp_id_longest = self.msp_id_longest.max(last(msp, 1).len() as u64);
    }

    /// Adds the cost of a `SignaturePolicyEnvelope`. An `ImplicitMetaPolicy` lacks these fields and adds nothing.
    fn add_policy(&mut self, policy: &[u8]) {
        contents(policy, 2).for_each(|rule| self.add_rule(rule, 0));
        contents(policy, 3).for_each(|principal| self.add_principal(principal, 0));
    }

    fn add_rule(&mut self, rule: &[u8], depth: usize) {
        self.memory += RULE;
        if depth < POLICY_DEPTH_MAX {
            let rules = contents(rule, 2).flat_map(|threshold| contents(threshold, 2));
            rules.for_each(|rule| self.add_rule(rule, depth + 1));
        }
    }

    fn add_principal(&mut self, principal: &[u8], depth: usize) {
        self.memory += PRINCIPAL;
        match Classification::try_from(last_int32(principal, 1).unwrap_or_default()) {
            Ok(Classification::Identity) => self.identities += 1,
            Ok(Classification::Combined) if depth < POLICY_DEPTH_MAX => {
                let combined = last(principal, 2);
                // Count a copy of the combined principal: `go::decode` copies each level of it if a field has the wrong
                // wire type.
                self.memory += combined.len() as u64;
                contents(combined, 1).for_each(|part| self.add_principal(part, depth + 1));
            }
            _ => {}
        }
    }
}

fn count(message: &[u8], number: u64) -> u64 {
    contents(message, number).count() as u64
}

// Fields of `ConfigGroup`.
const GROUPS: u64 = 2;
const VALUES: u64 = 3;
const POLICIES: u64 = 4;

// Fields of `FabricMSPConfig`.
const ROOTS: u64 = 2;
const INTERMEDIATES: u64 = 3;
const ADMINS: u64 = 4;
const REVOCATIONS: u64 = 5;
const UNITS: u64 = 7;
const TLS_ROOTS: u64 = 9;
const TLS_INTERMEDIATES: u64 = 10;

/// The least estimated memory of a non-empty map, in bytes. Evaluating an update holds several forms of the tree, and a
/// `BTreeMap` with one entry allocates space for eleven.
const MAP: u64 = 6_000;
const MAP_ENTRY: u64 = 1_200;
const ELEMENT: u64 = 256;
const PATH_BYTE: u64 = 4;
/// The estimated memory of one entry in a list, in bytes. While a vector grows, it holds three times what it needs.
const LIST_ENTRY: u64 = 96;
const NAMED_ENTRY: u64 = 192;
const RULE: u64 = 128;
const PRINCIPAL: u64 = 256;
const CONSENTER: u64 = 768;
