//! The handler for questions that a client asks one member alone.

use bytes::Bytes;
use futures::future::BoxFuture;
use service_protocol::identity::{Caller, PublicKey};

/// Answers the questions that a client [asks](crate::Client::ask) this member alone, without ordering.
///
/// The trait is for protocols in which one member works ahead and an ordered operation checks its answers later. A
/// handler must not change the replicated state.
pub trait Direct: Send + Sync + 'static {
    /// Answers a client that the membership admits. Many answers may be in progress, so this must not block.
    ///
    /// TLS has authenticated `client`. Any client may claim any `caller`, so trust `caller` only together with
    /// `client`.
    fn answer(&self, client: PublicKey, caller: Caller, question: Bytes) -> BoxFuture<'static, Bytes>;

    /// A connection of this client has ended, and with it the answers that were in progress. This must not block.
    fn on_disconnected(&self, _client: PublicKey, _caller: Caller) {}
}
