//! The status report of a process, which [`serve`] offers on a Unix socket for [`fetch`].

mod client;
mod report;
mod reporter;
mod server;
mod token;

pub use self::client::{FetchError, fetch, order, query};
pub use self::report::{ChannelReport, ClientSideReport, StatusReport};
pub use self::reporter::{NoReport, Reporter};
pub use self::server::{MakeReport, serve, serve_with};
pub use self::token::TokenReport;
pub use crate::audit::PeerUser;
pub use crate::channels::traffic::{Counters, CountersReport};
