//! Issues certificates byte by byte, also such as no library would write.

use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine as _;
use bytes::Bytes;
use fabric_channel::config_transaction::{EnvelopeSigner, SignError};
use fabric_channel::serialise;
use fabric_proto::der::{self, BIT_STRING, BOOLEAN, INTEGER, OBJECT_IDENTIFIER, OCTET_STRING, SEQUENCE, SET};
use fabric_proto::low_s::{Curve, to_low_s};
use rcgen::{KeyPair, PublicKeyData as _, SigningKey as _};
use sha2::{Digest as _, Sha256};

/// The parts of a certificate, each in its encoding.
pub struct Draft {
    pub key: Arc<KeyPair>,
    pub version: Vec<u8>,
    pub serial: Vec<u8>,
    pub not_before: Vec<u8>,
    /// The relative distinguished names.
    pub subject: Vec<Vec<u8>>,
    pub key_info: Vec<u8>,
    /// What stands between the key and the extensions.
    pub unique_ids: Vec<u8>,
    /// By identifier, each with its criticality and its value.
    pub extensions: Vec<(Vec<u8>, bool, Vec<u8>)>,
    /// A position in the signed fields, and the bits to flip there before they are signed.
    pub damage: Option<(usize, u8)>,
    pub after_signature: Vec<u8>,
    /// Changes the PEM text.
    pub text: fn(String) -> String,
}

/// A certificate with its private key.
#[derive(Clone)]
pub struct Issued {
    pub pem: Bytes,
    name: Vec<u8>,
    key: Arc<KeyPair>,
}

impl Draft {
    pub fn authority() -> Self {
        let mut draft = Self::plain();
        draft.extend(BASIC_CONSTRAINTS, true, sequence(&[der::write(BOOLEAN, &[0xff])]));
        draft.extend(KEY_USAGE, true, der::write(BIT_STRING, &[1, 0x06]));
        draft
    }

    pub fn administrator() -> Self {
        let mut draft = Self::plain();
        draft.subject.push(attribute(UNIT, UTF8_STRING, b"admin"));
        draft.extend(KEY_USAGE, true, der::write(BIT_STRING, &[7, 0x80]));
        draft
    }

    fn plain() -> Self {
        let key = Arc::new(KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
        let id = Sha256::digest(key.public_key_raw());
        Self {
            version: der::write(0xa0, &der::write(INTEGER, &[2])),
            serial: der::write_unsigned(&id[..16]),
            not_before: der::write(UTC_TIME, b"200101000000Z"),
            // With blanks, a name does not look like that of a host.
            subject: vec![attribute(
                COMMON_NAME,
                UTF8_STRING,
                format!("holder of {}", hex::encode(&id[..8])).as_bytes(),
            )],
            key_info: key.subject_public_key_info(),
            unique_ids: Vec::new(),
            extensions: vec![(standard(SUBJECT_KEY_ID), false, der::write(OCTET_STRING, &id))],
            damage: None,
            after_signature: Vec::new(),
            text: |text| text,
            key,
        }
    }

    pub fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    pub fn set_key(&mut self, key: Arc<KeyPair>) {
        (self.key_info, self.key) = (key.subject_public_key_info(), key);
    }

    /// Gives it a key of ML-DSA-65. Its signature stays one of ECDSA, which nobody checks in a TLS root.
    pub fn set_ml_dsa_key(&mut self) {
        let algorithm = sequence(&[der::write(OBJECT_IDENTIFIER, &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 3, 18])]);
        self.key_info = sequence(&[algorithm, der::write(BIT_STRING, &[0; 1 + 1952])]);
    }

    /// Sets the extension 2.5.29.`number`.
    pub fn extend(&mut self, number: u8, is_critical: bool, value: Vec<u8>) {
        self.extensions.retain(|(oid, ..)| *oid != standard(number));
        self.extensions.push((standard(number), is_critical, value));
    }

    pub fn name_also(&mut self, names: &[Vec<u8>]) {
        self.extend(ALTERNATIVE_NAMES, false, sequence(names));
    }

    pub fn constrain(&mut self, permitted: &[Vec<u8>], excluded: &[Vec<u8>]) {
        let list = |(tag, names): (u8, &[Vec<u8>])| {
            let subtrees: Vec<u8> = names.iter().flat_map(|name| der::write(SEQUENCE, name)).collect();
            (!names.is_empty()).then(|| der::write(tag, &subtrees))
        };
        let lists: Vec<_> = [(0xa0, permitted), (0xa1, excluded)].into_iter().filter_map(list).collect();
        self.extend(NAME_CONSTRAINTS, false, sequence(&lists));
    }

    pub fn self_signed(self) -> Issued {
        let itself = Issued { pem: Bytes::new(), name: sequence(&self.subject), key: Arc::clone(&self.key) };
        self.signed_by(&itself)
    }

