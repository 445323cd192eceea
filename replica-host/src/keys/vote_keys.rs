//! The verified vote keys of a group's members.
//!
//! A vote key is accepted with a binding: a statement that the member's pinned key has signed. Reads take no lock.
//!
//! A correct replica derives the same vote key for ever, so two bindings prove a replica faulty. It may have given each
//! member another key, and a proof with its vote must hold at all of them, or correct replicas would refuse each
//! other's STOPDATA. So both bindings are passed on, and a node that has both accepts any signature as that replica's:
//! it is one of the `f`, and could have signed anything.

use std::sync::{Arc, Mutex, PoisonError};

use arc_swap::ArcSwap;
use aws_lc_rs::signature::{ED25519, ParsedPublicKey};
use mod_smart::{Client, GroupId, Keyring, ReplicaId, Signature};
use tokio::sync::watch;

use super::ed25519::verify_by_library;
use super::frontend::verify_frontend;
use super::pinned::PinnedKey;
use super::vote_binding::{BindingReject, VoteBinding};
use crate::stages::Stage;

/// The keys with which one replica verifies the signatures of members and clients: its [`Keyring`].
pub struct VoteKeys {
    group: GroupId,
    pins: Vec<PinnedKey>,
    /// The members' long-term keys, if members also sign requests with them as clients do. Such signatures are verified
    /// by AWS-LC, never with the precomputed tables for frequent clients.
    pinned_names: Vec<[u8; 32]>,
    votes: ArcSwap<Vec<Option<Arc<Bound>>>>,
    /// Held while `votes` is copied and replaced, so that no concurrent change is lost.
    changing: Mutex<()>,
    changes: watch::Sender<u64>,
}

struct Bound {
    binding: VoteBinding,
    /// A second binding, of another vote key, which proves the replica faulty.
    conflicting: Option<VoteBinding>,
}

impl Bound {
    fn bindings(&self) -> impl Iterator<Item = &VoteBinding> {
        [&self.binding].into_iter().chain(&self.conflicting)
    }
}

/// Why the keyring refuses a member's statement (binding) of its vote key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BindError {
    /// The group has no such replica.
    #[error("the group has no replica {0}")]
    Unknown(ReplicaId),
    /// The binding does not verify.
    #[error(transparent)]
    Reject(#[from] BindingReject),
    /// The vote key in the binding is not a valid Ed25519 key.
    #[error("replica {0} binds bytes that are no Ed25519 key")]
    Key(ReplicaId),
    /// The replica has bound another vote key before; no correct replica does that.
    #[error("replica {0} has bound two different vote keys")]
    Conflict(ReplicaId),
}

impl VoteKeys {
    /// A keyring that knows no vote key yet. `pins` are the members' long-term keys, in the order of the view.
    #[must_use]
    pub fn new(group: GroupId, pins: Vec<PinnedKey>) -> Self {
        let votes = ArcSwap::from_pointee(vec![None; pins.len()]);
        Self { group, pins, pinned_names: Vec::new(), votes, changing: Mutex::new(()), changes: watch::Sender::new(0) }
    }

    /// A keyring that knows no vote key yet, for members whose long-term keys are Ed25519 keys.
    #[must_use]
    pub fn of_ed25519(group: GroupId, keys: Vec<[u8; 32]>) -> Self {
        let pin = |key: [u8; 32]| {
            PinnedKey::new(move |message, signature| {
                signature.try_into().is_ok_and(|signature| verify_by_library(&key, message, &Signature(signature)))
            })
        };
        let pins = keys.iter().copied().map(pin).collect();
        Self { pinned_names: keys, ..Self::new(group, pins) }
    }

    #[must_use]
    pub const fn group(&self) -> GroupId {
        self.group
    }

