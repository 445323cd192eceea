//! The rules by which the first release refused a certificate that this one accepts.
//!
//! They are applied when an identity is validated; [`crate::first_release`] applies them to whole configurations.

use fabric_proto::ecdsa::Curve;

use crate::keys::algorithm::KeyAlgorithm;
use crate::limits::CHAIN_SIGNATURE_CHECKS_MAX;
use crate::msp::chain::CaTree;
use crate::x509::certificate::Certificate;

/// What the first release refused a certificate for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unsupported {
    /// An organizational unit has a legacy string type.
    #[error("an organizational unit that is a T61String or a BMPString")]
    UnitText,
    /// The extended key usage is empty, which allows every usage.
    #[error("an empty list of extended key usages")]
    EmptyUsage,
    /// An explicit policy is required; the first release did not evaluate policies.
    #[error("a demand for an explicit certificate policy")]
    ExplicitPolicy,
    /// The first release evaluated name constraints on DNS names only.
    #[error("name constraints on its e-mail addresses, IP addresses or URIs")]
    NameConstraints,
    /// The first release verified no signature with a P-224 key.
    #[error("a P-224 key")]
    P224,
    /// So many authorities share the issuer's name that the first release gave up its search for a chain.
    #[error("more than {CHAIN_SIGNATURE_CHECKS_MAX} authorities of its issuer's name")]
    TooManyIssuers,
}

/// Why the first release refused `certificate`, if it did. `chain` leads from it to a root of the tree, or is empty.
pub(crate) fn of_certificate(tree: &CaTree, certificate: &Certificate, chain: &[Certificate]) -> Option<Unsupported> {
    of_text(certificate).or_else(|| (0..chain.len()).find_map(|at| of_link(tree, &chain[at], &chain[at + 1..])))
}

/// Why the first release refused `certificate` under these authorities, if it did. Builds the chain itself.
pub(crate) fn under(tree: &CaTree, certificate: &Certificate) -> Option<Unsupported> {
    of_certificate(tree, certificate, &tree.some_chain(certificate))
}

pub(crate) fn of_text(certificate: &Certificate) -> Option<Unsupported> {
    certificate.has_legacy_unit().then_some(Unsupported::UnitText)
}

/// Whether the certificate has a P-224 key. The first release parsed such a key but verified no signature with it.
pub(crate) fn has_p224_key(certificate: &Certificate) -> bool {
    certificate.public_key().algorithm() == KeyAlgorithm::Ecdsa(Curve::P224)
}

fn of_link(tree: &CaTree, link: &Certificate, above: &[Certificate]) -> Option<Unsupported> {
    let extensions = link.extensions();
    let is_constrained = |authority: &Certificate| {
        let both = authority.extensions().name_constraints.as_ref().zip(extensions.alternative_names.as_ref());
        both.is_some_and(|(constraints, names)| constraints.concern_more_than_dns(names))
    };
    let issuers = tree.roots().iter().chain(tree.intermediates()).filter(|it| it.subject_der() == link.issuer_der());
    let reasons = [
        (extensions.has_empty_usage, Unsupported::EmptyUsage),
        (extensions.policies.demand_explicit(), Unsupported::ExplicitPolicy),
        (above.iter().any(is_constrained), Unsupported::NameConstraints),
        (above.iter().any(has_p224_key), Unsupported::P224),
        (!above.is_empty() && issuers.count() > CHAIN_SIGNATURE_CHECKS_MAX, Unsupported::TooManyIssuers),
    ];
    reasons.into_iter().find_map(|(holds, reason)| holds.then_some(reason))
}
