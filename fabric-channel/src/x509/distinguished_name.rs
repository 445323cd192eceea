//! The distinguished names in certificates, with the string types that Go accepts.

use std::{fmt, iter};

use bytes::Bytes;
use fabric_proto::der::{self, BOOLEAN, Elements, OBJECT_IDENTIFIER, SET, number};

use crate::keys::algorithm::shown_oid;
use crate::x509::time;

/// A distinguished name in DER. Its attributes are parsed again on demand, because a list could take many times its
/// size.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DirectoryName {
    pub(crate) der: Bytes,
    common_name: Option<String>,
}

impl DirectoryName {
    /// Reads the next element as a distinguished name. None if Go would refuse it.
    pub(crate) fn read(elements: &mut Elements<'_>) -> Option<Self> {
        let name = elements.tagged(der::SEQUENCE)?;
        let (mut relative, mut common_name) = (Elements::new(name.content), None);
        while !relative.is_empty() {
            let mut set = relative.inside(SET)?;
            while !set.is_empty() {
                let mut attribute = set.inside(der::SEQUENCE)?;
                let kind = attribute.oid()?;
                let value = attribute.any()?;
                let text = text(value.tag, value.content)?;
                if kind == COMMON_NAME {
                    common_name = Some(text);
                }
            }
        }
        Some(Self { der: Bytes::copy_from_slice(name.raw), common_name })
    }

    /// A name that is kept unparsed, and serves only for comparison.
    pub(crate) fn opaque(der: &[u8]) -> Self {
        Self { der: Bytes::copy_from_slice(der), common_name: None }
    }

    /// The name's common name (CN), or the last one if it has several.
    pub(crate) fn common_name(&self) -> Option<&str> {
        self.common_name.as_deref()
    }

    /// The organizational units, in order.
    pub(crate) fn organizational_units(&self) -> impl Iterator<Item = String> {
        self.attributes().filter(|(kind, _)| *kind == ORGANIZATIONAL_UNIT).map(|(_, value)| value)
    }

    /// The kind and text of each attribute.
    fn attributes(&self) -> impl Iterator<Item = (&[u8], String)> {
        let mut relative = Elements::new(&self.der).inside(der::SEQUENCE).unwrap_or(Elements::new(&[]));
        iter::from_fn(move || relative.inside(SET)).flat_map(|mut set| {
            iter::from_fn(move || {
                let mut attribute = set.inside(der::SEQUENCE)?;
                let (kind, value) = (attribute.oid()?, attribute.any()?);
                Some((kind, text(value.tag, value.content)?))
            })
        })
    }
}

/// The name as `CN=…, O=…`, for messages only. Names are compared by their DER.
impl fmt::Display for DirectoryName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (kind, value)) in self.attributes().enumerate() {
            let separator = if at == 0 { "" } else { ", " };
            match ABBREVIATIONS.iter().find(|(it, _)| *it == kind) {
                Some((_, abbreviation)) => write!(formatter, "{separator}{abbreviation}={value}")?,
                None => write!(formatter, "{separator}{}={value}", shown_oid(kind))?,
            }
        }
        Ok(())
    }
}

/// True if Go would parse this distinguished name in a revocation list. There Go uses its older parser `encoding/asn1`,
/// which accepts attribute values of every type, and checks those of the types that it knows.
pub(crate) fn is_valid_in_crl(mut name: Elements<'_>) -> bool {
    let mut read = || {
        while !name.is_empty() {
            let mut set = name.inside(SET)?;
            while !set.is_empty() {
                let mut attribute = set.inside(der::SEQUENCE)?;
                attribute.oid()?;
                check_value(attribute)?;
            }
        }
        Some(())
    };
    read().is_some()
}

