//! All arguments of a submission in one struct. The methods of [`Submit`] are a published interface, and so can take no
//! further argument.

use fabric_proto::ChannelId;
use futures::future::BoxFuture;
use tokio::time::Instant;

use super::order::{Order, Submit, SubmitError};

/// An order with its channel, deadline and origin.
pub(crate) struct Submission<'a> {
    pub(crate) channel: &'a ChannelId,
    pub(crate) order: Order,
    /// When the client must be answered.
    pub(crate) deadline: Instant,
    /// The number of the client connection that the envelope came on.
    pub(crate) connection: Option<u64>,
    /// The envelope's digest, if admission has computed it.
    pub(crate) digest: Option<[u8; 32]>,
}

impl Submission<'_> {
    /// Submits the order through the method of `submitter` that takes all of these fields.
    pub(crate) fn pass_to(self, submitter: &dyn Submit) -> BoxFuture<'static, Result<(), SubmitError>> {
        match self.connection {
            Some(connection) => {
                submitter.submit_digested(connection, self.digest, self.channel, self.order, self.deadline)
            }
            None => submitter.submit_until(self.channel, self.order, self.deadline),
        }
    }
}

/// Implements [`Submit`] for a type with the methods `take`, for a [`Submission`], and `check_reach`.
macro_rules! impl_submit {
    ($submitter:ty) => {
        impl Submit for $submitter {
            fn submit(&self, channel: &ChannelId, order: Order) -> BoxFuture<'static, Result<(), SubmitError>> {
                self.take(Submission { channel, deadline: order.deadline(), order, connection: None, digest: None })
            }

            fn submit_until(
                &self,
                channel: &ChannelId,
                order: Order,
                deadline: Instant,
            ) -> BoxFuture<'static, Result<(), SubmitError>> {
                self.take(Submission { channel, order, deadline, connection: None, digest: None })
            }

            fn submit_from(
                &self,
                connection: u64,
                channel: &ChannelId,
                order: Order,
                deadline: Instant,
            ) -> BoxFuture<'static, Result<(), SubmitError>> {
                self.submit_digested(connection, None, channel, order, deadline)
            }

            fn submit_digested(
                &self,
                connection: u64,
                digest: Option<[u8; 32]>,
                channel: &ChannelId,
                order: Order,
                deadline: Instant,
            ) -> BoxFuture<'static, Result<(), SubmitError>> {
                self.take(Submission { channel, order, deadline, connection: Some(connection), digest })
            }

            fn check_move(
                &self,
                channel: &ChannelId,
                next: Arc<ChannelConfig>,
            ) -> BoxFuture<'static, Result<(), SubmitError>> {
                self.check_reach(channel, next, None)
            }

            fn try_move(
                &self,
                channel: &ChannelId,
                next: Arc<ChannelConfig>,
                update: Order,
            ) -> BoxFuture<'static, Result<(), SubmitError>> {
                self.check_reach(channel, next, Some(update))
            }
        }
    };
}
pub(crate) use impl_submit;
