//! Whether the consenters can certify the blocks under a configuration.

use std::fmt::{self, Write};

use fabric_channel::group_marks::MarkError;
use fabric_channel::{Certificate, ChannelConfig, Consenter, Msp, Policy, name_consenters, policy_fit_of};
use fabric_proto::msp::SerializedIdentity;
use mod_smart::Voters;
use prost::Message as _;

use super::roll::{Roll, Seat, name};
use super::{Known, Refusal};

/// Refuses an update after which they certainly cannot, unless they are no further from it than before.
pub(super) fn check_update(now: &Roll<'_>, then: &Roll<'_>) -> Result<(), Refusal> {
    let lacking = |roll: &Roll<'_>| roll.signers_lacking().unwrap_or(usize::MAX);
    let loses_quorum = !then.has_quorum() && (now.has_quorum() || then.invalid().count() > now.invalid().count());
    match flaw(then).filter(|_| loses_quorum || lacking(then) > lacking(now)) {
        Some(why) => Err(Refusal::Stops(format!("no block would be valid after it: {why}"))),
        None => Ok(()),
    }
}

/// Refuses for now an update that concerns the signers, if it takes one that is unknown to certify afterwards. A new
/// consenter has no way to tell its identity. It is checked when that node joins.
pub(super) fn check_known(now: &Roll<'_>, then: &Roll<'_>) -> Result<(), Refusal> {
    // A mapping may name a key that no node has. That does no harm until another signer is lost.
    let loses_signer = then.invalid().any(|(it, _)| now.invalid().all(|(old, _)| old.pinned_key() != it.pinned_key()));
    let is_unproven = |it: &Consenter| loses_signer && now.signers.is_listening() && !now.signers.has_met(it);
    let is_awaited = |seat: &&Seat<'_>| match &seat.signer {
        None => true,
        Some(signer) => signer.is_ok() && is_unproven(seat.consenter),
    };
    let awaited = then.seats.iter().filter(is_awaited).map(|seat| seat.consenter);
    let awaited: Vec<u32> = awaited.filter(|it| now.has(it)).map(|it| it.id).collect();
    // What cannot certify with them either has been judged already.
    if (!loses_signer && is_alike(now, then)) || !then.needs(&awaited) {
        return Ok(());
    }
    Err(undecided("blocks would be valid", &awaited))
}

pub(super) fn undecided(question: &str, awaited: &[u32]) -> Refusal {
    Refusal::Undecided(format!(
        "whether {question} after it depends on the identity of {}, which this orderer has not learnt yet: \
         see that those nodes run with the keys that the channel names, and send the update again; on type etcdraft a \
         node of an earlier release shows its identity only when it signs a block",
        name_consenters(awaited)
    ))
}

/// Checks that blocks are valid after a move without the consenters that have not shown their keys, for these `reasons`.
///
/// A key that a node is yet to get cannot be told from a wrong one. If blocks needed it, so would the block that takes
/// it back, because peers verify that one under this configuration.
pub(crate) fn check_without(
    next: &ChannelConfig,
    known: Known<'_>,
    ids: &[u32],
    reasons: &[String],
) -> Result<(), String> {
    if !Roll::call(next, known).needs(ids) {
        return Ok(());
    }
    Err(format!(
        "no block would be valid after it, because too few of those whose signatures count have shown that they are \
         ready ({}). Run these nodes with the addresses and keys that the update names, join new ones with the present \
         config block, and send the update again. If a node gets its key only afterwards, first make the others enough: \
         renew the certificates that are not valid, or on type etcdraft relax BlockValidation",
        reasons.join("; ")
    ))
}

