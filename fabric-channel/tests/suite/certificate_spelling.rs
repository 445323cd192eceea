//! A certificate has one encoding. One that differs outside the signed part is refused, or is the same identity.

use std::collections::BTreeSet;

use bytes::Bytes;
use fabric_channel::{Certificate, serialise};
use fabric_proto::common::Orderers;
use prost::Message as _;

use crate::config_transactions::{is_refused_for_its_spelling, open_channel};
use crate::made_channel::{Member, Organization, channel};
use crate::random::Random;
use crate::vectors::config;

/// The parts of a certificate: what is signed, the algorithm, the signature; each with its tag.
fn parts(der: &[u8]) -> [&[u8]; 3] {
    let mut rest = &der[header(der)..];
    [(); 3].map(|()| {
        let (element, next) = rest.split_at(header(rest) + length(rest));
        rest = next;
        element
    })
}

fn header(element: &[u8]) -> usize {
    if element[1] < 0x80 { 2 } else { 2 + usize::from(element[1] & 0x7f) }
}

fn length(element: &[u8]) -> usize {
    let octets = &element[2..header(element)];
    if octets.is_empty() {
        element[1].into()
    } else {
        octets.iter().fold(0, |sum, octet| sum << 8 | usize::from(*octet))
    }
}

/// A DER element whose length has `spare` more octets than it needs.
fn element(tag: u8, content: &[u8], spare: usize) -> Vec<u8> {
    let octets = content.len().to_be_bytes().into_iter().skip_while(|octet| *octet == 0);
    let octets: Vec<u8> = vec![0; spare].into_iter().chain(octets).collect();
    let length = if content.len() < 0x80 && spare == 0 {
        vec![content.len() as u8]
    } else {
        [&[0x80 | octets.len() as u8], &octets[..]].concat()
    };
    [&[tag], &length[..], content].concat()
}

fn content(element: &[u8]) -> &[u8] {
    &element[header(element)..]
}

/// An administrator whose certificate has a low-S signature that ends in a zero bit, and the certificate.
fn administrator(organization: &Organization, config: &fabric_channel::ChannelConfig) -> (Member, Vec<u8>) {
    let members = (2..).map(|serial| organization.member("admin", serial));
    let mut fitting = members.filter_map(|member| {
        let der = Certificate::from_pem(&member.pem).unwrap().der().to_vec();
        let is_kept = config.msps().deserialise(&member.creator).unwrap().certificate().der()[..] == der[..];
        (is_kept && der.last().unwrap() & 1 == 0).then_some((member, der))
    });
    fitting.next().unwrap()
}

fn pem(der: &[u8]) -> Vec<u8> {
    use base64::Engine as _;
    let text = base64::engine::general_purpose::STANDARD.encode(der);
    format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n").into_bytes()
}

#[test]
fn a_certificate_that_is_spelled_otherwise_is_no_other_administrator() {
    let orderer = Organization::new("OrdererMSP");
    let consenters: Vec<_> = (2..6).map(|serial| orderer.member("orderer", serial)).collect();
    let organization = Organization::new("Org1MSP");
    let config = channel(&orderer, &consenters, vec![organization.material()]);
    let (member, der) = administrator(&organization, &config);
    let [signed, algorithm, signature] = parts(&der);
    let whole = |algorithm: &[u8], signature: &[u8]| element(0x30, &[signed, algorithm, signature].concat(), 0);
    let bits = |unused: u8, more: &[u8]| element(3, &[&[unused], &content(signature)[1..], more].concat(), 0);
    let named = |more: &[u8]| element(0x30, &[content(algorithm), more].concat(), 0);
    let spellings = [
        element(0x30, content(&der), 1),
        whole(&element(0x30, content(algorithm), 1), signature),
        whole(&element(0x30, content(algorithm), 3), signature),
        whole(algorithm, &element(3, content(signature), 1)),
        whole(algorithm, &bits(1, &[])),
        whole(algorithm, &bits(8, &[0])),
        whole(algorithm, &bits(0, &[0])),
        whole(&named(&[5, 0]), signature),
        whole(&named(&[5, 0, 5, 0]), signature),
        whole(&named(&[0]), signature),
        whole(algorithm, &element(0x23, signature, 0)),
        whole(algorithm, &[&[0x43], &signature[1..]].concat()),
        [&[0x70], &der[1..]].concat(),
        [&[0x30, 0x80], content(&der), &[0, 0]].concat(),
    ];
    let own = config.msps().deserialise(&member.creator).unwrap();
    for (number, spelling) in spellings.iter().enumerate() {
        match config.msps().deserialise(&serialise("Org1MSP", &pem(spelling))) {
            Ok(identity) if identity != own => panic!("spelling {number} is {identity:?}"),
            _ => {}
        }
    }
}

