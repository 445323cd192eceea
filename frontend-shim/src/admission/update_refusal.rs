//! Words the refusal of a configuration update. The text begins as Fabric's does, because scripts and Fabric's tests
//! match on it.

use fabric_channel::config_change::ChangeError;
use fabric_channel::{BundleError, ChannelConfig, MaintenanceError, RaftMetadataError};
use fabric_proto::common::Status;

use crate::admission::refusal::Refusal;

/// The refusal of an invalid update. As in Fabric, the beginning of the text shows at which stage the update failed.
pub(super) fn reject_change(config: &ChannelConfig, error: &ChangeError) -> Refusal {
    let why = fabric_error_text(error).map_or_else(|| error.to_string(), |cause| format!("{cause}: {error}"));
    let stage = match error {
        ChangeError::Update(error) => format!("{}: ", error.step()),
        ChangeError::Bundle(_) => "initializing channelconfig failed: ".to_owned(),
        ChangeError::Resources(_) => "config update is not compatible: ".to_owned(),
        ChangeError::Transition(_) => String::new(),
        // Fabric v3 does not survive a change to a type other than BFT, so this is the wording of v2.5.
        ChangeError::Maintenance(_) | ChangeError::RaftMetadata(RaftMetadataError::Type(_)) => {
            let info = format!(
                "config update for existing channel did not pass maintenance checks: \
                 config transaction inspection failed: {why}"
            );
            return Refusal::new(Status::BadRequest, info);
        }
        ChangeError::RaftMetadata(_) => "consensus metadata update for channel config update is invalid: ".to_owned(),
        // Fabric detects invalid BFT settings only when it submits the update for ordering, and so answers 503.
        ChangeError::Bft(_) => return Refusal::new(Status::ServiceUnavailable, why),
    };
    let channel = config.channel_id();
    let info = format!("error applying config update to existing channel '{channel}': {stage}{why}");
    Refusal::new(Status::BadRequest, info)
}

fn fabric_error_text(error: &ChangeError) -> Option<String> {
    Some(match error {
        ChangeError::Bundle(BundleError::GlobalOrdererAddresses) => {
            "global OrdererAddresses are not allowed with V3_0 capability, use org specific addresses only".to_owned()
        }
        ChangeError::RaftMetadata(RaftMetadataError::ElectionTick { election, heartbeat }) => {
            format!(
                "invalid new config metadata: ElectionTick ({election}) must be greater than HeartbeatTick ({heartbeat})"
            )
        }
        ChangeError::RaftMetadata(RaftMetadataError::NoEndpoints(name)) => {
            format!(
                "illegal orderer config detected during consensus metadata validation: endpoints of org {name} are missing"
            )
        }
        ChangeError::Maintenance(MaintenanceError::Target { from, to }) => {
            format!("attempted to change consensus type from {from} to {to}, transition not supported")
        }
        ChangeError::Maintenance(error) => maintenance_error_text(error)?.to_owned(),
        _ => return None,
    })
}

fn maintenance_error_text(error: &MaintenanceError) -> Option<&'static str> {
    Some(match error {
        MaintenanceError::OtherChange { what, .. } if what.contains("groups within") => {
            "config update contains changes to groups within the Orderer group"
        }
        MaintenanceError::OtherChange { what, .. } if what.contains("other values") => {
            "config update contain more then just the ConsensusType value in the Orderer group"
        }
        MaintenanceError::Options(_) => "invalid BFT metadata configuration",
        MaintenanceError::NoConsenters => {
            "invalid BFT consenter mapping configuration: Invalid new config: bft consenters are missing"
        }
        MaintenanceError::ConsenterMissing { .. } => {
            "invalid BFT consenter mapping configuration: No suitable BFT consenter for Raft consenter"
        }
        _ => return None,
    })
}
