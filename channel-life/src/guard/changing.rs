//! Whether a configuration can be read and changed again.

use std::collections::{BTreeMap, BTreeSet};

use fabric_channel::config_tree::Group;
use fabric_channel::{ChannelConfig, ConfigContent, Msp, MspVersion, Policy, PolicyTree, filters};

use super::Refusal;
use super::certifying::{describe, undecided};
use super::roll::{Roll, Seat, validate};

/// Refuses what newly locks everybody out.
pub(super) fn check_update(current: &ChannelConfig, next: &ChannelConfig) -> Result<(), Refusal> {
    let stops = |why: String| Err(Refusal::Stops(format!("the channel could not be changed again after it: {why}")));
    if let Some(why) = frozen(next, Some(current), Scope::Channel) {
        return stops(why);
    }
    for name in [WRITERS, READERS] {
        if let (None, Some(why)) = (closed(current, name), closed(next, name)) {
            return stops(why);
        }
    }
    let is_lowered = next.batch_size().absolute_max_bytes < current.batch_size().absolute_max_bytes;
    cramped(next).filter(|_| is_lowered || cramped(current).is_none()).map_or(Ok(()), stops)
}

/// Refuses an MSP that locks out a whole organisation by mistake. Its administrators could not take that back.
pub(super) fn check_msps(current: &ChannelConfig, next: &ChannelConfig) -> Result<(), Refusal> {
    let causes = |config| unusable_lists(config).chain(wrong_hash_families(Some(current), config));
    let before: Vec<String> = causes(current).collect();
    let found = causes(next).find(|why| !before.contains(why)).or_else(|| loses_administrators(current, next));
    found.map_or(Ok(()), |why| Err(Refusal::Stops(why)))
}

/// Says of each such MSP why none of its members, or no administrator, counts.
pub(super) fn locked_out(config: &ChannelConfig) -> impl Iterator<Item = String> {
    // Older versions know no admin OU, so such an MSP has chosen to list nobody, and Fabric takes it.
    let needs_some = config.msps().iter().filter(|msp| msp.version() >= MspVersion::V1_4_3);
    let leaderless = needs_some.filter(|msp| !msp.can_have_admin()).map(no_administrator);
    unusable_lists(config).chain(wrong_hash_families(None, config)).chain(leaderless)
}

/// An MSP that other organisations can repair may do without administrators, which leaves a way to freeze one.
fn loses_administrators(current: &ChannelConfig, next: &ChannelConfig) -> Option<String> {
    let administered: BTreeSet<&str> = next.msps().iter().filter(|msp| msp.can_have_admin()).map(Msp::id).collect();
    let is_administered = |msp_id: &str| administered.contains(msp_id);
    let had_some = |msp: &&Msp| current.msps().msp(msp.id()).is_some_and(Msp::can_have_admin);
    let losers = next.msps().iter().filter(|msp| !is_administered(msp.id())).filter(had_some);
    let defined: BTreeMap<String, &Msp> =
        losers.flat_map(|msp| definitions(next, msp.id()).into_iter().map(move |key| (key, msp))).collect();
    // One policy may govern them all.
    let (mut found, mut verdicts) = (None, BTreeMap::new());
    let mut is_possible = |policy: &Policy| {
        let verdict = verdicts.entry(std::ptr::from_ref(policy));
        *verdict.or_insert_with(|| policy.signers_lacking(&[], &is_administered).is_some())
    };
    for_each_element(next, &mut |element| {
        if found.is_none() && defined.contains_key(&element.key) && !element.policy.is_some_and(&mut is_possible) {
            found = defined.get(&element.key).copied();
        }
    });
    found.map(|msp| format!("nobody could take it back, because {}", no_administrator(msp)))
}

/// The keys of the values that define an MSP.
fn definitions(config: &ChannelConfig, msp_id: &str) -> Vec<String> {
    let orderers = config.orderer_organizations().iter().map(|(name, it)| ("Orderer", name, &it.msp_id));
    let application = config.bundle().application().into_iter().flat_map(|it| &it.organizations);
    let all = orderers.chain(application.map(|(name, id)| ("Application", name, id)));
    let own = all.filter(|(_, _, id)| id.as_str() == msp_id);
    own.map(|(group, name, _)| format!("value /Channel/{group}/{name}/MSP")).collect()
}

fn no_administrator(msp: &Msp) -> String {
    format!(
        "no administrator of {:.64} can exist: it lists none, and none of its authorities can issue a valid identity \
         with the admin OU. An authority issues none once an intermediate is listed below it, or beyond the path \
         length of its root, and an OU with a certificate counts only directly under that one. Put a new intermediate \
         under a new root, let the admin OU and any organizational_unit_identifiers admit an issuing authority, or \
         list an administrator whose certificate stays valid",
        msp.id()
    )
}

