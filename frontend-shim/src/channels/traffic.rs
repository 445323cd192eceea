//! Fabric's client metrics for each channel (fabric-channel/CONTRACT.md#metrics).
//!
//! Each channel has its own counts. Requests that name no channel of this process are counted together as [`UNKNOWN`],
//! so clients cannot create labels. Counting is a few atomic additions and decides nothing. [`Counters::traffic`]
//! returns all counts as plain values.

mod calls;
mod counters;
mod histogram;
mod per_channel;
mod pools;
mod production;
mod relaxed;

pub(crate) use self::calls::{CallCounts, CountedCall};
pub use self::calls::{CallSnapshot, Method};
pub use self::counters::{Counters, CountersReport};
pub use self::histogram::{BOUNDS_MICROS, HistogramSnapshot};
pub(crate) use self::per_channel::BroadcastTimes;
pub use self::per_channel::{BroadcastSnapshot, ChannelTraffic, TrafficSnapshot, UNKNOWN};
pub use self::pools::{Pool, PoolSnapshot};
pub use self::production::{Production, ProductionSnapshot};
