//! The TLS clients that the channels' configurations name.
//! These are the consenters, and whoever an organization's authority has certified.

use block_store::group::link_keys_of;
use bytes::Bytes;
use fabric_channel::ChannelConfig;
use replica_host::tls::trusted_clients::{Trust, TrustSource};

use super::Channels;

impl TrustSource for Channels {
    fn revision(&self) -> u64 {
        self.revision()
    }

    fn trust(&self) -> Trust {
        let mut trust = Trust::default();
        for channel in self.list() {
            let (config, origin) = (channel.config(), format!("channel {}", channel.id()));
            trust.authorities.extend(tls_authorities(&config).map(|der| (origin.clone(), der.clone())));
            trust.pins.extend(config.consenters().iter().flat_map(link_keys_of));
        }
        trust
    }
}

/// The TLS root and intermediate certificates of all organizations of a channel, in DER.
fn tls_authorities(config: &ChannelConfig) -> impl Iterator<Item = &Bytes> {
    let of_msps = config.msps().iter().flat_map(|msp| msp.tls_roots().iter().chain(msp.tls_intermediates()));
    of_msps.map(|certificate| certificate.der())
}
