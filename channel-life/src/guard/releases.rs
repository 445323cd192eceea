//! Whether the peers can read a configuration. One that cannot stops at that block, and never gets to the correction.
//!
//! This is knowledge of Fabric's releases, which grows. So it is no rule of execution.

use std::collections::BTreeSet;

use fabric_channel::{Certificate, ChannelConfig, KeyAlgorithm, Msp};

use super::Refusal;

/// Refuses what peers newly cannot read.
pub(super) fn check_update(current: &ChannelConfig, next: &ChannelConfig) -> Result<(), Refusal> {
    let before: BTreeSet<&str> = unknown_capabilities(current).collect();
    let capability = unknown_capabilities(next).find(|name| !before.contains(name)).map(describe_capability);
    // Peers that have come this far are of Fabric 3.
    let are_recent = current.has_bft_capability() || needs_fabric_3(current).is_some();
    let too_recent = needs_fabric_3(next).filter(|_| !are_recent && !next.has_bft_capability()).map(|what| {
        format!(
            "peers of Fabric 2 stop for good at {what}: leave it out, or upgrade all peers and add channel capability V3_0"
        )
    });
    capability.or(too_recent).map_or(Ok(()), |why| Err(Refusal::Stops(why)))
}

/// Why no peer can read it.
pub(super) fn flaw(config: &ChannelConfig) -> Option<String> {
    unknown_capabilities(config).next().map(describe_capability)
}

/// The form of a name proves nothing: V3_0 and V3_1 look like future ones, and are the likeliest slips.
fn unknown_capabilities(config: &ChannelConfig) -> impl Iterator<Item = &str> {
    let group = config.bundle().tree().group("Application");
    let is_vouched_for = move |name: &str| group.is_some_and(|it| it.policies.contains_key(&voucher(name)));
    let names = config.bundle().application().into_iter().flat_map(|it| it.capabilities.names());
    names.filter(move |name| !APPLICATION_CAPABILITIES.contains(name) && !is_vouched_for(name))
}

/// The policy by whose presence administrators say that their peers know a capability. Fabric ignores a policy that
/// nothing refers to, and allows no underscore in its name.
fn voucher(capability: &str) -> String {
    format!("PeersKnow-{}", capability.replace('_', "-"))
}

fn describe_capability(name: &str) -> String {
    let name: String = name.escape_debug().take(64).collect();
    format!(
        "peers up to Fabric 3.1 stop for good at the application capability \"{name}\": the newest that they know is V2_5, \
         and V3_0 belongs in /Channel/Capabilities. Only if all peers are of a later release that has it, add a policy \
         named {} to /Channel/Application (docs/channels.md#what-is-refused)",
        voucher(&name)
    )
}

/// What Fabric 3 reads under any capabilities, and Fabric 2 does not.
fn needs_fabric_3(config: &ChannelConfig) -> Option<String> {
    if config.bundle().tree().root.as_ref().is_some_and(|root| root.values.contains_key("Orderers")) {
        return Some("the value /Channel/Orderers".to_owned());
    }
    let is_ed25519 = |it: &Certificate| it.public_key().algorithm() == KeyAlgorithm::Ed25519;
    let lists_one = |msp: &&Msp| msp.roots().iter().chain(msp.intermediates()).chain(msp.admins()).any(is_ed25519);
    let msp = config.msps().iter().find(lists_one)?;
    Some(format!("the Ed25519 key of an authority or administrator of {:.64}", msp.id()))
}

/// Those of Fabric 2.5 and 3.1 (`common/capabilities/application.go`).
const APPLICATION_CAPABILITIES: [&str; 8] =
    ["V1_1", "V1_2", "V1_3", "V1_4_2", "V2_0", "V2_5", "V1_1_PVTDATA_EXPERIMENTAL", "V1_1_RESOURCETREE_EXPERIMENTAL"];
