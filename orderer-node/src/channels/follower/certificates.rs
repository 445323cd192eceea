//! Checks that a pulled block has the signatures of a quorum.

use std::sync::{Arc, Mutex, PoisonError};

use block_store::certificate::{CertificateVerifier, ConsenterCounts};
use block_store::group::ordering_group_after;
use fabric_channel::ChannelConfig;
use fabric_proto::common::Block;
use fabric_proto::metadata::parse_signatures_slot;
use replica_host::settings::GroupSettings;

/// Verifies the certificates of pulled blocks.
#[derive(Debug)]
pub(crate) struct Certificates {
    settings: GroupSettings,
    /// The verifier for the config sequence that was needed last.
    verifier: Mutex<Option<(u64, CertificateVerifier, ConsenterCounts)>>,
}

impl Certificates {
    /// `settings` are the shared settings for a channel that names none.
    pub(crate) fn new(settings: GroupSettings) -> Self {
        Self { settings, verifier: Mutex::default() }
    }

    pub(super) fn check(&self, config: &ChannelConfig, block: &Block) -> Result<(), String> {
        let mut last = self.verifier.lock().unwrap_or_else(PoisonError::into_inner);
        let known = match last.take().filter(|(sequence, ..)| *sequence == config.sequence()) {
            Some(known) => known,
            None => {
                let group = ordering_group_after(config, 0, &self.settings).map_err(|error| error.to_string())?;
                (config.sequence(), CertificateVerifier::new(config, Arc::new(group)), ConsenterCounts::of(config))
            }
        };
        let (_, verifier, seats) = last.insert(known);
        let slot0 = block.metadata.as_ref().and_then(|metadata| parse_signatures_slot(metadata).ok());
        match block.header.as_ref().zip(slot0) {
            Some((header, slot0)) if verifier.certifies_alone(header, &slot0, seats) => Ok(()),
            _ => Err("too few consenters have signed it".to_owned()),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::execution::catch_up::tests::world::{World, entry};

    #[test]
    fn a_pulled_block_needs_the_signatures_of_a_quorum() {
        let (world, certificates) = (World::new(), Certificates::new(GroupSettings::default()));
        let passes = |signers: &[usize]| {
            let theirs = world.ledger();
            world.append(&theirs, 0, vec![entry(1, 10)]);
            world.certify(&theirs, 1, signers);
            certificates
                .check(&world.config, &Block::decode(theirs.read(1).unwrap().unwrap().encoded()).unwrap())
                .is_ok()
        };
        assert_eq!([&[1, 2, 3][..], &[1, 2], &[1, 1, 1]].map(passes), [true, false, false]);
    }
}
