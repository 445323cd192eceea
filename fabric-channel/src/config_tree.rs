//! The configuration tree of a channel, kept without loss.
//!
//! The generated messages drop fields that they do not know. A configuration update may carry such fields, peers keep
//! them, and peers compare them when they recompute the update: a service that lost one field would order a
//! configuration on which every peer stops. So updates work on this tree, which knows the fields of its messages, keeps
//! all others, and tells an absent policy from an empty one. See fabric-channel/CONTRACT.md#unknown-fields.
//!
//! Encoding is canonical: equal trees with the same history give equal bytes on every replica. It is the deterministic
//! form of Go's encoder (fields by number, maps sorted by key, unknown fields last).

mod convert;
mod decode;
mod encode;
mod nodes;
mod unknown;

pub use decode::TreeError;
pub(crate) use decode::{Decoder, read_text};
pub(crate) use encode::Encoder;
pub use nodes::{ConfigTree, Group, PolicyBody, PolicyEntry, Value};
pub use unknown::UnknownFields;
