//! Finds the certificates, revocation lists or private keys in the bytes of a file.
//!
//! The file may be DER or PEM. PEM blocks may stand in any order, with text around them. Nothing is validated here.

use rustls_pki_types::pem::{PemObject as _, SectionKind};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::asn1_rs::{Any, FromDer as _};

/// Why bytes do not hold what is expected. No variant holds any part of a key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CredentialError {
    /// The file holds no certificate, revocation list or key of the kind that is expected.
    #[error("no {expected} in PEM or DER{}", found.as_ref().map(|it| format!(": the file holds {it}")).unwrap_or_default())]
    Missing {
        expected: &'static str,
        /// What the file holds instead, if that looks like some credential.
        found: Option<String>,
    },
    #[error("the PEM block is cut short, damaged, indented or joined to other text; copy it again, line by line")]
    Damaged,
    #[error("the private key is encrypted; decrypt it with `openssl pkey -in FILE -out key.pem`")]
    EncryptedKey,
}

/// The certificates in a file's bytes, in their order there; at least one. The leaf certificate need not be the first.
///
/// # Errors
/// There is none, or one is damaged.
pub fn certificates(bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, CredentialError> {
    Ok(find(bytes, &CERTIFICATE)?.into_iter().map(Into::into).collect())
}

/// The first private key, in PKCS#8, SEC1 or PKCS#1.
///
/// # Errors
/// There is none, or it is damaged or encrypted.
pub fn private_key(bytes: &[u8]) -> Result<PrivateKeyDer<'static>, CredentialError> {
    Ok(private_keys(bytes)?.swap_remove(0))
}

/// The private keys in the order of the file, at least one.
///
/// # Errors
/// See [`private_key`].
pub fn private_keys(bytes: &[u8]) -> Result<Vec<PrivateKeyDer<'static>>, CredentialError> {
    let keys = find(bytes, &PRIVATE_KEY)
        .map_err(|error| if text_of(bytes).contains("ENCRYPTED") { CredentialError::EncryptedKey } else { error })?;
    // Detect each key's format from its content, because tools disagree about the PEM labels.
    keys.into_iter().map(|der| der.try_into().map_err(|_| CredentialError::Damaged)).collect()
}

/// The certificates as PEM for a channel configuration or an identity.
///
/// Fabric's tools copy such a file unchanged, and its bytes are hashed and compared. So a file whose first block Fabric
/// reads as a certificate is returned unchanged. Of any other file the certificates are written again, and so are those
/// of a file that also holds a private key, which must not be published.
///
/// # Errors
/// See [`certificates`].
pub fn certificates_for_fabric(bytes: &[u8]) -> Result<Vec<u8>, CredentialError> {
    for_fabric(bytes, &CERTIFICATE)
}

/// As [`certificates_for_fabric`], for a file of `crls/`.
///
/// # Errors
/// There is no revocation list, or one is damaged.
pub fn revocation_lists_for_fabric(bytes: &[u8]) -> Result<Vec<u8>, CredentialError> {
    for_fabric(bytes, &REVOCATION_LIST)
}

fn for_fabric(bytes: &[u8], wanted: &Wanted) -> Result<Vec<u8>, CredentialError> {
    let found = find(bytes, wanted)?;
    // Fabric reads the first PEM block. It skips a block that follows a byte-order mark and would take the next, so the
    // file stays unchanged only if its first BEGIN line is exact.
    let text = String::from_utf8_lossy(bytes);
    let first = text.split('\n').find(|line| line.contains(BEGIN));
    if !may_hide_key(bytes) && first.is_some_and(|line| line.trim_end() == format!("{BEGIN}{}-----", wanted.label)) {
        return Ok(bytes.to_vec());
    }
    let config = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    let blocks = found.into_iter().map(|der| pem::encode_config(&pem::Pem::new(wanted.label, der), config));
    Ok(blocks.collect::<String>().into_bytes())
}

/// Whether this may be a file in which a private key is kept, be it encrypted, damaged or in a keystore.
pub(super) fn holds_private_key(bytes: &[u8]) -> bool {
    if is_binary_credential(bytes) {
        return private_keys(bytes).is_ok() || certificates(bytes).is_err();
    }
    // Text files have no bytes from 1 to 8, but protobuf has. A binary channel configuration into which a key has
    // slipped is not the file where that key is kept.
    let text = text_of(bytes);
    text.contains("PRIVATE KEY-----") && !text.contains(|it| ('\x01'..='\x08').contains(&it))
}

