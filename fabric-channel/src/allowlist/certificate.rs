//! The certificates and revocation lists on the allowlist: the profile of RFC 5280 in DER, as common authorities issue
//! it.

use fabric_proto::der::{self, BOOLEAN, Element, Elements, INTEGER, OCTET_STRING, SEQUENCE};
use fabric_proto::ecdsa::EcdsaSignature;

use super::encoding::{has_only_tags, is_der, read_pem};
use super::flaw::Flaw;
use super::names;
use crate::keys::algorithm::{Hash, KeyAlgorithm, SignatureAlgorithm, signature_algorithm_of};
use crate::keys::rsa_key::RsaKey;
use crate::x509::certificate::Certificate;
use crate::x509::extensions::read_frame;

/// Checks that a PEM certificate has a form that all releases of Fabric read alike, and returns it parsed.
pub(super) fn check_pem(text: &[u8]) -> Result<Certificate, Flaw> {
    let certificate = Certificate::from_pem(text)?;
    check(&certificate)?;
    read_pem(text)?;
    Ok(certificate)
}

/// Checks a root certificate in PEM against the allowlist. Unlike with other certificates, the issuer's name is checked
/// too, because a listed root need not be self-signed.
pub(super) fn check_root(text: &[u8]) -> Result<(), Flaw> {
    let root = check_pem(text)?;
    names::check_distinguished(Elements::new(der::read(root.issuer_der()).map_or(&[], |name| name.content)))
}

/// Checks a certificate only for the names and name constraints that the newest releases of Fabric are known to refuse.
///
/// # Errors
/// A flaw that [stops peers](Flaw::stops_peers).
pub fn check_known_refusals(certificate: &Certificate) -> Result<(), Flaw> {
    let extensions = certificate.extensions();
    let alternative = extensions.alternative_names.iter().flat_map(|names| names::alternative(&names.raw));
    let constraints = extensions.name_constraints.iter().flat_map(|constraints| names::bases(&constraints.raw));
    alternative.chain(constraints).try_for_each(names::check_known_refusals)
}

/// Checks a parsed certificate against the allowlist, except for its issuer's name. That name is the subject of a CA
/// certificate, which is checked when the CA is added.
fn check(certificate: &Certificate) -> Result<(), Flaw> {
    check_known_refusals(certificate)?;
    let parts = Parts::read(certificate.der()).ok_or(Flaw::X509("an encoding or a field that is not usual"))?;
    demand(parts.serial.len() <= SERIAL_OCTETS_MAX, "a serial number of more than 20 octets")?;
    demand(parts.validity.iter().all(is_plain_time), "a time without seconds, or not in UTC")?;
    names::check_distinguished(parts.subject)?;
    check_key(certificate, parts.key)?;
    // Allow SHA-1 on a self-issued RSA root. No verifier checks that signature, and many public roots have such a one.
    let is_old_root = certificate.is_ca()
        && certificate.subject_der() == certificate.issuer_der()
        && signature_algorithm_of(parts.algorithm) == Some(SignatureAlgorithm::RsaPkcs1(Hash::Sha1));
    if !is_old_root {
        check_signature(parts.algorithm, parts.signature)?;
    }
    let mut extensions = parts.extensions;
    while !extensions.is_empty() {
        check_extension(extensions.any().ok_or(MALFORMED_EXTENSION)?)?;
    }
    Ok(())
}

/// Checks a revocation list, in PEM or DER, against the allowlist. The MSP has already parsed the list.
pub(super) fn check_revocation_list(list: &[u8]) -> Result<(), Flaw> {
    let decoded = if list.starts_with(b"-----") { Some(read_pem(list)?) } else { None };
    let read = || {
        let (mut fields, algorithm, signature) = read_signed(decoded.as_deref().unwrap_or(list))?;
        let is_version_known = fields.optional(INTEGER)?.is_none_or(|version| version.rest() == [1]);
        (is_version_known && fields.tagged(SEQUENCE)?.content == algorithm).then_some((algorithm, signature))
    };
    let (algorithm, signature) = read().ok_or(Flaw::X509("an encoding or a field that is not usual"))?;
    check_signature(algorithm, signature)
}

/// The fields of a certificate that has no unique identifiers, and nothing after any of its fields.
struct Parts<'a> {
    serial: &'a [u8],
    validity: [Element<'a>; 2],
    subject: Elements<'a>,
    key: Elements<'a>,
    extensions: Elements<'a>,
    algorithm: &'a [u8],
    signature: &'a [u8],
}

