//! The admission filters that Fabric applies to every envelope.
//!
//! ```text
//! empty      checked earlier: bytes without a payload do not decode as an Envelope
//! size       payload and signature against BatchSize.absolute_max_bytes
//! expiry     of the creator's certificate, only if the caller passes the time
//! Writers    the signature, under /Channel/Writers, or /Channel/Orderer/Writers in maintenance
//! ```
//!
//! The first failure is the result. A frontend passes the current time at admission. A replica passes none, because
//! replicas whose clocks differ must reach the same verdict. The filters ignore the type and the data of the envelope.
//! See fabric-channel/CONTRACT.md#filters. [`check_reader`] applies the Readers policy in the same way.

mod envelopes;
mod readers;

pub use envelopes::{
    FilterReject, Unsatisfied, Unverified, begin, check, check_all, check_size, expires_at, is_in_maintenance,
    is_ordinary, is_ordinary_type,
};
pub use readers::{ReaderReject, check_reader};
