//! The keys that this node accepts, by the rules of Fabric's channels.
//!
//! One private key identifies a node on a channel: the enrolment key of its local MSP (type BFT), or the key of its
//! server TLS certificate (type etcdraft). The channel configuration pins it, and the vote key is derived from it
//! ([`replica_host::keys`]). [`NodeKeyring`] adds which frontends are admitted and which levels the members consent to.
//! See fabric-channel/CONTRACT.md#local-msp, fabric-channel/CONTRACT.md#signing and
//! fabric-channel/CONTRACT.md#bft-consenters.

mod frontend_admission;
mod keyring;
mod levels;
mod own;
mod reports;
#[cfg(test)]
pub(crate) mod test_authority;
#[cfg(test)]
pub(crate) mod test_token;
mod vote_secret;

pub use frontend_admission::AdmitError;
pub use frontend_shim::identity::local_msp::{KeyError, LocalMsp};
pub use frontend_shim::identity::signing::{SigningIdentity, SigningKey, SigningKeyError};
pub use keyring::NodeKeyring;
pub(crate) use levels::LevelMessage;
pub(crate) use own::OwnMember;
pub use replica_host::keys::{BindError, BindingReject, VoteBinding, VoteKey, VotePublicKey};
pub(crate) use vote_secret::{VOTE_KEY_RECORD, VoteSecret};
