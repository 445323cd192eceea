//! Finds the certificates, revocation lists or private keys in the bytes of a file.
//!
//! The file may be DER, Base64, or PEM in any encoding of Unicode: blocks in any order, indented, with text around
//! them. A value is recognised by its structure, because tools disagree about labels. Nothing is validated here.

use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use crate::der::{self, Kind};
use crate::{pem, text};

/// Why bytes do not hold what is expected. No variant holds any part of a key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CredentialError {
    /// Nothing of the kind that is expected.
    #[error("no {expected} in PEM or DER{}", found.map(|found| format!(": the file holds {found}")).unwrap_or_default())]
    Missing {
        /// What was looked for.
        expected: &'static str,
        /// What is there instead, if that is known.
        found: Option<&'static str>,
    },
    /// A PEM block of the expected kind cannot be decoded.
    #[error("the PEM block that begins on line {line} is cut short or damaged; copy it again")]
    Damaged {
        /// The line of its first boundary, from 1.
        line: usize,
    },
    /// The private key needs a password.
    #[error("the private key is encrypted; decrypt it with `openssl pkey -in FILE -out key.pem`")]
    EncryptedKey,
    /// The file is a `.p12` or `.pfx` archive.
    #[error("a PKCS#12 archive; convert it to PEM with `openssl pkcs12 -in FILE -nodes -out bundle.pem`")]
    Pkcs12,
}

/// The certificates in the order of the file, at least one. That of a key need not be the first.
///
/// # Errors
/// There is none, or one is damaged.
pub fn certificates(bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, CredentialError> {
    Ok(select(&items(bytes), &CERTIFICATE)?.into_iter().map(|item| item.der.clone().into()).collect())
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
    let key = |item: &Item| match item.kind {
        Some(Kind::Sec1Key) => PrivateKeyDer::Sec1(item.der.clone().into()),
        Some(Kind::Pkcs1Key) => PrivateKeyDer::Pkcs1(item.der.clone().into()),
        _ => PrivateKeyDer::Pkcs8(item.der.clone().into()),
    };
    Ok(select(&items(bytes), &PRIVATE_KEY)?.into_iter().map(key).collect())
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
    let items = items(bytes);
    let has_key = may_hide_key(bytes) || items.iter().any(|item| PRIVATE_KEY.matches(item));
    // Fabric passes over a block that follows a byte-order mark, and would take the issuer's certificate instead.
    let first = items.iter().find(|item| item.is_strict || wanted.matches(item));
    if !has_key && first.is_some_and(|first| first.is_strict && wanted.matches(first)) {
        return Ok(bytes.to_vec());
    }
    let blocks = select(&items, wanted)?.into_iter().map(|item| pem::encode(wanted.label, &item.der));
    Ok(blocks.collect::<String>().into_bytes())
}

/// Whether this is a file in which a private key is kept, be it encrypted or damaged.
pub(crate) fn holds_private_key(bytes: &[u8]) -> bool {
    // No text has these bytes. A configuration into which a key has slipped is not where that key is kept.
    let is_message = der_items(bytes).is_empty() && bytes.iter().any(|byte| (1..=8).contains(byte));
    let is_key = |item: &Item| {
        PRIVATE_KEY.matches(item)
            || item.label.ends_with(PRIVATE_KEY.label)
            || matches!(item.kind, Some(Kind::EncryptedKey | Kind::Pkcs12 | Kind::JavaKeystore))
    };
    !is_message && items(bytes).iter().any(is_key)
}

/// A key need not be a block that can be found: it may be damaged, printed as text, or appended in DER or UTF-16.
fn may_hide_key(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes).to_ascii_uppercase();
    let is_binary = |it: char| it.is_ascii_control() && !it.is_ascii_whitespace();
    text.contains(PRIVATE_KEY.label)
        || text.contains("PRIVATE-KEY:")
        || text.trim_end_matches(['\0', '\u{1a}']).contains(is_binary)
}

/// One value of a file.
#[derive(Default)]
struct Item {
    /// `None` if it is damaged or unknown.
    kind: Option<Kind>,
    der: Vec<u8>,
    /// The label and the line of its PEM block, if it has one.
    label: String,
    line: usize,
    /// Does Fabric find it in the file as it is?
    is_strict: bool,
}

