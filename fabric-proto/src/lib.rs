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
mod messages;

pub use channel_id::{ChannelId, ChannelIdError};
pub use envelope::{Envelope, EnvelopeError, EnvelopeOutline};
pub use messages::{common, etcdraft, msp, orderer, protos, smartbft};
