//! Replaces keys in a crypto folder by keys of other kinds, under the same authorities.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use integration::crypto_folder::CryptoFolder;
use rcgen::{CertificateParams, DnType, Issuer, KeyPair};
use skips::deadline::InTime as _;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    P256,
    P384,
    P521,
    Ed25519,
    Rsa,
}

/// What makes keys and certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Maker {
    /// Keys are in PKCS#8.
    Library,
    /// The program `openssl`. Keys are in PKCS#1 or SEC 1.
    OpenSsl,
}

/// The files of one key.
pub struct Pair {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

impl Pair {
    pub fn signing(keys: &CryptoFolder, id: u16) -> Self {
        let msp = keys.orderer(id.into()).join("msp");
        Self { certificate: file_in(&msp.join("signcerts"), ".pem"), key: msp.join("keystore/priv_sk") }
    }

    fn tls(keys: &CryptoFolder, id: u16) -> Self {
        let tls = keys.orderer(id.into()).join("tls");
        Self { certificate: tls.join("server.crt"), key: tls.join("server.key") }
    }

    fn authority(keys: &CryptoFolder, name: &str) -> Self {
        let folder = keys.orderers_msp().with_file_name(name);
        Self { certificate: file_in(&folder, ".pem"), key: folder.join("priv_sk") }
    }
}

impl Maker {
    /// Gives the orderers, from the first on, a signing key and a TLS key of these kinds.
    pub fn reissue(self, keys: &CryptoFolder, kinds: &[(Kind, Kind)]) {
        let issue = if self == Self::Library { by_library } else { by_openssl };
        for (id, (signing, tls)) in (1..).zip(kinds) {
            let name = format!("o{id}.orderer.example.com");
            issue(&Pair::authority(keys, "ca"), &Pair::signing(keys, id), &name, *signing);
            issue(&Pair::authority(keys, "tlsca"), &Pair::tls(keys, id), &name, *tls);
        }
    }

    pub fn is_there(self) -> bool {
        self == Self::Library || Command::new("openssl").arg("version").output_in_time().is_ok()
    }
}

fn by_library(authority: &Pair, made: &Pair, name: &str, kind: Kind) {
    let read = |path| fs::read_to_string(path).unwrap();
    let issuer = KeyPair::from_pem(&read(&authority.key)).unwrap();
    let issuer = Issuer::from_ca_cert_pem(&read(&authority.certificate), issuer).unwrap();
    let key = KeyPair::generate_for(match kind {
        Kind::P256 => &rcgen::PKCS_ECDSA_P256_SHA256,
        Kind::P384 => &rcgen::PKCS_ECDSA_P384_SHA384,
        Kind::P521 => &rcgen::PKCS_ECDSA_P521_SHA512,
        Kind::Ed25519 => &rcgen::PKCS_ED25519,
        Kind::Rsa => &rcgen::PKCS_RSA_SHA256,
    });
    let (key, mut params) = (key.unwrap(), CertificateParams::new(["127.0.0.1".to_owned()]).unwrap());
    params.distinguished_name.push(DnType::CommonName, name);
    params.distinguished_name.push(DnType::OrganizationalUnitName, "orderer");
    params.not_before = std::time::SystemTime::now().into();
    fs::write(&made.certificate, params.signed_by(&key, &issuer).unwrap().pem()).unwrap();
    fs::write(&made.key, key.serialize_pem()).unwrap();
}

fn by_openssl(authority: &Pair, made: &Pair, name: &str, kind: Kind) {
    let openssl = |arguments: &str| {
        let mut command = Command::new("openssl");
        command.args(arguments.split(' '));
        command
    };
    let key = run(&mut openssl(match kind {
        Kind::P256 => "ecparam -genkey -noout -name prime256v1",
        Kind::P384 => "ecparam -genkey -noout -name secp384r1",
        Kind::P521 => "ecparam -genkey -noout -name secp521r1",
        Kind::Ed25519 => "genpkey -algorithm ed25519",
        Kind::Rsa => "genrsa -traditional 3072",
    }));
    fs::write(&made.key, key).unwrap();
    let mut request = openssl(&format!(
        "req -x509 -days 30 -subj /OU=orderer/CN={name} -addext basicConstraints=CA:FALSE \
         -addext subjectAltName=IP:127.0.0.1"
    ));
    request.arg("-key").arg(&made.key).arg("-CA").arg(&authority.certificate).arg("-CAkey").arg(&authority.key);
    fs::write(&made.certificate, run(&mut request)).unwrap();
}

/// What a program prints; it must succeed.
pub(super) fn run(command: &mut Command) -> String {
    let output = command.output_in_time().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn file_in(folder: &Path, ending: &str) -> PathBuf {
    let mut paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths.find(|path| path.to_string_lossy().ends_with(ending)).unwrap()
}