/// Fabric sets an MSP up with any family, and looks at it only when it verifies a signature. A new organisation may
/// mean SHA3, if it has only clients that sign so.
pub(super) fn wrong_hash_families(
    current: Option<&ChannelConfig>,
    next: &ChannelConfig,
) -> impl Iterator<Item = String> {
    let is_new = move |msp: &Msp| current.is_none_or(|it| it.msps().msp(msp.id()).is_none());
    let is_wrong = move |msp: &&Msp| !(msp.verifies_usual_signatures() || (is_new(msp) && msp.has_known_hash_family()));
    next.msps().iter().filter(is_wrong).map(|msp| {
        format!(
            "under the crypto_config of {:.64} no ECDSA signature of a peer, an orderer or their tools verifies: set \
             its signature_hash_family to SHA2",
            msp.id()
        )
    })
}

fn unusable_lists(config: &ChannelConfig) -> impl Iterator<Item = String> {
    config.msps().iter().filter(|msp| msp.has_unusable_revocation_list()).map(|msp| {
        format!(
            "a revocation list of {:.64} has no authority key identifier, which makes all identities of that MSP invalid: \
             issue it with one (with OpenSSL, put `authorityKeyIdentifier=keyid` in the section that crl_extensions names)",
            msp.id()
        )
    })
}

/// Refuses type BFT without capability V3_0 unless that can follow, because only then can the maintenance end.
pub(super) fn check_bft_capability(current: &ChannelConfig, next: &ChannelConfig) -> Result<(), Refusal> {
    let why = match next.awaits_bft_capability() {
        true if current.has_bft_capability() => "keep that capability",
        true if next.msps().has_idemix() => "no update may add that beside an Idemix MSP, so remove that MSP first",
        _ => return Ok(()),
    };
    Err(Refusal::Stops(format!("with type BFT the maintenance can end only under channel capability V3_0: {why}")))
}

/// Refuses an update after which no consenter may sign the CONFIG envelope of the next one.
pub(super) fn check_writers(now: &Roll<'_>, then: &Roll<'_>) -> Result<(), Refusal> {
    if satisfies(then, WRITERS) || !satisfies(now, WRITERS) {
        return Ok(());
    }
    Err(Refusal::Stops(format!("the channel could not be changed again after it: {}", no_writer(then.config))))
}

fn no_writer(config: &ChannelConfig) -> String {
    let (path, policy) = access(config, WRITERS);
    format!(
        "an orderer signs the result of each update, and no consenter has a valid identity that satisfies the policy \
         {path}, {}: keep the orderers in that policy, or first give them such identities",
        policy.map_or_else(|| "which is missing".to_owned(), describe)
    )
}

/// Refuses for now an update that concerns the writers, if only a consenter whose identity is unknown may be one.
pub(super) fn check_known(now: &Roll<'_>, then: &Roll<'_>) -> Result<(), Refusal> {
    let is_shown = |roll: &Roll<'_>| satisfies(&roll.only(|it| roll.signers.of(it).is_some()), WRITERS);
    let (path, policy) = access(then.config, WRITERS);
    if is_shown(then) || !satisfies(then, WRITERS) || !is_shown(now) && access(now.config, WRITERS).1 == policy {
        return Ok(());
    }
    let awaited: Vec<u32> = then.unknown().map(|consenter| consenter.id).collect();
    Err(undecided(&format!("a consenter would satisfy {path}"), &awaited))
}

/// Why it can never be changed.
pub(super) fn flaws(roll: &Roll<'_>, counts: &dyn Fn(&Policy) -> bool) -> impl Iterator<Item = String> {
    let config = roll.config;
    // On type etcdraft the nodes can be given other identities without an update.
    let unwritable = || (roll.is_bft() && !satisfies(roll, WRITERS)).then(|| no_writer(config));
    let closed = |name| closed(config, name).filter(|_| access(config, name).1.is_none_or(counts));
    let frozen = frozen(config, None, Scope::Channel);
    let all = [frozen, closed(WRITERS).or_else(unwritable), closed(READERS), cramped(config)];
    all.into_iter().flatten().map(|why| format!("the channel cannot be changed: {why}"))
}

/// Whether some consenter satisfies Readers or Writers alone, or may. What counts is the identity that its node has.
pub(super) fn satisfies(roll: &Roll<'_>, name: &str) -> bool {
    let (_, Some(policy)) = access(roll.config, name) else { return false };
    let mut orderers = roll.config.orderer_organizations().values();
    let is_open = orderers.any(|organization| is_open_to(policy, &organization.msp_id));
    let satisfies = |seat: &Seat<'_>| {
        let shown = roll.signers.learnt(seat.consenter).cloned().or_else(|| roll.signers.of(seat.consenter));
        shown.map_or(is_open, |shown| validate(roll.config, &shown).is_ok_and(|it| policy.is_satisfied_by(&[it])))
    };
    roll.seats.iter().any(satisfies)
}

