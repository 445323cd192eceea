//! Whether a channel can still be read, and its configuration changed again, under a configuration.

use std::collections::{BTreeMap, BTreeSet};

use fabric_channel::config_tree::Group;
use fabric_channel::{ChannelConfig, ConfigContent, Policy, PolicyTree, filters};

use super::certifying::describe;
use super::consenters::{ValidatedConsenter, ValidatedConsenters, validate};
use super::stops::Stops;

/// Refuses an update after which nobody could change or read the channel, unless that was so before.
pub fn check_update(current: &ChannelConfig, next: &ChannelConfig) -> Result<(), Stops> {
    let stops = |why: String| Err(Stops(format!("the channel could not be changed again after it: {why}")));
    if let Some(why) = unchangeable(next, Some(current), Scope::Channel) {
        return stops(why);
    }
    for name in [WRITERS, READERS] {
        if let (None, Some(why)) = (closed(current, name), closed(next, name)) {
            return stops(why);
        }
    }
    let is_lowered = next.batch_size().absolute_max_bytes < current.batch_size().absolute_max_bytes;
    batch_limit_too_low(next).filter(|_| is_lowered || batch_limit_too_low(current).is_none()).map_or(Ok(()), stops)
}

/// Refuses type BFT without capability V3_0, unless a later update can add the capability. Without it the channel
/// cannot leave maintenance.
pub fn check_bft_capability(current: &ChannelConfig, next: &ChannelConfig) -> Result<(), Stops> {
    let why = match next.awaits_bft_capability() {
        true if current.has_bft_capability() => "keep that capability",
        true if next.msps().has_idemix() => "no update may add that beside an Idemix MSP, so remove that MSP first",
        _ => return Ok(()),
    };
    Err(Stops(format!("with type BFT the maintenance can end only under channel capability V3_0: {why}")))
}

/// Refuses an update after which no consenter satisfies Writers, and so none may sign the next update's CONFIG
/// envelope.
pub fn check_writers(now: &ValidatedConsenters<'_>, then: &ValidatedConsenters<'_>) -> Result<(), Stops> {
    if satisfies(then, WRITERS) || !satisfies(now, WRITERS) {
        return Ok(());
    }
    Err(Stops(format!("the channel could not be changed again after it: {}", no_writer(then.config))))
}

pub fn no_writer(config: &ChannelConfig) -> String {
    let (path, policy) = access(config, WRITERS);
    format!(
        "an orderer signs the result of each update, and no consenter has a valid identity that satisfies the policy \
         {path}, {}: keep the orderers in that policy, or first give them such identities",
        policy.map_or_else(|| "which is missing".to_owned(), describe)
    )
}

/// Whether some consenter alone satisfies the policy `name` (Readers or Writers), or might, if its identity is unknown.
/// The identity that its node has shown takes precedence over the configured one.
pub fn satisfies(consenters: &ValidatedConsenters<'_>, name: &str) -> bool {
    let (_, Some(policy)) = access(consenters.config, name) else { return false };
    let mut orderers = consenters.config.orderer_organizations().values();
    let is_open = orderers.any(|organization| is_open_to(policy, &organization.msp_id));
    let satisfies = |member: &ValidatedConsenter<'_>| {
        let shown =
            consenters.signers.learnt(member.consenter).cloned().or_else(|| consenters.signers.of(member.consenter));
        shown.map_or(is_open, |shown| validate(consenters.config, &shown).is_ok_and(|it| policy.is_satisfied_by(&[it])))
    };
    consenters.members.iter().any(satisfies)
}

/// The path of the Readers or Writers policy that applies, which differs during maintenance, and the policy at that
/// path.
pub fn access<'a>(config: &'a ChannelConfig, name: &str) -> (String, Option<&'a Policy>) {
    let group = if filters::is_in_maintenance(config) { "/Channel/Orderer" } else { "/Channel" };
    let path = format!("{group}/{name}");
    let policy = config.bundle().policies().policy(&path).map(|policy| &**policy);
    (path, policy)
}

/// Why no single signer can satisfy the policy `name` (Readers or Writers). A request has only one signature.
pub fn closed(config: &ChannelConfig, name: &str) -> Option<String> {
    match access(config, name) {
        (path, None) => Some(format!("the policy {path} is missing: add it")),
        (_, Some(policy)) if config.msps().iter().any(|msp| is_open_to(policy, msp.id())) => None,
        (path, Some(policy)) => {
            Some(format!("no single signer can satisfy the policy {path}, {}: {NAME_WHAT_EXISTS}", describe(policy)))
        }
    }
}

pub fn is_open_to(policy: &Policy, msp_id: &str) -> bool {
    policy.signers_lacking(&[], &|other| other == msp_id).is_some_and(|lacking| lacking <= 1)
}

