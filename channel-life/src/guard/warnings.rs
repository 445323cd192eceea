//! Warnings about what does not stop a channel but leaves it less margin. None refuses an update: a stolen key must
//! stay revocable.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use blockcutter::update_rule::changing::{READERS, Scope, WRITERS, access, for_each_element, satisfies, unchangeable};
use blockcutter::update_rule::consenters::{ValidatedConsenters, name, validate};
use blockcutter::update_rule::peers::has_tls_issuer;
use fabric_channel::update::ElementKey;
use fabric_channel::{ChannelConfig, ConsensusState, Consenter, Identity, go_duration, name_consenters};

use super::certifying::has_other_client_key;
use super::{changing, peers, releases, typos};

/// Who has made an update, and when.
#[derive(Clone, Copy, Debug)]
pub struct Authors<'a> {
    /// The serialized identities that have signed the update; none for a draft.
    pub signers: &'a [Vec<u8>],
    /// The configuration groups, values and policies that the update changes.
    pub changed: &'a [ElementKey],
    /// The serialized identity of the orderer that receives the update.
    pub orderer: Option<&'a [u8]>,
    /// The current time in seconds since 1970, for checking whether certificates have expired.
    pub now_unix_s: i64,
}

/// Warns of rights that an update takes from its signers or from the orderer that receives it, and of expired new
/// certificates. None of this is certain to do harm: other administrators may have keys, and a certificate can be
/// renewed.
#[must_use]
pub fn of_authors(current: &ChannelConfig, next: &ChannelConfig, authors: Authors<'_>) -> Vec<String> {
    let mut warnings = Vec::from_iter(irreversible(current, next, authors));
    let (path, writers) = access(next, WRITERS);
    let writes =
        |orderer| validate(next, orderer).is_ok_and(|it| writers.is_some_and(|all| all.is_satisfied_by(&[it])));
    if authors.orderer.is_some_and(|orderer| !writes(orderer)) {
        warnings.push(format!("this orderer will take no further update: its identity will not satisfy {path}"));
    }
    for consenter in next.consenters() {
        let is_new = current.consenters().iter().all(|old| old.identity != consenter.identity);
        let named = consenter.identity.as_ref().filter(|_| is_new);
        if named.is_some_and(|named| named.certificate.not_after_unix_s() <= authors.now_unix_s) {
            let node = name(consenter);
            warnings
                .push(format!("the certificate of {node} has expired: a node with it takes no updates, so renew it"));
        }
    }
    warnings
}

fn irreversible(current: &ChannelConfig, next: &ChannelConfig, authors: Authors<'_>) -> Option<String> {
    authors.signers.first()?;
    let read = authors.signers.iter().filter_map(|signer| next.msps().deserialise(signer).ok());
    let mut seen = BTreeSet::new();
    let signers: Vec<Identity> = read.filter(|signer| seen.insert(signer.key().clone())).collect();
    let changed: BTreeSet<String> = authors.changed.iter().map(ToString::to_string).collect();
    let (mut found, mut verdicts) = (None, BTreeMap::new());
    for_each_element(next, &mut |element| {
        let Some(policy) = element.policy.filter(|_| found.is_none() && changed.contains(&element.key)) else { return };
        // Do not warn about elements inside a configuration group that the update writes too, such as a newly added
        // one. The signers did not have to satisfy the `mod_policy` of those elements.
        let was_theirs = !groups_above(&element.key).any(|group| changed.contains(&group));
        if was_theirs
            && !*verdicts.entry(std::ptr::from_ref(policy)).or_insert_with(|| policy.is_satisfied_by(&signers))
        {
            found = Some(element.key);
        }
    });
    let key = found?;
    let cause = authors.signers.iter().find_map(|signer| {
        let (identity, why) = (validate(current, signer).ok()?, validate(next, signer).err()?);
        Some(format!(". It invalidates the signer {identity}: {why}"))
    });
    Some(format!(
        "those who have signed this update will not be able to change {key} again: make sure that other administrators \
         have the keys for it{}",
        cause.unwrap_or_default()
    ))
}

/// The keys of the configuration groups that contain an element, innermost first.
fn groups_above(key: &str) -> impl Iterator<Item = String> {
    let path = key.split_once(' ').map_or(key, |(_, path)| path);
    path.rmatch_indices('/').map(|(at, _)| format!("group {}", &path[..at]))
}

