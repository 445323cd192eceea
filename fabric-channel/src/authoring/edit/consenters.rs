//! Edits of the consenters, for either consensus type.

mod bft;
mod raft;

use std::fmt;

use bytes::Bytes;
use fabric_proto::go;
use fabric_proto::orderer::ConsensusType;

use super::EditError;
use crate::config::config_tree::ConfigTree;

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

/// Adds a consenter. On type BFT the policy BlockValidation is updated to match.
pub fn add_consenter(tree: &mut ConfigTree, consenter: &NewConsenter) -> Result<(), EditError> {
    match consensus_type(tree)? {
        Kind::Bft => bft::add(tree, consenter),
        Kind::EtcdRaft => raft::add(tree, consenter),
    }
}

/// Removes a consenter. On type BFT the policy BlockValidation is updated to match.
pub fn remove_consenter(tree: &mut ConfigTree, which: &ConsenterSelector) -> Result<(), EditError> {
    match consensus_type(tree)? {
        Kind::Bft => bft::remove(tree, which),
        Kind::EtcdRaft => raft::remove(tree, which),
    }
}

/// Changes a consenter: other certificates, another address, or a new machine in its place. On type BFT the policy
/// BlockValidation is updated to match.
pub fn replace_consenter(
    tree: &mut ConfigTree,
    which: &ConsenterSelector,
    edit: &ConsenterEdit,
) -> Result<(), EditError> {
    match consensus_type(tree)? {
        Kind::Bft => bft::replace(tree, which, edit),
        Kind::EtcdRaft => raft::replace(tree, which, edit),
    }
}

enum Kind {
    Bft,
    EtcdRaft,
}

fn consensus_type(tree: &ConfigTree) -> Result<Kind, EditError> {
    let orderer = tree.group("Orderer").ok_or_else(|| EditError::Missing("/Channel/Orderer".to_owned()))?;
    let value = orderer.values.get("ConsensusType").ok_or_else(|| EditError::Missing(PATH.to_owned()))?;
    let message =
        go::decode::<ConsensusType>(value.value.clone()).map_err(|_| EditError::Malformed(PATH.to_owned()))?;
    match message.r#type.as_str() {
        "BFT" => Ok(Kind::Bft),
        "etcdraft" => Ok(Kind::EtcdRaft),
        other => Err(EditError::ConsensusType(other.to_owned())),
    }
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

const PATH: &str = "/Channel/Orderer/ConsensusType";
