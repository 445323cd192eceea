//! The names on the allowlist: subjects, alternative names and name constraints of certificates.

use std::iter;
use std::net::Ipv6Addr;

use fabric_proto::der::{Element, Elements, SEQUENCE, SET};

use super::flaw::Flaw;
use crate::x509::alternative_names::{ADDRESS, DNS, EMAIL, URI, ascii, is_domain};
use crate::x509::distinguished_name::{BMP_STRING, T61_STRING, text};

/// Checks the encoding of a distinguished name against the allowlist. The certificate has been parsed, so every
/// attribute value is known to be a string.
pub(super) fn check_distinguished(name: Elements<'_>) -> Result<(), Flaw> {
    let is_plain = |attribute: Element<'_>| {
        let mut parts = Elements::new(attribute.content);
        let (Some(_kind), Some(value)) = (parts.any(), parts.any()) else { return false };
        // Allow only printable ASCII in T61String and BMPString, because Go has changed how it decodes these legacy
        // types.
        let is_legacy = matches!(value.tag, T61_STRING | BMP_STRING);
        let is_printable = |text: String| text.bytes().all(|byte| matches!(byte, b' '..=b'~'));
        parts.is_empty() && (!is_legacy || text(value.tag, value.content).is_some_and(is_printable))
    };
    let is_plain_set =
        |set: Element<'_>| set.tag == SET && !set.content.is_empty() && elements(set.content).all(is_plain);
    if elements(name.rest()).all(is_plain_set) {
        Ok(())
    } else {
        Err(Flaw::X509("a distinguished name in an unusual encoding"))
    }
}

/// Checks the value of a subject alternative name extension against the allowlist.
pub(super) fn check_alternative(value: &[u8], is_critical: bool) -> Result<(), Flaw> {
    let mut has_evaluated_name = false;
    for name in alternative(value) {
        let text = ascii(name.content).unwrap_or_default();
        let (is_plain, unusual) = match name.tag {
            DNS => (is_host(text), "a DNS name with a blank, an empty label or a final dot"),
            EMAIL => (is_mailbox(text), "an unusual e-mail address"),
            URI => (is_uri(text), "an unusual URI"),
            ADDRESS | OTHER_NAME | DIRECTORY_NAME | REGISTERED_ID => (true, ""),
            _ => (false, "an alternative name of an unusual kind"),
        };
        if !is_plain {
            return Err(Flaw::X509(unusual));
        }
        has_evaluated_name |= matches!(name.tag, DNS | EMAIL | URI | ADDRESS);
    }
    if is_critical && !has_evaluated_name { Err(Flaw::X509("an unknown critical extension")) } else { Ok(()) }
}

/// Checks the value of a CA's name constraints extension against the allowlist.
pub(super) fn check_constraints(value: &[u8]) -> Result<(), Flaw> {
    if subtrees(value).any(|subtree| elements(subtree.content).count() != 1) {
        return Err(Flaw::X509("a name constraint with a minimum or a maximum"));
    }
    bases(value).try_for_each(check_base)
}

/// Checks the name in one name constraint against the allowlist.
pub(super) fn check_base(base: Element<'_>) -> Result<(), Flaw> {
    check_known_refusals(base)?;
    let text = ascii(base.content).unwrap_or_default();
    let is_plain_domain = is_host(text.strip_prefix('.').unwrap_or(text)) && !text.contains(['*', '@']);
    let (is_plain, unusual) = match base.tag {
        DNS => (base.content.is_empty() || is_plain_domain, "an unusual domain in a name constraint"),
        EMAIL => (is_plain_domain || is_mailbox(text), "an unusual e-mail address in a name constraint"),
        URI => (is_plain_domain, "an unusual domain in a name constraint"),
        ADDRESS => {
            let (address, mask) = base.content.split_at(base.content.len() / 2);
            let has_host_bits = address.iter().zip(mask).any(|(address, mask)| address & !mask != 0);
            (!has_host_bits, "a name constraint whose address has bits outside of its mask")
        }
        _ => (false, "a name constraint on something other than domains, e-mail addresses, URIs and IP addresses"),
    };
    if is_plain { Ok(()) } else { Err(Flaw::X509(unusual)) }
}

