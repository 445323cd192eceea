//! The load generator, which measures an orderer under load.
//! It reports throughput, latency and the cost per process.
//!
//! It uses only Fabric's Broadcast and Deliver, so it can load any orderer. With `--opaque` it is a frontend itself, as
//! in the thesis, and connects to the nodes of this project. Definitions:
//!
//! - An envelope is *delivered* when its block has arrived on the first receiver's Deliver stream; with `--opaque`,
//!   when it is certified in the ledger of the first in-process frontend. Its latency counts from its due time: in open
//!   loop the moment that the rate schedules, in closed loop the moment it was sent.
//! - In closed loop an envelope occupies its place on the stream until it is delivered, so the number of envelopes in
//!   the system is known: places = rate x mean latency.
//! - Rates and processor time refer to a window that begins after the ramp and the warm-up. With `--for` it ends with
//!   the time, and the load continues until everything due within it is delivered, so the idle period at the end
//!   affects no counted envelope. With `--count` it ends when the last envelope is delivered.
//! - Processor time is the user and system time of a process as the kernel accounts it, divided by the envelopes
//!   delivered within the window.
//! - The time line covers the whole load, from before the warm-up to the end.
//!
//! With `--submit` the senders are gateways of peers, which open new streams for each envelope. It is *acknowledged*
//! when the gateway would answer its client. In closed loop each gateway has the places of one stream.
//!
//! Otherwise nothing is sent twice unless the mix asks for it: refused envelopes are counted, and a stream that ends is
//! reopened for other envelopes. So a duplicate in the chain is the orderer's fault.
//!
//! There are two other load generators. That of `dev` resends until SUCCESS, and that of the tests keeps every key and
//! counts each node's refusals.

mod args;
mod chain;
mod command;
mod envelopes;
mod key;
mod limits;
#[cfg(test)]
mod material;
mod metrics;
mod mix;
mod plan;
mod progress;
mod report;
pub mod result_files;
mod run;
mod sign;
mod streams;
mod target;

pub use args::{Cli, Command, Frontends, LoadgenArgs, ReportArgs, SignArgs, Submit};
pub use command::run;
pub use envelopes::replay::write as write_envelopes;
pub use metrics::percentiles::{LatencyPoint, Percentiles};
pub use metrics::process::NamedProcess;
pub use metrics::sampler::ProcessShare;
pub use metrics::stages::{ProcessStages, StageCost};
pub use metrics::timeline::{Event, Tick};
pub use metrics::usage;
pub use mix::Mix;
pub use plan::{ArgsError, Content, Extent, Pace, Plan, Signatures};
pub use report::page::render_report;
pub use report::{ChannelRates, Conditions, Counts, Machine, ProcessCost, Rates, Report};
pub use sign::sign;
