//! The messages from nodes to a frontend.

use bytes::Bytes;
use fabric_proto::ChannelId;
use mod_smart::codec::{CodecError, Reader, Writer};
use mod_smart::{Answer, Digest, FrontendId, ReplicaId, Sequence, SessionId, View};

use crate::finality::Finality;

/// How a frontend gets the bodies of blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bodies {
    /// One node pushes the body of each block: see [`body_source`].
    Pushed,
    /// The frontend shares the ledger of a node in its own process, and needs no bodies.
    SharedLedger,
}

/// A node's answer to a request.
///
/// [`Answer::Stale`] is accompanied by an answer to [`mod_smart::request::NO_REQUEST`] that names the lowest session
/// number that the frontend may use. Older frontends ignore that as an answer in another session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestAnswer {
    /// The frontend's session.
    pub session: SessionId,
    /// The request's sequence number in that session.
    pub sequence: Sequence,
    pub digest: Digest,
    /// Whether the node holds the request, or why not.
    pub answer: Answer,
}

/// A block as one node sends (pushes) it to a frontend: the header, that node's signature, and sometimes the body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Push {
    pub channel: ChannelId,
    /// The block number; never 0.
    pub number: u64,
    /// Whether the block is decided or tentative at the node.
    pub finality: Finality,
    /// The header hash of the previous block.
    pub previous_hash: [u8; 32],
    /// The hash of the block's data.
    pub data_hash: [u8; 32],
    /// `Metadata.value` of the signatures slot: what the signature covers besides the header.
    pub metadata_value: Bytes,
    /// The node's encoded `common.MetadataSignature`.
    pub signature: Bytes,
    /// The encoded `common.BlockData`, sent only by the node whose turn it is for this block, or in answer to a fetch.
    pub body: Option<Bytes>,
}

impl Push {
    /// Whether both nodes' copies of a block have the same header and metadata value, so that a signature of one is
    /// valid for the other.
    pub(crate) fn has_header_of(&self, other: &Self) -> bool {
        (self.previous_hash, self.data_hash) == (other.previous_hash, other.data_hash)
            && self.metadata_value == other.metadata_value
    }
}

/// The node that sends a block's body to a frontend; both sides compute it. Nodes take turns, starting at different
/// nodes for different frontends. Where weights differ, only the heaviest nodes take turns: they are in every fast
/// quorum, so a body seldom comes from farther away than the signatures.
#[must_use]
pub fn body_source(frontend: FrontendId, number: u64, view: &View) -> ReplicaId {
    let greatest = view.replicas().map(|replica| view.weight(replica)).max();
    let sources = || view.replicas().filter(|replica| Some(view.weight(*replica)) == greatest);
    let turn = number.wrapping_add(u64::from(frontend.0[0])) % (sources().count().max(1) as u64);
    sources().nth(turn as usize).unwrap_or_default()
}

/// Writes the name of a channel.
pub fn encode_channel(writer: &mut Writer, channel: &ChannelId) {
    writer.bytes(channel.as_str().as_bytes());
}

/// Reads the name of a channel.
///
/// # Errors
/// The name breaks Fabric's rule. The error gives only its length.
pub fn decode_channel(reader: &mut Reader) -> Result<ChannelId, CodecError> {
    let name = reader.bytes()?;
    let refused = || CodecError::Count(name.len() as u64);
    let text = std::str::from_utf8(&name).map_err(|_| refused())?;
    ChannelId::new(text).map_err(|_| refused())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use mod_smart::GroupId;

    use super::*;

    #[test]
    fn nodes_take_turns_with_bodies() {
        let view = View::flat(GroupId([0; 32]), 4).unwrap();
        let turns: Vec<u16> = (1..=5).map(|n| body_source(FrontendId([2; 32]), n, &view).0).collect();
        assert_eq!(turns, [3, 0, 1, 2, 3]);
        assert_eq!(body_source(FrontendId([255; 32]), u64::MAX, &view), ReplicaId((254 % 4) as u16), "no overflow");
        let heavy = [1, 4].map(ReplicaId).into_iter().collect();
        let weighted = View::weighted(GroupId([0; 32]), 1, 1, heavy).unwrap();
        let turns: Vec<u16> = (1..=4).map(|n| body_source(FrontendId([2; 32]), n, &weighted).0).collect();
        assert_eq!(turns, [4, 1, 4, 1], "the heavy ones");
    }
}