/// Refuses a change to type BFT whose mapping names other keys than the nodes have. Those would be no members.
pub(super) fn check_migration(now: &Roll<'_>, then: &Roll<'_>) -> Result<(), Refusal> {
    let (false, true, Some(view)) = (now.is_bft(), then.is_bft(), &then.view) else { return Ok(()) };
    // None while the node has not shown its identity. A node that is new cannot show it.
    let has_named_key = |consenter: &Consenter| {
        let is_node = |old: &&Consenter| old.pinned_key() == consenter.server_tls_cert.spki_der();
        let Some(old) = now.config.consenters().iter().find(is_node) else { return Some(true) };
        let shown = SerializedIdentity::decode(&now.signers.learnt(old)?[..]).unwrap_or_default();
        Some(Certificate::from_pem(&shown.id_bytes).is_ok_and(|shown| shown.spki_der() == consenter.pinned_key()))
    };
    let those = |verdict| -> Vec<u32> {
        then.config.consenters().iter().filter(|it| has_named_key(it) == verdict).map(|it| it.id).collect()
    };
    let (others, awaited) = (those(Some(false)), those(None));
    let does_without = |absent: &[u32]| {
        let members = then.only(|consenter| !absent.contains(&consenter.id));
        let can_begin = view.is_founding_quorum(members.seats.iter().map(|seat| seat.replica).collect());
        absent.is_empty() || can_begin && members.can_certify()
    };
    if does_without(&others) {
        let is_decided = !now.signers.is_listening() || does_without(&[&others[..], &awaited].concat());
        return if is_decided { Ok(()) } else { Err(undecided("the new group could begin", &awaited)) };
    }
    Err(Refusal::Stops(format!(
        "the new group could not begin: the mapping gives {} another key than the node with that TLS certificate signs \
         with: name the certificate in each node's local MSP",
        name_consenters(&others)
    )))
}

/// Refuses an authority's certificate in the place of a node's on type etcdraft, if no update could take it back. Only
/// the nodes can find any other key wrong.
pub(super) fn check_authorities(now: &Roll<'_>, then: &Roll<'_>) -> Result<(), Refusal> {
    let names_authority = |it: &Consenter| it.server_tls_cert.is_ca() || it.client_tls_cert.is_ca();
    // Where nodes sign their own certificates, each is an authority.
    if then.is_bft() || now.config.consenters().iter().any(names_authority) {
        return Ok(());
    }
    let is_renewal = |it: &Consenter| now.has(it) && !has_other_client_key(now, it);
    let misnamed = then.config.consenters().iter().filter(|it| names_authority(it) && !is_renewal(it));
    let ids: Vec<u32> = misnamed.map(|it| it.id).collect();
    if !then.needs(&ids) {
        return Ok(());
    }
    Err(Refusal::Stops(format!(
        "it gives {} the TLS certificate of an authority, and the others cannot certify a block, not even one that \
         corrects this: name the certificate that the authority has issued to the node",
        name_consenters(&ids)
    )))
}

/// Whether this consenter stays, and gets another TLS client key.
pub(super) fn has_other_client_key(now: &Roll<'_>, consenter: &Consenter) -> bool {
    now.config.consenters().iter().any(|old| {
        old.pinned_key() == consenter.pinned_key()
            && old.client_tls_cert.spki_der() != consenter.client_tls_cert.spki_der()
    })
}

/// Refuses settings that ask for tentative blocks, if real signers who are no quorum satisfy the policy. The rule of
/// execution takes a consenter's organisation from its TLS certificate.
pub(super) fn check_tentative(now: &Roll<'_>, then: &Roll<'_>) -> Result<(), Refusal> {
    let named = then.config.named_settings().filter(|named| Some(*named) != now.config.named_settings());
    let (true, Some(view)) = (named.is_some_and(|named| named.group().is_tentative()), &then.view) else {
        return Ok(());
    };
    let signer = |it: &Consenter| then.seats.iter().find(|seat| seat.consenter.id == it.id)?.identity().cloned();
    let fit = policy_fit_of(then.config, &signer, |set| view.is_quorum(Voters::from_bits(u128::from(set))));
    let flaw = fit.map_or_else(|why| Some(MarkError::from(why)), |fit| fit.lighter.map(MarkError::Tentative));
    flaw.map_or(Ok(()), |flaw| Err(Refusal::Stops(flaw.to_string())))
}

/// Why they certainly cannot certify, and the remedy.
pub(super) fn flaw(roll: &Roll<'_>) -> Option<String> {
    cause(roll).map(|cause| format!("{cause}; {}", remedy(roll)))
}

