//! The proxy: to an application it is a PostgreSQL server, and to the replicas a client. Only the application trusts
//! the proxy.

mod advisory;
mod block;
mod cancellation;
mod claims;
mod cursors;
mod group;
mod idempotent_block;
mod local;
mod masters;
mod order;
mod portals;
mod savepoints;
mod session;
mod startup;
mod transaction;
mod vote_count;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use group::Group;
pub use masters::Masters;
use replicated_service::Client;
use session::Session;
use tokio::io::{AsyncRead, AsyncWrite};

/// Serves any number of connections with one client, so that their BEGINs and COMMITs share requests.
#[derive(Clone)]
pub struct Proxy(Arc<Group>);

impl Proxy {
    /// Starts a proxy for the group of `client`. The client's own timeout must exceed the 60 seconds that a statement
    /// may take.
    ///
    /// The proxy replaces a master (the replica that runs its statements) that is silent for longer than `timeout`. At
    /// its start it waits up to `timeout` for all members to serve, so that no master is replaced for starting last. It
    /// aborts a transaction after four hours.
    pub async fn start(client: Client, timeout: Duration, masters: Masters) -> Self {
        Self::start_limited(client, timeout, masters, Self::TRANSACTION_TIMEOUT).await
    }

    /// The default limit on a transaction's duration. Long enough for a large dump, and too short for an ordinary load
    /// to fill the disks with dead rows.
    pub const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(4 * 3600);

    /// Like [`Self::start`], but aborts transactions after `transaction_timeout`.
    pub async fn start_limited(
        client: Client,
        timeout: Duration,
        masters: Masters,
        transaction_timeout: Duration,
    ) -> Self {
        let all_serve = async {
            for member in client.membership().members() {
                while client.ask(member.id, Bytes::new()).await.is_err() {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            }
        };
        let _ = tokio::time::timeout(timeout, all_serve).await;
        Self(Arc::new(Group::new(client, timeout, masters, transaction_timeout)))
    }

    /// Speaks PostgreSQL's protocol on the stream until the application disconnects. Asks for no password.
    pub async fn serve(&self, stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
        Session::new(Arc::clone(&self.0), stream).serve().await
    }
}