/// Checks an alternative name or the name in a constraint for what Go 1.27 refuses and earlier versions read.
pub(super) fn check_known_refusals(name: Element<'_>) -> Result<(), Flaw> {
    match (name.tag, name.content) {
        // 16 octets are an IPv6 address. In a name constraint, a mask of the same length follows, which makes 32.
        (ADDRESS, octets) if matches!(octets.len(), 16 | 32) => {
            let is_mapped = octets.first_chunk().is_some_and(|first| Ipv6Addr::from(*first).to_ipv4_mapped().is_some());
            if is_mapped { Err(Flaw::MappedAddress) } else { Ok(()) }
        }
        (EMAIL, address) if memchr::memchr_iter(b'@', address).nth(1).is_some() => Err(Flaw::MailDomain),
        _ => Ok(()),
    }
}

/// The names in the value of the extension with alternative names.
pub(super) fn alternative(value: &[u8]) -> impl Iterator<Item = Element<'_>> {
    elements(value).take(1).flat_map(|list| elements(list.content))
}

/// The permitted and the excluded names in the value of the extension with name constraints.
pub(super) fn bases(value: &[u8]) -> impl Iterator<Item = Element<'_>> {
    subtrees(value).filter_map(|subtree| elements(subtree.content).next())
}

fn subtrees(value: &[u8]) -> impl Iterator<Item = Element<'_>> {
    let lists = elements(value).take(1).flat_map(|both| elements(both.content));
    lists.flat_map(|list| elements(list.content)).filter(|subtree| subtree.tag == SEQUENCE)
}

fn elements(content: &[u8]) -> impl Iterator<Item = Element<'_>> {
    let mut elements = Elements::new(content);
    iter::from_fn(move || elements.any())
}

/// True for labels of visible characters, within the lengths that DNS allows.
fn is_host(text: &str) -> bool {
    (1..=253).contains(&text.len()) && is_domain(text) && text.split('.').all(|label| label.len() <= 63)
}

/// True for an e-mail address without quotes or escapes.
fn is_mailbox(text: &str) -> bool {
    let is_atom = |atom: &str| !atom.is_empty() && consists_of(atom, "!#$%&'*+-/=?^_`{|}~");
    text.split_once('@').is_some_and(|(local, domain)| {
        local.len() <= 64 && local.split('.').all(is_atom) && is_host(domain) && consists_of(domain, ".-_")
    })
}

/// True for `scheme://host[:port][/path]` and for `scheme:path`, without a user, a query, a fragment or escapes.
fn is_uri(text: &str) -> bool {
    let Some((scheme, rest)) = text.split_once(':') else { return false };
    let (has_plain_host, path) = match rest.strip_prefix("//") {
        Some(rest) => {
            let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
            let (host, port) = authority.split_once(':').unwrap_or((authority, "0"));
            let is_port = port.starts_with(|first: char| first.is_ascii_digit()) && port.parse::<u16>().is_ok();
            (is_host(host) && consists_of(host, ".-_") && is_port, path)
        }
        None => (!rest.is_empty(), rest),
    };
    scheme.starts_with(|first: char| first.is_ascii_alphabetic())
        && consists_of(scheme, "+-.")
        && has_plain_host
        && consists_of(path, "-._~!$&'()*+,;=:@/")
}

/// True if the text has only letters, digits and these other characters.
fn consists_of(text: &str, others: &str) -> bool {
    text.chars().all(|character| character.is_ascii_alphanumeric() || others.contains(character))
}

// Tags of the kinds of `GeneralName` that Go skips.
const OTHER_NAME: u8 = 0xa0;
const DIRECTORY_NAME: u8 = 0xa4;
const REGISTERED_ID: u8 = 0x88;
