//! A certificate has one spelling: whoever writes otherwise what its signature does not cover is refused, or is nobody new.

use fabric_channel::{Certificate, SignedData, serialise};

use crate::made_channel::{Member, Organization, channel};
use crate::random::Random;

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

/// An element whose length has so many octets more than it needs.
fn element(tag: u8, content: &[u8], spare: usize) -> Vec<u8> {
    let octets = content.len().to_be_bytes().into_iter().skip_while(|octet| *octet == 0);
    let octets: Vec<u8> = vec![0; spare].into_iter().chain(octets).collect();
    let length =
        if content.len() < 0x80 && spare == 0 { octets } else { [&[0x80 | octets.len() as u8], &octets[..]].concat() };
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

/// Whatever the change: an identity that has the same key and is valid is the same one, or has something behind its signature,
/// which no update may have.
#[test]
fn changed_certificates_never_panic_and_are_nobody_new() {
    let orderer = Organization::new("OrdererMSP");
    let consenters: Vec<_> = (2..6).map(|serial| orderer.member("orderer", serial)).collect();
    let organization = Organization::new("Org1MSP");
    let config = channel(&orderer, &consenters, vec![organization.material()]);
    let (member, der) = administrator(&organization, &config);
    let own = config.msps().deserialise(&member.creator).unwrap();
    let signature = member.sign(b"an update");
    let mut random = Random(25);
    for _ in 0..20_000 {
        let mut changed = der.clone();
        random.mutate(&mut changed);
        let creator = serialise("Org1MSP", &pem(&changed));
        let Ok(identity) = config.msps().deserialise(&creator) else { continue };
        let counts = config.msps().distinct_signers(&[
            SignedData { data: b"an update", identity: &member.creator, signature: &signature },
            SignedData { data: b"an update", identity: &creator, signature: &signature },
        ]);
        let has_more = changed.len() > der.len() && parts(&changed) == parts(&der);
        assert!(counts.len() == 1 || identity == own || has_more, "{changed:02x?}");
    }
}