/// The warnings that an update newly causes. A state that is harmful however it came about belongs in [`of_config`],
/// whose warnings nodes keep showing. This function adds only what may be intended, or shows only by comparison with
/// the former configuration.
pub(super) fn of_update(now: &ValidatedConsenters<'_>, then: &ValidatedConsenters<'_>) -> Vec<String> {
    let before = of_config(now);
    let mut warnings = of_config(then);
    warnings.retain(|warning| !before.contains(warning));
    warnings.extend(needed_newcomers(now, then));
    warnings.extend(needed_client_keys(now, then));
    if (now.members.len(), then.members.len()) == (1, 2) && !then.is_bft() {
        warnings.push(
            "unless the new consenter has joined the channel already, nothing is ordered until it has".to_owned(),
        );
    }
    warnings.extend(needed_leavers(now, then));
    warnings.extend(stale_policy(now, then));
    warnings.extend(peers::stale_endpoints(now.config, then.config));
    warnings.extend(peers::replaced_endpoints(now.config, then.config));
    warnings.extend(late_blocks(now.config, then.config));
    warnings.extend(peers::lost_readers(now.config, then.config));
    warnings.extend(peers::renamed_unit(now.config, then.config));
    let had_issuer = |it: &Consenter| !now.has(it) || has_tls_issuer(now.config, it);
    let untrusted_consenters =
        then.config.consenters().iter().filter(|it| !has_tls_issuer(then.config, it) && had_issuer(it));
    warnings.extend(untrusted_consenters.map(|consenter| {
        let node = name(consenter);
        format!("no orderer organisation has the TLS authority of {node}, so peers refuse that certificate: add it")
    }));
    let unchangeable = unchangeable(then.config, Some(now.config), Scope::Organization);
    warnings.extend(unchangeable.map(|why| format!("{why}; else it changes only if its organisation is removed")));
    warnings
}

/// Warns if blocks will need a new consenter's signature. Only the nodes can check that the new node has its key.
fn needed_newcomers(now: &ValidatedConsenters<'_>, then: &ValidatedConsenters<'_>) -> Option<String> {
    let newcomers: Vec<u32> =
        then.members.iter().filter(|it| !now.has(it.consenter)).map(|it| it.consenter.id).collect();
    (now.is_bft() == then.is_bft() && then.needs(&newcomers)).then(|| {
        format!(
            "no block is valid without the new {}, so a node must run with that key and a valid certificate before the \
             update is sent. No update can correct a wrong key",
            name_consenters(&newcomers)
        )
    })
}

/// Warns if blocks need the signature of an etcdraft consenter whose TLS client key changes. A wrong key shows only
/// when the open connections close. On type BFT the node's MSP key can vouch for another client key.
fn needed_client_keys(now: &ValidatedConsenters<'_>, then: &ValidatedConsenters<'_>) -> Option<String> {
    let changed = then.config.consenters().iter().filter(|it| has_other_client_key(now, it));
    let ids: Vec<u32> = changed.map(|it| it.id).collect();
    (!then.is_bft() && then.members.len() > 1 && then.needs(&ids)).then(|| {
        format!(
            "no block is valid without {}, whose TLS client key changes: make sure that the node has that key before \
             any node restarts. If it has not, the channel stops once its links close, and no update can correct that",
            name_consenters(&ids)
        )
    })
}

/// Warns if the config block that removes a consenter needs that consenter's signature, and removes its organisation
/// too. The node keeps its links in order to sign, but loses its right to Deliver, which it needs if it loses the
/// channel's data.
fn needed_leavers(now: &ValidatedConsenters<'_>, then: &ValidatedConsenters<'_>) -> Option<String> {
    let has_left = |msp_id: &str| now.config.is_orderer_msp(msp_id) && !then.config.is_orderer_msp(msp_id);
    let is_shut_out = |it: &Consenter| !then.has(it) && it.msp_id.as_deref().is_some_and(has_left);
    let leavers: Vec<String> = now.config.consenters().iter().filter(|it| is_shut_out(it)).map(name).collect();
    (!leavers.is_empty() && !now.only(|it| !is_shut_out(it)).can_certify()).then(|| {
        format!(
            "the block of this update needs the signature of {}, whose organisation it removes too. If such a node \
             loses the channel before it has signed, the others may refuse it the blocks, and the channel stops: remove \
             the organisation in a later update",
            leavers.join(" or ")
        )
    })
}

/// Warns if the number of consenters changes but BlockValidation does not. On type etcdraft the configuration does not
/// show who signs, so the fault tolerance cannot be computed while a signer is unknown.
fn stale_policy(now: &ValidatedConsenters<'_>, then: &ValidatedConsenters<'_>) -> Option<String> {
    let policy = then.config.block_policy().policy();
    let is_kept = now.members.len() != then.members.len() && policy == now.config.block_policy().policy();
    let needs_several = || then.only(|_| false).signers_lacking().is_some_and(|count| count > 1);
    (is_kept && then.unknown().next().is_some() && needs_several()).then(|| {
        "BlockValidation stays as it was for the former consenters, so the channel may tolerate fewer faults than its \
         group: adapt it (docs/channels.md#blockvalidation-on-etcdraft-channels)"
            .to_owned()
    })
}

