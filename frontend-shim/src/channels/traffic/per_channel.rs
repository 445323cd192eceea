//! Counts the Broadcast messages and the Deliver requests of one channel.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fabric_proto::common::{HeaderType, Status};
use replica_host::histogram::Histogram;
use serde::Serialize;

use super::histogram::HistogramSnapshot;
use super::production::Production;
use super::relaxed::{add_one, load};

/// The client metrics of one channel. They start from zero when the channel is removed and joined again.
#[derive(Debug, Default)]
pub struct ChannelTraffic {
    /// The counts of Broadcast messages by message type and status. Most pairs never occur, so each is allocated on
    /// first use.
    broadcast: [[OnceLock<Box<BroadcastCounts>>; BROADCAST_STATUSES.len()]; MESSAGE_TYPES.len() + 1],
    deliver_requests_received: AtomicU64,
    deliver_requests_succeeded: AtomicU64,
    deliver_requests_failed: AtomicU64,
    deliver_blocks_sent: AtomicU64,
    longest_unsent_block: AtomicU64,
    production: Production,
}

/// The counts of the Broadcast messages of one type that were answered with one status.
#[derive(Debug, Default)]
struct BroadcastCounts {
    processed: AtomicU64,
    validate: Histogram,
    enqueue: Histogram,
}

/// How long the validation and the submission of one Broadcast message took.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BroadcastTimes {
    /// The time until the message was validated.
    pub(crate) validate: Duration,
    /// The time from submission until the cluster accepted or failed it; `None` if it was not submitted.
    pub(crate) enqueue: Option<Duration>,
}

/// The counts of one channel at one moment.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct TrafficSnapshot {
    /// The channel's name. Requests for channels that this process lacks are counted under "unknown", or under
    /// "UNKNOWN" if a real channel has the name "unknown".
    pub channel: String,
    /// `broadcast_processed_count`, `broadcast_validate_duration` and `broadcast_enqueue_duration`, for each pair of
    /// message type and status that has occurred.
    pub broadcast: Vec<BroadcastSnapshot>,
    /// Deliver requests that were received. Fabric's metric of this name.
    pub deliver_requests_received: u64,
    /// Deliver requests that were served to their last block: `deliver_requests_completed` with `success="true"`.
    pub deliver_requests_succeeded: u64,
    /// Deliver requests that were refused, or left before their last block: `deliver_requests_completed` with
    /// `success="false"`.
    pub deliver_requests_failed: u64,
    /// Blocks that were sent to Deliver streams. Fabric's metric of this name.
    pub deliver_blocks_sent: u64,
}

/// The counts of the Broadcast messages of one type that were answered with one status, at one moment.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct BroadcastSnapshot {
    /// Fabric's name of the header type; [`UNKNOWN`] for an envelope that does not parse, or a number without a name.
    pub message_type: &'static str,
    /// Fabric's name of the status.
    pub status: &'static str,
    /// The number of messages of this type and status.
    pub processed: u64,
    /// How long the messages took until they were validated.
    pub validate_duration: HistogramSnapshot,
    /// How long the submitted messages took from submission to their result.
    pub enqueue_duration: HistogramSnapshot,
}

impl ChannelTraffic {
    /// The counts of the blocks that a node of this process cuts.
    #[must_use]
    pub const fn production(&self) -> &Production {
        &self.production
    }

    pub(crate) fn on_broadcast_answered(&self, header_type: Option<i32>, status: Status, times: BroadcastTimes) {
        let known = |header_type| MESSAGE_TYPES.iter().position(|known| i32::from(*known) == header_type);
        let message_type = header_type.and_then(known).unwrap_or(MESSAGE_TYPES.len());
        let Some(status) = BROADCAST_STATUSES.iter().position(|known| *known == status) else { return };
        let counts = self.broadcast[message_type][status].get_or_init(Box::default);
        add_one(&counts.processed);
        counts.validate.observe(times.validate);
        if let Some(enqueue) = times.enqueue {
            counts.enqueue.observe(enqueue);
        }
    }

    pub(crate) fn on_deliver_request_received(&self) {
        add_one(&self.deliver_requests_received);
    }

