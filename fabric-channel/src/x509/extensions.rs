//! The X.509 extensions of a certificate, reduced to what MSP validation needs.
//!
//! Follows Go's reading: an extension that Go knows and cannot parse makes the certificate malformed; a *critical*
//! extension that Go does not evaluate makes every chain through the certificate invalid. See
//! fabric-channel/CONTRACT.md#identity-validation, step 3.

use std::collections::BTreeSet;

use bytes::Bytes;
use fabric_proto::der::{self, BOOLEAN, Elements, OCTET_STRING, number};

use crate::keys::algorithm::shown_oid;
use crate::x509::alternative_names::{AlternativeNames, URI};
use crate::x509::certificate_policies::CertificatePolicies;
use crate::x509::error::{CertificateError, malformed};
use crate::x509::name_constraints::NameConstraints;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Extensions {
    pub(crate) has_basic_constraints: bool,
    pub(crate) is_ca: bool,
    pub(crate) path_length_max: Option<u32>,
    /// False only if a key usage extension is present and lacks `keyCertSign`.
    pub(crate) may_sign_certificates: bool,
    pub(crate) subject_key_id: Option<Bytes>,
    pub(crate) authority_key_id: Option<Bytes>,
    /// False only if the extended key usage extension lists usages, and neither `serverAuth` nor `anyExtendedKeyUsage`
    /// is among them.
    pub(crate) may_authenticate_servers: bool,
    /// False only if the extended key usage extension lists usages, and neither `clientAuth` nor `anyExtendedKeyUsage`
    /// is among them.
    pub(crate) may_authenticate_clients: bool,
    pub(crate) alternative_names: Option<AlternativeNames>,
    pub(crate) name_constraints: Option<NameConstraints>,
    pub(crate) policies: CertificatePolicies,
    /// Whether the certificate has a critical extension that is not evaluated here, which makes every chain through it
    /// invalid.
    pub(crate) has_unhandled_critical: bool,
}

impl Default for Extensions {
    fn default() -> Self {
        Self {
            has_basic_constraints: false,
            is_ca: false,
            path_length_max: None,
            may_sign_certificates: true,
            subject_key_id: None,
            authority_key_id: None,
            may_authenticate_servers: true,
            may_authenticate_clients: true,
            alternative_names: None,
            name_constraints: None,
            policies: CertificatePolicies::default(),
            has_unhandled_critical: false,
        }
    }
}

impl Extensions {
    /// Reads a list of extensions.
    pub(crate) fn read(mut list: Elements<'_>) -> Result<Self, CertificateError> {
        let (mut extensions, mut seen) = (Self::default(), BTreeSet::new());
        while !list.is_empty() {
            let (oid, is_critical, value) = read_frame(&mut list).ok_or_else(|| malformed("extension"))?;
            if !seen.insert(oid) {
                return Err(malformed("an extension is repeated"));
            }
            let is_handled = extensions.take(oid, is_critical, value);
            let is_handled = is_handled.ok_or_else(|| malformed(&format!("extension {}", shown_oid(oid))))?;
            extensions.has_unhandled_critical |= is_critical && !is_handled;
        }
        Ok(extensions)
    }

