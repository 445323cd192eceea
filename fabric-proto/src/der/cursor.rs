//! A reader of consecutive DER elements that is exactly as strict as Go's certificate parser, which peers use.
//!
//! Bytes after the last field that the caller reads are ignored. Where Go rejects them, the caller checks
//! [`Elements::is_empty`].
//!
//! Go reads revocation lists, RSA-PSS parameters and certificates to be sanitised with its older parser,
//! `encoding/asn1`. The methods that imitate that parser have names beginning with `older`.

use super::element::{self, BIT_STRING, BOOLEAN, Element, INTEGER, OBJECT_IDENTIFIER, shortest};

/// A cursor over the unread content of an element.
#[derive(Clone, Copy, Debug)]
pub struct Elements<'a>(&'a [u8]);

/// The content of a BIT STRING.
#[derive(Clone, Copy, Debug)]
pub struct Bits<'a> {
    octets: &'a [u8],
    unused: u8,
}

impl<'a> Elements<'a> {
    /// Starts reading at the front of `content`.
    pub const fn new(content: &'a [u8]) -> Self {
        Self(content)
    }

    /// True if no input is left.
    pub const fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    /// The unread bytes.
    pub const fn rest(self) -> &'a [u8] {
        self.0
    }

    /// True if the next element has this tag. Consumes nothing.
    pub fn begins_with(self, tag: u8) -> bool {
        self.0.first() == Some(&tag)
    }

    /// Reads the next element, whatever its tag.
    pub fn any(&mut self) -> Option<Element<'a>> {
        let element = element::read(self.0)?;
        self.0 = element.rest;
        Some(element)
    }

    /// Reads the next element, which must have this tag.
    pub fn tagged(&mut self, tag: u8) -> Option<Element<'a>> {
        self.any().filter(|element| element.tag == tag)
    }

    /// Reads the next element, which must have this tag, and returns a cursor over its content.
    pub fn inside(&mut self, tag: u8) -> Option<Self> {
        self.tagged(tag).map(|element| Self(element.content))
    }

    /// A cursor over the next element's content if it has this tag. `Some(None)` if it has another tag or is absent,
    /// and `None` if it is malformed.
    #[allow(clippy::option_option, reason = "absent and malformed are different things")]
    pub fn optional(&mut self, tag: u8) -> Option<Option<Self>> {
        if self.begins_with(tag) { self.inside(tag).map(Some) } else { Some(None) }
    }

    /// Reads the next element, header included, as Go's older parser `encoding/asn1` does. Its tag may have several
    /// octets.
    pub fn older_any(&mut self) -> Option<&'a [u8]> {
        let (length, behind) = older_header(self.0)?;
        let (raw, rest) = self.0.split_at_checked(self.0.len() - behind.len() + length)?;
        self.0 = rest;
        Some(raw)
    }

    /// Reads an optional element with this tag, as Go's older parser `encoding/asn1` does: the next header must parse
    /// even if it has another tag.
    #[allow(clippy::option_option, reason = "absent and malformed are different things")]
    pub fn older_optional(&mut self, tag: u8) -> Option<Option<Self>> {
        if !self.is_empty() {
            older_header(self.0)?;
        }
        self.optional(tag)
    }

    /// Reads an optional element with tag `inner` under the explicit tag `outer`, as Go's older parser `encoding/asn1`
    /// does, and returns its content. The outer length only has to be positive. The input must not end right after a
    /// header, whatever its tag.
    #[allow(clippy::option_option, reason = "absent and malformed are different things")]
    pub fn older_explicit(&mut self, outer: u8, inner: u8) -> Option<Option<Self>> {
        let Some(&tag) = self.0.first() else { return Some(None) };
        let (length, behind) = older_header(self.0)?;
        if behind.is_empty() || length == 0 && tag | CONSTRUCTED == outer {
            return None;
        }
        if tag != outer {
            return Some(None);
        }
        let mut behind = Self(behind);
        let found = behind.older_optional(inner)?;
        if found.is_some() {
            *self = behind;
        }
        Some(found)
    }

    /// Reads an INTEGER, which must be in its shortest form, and returns its octets.
    pub fn integer(&mut self) -> Option<&'a [u8]> {
        shortest(self.tagged(INTEGER)?.content)
    }

    /// Reads a BOOLEAN, whose content must be `0x00` or `0xff`.
    pub fn boolean(&mut self) -> Option<bool> {
        match self.tagged(BOOLEAN)?.content {
            [0] => Some(false),
            [0xff] => Some(true),
            _ => None,
        }
    }

    /// Reads a BIT STRING, whose unused bits must be zero.
    pub fn bits(&mut self) -> Option<Bits<'a>> {
        Bits::read(self.tagged(BIT_STRING)?.content)
    }

    /// Reads an OBJECT IDENTIFIER, which must be valid, and returns its octets.
    pub fn oid(&mut self) -> Option<&'a [u8]> {
        Some(self.tagged(OBJECT_IDENTIFIER)?.content).filter(|oid| is_oid(oid))
    }
}

