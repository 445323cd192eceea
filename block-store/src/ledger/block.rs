//! A stored block in the forms in which it is read or sent.
//!
//! The data of a block is never re-encoded. An encoded block is `header ++ data ++ metadata`, each field at most once
//! and in this order, as every Fabric tool and our own nodes write it; certifying replaces only the metadata, and the
//! bytes before it stay as they are (the header hash does not cover metadata,
//! fabric-channel/CONTRACT.md#block-metadata).

pub(super) mod packed;
pub(super) mod response;
pub(super) mod weight;

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use fabric_proto::block::SLOT_COUNT;
use fabric_proto::common::{BlockData, BlockHeader, BlockMetadata, Metadata};
use prost::Message;
use prost::encoding::{decode_varint, encode_varint, encoded_len_varint};

use self::response::block_message;
use self::weight::Weight;

/// A block of a ledger. Its parts are copied into one buffer only when a caller first needs that, and all Deliver
/// streams share the copy.
#[derive(Debug)]
pub struct StoredBlock {
    pub number: u64,
    /// The header; its bytes are slices of the encoded block.
    pub header: BlockHeader,
    /// True if the block holds exactly one CONFIG envelope.
    pub config: bool,
    /// True once the SIGNATURES metadata slot holds a set that the channel's policy accepts. Block 0 is certified by
    /// definition.
    pub certified: bool,
    /// The encoded protobuf fields `header` and `data`.
    front: Bytes,
    /// The encoded protobuf field `metadata`.
    back: Bytes,
    parts: Parts,
    /// The encoded `BlockMetadata` that the block was appended with, before any certificate.
    appended: Bytes,
    message: OnceLock<Bytes>,
    header_message: OnceLock<Bytes>,
    weight: Weight,
}

impl StoredBlock {
    /// Decodes a block as it was appended, and marks it as not certified. Only block 0 counts as certified, because it
    /// needs no signatures.
    pub(super) fn decode(encoded: &Bytes) -> Result<Arc<Self>, MalformedBlock> {
        let parts = Parts::find(encoded)?;
        let (front, back) = (encoded.slice(..parts.data_field_end), encoded.slice(parts.data_field_end..));
        let appended = back.slice(parts.metadata.clone());
        let header = BlockHeader::decode(front.slice(parts.header.clone()))?;
        let data = BlockData::decode(front.slice(parts.data.clone()))?;
        Ok(Arc::new(Self {
            weight: weight_with_message(&front, &back),
            number: header.number,
            certified: header.number == 0,
            header,
            config: fabric_proto::block::is_config(&data.data),
            front,
            back,
            parts,
            appended,
            message: OnceLock::new(),
            header_message: OnceLock::new(),
        }))
    }

    /// This block with `slot0` as the content of its slot SIGNATURES.
    pub(super) fn certify(&self, slot0: &Bytes) -> Result<Arc<Self>, MalformedBlock> {
        let back = replace_slot0(&self.metadata(), slot0)?.freeze();
        let metadata = content(&back, 0, METADATA_KEY)?;
        Ok(Arc::new(Self {
            weight: weight_with_message(&self.front, &back),
            number: self.number,
            certified: true,
            header: self.header.clone(),
            config: self.config,
            front: self.front.clone(),
            back,
            parts: Parts { metadata, ..self.parts.clone() },
            appended: self.appended.clone(),
            message: OnceLock::new(),
            header_message: OnceLock::new(),
        }))
    }

    /// Decodes a block that is about to be stored. Also checks that its metadata parses, so that it can be certified
    /// later.
    pub(super) fn decode_new(encoded: &Bytes) -> Result<Arc<Self>, MalformedBlock> {
        let block = Self::decode(encoded)?;
        BlockMetadata::decode(block.metadata()).map_err(MalformedBlock::Metadata)?;
        Ok(block)
    }

