//! Edits of the consenters, for either consensus type.

mod arguments;
mod bft;
mod raft;

use fabric_proto::go;
use fabric_proto::orderer::ConsensusType;

pub use self::arguments::{ConsenterEdit, ConsenterSelector, NewConsenter};
use super::error::EditError;
use crate::config_tree::ConfigTree;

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

const PATH: &str = "/Channel/Orderer/ConsensusType";
