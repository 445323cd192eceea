//! The allowlist: the forms that every supported release of Fabric reads alike.
//!
//! A peer repeats each configuration update, and stops for good if it comes to another result than the orderers. Fabric
//! and Go get stricter in patch releases, without a capability. So it is not enough that today's peers accept an
//! update. Only the usual forms are ordered, which no release has a reason to refuse.
//!
//! ```text
//! certificate, names   X.509 certificates and revocation lists
//! policy               thresholds, principals and the names of policies
//! msp                  MSP definitions
//! signers              the signers of an update, and the orderer that signs its result
//! options              consensus options, which Fabric's orderers must be able to start with
//! releases             capabilities and keys that only some releases know
//! ```
//!
//! The list applies to what an update adds or changes, so a channel with an odd part can still be changed and repaired.
//! Every member checks the list before it votes, but not when it executes a decision. Stored chains and journals are
//! read by the lenient parsers of the other modules, so the list can change without a new level. See
//! docs/channels.md#the-allowlist.

mod certificate;
mod encoding;
mod findings;
mod flaw;
mod msp;
mod names;
mod options;
mod policy;
mod releases;
mod signers;

use std::collections::BTreeSet;

pub use self::certificate::check_known_refusals;
use self::findings::Findings;
pub use self::flaw::{Flaw, Unlisted};
pub use self::options::check_options;
pub(crate) use self::signers::check_signers;
pub use self::signers::{check_config_creator, check_orderer};
use crate::config::bundle::Bundle;
use crate::config_tree::{Group, PolicyEntry, UnknownFields, Value};
use crate::wire_fields::{contents, last_content};

/// Checks that a channel's first configuration has only parts on the allowlist, which all releases of Fabric read
/// alike.
///
/// An Idemix MSP passes here. A peer that cannot read one refuses to join, so no running peer stops.
///
/// # Errors
/// The first part that is not on the list.
pub fn check_genesis(genesis: &Bundle) -> Result<(), Unlisted> {
    Findings::of(None, genesis, |flaw| *flaw != Flaw::IdemixMsp).into_iter().next().map_or(Ok(()), Err)
}

/// Checks that all that `next` adds to `current`, or changes in it, is on the allowlist: a form that all releases of
/// Fabric read alike.
///
/// # Errors
/// The first part that is not on the list.
pub fn check_change(current: &Bundle, next: &Bundle) -> Result<(), Unlisted> {
    Findings::of(Some(current), next, |_| true).into_iter().next().map_or(Ok(()), Err)
}

/// The parts of a configuration that make the newest releases of Fabric's peer stop. An earlier release of this
/// service, or Fabric's own orderer, may have ordered such a part. It can be repaired only while the channel's peers
/// still read the configuration.
#[must_use]
pub fn parts_that_stop_peers(config: &Bundle) -> Vec<Unlisted> {
    Findings::of(None, config, Flaw::stops_peers)
}

impl Findings {
    fn of(current: Option<&Bundle>, next: &Bundle, is_wanted: fn(&Flaw) -> bool) -> Vec<Unlisted> {
        let mut findings = Self::new(is_wanted);
        if let Some(root) = &next.tree().root {
            findings.check_group(next, "/Channel", current.and_then(|it| it.tree().root.as_ref()), root);
        }
        releases::check(current, next, &mut findings);
        if current.is_none_or(|current| options::differ(current, next))
            && let Err(Unlisted { place, flaw }) = check_options(next)
        {
            findings.note(|| place, Err(flaw));
        }
        findings.into_list()
    }

    fn check_group(&mut self, config: &Bundle, path: &str, before: Option<&Group>, group: &Group) {
        let frame =
            check_shared_fields(before.map(|it| (&it.mod_policy[..], &it.unknown)), &group.mod_policy, &group.unknown);
        self.note(|| format!("group {path}"), frame);
        for (name, value) in &group.values {
            let before = before.and_then(|it| it.values.get(name));
            self.check_value(config, &format!("value {path}/{name}"), name, before, value);
        }
        for (name, policy) in &group.policies {
            let before = before.and_then(|it| it.policies.get(name));
            self.note(|| format!("policy {path}/{name}"), check_policy(before, policy));
        }
        for (name, child) in &group.groups {
            self.check_group(config, &format!("{path}/{name}"), before.and_then(|it| it.groups.get(name)), child);
        }
    }

