//! Building of certificate chains up to the roots of one MSP.
//!
//! Follows Go's chain builder as Fabric calls it: the time of verification is one second after the start of validity of
//! the certificate in question, so expiry never decides; extended key usage, if present anywhere in the chain, must
//! allow server authentication; and there has to be *exactly one* chain, since with two the certifying authorities
//! would be ambiguous. See fabric-channel/CONTRACT.md#identity-validation, step 3.

mod policies;

use std::collections::BTreeSet;

use aws_lc_rs::digest::{self, Digest};
use bytes::Bytes;
use thiserror::Error;

use crate::keys::hashed;
use crate::limits::{CHAIN_SIGNATURE_CHECKS_MAX, CLIENT_INTERMEDIATE_CHECKS_MAX};
use crate::x509::certificate::Certificate;
use crate::x509::error::CertificateError;

/// Why there is no single valid chain from a certificate to a root.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ChainError {
    /// No certificate authority of the MSP has signed the certificate.
    #[error("no certificate authority of this MSP has issued it")]
    UnknownAuthority,
    /// The start of the certificate's validity lies outside of the validity of a certificate in its chain.
    #[error("its validity starts outside of the validity of a certificate in its chain")]
    OutsideOfValidity,
    /// A critical extension that is not evaluated.
    #[error("a certificate in its chain has a critical extension that is not understood")]
    CriticalExtension,
    /// A certificate in the chain may not issue certificates.
    #[error("a certificate in its chain is not a certificate authority")]
    NotAnAuthority,
    /// More certificates below an authority than its path length allows.
    #[error("its chain is longer than a certificate authority in it allows")]
    PathTooLong,
    /// An extended key usage without server authentication.
    #[error("the extended key usage of a certificate in its chain does not include server authentication")]
    KeyUsage,
    /// Forbidden by the name constraints of a certificate authority.
    #[error("a certificate authority in its chain does not allow its names")]
    NameConstraint,
    /// The chain violates the policy constraints or policy mappings of an authority.
    #[error("its chain does not keep to the certificate policies that an authority in it demands")]
    Policies,
    /// More than one chain.
    #[error("{0} different chains lead to roots of this MSP; exactly one must")]
    Several(usize),
    /// The search reached its limit of signature checks.
    #[error("more than {CHAIN_SIGNATURE_CHECKS_MAX} signatures would have to be checked to find its chain")]
    TooManyChecks,
    /// A possible issuer has a key with which Go verifies signatures and AWS-LC does not.
    #[error("a signature in its chain cannot be checked: use RSA keys of 2048 to 8192 bits, or canonical Ed25519 keys")]
    Unverifiable,
}

/// A certificate, its issuer, and so on up to a root. Never empty.
pub(crate) type Chain = Vec<Certificate>;

/// Root and intermediate certificates of one MSP.
#[derive(Debug, Clone, Default)]
pub(crate) struct CaTree {
    roots: Vec<Certificate>,
    intermediates: Vec<Certificate>,
}

impl CaTree {
    /// Builds the set of an MSP's CAs. Repeated certificates count once.
    pub(crate) fn new(roots: Vec<Certificate>, intermediates: Vec<Certificate>) -> Self {
        Self { roots: without_repeats(roots), intermediates: without_repeats(intermediates) }
    }

    pub(crate) fn roots(&self) -> &[Certificate] {
        &self.roots
    }

    pub(crate) fn intermediates(&self) -> &[Certificate] {
        &self.intermediates
    }

    /// The chain from `certificate` to a root. Fails unless there is exactly one, as Fabric demands.
    pub(crate) fn unique_chain(&self, certificate: &Certificate) -> Result<Chain, ChainError> {
        let now_unix_s = certificate.not_before_unix_s() + 1;
        if now_unix_s == NO_TIME_UNIX_S {
            return Err(ChainError::OutsideOfValidity);
        }
        let mut search = Search::new(self, Some(now_unix_s));
        let mut chains = search.run(certificate)?;
        // A possible issuer's signature could not be checked here. Peers can check it and may find a second chain
        // through it, so refuse the certificate.
        if search.has_unverifiable {
            return Err(ChainError::Unverifiable);
        }
        retain_valid(&mut chains, check_server_usage)?;
        if chains.len() > 1 {
            return Err(ChainError::Several(chains.len()));
        }
        let chain = chains.pop().ok_or(ChainError::UnknownAuthority)?;
        check_host_name_without_alternative_names(&chain)?;
        Ok(chain)
    }

