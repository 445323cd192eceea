//! The keys whose signatures one replica accepts.
//! These are the members' vote keys and the keys of frontends.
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

use super::frontend_admission::{AdmitError, FrontendAdmission};
use super::levels::{LevelMessage, Levels};
use super::reports::Reports;

/// The keys that one replica accepts, with what the other members have announced about their levels and their state.
pub struct NodeKeyring {
    vote_keys: Arc<VoteKeys>,
    admission: FrontendAdmission,
    levels: Levels,
    reports: Reports,
    /// Incremented when this node's announcements to the other members have changed and must be sent at once, not with
    /// the next ping.
    urgent: watch::Sender<u64>,
}

impl NodeKeyring {
    /// Creates a keyring that knows no vote keys yet. `pins` are the keys that the channel configuration names for the
    /// replicas, in the order of their ids. `authorities` are the orderer organisations, whose TLS certificates entitle
    /// a frontend to a session.
    #[must_use]
    pub fn new(group: GroupId, pins: Vec<PublicKey>, authorities: Vec<Msp>) -> Self {
        let urgent = watch::Sender::new(0);
        Self {
            vote_keys: Arc::new(VoteKeys::new(group, pins.iter().cloned().map(verifier_of_bindings).collect())),
            levels: Levels::new(group, pins),
            reports: Reports::new(urgent.clone()),
            admission: FrontendAdmission::new(group, authorities),
            urgent,
        }
    }

    /// Also admits the frontends of the group's members, by the TLS keys in this directory.
    #[must_use]
    pub fn with_members(mut self, members: Arc<Directory>) -> Self {
        self.admission.know_members(members);
        self
    }

    /// The members' vote keys, which verify the signatures on their votes and requests.
    #[must_use]
    pub const fn vote_keys(&self) -> &Arc<VoteKeys> {
        &self.vote_keys
    }

    /// The levels (versions of the replicated rules) to which the members have signed their consent.
    pub(crate) const fn levels(&self) -> &Levels {
        &self.levels
    }

    /// Records the levels to which this node consents, and has them sent to the other members at once. A new network
    /// runs the oldest rules until all consents have arrived.
    pub(crate) fn announce_level(&self, me: ReplicaId, message: LevelMessage) {
        self.levels.record(me, Some(message));
        self.urgent.send_modify(|count| *count += 1);
    }

    /// The members' reports on whether they vote, and for which channels they sign blocks.
    pub(crate) const fn reports(&self) -> &Reports {
        &self.reports
    }

    /// Checks that a frontend may have a session. Several certificates may vouch for one frontend; each is checked
    /// separately.
    ///
    /// # Errors
    /// See [`AdmitError`].
    pub fn admit(&self, credential: &Credential) -> Result<(), AdmitError> {
        self.admission.verify(credential)
    }

    /// Is this the TLS key of a member of the group?
    #[must_use]
    pub fn is_member(&self, key: &Spki) -> bool {
        self.admission.is_member(key)
    }

    /// Whether a frontend that is no member's would be admitted with this TLS certificate. The caller must have
    /// verified that the frontend holds the certificate's key.
    #[must_use]
    pub fn admits(&self, certificate: &CertificateDer<'_>) -> bool {
        self.admission.verify_certificate(certificate).is_ok()
    }

    /// Replaces the trusted orderer organisations, after a change of the channel configuration. Frontends of removed
    /// organisations get no new sessions, but the requests that they have signed stay valid.
    pub fn trust(&self, authorities: Vec<Msp>) {
        self.admission.trust(authorities);
    }
}

impl Announcements for NodeKeyring {
    fn notices(&self, me: ReplicaId) -> Vec<Bytes> {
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

/// A verifier for a member's *binding*, the signature by which its pinned `key` vouches for its vote key. It rejects
/// overlong signatures unless the key is RSA. Bytes after an ECDSA signature are ignored, so anybody can pad a binding.
/// Release 0.3.0 refuses a padded one, so this node must too: proofs would otherwise hold votes that only some members
/// can verify.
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
    use frontend_shim::release::RELEASE_NOTICE;
    use mod_smart::{Client, Keyring as _, Signer as _};
    use replica_host::keys::frontend::FrontendKey;
    use replica_host::net::framing::FIRST_NOTICE;
    use replica_host::tls::identity::TlsIdentity;

    use super::*;
    use crate::keys::test_authority::{TestAuthority, pinned};
    use crate::keys::{BindError, BindingReject, VoteKey};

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
    fn a_consent_does_not_wait_for_the_next_ping() {
        let ((key, public), me) = (pinned(), ReplicaId(0));
        let keyring = NodeKeyring::new(GROUP, vec![public], Vec::new());
        let (urgent, before) = (keyring.urgent_notices().unwrap(), keyring.notices(me));
        keyring.announce_level(me, LevelMessage::sign(GROUP, me, blockcutter::Level::HIGHEST, &key).unwrap());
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
        for _ in 0..100 {
            keyring.admit(&credential(&busy, &FrontendKey::generate().unwrap())).unwrap();
        }
        keyring.admit(&credential(&busy, &key)).unwrap();
        keyring.admit(&credential(&other, &key)).unwrap();
    }
}
