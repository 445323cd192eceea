//! Cheap fake keys, whose signatures are checksums. No test forges one.

use bytes::Bytes;
use mod_smart::{
    Client, GroupId, Keyring, ReplicaId, Request, RequestId, Sealed, Sequence, SessionId, Signature, Signer,
};

/// The ordering group of every test.
pub const GROUP: GroupId = GroupId([9; 32]);

/// A request, sealed by its client.
pub fn request(client: Client, session: u64, sequence: u64, body: impl Into<Bytes>) -> Sealed<Request> {
    let id = RequestId { client, session: SessionId(session), sequence: Sequence(sequence) };
    Request { id, body: body.into() }.seal(GROUP, &Key(client))
}

/// The private key of a replica or a client.
pub struct Key(pub Client);

impl Key {
    /// The vote key of a replica.
    pub const fn vote(replica: ReplicaId) -> Self {
        Self(Client::Replica(replica))
    }
}

impl Signer for Key {
    fn sign(&self, message: &[u8]) -> Signature {
        let name = match self.0 {
            Client::Replica(id) => u64::from(id.0),
            Client::Frontend(id) => 1_000 + u64::from(id.0[0]),
        };
        let fold = |sum: u64, word: u64| (sum.rotate_left(5) ^ word).wrapping_mul(0x517c_c1b7_2722_0a95);
        let (words, rest) = message.as_chunks();
        let words = words.iter().map(|word| u64::from_be_bytes(*word)).chain(rest.iter().map(|byte| u64::from(*byte)));
        let sum = words.fold(fold(message.len() as u64, name), fold);
        let mut signature = [0; 64];
        signature[..8].copy_from_slice(&sum.to_be_bytes());
        Signature(signature)
    }
}

/// Verifies the signatures of every key.
pub struct Keys;

impl Keyring for Keys {
    fn verify_replica(&self, replica: ReplicaId, message: &[u8], signature: &Signature) -> bool {
        Key::vote(replica).sign(message) == *signature
    }

    fn verify_client(&self, client: Client, message: &[u8], signature: &Signature) -> bool {
        Key(client).sign(message) == *signature
    }
}
