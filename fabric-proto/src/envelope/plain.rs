//! A fast path for envelopes as encoders write them: known fields, each at most once, in ascending order.
//!
//! A node reads each envelope two or three times. The generated decoder clones and drops the buffer for each layer,
//! which changes an atomic reference count that all envelopes of a request share. This decoder clones it only for what
//! is kept.
//!
//! The fast path gives either the generated decoder's result or `None`. It never rejects an envelope by itself.

use prost_types::Timestamp;

use crate::canonical;
use crate::wire::{LENGTH_DELIMITED, VARINT, read_varint};

/// The fields needed to check an envelope's form and to cut blocks. Reading them allocates nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EnvelopeOutline<'a> {
    /// The type in the channel header, as a number. See [`crate::Envelope::header_type`].
    pub header_type: i32,
    /// The channel's name as written in the header, not checked.
    pub channel_id: &'a str,
    /// The bytes of payload and signature, which is the size that Fabric's batch limits count.
    pub size: usize,
}

impl<'a> EnvelopeOutline<'a> {
    /// Reads the outline by the fast path. `Some` only if the envelope decodes and is canonical. After `None` the
    /// envelope may still be valid, and needs [`crate::Envelope::decode`].
    #[must_use]
    pub fn of(bytes: &'a [u8]) -> Option<Self> {
        let Plain { payload, signature, header, .. } = Plain::read(bytes)?;
        canonical::check_parsed(bytes, payload, signature).ok()?;
        Some(Self { header_type: header.r#type, channel_id: header.channel_id, size: payload.len() + signature.len() })
    }
}

/// The fields of an envelope, borrowed from its buffer.
pub(super) struct Plain<'a> {
    pub(super) payload: &'a [u8],
    pub(super) signature: &'a [u8],
    pub(super) data: &'a [u8],
    pub(super) header: PlainHeader<'a>,
    /// The creator and the nonce, unless the signature header is empty.
    pub(super) signer: Option<(&'a [u8], &'a [u8])>,
}

/// The fields of a [`crate::common::ChannelHeader`].
pub(super) struct PlainHeader<'a> {
    pub(super) r#type: i32,
    pub(super) version: i32,
    pub(super) timestamp: Option<Timestamp>,
    pub(super) channel_id: &'a str,
    pub(super) tx_id: &'a str,
    pub(super) epoch: u64,
    pub(super) extension: &'a [u8],
    pub(super) tls_cert_hash: &'a [u8],
}

impl<'a> Plain<'a> {
    /// `None` if a field is unknown, repeated, out of order or malformed, or the channel header is missing.
    pub(super) fn read(bytes: &'a [u8]) -> Option<Self> {
        let (payload, signature) = pair(bytes)?;
        let (header, data) = pair(payload)?;
        let (channel_header, signature_header) = pair(header)?;
        let signer = (!signature_header.is_empty()).then_some(pair(signature_header)?);
        Some(Self { payload, signature, data, header: read_channel_header(channel_header)?, signer })
    }
}

/// Reads a message that has only the length-delimited fields 1 and 2, and returns their contents. An absent field is
/// empty.
fn pair(message: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut fields = Fields(message);
    let pair = (fields.content(1)?, fields.content(2)?);
    fields.end(pair)
}

fn read_channel_header(message: &[u8]) -> Option<PlainHeader<'_>> {
    if message.is_empty() {
        return None;
    }
    let mut fields = Fields(message);
    let header = PlainHeader {
        r#type: fields.number(1)? as i32,
        version: fields.number(2)? as i32,
        timestamp: if fields.is_next(3, LENGTH_DELIMITED) { Some(decode_timestamp(fields.content(3)?)?) } else { None },
        channel_id: str::from_utf8(fields.content(4)?).ok()?,
        tx_id: str::from_utf8(fields.content(5)?).ok()?,
        epoch: fields.number(6)?,
        extension: fields.content(7)?,
        tls_cert_hash: fields.content(8)?,
    };
    fields.end(header)
}

