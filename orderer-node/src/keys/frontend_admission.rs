//! Decides which frontends may have sessions with this node.
//!
//! A member's frontends are admitted by the TLS keys that the channels' configurations name, as on the mesh, whatever
//! the state of the certificate around the key. Other frontends need an unexpired certificate from a TLS authority of
//! an orderer organisation.
//!
//! Admission is checked when a session begins. It does not affect sealed requests: clocks and configurations differ
//! between nodes, and every node must be able to verify what another holds.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use arc_swap::ArcSwap;
use fabric_channel::{Certificate, CertificateError, Msp};
use mod_smart::GroupId;
use replica_host::keys::frontend::{Credential, KeyError};
use replica_host::net::directory::Directory;
use replica_host::tls::Spki;

/// Why a frontend is not admitted.
#[derive(Debug, thiserror::Error)]
pub enum AdmitError {
    #[error(transparent)]
    Credential(#[from] KeyError),
    /// The certificate does not parse by Fabric's rules.
    #[error("the credential's certificate: {0}")]
    Certificate(#[from] CertificateError),
    #[error("no orderer organisation's TLS authority issued the certificate of {0}")]
    Authority(String),
    #[error("the certificate of {0} has expired")]
    Expired(String),
}

/// Decides by their credentials which frontends may open a session with one group at this node.
pub(super) struct FrontendAdmission {
    group: GroupId,
    authorities: ArcSwap<Vec<Msp>>,
    /// The TLS keys of the group's members.
    members: Option<Arc<Directory>>,
}

impl FrontendAdmission {
    /// Admits frontends whose TLS certificates were issued by one of `authorities`, the orderer organisations.
    pub(super) fn new(group: GroupId, authorities: Vec<Msp>) -> Self {
        Self { group, authorities: ArcSwap::from_pointee(authorities), members: None }
    }

    /// Also admits the frontends of the group's members, by the TLS keys that `members` lists.
    pub(super) fn know_members(&mut self, members: Arc<Directory>) {
        self.members = Some(members);
    }

    /// Replaces the organisations whose TLS authorities are trusted.
    pub(super) fn trust(&self, authorities: Vec<Msp>) {
        self.authorities.store(Arc::new(authorities));
    }

    /// Checks that a frontend's credential is validly signed, and that its TLS certificate is a member's or comes from
    /// a trusted organisation.
    pub(super) fn verify(&self, credential: &Credential) -> Result<(), AdmitError> {
        credential.verify(self.group)?;
        if self.is_member(&owner(credential)?) { Ok(()) } else { self.verify_certificate(&credential.certificate) }
    }

    /// Whether `key` is the TLS client key of a member.
    pub(super) fn is_member(&self, key: &Spki) -> bool {
        self.members.as_ref().is_some_and(|members| members.is_client_key_of_any(key))
    }

    /// Checks that a non-member's certificate is unexpired and from a trusted organisation.
    pub(super) fn verify_certificate(&self, der: &[u8]) -> Result<(), AdmitError> {
        let certificate = Certificate::from_der(der)?;
        if !self.authorities.load().iter().any(|msp| msp.has_issued_tls(&certificate)) {
            return Err(AdmitError::Authority(certificate.subject_text().to_owned()));
        }
        if certificate.not_after_unix_s() < now_unix_s() {
            return Err(AdmitError::Expired(certificate.subject_text().to_owned()));
        }
        Ok(())
    }
}

/// The public key of the TLS certificate that vouches for the frontend. The key outlives renewals of the certificate.
fn owner(credential: &Credential) -> Result<Spki, AdmitError> {
    Ok(Spki::of_owner(&credential.certificate_der()).map_err(|_| KeyError::Certificate)?)
}

/// The current Unix time. A clock before 1970 reads as 0, so that no certificate counts as expired.
fn now_unix_s() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_secs()).unwrap_or(i64::MAX)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use replica_host::keys::frontend::FrontendKey;
    use replica_host::net::directory::Contact;
    use replica_host::tls::identity::TlsIdentity;

    use super::*;
    use crate::keys::test_authority::TestAuthority;

    const GROUP: GroupId = GroupId([7; 32]);

    fn credential(group: GroupId, identity: &TlsIdentity) -> Credential {
        Credential::issue(group, FrontendKey::generate().unwrap().id(), identity).unwrap()
    }

    #[test]
    fn frontends_under_an_orderer_organisation_come_in_and_strangers_do_not() {
        let (authority, foreign) = (TestAuthority::new(), TestAuthority::new());
        let admission = FrontendAdmission::new(GROUP, vec![authority.msp("OrdererMSP")]);
        admission.verify(&credential(GROUP, &authority.issue("frontend"))).unwrap();
        let stranger = admission.verify(&credential(GROUP, &foreign.issue("stranger")));
        assert_matches!(stranger, Err(AdmitError::Authority(_)));
        let elsewhere = admission.verify(&credential(GroupId([8; 32]), &authority.issue("frontend")));
        assert_matches!(elsewhere, Err(AdmitError::Credential(_)));
        let old = admission.verify(&credential(GROUP, &authority.issue_until("old", 2020)));
        assert_matches!(old, Err(AdmitError::Expired(_)));
        admission.trust(vec![foreign.msp("Another")]);
        admission.verify(&credential(GROUP, &foreign.issue("of a new organisation"))).unwrap();
        let left = admission.verify(&credential(GROUP, &authority.issue("of one that left")));
        assert_matches!(left, Err(AdmitError::Authority(_)));
    }

    #[test]
    fn a_members_frontend_comes_in_by_its_key_whatever_its_certificate_says() {
        let (listed, foreign) = (TestAuthority::new(), TestAuthority::new());
        let (ended, unlisted) = (listed.issue_until("member", 2020), foreign.issue("member"));
        let contact = |identity: &TlsIdentity| Contact {
            address: "localhost:7050".to_owned(),
            server_key: listed.issue("server").spki().unwrap(),
            client_key: identity.spki().unwrap(),
        };
        let members = Directory::fixed(vec![vec![contact(&ended)], vec![contact(&unlisted)]]);
        let mut admission = FrontendAdmission::new(GROUP, vec![listed.msp("OrdererMSP")]);
        assert!(
            admission.verify(&credential(GROUP, &ended)).is_err()
                && admission.verify(&credential(GROUP, &unlisted)).is_err()
        );
        admission.know_members(Arc::new(members));
        admission.verify(&credential(GROUP, &ended)).unwrap();
        admission.verify(&credential(GROUP, &unlisted)).unwrap();
        let other = admission.verify(&credential(GROUP, &listed.issue_until("no member", 2020)));
        assert_matches!(other, Err(AdmitError::Expired(_)));
    }
}
