//! Whom one replica believes: the others by their vote keys, frontends by their names.
//!
//! A vote key enters by a binding under the key that the channel configuration names. Reads take no lock.
//!
//! A correct replica derives the same vote key for ever, so two bindings prove a replica faulty. It may have given each member another key, and
//! a proof with its vote must hold at all of them, or correct replicas would refuse each other's STOPDATA. So both bindings are passed on, and
//! whoever has them takes any signature as that replica's: it is one of the `f`, and could have signed anything.
//!
//! A frontend's name is its public key, so what it has sealed verifies by what it carries: at every replica alike, whatever the
//! clock, the configuration or the memory of any of them. Replicas that differed in this would wait for bodies that some of them
//! never take. Who may bring requests is asked at the session's door alone ([`NodeKeyring::admit`]).
//!
//! So a seal says who sent a body, not that somebody let the sender in: a member of the group can pass on bodies of frontends
//! that it has made up. It always could have had as many frontends as it likes, for its own certificate vouches for them. What a
//! body holds is judged by every node for itself ([`crate::judge`]), the signatures of clients included. With
//! `verification = "frontends"` nobody looks at these behind the frontend: then all that is ordered is as true as the least
//! honest frontend *or member*, and one of either can have envelopes ordered that no client has signed.

use std::sync::{Arc, Mutex, PoisonError};

use arc_swap::ArcSwap;
use aws_lc_rs::signature::{ED25519, ParsedPublicKey};
use fabric_channel::{Msp, PublicKey};
use frontend_shim::directory::Directory;
use frontend_shim::keys::{Credential, verify_frontend};
use frontend_shim::stages::Stage;
use frontend_shim::tls::Spki;
use mod_smart::{Client, GroupId, Keyring, ReplicaId, Signature};
use rustls_pki_types::CertificateDer;
use tokio::sync::watch;

use super::frontend_door::{self, AdmitError, FrontendDoor};
use super::frontends::Frontends;
use super::{BindingReject, Levels, VoteBinding};

/// Whom one replica believes.
pub struct NodeKeyring {
    group: GroupId,
    pins: Vec<PublicKey>,
    votes: ArcSwap<Vec<Option<Arc<Bound>>>>,
    /// Held while the vote keys are replaced, so that none is lost.
    changing: Mutex<()>,
    door: FrontendDoor,
    frontends: Frontends,
    levels: Levels,
    changes: watch::Sender<u64>,
}

struct Bound {
    binding: VoteBinding,
    key: ParsedPublicKey,
    /// The binding of another key, which proves the replica faulty.
    conflicting: Option<VoteBinding>,
}

impl Bound {
    fn bindings(&self) -> impl Iterator<Item = &VoteBinding> {
        [&self.binding].into_iter().chain(&self.conflicting)
    }
}

/// Why a binding does not enter the keyring.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BindError {
    /// The group has no such replica.
    #[error("the group has no replica {0}")]
    Unknown(ReplicaId),
    /// The binding is not believed.
    #[error(transparent)]
    Reject(#[from] BindingReject),
    /// The vote key is not one.
    #[error("replica {0} binds bytes that are no Ed25519 key")]
    Key(ReplicaId),
    /// The replica has bound another vote key before; no correct replica does that.
    #[error("replica {0} has bound two different vote keys")]
    Conflict(ReplicaId),
}

impl NodeKeyring {
    /// A keyring without vote keys and frontends. `pins` are the keys that the channel configuration names for the
    /// replicas, in the order of the view; `authorities` are the orderer organisations, whose TLS certificates can have
    /// frontends.
    #[must_use]
    pub fn new(group: GroupId, pins: Vec<PublicKey>, authorities: Vec<Msp>) -> Self {
        Self {
            group,
            votes: ArcSwap::from_pointee(vec![None; pins.len()]),
            levels: Levels::new(group, pins.clone()),
            pins,
            changing: Mutex::new(()),
            door: FrontendDoor::new(group, authorities),
            frontends: Frontends::default(),
            changes: watch::Sender::new(0),
        }
    }

    /// Admits the frontends of the group's members too, who are known by the TLS keys that this says.
    #[must_use]
    pub fn with_members(mut self, members: Arc<Directory>) -> Self {
        self.door.know_members(members);
        self
    }

