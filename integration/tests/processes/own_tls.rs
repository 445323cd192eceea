//! The test keys with TLS certificates from a CA of the test's own, so that a test can choose their expiry.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use integration::crypto_folder::CryptoFolder;
use integration::folder;
use integration::material::{self, ORDERERS};
use integration::site::NodeId;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    SanType, SerialNumber,
};
use replica_host::tls::identity::TlsIdentity;
use tempfile::TempDir;

/// A folder as cryptogen lays it out, and the TLS authority of the organisation that runs the orderers.
pub struct OwnTls {
    folder: TempDir,
    authority: Issuer<'static, KeyPair>,
}

impl OwnTls {
    pub fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        folder::copy(&material::crypto(), folder.path()).unwrap();
        let own = Self {
            folder,
            authority: Issuer::new(authority(1), KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()),
        };
        let root = own.root(1);
        let keys = CryptoFolder::at(own.folder());
        let authorities = keys.orderers_msp().join("tlscacerts");
        fs::write(authorities.join("tlsca.orderer.example.com-cert.pem"), &root).unwrap();
        for id in 1..=NodeId::from(ORDERERS) {
            fs::write(keys.orderer(id).join("tls/ca.crt"), &root).unwrap();
            own.certify(id, SystemTime::now() + YEAR);
        }
        own
    }

    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Gives a node a certificate that ends then.
    pub fn certify(&self, id: NodeId, until: SystemTime) {
        let (certificate, key) = self.issue(&FOR_ALL, until);
        let tls = CryptoFolder::at(self.folder()).orderer(id).join("tls");
        fs::write(tls.join("server.crt"), certificate).unwrap();
        fs::write(tls.join("server.key"), key).unwrap();
    }

    /// Somebody of the organisation who runs no node.
    pub fn member(&self, usages: &[ExtendedKeyUsagePurpose]) -> TlsIdentity {
        let (certificate, key) = self.issue(usages, SystemTime::now() + YEAR);
        TlsIdentity::from_pem(certificate.as_bytes(), key.as_bytes()).unwrap()
    }

    /// The certificate of the authority, renewed: the same name and key.
    pub fn renewed_root(&self) -> Bytes {
        self.root(2)
    }

    fn root(&self, serial: u64) -> Bytes {
        authority(serial).self_signed(self.authority.key()).unwrap().pem().into()
    }

    fn issue(&self, usages: &[ExtendedKeyUsagePurpose], until: SystemTime) -> (String, String) {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = named("member.orderer.example.com");
        params.subject_alt_names = vec![SanType::IpAddress([127, 0, 0, 1].into())];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = usages.to_vec();
        params.not_after = until.into();
        (params.signed_by(&key, &self.authority).unwrap().pem(), key.serialize_pem())
    }
}

fn authority(serial: u64) -> CertificateParams {
    let mut params = named("tlsca.orderer.example.com");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params.serial_number = Some(SerialNumber::from(serial));
    params
}

/// Good from a day ago on.
fn named(common_name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.not_before = (SystemTime::now() - DAY).into();
    params
}

/// What certificates are mostly good for.
pub const FOR_ALL: [ExtendedKeyUsagePurpose; 2] =
    [ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const YEAR: Duration = Duration::from_secs(365 * 24 * 60 * 60);
