//! The bytes of Hyperledger Fabric: messages, envelopes, blocks, hashes, signature preimages.
//!
//! This crate holds Fabric's encodings and none of its channel rules. It does no I/O and has no clock, thread or
//! randomness. Every function is total: malformed bytes give an error, never a panic.
//!
//! The messages themselves are generated from `proto/`, one module per wire package. Their bytes fields are
//! `bytes::Bytes` and share the buffer they were decoded from; their maps are ordered, so encoding one value gives the
//! same bytes on every replica. Decoding drops unknown fields; [`go::decode`] does so exactly where Go does, except for
//! messages that nest more than 100 deep.
#![forbid(unsafe_code)]

pub mod block;
pub mod canonical;
pub mod der;
pub mod ecdsa;
pub mod go;
pub mod hashed;
pub mod low_s;
pub mod metadata;
pub mod wire;

mod channel_id;
mod envelope;

pub use channel_id::{ChannelId, ChannelIdError};
pub use envelope::{Envelope, EnvelopeError, EnvelopeOutline};

/// Package `common`: envelopes, blocks, the config tree, policies.
pub mod common {
    #![allow(clippy::all)]
    include!("../generated/common.rs");
}

/// Package `msp`: identities, membership service providers, principals.
pub mod msp {
    #![allow(clippy::all)]
    include!("../generated/msp.rs");
}

/// Package `orderer`: the Broadcast and Deliver messages, the values of `/Channel/Orderer`.
pub mod orderer {
    #![allow(clippy::all)]
    include!("../generated/orderer.rs");
}

/// Package `etcdraft`: consensus metadata of channels of that type.
pub mod etcdraft {
    #![allow(clippy::all)]
    include!("../generated/etcdraft.rs");
}

/// Package `smartbft`: consensus metadata of channels of type `BFT`.
pub mod smartbft {
    #![allow(clippy::all)]
    include!("../generated/smartbft.rs");
}

/// Package `protos`: values of `/Channel/Application`.
pub mod protos {
    #![allow(clippy::all)]
    include!("../generated/protos.rs");
}