    pub(crate) fn on_deliver_request_ended(&self, has_succeeded: bool) {
        add_one(if has_succeeded { &self.deliver_requests_succeeded } else { &self.deliver_requests_failed });
    }

    pub(crate) fn on_block_sent(&self) {
        add_one(&self.deliver_blocks_sent);
    }

    /// Records that Deliver could not send a block, because it exceeds `General.MaxSendMsgSize`. Returns whether it is
    /// the longest such block so far.
    pub(crate) fn on_block_unsent(&self, bytes: usize) -> bool {
        self.longest_unsent_block.fetch_max(bytes as u64, Ordering::Relaxed) < bytes as u64
    }

    /// The size of the longest block that has ended a Deliver stream by exceeding `General.MaxSendMsgSize`.
    #[must_use]
    pub fn longest_unsent_block(&self) -> Option<u64> {
        Some(load(&self.longest_unsent_block)).filter(|bytes| *bytes > 0)
    }

    pub(crate) fn snapshot(&self, channel: &str) -> TrafficSnapshot {
        let names = MESSAGE_TYPES.iter().map(HeaderType::as_str_name).chain([UNKNOWN]);
        let pairs = names.zip(&self.broadcast).flat_map(|(message_type, by_status)| {
            let statuses = BROADCAST_STATUSES.iter().zip(by_status);
            statuses.filter_map(move |(status, counts)| Some((message_type, status.as_str_name(), counts.get()?)))
        });
        let broadcast = pairs.map(|(message_type, status, counts)| BroadcastSnapshot {
            message_type,
            status,
            processed: load(&counts.processed),
            validate_duration: counts.validate.read().into(),
            enqueue_duration: counts.enqueue.read().into(),
        });
        TrafficSnapshot {
            channel: channel.to_owned(),
            broadcast: broadcast.collect(),
            deliver_requests_received: load(&self.deliver_requests_received),
            deliver_requests_succeeded: load(&self.deliver_requests_succeeded),
            deliver_requests_failed: load(&self.deliver_requests_failed),
            deliver_blocks_sent: load(&self.deliver_blocks_sent),
        }
    }
}

/// Fabric's label for an unknown channel or type.
pub const UNKNOWN: &str = "unknown";

/// The statuses a Broadcast answer may carry.
pub(super) const BROADCAST_STATUSES: [Status; 5] =
    [Status::Success, Status::BadRequest, Status::Forbidden, Status::InternalServerError, Status::ServiceUnavailable];

const MESSAGE_TYPES: [HeaderType; 7] = [
    HeaderType::Message,
    HeaderType::Config,
    HeaderType::ConfigUpdate,
    HeaderType::EndorserTransaction,
    HeaderType::OrdererTransaction,
    HeaderType::DeliverSeekInfo,
    HeaderType::ChaincodePackage,
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_answered_is_counted_by_type_and_status_and_made_up_types_together() {
        let traffic = ChannelTraffic::default();
        let times = BroadcastTimes { validate: Duration::from_millis(3), enqueue: Some(Duration::from_millis(40)) };
        for header_type in [Some(3), Some(3), Some(99), Some(-7), None] {
            traffic.on_broadcast_answered(header_type, Status::Success, times);
        }
        traffic.on_broadcast_answered(Some(3), Status::Forbidden, BroadcastTimes { enqueue: None, ..times });
        let snapshot = traffic.snapshot("ch");
        let told: Vec<_> = snapshot
            .broadcast
            .iter()
            .map(|it| (it.message_type, it.status, it.processed, it.validate_duration.count, it.enqueue_duration.count))
            .collect();
        let expected = [
            ("ENDORSER_TRANSACTION", "SUCCESS", 2, 2, 2),
            ("ENDORSER_TRANSACTION", "FORBIDDEN", 1, 1, 0),
            (UNKNOWN, "SUCCESS", 3, 3, 3),
        ];
        assert_eq!(told, expected);
        assert!((snapshot.broadcast[0].enqueue_duration.sum_s - 0.08).abs() < 1e-9);
    }

    #[test]
    fn every_status_and_type_that_fabric_names_has_its_place() {
        assert!((0..7).all(|number| MESSAGE_TYPES[number as usize] as i32 == number));
        assert!(HeaderType::try_from(7).is_err());
    }
}
