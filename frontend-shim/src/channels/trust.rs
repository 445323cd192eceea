//! Tells the TLS listeners which clients to trust: the consenters of all channels, and whoever holds a certificate from
//! a TLS authority of one of their organizations.

use std::sync::{Arc, PoisonError};

use block_store::group::link_keys_of;
use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use replica_host::tls::trusted_clients::{Trust, TrustSource};

use super::Channels;
use super::channel::raise;

impl Channels {
    /// Sets the configuration whose TLS clients are trusted while this channel is not served. The channel's consenters
    /// must be able to reach a follower before it becomes a consenter.
    pub fn trust_unserved(&self, id: &ChannelId, config: Option<Arc<ChannelConfig>>) {
        let mut unserved = self.registry.unserved.lock().unwrap_or_else(PoisonError::into_inner);
        match config {
            Some(config) => unserved.insert(id.clone(), config),
            None => unserved.remove(id),
        };
        raise(&self.registry.revision);
    }
}

impl TrustSource for Channels {
    fn revision(&self) -> u64 {
        self.revision()
    }

    fn trust(&self) -> Trust {
        let mut configs = self.registry.unserved.lock().unwrap_or_else(PoisonError::into_inner).clone();
        configs.extend(self.list().iter().map(|channel| (channel.id().clone(), channel.config())));
        let mut trust = Trust::default();
        for (id, config) in configs {
            let origin = format!("channel {id}");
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
