//! Certificates that Fabric and this crate accept, and that the first release refused.
//!
//! Nodes of both releases would make different blocks of them, so an ordering service takes them only once it has no node of the first. This is the
//! one place that remembers that release's rules. It knows what certificate authorities issue; it does not know every malformed encoding that Go
//! tolerates.

use fabric_proto::ecdsa::Curve;

use crate::config::channel_config::ChannelConfig;
use crate::keys::public_key::KeyAlgorithm;
use crate::limits::CHAIN_SIGNATURE_CHECKS_MAX;
use crate::msp::chain::CaTree;
use crate::msp::identity::Identity;
use crate::msp::provider::Msp;
use crate::update::ProposedConfig;
use crate::x509::certificate::Certificate;

/// What the first release refused a certificate for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Unsupported {
    /// Old string types.
    #[error("an organizational unit that is a T61String or a BMPString")]
    UnitText,
    /// It allows everything.
    #[error("an empty list of extended key usages")]
    EmptyUsage,
    /// Policies were not evaluated.
    #[error("a demand for an explicit certificate policy")]
    ExplicitPolicy,
    /// Only those on DNS names were evaluated.
    #[error("name constraints on its e-mail addresses, IP addresses or URIs")]
    NameConstraints,
    /// Nothing was verified with it.
    #[error("a P-224 key")]
    P224,
    /// The search for a chain was given up.
    #[error("more than {CHAIN_SIGNATURE_CHECKS_MAX} authorities of its issuer's name")]
    Namesakes,
}

/// Why this identity would count for nothing there.
#[must_use]
pub fn of_identity(identity: &Identity) -> Option<Unsupported> {
    identity.standing().unsupported.or(has_p224_key(identity.certificate()).then_some(Unsupported::P224))
}

/// Why this MSP could not be set up there.
#[must_use]
pub fn of_msp(msp: &Msp) -> Option<Unsupported> {
    let of_tree = |tree: &CaTree| tree.roots().iter().chain(tree.intermediates()).find_map(|it| under(tree, it));
    let of_admins = || msp.admins.iter().find_map(|admin| under(&msp.authorities, admin));
    let is_self_signed_by_p224 = |root: &Certificate| has_p224_key(root) && root.is_ecdsa_signed();
    let of_roots = || msp.roots().iter().any(is_self_signed_by_p224).then_some(Unsupported::P224);
    of_tree(&msp.authorities).or_else(|| of_tree(&msp.tls_authorities)).or_else(of_admins).or_else(of_roots)
}

/// Why this configuration could not be read there.
#[must_use]
pub fn of_config(config: &ChannelConfig) -> Option<Unsupported> {
    config.msps().iter().find_map(of_msp).or_else(|| {
        config.consenters().iter().find_map(|consenter| {
            let mut tls = [&consenter.client_tls_cert, &consenter.server_tls_cert].into_iter();
            match &consenter.identity {
                Some(identity) => of_text(&identity.certificate).or_else(|| tls.find_map(of_text)),
                None => {
                    let msp = config.msps().msp(consenter.msp_id.as_deref()?)?;
                    tls.find_map(|certificate| under(&msp.tls_authorities, certificate))
                }
            }
        })
    })
}

/// Why one of those who signed an update of this configuration would not count there.
#[must_use]
pub fn of_signers(config: &ChannelConfig, proposed: &ProposedConfig) -> Option<Unsupported> {
    proposed.signers().iter().find_map(|signer| of_identity(&config.msps().deserialise(signer).ok()?))
}

/// `chain` leads from the certificate to a root of the tree, or is empty.
pub(crate) fn of_certificate(tree: &CaTree, certificate: &Certificate, chain: &[Certificate]) -> Option<Unsupported> {
    of_text(certificate).or_else(|| (0..chain.len()).find_map(|at| of_link(tree, &chain[at], &chain[at + 1..])))
}

/// The same where the chain is still to be found.
pub(crate) fn under(tree: &CaTree, certificate: &Certificate) -> Option<Unsupported> {
    of_certificate(tree, certificate, &tree.some_chain(certificate))
}

fn of_text(certificate: &Certificate) -> Option<Unsupported> {
    certificate.has_legacy_unit().then_some(Unsupported::UnitText)
}

/// It could be read there, and nothing that it has signed could be verified.
fn has_p224_key(certificate: &Certificate) -> bool {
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
        (!above.is_empty() && issuers.count() > CHAIN_SIGNATURE_CHECKS_MAX, Unsupported::Namesakes),
    ];
    reasons.into_iter().find_map(|(holds, reason)| holds.then_some(reason))
}
