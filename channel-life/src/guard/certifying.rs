//! Checks that the consenters can certify blocks after an update, using the signing identities that they have shown.

use blockcutter::update_rule::consenters::{ValidatedConsenter, ValidatedConsenters};
use fabric_channel::group_marks::MarkError;
use fabric_channel::{Certificate, ChannelConfig, Consenter, Msp, name_consenters, policy_fit_of};
use fabric_proto::msp::SerializedIdentity;
use mod_smart::Voters;
use prost::Message as _;

use super::known::Known;
use super::refusal::Refusal;

/// Refuses an update for the time being if it changes whose signatures count, and blocks would afterwards need a
/// consenter whose signing identity is not known yet. A new consenter cannot report its identity, so it is checked when
/// its node joins.
pub(super) fn check_known(now: &ValidatedConsenters<'_>, then: &ValidatedConsenters<'_>) -> Result<(), Refusal> {
    // The configuration may name a consenter key that no node has. That does no harm until another signer is lost, so
    // only then must the consenters have shown that they hold their keys.
    let loses_signer = then.invalid().any(|(it, _)| now.invalid().all(|(old, _)| old.pinned_key() != it.pinned_key()));
    let is_unproven = |it: &Consenter| loses_signer && now.signers.is_listening() && !now.signers.has_met(it);
    let is_awaited = |member: &&ValidatedConsenter<'_>| match &member.signer {
        None => true,
        Some(signer) => signer.is_ok() && is_unproven(member.consenter),
    };
    let awaited = then.members.iter().filter(is_awaited).map(|member| member.consenter);
    let awaited: Vec<u32> = awaited.filter(|it| now.has(it)).map(|it| it.id).collect();
    // Pass if the signers do not change, or if blocks do not depend on the consenters with unknown identities. An
    // earlier check has refused configurations that cannot certify even with them.
    if (!loses_signer && has_same_signers(now, then)) || !then.needs(&awaited) {
        return Ok(());
    }
    Err(undecided("blocks would be valid", &awaited))
}

pub(super) fn undecided(question: &str, awaited: &[u32]) -> Refusal {
    Refusal::Undecided(format!(
        "whether {question} after it depends on the identity of {}, which this orderer has not learnt yet: \
         see that those nodes run with the keys that the channel names, and send the update again",
        name_consenters(awaited)
    ))
}

/// Checks that blocks are valid after a change of consenters even without the consenters `ids`, which have not shown
/// their keys. `reasons` go into the error.
///
/// A key that a node is yet to get looks like a wrong key. If blocks needed a wrong key, the block that corrects it
/// would need it too, because peers verify that block under this configuration.
pub(crate) fn check_without(
    next: &ChannelConfig,
    known: Known<'_>,
    ids: &[u32],
    reasons: &[String],
) -> Result<(), String> {
    if !known.validate(next).needs(ids) {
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

/// Refuses a change to type BFT if the new group could not begin, because the consenter mapping names other keys than
/// the nodes have. Such nodes would not be members.
pub(super) fn check_migration(now: &ValidatedConsenters<'_>, then: &ValidatedConsenters<'_>) -> Result<(), Refusal> {
    let (false, true, Some(view)) = (now.is_bft(), then.is_bft(), &then.view) else { return Ok(()) };
    // Whether a node signs with the key that the new consenter mapping gives it. `None` while the node has not shown
    // its identity. A new node cannot show it, and passes.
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
        let can_begin = view.is_founding_quorum(members.members.iter().map(|member| member.replica).collect());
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

/// On type etcdraft, refuses a CA's certificate as a consenter's TLS certificate, if no later update could correct it.
/// Other wrong keys can be detected only by asking the nodes.
pub(super) fn check_authorities(now: &ValidatedConsenters<'_>, then: &ValidatedConsenters<'_>) -> Result<(), Refusal> {
    let names_authority = |it: &Consenter| it.server_tls_cert.is_ca() || it.client_tls_cert.is_ca();
    // Skip the check on type BFT, and if a present consenter has a CA's certificate already: where nodes use
    // self-signed certificates, each is a CA's.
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
pub(super) fn has_other_client_key(now: &ValidatedConsenters<'_>, consenter: &Consenter) -> bool {
    now.config.consenters().iter().any(|old| {
        old.pinned_key() == consenter.pinned_key()
            && old.client_tls_cert.spki_der() != consenter.client_tls_cert.spki_der()
    })
}

/// Refuses shared settings that enable signing before the decision (tentative blocks), if fewer real signers than a
/// quorum satisfy BlockValidation. The members' check after ordering does not know the real signers: it takes a
/// consenter's organisation from its TLS certificate.
pub(super) fn check_tentative(now: &ValidatedConsenters<'_>, then: &ValidatedConsenters<'_>) -> Result<(), Refusal> {
    let named = then.config.named_settings().filter(|named| Some(*named) != now.config.named_settings());
    let (true, Some(view)) = (named.is_some_and(|named| named.group().is_tentative()), &then.view) else {
        return Ok(());
    };
    let signer = |it: &Consenter| then.members.iter().find(|member| member.consenter.id == it.id)?.identity().cloned();
    let fit = policy_fit_of(then.config, &signer, |set| view.is_quorum(Voters::from_bits(u128::from(set))));
    let flaw = fit.map_or_else(|why| Some(MarkError::from(why)), |fit| fit.lighter.map(MarkError::Tentative));
    flaw.map_or(Ok(()), |flaw| Err(Refusal::Stops(flaw.to_string())))
}

/// Whether both configurations have equal consenters, weights, orderer MSPs and BlockValidation, so that the same
/// signers certify under both.
fn has_same_signers(now: &ValidatedConsenters<'_>, then: &ValidatedConsenters<'_>) -> bool {
    let keys = |consenters: &ValidatedConsenters<'_>| -> Vec<_> {
        consenters.members.iter().map(|it| it.consenter.pinned_key().clone()).collect()
    };
    let weights = |consenters: &ValidatedConsenters<'_>| {
        let view = consenters.view.as_ref()?;
        Some((view.quorum_weight(), view.replicas().map(|replica| view.weight(replica)).collect::<Vec<_>>()))
    };
    let version = |consenters: &ValidatedConsenters<'_>| consenters.config.msps().iter().next().map(Msp::version);
    keys(now) == keys(then)
        && weights(now) == weights(then)
        && version(now) == version(then)
        && definitions(now.config) == definitions(then.config)
        && now.config.block_policy().policy() == then.config.block_policy().policy()
}

/// The encoded MSP definitions of the orderer organisations.
fn definitions(config: &ChannelConfig) -> Vec<&[u8]> {
    let organizations = config.bundle().tree().group("Orderer").into_iter().flat_map(|it| it.groups.values());
    organizations.filter_map(|it| it.values.get("MSP")).map(|msp| &msp.value[..]).collect()
}
