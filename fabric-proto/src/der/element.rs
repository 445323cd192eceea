//! Reading and writing a single DER element: its tag, its length and its content.

/// One tag-length-value element, split off the front of an input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Element<'a> {
    /// Identifier octet; multi-octet tags are not needed here and are not accepted.
    pub tag: u8,
    /// The content octets.
    pub content: &'a [u8],
    /// The whole element, header included.
    pub raw: &'a [u8],
    /// What follows the element.
    pub rest: &'a [u8],
}

/// Reads the element at the front of `input`; `None` if there is no complete, minimally encoded one.
pub fn read(input: &[u8]) -> Option<Element<'_>> {
    let (&tag, after_tag) = input.split_first()?;
    if tag & 0x1f == 0x1f {
        return None;
    }
    let (length, after_length) = read_length(after_tag)?;
    let content = after_length.get(..length)?;
    let header_length = input.len() - after_length.len();
    Some(Element { tag, content, raw: &input[..header_length + length], rest: &after_length[length..] })
}

/// Reads an element; `None` unless it has this tag.
pub fn read_tagged(input: &[u8], tag: u8) -> Option<Element<'_>> {
    read(input).filter(|element| element.tag == tag)
}

/// Splits off a leading INTEGER that is minimally encoded and positive: `(magnitude without leading zeros, rest)`.
pub(crate) fn read_positive(input: &[u8]) -> Option<(&[u8], &[u8])> {
    let integer = read_tagged(input, INTEGER)?;
    let content = shortest(integer.content).filter(|content| content[0] & 0x80 == 0)?;
    let magnitude = strip_leading_zeros(content);
    (!magnitude.is_empty()).then_some((magnitude, integer.rest))
}

/// The content of an INTEGER, if it is minimally encoded.
pub fn shortest(content: &[u8]) -> Option<&[u8]> {
    match content {
        [] | [0, 0..=0x7f, ..] | [0xff, 0x80..=0xff, ..] => None,
        _ => Some(content),
    }
}

/// Wraps `content` into an element with the shortest length form.
pub fn write(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEADER_BYTES_MAX + content.len());
    push(&mut out, tag, content);
    out
}

/// Writes a non-negative INTEGER given as big-endian octets with or without leading zeros.
pub fn write_unsigned(magnitude: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEADER_BYTES_MAX + 1 + magnitude.len());
    push_unsigned(&mut out, magnitude);
    out
}

/// Appends one element.
pub(crate) fn push(out: &mut Vec<u8>, tag: u8, content: &[u8]) {
    out.push(tag);
    push_length(out, content.len());
    out.extend_from_slice(content);
}

/// Appends the INTEGER of a big-endian magnitude, which may have leading zeros or be empty (zero).
pub(crate) fn push_unsigned(out: &mut Vec<u8>, magnitude: &[u8]) {
    let significant = strip_leading_zeros(magnitude);
    // The sign bit must stay clear, and zero still needs one octet.
    let needs_zero = significant.first().is_none_or(|first| first & 0x80 != 0);
    out.push(INTEGER);
    push_length(out, significant.len() + usize::from(needs_zero));
    if needs_zero {
        out.push(0);
    }
    out.extend_from_slice(significant);
}

/// Big-endian octets without leading zeros; empty for zero.
pub fn strip_leading_zeros(magnitude: &[u8]) -> &[u8] {
    let first = magnitude.iter().position(|octet| *octet != 0).unwrap_or(magnitude.len());
    &magnitude[first..]
}

fn push_length(out: &mut Vec<u8>, length: usize) {
    if length < SHORT_LENGTH_END {
        out.push(length as u8);
        return;
    }
    let octets = length.to_be_bytes();
    let significant = strip_leading_zeros(&octets);
    out.push(SHORT_LENGTH_END as u8 | significant.len() as u8);
    out.extend_from_slice(significant);
}

/// A length in its shortest form, and what follows it.
pub(super) fn read_length(input: &[u8]) -> Option<(usize, &[u8])> {
    let (&first, rest) = input.split_first()?;
    if usize::from(first) < SHORT_LENGTH_END {
        return Some((usize::from(first), rest));
    }
    let count = usize::from(first & 0x7f);
    if count == 0 || count > LENGTH_OCTETS_MAX || rest.len() < count {
        return None;
    }
    let (octets, rest) = rest.split_at(count);
    let length = octets.iter().fold(0usize, |sum, octet| sum << 8 | usize::from(*octet));
    let is_shortest = octets[0] != 0 && length >= SHORT_LENGTH_END;
    is_shortest.then_some((length, rest))
}

