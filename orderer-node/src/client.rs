//! A client of Fabric's `AtomicBroadcast` service, with which a node fetches blocks, and `dev` and the tests send load.
//!
//! - [`EnvelopeFactory`] signs envelopes as a client of the channel.
//! - [`BroadcastClient`] keeps many envelopes in flight on one stream.
//! - [`Caller`] opens a stream for each envelope, as a peer's gateway does.
//! - [`DeliverClient`] yields blocks.
//! - [`LatencyRecorder`] matches submitted envelopes with delivered ones.
//! - [`OpenLoop`] sends envelopes at a fixed rate, regardless of earlier ones. Latency counts from the due time.

mod broadcast;
mod call;
mod connection;
mod deliver;
mod envelopes;
mod histogram;
mod latency;
mod limits;
mod open_loop;
mod seek;

pub use broadcast::{Answer, BroadcastClient, Pending};
pub use call::{Call, Caller, CallerDriver};
pub use connection::{ClientError, Connection, Endpoint};
pub use deliver::DeliverClient;
pub(crate) use deliver::Server;
pub use envelopes::EnvelopeFactory;
pub use histogram::{Latencies, LatencyHistogram};
pub use latency::{EnvelopeKey, LatencyRecorder, Unaccounted};
pub use limits::{LATENCY_MAX, OUTSTANDING_MAX, STREAM_OUTSTANDING_MAX};
pub use open_loop::{LoadCounts, LoadPlan, OpenLoop};
pub use seek::{Content, Position, Seek};
