//! The messages with which a node fetches missing blocks from another node.
//!
//! A reader connects like a frontend, but sends `ToNode::Read` of `frontend-shim` instead of Hello. Once the node has
//! accepted it, the reader sends requests. The node answers each before it reads the next, so only one block and the
//! socket buffers are pending. No message is signed. The reader verifies the headers by their hash chain, down from a
//! header hash that it knows, and the blocks against those headers.

use bytes::Bytes;
use fabric_channel::bounds::{self, Excess};
use fabric_proto::ChannelId;
use frontend_client::message::{decode_channel, encode_channel};
use mod_smart::codec::{CodecError, Reader, Writer};
use replica_host::log::printable::{in_one_line, truncated};
use replica_host::net::framing::{Frame, REASON_BYTES_MAX, encode_frame, small_bytes};

use crate::ledger::Link;

/// A request from the fetching node to the node that has the blocks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FetchRequest {
    /// Requests the headers from block `last` downwards. Answered by [`FetchResponse::Links`].
    Links {
        channel: ChannelId,
        /// The number of the highest block.
        last: u64,
        /// How many headers, [`LINKS_MAX`] at most.
        count: u16,
    },
    /// Requests consecutive blocks. Answered by some [`FetchResponse::Block`] in order, then [`FetchResponse::End`].
    Blocks {
        channel: ChannelId,
        /// The number of the first block.
        from: u64,
        /// How many blocks, [`BLOCKS_MAX`] at most.
        count: u16,
    },
}

/// An answer from the node that has the blocks to the fetching node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FetchResponse {
    /// The serving node accepts the connection, so the fetching node may send requests.
    Welcome,
    /// The serving node refuses the connection, for this reason.
    Refused(String),
    /// Block headers, from the requested number downwards. Fewer than requested if the node has no more or limits its
    /// answers.
    Links(Vec<Link>),
    /// The next of the requested blocks.
    Block(FetchedBlock),
    /// Ends the answer to a request for blocks. Holds the number of the block that would have been next.
    End(u64),
}

/// A block as one node sends it to another: its data, and the signatures that the sender has for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedBlock {
    pub number: u64,
    /// The content of the block's SIGNATURES slot: a certificate, or only the sending node's own signature.
    pub signatures: Bytes,
    /// The encoded `common.BlockData`.
    pub body: Bytes,
}

impl FetchRequest {
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let (kind, channel, number, count) = match self {
            Self::Links { channel, last, count } => (kind::ASK_LINKS, channel, last, count),
            Self::Blocks { channel, from, count } => (kind::ASK_BLOCKS, channel, from, count),
        };
        let mut writer = Writer::default();
        encode_channel(&mut writer, channel);
        writer.u64(*number);
        writer.u16(*count);
        encode_frame(kind, &[&writer.finish()])
    }

    pub fn decode(frame: Frame) -> Result<Self, CodecError> {
        let mut reader = Reader::new(frame.payload);
        let (channel, number, count) = (decode_channel(&mut reader)?, reader.u64()?, reader.u16()?);
        reader.finish()?;
        match frame.kind {
            kind::ASK_LINKS => Ok(Self::Links { channel, last: number, count }),
            kind::ASK_BLOCKS => Ok(Self::Blocks { channel, from: number, count }),
            kind => Err(CodecError::Tag(kind)),
        }
    }
}

impl FetchResponse {
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        let kind = match self {
            Self::Block(block) => return block.encode(),
            Self::Welcome => kind::WELCOME,
            Self::Refused(reason) => {
                writer.bytes(truncated(reason, REASON_BYTES_MAX).as_bytes());
                kind::REFUSED
            }
            Self::Links(links) => {
                writer.count(links.len());
                for link in links {
                    writer.raw(&link.previous_hash);
                    writer.raw(&link.data_hash);
                }
                kind::LINKS
            }
            Self::End(next) => {
                writer.u64(*next);
                kind::END
            }
        };
        encode_frame(kind, &[&writer.finish()])
    }

    pub fn decode(frame: Frame) -> Result<Self, CodecError> {
        let mut reader = Reader::new(frame.payload);
        let message = match frame.kind {
            kind::WELCOME => Self::Welcome,
            kind::REFUSED => {
                let reason = reader.bytes()?;
                if reason.len() > REASON_BYTES_MAX {
                    return Err(CodecError::Count(reason.len() as u64));
                }
                // Escape the other node's reason for its refusal. It is logged, so it must not break or forge a log
                // line.
                Self::Refused(in_one_line(String::from_utf8_lossy(&reason)).into_owned())
            }
            kind::LINKS => Self::Links(reader.list(LINKS_MAX, LINK_BYTES, |reader| {
                Ok(Link { previous_hash: reader.array()?, data_hash: reader.array()? })
            })?),
            kind::BLOCK => Self::Block(FetchedBlock::decode(&mut reader)?),
            kind::END => Self::End(reader.u64()?),
            kind => return Err(CodecError::Tag(kind)),
        };
        reader.finish()?;
        Ok(message)
    }
}

