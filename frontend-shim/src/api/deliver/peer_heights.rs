//! Records from which block each peer asks for the chain. From this, [`channel_life::serving`] detects peers that are
//! ahead of this ledger, or that need blocks which are pruned.

use channel_life::serving::PeerRequest;
use fabric_proto::Envelope;
use fabric_proto::orderer::seek_position::Type as Position;
use fabric_proto::orderer::{SeekInfo, SeekPosition};
use replica_host::log::printable::{printable, truncated};

use crate::channels::Channel;
use crate::channels::traffic::Counters;

/// Records and returns the height of a peer's ledger, if its Deliver request reveals that height. Call this only if the
/// creator may read the channel.
///
/// A peer asks from its height up to block `u64::MAX`, for blocks and for headers alike. `peer channel fetch` asks for
/// one block, and an application may wait for any block, so neither tells a height.
pub(super) fn note(
    channel: &Channel,
    seek: &SeekInfo,
    request: &Envelope,
    address: &str,
    counters: &Counters,
) -> Option<PeerRequest> {
    let (Some(block), Some(u64::MAX)) = (number_of(seek.start.as_ref()), number_of(seek.stop.as_ref())) else {
        return None;
    };
    let header = request.signature_header().ok()?;
    let config = channel.config();
    let identity = config.msps().deserialise(&header.creator).ok()?;
    let organisations = || config.bundle().application().into_iter().flat_map(|it| it.organizations.values());
    // Record only the heights of peers of application organisations. Without node OUs, an orderer's identity may pass
    // for a peer's too.
    if !identity.may_be_peer() || !organisations().any(|it| it == identity.msp_id()) {
        return None;
    }
    counters.on_peer_admitted();
    let noted = PeerRequest {
        block,
        peer: printable(truncated(&identity.to_string(), NAME_BYTES_MAX)).into_owned(),
        address: printable(address).into_owned(),
        organisation: identity.msp_id().to_owned(),
        is_only_organisation: organisations().all(|it| it == identity.msp_id()),
        pruned_below: None,
    };
    channel.on_peer_request(noted.clone());
    Some(noted)
}

fn number_of(position: Option<&SeekPosition>) -> Option<u64> {
    let Some(Position::Specified(specified)) = &position?.r#type else { return None };
    Some(specified.number)
}

/// The longest peer name that is kept, in bytes. A bound is needed because the peer's certificate authority chooses the
/// name.
const NAME_BYTES_MAX: usize = 256;