    /// The chain from one of the MSP's CAs to its root. `None` if key usage or path length forbid that CA to issue
    /// certificates.
    pub(crate) fn issuing_chain(&self, authority: &Certificate) -> Option<Chain> {
        let chain = self.unique_chain(authority).ok()?;
        let has_room = chain.iter().enumerate().all(|(below, link)| allows_path_length(link, below));
        (has_room && authority.may_sign_certificates()).then_some(chain)
    }

    /// Checks that some chain leads from a TLS certificate to a root, and that either a client or a server may use it.
    /// Validity is that at `now_unix_s`; without it dates are not checked.
    pub(crate) fn check_tls(&self, certificate: &Certificate, now_unix_s: Option<i64>) -> Result<(), ChainError> {
        let mut chains = Search::new(self, now_unix_s).run(certificate)?;
        retain_valid(&mut chains, check_tls_usage)
    }

    /// Checks that some chain leads from the certificate of a TLS client to a root, at this time.
    pub(crate) fn check_tls_client(&self, certificate: &Certificate, now_unix_s: i64) -> Result<(), ChainError> {
        let mut search = Search::new(self, Some(now_unix_s));
        search.intermediates_left = CLIENT_INTERMEDIATE_CHECKS_MAX;
        let mut chains = search.run(certificate)?;
        retain_valid(&mut chains, check_client_usage)
    }

    /// Rewrites the issuer's ECDSA signature on the certificate to its low-S form, in which Fabric compares identities.
    /// An ECDSA-signed certificate must have a chain, which gives the curve. Other certificates are returned unchanged.
    pub(crate) fn sanitise(&self, certificate: &Certificate) -> Result<Certificate, SanitiseError> {
        if !certificate.is_ecdsa_signed() {
            return Ok(certificate.clone());
        }
        if certificate.is_ca() && certificate.is_signed_by(certificate) {
            let sanitised = certificate.sanitised_by(certificate)?;
            let alone = Self::new(vec![sanitised.clone()], Vec::new());
            alone.unique_chain(&sanitised)?;
            return Ok(sanitised);
        }
        let chain = self.unique_chain(certificate)?;
        // A listed root that is not self-signed has no issuer to take the curve from.
        let issuer = chain.get(1).ok_or(SanitiseError::RootNotSelfSigned)?;
        Ok(certificate.sanitised_by(issuer)?)
    }
}

/// Why a certificate cannot be brought into the form in which identities are compared.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum SanitiseError {
    /// The certificate has no single valid chain.
    #[error(transparent)]
    Chain(#[from] ChainError),
    /// Listed as a root but not self-signed.
    #[error("it is listed as a root but is not signed by its own key, or may not sign certificates")]
    RootNotSelfSigned,
    /// The certificate or its signature is malformed.
    #[error(transparent)]
    Certificate(#[from] CertificateError),
}

/// The identifier of a chain of certificate authorities: the hash over their concatenated DER.
pub(crate) fn certifiers_identifier(authorities: &[Certificate], algorithm: &'static digest::Algorithm) -> Digest {
    let mut context = digest::Context::new(algorithm);
    for authority in authorities {
        hashed::count(authority.der());
        context.update(authority.der());
    }
    context.finish()
}

struct Search<'a> {
    tree: &'a CaTree,
    /// The time at which certificates must be valid. If `None`, dates are not checked.
    now_unix_s: Option<i64>,
    checks: usize,
    /// How many more times the search may try an intermediate CA as an issuer.
    intermediates_left: usize,
    has_unverifiable: bool,
    chains: Vec<Chain>,
    last_refusal: Option<ChainError>,
}

impl<'a> Search<'a> {
    fn new(tree: &'a CaTree, now_unix_s: Option<i64>) -> Self {
        Self {
            tree,
            now_unix_s,
            checks: 0,
            intermediates_left: usize::MAX,
            has_unverifiable: false,
            chains: Vec::new(),
            last_refusal: None,
        }
    }