    /// What the members have signed about levels.
    pub(crate) const fn levels(&self) -> &Levels {
        &self.levels
    }

    /// The ordering group it serves.
    #[must_use]
    pub const fn group(&self) -> GroupId {
        self.group
    }

    /// Checks a binding and believes it from now on. Say it to the keyring as often as you hear it: what is known costs
    /// nothing.
    ///
    /// # Errors
    /// See [`BindError`]. Nothing changes then, but that the first conflict of a replica is remembered.
    pub fn bind(&self, binding: &VoteBinding) -> Result<(), BindError> {
        let replica = binding.replica;
        let pinned = self.pins.get(replica.index()).ok_or(BindError::Unknown(replica))?;
        if self.binding(replica).is_some_and(|known| known == *binding) {
            return Ok(());
        }
        binding.verify(self.group, replica, pinned)?;
        let _changing = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        let mut votes = Vec::clone(&self.votes.load());
        let (conflicting, verdict) = match &votes[replica.index()] {
            // Equal statements have different signatures, because ECDSA signatures are random.
            Some(known) if known.binding.vote_key == binding.vote_key => return Ok(()),
            Some(known) if known.conflicting.is_some() => return Err(BindError::Conflict(replica)),
            Some(_) => (Some(binding.clone()), Err(BindError::Conflict(replica))),
            None => (None, Ok(())),
        };
        let binding = self.binding(replica).unwrap_or_else(|| binding.clone());
        let key = ParsedPublicKey::new(&ED25519, binding.vote_key.0).map_err(|_| BindError::Key(replica))?;
        votes[replica.index()] = Some(Arc::new(Bound { binding, key, conflicting }));
        self.votes.store(Arc::new(votes));
        self.noted(true);
        verdict
    }

    /// Lets a frontend in that has come itself, and from now on tells others of it. Says whether it is new. To be asked at the
    /// beginning of each session. Several certificates may vouch for one frontend; each is let in for itself.
    ///
    /// # Errors
    /// See [`AdmitError`]; nothing changes then.
    pub fn admit(&self, credential: &Credential) -> Result<bool, AdmitError> {
        self.door.judge(credential)?;
        let is_new = self.frontends.enter(credential, frontend_door::owner(credential)?);
        Ok(self.noted(is_new))
    }

    /// Is this the TLS key of a member of the group?
    #[must_use]
    pub fn is_member(&self, key: &Spki) -> bool {
        self.door.is_member(key)
    }

    /// Would a frontend with this certificate be let in, though its owner is no member? Whether it has the key was found out before.
    #[must_use]
    pub fn admits(&self, certificate: &CertificateDer<'_>) -> bool {
        self.door.judge_certificate(certificate).is_ok()
    }

    /// Tells others of a frontend that another replica speaks of, if there is room for it.
    ///
    /// # Errors
    /// See [`AdmitError`]; nothing changes then.
    pub fn learn(&self, credential: &Credential) -> Result<bool, AdmitError> {
        self.enter_hearsay(credential, || self.door.judge(credential))
    }

    /// The same for a frontend that this node has told of before it was started again: its certificate was judged then.
    ///
    /// # Errors
    /// See [`AdmitError`]; nothing changes then.
    pub fn recall(&self, credential: &Credential) -> Result<bool, AdmitError> {
        self.enter_hearsay(credential, || Ok(credential.verify(self.group)?))
    }

    fn enter_hearsay(
        &self,
        credential: &Credential,
        judge: impl FnOnce() -> Result<(), AdmitError>,
    ) -> Result<bool, AdmitError> {
        let owner = frontend_door::owner(credential)?;
        // Asked first, because judging costs two signatures.
        if !self.frontends.has_place(credential.frontend, &owner)? {
            return Ok(false);
        }
        judge()?;
        let is_new = self.frontends.enter_hearsay(credential, owner)?;
        Ok(self.noted(is_new))
    }

    /// Replaces the orderer organisations, after a change of the channel configuration. Frontends of organisations that
    /// are gone are not let in any more; what they have sealed is still believed.
    pub fn trust(&self, authorities: Vec<Msp>) {
        self.door.trust(authorities);
    }

