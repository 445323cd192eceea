//! Notes the peers that ask for a block beyond the next, for [`channel_life::serving::PeerAhead`].

use channel_life::serving::PeerRequest;
use fabric_proto::Envelope;
use fabric_proto::orderer::seek_position::Type as Position;
use fabric_proto::orderer::{SeekInfo, SeekPosition};
use replica_host::log::printable::{printable, truncated};

use crate::channels::Channel;

/// Only for a request whose creator may read the channel.
///
/// A peer asks from its height to the greatest number, for blocks and for headers alike. `peer channel fetch` asks for
/// one block, and an application may wait for any block, so neither tells a height.
pub(super) fn note(channel: &Channel, seek: &SeekInfo, request: &Envelope, address: &str) {
    let (Some(block), Some(u64::MAX)) = (number_of(seek.start.as_ref()), number_of(seek.stop.as_ref())) else { return };
    if block <= channel.heights().certified {
        return;
    }
    let Ok(header) = request.signature_header() else { return };
    let Ok(identity) = channel.config().msps().deserialise(&header.creator) else { return };
    if identity.may_be_peer() {
        let peer = format!("{} at {address}", truncated(&identity.to_string(), NAME_BYTES_MAX));
        channel.on_request_beyond(PeerRequest { block, peer: printable(&peer).into_owned() });
    }
}

fn number_of(position: Option<&SeekPosition>) -> Option<u64> {
    let Some(Position::Specified(specified)) = &position?.r#type else { return None };
    Some(specified.number)
}

/// The reader's authority chooses its name.
const NAME_BYTES_MAX: usize = 256;
