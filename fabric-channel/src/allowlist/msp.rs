//! The MSP definitions on the allowlist.

use std::collections::BTreeSet;

use super::encoding::Field::{Content, List, Number};
use super::encoding::{check_fields, read_pem};
use super::findings::Findings;
use super::flaw::Flaw;
use super::{certificate, names};
use crate::msp::manager::Msps;
use crate::msp::provider::Msp;
use crate::wire_fields::{contents, last_content};
use crate::x509::alternative_names::DNS;
use crate::x509::certificate::Certificate;

/// Checks an encoded `MSPConfig` against the allowlist. `before` is the definition that it replaces: certificates and
/// revocation lists that are already in the same list there are not checked.
pub(super) fn check(msps: &Msps, place: &str, before: &[u8], definition: &[u8], findings: &mut Findings) {
    let (before, config) = (last_content(before, 2), last_content(definition, 2));
    let id = std::str::from_utf8(last_content(config, 1)).unwrap_or_default();
    let Some(msp) = msps.msp(id) else { return findings.note(|| place.to_owned(), Err(Flaw::IdemixMsp)) };
    let new_entries = |field| {
        let known: BTreeSet<_> = contents(before, field).collect();
        contents(config, field).enumerate().filter(move |(_, entry)| !known.contains(entry))
    };
    let enrolment = Constraints::of_identities(msp);
    let tls = Constraints::of(msp.tls_roots().iter().chain(msp.tls_intermediates()));
    for (field, list, above) in [
        (2, "root certificate", None),
        (3, "intermediate certificate", Some(&enrolment)),
        (4, "admin certificate", Some(&enrolment)),
        (9, "TLS root certificate", None),
        (10, "TLS intermediate certificate", Some(&tls)),
    ] {
        for (index, pem) in new_entries(field) {
            let verdict = match above {
                Some(above) => certificate::check_pem(pem).and_then(|certificate| above.check(&certificate)),
                None => certificate::check_root(pem),
            };
            findings.note(|| format!("{place}: {list} {index}"), verdict);
        }
    }
    for (index, list) in new_entries(5) {
        findings.note(|| format!("{place}: revocation list {index}"), certificate::check_revocation_list(list));
    }
    let unreadable = msp.unreadable().map_or(Ok(()), |why| Err(Flaw::Msp(why.to_owned())));
    findings.note(|| place.to_owned(), unreadable.and_then(|()| check_form(definition)));
}

fn check_form(definition: &[u8]) -> Result<(), Flaw> {
    check_fields(definition, [Number, Content])?;
    let config = last_content(definition, 2);
    check_fields(config, [Content, List, List, List, List, Content, List, Content, List, List, Content])?;
    check_fields(last_content(config, 8), [Content, Content])?;
    let node_units = last_content(config, 11);
    check_fields(node_units, [Number, Content, Content, Content, Content])?;
    let mut units = contents(config, 7).chain((2..=5).flat_map(|field| contents(node_units, field)));
    units.try_for_each(|unit| {
        check_fields(unit, [Content, Content])?;
        // Check only the PEM form of an OU's certificate. Once decoded, it equals one of the MSP's CA certificates,
        // which are checked on their own.
        match last_content(unit, 1) {
            [] => Ok(()),
            pem => read_pem(pem).map(drop),
        }
    })
}

/// A summary of the name constraints of a set of CAs: just the features that releases of Fabric evaluate differently.
pub(super) struct Constraints {
    /// The `GeneralName` tags (DNS, e-mail, …) for which some CA has a constraint that is not on the allowlist.
    unlisted_kinds: BTreeSet<u8>,
    has_domains: bool,
}

impl Constraints {
    /// The name constraints of the authorities that issue an MSP's identities.
    pub(super) fn of_identities(msp: &Msp) -> Self {
        Self::of(msp.roots().iter().chain(msp.intermediates()))
    }

    fn of<'a>(authorities: impl Iterator<Item = &'a Certificate>) -> Self {
        let mut read = Self { unlisted_kinds: BTreeSet::new(), has_domains: false };
        let constraints = authorities.filter_map(|authority| authority.extensions().name_constraints.as_ref());
        for base in constraints.flat_map(|constraints| names::bases(&constraints.raw)) {
            read.has_domains |= base.tag == DNS;
            read.unlisted_kinds.extend(names::check_base(base).is_err().then_some(base.tag));
        }
        read
    }

    /// Checks that all releases of Fabric agree on whether these name constraints permit the certificate's alternative
    /// names.
    pub(super) fn check(&self, certificate: &Certificate) -> Result<(), Flaw> {
        let extension = certificate.extensions().alternative_names.iter();
        extension.flat_map(|names| names::alternative(&names.raw)).try_for_each(|name| {
            if self.unlisted_kinds.contains(&name.tag) {
                return Err(Flaw::Authority("an authority with an unusual constraint on one of its names"));
            }
            // Refuse a wildcard name under DNS constraints, because Go has changed in patch releases how it matches the
            // two.
            if self.has_domains && name.tag == DNS && name.content.starts_with(b"*") {
                return Err(Flaw::Authority("an authority with name constraints, and the certificate a wildcard name"));
            }
            Ok(())
        })
    }
}
