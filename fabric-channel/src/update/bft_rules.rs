//! The rules for updates of a channel of type BFT.
//!
//! The policy BlockValidation must be exactly the one derived from the consenter mapping, and leader rotation must be
//! off. Peers do not check this, but a Fabric orderer refuses to order anything else. See
//! fabric-channel/CONTRACT.md#bft-consenters.

use fabric_proto::common::Orderers;
use fabric_proto::go;
use fabric_proto::orderer::ConsensusType;
use fabric_proto::smartbft::Options;
use fabric_proto::smartbft::options::Rotation;
use thiserror::Error;

use crate::config::consenter::has_too_many_tiny_entries;
use crate::config_tree::{ConfigTree, Group};
use crate::policy::block_validation::policy_of_mapping;

/// Why a configuration is refused for a BFT channel.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum BftUpdateError {
    /// The consenter mapping is missing.
    #[error("/Channel/Orderer: the value Orderers, which maps ids to consenters, is missing")]
    NoMapping,
    /// The mapping does not parse.
    #[error("/Channel/Orderer/Orderers: the consenter mapping does not parse")]
    MalformedMapping,
    /// The policy BlockValidation is missing.
    #[error("/Channel/Orderer: policy BlockValidation is missing")]
    NoBlockValidation,
    /// BlockValidation is not the policy derived from the consenter mapping.
    #[error(
        "/Channel/Orderer: policy BlockValidation is not the one that follows from the consenter mapping: change both \
         in one update"
    )]
    BlockValidation,
    /// The value ConsensusType is missing or does not parse.
    #[error("/Channel/Orderer: the value ConsensusType is missing or does not parse")]
    NoConsensusType,
    /// The BFT options do not parse.
    #[error("/Channel/Orderer/ConsensusType: the metadata does not parse as BFT options")]
    MalformedOptions,
    /// Leader rotation is on.
    #[error("/Channel/Orderer/ConsensusType: option leader_rotation must be off or unspecified")]
    LeaderRotation,
}

/// Checks the configuration that an update of a BFT channel leads to.
pub(crate) fn check(next: &ConfigTree) -> Result<(), BftUpdateError> {
    let orderer = next.group("Orderer").ok_or(BftUpdateError::NoMapping)?;
    check_block_validation(orderer)?;
    let value = orderer.values.get("ConsensusType").ok_or(BftUpdateError::NoConsensusType)?;
    let consensus = go::decode::<ConsensusType>(value.value.clone()).map_err(|_| BftUpdateError::NoConsensusType)?;
    let options = go::decode::<Options>(consensus.metadata).map_err(|_| BftUpdateError::MalformedOptions)?;
    if options.leader_rotation == i32::from(Rotation::On) {
        return Err(BftUpdateError::LeaderRotation);
    }
    Ok(())
}

/// Checks that BlockValidation equals the derived policy byte for byte, not only in meaning.
fn check_block_validation(orderer: &Group) -> Result<(), BftUpdateError> {
    let mapping = orderer.values.get("Orderers").ok_or(BftUpdateError::NoMapping)?;
    if has_too_many_tiny_entries(&mapping.value) {
        return Err(BftUpdateError::MalformedMapping);
    }
    let mapping = go::decode::<Orderers>(mapping.value.clone()).map_err(|_| BftUpdateError::MalformedMapping)?;
    let derived = policy_of_mapping(&mapping);
    let entry = orderer.policies.get("BlockValidation").ok_or(BftUpdateError::NoBlockValidation)?;
    match &entry.policy {
        Some(policy) if policy.kind == derived.r#type && policy.value == derived.value && policy.unknown.is_empty() => {
            Ok(())
        }
        _ => Err(BftUpdateError::BlockValidation),
    }
}
