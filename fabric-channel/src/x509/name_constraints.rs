//! The name constraints of a certificate authority, as Go's chain builder evaluates them.

use bytes::Bytes;
use fabric_proto::der::{self, Elements};

use crate::x509::alternative_names::{ADDRESS, AlternativeNames, DNS, EMAIL, URI, ascii, is_domain};
use crate::x509::ip_networks::{Network, Networks};

/// What an authority permits and excludes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NameConstraints {
    /// The value of the extension.
    pub(crate) raw: Bytes,
    permitted: Subtrees,
    excluded: Subtrees,
    /// True if some constraints are of a kind that neither Go nor this code evaluates.
    pub(crate) has_others: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Subtrees {
    dns: Vec<String>,
    emails: Vec<String>,
    uris: Vec<String>,
    networks: Networks,
}

impl NameConstraints {
    /// Parses the extension's value. None if it is malformed.
    pub(crate) fn read(value: &[u8]) -> Option<Self> {
        let mut outer = Elements::new(value);
        let mut both = outer.inside(der::SEQUENCE)?;
        let (permitted, excluded) = (both.optional(PERMITTED)?, both.optional(EXCLUDED)?);
        let is_whole = outer.is_empty() && both.is_empty();
        let are_none = [permitted, excluded].iter().all(|it| it.is_none_or(Elements::is_empty));
        if !is_whole || are_none {
            return None;
        }
        let mut read = Self { raw: Bytes::copy_from_slice(value), ..Self::default() };
        read.permitted = Subtrees::read(permitted, &mut read.has_others)?;
        read.excluded = Subtrees::read(excluded, &mut read.has_others)?;
        Some(read)
    }

    /// True if a certificate below this authority may have these names.
    pub(crate) fn allow(&self, names: &AlternativeNames) -> bool {
        let may = |permitted: &[String], excluded: &[String], is_in: &dyn Fn(&str) -> bool| {
            (permitted.is_empty() || permitted.iter().any(|it| is_in(it))) && !excluded.iter().any(|it| is_in(it))
        };
        let (permitted, excluded) = (&self.permitted, &self.excluded);
        let dns = |name: &str| {
            let covers_a_wildcard = |base: &str| is_parent_of_wildcard(name, base);
            is_domain(name)
                && may(&permitted.dns, &excluded.dns, &|base| is_within(name, base))
                && !excluded.dns.iter().any(|base| covers_a_wildcard(base))
        };
        let uri = |host: String| match domain_of_host(&host) {
            Some(domain) => {
                may(&permitted.uris, &excluded.uris, &|base| is_within(domain, base))
                    && !excluded.uris.iter().any(|base| is_parent_of_wildcard(domain, base))
            }
            None => false,
        };
        let email = |email: &str| match Mailbox::read(email) {
            Some(mailbox) => {
                may(&permitted.emails, &excluded.emails, &|base| mailbox.is_in(base))
                    && !excluded
                        .emails
                        .iter()
                        .any(|base| !base.contains('@') && is_parent_of_wildcard(mailbox.domain, base))
            }
            None => false,
        };
        let address = |address: &[u8]| {
            (permitted.networks.is_empty() || permitted.networks.contain(address))
                && !excluded.networks.contain(address)
        };
        names.dns().all(dns)
            && names.uri_hosts().all(uri)
            && names.emails().all(email)
            && names.addresses().all(address)
    }
}

impl Subtrees {
    fn read(list: Option<Elements<'_>>, has_others: &mut bool) -> Option<Self> {
        let (mut list, mut read) = (list.unwrap_or(Elements::new(&[])), Self::default());
        let mut networks = Vec::new();
        while !list.is_empty() {
            let base = list.inside(der::SEQUENCE)?.any()?;
            let domain = |text: &str| !text.ends_with('.') && is_domain(text.strip_prefix('.').unwrap_or(text));
            match base.tag {
                DNS => read.dns.push(ascii(base.content).filter(|text| domain(text))?.to_owned()),
                EMAIL => {
                    let is_fine =
                        |text: &&str| if text.contains('@') { Mailbox::read(text).is_some() } else { domain(text) };
                    read.emails.push(ascii(base.content).filter(is_fine)?.to_owned());
                }
                URI => {
                    let is_fine = |text: &&str| text.parse::<std::net::IpAddr>().is_err() && domain(text);
                    read.uris.push(ascii(base.content).filter(is_fine)?.to_owned());
                }
                ADDRESS => networks.push(Network::read(base.content)?),
                _ => *has_others = true,
            }
        }
        Some(Self { networks: Networks::new(networks), ..read })
    }
}