impl FetchedBlock {
    /// Encodes the block as a frame. The block data comes last, so that it is copied only once.
    fn encode(&self) -> Bytes {
        let mut writer = Writer::with_capacity(64 + self.signatures.len());
        writer.u64(self.number);
        writer.bytes(&self.signatures);
        writer.count(self.body.len());
        encode_frame(kind::BLOCK, &[&writer.finish(), &self.body])
    }

    fn decode(reader: &mut Reader) -> Result<Self, CodecError> {
        let (number, signatures) = (reader.u64()?, small_bytes(reader, SIGNATURES_BYTES_MAX)?);
        if let Err(Excess::Signatures { count, .. }) = bounds::check_block_signatures(&signatures) {
            return Err(CodecError::Count(count as u64));
        }
        Ok(Self { number, signatures, body: reader.bytes()? })
    }
}

/// Frame kinds, distinct from those of frontend sessions.
mod kind {
    pub(super) const ASK_LINKS: u8 = 33;
    pub(super) const ASK_BLOCKS: u8 = 34;
    pub(super) const WELCOME: u8 = 97;
    pub(super) const REFUSED: u8 = 98;
    pub(super) const LINKS: u8 = 99;
    pub(super) const BLOCK: u8 = 100;
    pub(super) const END: u8 = 101;
}

/// The most block headers in one answer. At two hashes each, they take 32 KiB.
pub const LINKS_MAX: usize = 512;

/// Most blocks in one answer.
pub const BLOCKS_MAX: usize = 64;

/// Most bytes of blocks in one answer, unless a single one is larger.
pub const ANSWER_BYTES_MAX: usize = 8 << 20;

const LINK_BYTES: usize = 64;
/// The size limit of a fetched block's signatures: room for a few hundred, with their signers' certificates.
const SIGNATURES_BYTES_MAX: usize = 1 << 20;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn frame(bytes: &Bytes) -> Frame {
        Frame { kind: bytes[4], payload: bytes.slice(5..) }
    }

    #[test]
    fn every_message_survives_its_bytes_and_is_consumed_whole() {
        let channel: ChannelId = "ch1".parse().unwrap();
        let asks = [
            FetchRequest::Links { channel: channel.clone(), last: u64::MAX, count: 512 },
            FetchRequest::Blocks { channel, from: 7, count: 64 },
        ];
        for ask in asks {
            assert_eq!(FetchRequest::decode(frame(&ask.encode())).unwrap(), ask);
            assert!(FetchResponse::decode(frame(&ask.encode())).is_err(), "the directions do not share kinds");
            let longer = [&ask.encode()[..], b"x"].concat();
            assert!(FetchRequest::decode(frame(&longer.into())).is_err());
        }
        let link = Link { previous_hash: [1; 32], data_hash: [2; 32] };
        let given =
            FetchedBlock { number: 9, signatures: Bytes::from_static(b"slot"), body: Bytes::from_static(b"data") };
        let told = [
            FetchResponse::Welcome,
            FetchResponse::Refused("no".to_owned()),
            FetchResponse::Links(vec![link; 3]),
            FetchResponse::Links(vec![]),
            FetchResponse::Block(given),
            FetchResponse::End(10),
        ];
        for told in told {
            assert_eq!(FetchResponse::decode(frame(&told.encode())).unwrap(), told);
            let longer = [&told.encode()[..], b"x"].concat();
            assert!(FetchResponse::decode(frame(&longer.into())).is_err(), "{told:?}");
        }
    }

    #[test]
    fn too_much_is_refused_before_it_costs_memory() {
        let link = Link { previous_hash: [1; 32], data_hash: [2; 32] };
        assert!(FetchResponse::decode(frame(&FetchResponse::Links(vec![link; LINKS_MAX + 1]).encode())).is_err());
        let signatures = Bytes::from(vec![0; SIGNATURES_BYTES_MAX + 1]);
        let given = FetchedBlock { number: 9, signatures, body: Bytes::new() };
        assert!(FetchResponse::decode(frame(&FetchResponse::Block(given).encode())).is_err());
    }

    #[test]
    fn signatures_do_not_keep_the_body_that_came_with_them() {
        let given = FetchedBlock { number: 9, signatures: vec![1; 5000].into(), body: vec![2; 1 << 20].into() };
        let FetchResponse::Block(given) = FetchResponse::decode(frame(&FetchResponse::Block(given).encode())).unwrap()
        else {
            panic!()
        };
        assert!(given.body.is_unique());
    }

    #[test]
    fn a_refusal_cannot_write_lines_of_its_own_into_our_log() {
        let told =
            FetchResponse::decode(frame(&FetchResponse::Refused("a\nERROR b\u{1b}[31m".to_owned()).encode())).unwrap();
        assert_eq!(told, FetchResponse::Refused(r"a\nERROR b\u{1b}[31m".to_owned()));
    }

    proptest! {
        #[test]
        fn any_payload_decodes_or_is_refused(kind in any::<u8>(), payload in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = FetchRequest::decode(Frame { kind, payload: payload.clone().into() });
            let _ = FetchResponse::decode(Frame { kind, payload: payload.into() });
        }
    }
}