    /// All chains from the leaf to a root; at least one.
    fn run(&mut self, leaf: &Certificate) -> Result<Vec<Chain>, ChainError> {
        self.check_alone(leaf)?;
        if self.tree.roots.contains(leaf) {
            self.chains.push(vec![leaf.clone()]);
        } else {
            self.extend(&vec![leaf.clone()]);
        }
        if self.chains.is_empty() {
            return Err(self.last_refusal.take().unwrap_or(ChainError::UnknownAuthority));
        }
        Ok(std::mem::take(&mut self.chains))
    }

    /// Tries every authority that could have issued the last certificate of `chain`.
    fn extend(&mut self, chain: &Chain) {
        let Some(child) = chain.last() else { return };
        for root in likely_issuers(&self.tree.roots, child) {
            if self.has_issued(chain, child, root) && self.may_extend(chain, root, false) {
                self.chains.push(appended(chain, root));
            }
        }
        for intermediate in likely_issuers(&self.tree.intermediates, child) {
            if self.intermediates_left == 0 {
                self.last_refusal = Some(ChainError::TooManyChecks);
                return;
            }
            self.intermediates_left -= 1;
            if self.has_issued(chain, child, intermediate) && self.may_extend(chain, intermediate, true) {
                self.extend(&appended(chain, intermediate));
            }
        }
    }

    /// True if the candidate has signed the child. Once the limit of checks is reached, no further candidate is tried,
    /// and the chains found so far are the result.
    fn has_issued(&mut self, chain: &[Certificate], child: &Certificate, candidate: &Certificate) -> bool {
        self.checks += 1;
        if self.checks > CHAIN_SIGNATURE_CHECKS_MAX {
            self.last_refusal = Some(ChainError::TooManyChecks);
            return false;
        }
        if is_in_chain(chain, candidate) {
            return false;
        }
        if child.is_unverifiable_under(candidate) {
            self.has_unverifiable = true;
            self.last_refusal = Some(ChainError::Unverifiable);
            return false;
        }
        child.is_signed_by(candidate)
    }

    /// Whether `authority` may extend `chain`. If not, records the reason in `last_refusal`.
    fn may_extend(&mut self, chain: &[Certificate], authority: &Certificate, is_intermediate: bool) -> bool {
        let refusal = match self.check_alone(authority) {
            Err(error) => error,
            Ok(()) if is_intermediate && !authority.is_ca() => ChainError::NotAnAuthority,
            Ok(()) if !allows_path_length(authority, chain.len() - 1) => ChainError::PathTooLong,
            Ok(()) => return true,
        };
        self.last_refusal = Some(refusal);
        false
    }

    fn check_alone(&self, certificate: &Certificate) -> Result<(), ChainError> {
        if certificate.extensions().has_unhandled_critical {
            return Err(ChainError::CriticalExtension);
        }
        let validity = certificate.not_before_unix_s()..=certificate.not_after_unix_s();
        if self.now_unix_s.is_some_and(|now| !validity.contains(&now)) {
            return Err(ChainError::OutsideOfValidity);
        }
        Ok(())
    }
}

/// The CAs whose subject is the issuer of `child`, in the order in which Go tries them. First come those whose key
/// identifier is the one that `child` names, then those where only one of the two has an identifier.
fn likely_issuers<'a>(authorities: &'a [Certificate], child: &Certificate) -> Vec<&'a Certificate> {
    let named = authorities.iter().filter(|authority| authority.subject_der() == child.issuer_der());
    let mut named: Vec<_> = named.collect();
    let wanted = child.authority_key_id().unwrap_or_default();
    named.sort_by_key(|authority| {
        let id = authority.subject_key_id().unwrap_or_default();
        (id != wanted, id.is_empty() == wanted.is_empty())
    });
    named
}

fn allows_path_length(authority: &Certificate, intermediates: usize) -> bool {
    let extensions = authority.extensions();
    match extensions.path_length_max {
        Some(maximum) if extensions.has_basic_constraints => intermediates <= maximum as usize,
        _ => true,
    }
}