    /// Checks a configuration value against the allowlist, where it differs from `before`. Building `config` has
    /// already verified that `name` is allowed in its group, and that the content parses.
    fn check_value(&mut self, config: &Bundle, place: &str, name: &str, before: Option<&Value>, value: &Value) {
        let frame =
            check_shared_fields(before.map(|it| (&it.mod_policy[..], &it.unknown)), &value.mod_policy, &value.unknown);
        self.note(|| place.to_owned(), frame);
        let (before, content) = (before.map_or(&[][..], |it| &it.value), &value.value[..]);
        if before == content {
            return;
        }
        match name {
            "MSP" => msp::check(config.msps(), place, before, content, self),
            "ACLs" => self.note(|| place.to_owned(), check_acls(before, content)),
            // Refuse Kafka brokers: Fabric 2 validates them even on other consensus types, and Fabric 3 does not.
            "KafkaBrokers" if !content.is_empty() => self.note(|| place.to_owned(), Err(Flaw::KafkaBrokers)),
            // Check the consenter mapping, except in the root group: no release of Fabric uses an `Orderers` value
            // there.
            "Orderers" if place != "value /Channel/Orderers" => {
                self.check_consenters(place, before, content, &MAPPING_CERTIFICATES)
            }
            "ConsensusType" if last_content(content, 1) == b"etcdraft" => {
                self.check_consenters(place, last_content(before, 2), last_content(content, 2), &RAFT_CERTIFICATES);
            }
            _ => {}
        }
    }

    /// Checks the certificates that the consenters in `list` have and those in `before` have not. `fields` gives the
    /// protobuf field number and the display name of each kind of certificate.
    fn check_consenters(&mut self, place: &str, before: &[u8], list: &[u8], fields: &[(u64, &str)]) {
        for (field, name) in fields {
            let known: BTreeSet<_> = contents(before, 1).map(|consenter| last_content(consenter, *field)).collect();
            for (index, pem) in contents(list, 1).map(|consenter| last_content(consenter, *field)).enumerate() {
                if !known.contains(pem) {
                    let place = || format!("{place}: {name} of consenter {}", index + 1);
                    self.note(place, certificate::check_pem(pem).map(drop));
                }
            }
        }
    }
}

/// Checks the `mod_policy` and the unknown protobuf fields of a group, value or policy, where they differ from
/// `before`.
fn check_shared_fields(
    before: Option<(&str, &UnknownFields)>,
    mod_policy: &str,
    unknown: &UnknownFields,
) -> Result<(), Flaw> {
    if before.is_none_or(|(known, _)| known != mod_policy) {
        policy::check_reference(mod_policy.as_bytes())?;
    }
    if unknown.is_empty() || before.is_some_and(|(_, known)| known == unknown) { Ok(()) } else { Err(Flaw::Fields) }
}

fn check_policy(before: Option<&PolicyEntry>, entry: &PolicyEntry) -> Result<(), Flaw> {
    let known = before.and_then(|it| it.policy.as_ref());
    if let Some(body) = entry.policy.as_ref().filter(|body| Some(*body) != known) {
        policy::check(known, body)?;
    }
    check_shared_fields(before.map(|it| (&it.mod_policy[..], &it.unknown)), &entry.mod_policy, &entry.unknown)
}

/// Checks the policy names in the new entries of the message `ACLs`.
fn check_acls(before: &[u8], acls: &[u8]) -> Result<(), Flaw> {
    let known: BTreeSet<_> = contents(before, 1).collect();
    let resources = contents(acls, 1).filter(|entry| !known.contains(entry)).flat_map(|entry| contents(entry, 2));
    resources.flat_map(|resource| contents(resource, 1)).try_for_each(policy::check_reference)
}

const MAPPING_CERTIFICATES: [(u64, &str); 3] =
    [(5, "identity"), (6, "client TLS certificate"), (7, "server TLS certificate")];
const RAFT_CERTIFICATES: [(u64, &str); 2] = [(3, "client TLS certificate"), (4, "server TLS certificate")];