pub(super) fn cause(roll: &Roll<'_>) -> Option<String> {
    if roll.can_certify() {
        return None;
    }
    let policy = roll.config.block_policy().policy();
    let (count, counting) = (roll.config.consenters().len(), roll.seats.len() - roll.invalid().count());
    let mut parts = vec![match roll.signers_lacking() {
        Some(0) => format!("the signatures of {counting} of {count} consenters count, which are no quorum"),
        // That policy lists the consenters' certificates, which would bury the cause.
        _ if roll.is_bft() => "the consenters do not satisfy the policy /Channel/Orderer/BlockValidation".to_owned(),
        _ => format!("the consenters do not satisfy the policy /Channel/Orderer/BlockValidation, {}", describe(policy)),
    }];
    parts.extend(roll.invalid().take(SHOWN_MAX).map(|(consenter, why)| format!("{}: {why}", name(consenter))));
    let useless = roll.seats.iter().filter_map(|seat| Some((seat.consenter, seat.identity()?)));
    let useless = useless.filter(|(_, identity)| !policy.has_use_for(identity)).take(SHOWN_MAX);
    parts.extend(
        useless.map(|(it, identity)| format!("{} signs as {identity}, for whom the policy has no use", name(it))),
    );
    let twins = roll.twins().take(SHOWN_MAX);
    parts.extend(
        twins.map(|(first, second)| format!("consenters {first} and {second} share an identity, which counts once")),
    );
    Some(parts.join("; "))
}

fn remedy(roll: &Roll<'_>) -> &'static str {
    match (roll.invalid().next().is_some(), roll.is_bft()) {
        (true, true) => {
            "first name valid certificates of these consenters in the configuration (`channel update consenter replace \
             --identity`)"
        }
        (true, false) => "first restart these nodes with certificates that are valid under this configuration",
        (false, _) if roll.seats.len() < roll.config.consenters().len() => "more consenters have to take part",
        (false, _) => {
            "write a policy that names the MSPs and roles by which the consenters sign, with `.member` where an MSP has \
             no node OUs, or first give the nodes such identities, each its own"
        }
    }
}

/// Whether the same signers certify under both, whoever they are.
fn is_alike(now: &Roll<'_>, then: &Roll<'_>) -> bool {
    let keys = |roll: &Roll<'_>| -> Vec<_> { roll.seats.iter().map(|it| it.consenter.pinned_key().clone()).collect() };
    let weights = |roll: &Roll<'_>| {
        let view = roll.view.as_ref()?;
        Some((view.quorum_weight(), view.replicas().map(|replica| view.weight(replica)).collect::<Vec<_>>()))
    };
    let version = |roll: &Roll<'_>| roll.config.msps().iter().next().map(Msp::version);
    keys(now) == keys(then)
        && weights(now) == weights(then)
        && version(now) == version(then)
        && definitions(now.config) == definitions(then.config)
        && now.config.block_policy().policy() == then.config.block_policy().policy()
}

/// The MSPs of the orderer organisations, as written.
fn definitions(config: &ChannelConfig) -> Vec<&[u8]> {
    let organizations = config.bundle().tree().group("Orderer").into_iter().flat_map(|it| it.groups.values());
    organizations.filter_map(|it| it.values.get("MSP")).map(|msp| &msp.value[..]).collect()
}

/// A policy in words, of bounded length.
pub(super) fn describe(policy: &Policy) -> String {
    match policy {
        Policy::Signature(policy) => {
            let mut text = Short(String::new());
            let is_whole = write!(text, "which asks for {policy}").is_ok();
            if is_whole { text.0 } else { text.0 + "..." }
        }
        Policy::ImplicitMeta(policy) => {
            format!(
                "which asks for the policy {:?} of {} of the groups below it",
                policy.sub_policy(),
                policy.threshold()
            )
        }
    }
}

/// A text that fails instead of growing long: each of many rules can repeat a long name.
struct Short(String);

impl Write for Short {
    fn write_str(&mut self, part: &str) -> fmt::Result {
        (self.0.len() + part.len() <= POLICY_TEXT_BYTES_MAX).then(|| self.0.push_str(part)).ok_or(fmt::Error)
    }
}

const POLICY_TEXT_BYTES_MAX: usize = 400;

/// Consenters that a text names for one cause.
const SHOWN_MAX: usize = 8;