pub(super) fn of_config(consenters: &ValidatedConsenters<'_>) -> Vec<String> {
    let locked_out = changing::locked_out(consenters.config).collect();
    let others = [maintenance(consenters.config), huge_blocks(consenters.config)].into_iter().flatten().collect();
    [locked_out, of_signers(consenters), typos::find(consenters.config), releases::warnings(consenters.config), others]
        .concat()
}

/// Warns of a `PreferredMaxBytes` close to the peers' limit on gRPC messages. That setting counts neither the framing
/// of envelopes nor the block's signatures.
fn huge_blocks(config: &ChannelConfig) -> Option<String> {
    (config.batch_size().preferred_max_bytes > 99 << 20).then(|| {
        "PreferredMaxBytes allows blocks that peers cannot get. Level 5 splits them, but not while a consenter is \
         away after a move: set it to 95 MB or less"
            .to_owned()
    })
}

fn late_blocks(current: &ChannelConfig, next: &ChannelConfig) -> Option<String> {
    (next.cut_timeout() >= CLIENTS_WAIT && next.cut_timeout() > current.cut_timeout()).then(|| {
        format!(
            "a block that is not full is cut only after {}, and clients give up before, the `peer` command after {} s: \
             lower BatchTimeout (`channel update batch-size --timeout`)",
            go_duration::format(next.cut_timeout()),
            CLIENTS_WAIT.as_secs()
        )
    })
}

/// The default of `--waitForEventTimeout` in `peer chaincode invoke` and `peer lifecycle chaincode`.
const CLIENTS_WAIT: Duration = Duration::from_secs(30);

fn maintenance(config: &ChannelConfig) -> Option<String> {
    let remedy = match config.awaits_bft_capability() {
        true => {
            "with type BFT it cannot leave maintenance without channel capability V3_0, which needs peers of Fabric 3"
        }
        false => "set the state of ConsensusType to STATE_NORMAL when you are done",
    };
    let effect = "it is in maintenance, so only updates are ordered and peers get no blocks";
    (config.state() == ConsensusState::Maintenance).then(|| format!("{effect}: {remedy}"))
}

pub(super) fn of_signers(consenters: &ValidatedConsenters<'_>) -> Vec<String> {
    let remedy = match consenters.is_bft() {
        true => "name a valid one with `channel update consenter replace --identity`",
        false => "restart that node with a valid one",
    };
    let invalid = |(consenter, why)| format!("the signatures of {} do not count: {why}: {remedy}", name(consenter));
    let mut warnings: Vec<String> = consenters.invalid().map(invalid).collect();
    warnings.extend(consenters.shared_identities().map(|(first, second)| {
        format!("consenters {first} and {second} sign with one identity, which counts once: give each node its own")
    }));
    warnings.extend(reduced_fault_tolerance(consenters));
    if !satisfies(consenters, READERS) {
        let (path, _) = access(consenters.config, READERS);
        warnings.push(format!(
            "no consenter satisfies {path}, so no node can fetch blocks to follow the channel, to repair its ledger or to \
             return from a lost disk: add the orderers to that policy"
        ));
    }
    warnings
}

/// Warns if BlockValidation or invalid identities let fewer nodes fail than the consensus group would tolerate.
fn reduced_fault_tolerance(consenters: &ValidatedConsenters<'_>) -> Option<String> {
    let view = consenters.view.as_ref().filter(|_| consenters.can_certify())?;
    // Look for members without which the rest is still a quorum, even if `f` is 0: three consenters tolerate no
    // malicious node, but order without any one of them.
    let spared = consenters
        .members
        .iter()
        .filter(|member| view.is_quorum(view.replicas().filter(|it| *it != member.replica).collect()));
    let needed = spared.filter(|member| !consenters.only(|it| it.id != member.consenter.id).can_certify());
    let (ids, addresses): (Vec<u32>, Vec<String>) = needed.map(|it| (it.consenter.id, it.consenter.address())).unzip();
    if !ids.is_empty() {
        // Name the addresses too. On type etcdraft a consenter's id is only its place in a list, which operators do not
        // know their nodes by.
        let (needed, addresses) = (name_consenters(&ids), addresses.join(", "));
        return Some(format!(
            "every block needs the signature of {needed} ({addresses}): the channel stops while such a node is down"
        ));
    }
    let (tolerated, invalid) = (view.f(), consenters.invalid().count());
    (tolerated > 0 && invalid > 0)
        .then(|| format!("of the {tolerated} faults that its group tolerates, invalid identities take {invalid}"))
}
