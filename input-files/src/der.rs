//! Tells what a DER value is from the tags of its elements, without validating it.

use x509_parser::asn1_rs::{Any, FromDer as _};

/// What people have in files of certificates and keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Certificate,
    RevocationList,
    Request,
    Pkcs8Key,
    Sec1Key,
    Pkcs1Key,
    EncryptedKey,
    OpenSshKey,
    PublicKey,
    Pkcs7,
    Pkcs12,
    JavaKeystore,
}

/// The kind of the value at the start of `bytes`, and that value without what follows it.
pub(crate) fn classify(bytes: &[u8]) -> Option<(Kind, &[u8])> {
    match bytes {
        // Windows and Java write PKCS#12 in BER, with an indefinite length.
        [SEQUENCE, 0x80, INTEGER, 1, 3, ..] => return Some((Kind::Pkcs12, bytes)),
        [0xfe, 0xed, 0xfe, 0xed, ..] => return Some((Kind::JavaKeystore, bytes)),
        [SEQUENCE, ..] => {}
        _ => return None,
    }
    let (rest, value) = Any::from_der(bytes).ok()?;
    let kind = match tags(value.data)?[..] {
        [SEQUENCE, SEQUENCE, BIT_STRING] => signed_kind(value.data)?,
        [INTEGER, SEQUENCE, OCTET_STRING, ..] => Kind::Pkcs8Key,
        [INTEGER, OCTET_STRING, ..] => Kind::Sec1Key,
        [INTEGER, INTEGER, INTEGER, INTEGER, INTEGER, INTEGER, INTEGER, ..] => Kind::Pkcs1Key,
        [INTEGER, SEQUENCE] | [INTEGER, SEQUENCE, SEQUENCE] => Kind::Pkcs12,
        [SEQUENCE, OCTET_STRING] => Kind::EncryptedKey,
        [SEQUENCE, BIT_STRING] => Kind::PublicKey,
        [OBJECT_IDENTIFIER, CONTEXT_0] => Kind::Pkcs7,
        _ => return None,
    };
    Some((kind, &bytes[..bytes.len() - rest.len()]))
}

/// Certificates, revocation lists and requests differ only in the part that is signed.
fn signed_kind(elements: &[u8]) -> Option<Kind> {
    let (_, signed) = Any::from_der(elements).ok()?;
    let tags = tags(signed.data)?;
    Some(match tags[..] {
        _ if tags.contains(&UTC_TIME) || tags.contains(&GENERALIZED_TIME) => Kind::RevocationList,
        [INTEGER, SEQUENCE, SEQUENCE] | [INTEGER, SEQUENCE, SEQUENCE, CONTEXT_0] => Kind::Request,
        _ => Kind::Certificate,
    })
}

fn tags(mut elements: &[u8]) -> Option<Vec<u8>> {
    let mut tags = Vec::new();
    while let Some(tag) = elements.first() {
        tags.push(*tag);
        elements = Any::from_der(elements).ok()?.0;
    }
    Some(tags)
}

const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const OBJECT_IDENTIFIER: u8 = 0x06;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const SEQUENCE: u8 = 0x30;
const CONTEXT_0: u8 = 0xa0;
