//! The orderers that a channel's configuration names, as Deliver sources of blocks.

use fabric_channel::ChannelConfig;
use replica_host::tls::identity::TlsIdentity;
use rustls_pki_types::CertificateDer;

use super::join_block::OurKeys;
use crate::client::{Endpoint, EnvelopeFactory};

/// Every address that a configuration names, with the TLS authorities of the organisation behind it. Without an
/// identity to show orderers are reached in the clear.
pub(super) fn sources(config: &ChannelConfig, tls: Option<&TlsIdentity>) -> Vec<Endpoint> {
    let mut sources = Vec::new();
    for organization in config.orderer_organizations().values() {
        let is_theirs = |msp_id: &str| msp_id == organization.msp_id;
        sources.extend(organization.endpoints.iter().filter_map(|it| endpoint(it, config, tls, is_theirs)));
    }
    let is_any = |msp_id: &str| config.is_orderer_msp(msp_id);
    sources.extend(config.orderer_addresses().iter().filter_map(|it| endpoint(it, config, tls, is_any)));
    sources
}

/// Signs our Deliver requests to them.
pub(super) fn asker(config: &ChannelConfig, keys: &OurKeys, tls: Option<&TlsIdentity>) -> EnvelopeFactory {
    let factory = EnvelopeFactory::new(config.channel_id().clone(), keys.identity.as_ref().clone());
    match tls {
        Some(identity) => factory.bound_to(identity.certificate()),
        None => factory,
    }
}

fn endpoint(
    address: &str,
    config: &ChannelConfig,
    tls: Option<&TlsIdentity>,
    is_trusted: impl Fn(&str) -> bool,
) -> Option<Endpoint> {
    let Some(identity) = tls else { return Some(Endpoint::tcp(address)) };
    let msps = config.msps().iter().filter(|msp| is_trusted(msp.id()));
    let authorities = msps.flat_map(|msp| msp.tls_roots().iter().chain(msp.tls_intermediates()));
    let authorities = authorities.map(|it| CertificateDer::from(it.der().to_vec())).collect();
    let endpoint = Endpoint::trusting(address, authorities, Some(identity));
    endpoint.inspect_err(|error| tracing::warn!(address, %error, "an orderer that cannot be asked for blocks")).ok()
}