    pub fn signed_by(self, issuer: &Issued) -> Issued {
        let (name, algorithm) = (sequence(&self.subject), issuer.algorithm());
        let extension = |(oid, is_critical, value): &(Vec<u8>, bool, Vec<u8>)| {
            let critical = if *is_critical { der::write(BOOLEAN, &[0xff]) } else { Vec::new() };
            sequence(&[der::write(OBJECT_IDENTIFIER, oid), critical, der::write(OCTET_STRING, value)])
        };
        let extensions: Vec<_> = self.extensions.iter().map(extension).collect();
        let extensions = if extensions.is_empty() { Vec::new() } else { der::write(0xa3, &sequence(&extensions)) };
        let validity = sequence(&[self.not_before, der::write(UTC_TIME, b"491231235959Z")]);
        let front = [self.version, self.serial, algorithm.clone(), issuer.name.clone(), validity, name.clone()];
        let mut fields = [front.concat(), self.key_info, self.unique_ids, extensions].concat();
        if let Some((position, bits)) = self.damage {
            let length = fields.len();
            fields[position % length] ^= bits;
        }
        let signed = issuer.sign_fields(&fields, &algorithm, &self.after_signature);
        Issued { pem: (self.text)(pem("CERTIFICATE", &signed)).into(), name, key: self.key }
    }
}

impl Issued {
    /// A revocation list of this authority that revokes nothing. `version` is the encoding of that field.
    pub fn revocation_list(&self, version: &[u8], time: Vec<u8>) -> Bytes {
        let id = sequence(&[der::write(0x80, &Sha256::digest(self.key.public_key_raw()))]);
        let authority = sequence(&[der::write(OBJECT_IDENTIFIER, &standard(35)), der::write(OCTET_STRING, &id)]);
        let extensions = der::write(0xa0, &sequence(&[authority]));
        let fields = [version.to_vec(), self.algorithm(), self.name.clone(), time, extensions].concat();
        pem("X509 CRL", &self.sign_fields(&fields, &self.algorithm(), &[])).into()
    }

    fn sign_fields(&self, fields: &[u8], algorithm: &[u8], after_signature: &[u8]) -> Vec<u8> {
        let fields = der::write(SEQUENCE, fields);
        let signature = der::write(BIT_STRING, &[&[0], &self.key.sign(&fields).unwrap()[..]].concat());
        sequence(&[fields, algorithm.to_vec(), signature, after_signature.to_vec()])
    }

    fn algorithm(&self) -> Vec<u8> {
        let (oid, parameters): (&[u8], &[u8]) = match self.key.algorithm() {
            it if it == &rcgen::PKCS_ED25519 => (&[0x2b, 0x65, 0x70], &[]),
            it if it == &rcgen::PKCS_RSA_SHA256 => (&[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 11], &[5, 0]),
            it if it == &rcgen::PKCS_ECDSA_P384_SHA384 => (&[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 3], &[]),
            _ => (&[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2], &[]),
        };
        sequence(&[der::write(OBJECT_IDENTIFIER, oid), parameters.to_vec()])
    }
}

/// As a member of [`ODD`]. Only a key of P-256 or Ed25519 makes signatures that Fabric accepts.
impl EnvelopeSigner for Issued {
    fn creator(&self) -> Bytes {
        serialise(ODD, &self.pem)
    }

    fn sign(&self, payload: &[u8]) -> Result<Bytes, SignError> {
        let signature = self.key.sign(payload).unwrap();
        Ok(to_low_s(Curve::P256, &signature).unwrap_or(signature).into())
    }
}

pub fn sequence(parts: &[Vec<u8>]) -> Vec<u8> {
    der::write(SEQUENCE, &parts.concat())
}

/// A relative distinguished name with the attribute 2.5.4.`number`.
pub fn attribute(number: u8, tag: u8, value: &[u8]) -> Vec<u8> {
    der::write(SET, &sequence(&[der::write(OBJECT_IDENTIFIER, &[0x55, 4, number]), der::write(tag, value)]))
}

pub fn mail(text: &str) -> Vec<u8> {
    der::write(0x81, text.as_bytes())
}

pub fn dns(text: &str) -> Vec<u8> {
    der::write(0x82, text.as_bytes())
}

pub fn uri(text: &str) -> Vec<u8> {
    der::write(0x86, text.as_bytes())
}

/// An address, or for a name constraint an address with the length of its mask, as in `192.0.2.0/24`.
pub fn address(text: &str) -> Vec<u8> {
    let (address, length) = text.split_once('/').map_or((text, None), |(address, length)| (address, Some(length)));
    let mut octets = match address.parse().unwrap() {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    if let Some(length) = length {
        let mask = !u128::MAX.checked_shr(length.parse().unwrap()).unwrap_or(0);
        octets.extend_from_slice(&mask.to_be_bytes()[..octets.len()]);
    }
    der::write(0x87, &octets)
}

fn standard(number: u8) -> Vec<u8> {
    vec![0x55, 0x1d, number]
}

fn pem(label: &str, content: &[u8]) -> String {
    let text = base64::engine::general_purpose::STANDARD.encode(content);
    format!("-----BEGIN {label}-----\n{text}\n-----END {label}-----\n")
}

/// The MSP ID of the organisation that has these certificates.
pub const ODD: &str = "OddMSP";

pub const UTF8_STRING: u8 = 0x0c;
pub const UTC_TIME: u8 = 0x17;

const COMMON_NAME: u8 = 3;
const UNIT: u8 = 11;

const SUBJECT_KEY_ID: u8 = 14;
pub const KEY_USAGE: u8 = 15;
pub const ALTERNATIVE_NAMES: u8 = 17;
const BASIC_CONSTRAINTS: u8 = 19;
pub const NAME_CONSTRAINTS: u8 = 30;
