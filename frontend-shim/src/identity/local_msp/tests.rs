//! The local MSP folder in the forms that operators have.
#![allow(clippy::unwrap_used)]

use std::path::{Path, PathBuf};
use std::{assert_matches, fs};

use fabric_proto::msp::SerializedIdentity;
use p256::pkcs8::DecodePrivateKey as _;

use super::*;

fn sample() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../orderer-node/tests/data/msp")
}

/// Copies the sample MSP folder, so that a test can damage it.
fn copy() -> tempfile::TempDir {
    let copy = tempfile::tempdir().unwrap();
    for folder in ["signcerts", "keystore", "cacerts"] {
        fs::create_dir(copy.path().join(folder)).unwrap();
        for file in fs::read_dir(sample().join(folder)).unwrap() {
            let file = file.unwrap();
            fs::copy(file.path(), copy.path().join(folder).join(file.file_name())).unwrap();
        }
    }
    copy
}

fn refusal(dir: &Path) -> String {
    LocalMsp::load(dir, "OrdererMSP").unwrap_err().to_string()
}

#[test]
fn what_cryptogen_made_loads_and_signs() {
    let msp = LocalMsp::load(&sample(), "OrdererMSP").unwrap();
    let identity = msp.identity();
    let serialised = SerializedIdentity::decode(identity.serialised().clone()).unwrap();
    let pem = fs::read(sample().join("signcerts/o1.orderer.example.com-cert.pem")).unwrap();
    assert_eq!((serialised.mspid.as_str(), &serialised.id_bytes[..]), ("OrdererMSP", &pem[..]));
    let signature = identity.sign(b"header");
    identity.certificate().public_key().verify(b"header", &signature).unwrap();
    assert!(identity.certificate().public_key().verify(b"another", &signature).is_err());
}

#[test]
fn the_key_is_found_among_others_whatever_its_name() {
    let copy = copy();
    let keystore = copy.path().join("keystore");
    fs::rename(keystore.join("priv_sk"), keystore.join("zz.txt")).unwrap();
    fs::write(
        keystore.join("aa"),
        rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_pem(),
    )
    .unwrap();
    fs::write(keystore.join("bb"), "not a key").unwrap();
    fs::create_dir(keystore.join("cc")).unwrap();
    fs::write(keystore.join("dd"), no_key()).unwrap();
    LocalMsp::load(copy.path(), "OrdererMSP").unwrap();
}

/// A PEM block that is labelled as a private key but holds none.
fn no_key() -> String {
    let certificate = fs::read_to_string(sample().join("cacerts/ca.orderer.example.com-cert.pem")).unwrap();
    certificate.replace("CERTIFICATE", "PRIVATE KEY")
}

#[test]
fn a_key_of_another_certificate_is_a_mismatch() {
    let copy = copy();
    fs::write(
        copy.path().join("keystore/priv_sk"),
        rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_pem(),
    )
    .unwrap();
    let error = refusal(copy.path());
    assert!(error.starts_with("certificate and key do not match: none of the 1 private keys in "), "{error}");
}

#[test]
fn what_is_missing_is_named() {
    for (file, expected) in [
        ("keystore/priv_sk", "keystore: no private key in PEM or DER in this folder"),
        ("signcerts/o1.orderer.example.com-cert.pem", "signcerts: no certificate in PEM or DER in this folder"),
        ("cacerts/ca.orderer.example.com-cert.pem", "cacerts: no certificate in PEM or DER in this folder"),
    ] {
        let copy = copy();
        fs::remove_file(copy.path().join(file)).unwrap();
        let error = refusal(copy.path());
        assert!(error.contains(expected), "{error}");
        fs::remove_dir(copy.path().join(file).parent().unwrap()).unwrap();
        let error = refusal(copy.path());
        assert!(error.contains("cannot read ") && error.contains(file.split('/').next().unwrap()), "{error}");
    }
}

#[test]
fn a_certificate_of_a_foreign_authority_is_refused() {
    let copy = copy();
    let mut params = rcgen::CertificateParams::default();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let foreign = params.self_signed(&rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()).unwrap();
    fs::write(copy.path().join("cacerts/ca.orderer.example.com-cert.pem"), foreign.pem()).unwrap();
    let error = refusal(copy.path());
    assert!(error.contains("o1.orderer.example.com-cert.pem"), "{error}");
}

#[test]
fn the_keystore_may_be_elsewhere() {
    let copy = copy();
    let elsewhere = tempfile::tempdir().unwrap();
    fs::rename(copy.path().join("keystore/priv_sk"), elsewhere.path().join("key.pem")).unwrap();
    assert!(LocalMsp::load(copy.path(), "OrdererMSP").is_err());
    LocalMsp::load_with_keystore(copy.path(), elsewhere.path(), "OrdererMSP").unwrap();
}

