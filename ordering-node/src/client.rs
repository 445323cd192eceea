//! The client of Fabric's Deliver service, with which a node follows channels and fetches blocks.
//!
//! [`EnvelopeFactory`] signs requests as a client of the channel, and [`DeliverClient`] yields blocks.

mod connection;
mod deliver;
mod envelopes;
mod seek;

pub(crate) use self::deliver::Server;
#[doc(hidden)]
pub use connection::CONNECTION_WINDOW_BYTES;
pub use connection::{ClientError, Connection, Endpoint};
pub use deliver::DeliverClient;
pub use envelopes::EnvelopeFactory;
pub use seek::{Content, Position, Seek};
