//! The plain forms of PEM, DER and protobuf, on which all decoders agree.

use fabric_proto::der::{self, Bits, Elements};
use fabric_proto::wire;
use memchr::memmem::find;

use super::flaw::Flaw;
use crate::x509::pem;

/// Decodes the first PEM block, which must have no headers and no broken block before it. Other text may stand before
/// and after the block, as tools write it.
pub(super) fn read_pem(text: &[u8]) -> Result<Vec<u8>, Flaw> {
    let plain = || {
        let (begin, end) = (find(text, b"-----BEGIN ")?, find(text, b"-----END ")?);
        let block = text.get(begin..end).filter(|block| !block.contains(&b':'))?;
        let line_end = memchr::memchr(b'\n', &text[end..]).map_or(text.len(), |length| end + length + 1);
        find(&block[1..], b"-----BEGIN ").is_none().then(|| pem::first_block(&text[..line_end]))?
    };
    plain().ok_or(Flaw::Pem)
}

/// True if the bytes are exactly one DER element, and so is every element nested in it.
pub(super) fn is_der(bytes: &[u8]) -> bool {
    der::read(bytes).is_some_and(|element| element.rest.is_empty()) && are_der(Elements::new(bytes), DER_DEPTH_MAX)
}

fn are_der(mut elements: Elements<'_>, depth_left: usize) -> bool {
    while !elements.is_empty() {
        let mut same = elements;
        let Some(element) = elements.any() else { return false };
        let is_valid = match element.tag {
            der::BOOLEAN => same.boolean().is_some(),
            der::INTEGER => same.integer().is_some(),
            der::OBJECT_IDENTIFIER => same.oid().is_some(),
            der::BIT_STRING => Bits::read(element.content).is_some(),
            tag if tag & CONSTRUCTED == 0 => true,
            _ => depth_left > 0 && are_der(Elements::new(element.content), depth_left - 1),
        };
        if !is_valid {
            return false;
        }
    }
    true
}

/// True if the tags of the elements are a subsequence of `optional`: each may be absent, and no other may occur.
pub(super) fn has_only_tags(mut elements: Elements<'_>, optional: &[u8]) -> bool {
    optional.iter().all(|tag| elements.optional(*tag).is_some()) && elements.is_empty()
}

/// The kinds of protobuf fields.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Field {
    /// An integer, an enumeration or a boolean.
    Number,
    /// Bytes, a string or a message.
    Content,
    /// Repeated bytes, strings or messages.
    List,
}

/// Checks that a protobuf message has only the fields in `definition`, which lists them from number 1 on, with the
/// right wire types. Only a repeated field may occur twice.
pub(super) fn check_fields<const COUNT: usize>(message: &[u8], definition: [Field; COUNT]) -> Result<(), Flaw> {
    let mut seen = [false; COUNT];
    for field in wire::fields(message) {
        let field = field.map_err(|_| Flaw::Fields)?;
        let index = (1..).take(COUNT).position(|number| number == field.number).ok_or(Flaw::Fields)?;
        let is_first = !std::mem::replace(&mut seen[index], true);
        let fits = match definition[index] {
            Field::Number => is_first && field.varint().is_some(),
            Field::Content => is_first && field.content().is_some(),
            Field::List => field.content().is_some(),
        };
        if !fits {
            return Err(Flaw::Fields);
        }
    }
    Ok(())
}

const CONSTRUCTED: u8 = 0x20;
const DER_DEPTH_MAX: usize = 16;
