//! Decides whether the signer of a request may read a channel's blocks.

use thiserror::Error;

use super::envelopes::{Unsatisfied, Unverified, is_in_maintenance};
use crate::config::channel_config::ChannelConfig;
use crate::keys::public_key::fabric_signature::Verification;
use crate::msp::manager::SignedData;

/// Why a reader is refused. Fabric's orderer answers FORBIDDEN in every case.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ReaderReject {
    /// The channel has no Readers policy at this path.
    #[error("could not find policy {0}")]
    NoReadersPolicy(&'static str),
    /// The creator of the request may not read: a wrong role, an unknown MSP, a bad or missing signature, all alike.
    #[error("{0}: permission denied")]
    NotAReader(Unsatisfied),
}

/// Checks a reader's signature against `/Channel/Readers`, or `/Channel/Orderer/Readers` in maintenance. Expiry is not
/// checked; see [`super::expires_at`]. See fabric-channel/CONTRACT.md#deliver.
///
/// The signature is verified by AWS-LC, never with this crate's faster precomputed tables. If a bug in those wrongly
/// accepted an envelope, peers would verify it again, but nobody checks an admitted reader again.
pub fn check_reader(config: &ChannelConfig, request: SignedData<'_>) -> Result<(), ReaderReject> {
    let path = if is_in_maintenance(config) { MAINTENANCE_READERS } else { READERS };
    let policy = config.bundle().policies().policy(path).ok_or(ReaderReject::NoReadersPolicy(path))?;
    let signer = config.msps().deserialise(request.identity).map(|reader| {
        let verdict = reader.verify(request.data, request.signature);
        (reader, Verification::Done(verdict))
    });
    Unverified { signer }.satisfies(policy).map_err(ReaderReject::NotAReader)
}

const READERS: &str = "/Channel/Readers";
const MAINTENANCE_READERS: &str = "/Channel/Orderer/Readers";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use aws_lc_rs::digest::{SHA256, digest};
    use fabric_proto::common::Block;
    use prost::Message as _;

    use super::*;
    use crate::keys::valid_signatures::{Fingerprint, VALID, VerifiedBy};
    use crate::msp::identity::serialise;

    #[test]
    fn a_forged_signature_that_the_tables_have_accepted_admits_no_reader() {
        let genesis = Block::decode(&include_bytes!("../../tests/data/bft/genesis.block")[..]).unwrap();
        let config = ChannelConfig::from_block(&genesis).unwrap();
        let (consenter, signature) = (&config.consenters()[0], &[0x30, 6, 2, 1, 1, 2, 1, 1]);
        let identity =
            serialise(consenter.msp_id.as_deref().unwrap(), consenter.pinned_certificate().to_pem().as_bytes());
        let request = SignedData { data: b"all blocks", identity: &identity, signature };
        let [key, data] = [&consenter.pinned_key()[..], request.data].map(|bytes| digest(&SHA256, bytes));
        let forgery = Fingerprint::new(&key, &data, request.signature);

        VALID.insert(&forgery, VerifiedBy::Tables);
        assert!(check_reader(&config, request).is_err());
        VALID.insert(&forgery, VerifiedBy::Library);
        assert_eq!(check_reader(&config, request), Ok(()), "only the signature stood in the way");
    }
}