impl<'a> Bits<'a> {
    /// Reads the content of a bit string.
    pub fn read(content: &'a [u8]) -> Option<Self> {
        let (&unused, octets) = content.split_first()?;
        let is_padded_with_zeros = match octets.last() {
            Some(last) => unused < 8 && last.trailing_zeros() >= u32::from(unused),
            None => unused == 0,
        };
        is_padded_with_zeros.then_some(Self { octets, unused })
    }

    /// All octets, shifted right by the number of unused bits, as Go's `RightAlign` does.
    pub fn right_aligned(self) -> std::borrow::Cow<'a, [u8]> {
        if self.unused == 0 || self.octets.is_empty() {
            return self.octets.into();
        }
        let before = std::iter::once(&0).chain(self.octets);
        let shifted =
            before.zip(self.octets).map(|(before, octet)| (u16::from_be_bytes([*before, *octet]) >> self.unused) as u8);
        shifted.collect()
    }

    /// True if this bit is set. Bit 0 is the leftmost.
    pub fn has(self, bit: usize) -> bool {
        self.octets.get(bit / 8).is_some_and(|octet| octet >> (7 - bit % 8) & 1 == 1)
    }
}

/// Reads the tag and length of an element as Go's older parser `encoding/asn1` does. Returns the length and the bytes
/// after the header.
fn older_header(input: &[u8]) -> Option<(usize, &[u8])> {
    let (tag, mut rest) = input.split_first()?;
    if tag & 0x1f == 0x1f {
        // Tag numbers from 31 on follow in base 128, like a component of an object identifier.
        let (number, behind) = rest.split_at(rest.iter().position(|octet| octet & 0x80 == 0)? + 1);
        rest = (is_oid(number) && number[0] >= 0x1f).then_some(behind)?;
    }
    element::read_length(rest).filter(|(length, _)| *length < 1 << 31)
}

/// The value of an INTEGER's content, if it fits an `i64`.
pub fn number(content: &[u8]) -> Option<i64> {
    let sign = if content.first()? & 0x80 == 0 { 0 } else { -1 };
    (content.len() <= 8).then(|| content.iter().fold(sign, |sum, octet| sum << 8 | i64::from(*octet)))
}

/// True for a valid object identifier: base-128 components, each minimally encoded and of at most 31 bits.
fn is_oid(content: &[u8]) -> bool {
    let mut value: Option<u64> = None;
    for octet in content {
        if value.is_none() && *octet == 0x80 {
            return false;
        }
        let next = value.unwrap_or_default() << 7 | u64::from(octet & 0x7f);
        if next >= 1 << 31 {
            return false;
        }
        value = (octet & 0x80 != 0).then_some(next);
    }
    !content.is_empty() && value.is_none()
}

/// The content of an object identifier in dotted decimal notation.
pub fn dotted(oid: &[u8]) -> String {
    let mut components = Vec::new();
    let mut value = 0_u64;
    for octet in oid {
        value = value << 7 | u64::from(octet & 0x7f);
        if octet & 0x80 == 0 {
            if components.is_empty() {
                let first = (value / 40).min(2);
                components.push(first.to_string());
                value -= first * 40;
            }
            components.push(value.to_string());
            value = 0;
        }
    }
    components.join(".")
}

const CONSTRUCTED: u8 = 0x20;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn integers_and_identifiers_have_one_form() {
        for (content, value) in
            [(&[0][..], 0), (&[0x7f], 127), (&[0, 0x80], 128), (&[0x80], -128), (&[0xff, 0x7f], -129)]
        {
            assert_eq!(number(shortest(content).unwrap()), Some(value));
        }
        assert!([&[][..], &[0, 1], &[0xff, 0x80]].iter().all(|content| shortest(content).is_none()));
        assert!(is_oid(&[0x2b, 0x87, 0xff, 0xff, 0xff, 0x7f]), "the largest component");
        for wrong in [&[][..], &[0x80, 1], &[0x2b, 0x81], &[0x2b, 0x88, 0x80, 0x80, 0x80, 0]] {
            assert!(!is_oid(wrong), "{wrong:?}");
        }
    }

    #[test]
    fn bits_that_are_not_used_are_zero_and_move_the_others() {
        let read = |encoded: &[u8]| Elements::new(encoded).bits().map(|bits| bits.right_aligned().into_owned());
        assert_eq!(read(&[3, 3, 0, 1, 2]), Some(vec![1, 2]));
        assert_eq!(read(&[3, 3, 1, 1, 2]), Some(vec![0, 0x81]));
        assert_eq!(read(&[3, 1, 0]), Some(vec![]));
        for wrong in [&[3, 0][..], &[3, 1, 1], &[3, 2, 1, 1], &[3, 2, 8, 0]] {
            assert_eq!(read(wrong), None, "{wrong:?}");
        }
    }

    #[test]
    fn kinds_without_an_abbreviation_are_numbers() {
        assert_eq!(dotted(&[0x2b, 6, 1, 0x87, 0x68]), "1.3.6.1.1000");
        assert_eq!(dotted(&[0x88, 0x37, 3]), "2.999.3");
    }
}
