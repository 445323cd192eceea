//! The message in which a block is delivered: a gRPC frame around `DeliverResponse{block}`.
//!
//! The framing directly precedes the block in one buffer, so all Deliver streams send the same bytes and no block is
//! encoded twice. `block` is field 2 of `DeliverResponse` (fabric-channel/CONTRACT.md#field-numbers).

use bytes::{BufMut, Bytes, BytesMut};
use prost::encoding::{encode_varint, encoded_len_varint};

/// Builds the gRPC-framed `DeliverResponse` for the encoded block that `pieces` make up. The block's bytes are the
/// suffix of the result.
pub(in crate::ledger) fn block_message(pieces: &[&[u8]]) -> Bytes {
    let block_len: usize = pieces.iter().map(|piece| piece.len()).sum();
    let mut out = BytesMut::with_capacity(HEAD_BYTES_MAX + block_len);
    put_head(&mut out, block_len);
    for piece in pieces {
        out.put_slice(piece);
    }
    out.freeze()
}

/// The gRPC and protobuf framing that precedes a block of this length in a Deliver response.
pub(in crate::ledger) fn message_head(block_len: usize) -> Bytes {
    let mut out = BytesMut::with_capacity(HEAD_BYTES_MAX);
    put_head(&mut out, block_len);
    out.freeze()
}

fn put_head(out: &mut BytesMut, block_len: usize) {
    out.put_u8(NOT_COMPRESSED);
    // The length fits into `u32`: `LEDGER_RECORD_BYTES_MAX` is far below 4 GiB.
    out.put_u32((1 + encoded_len_varint(block_len as u64) + block_len) as u32);
    out.put_u8(BLOCK_KEY);
    encode_varint(block_len as u64, out);
}

/// gRPC's flag for a message that is not compressed.
const NOT_COMPRESSED: u8 = 0;
/// The most bytes before the block: gRPC's flag and four-byte length, then the protobuf key and varint length.
const HEAD_BYTES_MAX: usize = 5 + 1 + 5;
/// The protobuf key of `DeliverResponse.block`: field 2, length-delimited.
const BLOCK_KEY: u8 = 0x12;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use fabric_proto::common::{Block, BlockData, BlockHeader};
    use fabric_proto::orderer::{DeliverResponse, deliver_response::Type};
    use prost::Message;

    use super::*;

    #[test]
    fn a_message_is_what_the_generated_code_would_write() {
        for size in [0, 1, 200, 70_000] {
            let block = Block {
                header: Some(BlockHeader { number: 7, ..Default::default() }),
                data: Some(BlockData { data: vec![vec![1; size].into()] }),
                metadata: None,
            };
            let expected = DeliverResponse { r#type: Some(Type::Block(block.clone())) }.encode_to_vec();
            let encoded = block.encode_to_vec();
            let (left, right) = encoded.split_at(3);
            let message = block_message(&[left, right]);
            assert!(message.ends_with(&encoded));
            assert_eq!(message[0], 0);
            assert_eq!(message[1..5], (expected.len() as u32).to_be_bytes());
            assert_eq!(message[5..], expected);
        }
    }
}
