//! Mistakes in names and addresses that Fabric's tools let through. The channel orders with them, but not for everybody.

use std::collections::BTreeMap;

use fabric_channel::ChannelConfig;

use super::certifying::describe;
use super::changing::{READERS, WRITERS, is_open_to};
use super::peers::has_port;

/// Each with its remedy.
pub(super) fn find(config: &ChannelConfig) -> Vec<String> {
    let portless = config.endpoints().filter(|endpoint| !has_port(endpoint)).map(|endpoint| {
        format!("the orderer endpoint {endpoint:?} has no port, so peers cannot use it (`channel update endpoints`)")
    });
    let closed = [READERS, WRITERS].into_iter().filter_map(|name| closed_to_applications(config, name));
    shared_addresses(config).into_iter().chain(portless).chain(closed).collect()
}

fn shared_addresses(config: &ChannelConfig) -> Vec<String> {
    let mut seen = BTreeMap::new();
    let shared = config.consenters().iter().filter_map(|consenter| {
        let (address, second) = (consenter.address(), consenter.id);
        let first = seen.insert(address.to_ascii_lowercase(), second)?;
        Some(format!("consenters {first} and {second} have one address, {address}, so one is out of reach: correct it"))
    });
    shared.collect()
}

/// A single organisation may be left out on purpose.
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
