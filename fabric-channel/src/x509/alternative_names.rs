//! The subject alternative names of a certificate, in the kinds that Go reads.

use bytes::Bytes;
use fabric_proto::der::{self, Elements};

use crate::x509::uri::host_of;

/// Names of the subject besides the distinguished one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AlternativeNames {
    /// The value of the extension: two certificates with equal subject, key and names count as one in a chain.
    pub(crate) raw: Bytes,
    pub(crate) dns: Vec<String>,
    pub(crate) emails: Vec<String>,
    /// The host of each URI, with its port; empty where it names none.
    pub(crate) uri_hosts: Vec<String>,
    pub(crate) addresses: Vec<Bytes>,
}

impl AlternativeNames {
    /// None if a name is malformed. Those of other kinds are skipped.
    pub(crate) fn read(value: &[u8]) -> Option<Self> {
        let mut names = Elements::new(value).inside(der::SEQUENCE)?;
        let mut read = Self { raw: Bytes::copy_from_slice(value), ..Self::default() };
        while !names.is_empty() {
            let name = names.any()?;
            match name.tag {
                EMAIL => read.emails.push(ascii(name.content)?.to_owned()),
                DNS => read.dns.push(ascii(name.content)?.to_owned()),
                URI => read.uri_hosts.push(host_of(ascii(name.content)?).filter(|host| is_domain(host))?),
                ADDRESS => match name.content.len() {
                    4 | 16 => read.addresses.push(Bytes::copy_from_slice(name.content)),
                    _ => return None,
                },
                _ => {}
            }
        }
        Some(read)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.dns.is_empty() && self.emails.is_empty() && self.uri_hosts.is_empty() && self.addresses.is_empty()
    }
}

pub(crate) fn ascii(content: &[u8]) -> Option<&str> {
    std::str::from_utf8(content).ok().filter(|text| text.is_ascii())
}

/// Labels of visible characters, none of them empty. No label at all is fine.
pub(crate) fn is_domain(text: &str) -> bool {
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_graphic());
    text.is_empty() || text.split('.').all(is_label)
}

// Tags of `GeneralName`.
pub(super) const EMAIL: u8 = 0x81;
pub(super) const DNS: u8 = 0x82;
pub(super) const URI: u8 = 0x86;
pub(super) const ADDRESS: u8 = 0x87;