/// Why `absolute_max_bytes` is too small even for the update that would raise it. A CONFIG envelope holds the whole
/// configuration, the update with the signatures of its administrators and its sender, and the signature of an orderer.
pub fn batch_limit_too_low(config: &ChannelConfig) -> Option<String> {
    let (tree, policies) = (config.bundle().tree(), config.bundle().policies());
    let mod_policy = &tree.group("Orderer")?.values.get("BatchSize")?.mod_policy;
    let administrators = governing(policies, "/Channel/Orderer", mod_policy).and_then(Policy::fewest_signers);
    let bytes = ConfigContent { config: Some(tree.clone()), last_update: None }.encode().len();
    let needed = bytes.saturating_add(administrators.unwrap_or(1).saturating_add(2).saturating_mul(SIGNATURE_BYTES));
    let limit = config.batch_size().absolute_max_bytes;
    (needed as u64 > u64::from(limit)).then(|| {
        format!(
            "an update becomes an envelope with the whole configuration, and that does not fit the {limit} bytes of \
             /Channel/Orderer/BatchSize: set absolute_max_bytes to {} or more",
            // The update that raises the limit makes the configuration a little longer.
            needed.saturating_add(SIGNATURE_BYTES)
        )
    })
}

/// Finds the first group, value or policy in this scope whose `mod_policy` nobody can satisfy, and says why. Skips
/// elements that were unchangeable `before`.
pub fn unchangeable(config: &ChannelConfig, before: Option<&ChannelConfig>, scope: Scope) -> Option<String> {
    let (mut old, mut found) = (BTreeSet::new(), None);
    if let Some(before) = before {
        for_each_unchangeable(before, scope, &mut |element| old.extend([element.key]));
    }
    for_each_unchangeable(config, scope, &mut |Element { key, mod_policy, policy, .. }| {
        if found.is_none() && !old.contains(&key) {
            let why = match policy {
                None => "names no policy: correct it".to_owned(),
                Some(_) => format!("is a policy that nobody can satisfy: {NAME_WHAT_EXISTS}"),
            };
            found = Some(format!("the mod_policy \"{mod_policy:.64}\" of {key} {why}"));
        }
    });
    found
}

fn for_each_unchangeable<'a>(config: &'a ChannelConfig, scope: Scope, visit: &mut dyn FnMut(Element<'a>)) {
    // Cache for each policy whether anybody can satisfy it, because one policy is the `mod_policy` of many elements.
    let mut verdicts = BTreeMap::new();
    let mut is_possible = |policy: &Policy| {
        *verdicts.entry(std::ptr::from_ref(policy)).or_insert_with(|| policy.signers_lacking(&[], &|_| true).is_some())
    };
    for_each_element(config, &mut |element| {
        if element.scope == scope && !element.policy.is_some_and(&mut is_possible) {
            visit(element);
        }
    });
}

/// Whether an element of a configuration belongs to the channel itself or to an organisation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// The element is in a config group that cannot be removed, such as `/Channel` or `/Channel/Orderer`.
    Channel,
    /// The element is in an organisation's config group, which can be removed and added again.
    Organization,
}

/// A group, value or policy of a configuration.
pub struct Element<'a> {
    /// The element's kind and path, as [`fabric_channel::update::ElementKey`] prints them.
    pub key: String,
    mod_policy: &'a str,
    /// The policy that `mod_policy` names, if it exists.
    pub policy: Option<&'a Policy>,
    scope: Scope,
}

pub fn for_each_element<'a>(config: &'a ChannelConfig, visit: &mut dyn FnMut(Element<'a>)) {
    if let Some(root) = &config.bundle().tree().root {
        walk(config.bundle().policies(), "/Channel", root, 0, visit);
    }
}

/// Visits the config group `/Channel/Orderer`, and every group, value and policy in it.
pub fn for_each_of_orderers<'a>(config: &'a ChannelConfig, visit: &mut dyn FnMut(Element<'a>)) {
    if let Some(orderer) = config.bundle().tree().group("Orderer") {
        walk(config.bundle().policies(), "/Channel/Orderer", orderer, 1, visit);
    }
}

fn walk<'a>(policies: &'a PolicyTree, path: &str, group: &'a Group, depth: usize, visit: &mut dyn FnMut(Element<'a>)) {
    let values = group.values.iter().map(|(name, it)| (format!("value {path}/{name}"), &it.mod_policy));
    let own = group.policies.iter().map(|(name, it)| (format!("policy {path}/{name}"), &it.mod_policy));
    for (key, mod_policy) in [(format!("group {path}"), &group.mod_policy)].into_iter().chain(values).chain(own) {
        let policy = governing(policies, path, mod_policy);
        visit(Element { key, mod_policy, policy, scope: if depth > 1 { Scope::Organization } else { Scope::Channel } });
    }
    for (name, child) in &group.groups {
        walk(policies, &format!("{path}/{name}"), child, depth + 1, visit);
    }
}

/// Looks up the policy that `mod_policy` names: an absolute path from the root, a relative one from the element's
/// group.
fn governing<'a>(policies: &'a PolicyTree, group: &str, mod_policy: &str) -> Option<&'a Policy> {
    let from = if mod_policy.starts_with('/') { policies } else { policies.group(group)? };
    from.policy(mod_policy).map(|policy| &**policy)
}

pub const READERS: &str = "Readers";

pub const WRITERS: &str = "Writers";

const NAME_WHAT_EXISTS: &str = "name only MSPs of the channel, valid identities, roles for which the MSP has node OUs, and no more \
     administrators than an MSP without them lists; give each organisation the policies that ANY, ALL or MAJORITY ask of it";

/// The estimated size of a signature with its certificate and its share of the headers. With `cryptogen`'s certificates
/// it is half as large.
const SIGNATURE_BYTES: usize = 2048;
