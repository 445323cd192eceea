//! Checks that peers can reach and trust an orderer. Peers that cannot would never get the block that corrects this.

use std::collections::{BTreeMap, BTreeSet};

use blockcutter::update_rule::peers::{CUT_OFF, Endpoint, endpoints, has_tls_issuer, unknown, untrusted, unusable};
use fabric_channel::{ChannelConfig, Consenter, Msp};

use super::refusal::Refusal;

/// Refuses an update that removes the last orderer endpoint that peers can dial and trust, or the last such endpoint at
/// a consenter's address. The replicated `update_rule` does not check this: what the peers' libraries accept may
/// change, and an orderer may answer at any other address.
pub(super) fn check_routes(current: &ChannelConfig, next: &ChannelConfig) -> Result<(), Refusal> {
    let (before, after) = (Routes::of(current), Routes::of(next));
    let loses_last = |kind: fn(&Route<'_>) -> bool| before.has_trusted(kind) && !after.has_trusted(kind);
    if let Some(why) = misspelled(next).next().filter(|_| loses_last(|it| it.can_dial)) {
        return Err(Refusal::Stops(format!("{CUT_OFF}: {why}")));
    }
    misplaced_since(Some(&before), &after).filter(|_| loses_last(|it| it.consenter.is_some())).map_or(Ok(()), |why| {
        Err(Refusal::Stops(format!("peers would trust the endpoint of no consenter after it: {why}")))
    })
}

/// Messages about the first TLS CA certificate that peers cannot load, and the first orderer endpoint that they cannot
/// dial.
pub(super) fn misspelled(config: &ChannelConfig) -> impl Iterator<Item = String> {
    mislabelled(config).into_iter().chain(malformed(config))
}

fn malformed(config: &ChannelConfig) -> Option<String> {
    let endpoint: String = config.endpoints().find(|it| has_malformed_host(it))?.chars().take(255).collect();
    Some(format!(
        "peers cannot dial the orderer endpoint {endpoint:?}: write one HOST:PORT, without a scheme or blanks, and an \
         IPv6 address in brackets (`channel update endpoints`)"
    ))
}

/// Whether gRPC cannot dial the endpoint's host. gRPC reads a target with an unknown scheme as an address, which then
/// has too many colons.
fn has_malformed_host(endpoint: &str) -> bool {
    let host = endpoint.rsplit_once(':').map_or("", |(host, _)| host).to_ascii_lowercase();
    let may_have_colons =
        ["[", "dns:", "passthrough:", "unix:", "unix-abstract:"].iter().any(|it| host.starts_with(it));
    host.contains(char::is_whitespace) || host.contains(':') && !may_have_colons
}

fn mislabelled(config: &ChannelConfig) -> Option<String> {
    let msp_id = mislabelled_msps(config).next()?;
    Some(format!(
        "a TLS authority of {msp_id:.64} does not begin with `-----BEGIN CERTIFICATE-----`, so peers dial no endpoint \
         of that organisation: convert it with `openssl x509 -in FILE`"
    ))
}

fn mislabelled_msps(config: &ChannelConfig) -> impl Iterator<Item = &str> {
    let msps = config.orderer_organizations().values().filter_map(move |it| config.msps().msp(&it.msp_id));
    msps.filter(|msp| msp.has_mislabelled_tls_authority()).map(Msp::id)
}

/// The reasons why peers can get no block. Peers may have local overrides for the addresses and authorities of a
/// channel's first configuration.
pub(super) fn flaws(config: &ChannelConfig) -> impl Iterator<Item = String> {
    let causes = [untrusted(config), unknown(config)];
    let rest = unusable(config).filter(|why| !causes.contains(&Some(*why)));
    causes.into_iter().chain([rest]).flatten().map(|why| format!("peers can get no block: {why}"))
}

/// Warns of an endpoint that stays at the address or on the host of a consenter that leaves or moves. No node would
/// notice that the endpoint is dead.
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

/// Warns of an update that replaces all orderer endpoints, so that peers depend on addresses that nobody has tried.
pub(super) fn replaced_endpoints(current: &ChannelConfig, next: &ChannelConfig) -> Option<String> {
    let (before, after) = (Routes::of(current), Routes::of(next));
    let is_all_new = !before.all.is_empty() && !after.all.keys().any(|address| before.all.contains_key(address));
    is_all_new.then(|| {
        "none of the present endpoints stays: unless an orderer answers at a new one, peers get no further block, not \
         even the correction. Add the new ones first, and try them with `orderer check`"
            .to_owned()
    })
}

/// Warns of orderer endpoints that are listed only under organisations which lack the CA of their TLS certificate.
/// Peers refuse such an endpoint, and the node there does not notice.
pub(super) fn misplaced(config: &ChannelConfig) -> Option<String> {
    misplaced_since(None, &Routes::of(config))
}

fn misplaced_since(before: Option<&Routes<'_>>, after: &Routes<'_>) -> Option<String> {
    let is_new = |address: &str| before.is_none_or(|it| !it.is_misplaced(address));
    let new: Vec<_> = after.all.keys().filter(|it| after.is_misplaced(it) && is_new(it)).collect();
    let named: Vec<_> = new.iter().take(NAMED_MAX).map(|address| format!("{address:.255}")).collect();
    let named = named.join(", ");
    let which = match new.len() {
        0 => return None,
        1 => format!("the endpoint {named}"),
        2..=NAMED_MAX => format!("each of the endpoints {named}"),
        all => format!("each of the endpoints {named} and {} more", all - NAMED_MAX),
    };
    Some(format!(
        "peers refuse {which}, since no organisation that lists it has its TLS authority: list it under one that has \
         (`channel update endpoints`)"
    ))
}

/// The only endpoint that peers can dial and trust, in lower case, if there is exactly one. An address that is no
/// consenter's counts as trusted.
#[must_use]
pub fn sole_endpoint(config: &ChannelConfig) -> Option<String> {
    let mut usable = Routes::of(config).all.into_iter().filter(|(_, route)| route.can_dial);
    usable.next().filter(|_| usable.next().is_none()).map(|(address, _)| address)
}

/// The most endpoints that one message names.
const NAMED_MAX: usize = 8;

/// The orderer endpoints that peers use. An address that several organisations list has one merged entry.
struct Routes<'a> {
    config: &'a ChannelConfig,
    /// The endpoints, keyed by their address in lower case.
    all: BTreeMap<String, Route<'a>>,
}

