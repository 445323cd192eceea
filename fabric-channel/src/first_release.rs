//! Detection of certificates that the first release refused, although Fabric accepts them.
//!
//! This release accepts such certificates, as Fabric does. Nodes of the two releases would build different blocks from
//! them, so an ordering service admits them only once it has no node of the first. The rules, in
//! `msp/first_release.rs`, cover what certificate authorities issue, not every malformed encoding that Go tolerates.

use crate::config::channel_config::ChannelConfig;
use crate::config::consenter::tls_issuers;
use crate::msp::chain::CaTree;
use crate::msp::first_release::{has_p224_key, of_text, under};
use crate::msp::identity::Identity;
use crate::msp::provider::Msp;
use crate::update::ProposedConfig;
use crate::x509::certificate::Certificate;

pub use crate::msp::first_release::Unsupported;

/// Why the first release would reject this identity.
#[must_use]
pub fn of_identity(identity: &Identity) -> Option<Unsupported> {
    identity.validation().unsupported.or(has_p224_key(identity.certificate()).then_some(Unsupported::P224))
}

/// Why the first release could not set up this MSP.
#[must_use]
pub fn of_msp(msp: &Msp) -> Option<Unsupported> {
    let of_tree = |tree: &CaTree| tree.roots().iter().chain(tree.intermediates()).find_map(|it| under(tree, it));
    let of_admins = || msp.admins.iter().find_map(|admin| under(&msp.authorities, admin));
    let is_self_signed_by_p224 = |root: &Certificate| has_p224_key(root) && root.is_ecdsa_signed();
    let of_roots = || msp.roots().iter().any(is_self_signed_by_p224).then_some(Unsupported::P224);
    of_tree(&msp.authorities).or_else(|| of_tree(&msp.tls_authorities)).or_else(of_admins).or_else(of_roots)
}

/// Why the first release could not read this configuration.
#[must_use]
pub fn of_config(config: &ChannelConfig) -> Option<Unsupported> {
    config.msps().iter().find_map(of_msp).or_else(|| {
        config.consenters().iter().find_map(|consenter| {
            let mut tls = [&consenter.client_tls_cert, &consenter.server_tls_cert].into_iter();
            match &consenter.identity {
                Some(identity) => of_text(&identity.certificate).or_else(|| tls.find_map(of_text)),
                None => {
                    let organizations = config.orderer_organizations();
                    let issuer = tls_issuers(&consenter.server_tls_cert, organizations, config.msps()).next()?;
                    let msp = config.msps().msp(issuer)?;
                    tls.find_map(|certificate| under(&msp.tls_authorities, certificate))
                }
            }
        })
    })
}

/// Why the first release would reject a signer of this update of the configuration.
#[must_use]
pub fn of_signers(config: &ChannelConfig, proposed: &ProposedConfig) -> Option<Unsupported> {
    proposed.signers().iter().find_map(|signer| of_identity(&config.msps().deserialise(signer).ok()?))
}
