//! The keys whose signatures one replica accepts.
//! These are the members' vote keys and those of the admitted frontends.
//!
//! A frontend's name is its public key, so a sealed request verifies by its own content: the same at every replica,
//! whatever its clock, configuration or memory. Replicas that differed here would wait for bodies that some of them
//! never accept. Permission to submit is checked only when a session begins ([`NodeKeyring::admit`]).
//!
//! So a seal proves the sender of a body, not that the sender was admitted: a member can forward bodies of frontends
//! that it invented. That gains it nothing, because its own certificate can vouch for any number of frontends. Every
//! node validates the content of a body itself ([`crate::execution::validator`]), including clients' signatures. With
//! `verification = "frontends"` only the frontend checks these, so any one malicious frontend *or member* can have
//! envelopes ordered that no client signed.

use std::sync::Arc;

use bytes::Bytes;
use fabric_channel::{KeyAlgorithm, Msp, PublicKey};
use mod_smart::codec::CodecError;
use mod_smart::{GroupId, ReplicaId};
use replica_host::keys::frontend::Credential;
use replica_host::keys::{PinnedKey, VoteBinding, VoteKeys};
use replica_host::mesh::Announcements;
use replica_host::net::directory::Directory;
use replica_host::net::framing::Frame;
use replica_host::tls::Spki;
use rustls_pki_types::CertificateDer;
use tokio::sync::watch;

use super::frontend_admission::{self, AdmitError, FrontendAdmission};
use super::frontends::Frontends;
use super::levels::{LevelMessage, Levels};
use super::reports::Reports;

/// The keys that one replica accepts.
pub struct NodeKeyring {
    vote_keys: Arc<VoteKeys>,
    admission: FrontendAdmission,
    frontends: Frontends,
    levels: Levels,
    reports: Reports,
    changes: watch::Sender<u64>,
    /// Grows when this node's notices have changed and must not wait for the next ping.
    urgent: watch::Sender<u64>,
}

impl NodeKeyring {
    /// A keyring without vote keys and frontends. `pins` are the keys that the channel configuration names for the
    /// replicas, in the order of the view; `authorities` are the orderer organisations, whose TLS certificates can have
    /// frontends.
    #[must_use]
    pub fn new(group: GroupId, pins: Vec<PublicKey>, authorities: Vec<Msp>) -> Self {
        let urgent = watch::Sender::new(0);
        Self {
            vote_keys: Arc::new(VoteKeys::new(group, pins.iter().cloned().map(verifier_of_bindings).collect())),
            levels: Levels::new(group, pins),
            reports: Reports::new(urgent.clone()),
            admission: FrontendAdmission::new(group, authorities),
            frontends: Frontends::default(),
            changes: watch::Sender::new(0),
            urgent,
        }
    }

    /// Also admits the frontends of the group's members, by the TLS keys in this directory.
    #[must_use]
    pub fn with_members(mut self, members: Arc<Directory>) -> Self {
        self.admission.know_members(members);
        self
    }

    /// The members' vote keys, which verify votes and the seals of requests.
    #[must_use]
    pub const fn vote_keys(&self) -> &Arc<VoteKeys> {
        &self.vote_keys
    }

    /// What the members have signed about levels.
    pub(crate) const fn levels(&self) -> &Levels {
        &self.levels
    }

    /// Records this node's consents, and has them sent at once, because a new network runs the oldest rules until the
    /// consents arrive.
    pub(crate) fn announce_level(&self, me: ReplicaId, message: LevelMessage) {
        self.levels.record(me, Some(message));
        self.urgent.send_modify(|count| *count += 1);
    }

    /// What the members say about the work that they can do.
    pub(crate) const fn reports(&self) -> &Reports {
        &self.reports
    }

    /// Admits a frontend that has connected, and announces it from now on. Returns whether it is new. Call it at the
    /// start of each session. Several certificates may vouch for one frontend; each is admitted separately.
    ///
    /// # Errors
    /// The keyring is unchanged after an error.
    pub fn admit(&self, credential: &Credential) -> Result<bool, AdmitError> {
        self.admission.verify(credential)?;
        self.admit_own(credential)
    }