#[test]
fn keys_are_read_in_pkcs_8_and_in_sec_1_with_and_without_parameters() {
    let copy = copy();
    let file = copy.path().join("keystore/priv_sk");
    let pkcs8 = fs::read_to_string(&file).unwrap();
    let key = p256::SecretKey::from_pkcs8_pem(&pkcs8).unwrap();
    let sec1 = key.to_sec1_pem(p256::pkcs8::LineEnding::LF).unwrap();
    let parameters = "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n";
    for text in [pkcs8, sec1.to_string(), format!("{parameters}{}", *sec1)] {
        fs::write(&file, text).unwrap();
        LocalMsp::load(copy.path(), "OrdererMSP").unwrap();
    }
}

#[test]
fn folders_as_kubernetes_mounts_them_and_the_roles_of_config_yaml_are_tolerated() {
    let copy = copy();
    let signcerts = copy.path().join("signcerts");
    let version = signcerts.join("..2026_01_01_00_00_00");
    fs::create_dir(&version).unwrap();
    fs::rename(signcerts.join("o1.orderer.example.com-cert.pem"), version.join("cert.pem")).unwrap();
    std::os::unix::fs::symlink("..2026_01_01_00_00_00", signcerts.join("..data")).unwrap();
    std::os::unix::fs::symlink("..data/cert.pem", signcerts.join("cert.pem")).unwrap();
    fs::write(signcerts.join("a-note.txt"), "the certificate is beside this note").unwrap();
    fs::write(copy.path().join("config.yaml"), "NodeOUs:\n  Enable: true\n").unwrap();
    fs::create_dir(copy.path().join("admincerts")).unwrap();
    fs::create_dir(copy.path().join("crls")).unwrap();
    LocalMsp::load(copy.path(), "OrdererMSP").unwrap();
}

#[test]
fn an_unreadable_file_is_refused_only_if_it_may_be_needed() {
    let copy = copy();
    // Dangling links make files that not even root can read.
    let dangle = |name: &str| std::os::unix::fs::symlink("nowhere", copy.path().join(name)).unwrap();
    for name in ["keystore/priv_sk.bak", "signcerts/.#cert.pem", "cacerts/..data_tmp"] {
        dangle(name);
    }
    LocalMsp::load(copy.path(), "OrdererMSP").unwrap();
    fs::remove_file(copy.path().join("keystore/priv_sk")).unwrap();
    assert!(refusal(copy.path()).contains("priv_sk.bak"));
    fs::create_dir(copy.path().join("crls")).unwrap();
    dangle("crls/list.pem");
    assert!(refusal(copy.path()).contains("list.pem"));
}

#[test]
fn a_revocation_list_without_an_authority_key_identifier_is_ignored() {
    let copy = copy();
    fs::create_dir(copy.path().join("crls")).unwrap();
    fs::copy(sample().join("../crl-without-key-identifier.pem"), copy.path().join("crls/list.pem")).unwrap();
    LocalMsp::load(copy.path(), "OrdererMSP").unwrap();
}

#[test]
fn of_several_certificates_the_first_by_name_is_taken() {
    let copy = copy();
    let signcerts = copy.path().join("signcerts");
    fs::copy(copy.path().join("cacerts/ca.orderer.example.com-cert.pem"), signcerts.join("zz.pem")).unwrap();
    LocalMsp::load(copy.path(), "OrdererMSP").unwrap();
    fs::rename(signcerts.join("zz.pem"), signcerts.join("aa.pem")).unwrap();
    let error = refusal(copy.path());
    assert!(error.contains("aa.pem") || error.contains("do not match"), "{error}");
}

#[test]
fn an_expired_certificate_is_taken_and_known_to_have_expired() {
    let dir = tempfile::tempdir().unwrap();
    for folder in ["signcerts", "keystore", "cacerts"] {
        fs::create_dir(dir.path().join(folder)).unwrap();
    }
    let mut authority = rcgen::CertificateParams::default();
    authority.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    authority.not_before = rcgen::date_time_ymd(2000, 1, 1);
    let authority_key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    fs::write(dir.path().join("cacerts/ca.pem"), authority.self_signed(&authority_key).unwrap().pem()).unwrap();
    let issuer = rcgen::Issuer::new(authority, authority_key);
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    fs::write(dir.path().join("keystore/key"), key.serialize_pem()).unwrap();
    for (year, is_good) in [(2100, true), (2020, false)] {
        let mut leaf = rcgen::CertificateParams::default();
        leaf.not_before = rcgen::date_time_ymd(2010, 1, 1);
        leaf.not_after = rcgen::date_time_ymd(year, 1, 1);
        fs::write(dir.path().join("signcerts/cert.pem"), leaf.signed_by(&key, &issuer).unwrap().pem()).unwrap();
        let loaded = LocalMsp::load(dir.path(), "OrdererMSP").unwrap();
        assert_eq!(loaded.has_expired(), !is_good);
    }
}

