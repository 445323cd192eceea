//! The names of members, administrators and clients: their Ed25519 keys.

use std::fmt;
use std::str::FromStr;

use mod_smart::codec::{CodecError, Reader, Writer};
use mod_smart::{Client, FrontendId, Keyring, Signature, Signer};
use serde::{Deserialize, Serialize};

/// The long-term Ed25519 key of a member, an administrator or a client. It is written as 64 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct PublicKey(pub [u8; 32]);

/// The public key of one connected client. Each makes a key of its own, so any number of programs can share a
/// [`PublicKey`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Caller(pub [u8; 32]);

/// The recipient of an answer: a per-connection key together with the client's long-term key. With both, no client can
/// get another client's answers by naming that client's per-connection key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Peer {
    /// The per-connection key that signs the requests.
    pub caller: Caller,
    /// The long-term key whose rights apply.
    pub client: PublicKey,
}

/// A statement, signed with a client's long-term key, that a per-connection key ([`Caller`]) acts for that client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Introduction {
    /// The client that signed the statement.
    pub client: PublicKey,
    signature: Signature,
}

/// A text that is no [`PublicKey`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a public key is 64 hexadecimal digits")]
pub struct BadKey;

impl PublicKey {
    pub(crate) fn has_signed(self, message: &[u8], signature: &Signature, keyring: &dyn Keyring) -> bool {
        keyring.verify_client(Client::Frontend(FrontendId(self.0)), message, signature)
    }
}

impl Introduction {
    /// Signs with `key`, the private half of `peer.client`.
    #[must_use]
    pub fn sign(peer: Peer, key: &dyn Signer) -> Self {
        Self { client: peer.client, signature: key.sign(&preimage(peer.caller)) }
    }

    pub(crate) fn is_of(&self, caller: Caller, keyring: &dyn Keyring) -> bool {
        self.client.has_signed(&preimage(caller), &self.signature, keyring)
    }

    pub(crate) fn write(&self, writer: &mut Writer) {
        writer.raw(&self.client.0);
        writer.raw(&self.signature.0);
    }

    pub(crate) fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        Ok(Self { client: PublicKey(reader.array()?), signature: Signature(reader.array()?) })
    }
}

fn preimage(caller: Caller) -> Vec<u8> {
    [b"replicated service caller 1", &caller.0[..]].concat()
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PublicKey({self})")
    }
}

impl FromStr for PublicKey {
    type Err = BadKey;

    fn from_str(text: &str) -> Result<Self, BadKey> {
        let mut key = [0; 32];
        hex::decode_to_slice(text.trim(), &mut key).map_err(|_| BadKey)?;
        Ok(Self(key))
    }
}

impl TryFrom<String> for PublicKey {
    type Error = BadKey;

    fn try_from(text: String) -> Result<Self, BadKey> {
        text.parse()
    }
}

impl From<PublicKey> for String {
    fn from(key: PublicKey) -> Self {
        key.to_string()
    }
}
