//! Certificates and identities as text: name, key fingerprint and expiry.

use fabric_channel::Certificate;
use fabric_proto::msp::SerializedIdentity;
use prost::Message as _;
use sha2::{Digest as _, Sha256};

use crate::report::time;

/// Names the identity in a marshalled `SerializedIdentity`, such as `OrdererMSP/o1.orderer.example.com`.
pub fn identity(serialised: &[u8]) -> String {
    match SerializedIdentity::decode(serialised) {
        _ if serialised.is_empty() => "nobody".to_owned(),
        Ok(identity) => match Certificate::from_pem(&identity.id_bytes) {
            Ok(certificate) => format!("{}/{}", identity.mspid, name(&certificate)),
            Err(_) => format!("{}/(unreadable certificate)", identity.mspid),
        },
        Err(_) => "an unreadable identity".to_owned(),
    }
}

/// The common name of a certificate's subject, or the whole subject if it has none.
pub fn name(certificate: &Certificate) -> &str {
    let subject = certificate.subject_text();
    let parts = subject.split(", ").filter_map(|part| part.trim().strip_prefix("CN="));
    parts.last().unwrap_or(subject)
}

/// A short fingerprint of a certificate's public key: the first octets of its SHA-256, in hexadecimal.
pub fn fingerprint(certificate: &Certificate) -> String {
    let hash = Sha256::digest(certificate.spki_der());
    hex::encode(&hash[..FINGERPRINT_OCTETS])
}

/// A certificate's expiry in words: `until 2036-11-18`, or `EXPIRED on` that date.
pub fn expiry(certificate: &Certificate) -> String {
    let end = certificate.not_after_unix_s();
    let date = time::date(end);
    if end < time::now_unix_s() { format!("EXPIRED on {date}") } else { format!("until {date}") }
}

/// A PEM certificate in words: name, key and expiry.
pub(super) fn certificate(pem: &[u8]) -> String {
    match Certificate::from_pem(pem) {
        Ok(certificate) => {
            format!("{}, key {}, {}", name(&certificate), fingerprint(&certificate), expiry(&certificate))
        }
        Err(error) => format!("unreadable: {error}"),
    }
}

const FINGERPRINT_OCTETS: usize = 8;