/// The path of Readers or Writers as they apply in the channel's state, and the policy there.
pub(super) fn access<'a>(config: &'a ChannelConfig, name: &str) -> (String, Option<&'a Policy>) {
    let group = if filters::is_in_maintenance(config) { "/Channel/Orderer" } else { "/Channel" };
    let path = format!("{group}/{name}");
    let policy = config.bundle().policies().policy(&path).map(|policy| &**policy);
    (path, policy)
}

/// Why nobody can satisfy Readers or Writers. A request has one signature.
fn closed(config: &ChannelConfig, name: &str) -> Option<String> {
    match access(config, name) {
        (path, None) => Some(format!("the policy {path} is missing: add it")),
        (_, Some(policy)) if config.msps().iter().any(|msp| is_open_to(policy, msp.id())) => None,
        (path, Some(policy)) => {
            Some(format!("no single signer can satisfy the policy {path}, {}: {NAME_WHAT_EXISTS}", describe(policy)))
        }
    }
}

pub(super) fn is_open_to(policy: &Policy, msp_id: &str) -> bool {
    policy.signers_lacking(&[], &|other| other == msp_id).is_some_and(|lacking| lacking <= 1)
}

/// Why the update that raises the batch size would not fit it. A CONFIG envelope holds the whole configuration, the
/// update with the signatures of its administrators and its sender, and the signature of an orderer.
fn cramped(config: &ChannelConfig) -> Option<String> {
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
            // The update that sets it makes the configuration a little longer.
            needed.saturating_add(SIGNATURE_BYTES)
        )
    })
}

/// Why nobody can change an element, for the first such element in this scope that was not so `before`.
pub(super) fn frozen(config: &ChannelConfig, before: Option<&ChannelConfig>, scope: Scope) -> Option<String> {
    let (mut old, mut found) = (BTreeSet::new(), None);
    if let Some(before) = before {
        for_each_frozen(before, scope, &mut |element| old.extend([element.key]));
    }
    for_each_frozen(config, scope, &mut |Element { key, mod_policy, policy, .. }| {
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

fn for_each_frozen<'a>(config: &'a ChannelConfig, scope: Scope, visit: &mut dyn FnMut(Element<'a>)) {
    // One policy governs many elements.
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

/// Where an element lies.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// In a group that cannot be removed.
    Channel,
    /// In an organisation, which can be removed and added again.
    Organization,
}

/// A group, value or policy of a configuration.
pub(super) struct Element<'a> {
    /// As [`fabric_channel::update::ElementKey`] prints it.
    pub(super) key: String,
    mod_policy: &'a str,
    /// What `mod_policy` names.
    pub(super) policy: Option<&'a Policy>,
    scope: Scope,
}

pub(super) fn for_each_element<'a>(config: &'a ChannelConfig, visit: &mut dyn FnMut(Element<'a>)) {
    if let Some(root) = &config.bundle().tree().root {
        walk(config.bundle().policies(), ("/Channel", root), 0, visit);
    }
}

/// Visits the group `/Channel/Orderer`, and all that lies in it.
pub(super) fn for_each_of_orderers<'a>(config: &'a ChannelConfig, visit: &mut dyn FnMut(Element<'a>)) {
    if let Some(orderer) = config.bundle().tree().group("Orderer") {
        walk(config.bundle().policies(), ("/Channel/Orderer", orderer), 1, visit);
    }
}

fn walk<'a>(
    policies: &'a PolicyTree,
    (path, group): (&str, &'a Group),
    depth: usize,
    visit: &mut dyn FnMut(Element<'a>),
) {
    let values = group.values.iter().map(|(name, it)| (format!("value {path}/{name}"), &it.mod_policy));
    let own = group.policies.iter().map(|(name, it)| (format!("policy {path}/{name}"), &it.mod_policy));
    for (key, mod_policy) in [(format!("group {path}"), &group.mod_policy)].into_iter().chain(values).chain(own) {
        let policy = governing(policies, path, mod_policy);
        visit(Element { key, mod_policy, policy, scope: if depth > 1 { Scope::Organization } else { Scope::Channel } });
    }
    for (name, child) in &group.groups {
        walk(policies, (&format!("{path}/{name}"), child), depth + 1, visit);
    }
}

/// An absolute path is looked up from the root, a relative one from the element's group.
fn governing<'a>(policies: &'a PolicyTree, group: &str, mod_policy: &str) -> Option<&'a Policy> {
    let from = if mod_policy.starts_with('/') { policies } else { policies.group(group)? };
    from.policy(mod_policy).map(|policy| &**policy)
}

pub(super) const READERS: &str = "Readers";
pub(super) const WRITERS: &str = "Writers";

const NAME_WHAT_EXISTS: &str = "name only MSPs of the channel, valid identities, roles for which the MSP has node OUs, and no more \
     administrators than an MSP without them lists; give each organisation the policies that ANY, ALL or MAJORITY ask of it";

/// A signature with its certificate and its share of the headers. Those of `cryptogen` take half of it.
const SIGNATURE_BYTES: usize = 2048;