    /// The binding of this replica, if it is known.
    #[must_use]
    pub fn binding(&self, replica: ReplicaId) -> Option<VoteBinding> {
        Some(self.votes.load().get(replica.index())?.as_ref()?.binding.clone())
    }

    /// All bindings that are known. They stand alone: others believe them whoever shows them, and so does a later run of
    /// this node.
    #[must_use]
    pub fn bindings(&self) -> Vec<VoteBinding> {
        self.votes.load().iter().flatten().flat_map(|bound| bound.bindings()).cloned().collect()
    }

    /// How many these are.
    pub(crate) fn binding_count(&self) -> usize {
        self.votes.load().iter().flatten().flat_map(|bound| bound.bindings()).count()
    }

    /// Has this replica bound two vote keys?
    pub(crate) fn is_convicted(&self, replica: ReplicaId) -> bool {
        self.votes.load().get(replica.index()).and_then(Option::as_ref).is_some_and(|bound| bound.conflicting.is_some())
    }

    /// Is the vote key of every member known?
    pub(crate) fn knows_all(&self) -> bool {
        self.votes.load().iter().all(Option::is_some)
    }

    /// The credentials of the frontends that others are told of.
    #[must_use]
    pub fn credentials(&self) -> Vec<Credential> {
        self.frontends.credentials()
    }

    /// Tells of every change of what [`NodeKeyring::bindings`] and [`NodeKeyring::credentials`] give.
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

impl Keyring for NodeKeyring {
    fn verify_replica(&self, replica: ReplicaId, message: &[u8], signature: &Signature) -> bool {
        let votes = self.votes.load();
        let bound = votes.get(replica.index()).and_then(Option::as_ref);
        bound.is_some_and(|bound| {
            bound.conflicting.is_some()
                || Stage::VerifyVote.within(|| bound.key.verify_sig(message, &signature.0)).is_ok()
        })
    }

    fn verify_client(&self, client: Client, message: &[u8], signature: &Signature) -> bool {
        match client {
            Client::Replica(replica) => self.verify_replica(replica, message, signature),
            Client::Frontend(frontend) => Stage::VerifySeal.within(|| verify_frontend(frontend, message, signature)),
        }
    }
}

impl std::fmt::Debug for NodeKeyring {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "NodeKeyring({}, {} replicas)", self.group, self.pins.len())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use frontend_shim::keys::FrontendKey;
    use frontend_shim::tls_identity::TlsIdentity;
    use mod_smart::Signer as _;

    use super::*;
    use crate::keys::test_authority::{TestAuthority, pinned};
    use crate::keys::{FRONTENDS_PER_CERTIFICATE_MAX, SigningKey, VoteKey};

    const GROUP: GroupId = GroupId([7; 32]);

    fn keyring() -> (NodeKeyring, Vec<SigningKey>) {
        let (keys, pins) = (0..2).map(|_| pinned()).unzip();
        (NodeKeyring::new(GROUP, pins, Vec::new()), keys)
    }

    #[test]
    fn votes_verify_once_the_vote_key_is_bound() {
        let (keyring, keys) = keyring();
        let vote_key = VoteKey::derive(&keys[1]);
        let signature = vote_key.sign(b"vote");
        assert!(!keyring.verify_replica(ReplicaId(1), b"vote", &signature));
        let mut changes = keyring.changes();
        let binding = VoteBinding::sign(GROUP, ReplicaId(1), &vote_key, &keys[1]);
        keyring.bind(&binding).unwrap();
        assert!(changes.has_changed().unwrap());
        changes.mark_unchanged();
        keyring.bind(&binding).unwrap();
        keyring.bind(&VoteBinding::sign(GROUP, ReplicaId(1), &vote_key, &keys[1])).unwrap();
        assert!(!changes.has_changed().unwrap(), "known already");
        assert!(keyring.verify_replica(ReplicaId(1), b"vote", &signature));
        assert!(keyring.verify_client(Client::Replica(ReplicaId(1)), b"vote", &signature));
        assert!(!keyring.verify_replica(ReplicaId(1), b"another", &signature));
        assert!(!keyring.verify_replica(ReplicaId(0), b"vote", &signature));
        assert!(!keyring.verify_replica(ReplicaId(9), b"vote", &signature));
        assert_eq!(keyring.bindings(), [binding]);
    }