    /// A copy of this block whose fields are slices of its encoded Deliver response, so that its bytes are in memory
    /// only once however the block is sent.
    pub(super) fn within_message(&self) -> Result<Arc<Self>, MalformedBlock> {
        let message = self.message();
        let encoded = message.slice(message.len() - self.encoded_len()..);
        let (front, back) = (encoded.slice(..self.front.len()), encoded.slice(self.front.len()..));
        Ok(Arc::new(Self {
            weight: Weight::new(message.len()),
            number: self.number,
            certified: self.certified,
            header: BlockHeader::decode(front.slice(self.parts.header.clone()))?,
            config: self.config,
            front,
            back,
            parts: self.parts.clone(),
            appended: Bytes::copy_from_slice(&self.appended),
            message: message.into(),
            header_message: OnceLock::new(),
        }))
    }

    /// The block's size in memory, in bytes.
    pub(super) const fn weight(&self) -> usize {
        self.weight.bytes()
    }

    /// The encoded block in two parts: the fields `header` and `data` as they were stored, and the field `metadata`.
    pub(super) fn fields(&self) -> (&[u8], &[u8]) {
        (&self.front, &self.back)
    }

    /// Bytes of the encoded block.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        self.front.len() + self.back.len()
    }

    /// The whole encoded `common.Block`. It carries the block's certificate if there is one, and otherwise the
    /// signatures that it was appended with.
    #[must_use]
    pub fn encoded(&self) -> Bytes {
        let message = self.message();
        // The encoded block is the suffix of its gRPC message.
        message.slice(message.len() - self.encoded_len()..)
    }

    /// The encoded `BlockData` alone.
    #[must_use]
    pub fn data(&self) -> Bytes {
        self.front.slice(self.parts.data.clone())
    }

    /// The encoded `BlockMetadata` alone.
    #[must_use]
    pub fn metadata(&self) -> Bytes {
        self.back.slice(self.parts.metadata.clone())
    }

    /// The encoded `BlockMetadata` that the block was appended with, regardless of a later certificate. In a node's
    /// ledger it holds the node's own signature.
    #[must_use]
    pub fn appended_metadata(&self) -> Bytes {
        self.appended.clone()
    }

    /// The encoded block without its data: header and metadata (HEADER_WITH_SIG in fabric-channel/CONTRACT.md#deliver).
    #[must_use]
    pub fn header_only(&self) -> Bytes {
        let message = self.header_message();
        // The encoded block without data is the suffix of its gRPC message.
        message.slice(message.len() - (self.parts.header_field_end + self.back.len())..)
    }

    /// The gRPC-framed `DeliverResponse` with the whole block. It is built once, so every call returns the same buffer.
    #[must_use]
    pub fn message(&self) -> Bytes {
        self.message.get_or_init(|| block_message(&[&self.front, &self.back])).clone()
    }

    /// The gRPC-framed `DeliverResponse` with the block's header and metadata, but no data. It is built once.
    #[must_use]
    pub fn header_message(&self) -> Bytes {
        let make = || block_message(&[&self.front[..self.parts.header_field_end], &self.back]);
        self.header_message.get_or_init(make).clone()
    }
}

/// Accounts for a block's memory as twice its size, because a Deliver response with a copy may be built from it later.
fn weight_with_message(front: &[u8], back: &[u8]) -> Weight {
    Weight::new(2 * (front.len() + back.len()))
}

/// Why bytes cannot be stored as a block.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MalformedBlock {
    /// The protobuf fields are not header, data and metadata, each once and in this order. Metadata may be absent.
    #[error("the fields of the block are not header, data, metadata in this order")]
    Fields,
    /// A field does not parse.
    #[error("block does not parse: {0}")]
    Decode(#[from] prost::DecodeError),
    /// The block's metadata does not parse. No peer would accept the block, and no signatures could be added to it.
    #[error("the metadata of the block does not parse: {0}")]
    Metadata(#[source] prost::DecodeError),
}

/// The header of an encoded block; the data is not parsed.
pub(super) fn decode_header(encoded: &Bytes) -> Result<BlockHeader, MalformedBlock> {
    let parts = Parts::find(encoded)?;
    Ok(BlockHeader::decode(encoded.slice(parts.header))?)
}

/// The header of a block of which only the first bytes are given.
pub(super) fn decode_leading_header(start: &Bytes) -> Result<BlockHeader, MalformedBlock> {
    Ok(BlockHeader::decode(start.slice(content(start, 0, HEADER_KEY)?))?)
}

/// Where the parts of an encoded block are; ranges cover the content of a field without its key and length.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Parts {
    header: Range<usize>,
    header_field_end: usize,
    data: Range<usize>,
    /// The offset at which the field `data` ends and the field `metadata` begins.
    data_field_end: usize,
    /// Where the content of the protobuf field `metadata` lies, counted from the end of the field `data`.
    metadata: Range<usize>,
}

