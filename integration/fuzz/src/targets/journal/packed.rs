//! Payloads of a journal in which repeated certificates are numbers.

use replica_host::dictionary::{DEFINITION_BYTES_MAX, Packer, UnpackError, Unpacker};
use replica_host::journal::Format;

use super::opening::HEAD_BYTES;
use crate::fixtures::request;

/// The format in which these payloads can all be read.
pub fn format_for(payloads: &[&[u8]]) -> Format {
    if payloads.iter().any(|payload| payload.starts_with(PACKED)) { Format::Packed } else { Format::Plain }
}

/// Three bodies with one certificate: the first defines it, and the others name it.
pub fn payloads() -> Vec<Vec<u8>> {
    let certificate = format!("-----BEGIN CERTIFICATE-----{}-----END CERTIFICATE-----", "A".repeat(332));
    let (mut packer, mut end) = (Packer::default(), HEAD_BYTES);
    let payload = |number| {
        let (body, mut payload) = (request(number, certificate.clone().into()), [PACKED, &[BODY_TAG]].concat());
        let position = end + FRAME_HEAD_BYTES + payload.len();
        assert!(packer.pack(body.bytes(), position as u64, &mut payload), "it has a certificate");
        end += FRAME_HEAD_BYTES + payload.len();
        payload
    };
    (1..=3).map(payload).collect()
}

/// The encoded records that the packed ones among the payloads of this segment stand for.
pub fn records(segment: &[u8], payloads: &[&[u8]]) -> Vec<Vec<u8>> {
    let (mut unpacker, mut end) = (Unpacker::default(), HEAD_BYTES);
    let record = |payload: &&[u8]| {
        end += FRAME_HEAD_BYTES + payload.len();
        let (tag, packed) = payload.strip_prefix(PACKED)?.split_first()?;
        let read = |at: u64| {
            let rest = &segment[at.min(end as u64) as usize..end];
            Ok::<_, UnpackError>(rest[..rest.len().min(DEFINITION_BYTES_MAX)].to_vec())
        };
        let mut record = vec![*tag];
        unpacker.unpack_from_file(packed, (end - packed.len()) as u64, &mut record, read).ok().map(|()| record)
    };
    payloads.iter().filter_map(record).collect()
}

/// How a packed payload begins. The tag of its record follows.
const PACKED: &[u8] = &[0xff; 4];
const BODY_TAG: u8 = 1;
const FRAME_HEAD_BYTES: usize = 20;
