//! A Broadcast stream for envelopes that should be refused.
//!
//! A refusal ends the stream, and the client loses what was still in flight on it. So these envelopes go one at a time
//! over separate streams and do not disturb the measurement of the others.

use std::sync::Arc;
use std::time::Instant;

use fabric_proto::common::Status;
use orderer_node::client::{BroadcastClient, Connection, Endpoint};
use tokio::sync::mpsc;

use super::shared::Shared;
use crate::loadgen::envelopes::stock::Maker;
use crate::loadgen::limits::RECONNECT_PAUSE;
use crate::loadgen::metrics::matching::LaneIndex;

pub(crate) struct Stray {
    pub(crate) index: LaneIndex,
    pub(crate) endpoint: Endpoint,
    /// Of one channel each, taken in turn.
    pub(crate) makers: Vec<Maker>,
    pub(crate) dues: mpsc::Receiver<Instant>,
    pub(crate) shared: Arc<Shared>,
}

/// A connection, and a stream on it unless the last one was ended.
struct Open {
    connection: Connection,
    stream: Option<BroadcastClient>,
}

impl Stray {
    /// Runs until nothing falls due any more.
    pub(crate) async fn run(mut self) {
        let mut open = None;
        let mut turn = 0;
        while let Some(due) = self.next_due().await {
            let Some(stream) = self.connected(open.take()).await else { continue };
            open = self.send(stream, turn, due).await;
            turn += 1;
        }
    }

    async fn next_due(&mut self) -> Option<Instant> {
        tokio::select! {
            biased;
            () = self.shared.stop.cancelled() => None,
            due = self.dues.recv() => due,
        }
    }

    /// Nothing if the frontend is not in reach.
    async fn connected(&self, open: Option<Open>) -> Option<Open> {
        if open.is_some() {
            return open;
        }
        match self.endpoint.connect().await {
            Ok(connection) => Some(Open { connection, stream: None }),
            Err(error) => {
                self.shared.on_trouble(&error);
                tokio::time::sleep(RECONNECT_PAUSE).await;
                None
            }
        }
    }

    /// Sends one and waits for its answer. Gives what can be used again: a refusal leaves the connection, which costs
    /// the frontend more than the envelope.
    async fn send(&self, open: Open, turn: usize, due: Instant) -> Option<Open> {
        let Open { connection, stream } = open;
        let client = stream.unwrap_or_else(|| BroadcastClient::open(&connection));
        let (key, envelope) = self.makers[turn % self.makers.len()].make();
        self.shared.matching().on_sent(key, self.index, due);
        let answer = match client.submit(envelope).await {
            Ok(pending) => pending.answer().await,
            Err(error) => Err(error),
        };
        let (freed, open) = match answer {
            Ok(answer) if answer.status == Status::Success => {
                self.shared.matching().on_acknowledged(key, due, Instant::now());
                (None, Some(Open { connection, stream: Some(client) }))
            }
            Ok(answer) => {
                self.shared.on_refusal(answer.status, &answer.info);
                (self.shared.matching().on_refused(key), Some(Open { connection, stream: None }))
            }
            Err(error) => {
                self.shared.on_trouble(&error);
                (self.shared.matching().on_unanswered(key), None)
            }
        };
        self.shared.free(freed);
        open
    }
}