    /// Verifies a member's binding, and from then on verifies the member's votes with the key in it. Repeating a known
    /// binding costs nothing.
    ///
    /// # Errors
    /// See [`BindError`]. The keyring is then unchanged, except that a replica's first conflicting binding is
    /// remembered.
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
            // The key is known and only the signature differs, which happens because ECDSA signatures are randomised.
            Some(known) if known.binding.vote_key == binding.vote_key => return Ok(()),
            Some(known) if known.conflicting.is_some() => return Err(BindError::Conflict(replica)),
            Some(_) => (Some(binding.clone()), Err(BindError::Conflict(replica))),
            None => (None, Ok(())),
        };
        let binding = self.binding(replica).unwrap_or_else(|| binding.clone());
        ParsedPublicKey::new(&ED25519, binding.vote_key.0).map_err(|_| BindError::Key(replica))?;
        votes[replica.index()] = Some(Arc::new(Bound { binding, conflicting }));
        self.votes.store(Arc::new(votes));
        self.changes.send_modify(|count| *count += 1);
        verdict
    }

    /// Has the pinned key of `replica` signed the binding, whichever group and replica number the binding names?
    pub(crate) fn has_signed(&self, replica: ReplicaId, binding: &VoteBinding) -> bool {
        let pinned = self.pins.get(replica.index());
        pinned.is_some_and(|pinned| binding.verify(binding.group, binding.replica, pinned).is_ok())
    }

    /// The signed statement that names this replica's vote key, if it is known. Of two conflicting ones, the first.
    #[must_use]
    pub fn binding(&self, replica: ReplicaId) -> Option<VoteBinding> {
        Some(self.votes.load().get(replica.index())?.as_ref()?.binding.clone())
    }

    /// All known bindings. They are self-contained: other nodes accept them from any sender, and so does a later run of
    /// this node.
    #[must_use]
    pub fn bindings(&self) -> Vec<VoteBinding> {
        self.votes.load().iter().flatten().flat_map(|bound| bound.bindings()).cloned().collect()
    }

    /// How many bindings [`Self::bindings`] would return.
    pub(crate) fn binding_count(&self) -> usize {
        self.votes.load().iter().flatten().flat_map(|bound| bound.bindings()).count()
    }

    /// Whether this replica has signed bindings for two different vote keys, which proves it faulty.
    pub(crate) fn has_two_vote_keys(&self, replica: ReplicaId) -> bool {
        self.votes.load().get(replica.index()).and_then(Option::as_ref).is_some_and(|bound| bound.conflicting.is_some())
    }

    /// Is the vote key of every member known?
    pub(crate) fn knows_all(&self) -> bool {
        self.votes.load().iter().all(Option::is_some)
    }

    /// Signals every change of [`Self::bindings`].
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }
}

impl Keyring for VoteKeys {
    fn verify_replica(&self, replica: ReplicaId, message: &[u8], signature: &Signature) -> bool {
        let votes = self.votes.load();
        let bound = votes.get(replica.index()).and_then(Option::as_ref);
        bound.is_some_and(|bound| {
            bound.conflicting.is_some()
                || Stage::VerifyVote.within(|| verify_by_library(&bound.binding.vote_key.0, message, signature))
        })
    }

    fn verify_client(&self, client: Client, message: &[u8], signature: &Signature) -> bool {
        match client {
            Client::Replica(replica) => self.verify_replica(replica, message, signature),
            Client::Frontend(name) if self.pinned_names.contains(&name.0) => {
                Stage::VerifySeal.within(|| verify_by_library(&name.0, message, signature))
            }
            Client::Frontend(frontend) => Stage::VerifySeal.within(|| verify_frontend(frontend, message, signature)),
        }
    }
}

impl std::fmt::Debug for VoteKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "VoteKeys({}, {} replicas)", self.group, self.pins.len())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use mod_smart::Signer as _;

    use super::*;
    use crate::keys::VoteKey;
    use crate::test_keys::{TestKey, pinned};

    const GROUP: GroupId = GroupId([7; 32]);

    fn keyring() -> (VoteKeys, Vec<TestKey>) {
        let (keys, pins) = (0..2).map(|_| pinned()).unzip();
        (VoteKeys::new(GROUP, pins), keys)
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
        let members = [(); 3].map(|()| VoteKeys::new(GROUP, first.pins.clone()));
        let vote_keys = [&keys[0], &keys[1], &keyring().1[0]].map(VoteKey::derive);
        for (member, vote_key) in members.iter().zip(&vote_keys) {
            member.bind(&VoteBinding::sign(GROUP, ReplicaId(0), vote_key, &keys[0])).unwrap();
            member.bind(&VoteBinding::sign(GROUP, ReplicaId(1), &vote_keys[1], &keys[1])).unwrap();
        }
        let holds = |member: &VoteKeys, replica, key: &VoteKey| {
            member.verify_replica(ReplicaId(replica), b"vote", &key.sign(b"vote"))
        };
        assert!(!holds(&members[0], 0, &vote_keys[1]));
        // The last member learns all keys from the second only.
        for (teller, hearer) in [(&members[0], &members[1]), (&members[1], &members[2]), (&members[1], &first)] {
            assert!(teller.bindings().iter().filter(|binding| hearer.bind(binding).is_err()).count() > 0);
            assert!(vote_keys.iter().all(|key| holds(hearer, 0, key)));
            assert!(!holds(hearer, 1, &vote_keys[0]), "nobody signs for a correct replica");
            assert!(hearer.has_two_vote_keys(ReplicaId(0)) && !hearer.has_two_vote_keys(ReplicaId(1)));
            assert_eq!(hearer.binding_count(), 3, "two are kept, however many there are");
        }
    }
}
