//! Checks that a channel can still be read, and its configuration updated again, after an update.

use std::collections::{BTreeMap, BTreeSet};

use blockcutter::update_rule::changing::{
    READERS, Scope, WRITERS, access, batch_limit_too_low, closed, for_each_element, no_writer, satisfies, unchangeable,
};
use blockcutter::update_rule::consenters::ValidatedConsenters;
use fabric_channel::{ChannelConfig, Msp, MspVersion, Policy};

use super::certifying::undecided;
use super::refusal::Refusal;

/// Refuses an MSP definition that locks out a whole organisation by mistake, because that organisation's administrators
/// could not undo the update.
pub(super) fn check_msps(current: &ChannelConfig, next: &ChannelConfig) -> Result<(), Refusal> {
    let causes = |config| unusable_lists(config).chain(wrong_hash_families(Some(current), config));
    let before: Vec<String> = causes(current).collect();
    let found = causes(next).find(|why| !before.contains(why)).or_else(|| loses_administrators(current, next));
    found.map_or(Ok(()), |why| Err(Refusal::Stops(why)))
}

/// One message for each MSP in which no member's signature, or no administrator's, can count.
pub(super) fn locked_out(config: &ChannelConfig) -> impl Iterator<Item = String> {
    // Require an administrator only from MSP version 1.4.3 on. Older versions have no admin OU, so such an MSP lists no
    // administrator on purpose, and Fabric accepts it.
    let needs_some = config.msps().iter().filter(|msp| msp.version() >= MspVersion::V1_4_3);
    let without_admin = needs_some.filter(|msp| !msp.can_have_admin()).map(no_administrator);
    unusable_lists(config).chain(wrong_hash_families(None, config)).chain(without_admin)
}

/// Why the update could not be undone, if it takes all administrators from an MSP. This is allowed if other
/// organisations can repair the MSP, so that an organisation can still be frozen on purpose.
fn loses_administrators(current: &ChannelConfig, next: &ChannelConfig) -> Option<String> {
    let administered: BTreeSet<&str> = next.msps().iter().filter(|msp| msp.can_have_admin()).map(Msp::id).collect();
    let is_administered = |msp_id: &str| administered.contains(msp_id);
    let had_some = |msp: &&Msp| current.msps().msp(msp.id()).is_some_and(Msp::can_have_admin);
    let losers = next.msps().iter().filter(|msp| !is_administered(msp.id())).filter(had_some);
    let defined: BTreeMap<String, &Msp> =
        losers.flat_map(|msp| definitions(next, msp.id()).into_iter().map(move |key| (key, msp))).collect();
    // Cache for each `mod_policy` whether the remaining administrators can satisfy it, because one policy may govern
    // many MSP definitions.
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

/// The keys of the configuration values that define the MSP `msp_id`, such as `value /Channel/Orderer/Org1/MSP`.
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

/// One message for each MSP whose `signature_hash_family` verifies no usual signature. Fabric accepts any family, and
/// reads it only when it verifies a signature. A new organisation may choose SHA3, because it may have only clients
/// that sign with it.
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

/// Refuses an update for the time being if it affects the Writers policy, and only a consenter with an unknown identity
/// might satisfy that policy afterwards.
pub(super) fn check_known(now: &ValidatedConsenters<'_>, then: &ValidatedConsenters<'_>) -> Result<(), Refusal> {
    let is_shown = |consenters: &ValidatedConsenters<'_>| {
        satisfies(&consenters.only(|it| consenters.signers.of(it).is_some()), WRITERS)
    };
    let (path, policy) = access(then.config, WRITERS);
    if is_shown(then) || !satisfies(then, WRITERS) || !is_shown(now) && access(now.config, WRITERS).1 == policy {
        return Ok(());
    }
    let awaited: Vec<u32> = then.unknown().map(|consenter| consenter.id).collect();
    Err(undecided(&format!("a consenter would satisfy {path}"), &awaited))
}

/// The reasons why the configuration can never be changed.
pub(super) fn flaws(
    consenters: &ValidatedConsenters<'_>,
    counts: &dyn Fn(&Policy) -> bool,
) -> impl Iterator<Item = String> {
    let config = consenters.config;
    // Only on type BFT is it a flaw that no consenter satisfies Writers. On type etcdraft the nodes can be given other
    // identities without an update.
    let unwritable = || (consenters.is_bft() && !satisfies(consenters, WRITERS)).then(|| no_writer(config));
    let closed = |name| closed(config, name).filter(|_| access(config, name).1.is_none_or(counts));
    let unchangeable = unchangeable(config, None, Scope::Channel);
    let all = [unchangeable, closed(WRITERS).or_else(unwritable), closed(READERS), batch_limit_too_low(config)];
    all.into_iter().flatten().map(|why| format!("the channel cannot be changed: {why}"))
}
