//! Fabric's client metrics for each channel (fabric-channel/CONTRACT.md#metrics).
//!
//! Each channel has its own counts. Requests that name no channel of this process are counted together as [`UNKNOWN`],
//! so clients cannot create labels. Counting is a few atomic additions and decides nothing. [`Counters::traffic`]
//! returns all counts as plain values.

mod calls;
mod counters;
mod histogram;
mod pools;
mod production;

use std::ops::Deref;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fabric_proto::common::{HeaderType, Status};
use replica_host::histogram::Histogram;
use serde::Serialize;

pub(crate) use self::calls::{CallCounts, CountedCall};
pub use self::calls::{CallSnapshot, Method};
pub use self::counters::{Counters, CountersReport};
pub use self::histogram::{BOUNDS_MICROS, HistogramSnapshot};
pub use self::pools::{Pool, PoolSnapshot};
pub use self::production::{Production, ProductionSnapshot};
use crate::channels::Channel;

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
    /// The channel's name, or [`UNKNOWN`] for requests that name no channel of this process. That label is `UNKNOWN`,
    /// in capitals, while a real channel is called "unknown".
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

/// The metrics in which a client's request is counted: those of its channel, or the common ones for unknown channels.
#[derive(Clone, Debug)]
pub(crate) enum TrafficTarget {
    Channel(Arc<Channel>),
    Unknown(Arc<Counters>),
}

impl Deref for TrafficTarget {
    type Target = ChannelTraffic;

    fn deref(&self) -> &ChannelTraffic {
        match self {
            Self::Channel(channel) => channel.traffic(),
            Self::Unknown(counters) => counters.unknown_traffic(),
        }
    }
}

/// A Deliver request that is being served. It counts as failed unless `succeed` is called before it is dropped.
#[derive(Debug)]
pub(crate) struct CountedRequest {
    with: TrafficTarget,
    has_succeeded: bool,
}

impl CountedRequest {
    pub(crate) fn new(with: TrafficTarget) -> Self {
        add_one(&with.deliver_requests_received);
        Self { with, has_succeeded: false }
    }

    pub(crate) fn succeed(&mut self) {
        self.has_succeeded = true;
    }
}

impl Drop for CountedRequest {
    fn drop(&mut self) {
        add_one(if self.has_succeeded {
            &self.with.deliver_requests_succeeded
        } else {
            &self.with.deliver_requests_failed
        });
    }
}

fn add_one(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

fn load(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}

/// Fabric's label for an unknown channel or type.
pub const UNKNOWN: &str = "unknown";

/// The statuses a Broadcast answer may carry.
const BROADCAST_STATUSES: [Status; 5] =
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
    fn a_request_that_is_left_has_failed() {
        let counters = Arc::new(Counters::default());
        let request = || CountedRequest::new(TrafficTarget::Unknown(Arc::clone(&counters)));
        let mut served = request();
        served.succeed();
        drop((served, request()));
        let _open = request();
        let snapshot = counters.unknown_traffic().snapshot(UNKNOWN);
        let told = (snapshot.deliver_requests_received, snapshot.deliver_requests_succeeded);
        assert_eq!((told, snapshot.deliver_requests_failed), ((3, 1), 1));
    }

    #[test]
    fn every_status_and_type_that_fabric_names_has_its_place() {
        assert!((0..7).all(|number| MESSAGE_TYPES[number as usize] as i32 == number));
        assert!(HeaderType::try_from(7).is_err());
    }
}
