//! The subject alternative names of a certificate, in the kinds that Go reads.

use bytes::Bytes;
use fabric_proto::der::{self, Elements};

use crate::x509::uri::host_of;

/// The subject's alternative names. They are parsed again on demand, because a parsed list could take many times their
/// size.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AlternativeNames {
    /// The encoded value of the extension. Chain building compares it to detect loops: certificates with equal subject,
    /// key and alternative names count as the same.
    pub(crate) raw: Bytes,
}

impl AlternativeNames {
    /// Parses the extension's value. None if a name is malformed. Names of kinds that Go ignores are skipped.
    pub(crate) fn read(value: &[u8]) -> Option<Self> {
        let mut names = Elements::new(value).inside(der::SEQUENCE)?;
        while !names.is_empty() {
            let name = names.any()?;
            let is_legible = match name.tag {
                EMAIL | DNS => name.content.is_ascii(),
                URI => ascii(name.content).and_then(host_of).is_some_and(|host| is_domain(&host)),
                ADDRESS => matches!(name.content.len(), 4 | 16),
                _ => true,
            };
            if !is_legible {
                return None;
            }
        }
        Some(Self { raw: Bytes::copy_from_slice(value) })
    }

    pub(crate) fn is_empty(&self) -> bool {
        ![DNS, EMAIL, URI, ADDRESS].into_iter().any(|kind| self.has(kind))
    }

    /// True if there is an alternative name of the kind with this `GeneralName` tag.
    pub(super) fn has(&self, kind: u8) -> bool {
        self.of_kind(kind).next().is_some()
    }

    pub(super) fn dns(&self) -> impl Iterator<Item = &str> {
        self.of_kind(DNS).filter_map(ascii)
    }

    pub(super) fn emails(&self) -> impl Iterator<Item = &str> {
        self.of_kind(EMAIL).filter_map(ascii)
    }

    /// The host of each URI, with its port; empty where it names none.
    pub(super) fn uri_hosts(&self) -> impl Iterator<Item = String> {
        self.of_kind(URI).filter_map(ascii).filter_map(host_of)
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = &[u8]> {
        self.of_kind(ADDRESS)
    }

    fn of_kind(&self, kind: u8) -> impl Iterator<Item = &[u8]> {
        let mut names = Elements::new(&self.raw).inside(der::SEQUENCE).unwrap_or(Elements::new(&[]));
        std::iter::from_fn(move || names.any()).filter(move |name| name.tag == kind).map(|name| name.content)
    }
}

pub(crate) fn ascii(content: &[u8]) -> Option<&str> {
    std::str::from_utf8(content).ok().filter(|text| text.is_ascii())
}

/// True for a domain whose dot-separated labels are not empty and have only visible ASCII characters. The empty text
/// passes too.
pub(crate) fn is_domain(text: &str) -> bool {
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_graphic());
    text.is_empty() || text.split('.').all(is_label)
}

// Tags of `GeneralName`.
pub(crate) const EMAIL: u8 = 0x81;
pub(crate) const DNS: u8 = 0x82;
pub(crate) const URI: u8 = 0x86;
pub(crate) const ADDRESS: u8 = 0x87;