/// Keeps the chains that pass the checks on names, policies and key usage. Returns the last refusal if none does.
fn retain_valid(
    chains: &mut Vec<Chain>,
    check_usage: fn(&[Certificate]) -> Result<(), ChainError>,
) -> Result<(), ChainError> {
    let mut refusal = ChainError::UnknownAuthority;
    let check = |chain: &Chain| {
        check_names(chain)?;
        if !policies::are_valid(chain) {
            return Err(ChainError::Policies);
        }
        check_usage(chain)
    };
    chains.retain(|chain| match check(chain) {
        Ok(()) => true,
        Err(error) => {
            refusal = error;
            false
        }
    });
    if chains.is_empty() { Err(refusal) } else { Ok(()) }
}

/// Checks that the extended key usages of every certificate in the chain allow server authentication.
fn check_server_usage(chain: &[Certificate]) -> Result<(), ChainError> {
    if chain.iter().all(Certificate::may_authenticate_servers) { Ok(()) } else { Err(ChainError::KeyUsage) }
}

/// Checks that the extended key usages allow server authentication throughout the chain, or client authentication
/// throughout.
fn check_tls_usage(chain: &[Certificate]) -> Result<(), ChainError> {
    check_client_usage(chain).or_else(|_| check_server_usage(chain))
}

/// Checks that the extended key usages of every certificate in the chain allow client authentication.
fn check_client_usage(chain: &[Certificate]) -> Result<(), ChainError> {
    if chain.iter().all(Certificate::may_authenticate_clients) { Ok(()) } else { Err(ChainError::KeyUsage) }
}

/// Checks that the name constraints of every CA in the chain allow the alternative names of the certificates below it.
fn check_names(chain: &[Certificate]) -> Result<(), ChainError> {
    for (position, certificate) in chain.iter().enumerate() {
        let Some(names) = &certificate.extensions().alternative_names else {
            continue;
        };
        for authority in &chain[position + 1..] {
            if let Some(constraints) = &authority.extensions().name_constraints
                && !constraints.allow(names)
            {
                return Err(ChainError::NameConstraint);
            }
        }
    }
    Ok(())
}

/// A rule of old Go versions that Fabric keeps: under name constraints, a common name that looks like a host name needs
/// alternative names beside it.
fn check_host_name_without_alternative_names(chain: &[Certificate]) -> Result<(), ChainError> {
    let Some((leaf, authorities)) = chain.split_first() else {
        return Ok(());
    };
    let is_concerned = leaf.extensions().alternative_names.is_none() && leaf.common_name().is_some_and(is_host_name);
    let is_constrained = authorities.iter().any(|authority| authority.extensions().name_constraints.is_some());
    if is_concerned && is_constrained {
        return Err(ChainError::NameConstraint);
    }
    Ok(())
}

fn is_host_name(text: &str) -> bool {
    let text = text.strip_suffix('.').unwrap_or(text);
    let is_label = |(position, label): (usize, &str)| {
        position == 0 && label == "*"
            || !label.is_empty()
                && !label.starts_with('-')
                && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b':'))
    };
    !text.is_empty() && text.split('.').enumerate().all(is_label)
}

/// True if `candidate` is already in the chain, so that cross-signed CAs cannot form a loop. Certificates count as the
/// same if subject, key and alternative names are equal. As in Go, the search ends with false at a certificate with the
/// same subject and key if only one of the two has alternative names.
fn is_in_chain(chain: &[Certificate], candidate: &Certificate) -> bool {
    let names = |certificate: &Certificate| {
        let names = &certificate.extensions().alternative_names;
        names.as_ref().map(|names| names.raw.clone())
    };
    let same = chain
        .iter()
        .filter(|link| link.subject_der() == candidate.subject_der() && link.spki_der() == candidate.spki_der());
    let wanted = names(candidate);
    same.map(names)
        .find(|names| names.is_some() != wanted.is_some() || *names == wanted)
        .is_some_and(|names| names == wanted)
}

fn appended(chain: &[Certificate], certificate: &Certificate) -> Chain {
    let mut longer = chain.to_vec();
    longer.push(certificate.clone());
    longer
}

fn without_repeats(certificates: Vec<Certificate>) -> Vec<Certificate> {
    let mut seen: BTreeSet<Bytes> = BTreeSet::new();
    certificates.into_iter().filter(|certificate| seen.insert(certificate.der().clone())).collect()
}

/// The first second of the year 1. Go treats it as an unset time and uses its clock instead, so peers could disagree
/// with each other.
const NO_TIME_UNIX_S: i64 = -62_135_596_800;
