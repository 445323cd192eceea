//! DER, the canonical encoding of ASN.1.
//!
//! Block headers, ECDSA signatures and X.509 certificates use it.
//!
//! Writers produce the shortest form. Readers accept a length only in its shortest form and never beyond the input.
//! [`Elements`] reads consecutive elements by the rules of Go's parsers. See fabric-channel/CONTRACT.md#block-hashes
//! and fabric-channel/CONTRACT.md#signing.

mod cursor;
mod element;

pub use cursor::{Bits, Elements, dotted, number};
pub use element::{
    BIT_STRING, BOOLEAN, Element, INTEGER, OBJECT_IDENTIFIER, OCTET_STRING, SEQUENCE, SET, read, read_tagged, shortest,
    strip_leading_zeros, write, write_unsigned,
};
pub(crate) use element::{push, push_unsigned, read_positive};
