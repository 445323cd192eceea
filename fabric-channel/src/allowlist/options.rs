//! The consensus options on the allowlist: those that Fabric's orderers start with.
//!
//! This service needs few of the options. A channel must still be able to return to Fabric's orderers, which cannot
//! order the correction once they halt. See fabric-channel/CONTRACT.md#bft-options.

use fabric_proto::go;
use fabric_proto::smartbft::Options;

use super::flaw::Unlisted;
use crate::config::bft_options::{OptionsFlaw, check_like_fabric};
use crate::config::bundle::Bundle;
use crate::config::go_duration;
use crate::config::orderer_group::OrdererGroup;
use crate::wire_fields::{last_content, last_int32};

/// Checks that Fabric's orderers could start with the channel's consensus options. On type BFT, Fabric takes two of the
/// options from the batch size, so that is checked too.
///
/// # Errors
/// An option at which Fabric's orderers halt.
pub fn check_options(config: &Bundle) -> Result<(), Unlisted> {
    let Some(orderer) = config.orderer() else { return Ok(()) };
    let verdict = match orderer.consensus_type().r#type.as_str() {
        "BFT" => check_bft(orderer),
        "etcdraft" => check_raft(last_content(&orderer.consensus_type().metadata, 2)),
        _ => Ok(()),
    };
    verdict.map_err(|flaw| Unlisted { place: "value /Channel/Orderer/ConsensusType".to_owned(), flaw: flaw.into() })
}

/// True if an update changes anything that [`check_options`] reads.
pub(super) fn differ(current: &Bundle, next: &Bundle) -> bool {
    let inputs = |config: &Bundle| {
        let orderer = config.orderer()?;
        let consensus = orderer.consensus_type();
        let options = match consensus.r#type.as_str() {
            "etcdraft" => last_content(&consensus.metadata, 2),
            _ => &consensus.metadata,
        };
        Some((consensus.r#type.clone(), options.to_vec(), orderer.batch_size()))
    };
    inputs(current) != inputs(next)
}

fn check_bft(orderer: &OrdererGroup) -> Result<(), OptionsFlaw> {
    // Metadata that does not parse becomes empty options, which `check_like_fabric` refuses for their missing
    // durations.
    let written = go::decode::<Options>(orderer.consensus_type().metadata.clone()).unwrap_or_default();
    let options = Options {
        request_batch_max_count: orderer.batch_size().max_message_count.into(),
        request_batch_max_bytes: orderer.batch_size().absolute_max_bytes.into(),
        ..written
    };
    check_like_fabric(&options)?;
    if options.request_max_bytes > options.request_batch_max_bytes {
        return Err(OptionsFlaw::Order { smaller: "request_max_bytes", greater: "AbsoluteMaxBytes" });
    }
    check_at_most("incoming_message_buffer_size", options.incoming_message_buffer_size, QUEUE_LENGTH_MAX)?;
    check_at_most("request_pool_size", options.request_pool_size, SIGNED_COUNT_MAX)?;
    check_at_most("leader_heartbeat_count", options.leader_heartbeat_count, SIGNED_COUNT_MAX)
}

/// Checks the etcdraft options that Fabric accepts but cannot start with. `update::raft_rules` has Fabric's own checks.
fn check_raft(options: &[u8]) -> Result<(), OptionsFlaw> {
    let count = |field| u64::from(last_int32(options, field).unwrap_or_default().cast_unsigned());
    let tick = go_duration::parse_positive(std::str::from_utf8(last_content(options, 1)).unwrap_or_default())
        .map_err(|why| OptionsFlaw::Duration { name: "tick_interval", why })?;
    // Bound the ticks so that Fabric's timer of twice the heartbeat ticks cannot overflow. Checking `election_tick` is
    // enough, because it is greater than `heartbeat_tick`.
    let ticks_max = u64::try_from(i64::MAX.cast_unsigned() as u128 / 2 / tick.as_nanos()).unwrap_or(u64::MAX);
    check_at_most("election_tick", count(2), ticks_max)?;
    check_at_most("max_inflight_blocks", count(4), QUEUE_LENGTH_MAX)
}

fn check_at_most(name: &'static str, value: u64, maximum: u64) -> Result<(), OptionsFlaw> {
    if value <= maximum { Ok(()) } else { Err(OptionsFlaw::TooLarge { name, maximum }) }
}

/// The limit for an option that sizes a queue, which Fabric allocates at once.
const QUEUE_LENGTH_MAX: u64 = 1 << 24;
/// The limit for an option that Fabric converts to a signed integer.
const SIGNED_COUNT_MAX: u64 = i64::MAX.cast_unsigned();
