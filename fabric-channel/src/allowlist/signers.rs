//! Checks that all releases of Fabric agree on the identities that sign an update or a CONFIG envelope.
//!
//! Peers must count exactly the signatures of an update that the orderers count. It is not safe for the orderers to
//! count fewer either: a signature policy never backtracks, so a further signer can make it fail.

use std::collections::BTreeMap;

use bytes::Bytes;
use fabric_proto::Envelope;

use super::encoding::Field::Content;
use super::encoding::{check_fields, read_pem};
use super::flaw::{Flaw, Unlisted};
use super::msp::Constraints;
use super::{certificate, releases};
use crate::config::bundle::Bundle;
use crate::config::channel_config::ChannelConfig;
use crate::keys::algorithm::KeyAlgorithm;
use crate::msp::identity::Identity;
use crate::msp::provider::Msp;
use crate::wire_fields::last_content;
use crate::x509::certificate::Certificate;

/// Checks that all releases of Fabric reach the same verdict on each serialised identity that has signed an update of
/// `current`.
pub(crate) fn check_signers(current: &Bundle, signers: &[Bytes]) -> Result<(), Unlisted> {
    let mut checker = Checker::new(current);
    signers.iter().enumerate().try_for_each(|(index, signer)| {
        let verdict = checker.check(signer, |identity, msp| msp.admins().contains(identity.certificate()));
        verdict.map_err(|flaw| Unlisted { place: format!("the signer of signature {index}"), flaw })
    })
}

/// Checks that peers accept the orderer's signature on a CONFIG envelope. Otherwise they skip the envelope, and stop at
/// the next CONFIG envelope. Satisfying the Writers policy is not enough, since an organisation can give itself a
/// Writers policy that holds for anybody.
///
/// # Errors
/// The creator is not on the allowlist or not valid, or the signature is wrong.
pub fn check_config_creator(current: &ChannelConfig, envelope: &Envelope) -> Result<(), Unlisted> {
    let check = || {
        let creator = &envelope.signature_header().map_err(|why| Flaw::Creator(why.to_string()))?.creator;
        check_orderer(current, creator)?;
        let identity = current.msps().deserialise(creator).map_err(|why| Flaw::Creator(why.to_string()))?;
        identity.validity().map_err(|why| Flaw::Creator(why.to_string()))?;
        identity.verify(envelope.payload(), envelope.signature()).map_err(|why| Flaw::Creator(why.to_string()))
    };
    check().map_err(|flaw| Unlisted { place: "the identity of the orderer".to_owned(), flaw })
}

/// Checks that all releases of Fabric reach the same verdict on the serialised identity with which an orderer signs
/// CONFIG envelopes. That verdict may be that the identity is invalid.
///
/// # Errors
/// Releases of Fabric may disagree on the identity.
pub fn check_orderer(current: &ChannelConfig, serialised: &[u8]) -> Result<(), Flaw> {
    let is_consenter = |identity: &Identity, msp: &Msp| {
        let named = current.consenters().iter().filter_map(|consenter| consenter.identity.as_ref());
        let mut with_its_key = named.filter(|named| named.certificate.spki_der() == identity.certificate().spki_der());
        with_its_key.any(|named| current.msps().identity(msp.id(), &named.pem).is_ok_and(|named| named == *identity))
    };
    Checker::new(current.bundle()).check(serialised, is_consenter)
}

struct Checker<'a> {
    config: &'a Bundle,
    /// A cache of each MSP's name constraints, by MSP ID.
    constraints: BTreeMap<&'a str, Constraints>,
}

impl<'a> Checker<'a> {
    fn new(config: &'a Bundle) -> Self {
        Self { config, constraints: BTreeMap::new() }
    }

    /// Checks one serialised signer against the allowlist. `is_named` says whether the configuration lists the signer's
    /// own certificate, as an admin or a consenter. Such a certificate can be replaced only by an update, so it may go
    /// on signing unless peers are known to refuse it.
    fn check(&mut self, serialised: &[u8], is_named: impl Fn(&Identity, &Msp) -> bool) -> Result<(), Flaw> {
        check_fields(serialised, [Content, Content])?;
        let (msps, pem) = (self.config.msps(), last_content(serialised, 2));
        let msp_id = std::str::from_utf8(last_content(serialised, 1)).map_err(|_| Flaw::Fields)?;
        let Some(msp) = msps.msp(msp_id) else {
            // Every release skips a signer whose MSP the channel lacks, such as an organisation that the update adds.
            return if msps.is_idemix(msp_id) { Err(Flaw::IdemixSigner) } else { Ok(()) };
        };
        let identity = msps.deserialise(serialised).ok();
        let certificate = match &identity {
            Some(identity) if is_named(identity, msp) => {
                read_pem(pem)?;
                certificate::check_known_refusals(identity.certificate())?;
                identity.certificate().clone()
            }
            _ => certificate::check_pem(pem)?,
        };
        if certificate.public_key().algorithm() == KeyAlgorithm::Ed25519 && !releases::has_only_fabric_3(self.config) {
            return Err(Flaw::NeedsFabric3("an Ed25519 key"));
        }
        self.constraints.entry(msp.id()).or_insert_with(|| Constraints::of_identities(msp)).check(&certificate)?;
        if depends_on_ignored_authority(msp, &certificate) {
            return Err(Flaw::Authority("an authority that this service cannot read"));
        }
        Ok(())
    }
}

/// True if peers may find other chains for this certificate than this service does, because they also use CAs of the
/// MSP that this service cannot read.
fn depends_on_ignored_authority(msp: &Msp, certificate: &Certificate) -> bool {
    if msp.ignored_authorities.is_empty() {
        return false;
    }
    let Ok(chain) = msp.identity_chain(certificate) else { return true };
    msp.ignored_authorities.iter().any(|ignored| {
        // In Fabric, a CA that has issued an intermediate CA may not issue identities. So an ignored intermediate with
        // the same issuer makes this certificate invalid for peers.
        let disqualifies_issuer = ignored.issuer_der() == certificate.issuer_der();
        disqualifies_issuer || chain.iter().any(|link| link.issuer_der() == ignored.subject_der())
    })
}