/// Makes a certificate authority of this name, issued by `above` or else self-signed.
fn authority(name: &str, above: Option<&Issuer>) -> (String, Issuer) {
    let (mut params, key) =
        (rcgen::CertificateParams::default(), rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
    params.distinguished_name.push(rcgen::DnType::CommonName, name);
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let certificate = above.map_or_else(|| params.self_signed(&key), |above| params.signed_by(&key, above));
    (certificate.unwrap().pem(), rcgen::Issuer::new(params, key))
}

type Issuer = rcgen::Issuer<'static, rcgen::KeyPair>;

fn issue(issuer: &Issuer, key: &rcgen::KeyPair) -> String {
    rcgen::CertificateParams::default().signed_by(key, issuer).unwrap().pem()
}

fn folder_of(authorities: impl AsRef<[u8]>, certificate: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let files = [("cacerts", authorities.as_ref()), ("signcerts", certificate.as_ref()), ("keystore", key.as_ref())];
    for (folder, content) in files {
        fs::create_dir(dir.path().join(folder)).unwrap();
        fs::write(dir.path().join(folder).join("file"), content).unwrap();
    }
    dir
}

#[test]
fn an_identity_has_a_key_on_any_curve_or_an_ed25519_key_but_no_rsa_key() {
    let (root, issuer) = authority("root", None);
    let folder = |algorithm| {
        let key = rcgen::KeyPair::generate_for(algorithm).unwrap();
        folder_of(&root, issue(&issuer, &key), key.serialize_pem())
    };
    for algorithm in [&rcgen::PKCS_ECDSA_P384_SHA384, &rcgen::PKCS_ECDSA_P521_SHA512, &rcgen::PKCS_ED25519] {
        let msp = LocalMsp::load(folder(algorithm).path(), "OrdererMSP").unwrap();
        let identity = msp.identity();
        identity.certificate().public_key().verify(b"header", &identity.sign(b"header")).unwrap();
        let foreign = folder(algorithm);
        fs::write(foreign.path().join("cacerts/file"), authority("root", None).0).unwrap();
        assert!(LocalMsp::load(foreign.path(), "OrdererMSP").is_err());
    }
    let error = LocalMsp::load(folder(&rcgen::PKCS_RSA_SHA256).path(), "OrdererMSP").unwrap_err();
    assert_matches!(error, KeyError::Invalid { source: InvalidIdentity::KeyAlgorithm, .. }, "{error}");
}

#[test]
fn bundles_are_read_in_any_order_and_encoding() {
    let (root, above) = authority("root", None);
    let (middle, issuer) = authority("middle", Some(&above));
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let (own, secret) = (issue(&issuer, &key), key.serialize_pem());
    let der = |pem: &str| match credentials::certificates(pem.as_bytes()) {
        Ok(certificates) => certificates.iter().flat_map(|der| der.to_vec()).collect(),
        Err(_) => key.serialize_der(),
    };
    type Form<'a> = &'a dyn Fn(&str) -> Vec<u8>;
    let forms: [Form<'_>; 4] = [
        &|pem| pem.into(),
        &|pem| format!("\u{feff}Bag Attributes\n{pem}the end").replace('\n', "\r\n").into(),
        &|pem| format!("\u{feff}{pem}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        &der,
    ];
    for form in forms {
        for (authorities, chain) in [([&root, &middle], [&own, &middle]), ([&middle, &root], [&middle, &own])] {
            let both = |[first, second]: [&String; 2]| form(&format!("{first}{second}"));
            let dir = folder_of(both(authorities), both(chain), form(&secret));
            fs::write(dir.path().join("config.yaml"), form("NodeOUs: {Enable: true}")).unwrap();
            let msp = LocalMsp::load(dir.path(), "OrdererMSP").unwrap();
            assert!(msp.identity().key().is_key_of(&Certificate::from_pem(own.as_bytes()).unwrap()));
        }
    }
}

#[test]
fn an_encrypted_key_and_a_damaged_certificate_are_refused_with_their_cause() {
    let (root, issuer) = authority("root", None);
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let (own, secret) = (issue(&issuer, &key), key.serialize_pem());
    let error = refusal(folder_of(&root, &own, secret.replace("PRIVATE", "ENCRYPTED PRIVATE")).path());
    assert!(error.contains("keystore/file: the private key is encrypted"), "{error}");
    let error = refusal(folder_of(&root, &own[..own.len() - 60], secret).path());
    assert!(error.contains("signcerts/file: the PEM block"), "{error}");
}

#[test]
fn an_authority_beside_its_renewal_is_refused_with_the_remedy() {
    let (root, issuer) = authority("root", None);
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let dir = folder_of(root, issue(&issuer, &key), key.serialize_pem());
    let mut renewed = rcgen::CertificateParams::default();
    renewed.distinguished_name.push(rcgen::DnType::CommonName, "root");
    renewed.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    renewed.not_after = rcgen::date_time_ymd(2200, 1, 1);
    fs::write(dir.path().join("cacerts/renewed"), renewed.self_signed(issuer.key()).unwrap().pem()).unwrap();
    let error = refusal(dir.path());
    assert!(error.contains("keep only one certificate of each authority"), "{error}");
}

#[test]
fn a_missing_library_is_named_with_its_token() {
    let token = TokenSettings { library: "/nowhere/libhsm.so".into(), label: "vault".into(), ..Default::default() };
    let error = LocalMsp::load_with_token(&sample(), Path::new("none"), Some(&token), "OrdererMSP").unwrap_err();
    let error = error.to_string();
    assert!(error.contains("\"vault\": the library cannot be loaded: /nowhere/libhsm.so"), "{error}");
}
