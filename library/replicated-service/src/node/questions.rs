//! Waits for the answers of the [`Direct`](super::Direct) handler, which may take as long as it likes.
//!
//! So questions have a quota of their own. In the client's quota, they would keep out the very calls that they may wait
//! for.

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

/// The direct questions in progress on one connection. They are cancelled when the connection ends.
pub(super) struct Questions {
    /// Bounds the questions of all connections of this key.
    share: ClientWork,
    tasks: JoinSet<()>,
}

pub(super) struct Question {
    pub(super) id: u64,
    pub(super) bytes: usize,
    /// An answer of `None` declines.
    pub(super) answering: BoxFuture<'static, Option<Bytes>>,
    /// The part of the client's quota that the question took when it arrived.
    pub(super) permit: ClientRoom,
}

impl Questions {
    /// `share` must come from a pool other than the pool for the client's requests.
    pub(super) fn new(share: ClientWork) -> Self {
        Self { share, tasks: JoinSet::new() }
    }

    pub(super) fn begin(&mut self, question: Question, connection: Arc<Connection>) {
        while self.tasks.try_join_next().is_some() {}
        let (id, share) = (question.id, self.share.clone());
        self.tasks.spawn(async move {
            let result = question.answer(&share).await.filter(|result| result.len() <= OPERATION_BYTES_MAX);
            let send = |result| connection.outbox.push(frame(&ToClient::Answer { id, result }.encode()));
            // A question is never sent again, so its client must learn that the answer is lost.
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

/// A question that has got neither an answer nor quota within this time is declined.
const QUOTA_TIMEOUT: Duration = Duration::from_secs(1);
