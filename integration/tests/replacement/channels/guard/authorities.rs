//! Certificate authorities of the orderers, and the identities that they issue and revoke.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use fabric_channel::config_transaction::{EnvelopeSigner, SignError};
use fabric_channel::serialise;
use fabric_proto::low_s::{Curve, to_low_s};
use integration::crypto_folder::CryptoFolder;
use integration::material::ORDERER_MSP_ID;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, IsCa, Issuer, KeyIdMethod, KeyPair,
    KeyUsagePurpose, RevokedCertParams, SerialNumber, SigningKey as _,
};
use sha2::{Digest as _, Sha256};

pub struct Authority {
    pub msp_id: &'static str,
    pub pem: Bytes,
    key: KeyPair,
}

/// An identity with its private key.
#[derive(Clone)]
pub struct Holder {
    pub msp_id: &'static str,
    pub pem: Bytes,
    key: Arc<KeyPair>,
}

impl Authority {
    /// The one that has issued the orderers' certificates in this folder.
    pub fn of_orderers(keys: &CryptoFolder) -> Self {
        let folder = keys.orderers_msp().with_file_name("ca");
        Self { msp_id: ORDERER_MSP_ID, pem: certificate_in(&folder), key: key_in(&folder) }
    }

    /// A root, or an intermediate below `parent`.
    pub fn new(msp_id: &'static str, name: &str, parent: Option<&Self>) -> Self {
        Self::constrained(msp_id, name, parent, BasicConstraints::Unconstrained)
    }

    /// The same with a limit on the path length.
    pub fn constrained(msp_id: &'static str, name: &str, parent: Option<&Self>, limit: BasicConstraints) -> Self {
        let (key, mut params) = (KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(), named(name));
        params.is_ca = IsCa::Ca(limit);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.key_identifier_method = identifier(&key);
        let certificate = match parent {
            Some(parent) => params.signed_by(&key, &parent.issuer()),
            None => params.self_signed(&key),
        };
        Self { msp_id, pem: certificate.unwrap().pem().into(), key }
    }

    /// An identity with a new key.
    pub fn enrol(&self, unit: &str) -> Holder {
        self.certify(Arc::new(KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()), unit)
    }

    /// Another certificate for the same key.
    pub fn renew(&self, holder: &Holder, unit: &str) -> Holder {
        self.certify(Arc::clone(&holder.key), unit)
    }

    /// A revocation list with these certificates.
    pub fn revoke<'a>(&self, certificates: impl IntoIterator<Item = &'a Bytes>) -> Bytes {
        let now = SystemTime::now();
        let entry = |pem: &Bytes| {
            let (_, pem) = x509_parser::pem::parse_x509_pem(pem).unwrap();
            let serial_number = SerialNumber::from_slice(pem.parse_x509().unwrap().raw_serial());
            RevokedCertParams { serial_number, revocation_time: now.into(), reason_code: None, invalidity_date: None }
        };
        let list = CertificateRevocationListParams {
            this_update: now.into(),
            next_update: (now + Duration::from_secs(86_400)).into(),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: certificates.into_iter().map(entry).collect(),
            key_identifier_method: identifier(&self.key),
        };
        list.signed_by(&self.issuer()).unwrap().pem().unwrap().into()
    }

    fn certify(&self, key: Arc<KeyPair>, unit: &str) -> Holder {
        let mut params = named("member");
        params.distinguished_name.push(DnType::OrganizationalUnitName, unit);
        params.is_ca = IsCa::ExplicitNoCa;
        Holder { msp_id: self.msp_id, pem: params.signed_by(&*key, &self.issuer()).unwrap().pem().into(), key }
    }

    fn issuer(&self) -> Issuer<'_, &KeyPair> {
        Issuer::from_ca_cert_pem(std::str::from_utf8(&self.pem).unwrap(), &self.key).unwrap()
    }
}

impl Holder {
    /// The owner of an MSP folder.
    pub fn of(msp: &Path, msp_id: &'static str) -> Self {
        Self { msp_id, pem: certificate_in(&msp.join("signcerts")), key: Arc::new(key_in(&msp.join("keystore"))) }
    }
}

impl EnvelopeSigner for Holder {
    fn creator(&self) -> Bytes {
        serialise(self.msp_id, &self.pem)
    }

    fn sign(&self, payload: &[u8]) -> Result<Bytes, SignError> {
        Ok(to_low_s(Curve::P256, &self.key.sign(payload).unwrap()).unwrap().into())
    }
}

fn named(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = SystemTime::now().into();
    // The library's own follows from the key, so a list would revoke a certificate together with its renewal.
    params.serial_number = Some(fastrand::u64(1..).into());
    params.use_authority_key_identifier_extension = true;
    params
}

/// As `cryptogen` computes it.
fn identifier(key: &KeyPair) -> KeyIdMethod {
    KeyIdMethod::PreSpecified(Sha256::digest(key.public_key_raw()).to_vec())
}

fn certificate_in(folder: &Path) -> Bytes {
    let mut paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    fs::read(paths.find(|path| path.extension().is_some_and(|it| it == "pem")).unwrap()).unwrap().into()
}

fn key_in(folder: &Path) -> KeyPair {
    KeyPair::from_pem(&fs::read_to_string(folder.join("priv_sk")).unwrap()).unwrap()
}
