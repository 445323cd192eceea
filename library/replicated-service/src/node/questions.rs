//! Waits for the answers of the [`Direct`](crate::Direct) handler, which may take as long as it likes.
//!
//! So these questions have a byte quota of their own. In the quota for the client's requests, they could keep out the
//! very requests that the handler waits for.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use replica_host::work_pool::{ClientRoom, ClientWork};
use service_protocol::limits::OPERATION_BYTES_MAX;
use service_protocol::message::ToClient;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::peers::Connection;
use crate::link::frame;

/// The questions to this member alone that are in progress on one connection. They are cancelled when the connection
/// ends.
pub(super) struct Questions {
    /// The byte quota for the questions of all connections with this client key.
    share: ClientWork,
    tasks: JoinSet<()>,
}

pub(super) struct Question {
    pub(super) id: u64,
    pub(super) bytes: usize,
    /// The future that computes the answer. If it yields `None`, the member declines the question.
    pub(super) answering: BoxFuture<'static, Option<Bytes>>,
    /// The share of the client's request quota that the question took when it arrived. It is returned once the question
    /// has a share of the separate quota for questions.
    pub(super) permit: ClientRoom,
}

impl Questions {
    /// `share` is the byte quota for the client's questions. It must come from another pool than the quota for the
    /// client's requests.
    pub(super) fn new(share: ClientWork) -> Self {
        Self { share, tasks: JoinSet::new() }
    }

    pub(super) fn begin(&mut self, question: Question, connection: Arc<Connection>) {
        while self.tasks.try_join_next().is_some() {}
        let (id, share) = (question.id, self.share.clone());
        self.tasks.spawn(async move {
            let result = question.answer(&share).await.filter(|result| result.len() <= OPERATION_BYTES_MAX);
            let send = |result| connection.outbox.push(frame(&ToClient::Answer { id, result }.encode()));
            // If the answer does not fit into the outbox, decline instead, or else close the connection. A client never
            // sends a question again, so it must learn that the answer is lost.
            if send(result).is_err() && send(None).is_err() {
                connection.outbox.close();
            }
        });
    }
}

impl Question {
    async fn answer(mut self, share: &ClientWork) -> Option<Bytes> {
        let _own_permit = tokio::select! {
            biased;
            result = &mut self.answering => return result,
            own_permit = timeout(QUOTA_TIMEOUT, share.room(self.bytes)) => own_permit.ok()??,
        };
        drop(self.permit);
        self.answering.await
    }
}

/// A client's question to this member that has got neither an answer nor a share of the byte quota within this time is
/// declined.
const QUOTA_TIMEOUT: Duration = Duration::from_secs(1);
