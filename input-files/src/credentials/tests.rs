//! The forms in which people have certificates and keys.
#![allow(clippy::unwrap_used)]

use std::assert_matches;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::*;
use crate::text::tests::saved_forms;

/// A certificate and its key, in DER.
fn pair() -> (Vec<u8>, Vec<u8>) {
    let pair = rcgen::generate_simple_self_signed(["orderer".to_owned()]).unwrap();
    (pair.cert.der().to_vec(), pair.signing_key.serialize_der())
}

fn sequence(elements: &[u8]) -> Vec<u8> {
    [&[0x30, elements.len() as u8][..], elements].concat()
}

/// Forms of a PEM text that Fabric does not read.
fn pasted_forms(text: &str) -> Vec<String> {
    vec![
        text.lines().map(|line| format!("    {line}\n")).collect(),
        text.lines().map(|line| format!("\t{line}\n")).collect(),
        text.replace('\n', " "),
        text.replace('\n', ""),
        text.replace('\n', "\r"),
        format!("{{\"pem\": \"{}\"}}", text.replace('\n', "\\n")),
        STANDARD.encode(text),
    ]
}

#[test]
fn a_bundle_is_read_in_every_order_and_form() {
    let ((leaf, key), (root, _)) = (pair(), pair());
    let (first, second) = (pem::encode("CERTIFICATE", &leaf), pem::encode("CERTIFICATE", &root));
    let secret = pem::encode("EC PARAMETERS", b"\x06\x01\x2a") + &pem::encode("PRIVATE KEY", &key);
    for bundle in [
        format!("{secret}{first}{second}"),
        format!("Bag Attributes\n  name: Zürich\n{first}subject=CN = a\n{secret}\n\n{second}the end"),
        format!("{}{}{}", first.trim_end(), second.trim_end(), secret.trim_end()),
    ] {
        for form in saved_forms(&bundle).into_iter().chain(pasted_forms(&bundle).into_iter().map(String::into_bytes)) {
            let shown = String::from_utf8_lossy(&form);
            let found: Vec<_> = certificates(&form).unwrap().iter().map(|der| der.to_vec()).collect();
            assert_eq!(found, [leaf.clone(), root.clone()], "{shown}");
            assert_eq!(private_key(&form).unwrap().secret_der(), key, "{shown}");
            assert_eq!(certificates_for_fabric(&form).unwrap(), format!("{first}{second}").as_bytes(), "{shown}");
        }
    }
}

#[test]
fn der_is_read_where_pem_is_expected() {
    let (certificate, key) = pair();
    for form in [certificate.clone(), STANDARD.encode(&certificate).into_bytes(), [&key[..], &certificate].concat()] {
        assert_eq!(certificates_for_fabric(&form).unwrap(), pem::encode("CERTIFICATE", &certificate).as_bytes());
    }
    assert_matches!(private_key(&key), Ok(PrivateKeyDer::Pkcs8(_)));
}

#[test]
fn the_format_of_a_key_is_told_by_its_structure() {
    let mislabelled = |der: &[u8]| private_key(pem::encode("PRIVATE KEY", der).as_bytes());
    assert_matches!(mislabelled(&sequence(b"\x02\x01\x01\x04\x01\x07")), Ok(PrivateKeyDer::Sec1(_)));
    assert_matches!(mislabelled(&sequence(&b"\x02\x01\x01".repeat(9))), Ok(PrivateKeyDer::Pkcs1(_)));
}

#[test]
fn a_file_that_fabric_reads_stays_as_it_is() {
    let text = pem::encode("CERTIFICATE", &pair().0);
    for form in [
        text.replace('\n', "\r\n"),
        text.replace('\n', " \n"),
        text.trim_end().to_owned(),
        format!("\u{feff}Certificate:\n  Data: x\n{text}more"),
        format!("{text}-----BEGIN CERTIFICATE-----\nAQ"),
    ] {
        assert_eq!(certificates_for_fabric(form.as_bytes()).unwrap(), form.as_bytes(), "{form}");
    }
    for form in pasted_forms(&text).into_iter().chain([format!("\u{feff}{text}"), format!("{} x", text.trim_end())]) {
        assert_eq!(certificates_for_fabric(form.as_bytes()).unwrap(), text.as_bytes(), "{form}");
    }
}