    /// Like [`Self::admit`], for the embedded frontend, whose certificate is not checked.
    pub(crate) fn admit_own(&self, credential: &Credential) -> Result<bool, AdmitError> {
        let is_new = self.frontends.enter(credential, frontend_admission::owner(credential)?);
        Ok(self.noted(is_new))
    }

    /// Is this the TLS key of a member of the group?
    #[must_use]
    pub fn is_member(&self, key: &Spki) -> bool {
        self.admission.is_member(key)
    }

    /// Would a non-member's frontend with this certificate be admitted? The caller has verified possession of the key.
    #[must_use]
    pub fn admits(&self, certificate: &CertificateDer<'_>) -> bool {
        self.admission.verify_certificate(certificate).is_ok()
    }

    /// Announces a frontend that another replica has relayed, if there is capacity for it.
    ///
    /// # Errors
    /// The keyring is unchanged after an error.
    pub fn learn(&self, credential: &Credential) -> Result<bool, AdmitError> {
        self.enter_relayed(credential, || self.admission.verify(credential))
    }

    /// Announces again a frontend that this node announced before a restart. Only the credential's signature is
    /// checked, because the certificate was verified when the frontend first came.
    ///
    /// # Errors
    /// The keyring is unchanged after an error.
    pub fn recall(&self, credential: &Credential) -> Result<bool, AdmitError> {
        self.enter_relayed(credential, || Ok(credential.verify(self.vote_keys.group())?))
    }

    fn enter_relayed(
        &self,
        credential: &Credential,
        verify: impl FnOnce() -> Result<(), AdmitError>,
    ) -> Result<bool, AdmitError> {
        let owner = frontend_admission::owner(credential)?;
        // Check for room first, because verifying a credential costs two signature checks.
        if !self.frontends.has_place(credential.frontend, &owner)? {
            return Ok(false);
        }
        verify()?;
        let is_new = self.frontends.enter_relayed(credential, owner)?;
        Ok(self.noted(is_new))
    }

    /// Replaces the orderer organisations, after a change of the channel configuration. Frontends of organisations that
    /// are gone are not admitted any more; their sealed requests stay valid.
    pub fn trust(&self, authorities: Vec<Msp>) {
        self.admission.trust(authorities);
    }

    /// The credentials of the announced frontends.
    #[must_use]
    pub fn credentials(&self) -> Vec<Credential> {
        self.frontends.credentials()
    }

    /// Signals every change of [`NodeKeyring::credentials`].
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    fn noted(&self, has_changed: bool) -> bool {
        if has_changed {
            self.changes.send_modify(|count| *count += 1);
        }
        has_changed
    }
}

impl Announcements for NodeKeyring {
    fn credentials(&self) -> Vec<Credential> {
        self.credentials()
    }

    fn credential_changes(&self) -> Option<watch::Receiver<u64>> {
        Some(self.changes())
    }

    fn on_credential(&self, credential: &Credential) -> Result<(), String> {
        match self.learn(credential) {
            // A correct member may relay an expired credential, or one too many. Not passing it on loses nothing.
            Ok(_) | Err(AdmitError::Full | AdmitError::Expired(_)) => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }

    fn notices(&self, me: ReplicaId) -> Vec<Bytes> {
        // The report goes first. A member that receives another control message first assumes that the sender runs an
        // earlier release.
        [self.reports.frame()].into_iter().chain(self.levels.frames_of(me)).collect()
    }

    fn urgent_notices(&self) -> Option<watch::Receiver<u64>> {
        Some(self.urgent.subscribe())
    }

    fn on_notice(&self, me: ReplicaId, from: ReplicaId, message: Frame) -> Result<Option<String>, CodecError> {
        self.reports.on_control_message(from, message.kind, &message.payload)?;
        self.levels.on_control_message(me, from, message)
    }

    fn forget_notices(&self, from: ReplicaId) {
        self.reports.on_link(from);
        self.levels.record(from, None);
        self.levels.record_release(from, None);
    }
}

impl std::fmt::Debug for NodeKeyring {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("NodeKeyring").field(&self.vote_keys).finish()
    }
}