impl Parts {
    fn find(encoded: &[u8]) -> Result<Self, MalformedBlock> {
        let header = content(encoded, 0, HEADER_KEY)?;
        let data = content(encoded, header.end, DATA_KEY)?;
        let back = &encoded[data.end..];
        let metadata = if back.is_empty() { 0..0 } else { content(back, 0, METADATA_KEY)? };
        if metadata.end != back.len() {
            return Err(MalformedBlock::Fields);
        }
        Ok(Self { header_field_end: header.end, header, data_field_end: data.end, data, metadata })
    }
}

/// The range of the content of the protobuf field that begins at `start`, which must have this `key`.
fn content(encoded: &[u8], start: usize, key: u8) -> Result<Range<usize>, MalformedBlock> {
    let mut rest = &encoded[start..];
    if rest.first() != Some(&key) {
        return Err(MalformedBlock::Fields);
    }
    rest.advance(1);
    let len = usize::try_from(decode_varint(&mut rest)?).map_err(|_| MalformedBlock::Fields)?;
    let begin = encoded.len() - rest.len();
    if len > rest.len() {
        return Err(MalformedBlock::Fields);
    }
    Ok(begin..begin + len)
}

/// Encodes a block's protobuf field `metadata` with `slot0` as its SIGNATURES slot. Missing slots are added empty,
/// because peers require all five.
fn replace_slot0(metadata: &[u8], slot0: &Bytes) -> Result<BytesMut, MalformedBlock> {
    Metadata::decode(slot0.clone())?;
    let mut slots = BlockMetadata::decode(metadata).map_err(MalformedBlock::Metadata)?.metadata;
    if slots.len() < SLOT_COUNT {
        slots.resize(SLOT_COUNT, Bytes::new());
    }
    slots[0] = slot0.clone();
    let content = BlockMetadata { metadata: slots };
    let len = content.encoded_len();
    let mut out = BytesMut::with_capacity(1 + encoded_len_varint(len as u64) + len);
    out.put_u8(METADATA_KEY);
    encode_varint(len as u64, &mut out);
    content.encode_raw(&mut out);
    Ok(out)
}

/// The most bytes that the field `header` takes at the start of a block: a number and two hashes of 32 bytes, with
/// their keys and lengths.
///
/// This value is part of the disk format: a compressed block begins with so many uncompressed bytes.
pub(super) const HEADER_FIELD_BYTES_MAX: usize = 128;

