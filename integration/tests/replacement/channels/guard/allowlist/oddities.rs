//! Ways in which a certificate can differ from a plain one.

use std::sync::{Arc, LazyLock};

use fabric_proto::der::{self, BIT_STRING, INTEGER, OBJECT_IDENTIFIER, OCTET_STRING, SEQUENCE, SET};
use rcgen::KeyPair;

use super::certificates::{
    ALTERNATIVE_NAMES, Draft, KEY_USAGE, NAME_CONSTRAINTS, UTC_TIME, UTF8_STRING, address, attribute, dns, mail,
    sequence, uri,
};

pub type Oddity = (&'static str, fn(&mut Draft));

/// What real authorities issue.
pub const USUAL: &[Oddity] = &[
    ("nothing", |_| {}),
    ("host names", |it| it.name_also(&[dns("peer_0.example.com"), dns("localhost"), dns("*.example.com")])),
    ("addresses", |it| it.name_also(&[address("198.51.100.7"), address("2001:db8::1")])),
    ("an e-mail address", |it| it.name_also(&[mail("first.last+tag@example.com")])),
    ("URIs", |it| it.name_also(&[uri("spiffe://example.com/ns/a"), uri("https://example.com:8443"), uri("urn:a:b")])),
    ("a directory name", |it| it.name_also(&[der::write(0xa4, &sequence(&[attribute(10, UTF8_STRING, b"O")]))])),
    ("constraints", |it| {
        it.constrain(&[dns(".example.com"), uri("example.com")], &[address("203.0.113.0/24"), mail("a@example.com")]);
    }),
    ("the attributes of Fabric CA", |it| it.extensions.push((vec![0x2a, 3, 4, 5, 6, 7, 8, 1], false, b"{}".into()))),
    ("a certificate policy", |it| it.extend(32, false, sequence(&[sequence(&[oid(&[0x55, 0x1d, 32, 0])])]))),
    ("a T61String of ASCII", |it| it.subject.push(attribute(10, 0x14, b"a_b"))),
    ("UTF-8", |it| it.subject.push(attribute(7, UTF8_STRING, "Zürich".as_bytes()))),
    ("a serial number of 20 octets", |it| it.serial = der::write_unsigned(&[0xff; 20])),
    ("a GeneralizedTime", |it| it.not_before = der::write(0x18, b"20200101000000Z")),
    ("text around the PEM block", |it| it.text = |text| format!("subject: a\n{text}more\n")),
    ("the line ends of Windows", |it| it.text = |text| text.replace('\n', "\r\n")),
];

/// What some release of Fabric or Go reads differently, or could.
pub const UNUSUAL: &[Oddity] = &[
    ("a mapped address", |it| it.name_also(&[address("::ffff:198.51.100.7")])),
    ("a mapped network", |it| it.constrain(&[], &[address("::ffff:203.0.113.0/120")])),
    ("a constraint with two @", |it| it.constrain(&[], &[mail("a@b@example.com")])),
    ("a name with two @", |it| it.name_also(&[mail("a@b@example.com")])),
    ("a network with host bits", |it| it.constrain(&[], &[address("192.0.2.0/24"), address("198.51.100.200/24")])),
    ("a quoted mailbox", |it| it.constrain(&[], &[mail("\"a b\"@example.com")])),
    ("a constraint on directory names", |it| it.constrain(&[], &[der::write(0xa4, &sequence(&[]))])),
    ("a constraint with a minimum", |it| {
        let subtree = sequence(&[dns("example.org"), der::write(0x80, &[1])]);
        it.extend(NAME_CONSTRAINTS, false, sequence(&[der::write(0xa1, &subtree)]));
    }),
    ("a final dot", |it| it.name_also(&[dns("example.com.")])),
    ("an empty host name", |it| it.name_also(&[dns("")])),
    ("a long label", |it| it.name_also(&[dns(&"a".repeat(64))])),
    ("a URI with two ports", |it| it.name_also(&[uri("https://example.com:1:2/")])),
    ("a URI with a user", |it| it.name_also(&[uri("https://a@example.com/")])),
    ("a constructed host name", |it| it.name_also(&[der::write(0xa2, &dns("example.com"))])),
    ("bytes after the names", |it| it.extend(ALTERNATIVE_NAMES, false, [sequence(&[dns("a")]), vec![5, 0]].concat())),
    ("an empty key usage", |it| it.extend(KEY_USAGE, true, der::write(BIT_STRING, &[0]))),
    ("no extended key usages", |it| it.extend(37, false, sequence(&[]))),
    ("a policy constraint", |it| it.extend(36, false, sequence(&[der::write(0x81, &[0])]))),
    ("an issuer's name that is not DER", |it| it.extend(18, false, vec![SEQUENCE, 9])),
    ("an unknown critical extension", |it| it.extensions.push((vec![0x2a, 3], true, vec![5, 0]))),
    ("an empty key identifier", |it| it.extend(14, false, der::write(OCTET_STRING, &[]))),
    ("a T61String beyond ASCII", |it| it.subject.push(attribute(10, 0x14, b"\xe9"))),
    ("a bit string in the name", |it| it.subject.push(attribute(45, BIT_STRING, &[0, 1, 2]))),
    ("an empty part of the name", |it| it.subject.push(der::write(SET, &[]))),
    ("a negative serial number", |it| it.serial = der::write(INTEGER, &[0x80])),
    ("a serial number of 21 octets", |it| it.serial = der::write_unsigned(&[1; 21])),
    ("a time without seconds", |it| it.not_before = der::write(UTC_TIME, b"2001010000Z")),
    ("a time with an offset", |it| it.not_before = der::write(UTC_TIME, b"200101020000+0100")),
    ("a unique identifier", |it| it.unique_ids = der::write(0x82, &[0, 1])),
    ("a field after the key", |it| {
        it.key_info = sequence(&[der::read(&it.key_info).unwrap().content.to_vec(), vec![5, 0]]);
    }),
    ("a key of ML-DSA", Draft::set_ml_dsa_key),
    ("a field after the signature", |it| it.after_signature = vec![5, 0]),
    ("PEM headers", |it| it.text = |text| text.replacen("-----\n", "-----\nA: b\n\n", 1)),
    ("a broken PEM block in front", |it| it.text = |text| format!("-----BEGIN CERTIFICATE-----\nAA\n{text}")),
];

/// Other keys than P-256. Fabric 2 reads Ed25519 only in TLS certificates.
pub const KEYS: &[Oddity] = &[
    ("a key of P-384", |it| it.set_key(Arc::new(KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap()))),
    ("a key of RSA", |it| it.set_key(Arc::clone(&RSA))),
    ("a key of Ed25519", |it| it.set_key(Arc::new(KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap()))),
];

pub fn oddity(name: &str) -> fn(&mut Draft) {
    [USUAL, UNUSUAL, KEYS].concat().into_iter().find(|(known, _)| *known == name).unwrap().1
}

fn oid(content: &[u8]) -> Vec<u8> {
    der::write(OBJECT_IDENTIFIER, content)
}

/// One key for all, because a new one takes long.
static RSA: LazyLock<Arc<KeyPair>> =
    LazyLock::new(|| Arc::new(KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap()));
