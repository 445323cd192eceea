//! The interface through which admitted envelopes reach the ordering nodes.

use std::sync::Arc;

use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use fabric_proto::common::Status;
use frontend_client::limits::submit_timeout;
use futures::future::BoxFuture;
use tokio::time::Instant;

/// Submits admitted envelopes to the cluster.
pub trait Submit: Send + Sync {
    /// Submits an envelope for ordering. The future completes when enough nodes have stored the envelope that it cannot
    /// be lost, or when the submission has failed or reached its deadline. Must not block, and the submission must
    /// proceed even if the future is not polled to its end.
    fn submit(&self, submission: Submission<'_>) -> BoxFuture<'static, Result<(), SubmitError>>;

    /// Checks, before a config update is submitted, that enough consenters of the `next` configuration are reachable to
    /// continue the channel. If they form a new group, they must also show that it can reach consensus. Only admission
    /// checks this: during ordering, the nodes could come to different answers.
    fn try_move(
        &self,
        _channel: &ChannelId,
        _next: Arc<ChannelConfig>,
        _update: Order,
    ) -> BoxFuture<'static, Result<(), SubmitError>> {
        Box::pin(std::future::ready(Ok(())))
    }
}

/// An admitted envelope that is to be submitted, with its channel, its deadline and the client connection that it came
/// on.
#[derive(Debug)]
pub struct Submission<'a> {
    pub channel: &'a ChannelId,
    pub order: Order,
    /// When the client must be answered.
    pub deadline: Instant,
    /// The number of the client connection that the envelope came on. By it the frontend learns which clients send
    /// their envelopes to all orderers, so that only one orderer needs to submit them.
    pub connection: Option<u64>,
    /// The envelope's digest, if admission has computed it.
    pub digest: Option<[u8; 32]>,
}

impl<'a> Submission<'a> {
    /// A submission that begins now and belongs to no client connection.
    #[must_use]
    pub fn new(channel: &'a ChannelId, order: Order) -> Self {
        Self { channel, deadline: order.deadline(), order, connection: None, digest: None }
    }
}

/// An admitted envelope that the cluster is to order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// An ordinary envelope for the next block.
    Envelope {
        /// The config sequence under which the envelope was admitted.
        sequence: u64,
        /// The envelope in canonical form.
        envelope: Bytes,
    },
    /// A change to the next configuration.
    Config {
        /// The config sequence that the change applies to.
        sequence: u64,
        /// A CONFIG envelope in canonical form.
        envelope: Bytes,
    },
}

impl Order {
    /// The canonical bytes of the envelope.
    #[must_use]
    pub const fn envelope(&self) -> &Bytes {
        match self {
            Self::Envelope { envelope, .. } | Self::Config { envelope, .. } => envelope,
        }
    }

    /// The deadline for a submission of this order that begins now.
    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + submit_timeout(self.envelope().len())
    }

    /// The config sequence under which the envelope was validated.
    #[must_use]
    pub const fn sequence(&self) -> u64 {
        match self {
            Self::Envelope { sequence, .. } | Self::Config { sequence, .. } => *sequence,
        }
    }
}

/// Why an envelope was not accepted, or why its outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubmitError {
    /// Too many envelopes are waiting, in this frontend or at the nodes.
    #[error("the ordering service is overloaded, try again later")]
    Overloaded,
    /// The frontend is not connected to enough nodes that order this channel, or they keep ignoring its requests for
    /// the channel.
    #[error("not connected to enough nodes of this channel, or they do not take the requests for it")]
    NotOpen,
    /// No confirmation came in time; the envelope may still be ordered.
    #[error("the ordering service did not confirm the message in time")]
    TimedOut,
    /// This process is shutting down.
    #[error("the ordering service is shutting down")]
    Closed,
    /// The envelope is invalid, so no orderer would take it. Holds the reason for the client.
    #[error("{0}")]
    Refused(String),
    /// Whether a config update may be ordered depends on nodes that have not answered. The update was not submitted.
    #[error("{0}")]
    Undecided(String),
}

impl SubmitError {
    /// The status that tells a client what to do: 503 to try another orderer, 400 to give up.
    #[must_use]
    pub const fn status(&self) -> Status {
        match self {
            Self::Refused(_) => Status::BadRequest,
            Self::Overloaded | Self::NotOpen | Self::TimedOut | Self::Closed | Self::Undecided(_) => {
                Status::ServiceUnavailable
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_client_did_wrong_is_a_client_error() {
        for error in [SubmitError::Overloaded, SubmitError::NotOpen, SubmitError::TimedOut, SubmitError::Closed] {
            assert_eq!(error.status(), Status::ServiceUnavailable);
        }
        assert_eq!(SubmitError::Undecided("no answer".into()).status(), Status::ServiceUnavailable);
        assert_eq!(SubmitError::Refused("no".into()).status(), Status::BadRequest);
    }
}