fn items(bytes: &[u8]) -> Vec<Item> {
    let values = der_items(bytes);
    if !values.is_empty() {
        return values;
    }
    let wide = text::decode_wide(bytes).ok().flatten();
    let is_as_saved = wide.is_none();
    // The encoding of the text around the blocks does not matter.
    let text = wide.unwrap_or_else(|| String::from_utf8_lossy(bytes).into_owned());
    let mut found: Vec<Item> = pem::blocks(&text).into_iter().map(pem_item).collect();
    let is_as_saved = is_as_saved && !found.is_empty();
    // Kubernetes secrets and the JSON of configurations hold a whole file in Base64. Each round shortens the input.
    if found.is_empty()
        && let Some(inner) = pem::decode_base64(text.trim_start_matches('\u{feff}')).filter(|inner| !inner.is_empty())
    {
        found = items(&inner);
    }
    found.into_iter().map(|item| Item { is_strict: item.is_strict && is_as_saved, ..item }).collect()
}

fn der_items(mut bytes: &[u8]) -> Vec<Item> {
    let mut found = Vec::new();
    while let Some((kind, der)) = der::classify(bytes) {
        found.push(Item { kind: Some(kind), der: der.to_vec(), ..Item::default() });
        bytes = &bytes[der.len()..];
    }
    found
}

fn pem_item(block: pem::Block<'_>) -> Item {
    let content = block.content.unwrap_or_default();
    let (kind, der) = match der::classify(&content) {
        _ if block.is_encrypted || block.label == "ENCRYPTED PRIVATE KEY" => (Some(Kind::EncryptedKey), Vec::new()),
        _ if block.label == "OPENSSH PRIVATE KEY" => (Some(Kind::OpenSshKey), Vec::new()),
        Some((kind, der)) => (Some(kind), der.to_vec()),
        None => (None, Vec::new()),
    };
    // Fabric refuses what follows a certificate in its block, as the trust settings of OpenSSL do.
    let is_strict = block.is_strict && (der.is_empty() || der.len() == content.len());
    Item { kind, der, label: block.label.to_owned(), line: block.line, is_strict }
}

/// What a caller looks for.
struct Wanted {
    name: &'static str,
    /// How the labels of its PEM blocks end.
    label: &'static str,
    kinds: &'static [Kind],
}

impl Wanted {
    fn matches(&self, item: &Item) -> bool {
        item.kind.is_some_and(|kind| self.kinds.contains(&kind))
    }
}

fn select<'a>(items: &'a [Item], wanted: &Wanted) -> Result<Vec<&'a Item>, CredentialError> {
    if let Some(damaged) = items.iter().find(|item| item.kind.is_none() && item.label.ends_with(wanted.label)) {
        return Err(CredentialError::Damaged { line: damaged.line });
    }
    let selected: Vec<&Item> = items.iter().filter(|item| wanted.matches(item)).collect();
    if !selected.is_empty() {
        return Ok(selected);
    }
    let kinds: Vec<Kind> = items.iter().filter_map(|item| item.kind).collect();
    Err(match kinds.first() {
        Some(Kind::Pkcs12) => CredentialError::Pkcs12,
        _ if wanted.name == PRIVATE_KEY.name && kinds.contains(&Kind::EncryptedKey) => CredentialError::EncryptedKey,
        first => CredentialError::Missing { expected: wanted.name, found: first.copied().map(describe) },
    })
}

const fn describe(kind: Kind) -> &'static str {
    match kind {
        Kind::Certificate => "a certificate",
        Kind::RevocationList => "a revocation list",
        Kind::Request => "a certificate request, which an authority has yet to sign",
        Kind::Pkcs8Key | Kind::Sec1Key | Kind::Pkcs1Key | Kind::EncryptedKey => "a private key",
        Kind::OpenSshKey => "a key in the format of OpenSSH; convert a copy with `ssh-keygen -p -m PKCS8 -f FILE`",
        Kind::PublicKey => "a public key",
        Kind::Pkcs7 => "a PKCS#7 bundle; convert it with `openssl pkcs7 -print_certs -in FILE`",
        Kind::Pkcs12 => "a PKCS#12 archive",
        Kind::JavaKeystore => "a Java keystore; export its entries as PEM",
    }
}

const CERTIFICATE: Wanted = Wanted { name: "certificate", label: "CERTIFICATE", kinds: &[Kind::Certificate] };
const REVOCATION_LIST: Wanted = Wanted { name: "revocation list", label: "X509 CRL", kinds: &[Kind::RevocationList] };
const PRIVATE_KEY: Wanted =
    Wanted { name: "private key", label: "PRIVATE KEY", kinds: &[Kind::Pkcs8Key, Kind::Sec1Key, Kind::Pkcs1Key] };

#[cfg(test)]
mod tests;