fn check_value(mut attribute: Elements<'_>) -> Option<()> {
    let mut same = attribute;
    let Some(value) = der::read(attribute.older_any()?) else { return Some(()) };
    match value.tag {
        UTF8_STRING | NUMERIC_STRING | PRINTABLE_STRING | T61_STRING | IA5_STRING | BMP_STRING => {
            text(value.tag, value.content).map(drop)
        }
        der::INTEGER => number(same.integer()?).map(drop),
        der::BIT_STRING => same.bits().map(drop),
        OBJECT_IDENTIFIER => same.oid().map(drop),
        BOOLEAN => same.boolean().map(drop),
        _ if time::is_next(same) => time::read_in_crl(&mut same).map(drop),
        _ => Some(()),
    }
}

/// Decodes an ASN.1 string of any type that Go allows in a distinguished name. `None` for another tag or invalid
/// content.
pub(crate) fn text(tag: u8, content: &[u8]) -> Option<String> {
    let ascii = |is_allowed: fn(&u8) -> bool| {
        let is_text = content.iter().all(is_allowed);
        is_text.then(|| content.iter().map(|byte| char::from(*byte)).collect())
    };
    match tag {
        UTF8_STRING => std::str::from_utf8(content).ok().map(str::to_owned),
        PRINTABLE_STRING => ascii(|byte| byte.is_ascii_alphanumeric() || b" '()+,-./:=?*&".contains(byte)),
        NUMERIC_STRING => ascii(|byte| byte.is_ascii_digit() || *byte == b' '),
        IA5_STRING => ascii(u8::is_ascii),
        // T.61 is an old code page, which is commonly read as Latin-1.
        T61_STRING => ascii(|_| true),
        BMP_STRING => characters_of_two_octets(content),
        _ => None,
    }
}

fn characters_of_two_octets(content: &[u8]) -> Option<String> {
    let (pairs, rest) = content.as_chunks::<2>();
    let pairs = if let [before @ .., [0, 0]] = pairs { before } else { pairs };
    let character = |pair: &[u8; 2]| match u16::from_be_bytes(*pair) {
        0xfffe | 0xffff | 0xfdd0..=0xfdef => None,
        code => char::from_u32(code.into()),
    };
    rest.is_empty().then(|| pairs.iter().map(character).collect()).flatten()
}

const UTF8_STRING: u8 = 0x0c;
const NUMERIC_STRING: u8 = 0x12;
const PRINTABLE_STRING: u8 = 0x13;
pub(crate) const T61_STRING: u8 = 0x14;
const IA5_STRING: u8 = 0x16;
pub(crate) const BMP_STRING: u8 = 0x1e;

const COMMON_NAME: &[u8] = &[0x55, 4, 3];
const ORGANIZATIONAL_UNIT: &[u8] = &[0x55, 4, 11];
const ABBREVIATIONS: [(&[u8], &str); 9] = [
    (COMMON_NAME, "CN"),
    (&[0x55, 4, 5], "serialNumber"),
    (&[0x55, 4, 6], "C"),
    (&[0x55, 4, 7], "L"),
    (&[0x55, 4, 8], "ST"),
    (&[0x55, 4, 9], "street"),
    (&[0x55, 4, 10], "O"),
    (ORGANIZATIONAL_UNIT, "OU"),
    (&[0x55, 4, 17], "postalCode"),
];

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn text_of_every_kind_is_read_as_peers_read_it() {
        assert_eq!(text(T61_STRING, b"\xe9t\xe9").unwrap(), "\u{e9}t\u{e9}");
        assert_eq!(text(BMP_STRING, &[0, 0x61, 0x20, 0xac, 0, 0]).unwrap(), "a\u{20ac}");
        assert_eq!(text(PRINTABLE_STRING, b"*.a&b").unwrap(), "*.a&b");
        for (tag, content) in [
            (PRINTABLE_STRING, &b"a_b"[..]),
            (PRINTABLE_STRING, b"a@b"),
            (NUMERIC_STRING, b"1a"),
            (IA5_STRING, b"\x80"),
            (UTF8_STRING, b"\xff"),
            (BMP_STRING, b"abc"),
            (BMP_STRING, b"\xd8\x00"),
            (0x05, b""),
        ] {
            assert_eq!(text(tag, content), None, "{tag} {content:?}");
        }
    }
}