#[test]
fn the_spellings_that_peers_take_for_somebody_else_are_refused_until_an_update_is_ordered() {
    let (real, open, der) = (config("bft/genesis"), open_channel(), real_certificate());
    let own = real.msps().deserialise(&creator(&der)).unwrap();
    assert!(!is_refused_for_its_spelling(&open, creator(&der)));
    let [signed, algorithm, signature] = parts(&der);
    let moved = |bits| element(3, &shifted(content(signature), bits), 0);
    for end in [moved(1), moved(2), [signature, &[5, 0]].concat(), [signature, signature].concat()] {
        let creator = creator(&element(0x30, &[signed, algorithm, &end].concat(), 0));
        let other = real.msps().deserialise(&creator).unwrap();
        assert!(other.validity().is_ok() && other != own, "as for peers");
        assert!(is_refused_for_its_spelling(&open, creator));
    }
}

#[test]
fn changed_certificates_never_panic_and_sign_no_update_as_somebody_new() {
    let (real, open, der) = (config("bft/genesis"), open_channel(), real_certificate());
    let own = real.msps().deserialise(&creator(&der)).unwrap();
    let (mut random, mut others) = (Random(25), BTreeSet::new());
    for _ in 0..5_000 {
        let creator = creator(&changed(&der, &mut random));
        let Ok(identity) = real.msps().deserialise(&creator) else { continue };
        if identity.validity().is_ok() && identity != own && others.insert(identity.key().clone()) {
            assert!(is_refused_for_its_spelling(&open, creator.clone()), "{creator:?}");
        }
    }
    assert!(others.len() > 2, "the generator finds the spellings that are known");
}

/// The element with one random change inside. The enclosing lengths stay right, so that a parser reaches the change.
fn changed(whole: &[u8], random: &mut Random) -> Vec<u8> {
    let (tag, mut inner) = (whole[0], content(whole).to_vec());
    if tag & 0x20 != 0 && !inner.is_empty() && random.below(5) > 0 {
        let (mut children, mut rest) = (Vec::new(), content(whole));
        while !rest.is_empty() {
            children.push(rest.split_off(..header(rest) + length(rest)).unwrap().to_vec());
        }
        let at = random.below(children.len());
        children[at] = changed(&children[at], random);
        return element(tag, &children.concat(), 0);
    }
    match random.below(8) {
        0 => return element(tag, &inner, 1 + random.below(3)),
        1 => return element(tag ^ 1 << random.below(8), &inner, 0),
        2 => return whole.repeat(random.below(3)),
        3 => inner.extend([random.octet() & 0x85, 0]),
        4 => inner = shifted(&inner, random.octet() % 8),
        5 => inner.insert(0, 0),
        _ => random.mutate(&mut inner),
    }
    element(tag, &inner, 0)
}

/// The content of a bit string, moved to the left by bits that it declares unused.
fn shifted(content: &[u8], bits: u8) -> Vec<u8> {
    let padded = [content, &[0]].concat();
    let moved = padded.windows(2).skip(1).map(|pair| (u16::from_be_bytes([pair[0], pair[1]]) >> (8 - bits)) as u8);
    [bits].into_iter().chain(moved).collect()
}

/// The certificate of an orderer of the real channel. It is the same in every run, as a seeded test needs.
fn real_certificate() -> Vec<u8> {
    let real = config("bft/genesis");
    let orderers =
        Orderers::decode(real.bundle().tree().group("Orderer").unwrap().values["Orderers"].value.clone()).unwrap();
    real.msps().identity("OrdererMSP", &orderers.consenter_mapping[0].identity).unwrap().certificate().der().to_vec()
}

fn creator(der: &[u8]) -> Bytes {
    serialise("OrdererMSP", &pem(der))
}
