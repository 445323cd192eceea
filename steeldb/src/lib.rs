//! Transactions over an unmodified PostgreSQL at each replica, of which some may be Byzantine.
//!
//! The protocol is Byzantium (Garcia, Rodrigues and Preguiça, 2011), as section 6.1 of Sousa's thesis describes it. BEGIN
//! and COMMIT are ordered. Statements go to one replica, the master. At COMMIT the others run them on the same snapshot,
//! and commit only if they get the answers that the client got. The crate's README is the manual.
#![forbid(unsafe_code)]

mod limits;
pub mod messages;
mod postgres;
mod proxy;
mod replica;
mod sql;
mod wire;

pub use postgres::{Server, programs};
pub use proxy::{Masters, Proxy};
pub use replica::{Master, Replica};