/// Whether the bytes may contain a private key in any form. A key need not be a valid PEM block: it may be damaged,
/// printed as text, or appended in DER or UTF-16.
fn may_hide_key(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes).to_ascii_uppercase();
    let is_binary = |it: char| it.is_ascii_control() && !it.is_ascii_whitespace();
    text.contains(PRIVATE_KEY.label)
        || text.contains("PRIVATE-KEY:")
        || text.trim_end_matches(['\0', '\u{1a}']).contains(is_binary)
}

/// A kind of credential to look for in a file: certificates, revocation lists or private keys.
struct Wanted {
    name: &'static str,
    /// The label in the BEGIN line with which this kind of credential is written as PEM.
    label: &'static str,
    sections: &'static [SectionKind],
    is_der_of: fn(&[u8]) -> bool,
}

/// The DER bytes of each credential of the wanted kind, in the order of the file; at least one.
fn find(bytes: &[u8], wanted: &Wanted) -> Result<Vec<Vec<u8>>, CredentialError> {
    let text = text_of(bytes);
    let found: Vec<Vec<u8>> = if text.contains(BEGIN) {
        // The parser would silently pass over a block whose first and last line do not stand alone.
        let lines_with = |mark| text.split(['\n', '\r']).filter(|line| line.starts_with(mark)).count();
        let blocks = text.matches(BEGIN).count();
        if lines_with(BEGIN) != blocks || lines_with(END) < blocks {
            return Err(CredentialError::Damaged);
        }
        let sections: Result<Vec<_>, _> = <(SectionKind, Vec<u8>)>::pem_slice_iter(text.as_bytes()).collect();
        let sections = sections.map_err(|_| CredentialError::Damaged)?.into_iter();
        sections.filter(|(kind, _)| wanted.sections.contains(kind)).map(|(_, der)| der).collect()
    } else {
        der_values(bytes).filter(|der| (wanted.is_der_of)(der)).map(<[u8]>::to_vec).collect()
    };
    if found.is_empty() {
        Err(CredentialError::Missing { expected: wanted.name, found: describe(bytes, &text) })
    } else {
        Ok(found)
    }
}

/// Decodes a file's bytes as text, replacing invalid sequences. It refuses nothing, because the text around PEM blocks
/// may be in any encoding.
fn text_of(bytes: &[u8]) -> std::borrow::Cow<'_, str> {
    encoding_rs::UTF_8.decode(bytes).0
}

/// Splits a concatenation of DER values into the single values.
fn der_values(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (rest, _) = Any::from_der(bytes).ok()?;
        bytes.split_off(..bytes.len() - rest.len())
    })
}

/// Whether the bytes begin as a DER sequence, a PKCS#12 archive or a Java keystore does.
fn is_binary_credential(bytes: &[u8]) -> bool {
    matches!(bytes, [0x30, 0x80..=0x84, ..] | [0x30, _, 0x02, 0x01, ..] | [0xfe, 0xed, 0xfe, 0xed, ..])
}

fn describe(bytes: &[u8], text: &str) -> Option<String> {
    match text.split_once(BEGIN) {
        Some((_, rest)) => Some(format!("a block {:.40}", rest.split(['-', '\n']).next()?.escape_debug().to_string())),
        None if text.starts_with(BEGIN_IN_BASE64) => Some("Base64; decode it with `base64 -d`".to_owned()),
        None => {
            is_binary_credential(bytes).then(|| "something else, such as PKCS#12; convert it with `openssl`".to_owned())
        }
    }
}

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
/// The start of a PEM file that is encoded in Base64 once more, as in a Kubernetes secret.
pub(super) const BEGIN_IN_BASE64: &str = "LS0tLS1CRUdJT";

const CERTIFICATE: Wanted = Wanted {
    name: "certificate",
    label: "CERTIFICATE",
    sections: &[SectionKind::Certificate],
    is_der_of: |der| x509_parser::parse_x509_certificate(der).is_ok(),
};
const REVOCATION_LIST: Wanted = Wanted {
    name: "revocation list",
    label: "X509 CRL",
    sections: &[SectionKind::Crl],
    is_der_of: |der| x509_parser::parse_x509_crl(der).is_ok(),
};
const PRIVATE_KEY: Wanted = Wanted {
    name: "private key",
    label: "PRIVATE KEY",
    sections: &[SectionKind::PrivateKey, SectionKind::EcPrivateKey, SectionKind::RsaPrivateKey],
    is_der_of: |der| PrivateKeyDer::try_from(der).is_ok(),
};

#[cfg(test)]
mod tests;