impl<'a> Parts<'a> {
    fn read(certificate: &'a [u8]) -> Option<Self> {
        let (mut fields, algorithm, signature) = read_signed(certificate)?;
        // A certificate without a version field has version 1. Allow that, because OpenSSL issues it unless it is told
        // to add extensions.
        let is_version_3 = match fields.optional(VERSION)? {
            Some(version) => (version.rest() == [INTEGER, 1, 2]).then_some(true)?,
            None => false,
        };
        let serial = der::strip_leading_zeros(fields.integer()?);
        let (_algorithm, _issuer) = (fields.any()?, fields.any()?);
        let mut times = fields.inside(SEQUENCE)?;
        let validity = [times.any()?, times.any()?];
        let (subject, key) = (fields.inside(SEQUENCE)?, fields.inside(SEQUENCE)?);
        let extensions = match fields.optional(EXTENSIONS)? {
            Some(mut list) => list.inside(SEQUENCE).filter(|_| is_version_3 && list.is_empty())?,
            None => Elements::new(&[]),
        };
        let parts = Self { serial, validity, subject, key, extensions, algorithm, signature };
        (times.is_empty() && fields.is_empty()).then_some(parts)
    }
}

/// The signed fields, the signature's algorithm and the signature of a certificate or a revocation list.
///
/// Go ignores bytes after the signature, and undoes a shift by unused bits. Each such encoding is another identity to
/// Fabric, so one administrator could count as several.
fn read_signed(bytes: &[u8]) -> Option<(Elements<'_>, &[u8], &[u8])> {
    let mut parts = Elements::new(bytes).inside(SEQUENCE).filter(|_| is_der(bytes))?;
    let (fields, algorithm) = (parts.inside(SEQUENCE)?, parts.tagged(SEQUENCE)?.content);
    let signature = whole_octets(&mut parts)?;
    parts.is_empty().then_some((fields, algorithm, signature))
}

/// The content of a BIT STRING without unused bits.
fn whole_octets<'a>(elements: &mut Elements<'a>) -> Option<&'a [u8]> {
    elements.tagged(der::BIT_STRING)?.content.strip_prefix(&[0])
}

fn is_plain_time(time: &Element<'_>) -> bool {
    matches!((time.tag, time.content.len()), (UTC_TIME, 13) | (GENERALIZED_TIME, 15)) && time.content.ends_with(b"Z")
}

fn check_signature(algorithm: &[u8], signature: &[u8]) -> Result<(), Flaw> {
    let mut identifier = Elements::new(algorithm);
    let parameters = identifier.any().map(|_| identifier.rest()).unwrap_or_default();
    let is_usual = match signature_algorithm_of(algorithm) {
        Some(algorithm) if algorithm.is_over_sha1() => false,
        Some(SignatureAlgorithm::Ecdsa(_)) => {
            parameters.is_empty() && EcdsaSignature::parse_strict(signature).is_some()
        }
        Some(SignatureAlgorithm::Ed25519) => parameters.is_empty(),
        Some(SignatureAlgorithm::RsaPkcs1(_)) => matches!(parameters, [] | [NULL, 0]),
        Some(SignatureAlgorithm::RsaPss(_)) => is_der(parameters),
        Some(SignatureAlgorithm::Unsupported) | None => false,
    };
    demand(is_usual, "a signature that is not plain ECDSA, Ed25519 or RSA over SHA-2")
}

fn check_key(certificate: &Certificate, mut key: Elements<'_>) -> Result<(), Flaw> {
    let mut read = || {
        let mut identifier = key.inside(SEQUENCE)?;
        let (_algorithm, _parameters) = (identifier.any(), identifier.any());
        whole_octets(&mut key).filter(|_| identifier.is_empty() && key.is_empty())
    };
    let octets = read().ok_or(Flaw::X509("a key in an unusual encoding"))?;
    let key = certificate.public_key();
    match key.algorithm() {
        KeyAlgorithm::Ecdsa(_) => Ok(()),
        KeyAlgorithm::Ed25519 => {
            demand(!key.cannot_verify(SignatureAlgorithm::Ed25519, &[]), "a key in an unusual encoding")
        }
        KeyAlgorithm::Rsa => {
            let is_usual =
                |key: RsaKey<'_>| key.encode() == octets && key.is_usable() && RSA_BITS.contains(&key.bits());
            demand(RsaKey::read(octets).is_some_and(is_usual), "an RSA key that is not one of 2048 to 8192 bits")
        }
        KeyAlgorithm::Unknown => Err(Flaw::X509("a key of an unknown kind")),
    }
}

