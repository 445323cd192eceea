//! The forms in which people have certificates and keys.
#![allow(clippy::unwrap_used)]

use std::assert_matches;

use super::*;
use crate::files::text::tests::encodings;

/// A certificate and its key, in DER.
fn pair() -> (Vec<u8>, Vec<u8>) {
    let pair = rcgen::generate_simple_self_signed(["orderer".to_owned()]).unwrap();
    (pair.cert.der().to_vec(), pair.signing_key.serialize_der())
}

fn sequence(elements: &[u8]) -> Vec<u8> {
    [&[0x30, elements.len() as u8][..], elements].concat()
}

fn block(label: &str, der: &[u8]) -> String {
    pem::encode(&pem::Pem::new(label, der)).replace('\r', "")
}

#[test]
fn a_bundle_is_read_in_every_order_and_form() {
    let ((leaf, key), (root, _)) = (pair(), pair());
    let (first, second) = (block("CERTIFICATE", &leaf), block("CERTIFICATE", &root));
    let secret = block("EC PARAMETERS", b"\x06\x01\x2a") + &block("PRIVATE KEY", &key);
    for bundle in [
        format!("{secret}{first}{second}"),
        format!("Bag Attributes\n  name: Zürich\n{first}subject=CN = a\n{secret}\n\n{second}the end"),
        format!("{first}{second}{secret}").replace('\n', "\r\n"),
    ] {
        for form in encodings(&bundle) {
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
    for form in [certificate.clone(), [&key[..], &certificate].concat()] {
        assert_eq!(certificates_for_fabric(&form).unwrap(), block("CERTIFICATE", &certificate).as_bytes());
    }
    assert_matches!(private_key(&key), Ok(PrivateKeyDer::Pkcs8(_)));
}

#[test]
fn the_format_of_a_key_is_told_by_its_structure() {
    let mislabelled = |der: &[u8]| private_key(block("PRIVATE KEY", der).as_bytes());
    assert_matches!(mislabelled(&sequence(b"\x02\x01\x01\x04\x01\x07")), Ok(PrivateKeyDer::Sec1(_)));
    assert_matches!(mislabelled(&sequence(&b"\x02\x01\x00".repeat(9))), Ok(PrivateKeyDer::Pkcs1(_)));
}

#[test]
fn a_file_that_fabric_reads_stays_as_it_is() {
    let text = block("CERTIFICATE", &pair().0);
    for form in [
        text.replace('\n', "\r\n"),
        text.replace('\n', " \n"),
        text.trim_end().to_owned(),
        format!("\u{feff}Certificate:\n  Data: x\n{text}more"),
    ] {
        assert_eq!(certificates_for_fabric(form.as_bytes()).unwrap(), form.as_bytes(), "{form}");
    }
    for form in [format!("\u{feff}{text}"), text.replace('\n', "\r"), block("EC PARAMETERS", b"x") + &text] {
        assert_eq!(certificates_for_fabric(form.as_bytes()).unwrap(), text.as_bytes(), "{form}");
    }
}

#[test]
fn a_revocation_list_is_not_taken_for_a_certificate() {
    let list = block("X509 CRL", b"list");
    assert_eq!(revocation_lists_for_fabric(list.as_bytes()).unwrap(), list.as_bytes());
    assert!(certificates(list.as_bytes()).unwrap_err().to_string().ends_with("holds a block X509 CRL"));
    assert!(revocation_lists_for_fabric(&pair().0).is_err());
}

#[test]
fn what_cannot_be_used_is_refused_with_its_cause() {
    let (certificate, key) = pair();
    let text = block("CERTIFICATE", &certificate);
    let legacy = block("EC PRIVATE KEY", b"secret").replacen('\n', "\nProc-Type: 4,ENCRYPTED\nDEK-Info: x\n\n", 1);
    for form in [text.clone() + &legacy, block("ENCRYPTED PRIVATE KEY", b"x")] {
        assert_eq!(private_key(form.as_bytes()).unwrap_err(), CredentialError::EncryptedKey);
    }
    for (bytes, cause) in [
        (&sequence(b"\x02\x01\x03\x30\0\x30\0")[..], "such as PKCS#12"),
        (b"\x30\x80\x02\x01\x03\x30\x80", "such as PKCS#12"),
        (block("CERTIFICATE REQUEST", b"x").as_bytes(), "holds a block CERTIFICATE REQUEST"),
        (block("PRIVATE KEY", &key).as_bytes(), "holds a block PRIVATE KEY"),
        (b"LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0t", "holds Base64"),
    ] {
        assert!(certificates(bytes).unwrap_err().to_string().contains(cause), "{cause}");
    }
    assert_matches!(private_key(&certificate), Err(CredentialError::Missing { .. }));
    assert_eq!(certificates(b"").unwrap_err().to_string(), "no certificate in PEM or DER");
}

#[test]
fn no_block_is_passed_over_in_silence() {
    let text = block("CERTIFICATE", &pair().0);
    for other in [
        text[..100].to_owned(),
        text.lines().take(3).map(|line| format!("{line}\n")).collect(),
        text.replacen("\nM", "\n*", 1),
        text.lines().map(|line| format!("    {line}\n")).collect(),
        text.replace('\n', " "),
        format!("\u{feff}{text}"),
    ] {
        for bundle in [format!("first\n{other}\n{text}"), format!("{text}{other}")] {
            assert_eq!(certificates(bundle.as_bytes()), Err(CredentialError::Damaged), "{bundle}");
        }
    }
}

#[test]
fn a_key_is_recognised_in_every_kind_of_file() {
    let (certificate, key) = pair();
    let keystores = [b"\x30\x82\x01\0\x02\x01\x03".to_vec(), b"\xfe\xed\xfe\xed".to_vec()];
    let files = encodings(&block("ENCRYPTED PRIVATE KEY", b"x")).into_iter().chain(keystores).chain([key]);
    files.for_each(|bytes| assert!(holds_private_key(&bytes), "{bytes:x?}"));
    assert!(!holds_private_key(&certificate) && !holds_private_key(b"0 blocks"));
}

#[test]
fn a_key_that_is_no_block_is_not_published() {
    let (certificate, key) = pair();
    let (text, secret) = (block("CERTIFICATE", &certificate), block("PRIVATE KEY", &key));
    let wide = secret.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for appended in [key, wide, secret[1..].into(), b"Private-Key: (256 bit)\npriv:\n  00:9f".into()] {
        assert_eq!(certificates_for_fabric(&[text.as_bytes(), &appended].concat()).unwrap(), text.as_bytes());
    }
}

#[test]
fn fabric_finds_the_first_certificate_of_the_file() {
    let leaf = pair().0;
    let (first, second) = (block("CERTIFICATE", &leaf), block("CERTIFICATE", &pair().0));
    let marked = format!("\u{feff}{first}{second}");
    assert_eq!(certificates_for_fabric(marked.as_bytes()).unwrap(), format!("{first}{second}").as_bytes());
}