    #[test]
    fn a_second_vote_key_and_foreign_bindings_are_refused() {
        let (keyring, keys) = keyring();
        let (first, second) = (VoteKey::derive(&keys[0]), VoteKey::derive(&keys[1]));
        keyring.bind(&VoteBinding::sign(GROUP, ReplicaId(0), &first, &keys[0])).unwrap();
        let again = VoteBinding::sign(GROUP, ReplicaId(0), &second, &keys[0]);
        assert_eq!(keyring.bind(&again), Err(BindError::Conflict(ReplicaId(0))));
        let forged = VoteBinding::sign(GROUP, ReplicaId(1), &second, &keys[0]);
        assert_eq!(keyring.bind(&forged), Err(BindError::Reject(BindingReject::Signature(ReplicaId(1)))));
        let unknown = VoteBinding::sign(GROUP, ReplicaId(2), &second, &keys[1]);
        assert_eq!(keyring.bind(&unknown), Err(BindError::Unknown(ReplicaId(2))));
        let elsewhere = VoteBinding::sign(GroupId([8; 32]), ReplicaId(1), &second, &keys[1]);
        assert_eq!(keyring.bind(&elsewhere), Err(BindError::Reject(BindingReject::Group(GroupId([8; 32])))));
        assert!(keyring.verify_replica(ReplicaId(0), b"vote", &first.sign(b"vote")), "the first stays");
    }

    #[test]
    fn what_one_member_took_from_a_replica_with_many_vote_keys_holds_at_the_others() {
        let (first, keys) = keyring();
        let members = [(); 3].map(|()| NodeKeyring::new(GROUP, first.pins.clone(), Vec::new()));
        let vote_keys = [&keys[0], &keys[1], &keyring().1[0]].map(VoteKey::derive);
        for (member, vote_key) in members.iter().zip(&vote_keys) {
            member.bind(&VoteBinding::sign(GROUP, ReplicaId(0), vote_key, &keys[0])).unwrap();
            member.bind(&VoteBinding::sign(GROUP, ReplicaId(1), &vote_keys[1], &keys[1])).unwrap();
        }
        let holds = |member: &NodeKeyring, replica, key: &VoteKey| {
            member.verify_replica(ReplicaId(replica), b"vote", &key.sign(b"vote"))
        };
        assert!(!holds(&members[0], 0, &vote_keys[1]));
        // The last one hears of all keys from the second only.
        for (teller, hearer) in [(&members[0], &members[1]), (&members[1], &members[2]), (&members[1], &first)] {
            assert!(teller.bindings().iter().filter(|binding| hearer.bind(binding).is_err()).count() > 0);
            assert!(vote_keys.iter().all(|key| holds(hearer, 0, key)));
            assert!(!holds(hearer, 1, &vote_keys[0]), "nobody signs for a correct replica");
            assert!(hearer.is_convicted(ReplicaId(0)) && !hearer.is_convicted(ReplicaId(1)));
            assert_eq!(hearer.binding_count(), 3, "two are kept, however many there are");
        }
    }

    fn credential(identity: &TlsIdentity, key: &FrontendKey) -> Credential {
        Credential::issue(GROUP, key.id(), identity).unwrap()
    }

    #[test]
    fn what_a_frontend_has_sealed_is_believed_by_every_node_whomever_it_admits() {
        let (authority, stranger) = (TestAuthority::new(), TestAuthority::new());
        let key = FrontendKey::generate().unwrap();
        let believes = |keyring: &NodeKeyring| {
            let signature = key.sign(b"request");
            assert!(!keyring.verify_client(Client::Frontend(key.id()), b"another", &signature));
            keyring.verify_client(Client::Frontend(key.id()), b"request", &signature)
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
        assert!(matches!(keyring.learn(&hearsay), Err(AdmitError::Full)));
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
        assert!(matches!(keyring.learn(&ended), Err(AdmitError::Expired(_))));
        assert!(keyring.recall(&ended).unwrap(), "it was good when it came");
        let forged = Credential { frontend: heard_of.frontend, ..ended.clone() };
        assert!(matches!(keyring.recall(&forged), Err(AdmitError::Credential(_))));
        let mut told = keyring.credentials();
        told.sort_by_key(|credential| credential.frontend != heard_of.frontend);
        assert_eq!(told, [heard_of, ended]);
    }
}