/// Tag of a BOOLEAN.
pub const BOOLEAN: u8 = 0x01;
/// Tag of an INTEGER.
pub const INTEGER: u8 = 0x02;
/// Tag of a BIT STRING.
pub const BIT_STRING: u8 = 0x03;
/// Tag of an OCTET STRING.
pub const OCTET_STRING: u8 = 0x04;
/// Tag of an OBJECT IDENTIFIER.
pub const OBJECT_IDENTIFIER: u8 = 0x06;
/// Tag of a SEQUENCE.
pub const SEQUENCE: u8 = 0x30;
/// Tag of a SET.
pub const SET: u8 = 0x31;

/// A DER length below this value takes one octet. From this value on, the first octet says how many length octets
/// follow.
const SHORT_LENGTH_END: usize = 0x80;
const LENGTH_OCTETS_MAX: usize = 4;
/// The longest header of a DER element: the tag, the first octet of the length, and the further length octets.
const HEADER_BYTES_MAX: usize = 2 + LENGTH_OCTETS_MAX;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn integers_are_minimal_and_never_negative() {
        let cases: [(u64, &[u8]); 6] = [
            (0, &[2, 1, 0]),
            (127, &[2, 1, 127]),
            (128, &[2, 2, 0, 128]),
            (256, &[2, 2, 1, 0]),
            (1 << 63, &[2, 9, 0, 0x80, 0, 0, 0, 0, 0, 0, 0]),
            (u64::MAX >> 1, &[2, 8, 0x7f, 255, 255, 255, 255, 255, 255, 255]),
        ];
        for (number, expected) in cases {
            let mut out = Vec::new();
            push_unsigned(&mut out, &number.to_be_bytes());
            assert_eq!(out, expected, "{number}");
        }
    }

    #[test]
    fn lengths_survive_a_round_trip() {
        for length in [0, 1, 127, 128, 255, 256, 65_535, 65_536] {
            let mut out = Vec::new();
            push(&mut out, OCTET_STRING, &vec![7; length]);
            out.push(9);
            let Element { content, rest, .. } = read_tagged(&out, OCTET_STRING).unwrap();
            assert_eq!((content.len(), rest), (length, &[9][..]));
        }
    }

    #[test]
    fn other_spellings_are_refused() {
        // Wrong tag, cut off, needless long form, needless zero octet, indefinite length.
        let elements: [&[u8]; 6] = [&[4, 0], &[2], &[2, 2, 1], &[2, 0x81, 1, 1], &[2, 0x82, 0, 200], &[2, 0x80, 0, 0]];
        for element in elements {
            assert_eq!(read_tagged(element, INTEGER), None, "{element:?}");
        }
        // Zero, negative, needless zero, empty.
        let integers: [&[u8]; 4] = [&[2, 1, 0], &[2, 1, 0x80], &[2, 2, 0, 1], &[2, 0]];
        for integer in integers {
            assert_eq!(read_positive(integer), None, "{integer:?}");
        }
    }

    #[test]
    fn lengths_round_trip_in_their_shortest_form() {
        for length in [0usize, 1, 127, 128, 255, 256, 65_535, 65_536] {
            let encoded = write(SEQUENCE, &vec![7; length]);
            let element = read_tagged(&encoded, SEQUENCE).unwrap();
            assert_eq!(element.content.len(), length);
            assert_eq!(element.raw, &encoded[..]);
            assert!(element.rest.is_empty());
        }
        for long_form in [&[0x30, 0x81, 0x01, 0][..], &[0x30, 0x82, 0, 0x80], &[0x30, 0x80]] {
            assert!(read(long_form).is_none());
        }
        assert!(read(&[0x30, 2, 0]).is_none(), "content is cut short");
    }

    #[test]
    fn integers_carry_a_sign_octet_only_when_needed() {
        assert_eq!(write_unsigned(&[0, 0]), [2, 1, 0]);
        assert_eq!(write_unsigned(&[0, 0x7f]), [2, 1, 0x7f]);
        assert_eq!(write_unsigned(&[0x80]), [2, 2, 0, 0x80]);
    }
}
