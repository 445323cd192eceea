//! Capabilities and keys that only some releases of Fabric know. A peer that does not know one stops at that block, and
//! never reaches a correction.

use std::collections::BTreeSet;

use super::findings::Findings;
use super::flaw::Flaw;
use crate::config::bundle::Bundle;
use crate::keys::algorithm::KeyAlgorithm;
use crate::msp::provider::Msp;
use crate::x509::certificate::Certificate;

/// Adds to `findings` the parts of `next` that may stop a peer which could read `current`: unknown application
/// capabilities, and what only Fabric 3 reads.
pub(super) fn check(current: Option<&Bundle>, next: &Bundle, findings: &mut Findings) {
    let known: BTreeSet<&str> = current.into_iter().flat_map(unknown_capabilities).collect();
    for name in unknown_capabilities(next).filter(|name| !known.contains(name)) {
        let name: String = name.chars().take(NAME_CHARACTERS_SHOWN).collect();
        let flaw = Flaw::Capability { voucher: declaring_policy(&name.escape_debug().to_string()), name };
        findings.note(|| "value /Channel/Application/Capabilities".to_owned(), Err(flaw));
    }
    // Refuse what only Fabric 3 reads if the channel may have peers of Fabric 2. A new channel is exempt: such a peer
    // merely fails to join it.
    if current.is_some_and(|current| !has_only_fabric_3(current))
        && !next.capabilities().has_bft()
        && let Some((place, part)) = part_of_fabric_3(next)
    {
        findings.note(|| place, Err(Flaw::NeedsFabric3(part)));
    }
}

/// True if a peer of Fabric 2 cannot read this configuration, so that all peers which follow the channel run Fabric 3.
pub(super) fn has_only_fabric_3(config: &Bundle) -> bool {
    config.capabilities().has_bft() || part_of_fabric_3(config).is_some()
}

/// The place and the name of a part that Fabric 3 reads under any capabilities, and Fabric 2 does not.
fn part_of_fabric_3(config: &Bundle) -> Option<(String, &'static str)> {
    if config.tree().root.as_ref().is_some_and(|root| root.values.contains_key("Orderers")) {
        return Some(("value /Channel/Orderers".to_owned(), "this value"));
    }
    let is_ed25519 = |certificate: &Certificate| certificate.public_key().algorithm() == KeyAlgorithm::Ed25519;
    let lists_one = |msp: &&Msp| msp.roots().iter().chain(msp.intermediates()).chain(msp.admins()).any(is_ed25519);
    let id: String = config.msps().iter().find(lists_one)?.id().chars().take(NAME_CHARACTERS_SHOWN).collect();
    Some((format!("MSP {id:?}"), "the Ed25519 key of an authority or administrator"))
}

/// The application capabilities that no known release of Fabric has, unless administrators have declared by a
/// `PeersKnow-…` policy that their peers do. A plausible name proves nothing: V3_0 and V3_1 look like future
/// capabilities, and are the likeliest mistakes.
fn unknown_capabilities(config: &Bundle) -> impl Iterator<Item = &str> {
    let group = config.tree().group("Application");
    let is_declared = move |name: &str| group.is_some_and(|group| group.policies.contains_key(&declaring_policy(name)));
    let names = config.application().into_iter().flat_map(|application| application.capabilities.names());
    names.filter(move |name| !APPLICATION_CAPABILITIES.contains(name) && !is_declared(name))
}

/// The name of the policy that administrators add to declare that their peers know a capability. Fabric ignores a
/// policy that nothing refers to, and allows no underscore in its name.
fn declaring_policy(capability: &str) -> String {
    format!("PeersKnow-{}", capability.replace('_', "-"))
}

/// The application capabilities of Fabric 2.5 and 3.1 (`common/capabilities/application.go`).
const APPLICATION_CAPABILITIES: [&str; 8] =
    ["V1_1", "V1_2", "V1_3", "V1_4_2", "V2_0", "V2_5", "V1_1_PVTDATA_EXPERIMENTAL", "V1_1_RESOURCETREE_EXPERIMENTAL"];

const NAME_CHARACTERS_SHOWN: usize = 64;