/// The protobuf key of a block's `header`: field 1, length-delimited.
const HEADER_KEY: u8 = 0x0a;
/// The protobuf key of a block's `data`: field 2, length-delimited.
const DATA_KEY: u8 = 0x12;
/// The protobuf key of a block's `metadata`: field 3, length-delimited.
const METADATA_KEY: u8 = 0x1a;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use fabric_proto::common::Block;
    use fabric_proto::metadata::{block_metadata, signatures_slot};

    use super::*;

    fn block(number: u64) -> Block {
        Block {
            header: Some(BlockHeader { number, previous_hash: vec![1; 32].into(), data_hash: vec![2; 32].into() }),
            data: Some(BlockData { data: vec![Bytes::from_static(b"one"), Bytes::from_static(b"two")] }),
            metadata: Some(block_metadata(3, Bytes::from_static(b"consenter"), Vec::new())),
        }
    }

    fn encode(block: &Block) -> Bytes {
        block.encode_to_vec().into()
    }

    #[test]
    fn parts_are_found_without_decoding() {
        let block = block(4);
        let encoded = encode(&block);
        let stored = StoredBlock::decode(&encoded).unwrap();
        assert_eq!((stored.number, stored.certified, stored.config), (4, false, false));
        assert_eq!(stored.encoded(), encoded);
        assert_eq!(stored.data(), block.data.as_ref().unwrap().encode_to_vec());
        assert_eq!(stored.metadata(), block.metadata.as_ref().unwrap().encode_to_vec());
        assert_eq!(Some(&stored.header), block.header.as_ref());
        let without_data = Block { data: None, ..block };
        assert_eq!(stored.header_only(), without_data.encode_to_vec());
    }

    #[test]
    fn certifying_changes_slot_0_and_nothing_else() {
        let mut block = block(4);
        let slot0 = signatures_slot(Bytes::from_static(&[0x0a, 0]), vec![Default::default()]);
        let stored = StoredBlock::decode(&encode(&block)).unwrap().certify(&slot0).unwrap();
        assert!(stored.certified);
        let appended = block.metadata.as_ref().unwrap().encode_to_vec();
        assert_eq!(stored.appended_metadata(), appended);
        assert_eq!(stored.certify(&slot0).unwrap().appended_metadata(), appended);
        block.metadata.as_mut().unwrap().metadata[0] = slot0;
        assert_eq!(stored.encoded(), encode(&block));
        assert_eq!(stored.header_only(), Block { data: None, ..block }.encode_to_vec());
    }

    #[test]
    fn missing_slots_are_added() {
        let slot0 = signatures_slot(Bytes::from_static(b"value"), Vec::new());
        for metadata in
            [None, Some(BlockMetadata { metadata: vec![] }), Some(BlockMetadata { metadata: vec![slot0.clone()] })]
        {
            let stored =
                StoredBlock::decode(&encode(&Block { metadata, ..block(1) })).unwrap().certify(&slot0).unwrap();
            let slots = Block::decode(stored.encoded()).unwrap().metadata.unwrap().metadata;
            assert_eq!(slots, [slot0.clone(), Bytes::new(), Bytes::new(), Bytes::new(), Bytes::new()]);
        }
    }

    #[test]
    fn all_streams_share_one_buffer() {
        let stored = StoredBlock::decode(&encode(&block(2))).unwrap();
        assert_eq!(stored.message().as_ptr(), stored.message().as_ptr());
        assert_eq!(stored.header_message().as_ptr(), stored.header_message().as_ptr());
        let message = stored.message();
        assert_eq!(message[message.len() - stored.encoded_len()..].as_ptr(), stored.encoded().as_ptr());
    }

    #[test]
    fn other_layouts_are_refused() {
        let whole = encode(&block(1));
        let parts = Parts::find(&whole).unwrap();
        let header = &whole[..parts.header_field_end];
        let data = &whole[parts.header_field_end..parts.data_field_end];
        let metadata = &whole[parts.data_field_end..];
        for layout in [
            vec![],
            vec![header],
            vec![data, header, metadata],
            vec![header, metadata, data],
            vec![header, data, metadata, metadata],
            vec![header, data, metadata, &[0x22, 0]],
            vec![header, &[0x12, 0x7f]],
        ] {
            let encoded = Bytes::from(layout.concat());
            assert_eq!(StoredBlock::decode(&encoded).unwrap_err(), MalformedBlock::Fields, "{layout:?}");
        }
        let no_metadata = Bytes::from([header, data].concat());
        assert_eq!(StoredBlock::decode(&no_metadata).unwrap().metadata(), Bytes::new());
    }

    #[test]
    fn a_block_whose_metadata_does_not_parse_is_not_stored() {
        let metadata = Some(block_metadata(3, Bytes::new(), Vec::new()));
        let whole = encode(&Block { metadata, ..block(1) });
        let parts = Parts::find(&whole).unwrap();
        let without = Bytes::copy_from_slice(&whole[..parts.data_field_end]);
        assert!(StoredBlock::decode_new(&whole).is_ok());
        assert!(StoredBlock::decode_new(&without).is_ok(), "no metadata at all is none that is wrong");
        // Slots of which the first is longer than what is left.
        let with_garbage = Bytes::from([&without[..], &[METADATA_KEY, 2, 0x0a, 0x7f]].concat());
        let error = StoredBlock::decode_new(&with_garbage).unwrap_err();
        assert!(error.to_string().starts_with("the metadata of the block does not parse"), "{error}");
    }

    #[test]
    fn a_slot_that_is_no_metadata_is_refused() {
        let result = StoredBlock::decode(&encode(&block(1))).unwrap().certify(&Bytes::from_static(b"\xff"));
        assert_matches!(result, Err(MalformedBlock::Decode(_)));
    }
}
