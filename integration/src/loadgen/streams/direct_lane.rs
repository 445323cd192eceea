//! The counterpart of a Broadcast stream for an in-process frontend.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{AcqRel, Release};
use std::time::Instant;

use frontend_shim::admission::order::{Order, Submission, Submit as _, SubmitError};
use frontend_shim::channels::Channel;
use frontend_shim::links::frontend::FrontendHandle;
use futures::future::BoxFuture;
use orderer_node::client::OUTSTANDING_MAX;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::dues::Dues;
use super::shared::Shared;
use crate::loadgen::key::Key;
use crate::loadgen::limits::RECONNECT_PAUSE;
use crate::loadgen::metrics::matching::LaneIndex;

pub(crate) struct DirectLane {
    pub(crate) index: LaneIndex,
    pub(crate) frontend: FrontendHandle,
    /// By place among those that are loaded.
    pub(crate) channels: Vec<Arc<Channel>>,
    pub(crate) dues: Dues,
    pub(crate) shared: Arc<Shared>,
}

/// An envelope that is not known to be held by enough nodes.
struct Unacknowledged {
    key: Key,
    due: Instant,
    held: BoxFuture<'static, Result<(), SubmitError>>,
}

impl DirectLane {
    /// Runs until nothing more is to be sent and everything sent is answered.
    pub(crate) async fn run(mut self) {
        let (asked, asking) = mpsc::channel(OUTSTANDING_MAX);
        let is_refused = Arc::<AtomicBool>::default();
        let answers = note_answers(asking, Arc::clone(&self.shared), Arc::clone(&is_refused));
        let answers = AbortOnDropHandle::new(tokio::spawn(answers));
        while let Some(due) = self.dues.next(self.index, &self.shared).await {
            let Some(prepared) = self.shared.sources.take() else { break };
            // Noted before it is sent, as on a stream.
            self.shared.matching().on_sent(prepared.key, self.index, due);
            let channel = &self.channels[prepared.channel.0];
            let sequence = channel.config().sequence();
            let order = Order::Envelope { sequence, envelope: prepared.envelope };
            let held = self.frontend.submit(Submission::new(channel.id(), order));
            drop(asked.send(Unacknowledged { key: prepared.key, due, held }).await);
            if is_refused.swap(false, AcqRel) {
                tokio::time::sleep(RECONNECT_PAUSE).await;
            }
        }
        drop(asked);
        drop(answers.await);
    }
}

/// In the order of the envelopes, as on a stream.
async fn note_answers(mut asking: mpsc::Receiver<Unacknowledged>, shared: Arc<Shared>, is_refused: Arc<AtomicBool>) {
    while let Some(Unacknowledged { key, due, held }) = asking.recv().await {
        let freed = match held.await {
            Ok(()) => {
                shared.matching().on_acknowledged(key, due, Instant::now());
                None
            }
            // It may still be ordered.
            Err(error @ (SubmitError::TimedOut | SubmitError::Closed)) => {
                shared.on_trouble(&error);
                shared.matching().on_unanswered(key)
            }
            Err(error) => {
                shared.on_refusal(error.status(), &error.to_string());
                // Before its place is free: whoever takes that is to see it.
                is_refused.store(true, Release);
                shared.matching().on_refused(key)
            }
        };
        shared.free(freed);
    }
}
