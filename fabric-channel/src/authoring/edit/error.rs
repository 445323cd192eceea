//! The reasons for which an edit of a configuration cannot be applied.

use thiserror::Error;

use crate::x509::error::CertificateError;

/// Why an edit cannot be applied.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum EditError {
    /// A group or value that the edit needs is missing.
    #[error("{0} is missing in this configuration")]
    Missing(String),
    /// A value that the edit changes does not parse.
    #[error("{0} does not parse")]
    Malformed(String),
    /// The element to add exists already.
    #[error("{0} exists already")]
    Exists(String),
    /// The resource has no ACL entry.
    #[error("/Channel/Application/ACLs: nothing is set for {0:?}")]
    NoAcl(String),
    /// The consensus type is neither BFT nor etcdraft.
    #[error(
        "/Channel/Orderer/ConsensusType: consenters of type {0:?} cannot be edited, only of \"BFT\" and \"etcdraft\""
    )]
    ConsensusType(String),
    /// No consenter matches the selector.
    #[error("there is no consenter {wanted}; there are {present}")]
    UnknownConsenter {
        /// The id or address that was asked for.
        wanted: String,
        /// The ids and addresses of the existing consenters.
        present: String,
    },
    /// More than one consenter has the selected address.
    #[error("several consenters have the address {0}: name one by its id")]
    AmbiguousConsenter(String),
    /// Another consenter has this id.
    #[error("consenter id {0} is in use")]
    IdInUse(u32),
    /// Another consenter has this address.
    #[error("another consenter has the address {0}")]
    AddressInUse(String),
    /// The consenter with this id has the same signing key.
    #[error("consenter {0} has the same signing key")]
    KeyInUse(u32),
    /// The identity certificate does not parse.
    #[error("the identity of consenter {id}: {why}")]
    Identity {
        /// The id of the consenter.
        id: u32,
        /// Why the certificate does not parse.
        why: CertificateError,
    },
    /// A new consenter of type BFT lacks a required field, which the text names.
    #[error("a consenter of type BFT needs {0}")]
    Needed(&'static str),
    /// The edit gives a consenter of type etcdraft a field that only type BFT has.
    #[error("a consenter of type etcdraft has no {0}")]
    NotKept(&'static str),
    /// The edit would remove the last consenter.
    #[error("the last consenter cannot be removed")]
    LastConsenter,
}