/// Checks the parts of an X.509 extension that Go's parser skips today, and might refuse one day. Parsing the
/// certificate has already checked the parts that Go evaluates.
fn check_extension(extension: Element<'_>) -> Result<(), Flaw> {
    let (oid, is_critical, value) = read_frame(&mut Elements::new(extension.raw)).ok_or(MALFORMED_EXTENSION)?;
    // Demand DER only inside standard extensions, which Go may learn to parse. A private extension may hold anything,
    // as the attributes of Fabric CA do.
    let is_standard = oid.starts_with(&STANDARD_EXTENSIONS) || oid.starts_with(&INTERNET_EXTENSIONS);
    let is_framed = has_only_tags(Elements::new(extension.content), &[der::OBJECT_IDENTIFIER, BOOLEAN, OCTET_STRING]);
    if !is_framed || is_standard && !is_der(value) {
        return Err(MALFORMED_EXTENSION);
    }
    let content = Elements::new(der::read(value).map_or(&[], |element| element.content));
    match oid.strip_prefix(&STANDARD_EXTENSIONS) {
        Some([SUBJECT_KEY_ID]) => demand(!content.is_empty(), "an empty key identifier"),
        Some([AUTHORITY_KEY_ID]) => {
            demand(has_only_tags(content, &[0x80, 0xa1, 0x82]), "an unusual authority key identifier")
        }
        Some([KEY_USAGE]) => {
            let usages = Elements::new(value).bits();
            demand(usages.is_some_and(|usages| (0..9).any(|bit| usages.has(bit))), "an empty key usage")
        }
        Some([EXTENDED_KEY_USAGE]) => demand(!content.is_empty(), "an empty list of extended key usages"),
        Some([BASIC_CONSTRAINTS]) => demand(are_plain_basic_constraints(content), "unusual basic constraints"),
        Some([ALTERNATIVE_NAMES]) => names::check_alternative(value, is_critical),
        Some([NAME_CONSTRAINTS]) => names::check_constraints(value),
        Some([DISTRIBUTION_POINTS | CERTIFICATE_POLICIES]) => Ok(()),
        // Refuse these extensions, because Go evaluates them only since version 1.24, so releases of Fabric differ.
        Some([POLICY_MAPPINGS | POLICY_CONSTRAINTS | INHIBIT_ANY_POLICY]) => {
            Err(Flaw::X509("policy mappings or policy constraints"))
        }
        _ => demand(!is_critical, "an unknown critical extension"),
    }
}

fn are_plain_basic_constraints(mut content: Elements<'_>) -> bool {
    content.optional(BOOLEAN).is_some()
        && content.optional(INTEGER).is_some_and(|length| length.is_none_or(|length| length.rest().len() <= 4))
        && content.is_empty()
}

/// Fails with [`Flaw::X509`] unless `condition` holds. `unusual` describes the offending part for the error message.
fn demand(condition: bool, unusual: &'static str) -> Result<(), Flaw> {
    if condition { Ok(()) } else { Err(Flaw::X509(unusual)) }
}

const MALFORMED_EXTENSION: Flaw = Flaw::X509("an extension that is not in DER");

const SERIAL_OCTETS_MAX: usize = 20;
const RSA_BITS: std::ops::RangeInclusive<usize> = 2048..=8192;

const NULL: u8 = 0x05;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;

/// 1.3.6.1.5.5.7.1, the arc of the PKIX certificate extensions.
const INTERNET_EXTENSIONS: [u8; 7] = [0x2b, 6, 1, 5, 5, 7, 1];
/// 2.5.29, the arc of the standard extensions. The constants below are the last components of their identifiers.
const STANDARD_EXTENSIONS: [u8; 2] = [0x55, 0x1d];
const SUBJECT_KEY_ID: u8 = 14;
const KEY_USAGE: u8 = 15;
const ALTERNATIVE_NAMES: u8 = 17;
const BASIC_CONSTRAINTS: u8 = 19;
const NAME_CONSTRAINTS: u8 = 30;
const DISTRIBUTION_POINTS: u8 = 31;
const CERTIFICATE_POLICIES: u8 = 32;
const POLICY_MAPPINGS: u8 = 33;
const AUTHORITY_KEY_ID: u8 = 35;
const POLICY_CONSTRAINTS: u8 = 36;
const EXTENDED_KEY_USAGE: u8 = 37;
const INHIBIT_ANY_POLICY: u8 = 54;
