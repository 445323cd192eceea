//! Whether peers can find an orderer and trust it. Peers that cannot would never get the block that corrects this.

use std::collections::{BTreeMap, BTreeSet};

use fabric_channel::{ChannelConfig, Consenter};

use super::stops::Stops;

/// An orderer endpoint, as one organisation lists it.
pub struct Endpoint<'a> {
    /// `HOST:PORT`, in lower case.
    pub address: String,
    /// The organisation that lists the endpoint. `None` for a global address.
    pub msp_id: Option<&'a String>,
    /// The consenter at this address. Only consenters' TLS certificates are in the configuration, so peers are assumed
    /// to trust any other endpoint.
    pub consenter: Option<&'a Consenter>,
    pub is_trusted: bool,
}

/// The endpoints that peers use. Peers verify each with the TLS CAs of the organisation that lists it. The global
/// addresses count only if no organisation lists any, and then with the TLS CAs of all.
#[must_use]
pub fn endpoints(config: &ChannelConfig) -> Vec<Endpoint<'_>> {
    let organizations = config.orderer_organizations().values();
    let has_own = organizations.clone().any(|it| !it.endpoints.is_empty());
    let global = config.orderer_addresses().iter().filter(|_| !has_own).map(|endpoint| (endpoint, None));
    let own = organizations.flat_map(|it| it.endpoints.iter().map(move |endpoint| (endpoint, Some(&it.msp_id))));
    // Remove repeats first: a list may name an address any number of times, and each check verifies certificates.
    let listed: BTreeSet<(String, Option<&String>)> =
        own.chain(global).filter(|(it, _)| has_port(it)).map(|(it, id)| (it.to_ascii_lowercase(), id)).collect();
    let consenters: BTreeMap<String, &Consenter> =
        config.consenters().iter().map(|it| (it.address().to_ascii_lowercase(), it)).collect();
    let endpoints = listed.into_iter().map(|(address, msp_id)| {
        let consenter = consenters.get(&address).copied();
        let is_trusted = consenter.is_none_or(|it| match msp_id {
            Some(id) => config.msps().msp(id).is_some_and(|msp| msp.has_issued_tls(&it.server_tls_cert)),
            None => has_tls_issuer(config, it),
        });
        Endpoint { address, msp_id, consenter, is_trusted }
    });
    endpoints.collect()
}

/// Refuses an update after which no peer could find or trust an orderer, unless the same cause applied before.
pub fn check_update(current: &ChannelConfig, next: &ChannelConfig) -> Result<(), Stops> {
    let new =
        [untrusted, unknown, unusable].into_iter().find_map(|flaw| flaw(next).filter(|_| flaw(current).is_none()));
    new.map_or(Ok(()), |why| Err(Stops(format!("{CUT_OFF}: {why}"))))
}

pub fn has_tls_issuer(config: &ChannelConfig, consenter: &Consenter) -> bool {
    let mut msps = config.orderer_organizations().values().filter_map(|it| config.msps().msp(&it.msp_id));
    msps.any(|msp| msp.has_issued_tls(&consenter.server_tls_cert))
}

pub fn untrusted(config: &ChannelConfig) -> Option<&'static str> {
    (!config.consenters().iter().any(|consenter| has_tls_issuer(config, consenter))).then_some(
        "no orderer organisation has the TLS authority of any consenter: list it until the channel names certificates of \
         another one (`channel update consenter replace --client-tls --server-tls`)",
    )
}

pub fn unknown(config: &ChannelConfig) -> Option<&'static str> {
    (!config.endpoints().any(has_port)).then_some(NO_ENDPOINT)
}

/// Why peers can use no endpoint. This covers the causes of [`untrusted`] and [`unknown`] too, so that a channel with
/// one of those may be repaired in steps.
pub fn unusable(config: &ChannelConfig) -> Option<&'static str> {
    untrusted(config).or_else(|| {
        let endpoints = endpoints(config);
        (!endpoints.iter().any(|it| it.is_trusted)).then_some(if endpoints.is_empty() {
            NO_ENDPOINT
        } else {
            ALL_REFUSED
        })
    })
}

pub fn has_port(endpoint: &str) -> bool {
    endpoint.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok())
}

pub const CUT_OFF: &str = "peers could get no further block after it";

const NO_ENDPOINT: &str = "it has no orderer endpoint of the form HOST:PORT: add one (`channel update endpoints`)";

const ALL_REFUSED: &str = "each endpoint is the address of a consenter whose TLS authority the organisation that lists it \
                           does not have: list each under its own organisation (`channel update endpoints`), or add that \
                           authority";
