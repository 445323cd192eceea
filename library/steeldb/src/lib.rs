//! Transactions over an unmodified PostgreSQL at each replica, of which some may be Byzantine.
//!
//! BEGIN is ordered, and statements go to one replica, the master, as in Byzantium (Garcia, Rodrigues and Preguiça,
//! 2011; section 6.1 of Sousa's thesis). Unlike there, no replica commits what it has run. The others run the
//! statements too, outside the order, and what is ordered is the rows that a quorum has computed alike, as in Sieve
//! (Cachin, Schubert and Vukolić, 2016). The crate's README is the manual, and `docs/internals/steeldb.md` gives the
//! reasons.
#![forbid(unsafe_code)]

mod effects;
mod limits;
pub mod messages;
mod postgres;
mod protocol;
mod proxy;
mod replica;
mod sql;
mod wire;

pub use postgres::{Server, programs};
pub use proxy::{Masters, Proxy};
pub use replica::{Master, Replica};
