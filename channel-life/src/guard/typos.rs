//! Mistakes in names and addresses that Fabric's tools let through. The channel still orders, but not for everybody.

use std::collections::BTreeMap;

use blockcutter::update_rule::certifying::describe;
use blockcutter::update_rule::changing::{READERS, WRITERS, is_open_to};
use blockcutter::update_rule::peers::has_port;
use fabric_channel::ChannelConfig;
use fabric_proto::protos::Acls;
use prost::Message as _;

use super::peers::{misplaced, misspelled};

/// The first mistake of each kind, with its remedy. A configuration can have thousands.
pub(super) fn find(config: &ChannelConfig) -> Vec<String> {
    let closed = |name| closed_to_applications(config, name);
    let readers = closed(READERS).or_else(|| closed_to_peers(config));
    let found = [shared_address(config), portless(config), readers, closed(WRITERS), dangling_acl(config)];
    found.into_iter().flatten().chain(misspelled(config)).chain(misplaced(config)).collect()
}

fn shared_address(config: &ChannelConfig) -> Option<String> {
    let mut seen = BTreeMap::new();
    config.consenters().iter().find_map(|consenter| {
        let (first, second) = (seen.insert(consenter.address().to_ascii_lowercase(), consenter.id)?, consenter.id);
        Some(format!("consenters {first} and {second} have one address, so one is out of reach: correct it"))
    })
}

fn portless(config: &ChannelConfig) -> Option<String> {
    let endpoint: String = config.endpoints().find(|endpoint| !has_port(endpoint))?.chars().take(255).collect();
    Some(format!("the orderer endpoint {endpoint:?} has no port, so peers cannot use it (`channel update endpoints`)"))
}

/// Warns of an ACL that names no policy. Peers look the policy up only when a request arrives, and `GetPolicy` panics
/// at the root's own path (`common/policies/policy.go`).
fn dangling_acl(config: &ChannelConfig) -> Option<String> {
    let value = config.bundle().tree().group("Application")?.values.get("ACLs")?;
    let acls = Acls::decode(value.value.clone()).ok()?.acls;
    // Skip an ACL with an empty policy reference, for which peers use their default policy.
    let paths = acls.into_iter().filter(|(_, acl)| !acl.policy_ref.is_empty()).map(|(resource, acl)| {
        let group = if acl.policy_ref.starts_with('/') { "" } else { "/Channel/Application/" };
        (resource, format!("{group}{}", acl.policy_ref))
    });
    let dangling = paths.filter(|(_, path)| config.bundle().policies().policy(path).is_none());
    let (resource, path) = dangling.min_by_key(|(_, path)| path != "/Channel")?;
    let effect = if path == "/Channel" { "crash at" } else { "refuse" };
    Some(format!(
        "the ACL of {:.64} names {:.255}, which is no policy, so peers {effect} every such request: correct it (`channel \
         update acl`)",
        resource.escape_debug().to_string(),
        path.escape_debug().to_string()
    ))
}

/// Warns if no application organisation can satisfy the channel's policy `name`. There is no warning if only some
/// cannot, because that may be intended.
fn closed_to_applications(config: &ChannelConfig, name: &str) -> Option<String> {
    let organizations = &config.bundle().application()?.organizations;
    let path = format!("/Channel/{name}");
    let policy = config.bundle().policies().policy(&path)?;
    (!organizations.is_empty() && !organizations.values().any(|msp_id| is_open_to(policy, msp_id))).then(|| {
        format!(
            "nobody of an application organisation can satisfy {path}, {}: check the MSP IDs in their policies {name}",
            describe(policy)
        )
    })
}

/// Warns if no application organisation has peers that satisfy Readers. There is no warning if only some lack them,
/// because an organisation may have only clients.
fn closed_to_peers(config: &ChannelConfig) -> Option<String> {
    let organizations = &config.bundle().application()?.organizations;
    let policy = config.bundle().policies().policy("/Channel/Readers")?;
    (!organizations.is_empty() && !organizations.values().any(|msp_id| policy.has_use_for_peers_of(msp_id))).then(|| {
        "no peer of an application organisation satisfies /Channel/Readers, so none gets blocks: add the role peer to \
         their policies Readers"
            .to_owned()
    })
}
