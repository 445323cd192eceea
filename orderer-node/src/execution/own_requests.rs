//! Requests that the registrar has this node's replica submit in its own name.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use blockcutter::{Command, command};
use bytes::Bytes;
use fabric_proto::ChannelId;
use mod_smart::{Client, Decision, ReplicaId};
use tokio::sync::{mpsc, watch};

/// The registrar's handle for submitting requests as this node's replica.
#[derive(Debug)]
pub(crate) struct OwnRequests {
    bodies: mpsc::Sender<Bytes>,
    decided: watch::Receiver<()>,
    /// The closing votes cast within [`REPEAT_AFTER`], by channel: whether the vote closes, and when it was cast.
    cast: Mutex<BTreeMap<ChannelId, (bool, Instant)>>,
}

/// Lets the application signal that an empty request of this node has been decided and executed.
#[derive(Clone, Debug, Default)]
pub(crate) struct DecidedSignal(watch::Sender<()>);

/// Creates the registrar's handle, the application's signal, and the queue of request bodies for the replica.
pub(crate) fn own_requests() -> (OwnRequests, DecidedSignal, mpsc::Receiver<Bytes>) {
    let ((bodies, taken), decided_signal) = (mpsc::channel(BODIES_MAX), DecidedSignal::default());
    (OwnRequests { bodies, decided: decided_signal.0.subscribe(), cast: Mutex::default() }, decided_signal, taken)
}

impl OwnRequests {
    /// Submits empty requests until one is executed here.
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

/// Request bodies queued for the replica. Each is small: it holds at most one closing vote.
const BODIES_MAX: usize = 8;

/// When a request is submitted again. The replica keeps a request until it is ordered, but drops new ones while too
/// many are in flight.
const REPEAT_AFTER: Duration = Duration::from_secs(5);