/// Verifies vote key bindings under `key`, and rejects overlong signatures unless the key is RSA. Bytes after an ECDSA
/// signature are ignored, so anybody can pad a binding until the first release cannot decode it. Proofs would then hold
/// votes that only some members can verify.
fn verifier_of_bindings(key: PublicKey) -> PinnedKey {
    let is_rsa = key.algorithm() == KeyAlgorithm::Rsa;
    PinnedKey::new(move |statement, signature| {
        (is_rsa || signature.len() <= VoteBinding::SHORT_SIGNATURE_BYTES_MAX)
            && key.verifies_statement(statement, signature)
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use frontend_shim::release::RELEASE_NOTICE;
    use mod_smart::{Client, Keyring as _, Signer as _};
    use replica_host::keys::frontend::FrontendKey;
    use replica_host::net::framing::FIRST_NOTICE;
    use replica_host::tls::identity::TlsIdentity;

    use super::*;
    use crate::keys::test_authority::{TestAuthority, pinned};
    use crate::keys::{BindError, BindingReject, FRONTENDS_PER_CERTIFICATE_MAX, VoteKey};

    const GROUP: GroupId = GroupId([7; 32]);

    fn credential(identity: &TlsIdentity, key: &FrontendKey) -> Credential {
        Credential::issue(GROUP, key.id(), identity).unwrap()
    }

    #[test]
    fn padded_statements_are_valid_as_far_as_earlier_releases_accept_them() {
        let ((key, public), me) = (pinned(), ReplicaId(0));
        let keyring = NodeKeyring::new(GROUP, vec![public], Vec::new());
        let padded = |statement: &[u8], bytes| {
            let mut signature = key.sign(statement);
            signature.resize(bytes, 0);
            signature
        };
        let bind = |bytes| {
            let sign = |statement: &[u8]| Ok::<_, ()>(padded(statement, bytes));
            keyring.vote_keys().bind(&VoteBinding::try_sign(GROUP, me, &VoteKey::derive(&key), sign).unwrap())
        };
        assert_eq!([bind(161), bind(1024)], [Err(BindError::Reject(BindingReject::Signature(me))); 2]);
        assert_eq!(bind(160), Ok(()));
        // Consents are ordered, so a tighter bound would need a level.
        let level = blockcutter::Level(2);
        assert!(keyring.levels().members().consents(me, level, &padded(&level.consent(GROUP, me), 1024)));
    }

    #[test]
    fn a_credential_from_the_mesh_is_passed_on_only_if_an_orderer_organisation_issued_it() {
        let (authority, stranger) = (TestAuthority::new(), TestAuthority::new());
        let keyring = NodeKeyring::new(GROUP, Vec::new(), vec![authority.msp("OrdererMSP")]);
        let mesh: &dyn Announcements = &keyring;
        let (changes, identity) = (mesh.credential_changes().unwrap(), authority.issue("frontend"));
        let of = |identity: &TlsIdentity| credential(identity, &FrontendKey::generate().unwrap());
        assert!(mesh.on_credential(&of(&stranger.issue("stranger"))).unwrap_err().contains("no orderer organisation"));
        assert_eq!(mesh.on_credential(&of(&authority.issue_until("retired", 2020))), Ok(()));
        assert!(mesh.credentials().is_empty() && !changes.has_changed().unwrap());
        for _ in 0..=FRONTENDS_PER_CERTIFICATE_MAX {
            assert_eq!(mesh.on_credential(&of(&identity)), Ok(()), "a full table is not the sender's fault");
        }
        assert_eq!(mesh.credentials().len(), FRONTENDS_PER_CERTIFICATE_MAX);
        assert!(changes.has_changed().unwrap());
    }

    #[test]
    fn a_consent_does_not_wait_for_the_next_ping() {
        let ((key, public), me) = (pinned(), ReplicaId(0));
        let keyring = NodeKeyring::new(GROUP, vec![public], Vec::new());
        let (urgent, before) = (keyring.urgent_notices().unwrap(), keyring.notices(me));
        let levels = (blockcutter::Level::HIGHEST, blockcutter::Level::FIRST);
        keyring.announce_level(me, LevelMessage::inheriting(GROUP, me, levels, &key).unwrap());
        assert!(urgent.has_changed().unwrap() && keyring.notices(me) != before);
    }

    #[test]
    fn a_malformed_control_message_is_refused_and_an_unknown_one_passed_over() {
        let keyring = NodeKeyring::new(GROUP, Vec::new(), Vec::new());
        let read = |kind| keyring.on_notice(ReplicaId(0), ReplicaId(1), Frame { kind, payload: Bytes::from("x") });
        assert!(read(FIRST_NOTICE).is_err() && read(RELEASE_NOTICE).is_err());
        assert_eq!(read(200), Ok(None));
    }

    #[test]
    fn what_a_frontend_has_sealed_is_believed_by_every_node_whomever_it_admits() {
        let (authority, stranger) = (TestAuthority::new(), TestAuthority::new());
        let key = FrontendKey::generate().unwrap();
        let believes = |keyring: &NodeKeyring| {
            let signature = key.sign(b"request");
            assert!(!keyring.vote_keys().verify_client(Client::Frontend(key.id()), b"another", &signature));
            keyring.vote_keys().verify_client(Client::Frontend(key.id()), b"request", &signature)
        };
        let keyring = NodeKeyring::new(GROUP, Vec::new(), vec![authority.msp("OrdererMSP")]);
        assert!(believes(&keyring), "it has never come here");
        keyring.admit(&credential(&authority.issue("frontend"), &key)).unwrap();
        assert!(believes(&keyring));
        assert!(keyring.admit(&credential(&authority.issue_until("frontend", 2020), &key)).is_err());
        keyring.trust(vec![stranger.msp("Another")]);
        assert!(keyring.admit(&credential(&authority.issue("frontend"), &key)).is_err());
        assert!(believes(&keyring), "its certificate has ended, its organisation has left");
    }

    #[test]
    fn nobody_is_kept_out_by_those_who_came_before_nor_by_who_named_it_first() {
        let authority = TestAuthority::new();
        let keyring = NodeKeyring::new(GROUP, Vec::new(), vec![authority.msp("OrdererMSP")]);
        let (busy, other) = (authority.issue("busy"), authority.issue("other"));
        let key = FrontendKey::generate().unwrap();
        assert!(keyring.admit(&credential(&busy, &key)).unwrap());
        assert!(keyring.admit(&credential(&other, &key)).unwrap(), "under its own certificate it is new");
        assert!(!keyring.admit(&credential(&other, &key)).unwrap());
        for _ in 0..FRONTENDS_PER_CERTIFICATE_MAX {
            assert!(keyring.admit(&credential(&busy, &FrontendKey::generate().unwrap())).unwrap());
        }
        let still_vouched: Vec<_> = keyring.credentials().into_iter().filter(|it| it.frontend == key.id()).collect();
        assert_eq!(still_vouched.len(), 1);
        assert_eq!(still_vouched[0].certificate, other.certificate().as_ref(), "who names many loses its own places");
        let hearsay = credential(&busy, &FrontendKey::generate().unwrap());
        assert_matches!(keyring.learn(&hearsay), Err(AdmitError::Full));
        assert!(keyring.admit(&hearsay).unwrap());
    }

    #[test]
    fn others_are_told_of_frontends_that_came_and_of_those_that_were_heard_of() {
        let authority = TestAuthority::new();
        let keyring = NodeKeyring::new(GROUP, Vec::new(), vec![authority.msp("OrdererMSP")]);
        let mut changes = keyring.changes();
        let heard_of = credential(&authority.issue("frontend"), &FrontendKey::generate().unwrap());
        assert!(keyring.learn(&heard_of).unwrap());
        assert!(changes.has_changed().unwrap());
        changes.mark_unchanged();
        assert!(!keyring.learn(&heard_of).unwrap() && !keyring.admit(&heard_of).unwrap(), "not new");
        assert!(!changes.has_changed().unwrap());
        let ended = credential(&authority.issue_until("frontend", 2020), &FrontendKey::generate().unwrap());
        assert_matches!(keyring.learn(&ended), Err(AdmitError::Expired(_)));
        assert!(keyring.recall(&ended).unwrap(), "it was good when it came");
        let forged = Credential { frontend: heard_of.frontend, ..ended.clone() };
        assert_matches!(keyring.recall(&forged), Err(AdmitError::Credential(_)));
        let mut told = keyring.credentials();
        told.sort_by_key(|credential| credential.frontend != heard_of.frontend);
        assert_eq!(told, [heard_of, ended]);
    }
}