/// True if `name` is `base` or one of its subdomains; a base with a leading dot needs at least one more label.
fn is_within(name: &str, base: &str) -> bool {
    let (name, base) = (name.to_ascii_lowercase(), base.to_ascii_lowercase());
    if base.is_empty() {
        return true;
    }
    if let Some(parent) = base.strip_prefix('.') {
        return name.strip_suffix(parent).is_some_and(|prefix| prefix.len() > 1 && prefix.ends_with('.'));
    }
    name.strip_suffix(&base).is_some_and(|prefix| prefix.is_empty() || prefix.ends_with('.'))
}

/// True if the wildcard `name` also matches `base`, as `*.example.com` does `a.example.com`, which may be excluded.
fn is_parent_of_wildcard(name: &str, base: &str) -> bool {
    let parent = |text: &str| text.split_once('.').map(|(_, parent)| parent.to_ascii_lowercase());
    name.starts_with('*') && parent(name).is_some() && parent(name) == parent(base)
}

/// The host without its port. None for an IP address or an empty host, which cannot be matched against a constraint.
fn domain_of_host(host: &str) -> Option<&str> {
    let domain = match host.rsplit_once(':') {
        Some((domain, _)) if domain.contains([':', '[', ']']) => return None,
        Some((domain, _)) => domain,
        None => host,
    };
    (!host.is_empty() && is_domain(domain) && domain.parse::<std::net::IpAddr>().is_err()).then_some(domain)
}

/// An e-mail address as in RFC 2821.
#[derive(Debug, PartialEq, Eq)]
struct Mailbox<'a> {
    local: Vec<u8>,
    domain: &'a str,
}

impl<'a> Mailbox<'a> {
    fn read(text: &'a str) -> Option<Self> {
        let (local, rest) = match text.strip_prefix('"') {
            Some(quoted) => quoted_part(quoted)?,
            None => plain_part(text)?,
        };
        rest.strip_prefix('@').filter(|domain| is_domain(domain)).map(|domain| Self { local, domain })
    }

    fn is_in(&self, base: &str) -> bool {
        if !base.contains('@') {
            return is_within(self.domain, base);
        }
        Mailbox::read(base).is_some_and(|it| it.local == self.local && it.domain.eq_ignore_ascii_case(self.domain))
    }
}

fn quoted_part(text: &str) -> Option<(Vec<u8>, &str)> {
    let (mut local, mut bytes) = (Vec::new(), text.bytes().enumerate());
    loop {
        match bytes.next()? {
            (at, b'"') => return Some((local, &text[at + 1..])),
            (_, b'\\') => local.push(bytes.next().map(|(_, byte)| byte).filter(|byte| !matches!(byte, 0 | 10 | 13))?),
            (_, 0 | 9 | 10 | 13) => return None,
            (_, byte) => local.push(byte),
        }
    }
}

fn plain_part(text: &str) -> Option<(Vec<u8>, &str)> {
    let (mut local, mut end, mut bytes) = (Vec::new(), text.len(), text.bytes().enumerate());
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'\\' => local.push(bytes.next()?.1),
            _ if byte.is_ascii_alphanumeric() || b"!#$%&'*+-/=?^_`{|}~.".contains(&byte) => local.push(byte),
            _ => {
                end = at;
                break;
            }
        }
    }
    let has_stray_dot = local.starts_with(b".") || local.ends_with(b".") || local.windows(2).any(|pair| pair == b"..");
    (!local.is_empty() && !has_stray_dot).then(|| (local, &text[end..]))
}

const PERMITTED: u8 = 0xa0;
const EXCLUDED: u8 = 0xa1;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn dns_constraints_cover_the_name_and_its_subdomains() {
        assert!(is_within("a.Example.com", "example.com"));
        assert!(is_within("example.com", "example.com"));
        assert!(!is_within("badexample.com", "example.com"));
        assert!(!is_within("example.com", ".example.com"));
        assert!(is_within("a.example.com", ".example.com"));
        assert!(is_within("anything", ""));
        assert!(is_parent_of_wildcard("*.example.com", "a.example.com"));
    }

    #[test]
    fn mailboxes_have_a_local_part_and_a_domain() {
        let read = |text: &'static str| Mailbox::read(text).map(|it| (String::from_utf8(it.local).unwrap(), it.domain));
        assert_eq!(read("a.b@example.com"), Some(("a.b".to_owned(), "example.com")));
        assert_eq!(read("\"a b\\\"\"@example.com"), Some(("a b\"".to_owned(), "example.com")));
        for wrong in ["", "a", "@a", ".a@b", "a..b@c", "a@b..c", "\"a@b"] {
            assert_eq!(read(wrong), None, "{wrong}");
        }
    }
}
