//! Requests that this node submits to a group in its own name: empty ones, to test that the group decides, and votes to
//! close a chain.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use blockcutter::{Command, command};
use bytes::Bytes;
use fabric_proto::ChannelId;
use mod_smart::{Client, Decision, ReplicaId};
use tokio::sync::{mpsc, watch};

/// The handle with which the registrar, which manages the node's channels, submits requests to a group.
#[derive(Debug)]
pub(crate) struct OwnRequests {
    bodies: mpsc::Sender<Bytes>,
    decided: watch::Receiver<()>,
    /// This node's votes on closing a chain within the last [`REPEAT_AFTER`], by channel: whether the vote was in
    /// favour, and when it was submitted.
    cast: Mutex<BTreeMap<ChannelId, (bool, Instant)>>,
}

/// Lets the application signal that an empty request of this node has been decided and executed.
#[derive(Clone, Debug, Default)]
pub(crate) struct DecidedSignal(watch::Sender<()>);

/// Creates the handle that submits this node's own requests, the signal with which the application reports their
/// execution, and the queue from which the replica takes their bodies.
pub(crate) fn own_requests() -> (OwnRequests, DecidedSignal, mpsc::Receiver<Bytes>) {
    let ((bodies, taken), decided_signal) = (mpsc::channel(BODIES_MAX), DecidedSignal::default());
    (OwnRequests { bodies, decided: decided_signal.0.subscribe(), cast: Mutex::default() }, decided_signal, taken)
}

impl OwnRequests {
    /// Submits empty requests until one is executed here, which proves that the group can decide.
    pub(crate) async fn wait_for_own_decision(&self) {
        let mut decided = self.decided.clone();
        decided.mark_unchanged();
        loop {
            drop(self.bodies.try_send(Bytes::new()));
            match tokio::time::timeout(REPEAT_AFTER, decided.changed()).await {
                Ok(Ok(())) => return,
                Ok(Err(_)) => std::future::pending().await,
                Err(_) => {}
            }
        }
    }

    /// Submits a [`Command::CloseChain`], unless an equal vote was cast within [`REPEAT_AFTER`].
    pub(crate) fn vote_on_closing(&self, channel: &ChannelId, base: u64, closes: bool) {
        let mut cast = self.cast.lock().unwrap_or_else(PoisonError::into_inner);
        cast.retain(|_, (_, at)| at.elapsed() < REPEAT_AFTER);
        let is_news = cast.get(channel).is_none_or(|(last, _)| *last != closes);
        let vote = Command::CloseChain { channel: channel.clone(), base, closes };
        if is_news && self.bodies.try_send(command::encode(&[vote])).is_ok() {
            cast.insert(channel.clone(), (closes, Instant::now()));
        }
    }
}

impl DecidedSignal {
    /// Whether the decision holds an empty request of replica `me`.
    pub(super) fn has_own_empty_request(me: ReplicaId, decision: &Decision) -> bool {
        let mut requests = decision.requests.iter().map(mod_smart::Sealed::value);
        requests.any(|request| request.id.client == Client::Replica(me) && request.body.is_empty())
    }

    /// Signals that a decision with an empty request of this node has been executed.
    pub(super) fn report(&self) {
        self.0.send_replace(());
    }
}

/// The most bodies of this node's own requests that may be queued for the replica. Each is small: it holds at most one
/// vote to close a chain.
const BODIES_MAX: usize = 8;

/// How long this node waits before it submits one of its own requests again. The replica keeps a request until it is
/// ordered, but drops new ones while too many are in flight.
const REPEAT_AFTER: Duration = Duration::from_secs(5);