fn decode_timestamp(message: &[u8]) -> Option<Timestamp> {
    let mut fields = Fields(message);
    let timestamp = Timestamp { seconds: fields.number(1)? as i64, nanos: fields.number(2)? as i32 };
    fields.end(timestamp)
}

/// The unread fields of a message. A requested field that does not come next reads as its default, and a malformed one
/// as `None`. Field numbers are below 16, so that a tag is one byte.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn is_next(&self, number: u64, wire_type: u64) -> bool {
        self.0.first().is_some_and(|tag| u64::from(*tag) == number << 3 | wire_type)
    }

    fn number(&mut self, number: u64) -> Option<u64> {
        self.varint_after_tag(number, VARINT)
    }

    fn content(&mut self, number: u64) -> Option<&'a [u8]> {
        let length = self.varint_after_tag(number, LENGTH_DELIMITED)?;
        self.0.split_off(..usize::try_from(length).ok()?)
    }

    fn varint_after_tag(&mut self, number: u64, wire_type: u64) -> Option<u64> {
        if !self.is_next(number, wire_type) {
            return Some(0);
        }
        let (value, rest) = read_varint(&self.0[1..])?;
        self.0 = rest;
        Some(value)
    }

    /// Returns the decoded value `read` only if the message has no unread field, since in protobuf a later field can
    /// replace an earlier one.
    fn end<T>(self, read: T) -> Option<T> {
        self.0.is_empty().then_some(read)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use bytes::Bytes;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use prost::Message as _;

    use super::*;
    use crate::envelope::Envelope;
    use crate::messages::common::ChannelHeader;
    use crate::wire::push_content;

    /// Whether the fast path decodes `bytes`. If so, asserts that result and outline are those of the generated
    /// decoder.
    fn is_taken(bytes: Vec<u8>) -> bool {
        let parts =
            |it: Envelope| (it.bytes, it.payload, it.signature, it.channel_header, it.signature_header, it.data);
        let bytes = Bytes::from(bytes);
        let Some(plain) = Envelope::decode_plain(&bytes) else {
            assert_eq!(EnvelopeOutline::of(&bytes), None, "{bytes:?}");
            return false;
        };
        let any = Envelope::decode_any(bytes.clone()).unwrap();
        let outline =
            EnvelopeOutline { header_type: any.header_type(), channel_id: any.channel_id(), size: any.size() };
        assert_eq!(EnvelopeOutline::of(&bytes), any.check_canonical().ok().map(|()| outline), "{bytes:?}");
        assert_eq!(parts(plain), parts(any), "{bytes:?}");
        true
    }

    fn message_of(first: &[u8], second: &[u8]) -> Vec<u8> {
        let mut message = Vec::new();
        push_content(&mut message, 1, first);
        push_content(&mut message, 2, second);
        message
    }

    /// An envelope with every field. `change` gets each of its six messages, innermost first, with its index.
    fn envelope(change: impl Fn(usize, Vec<u8>) -> Vec<u8>) -> Vec<u8> {
        let mut channel_header = ChannelHeader { r#type: 3, version: -1, ..Default::default() }.encode_to_vec();
        push_content(&mut channel_header, 3, &change(0, Timestamp { seconds: -2, nanos: -300 }.encode_to_vec()));
        let later_fields = ChannelHeader {
            channel_id: "ch".into(),
            tx_id: "é".into(),
            epoch: u64::MAX - 7,
            extension: "ex".into(),
            tls_cert_hash: "tls".into(),
            ..Default::default()
        };
        channel_header.extend(later_fields.encode_to_vec());
        let header = message_of(&change(1, channel_header), &change(2, message_of(b"me", b"once")));
        let payload = message_of(&change(3, header), b"data");
        change(5, message_of(&change(4, payload), b"sig"))
    }

    #[test]
    fn what_an_encoder_writes_is_taken() {
        assert!(is_taken(envelope(|_, message| message)));
        let without = |layer| is_taken(envelope(|at, message| if at == layer { Vec::new() } else { message }));
        assert_eq!([0, 1, 2, 3, 4, 5].map(without), [true, false, true, false, false, false]);
    }

    #[test]
    fn an_envelope_of_fabric_is_taken() {
        assert!(is_taken(include_bytes!("../../tests/data/bft/endorser_tx_envelope.pb").to_vec()));
        assert!(is_taken(include_bytes!("../../tests/data/bft/config_update_envelope_signed.pb").to_vec()));
    }

    #[test]
    fn lengths_may_be_long_and_padded_to_ten_bytes() {
        for (length, octets) in [1_u128, 128, 20_000].into_iter().flat_map(|it| (3..=11).map(move |n| (it, n))) {
            let padded = (0..octets).map(|at| (length >> (7 * at)) as u8 & 0x7f | u8::from(at + 1 < octets) << 7);
            let content = Vec::from_iter(padded.chain((0..length).map(|_| b'a')));
            // The identifier of the transaction, and the nonce.
            for (layer, tag) in [(1, 0x2a), (2, 0x12)] {
                let change = |at, message| if at == layer { [&[tag][..], &content].concat() } else { message };
                assert_eq!(is_taken(envelope(change)), octets <= 10, "{length} in {octets} bytes, layer {layer}");
            }
        }
    }

    #[test]
    fn only_a_canonical_envelope_has_an_outline() {
        let canonical = envelope(|_, message| message);
        assert_eq!(EnvelopeOutline::of(&canonical).map(|it| (it.header_type, it.channel_id)), Some((3, "ch")));
        let unsigned = canonical.strip_suffix(b"\x12\x03sig").unwrap();
        for other in [unsigned.to_vec(), [unsigned, b"\x12\x83\x00sig"].concat()] {
            assert_eq!(EnvelopeOutline::of(&other), None);
            assert!(is_taken(other));
        }
    }

    #[test]
    fn no_byte_that_is_changed_or_added_in_any_layer_makes_the_decoders_differ() {
        for layer in 0..6 {
            let length = std::cell::Cell::new(0);
            envelope(|at, message| {
                length.set(if at == layer { message.len() } else { length.get() });
                message
            });
            let mut taken = 0;
            for (place, byte) in (0..=length.get()).flat_map(|place| (0..=u8::MAX).map(move |byte| (place, byte))) {
                for replaced in [0, 1] {
                    taken += usize::from(is_taken(envelope(|at, mut message| {
                        if at == layer {
                            message.splice(place..message.len().min(place + replaced), [byte]);
                        }
                        message
                    })));
                }
            }
            assert!(taken > 256, "layer {layer}: {taken}");
        }
    }

    /// Tags of known and unknown fields in any order, with short, padded and overlong values.
    fn fields() -> impl Strategy<Value = Vec<u8>> {
        let varint = (vec(0x80..=0xff_u8, 0..11), 0..3_u8).prop_map(|(first, last)| [first, vec![last]].concat());
        let content = vec(prop_oneof![0..20_u8, any::<u8>()], 0..4).prop_map(|it| [vec![it.len() as u8], it].concat());
        let field = prop_oneof![
            (1..10_u8, varint).prop_map(|(number, value)| [vec![number << 3], value].concat()),
            (1..10_u8, content).prop_map(|(number, value)| [vec![number << 3 | 2], value].concat()),
        ];
        vec(field, 0..3).prop_map(|fields| fields.concat())
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(4_000) })]

        #[test]
        fn no_other_fields_make_the_decoders_differ(layer in 0..6_usize, before in fields(), is_kept: bool, after in fields()) {
            is_taken(envelope(|at, message| match at == layer {
                true => [&before[..], if is_kept { &message } else { &[] }, &after].concat(),
                false => message,
            }));
        }
    }
}
