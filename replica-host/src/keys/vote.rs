//! The key a replica signs its votes with.
//! The key is Ed25519, because every WRITE and ACCEPT is signed and verified by every replica.
//!
//! The vote key is derived, not stored: the private key that the group's configuration pins gives the same vote key at
//! every start and after a restore from the operator's backup, and changes exactly when the group does. The vote key
//! does not reveal the private key it came from.

use std::fmt;

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use mod_smart::{Signature, Signer};

use super::pinned::MemberKey;
use crate::stages::Stage;

/// The private key that signs a replica's votes.
pub struct VoteKey {
    pair: Ed25519KeyPair,
    public: VotePublicKey,
}

/// The public key that verifies the votes of a replica.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct VotePublicKey(pub [u8; 32]);

impl VoteKey {
    /// The label under which a member's long-term key derives the seed of its vote key.
    pub const LABEL: &[u8] = b"orderer-node vote key 1";

    /// Derives the vote key from `pinned`, the key by which the group's configuration knows this replica.
    ///
    /// # Panics
    /// The system has no memory left.
    #[must_use]
    pub fn derive(pinned: &impl MemberKey) -> Self {
        Self::from_secret(pinned.derive_secret(Self::LABEL))
    }

    /// Makes the vote key from `seed`, the secret that the member's long-term key derives under [`Self::LABEL`].
    ///
    /// # Panics
    /// The system has no memory left.
    #[must_use]
    pub fn from_secret(seed: [u8; 32]) -> Self {
        let pair = Ed25519KeyPair::from_seed_unchecked(&seed).expect("any 32 bytes are an Ed25519 seed");
        let mut public = VotePublicKey([0; 32]);
        public.0.copy_from_slice(pair.public_key().as_ref());
        Self { pair, public }
    }

    #[must_use]
    pub const fn public(&self) -> VotePublicKey {
        self.public
    }
}

impl Signer for VoteKey {
    fn sign(&self, message: &[u8]) -> Signature {
        let mut signature = Signature([0; 64]);
        signature.0.copy_from_slice(Stage::SignVote.within(|| self.pair.sign(message)).as_ref());
        signature
    }
}

impl fmt::Debug for VoteKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "VoteKey({})", self.public)
    }
}

impl fmt::Display for VotePublicKey {
    /// Writes the first eight hexadecimal digits of the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(&self.0[..4]))
    }
}

impl fmt::Debug for VotePublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "VotePublicKey({self})")
    }
}