    /// Records one extension: true if its meaning is evaluated, or known not to matter. None if it is malformed.
    fn take(&mut self, oid: &[u8], is_critical: bool, value: &[u8]) -> Option<bool> {
        let mut value_elements = Elements::new(value);
        if oid == AUTHORITY_INFORMATION_ACCESS {
            check_information_access(&mut value_elements)?;
            return (!is_critical).then_some(true);
        }
        let [0x55, 0x1d, kind] = oid else { return Some(false) };
        match kind {
            14 => {
                self.subject_key_id = Some(Bytes::copy_from_slice(value_elements.tagged(OCTET_STRING)?.content));
                return (!is_critical).then_some(true);
            }
            15 => {
                let usage = value_elements.bits()?;
                self.may_sign_certificates = !(0..9).any(|bit| usage.has(bit)) || usage.has(KEY_CERT_SIGN);
            }
            17 => {
                let names = AlternativeNames::read(value)?;
                let is_handled = !names.is_empty();
                self.alternative_names = Some(names);
                return Some(is_handled);
            }
            19 => self.read_basic_constraints(value_elements.inside(der::SEQUENCE)?)?,
            30 => {
                let constraints = NameConstraints::read(value)?;
                let is_handled = !constraints.has_others;
                self.name_constraints = Some(constraints);
                return Some(is_handled);
            }
            31 => check_distribution_points(value_elements.inside(der::SEQUENCE)?)?,
            32 => self.policies.read_named(value_elements.inside(der::SEQUENCE)?)?,
            33 => self.policies.read_mappings(value_elements.inside(der::SEQUENCE)?)?,
            35 => {
                let mut identifier = value_elements.inside(der::SEQUENCE)?;
                if identifier.begins_with(KEY_IDENTIFIER) {
                    self.authority_key_id = Some(Bytes::copy_from_slice(identifier.any()?.content));
                }
                return (!is_critical).then_some(true);
            }
            36 => self.policies.read_constraints(value_elements.inside(der::SEQUENCE)?)?,
            37 => self.read_extended_usage(value_elements.inside(der::SEQUENCE)?)?,
            54 => self.policies.read_inhibition(value_elements)?,
            _ => return Some(false),
        }
        Some(true)
    }

    fn read_basic_constraints(&mut self, mut constraints: Elements<'_>) -> Option<()> {
        self.has_basic_constraints = true;
        self.is_ca = if constraints.begins_with(BOOLEAN) { constraints.boolean()? } else { false };
        if constraints.begins_with(der::INTEGER) {
            let maximum = number(constraints.integer()?).filter(|maximum| *maximum >= 0)?;
            self.path_length_max = Some(u32::try_from(maximum).unwrap_or(u32::MAX));
        }
        Some(())
    }

    fn read_extended_usage(&mut self, mut usages: Elements<'_>) -> Option<()> {
        let mut all = Vec::new();
        while !usages.is_empty() {
            all.push(usages.oid()?);
        }
        let allow = |usage: &[u8]| all.is_empty() || all.iter().any(|it| *it == usage || *it == ANY_USAGE);
        self.may_authenticate_servers = allow(SERVER_AUTHENTICATION);
        self.may_authenticate_clients = allow(CLIENT_AUTHENTICATION);
        Some(())
    }
}

/// Identifier, criticality and value of the next extension.
pub(crate) fn read_frame<'a>(list: &mut Elements<'a>) -> Option<(&'a [u8], bool, &'a [u8])> {
    let mut extension = list.inside(der::SEQUENCE)?;
    let oid = extension.oid()?;
    let is_critical = if extension.begins_with(BOOLEAN) { extension.boolean()? } else { false };
    Some((oid, is_critical, extension.tagged(OCTET_STRING)?.content))
}

fn check_information_access(value: &mut Elements<'_>) -> Option<()> {
    let mut list = value.inside(der::SEQUENCE)?;
    while !list.is_empty() {
        let mut description = list.inside(der::SEQUENCE)?;
        description.oid()?;
        description.optional(URI)?;
    }
    Some(())
}

fn check_distribution_points(mut points: Elements<'_>) -> Option<()> {
    while !points.is_empty() {
        let Some(mut name) = points.inside(der::SEQUENCE)?.optional(CONSTRUCTED_0)? else { continue };
        let mut names = name.inside(CONSTRUCTED_0)?;
        while names.begins_with(URI) {
            names.any()?;
        }
    }
    Some(())
}

const AUTHORITY_INFORMATION_ACCESS: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 1, 1];
const SERVER_AUTHENTICATION: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 1];
const CLIENT_AUTHENTICATION: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 2];
const ANY_USAGE: &[u8] = &[0x55, 0x1d, 37, 0];
const KEY_CERT_SIGN: usize = 5;

const KEY_IDENTIFIER: u8 = 0x80;
const CONSTRUCTED_0: u8 = 0xa0;