/// Whether a peer can use an endpoint, as far as the configuration shows.
struct Route<'a> {
    /// The consenter at this endpoint's address. An endpoint without one has no known TLS certificate, and counts as
    /// trusted.
    consenter: Option<&'a Consenter>,
    is_trusted: bool,
    /// Whether a peer can parse the endpoint's address, and load the TLS CAs by which it trusts the endpoint.
    can_dial: bool,
}

impl<'a> Routes<'a> {
    fn of(config: &'a ChannelConfig) -> Self {
        let spoiled: BTreeSet<&str> = mislabelled_msps(config).collect();
        let mut all = BTreeMap::new();
        for Endpoint { address, msp_id, consenter, is_trusted } in endpoints(config) {
            // If a peer cannot load one TLS CA certificate of an endpoint, it uses none of them (Fabric's
            // `internal/pkg/comm/config.go`).
            let loads = msp_id.map_or(spoiled.is_empty(), |id| !spoiled.contains(id.as_str()));
            let can_dial = is_trusted && loads && !has_malformed_host(&address);
            let route = all.entry(address).or_insert(Route { consenter, is_trusted, can_dial });
            route.is_trusted |= is_trusted;
            route.can_dial |= can_dial;
        }
        Self { config, all }
    }

    /// Whether peers trust the TLS certificate of some endpoint that `kind` accepts.
    fn has_trusted(&self, kind: fn(&Route<'_>) -> bool) -> bool {
        self.all.values().any(|route| route.is_trusted && kind(route))
    }

    /// Whether the CA of the consenter's TLS certificate at this address is only in organisations that do not list the
    /// address as an endpoint, so that peers refuse it.
    fn is_misplaced(&self, address: &str) -> bool {
        let refused = self.all.get(address).filter(|route| !route.is_trusted);
        refused.and_then(|route| route.consenter).is_some_and(|it| has_tls_issuer(self.config, it))
    }
}

/// Warns of an organisation whose peers lose the right to Deliver, while it stays in the channel.
pub(super) fn lost_readers(current: &ChannelConfig, next: &ChannelConfig) -> Option<String> {
    let may_read = |config: &ChannelConfig, msp_id: &str| {
        config.bundle().policies().policy("/Channel/Readers").is_some_and(|it| it.has_use_for_peers_of(msp_id))
    };
    let mut organizations = next.bundle().application()?.organizations.values();
    let msp_id = organizations.find(|msp_id| may_read(current, msp_id) && !may_read(next, msp_id))?;
    Some(format!(
        "the peers of {msp_id:.64} will not satisfy /Channel/Readers, so orderers give them no blocks: keep the role peer \
         in that organisation's policy Readers"
    ))
}

/// Warns if an organisation's peers will need another node OU than before, or than `peer` if they needed none. The
/// configuration holds no peer's certificate to test the OU against.
pub(super) fn renamed_unit(current: &ChannelConfig, next: &ChannelConfig) -> Option<String> {
    next.bundle().application()?.organizations.values().find_map(|msp_id| {
        let before = current.msps().msp(msp_id).and_then(|msp| msp.node_ous().peer_name()).unwrap_or("peer");
        let after = next.msps().msp(msp_id)?.node_ous().peer_name().filter(|after| *after != before)?;
        Some(format!(
            "the peers of {msp_id:.64} will need the OU \"{:.64}\" and not \"{:.64}\": check that their certificates have \
             it, or they get no blocks and their endorsements do not count",
            after.escape_debug().to_string(),
            before.escape_debug().to_string()
        ))
    })
}