#[test]
fn a_revocation_list_is_not_taken_for_a_certificate() {
    let list = sequence(&[&sequence(b"\x02\x01\x01\x30\0\x30\0\x17\0")[..], b"\x30\0\x03\x01\0"].concat());
    assert_eq!(revocation_lists_for_fabric(&list).unwrap(), pem::encode("X509 CRL", &list).as_bytes());
    assert!(certificates(&list).unwrap_err().to_string().ends_with("holds a revocation list"));
}

#[test]
fn what_cannot_be_used_is_refused_by_name() {
    let (certificate, key) = pair();
    let text = pem::encode("CERTIFICATE", &certificate);
    let legacy =
        pem::encode("EC PRIVATE KEY", b"secret").replacen('\n', "\nProc-Type: 4,ENCRYPTED\nDEK-Info: x\n\n", 1);
    let encrypted = sequence(b"\x30\0\x04\x01\x07");
    for form in [(text.clone() + &legacy).into_bytes(), pem::encode("ENCRYPTED PRIVATE KEY", b"x").into(), encrypted] {
        assert_eq!(private_key(&form).unwrap_err(), CredentialError::EncryptedKey);
    }
    for archive in [sequence(b"\x02\x01\x03\x30\0\x30\0"), b"\x30\x80\x02\x01\x03\x30\x80".to_vec()] {
        assert_eq!(private_key(&archive).unwrap_err(), CredentialError::Pkcs12);
        assert_eq!(certificates(&archive).unwrap_err(), CredentialError::Pkcs12);
    }
    let request = rcgen::CertificateParams::default()
        .serialize_request(&rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
        .unwrap();
    assert!(certificates(request.pem().unwrap().as_bytes()).unwrap_err().to_string().contains("certificate request"));
    assert!(certificates(&key).unwrap_err().to_string().ends_with("holds a private key"));
    assert!(private_key(&certificate).unwrap_err().to_string().ends_with("holds a certificate"));
    assert_eq!(certificates(b"").unwrap_err().to_string(), "no certificate in PEM or DER");
    for damaged in
        [text[..100].to_owned(), text.replacen("\nM", "\n*", 1), pem::encode("CERTIFICATE", &certificate[..90])]
    {
        let bundle = format!("first\n{damaged}\n{text}");
        assert_eq!(certificates(bundle.as_bytes()).unwrap_err(), CredentialError::Damaged { line: 2 });
    }
}

#[test]
fn a_key_that_is_no_block_is_not_published() {
    let (certificate, key) = pair();
    let (text, secret) = (pem::encode("CERTIFICATE", &certificate), pem::encode("PRIVATE KEY", &key));
    let wide = secret.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for appended in [key, wide, secret[1..].into(), b"Private-Key: (256 bit)\npriv:\n  00:9f".into()] {
        assert_eq!(certificates_for_fabric(&[text.as_bytes(), &appended].concat()).unwrap(), text.as_bytes());
    }
}

#[test]
fn fabric_finds_the_first_certificate_of_the_file() {
    let leaf = pair().0;
    let (first, second) = (pem::encode("CERTIFICATE", &leaf), pem::encode("CERTIFICATE", &pair().0));
    let trusted = pem::encode("TRUSTED CERTIFICATE", &[&leaf[..], b"\x30\0"].concat());
    for form in [format!("\u{feff}{first}{second}"), trusted + &second] {
        assert_eq!(certificates_for_fabric(form.as_bytes()).unwrap(), format!("{first}{second}").as_bytes());
    }
}
