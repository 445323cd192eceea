//! The arguments of an edit of the consenters: which consenter is meant, and its new fields.

use std::fmt;

use bytes::Bytes;

use crate::authoring::edit::error::EditError;

/// A consenter to add.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewConsenter {
    /// The consenter's id, only on type BFT. The default is the greatest id in use plus one.
    pub id: Option<u32>,
    /// The host at which other replicas reach the consenter.
    pub host: String,
    /// The port at which other replicas reach the consenter.
    pub port: u16,
    /// The MSP of the consenter's organization, only on type BFT.
    pub msp_id: Option<String>,
    /// The consenter's signing certificate, only on type BFT.
    pub identity_pem: Option<Bytes>,
    pub client_tls_cert_pem: Bytes,
    pub server_tls_cert_pem: Bytes,
}

/// Changes to a consenter; an absent field keeps its value.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsenterEdit {
    /// The host at which other replicas reach the consenter.
    pub host: Option<String>,
    /// The port at which other replicas reach the consenter.
    pub port: Option<u16>,
    /// The MSP of the consenter's organization, only on type BFT.
    pub msp_id: Option<String>,
    /// The consenter's signing certificate, only on type BFT.
    pub identity_pem: Option<Bytes>,
    pub client_tls_cert_pem: Option<Bytes>,
    pub server_tls_cert_pem: Option<Bytes>,
}

/// Selects one consenter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConsenterSelector {
    /// The consenter with this id. On type etcdraft, the id is the position in the list, counted from 1.
    Id(u32),
    /// The consenter with this address, `host:port`.
    Address(String),
}

/// The position of the selected consenter in a list of (id, address).
pub(super) fn position(which: &ConsenterSelector, consenters: &[(u32, String)]) -> Result<usize, EditError> {
    let is_meant = |(id, address): &(u32, String)| match which {
        ConsenterSelector::Id(wanted) => id == wanted,
        ConsenterSelector::Address(wanted) => address == wanted,
    };
    let mut found = (0..).zip(consenters).filter(|(_, consenter)| is_meant(consenter)).map(|(position, _)| position);
    match (found.next(), found.next()) {
        (Some(position), None) => Ok(position),
        (Some(_), Some(_)) => Err(EditError::AmbiguousConsenter(which.to_string())),
        (None, _) => {
            let present: Vec<String> = consenters.iter().map(|(id, address)| format!("{id} at {address}")).collect();
            Err(EditError::UnknownConsenter { wanted: which.to_string(), present: present.join(", ") })
        }
    }
}

impl fmt::Display for ConsenterSelector {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => write!(formatter, "{id}"),
            Self::Address(address) => formatter.write_str(address),
        }
    }
}
