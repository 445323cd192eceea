//! Certificates of one authority in which a list is long.

use std::sync::LazyLock;

use fabric_channel::{Certificate, MspVersion, Msps, serialise};
use fabric_proto::der::{self, BOOLEAN, OBJECT_IDENTIFIER, OCTET_STRING, SEQUENCE, SET};
use fabric_proto::msp::{MspConfig, SerializedIdentity};
use prost::Message as _;

use crate::target::Seed;
use crate::targets::update::ADMINISTRATORS;
use crate::wire::field;

/// The MSP of [`authority`].
pub static MSPS: LazyLock<Msps> = LazyLock::new(|| {
    let config = [field(1, MSP_ID.as_bytes()), field(2, &authority(0))].concat();
    let mut msps = Msps::new(MspVersion::V1_3);
    msps.add(&MspConfig { r#type: 0, config: config.into() }).expect("an MSP");
    msps
});

/// Serialised identities that the authority has issued.
pub fn creators() -> Vec<Seed> {
    let filled = |part: Vec<u8>| part.repeat(LIST_BYTES / part.len());
    let numbered = |part: fn(&[u8]) -> Vec<u8>| -> Vec<u8> {
        let oids = (0..LIST_BYTES / 7).map(|at| [at >> 14, at >> 7, at].map(|digit| digit as u8 & 0x7f));
        oids.flat_map(|oid| part(&oid)).collect()
    };
    let listed = |kind: u8, list: Vec<u8>| member(&name(b"a"), &extension(kind, &sequence(&[&list])));
    let subject = |attributes: Vec<u8>| member(&sequence(&[&der::write(SET, &attributes)]), b"");
    let cases = [
        ("attributes", subject(filled(attribute(&[1], b"")))),
        ("units", subject(filled(attribute(&[0x55, 4, 11], b"")))),
        ("long-identifier", subject(attribute(&filled(vec![127]), b""))),
        ("dns-names", listed(17, filled(vec![0x82, 0]))),
        ("uris", listed(17, filled(vec![0x86, 0]))),
        ("name-constraints", listed(30, der::write(0xa0, &filled(sequence(&[&[0x82, 0]]))))),
        ("policies", listed(32, numbered(|policy| sequence(&[&oid(policy)])))),
        ("policy-mappings", listed(33, filled(sequence(&[&oid(b""), &oid(b"")])))),
        ("usages", listed(37, filled(oid(&[1])))),
    ];
    let cases = cases.into_iter().map(|(name, pem)| Seed::case(name, serialise(MSP_ID, &pem)));
    std::iter::once(Seed::new("plain", serialise(MSP_ID, &plain_member()))).chain(cases).collect()
}

/// The root certificate, with so many bytes in an extension that nobody reads.
pub fn authority(padding: usize) -> Vec<u8> {
    authority_with(extension(99, &der::write(OCTET_STRING, &vec![0; padding])))
}

/// The root certificate, with so many empty DNS names.
pub fn authority_with_names(count: usize) -> Vec<u8> {
    authority_with(extension(17, &sequence(&[&[0x82, 0].repeat(count)])))
}

fn authority_with(last_extension: Vec<u8>) -> Vec<u8> {
    let is_authority = extension(19, &sequence(&[&der::write(BOOLEAN, &[0xff])]));
    let key_id = extension(14, &der::write(OCTET_STRING, b"id"));
    member(&name(AUTHORITY), &[is_authority, key_id, last_extension].concat())
}

/// An ordinary certificate of the authority.
pub fn plain_member() -> Vec<u8> {
    member(&name(b"a"), b"")
}

/// A certificate of the authority, in PEM. All have the same key.
fn member(subject: &[u8], extensions: &[u8]) -> Vec<u8> {
    let signer = &ADMINISTRATORS[0];
    let identity = SerializedIdentity::decode(signer.creator.clone()).expect("a real identity");
    let key = Certificate::from_pem(&identity.id_bytes).expect("a real certificate");
    let algorithm = sequence(&[&oid(&[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2])]);
    let to_be_signed = sequence(&[
        &der::write(0xa0, &der::write_unsigned(&[2])),
        &der::write_unsigned(&[1]),
        &algorithm,
        &name(AUTHORITY),
        &sequence(&[&der::write(UTC_TIME, b"200101000000Z"), &der::write(UTC_TIME, b"400101000000Z")]),
        subject,
        key.spki_der(),
        &der::write(0xa3, &sequence(&[extensions])),
    ]);
    let signature = der::write(der::BIT_STRING, &[&[0], &signer.over(&to_be_signed)[..]].concat());
    let certificate = Certificate::from_der(&sequence(&[&to_be_signed, &algorithm, &signature]));
    certificate.expect("a certificate that parses").to_pem().into_bytes()
}

fn name(common_name: &[u8]) -> Vec<u8> {
    sequence(&[&der::write(SET, &attribute(&[0x55, 4, 3], common_name))])
}

fn attribute(kind: &[u8], text: &[u8]) -> Vec<u8> {
    sequence(&[&oid(kind), &der::write(UTF8_STRING, text)])
}

fn extension(kind: u8, value: &[u8]) -> Vec<u8> {
    sequence(&[&oid(&[0x55, 0x1d, kind]), &der::write(OCTET_STRING, value)])
}

fn oid(content: &[u8]) -> Vec<u8> {
    der::write(OBJECT_IDENTIFIER, content)
}

fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    der::write(SEQUENCE, &parts.concat())
}

const MSP_ID: &str = "Lists";
const AUTHORITY: &[u8] = b"authority";
const UTF8_STRING: u8 = 0x0c;
const UTC_TIME: u8 = 0x17;
/// Just above a power of two of entries of two bytes, where a growing vector wastes most.
const LIST_BYTES: usize = (2 << 20) + 64;
