//! Access control of Deliver: whether the creator of a request may read the channel.

use fabric_proto::Envelope;
use thiserror::Error;

use super::{Unsatisfied, Unverified, is_in_maintenance};
use crate::config::channel_config::ChannelConfig;

/// Why a Deliver request is refused. Fabric's orderer answers FORBIDDEN in every case.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ReaderReject {
    /// The channel has no Readers policy at this path.
    #[error("could not find policy {0}")]
    NoReadersPolicy(&'static str),
    /// The creator of the request may not read: a wrong role, an unknown MSP, a bad or missing signature, all alike.
    #[error("{0}: permission denied")]
    NotAReader(Unsatisfied),
}

/// Checks the signature of a Deliver request against `/Channel/Readers`, or `/Channel/Orderer/Readers` in maintenance.
/// Expiry is not checked; see [`super::expires_at`]. See fabric-channel/CONTRACT.md#deliver.
///
/// # Errors
/// [`ReaderReject`].
pub fn check_reader(config: &ChannelConfig, request: &Envelope) -> Result<(), ReaderReject> {
    let path = if is_in_maintenance(config) { MAINTENANCE_READERS } else { READERS };
    // An unreadable header is treated as an empty creator.
    let creator = request.signature_header().map_or(&[][..], |header| &header.creator);
    let policy = config.bundle().policies().policy(path).ok_or(ReaderReject::NoReadersPolicy(path))?;
    let creator = config.msps().deserialise(creator);
    Unverified::new(creator, request).satisfies(policy).map_err(ReaderReject::NotAReader)
}

const READERS: &str = "/Channel/Readers";
const MAINTENANCE_READERS: &str = "/Channel/Orderer/Readers";
