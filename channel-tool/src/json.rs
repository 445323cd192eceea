//! JSON in the shape of Fabric's `configtxlator`: nested messages decoded, bytes in Base64, 64-bit numbers as strings.
//!
//! Bytes that cannot be decoded stay Base64. Unknown fields of the configuration tree, which Fabric's tool drops, are
//! shown under `unknown_fields`.

mod definition;
mod fields;
mod lazy;
mod message;
mod msp;
mod policy;
mod tree;

pub(crate) use definition::read_organization;
pub(crate) use message::{block, config_update, envelope, update_content};
pub(crate) use tree::config;
