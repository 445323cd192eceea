//! Access control of Deliver: whether the creator of a request may read the channel.

use fabric_proto::Envelope;
use thiserror::Error;

use super::{Unsatisfied, Unverified, is_in_maintenance};
use crate::config::channel_config::ChannelConfig;

/// Why somebody is given no blocks. Fabric's orderer answers FORBIDDEN to all of it.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ReaderReject {
    /// The channel does not say who may read.
    #[error("could not find policy {0}")]
    NoReadersPolicy(&'static str),
    /// The creator of the request may not read: a wrong role, an unknown MSP, a bad or missing signature, all alike.
    #[error("{0}: permission denied")]
    NotAReader(Unsatisfied),
}

/// Judges who asks for blocks: the signature over the request, under `/Channel/Readers`, or under
/// `/Channel/Orderer/Readers` in maintenance. No clock is looked at; see [`expires_at`]. Contract 1.4.
///
/// # Errors
/// [`ReaderReject`].
pub fn check_reader(config: &ChannelConfig, request: &Envelope) -> Result<(), ReaderReject> {
    let path = if is_in_maintenance(config) { MAINTENANCE_READERS } else { READERS };
    // A header that cannot be read names nobody.
    let creator = request.signature_header().map_or(&[][..], |header| &header.creator);
    let policy = config.bundle().policies().policy(path).ok_or(ReaderReject::NoReadersPolicy(path))?;
    let creator = config.msps().deserialise(creator).ok();
    Unverified::new(creator, request).satisfies(policy).map_err(ReaderReject::NotAReader)
}

const READERS: &str = "/Channel/Readers";
const MAINTENANCE_READERS: &str = "/Channel/Orderer/Readers";
