//! Whether peers can find an orderer and trust it. Those that cannot would never get the block that corrects it.

use std::collections::BTreeSet;

use fabric_channel::{ChannelConfig, Consenter};

use super::Refusal;

/// Refuses what newly cuts all peers off.
pub(super) fn check_update(current: &ChannelConfig, next: &ChannelConfig) -> Result<(), Refusal> {
    let new = [untrusted, unknown].into_iter().find_map(|flaw| flaw(next).filter(|_| flaw(current).is_none()));
    new.map_or(Ok(()), |why| Err(Refusal::Stops(format!("peers could get no further block after it: {why}"))))
}

/// Why peers can get no block. They may have overrides for the addresses and authorities that it begins with.
pub(super) fn flaws(config: &ChannelConfig) -> impl Iterator<Item = String> {
    [untrusted(config), unknown(config)].into_iter().flatten().map(|why| format!("peers can get no block: {why}"))
}

/// Warns of endpoints that stay behind at the address or on the host of a consenter. No node notices that they are dead.
pub(super) fn stale_endpoints(current: &ChannelConfig, next: &ChannelConfig) -> Option<String> {
    let places = |config: &ChannelConfig| -> BTreeSet<String> {
        let places = config.consenters().iter().flat_map(|it| [it.address(), it.host.clone()]);
        places.map(|place| place.to_ascii_lowercase()).collect()
    };
    let left = &places(current) - &places(next);
    let is_stale = |endpoint: &&str| {
        let endpoint = endpoint.to_ascii_lowercase();
        left.contains(&endpoint) || endpoint.rsplit_once(':').is_some_and(|(host, _)| left.contains(host))
    };
    let stale = next.endpoints().find(is_stale)?;
    Some(format!(
        "the endpoint {stale} stays, though its consenter leaves or moves: unless an orderer goes on answering there, \
         change it (`channel update endpoints`), because peers get no blocks once no endpoint answers"
    ))
}

pub(super) fn has_tls_issuer(config: &ChannelConfig, consenter: &Consenter) -> bool {
    let mut msps = config.orderer_organizations().values().filter_map(|it| config.msps().msp(&it.msp_id));
    msps.any(|msp| msp.has_issued_tls(&consenter.server_tls_cert))
}

fn untrusted(config: &ChannelConfig) -> Option<&'static str> {
    (!config.consenters().iter().any(|consenter| has_tls_issuer(config, consenter))).then_some(
        "no orderer organisation has the TLS authority of any consenter: list it until the channel names certificates of \
         another one (`channel update consenter replace --client-tls --server-tls`)",
    )
}

fn unknown(config: &ChannelConfig) -> Option<&'static str> {
    (!config.endpoints().any(has_port))
        .then_some("it has no orderer endpoint of the form HOST:PORT: add one (`channel update endpoints`)")
}

pub(super) fn has_port(endpoint: &str) -> bool {
    endpoint.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok())
}
