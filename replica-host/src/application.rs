//! What an application implements to be replicated.

use std::fmt::Debug;

use bytes::Bytes;
use futures::future::BoxFuture;
use mod_smart::checkpoint::Snapshot;
use mod_smart::{Answer, Decision, Digest, Event, InstanceId, Request, RequestId, Sealed, Tentative};
use tokio::time::Instant;

use crate::fault::HostFault;
use crate::replica::task::ReplicaStatus;

/// A deterministic state machine behind the total order.
///
/// One task owns the application and calls one method at a time. Equal decisions must lead to equal snapshots on every
/// replica. After a restart the decisions since the newest checkpoint are delivered again.
pub trait Application: Send + 'static {
    /// Why this replica cannot go on. The first such error stops it.
    type Fault: From<HostFault> + std::error::Error + Send + Sync + 'static;

    /// A local instruction, which takes effect between two decisions. `()` if there are none.
    type Control: Send + 'static;

    /// Whether [`Self::on_accepting`] is called. An ACCEPT then waits until the earlier decisions are executed.
    const WATCHES_ACCEPTS: bool = true;

    /// Whether the application can restart from a checkpoint of any age. One with storage of its own may be unable to.
    const RESTARTS_FROM_ANY_CHECKPOINT: bool = false;

    /// Executes the next decision.
    fn deliver(&mut self, decision: Decision) -> impl Future<Output = Result<(), Self::Fault>> + Send;

    /// Says whether the batch that is executed next, decided or tentative, is *timely*: this replica has just voted on
    /// it, so the local clock tells when the group ordered it. Not called during replay. The replicated state must not
    /// depend on this flag.
    fn set_timely(&mut self, _is_timely: bool) {}

    /// Called before this replica sends an ACCEPT, after which the others may decide that instance before this replica
    /// does. A read that is not ordered must wait for the instance's delivery. Votes from before a restart are not all
    /// reported.
    fn on_accepting(&mut self, _instance: InstanceId) {}

    /// Called if the application was restored from a checkpoint that this replica took itself. Whatever
    /// [`Application::flush`] waited for at that checkpoint was durable, so its absence is damage.
    fn on_own_checkpoint(&self) {}

    /// Whether the application can give its state after the last decision. If not, a checkpoint that is due is skipped.
    fn has_snapshot(&self) -> bool {
        true
    }

    /// The whole replicated state.
    fn snapshot(&self) -> Bytes;

    /// The bytes of [`Self::snapshot`] as pieces that may share memory with the state. Checkpoints use these if given,
    /// and [`Self::snapshot`] otherwise.
    ///
    /// If the pieces are chunked [by piece](mod_smart::checkpoint::Chunking::ByPiece), a piece that stays in its memory
    /// is not hashed or written at each checkpoint. Equal states must then have equal pieces, also after
    /// [`Self::restore`].
    ///
    /// A start without a checkpoint calls this method too, so that a state transfer can take pieces from the initial
    /// state.
    fn shared_snapshot(&self) -> Option<Snapshot> {
        None
    }

    /// Replaces the state by a snapshot that a quorum has signed.
    ///
    /// # Errors
    /// This version of the application cannot go on from that snapshot.
    fn restore(&mut self, snapshot: Bytes) -> Result<(), Self::Fault>;

    /// Replaces the state by the concatenation of these pieces, which may be cut anywhere. The state may keep the
    /// pieces: after a state transfer the unchanged ones are the memory of its own earlier pieces. If this returns
    /// `None`, the host concatenates them and calls [`Self::restore`]. See also
    /// [`crate::replica::ReplicaBuilder::start_from_pieces`].
    fn restore_pieces(&mut self, _pieces: &[Bytes]) -> Option<Result<(), Self::Fault>> {
        None
    }

    /// Makes durable what the decisions so far have produced outside the snapshot. The checkpoint is saved when the
    /// future has completed, because recovery replays nothing before a checkpoint. Deliveries go on meanwhile.
    fn flush(&self) -> BoxFuture<'static, Result<(), Self::Fault>> {
        Box::pin(async { Ok(()) })
    }

    /// Executes a batch before its decision, on a copy of the state. Called only if [`mod_smart::Limits::tentative`].
    fn deliver_tentatively(&mut self, _batch: &Tentative) -> impl Future<Output = Result<(), Self::Fault>> + Send {
        async { Ok(()) }
    }

    /// Drops what was executed tentatively and is not decided.
    fn retract(&mut self) {}

    /// The [`Event::HandOver`] that the last decision asked for, if any.
    fn take_hand_over(&mut self) -> Option<Event> {
        None
    }

    /// The body of a request without effect. In an idle group such requests test a silent leader, and readmit a replica
    /// that lost its disk.
    fn no_op(&self) -> Bytes {
        Bytes::new()
    }

    /// When [`Self::on_timer`] is due.
    fn deadline(&self) -> Option<Instant> {
        None
    }

    /// Returns the bodies that this replica orders now as a client of its own. May be called before the deadline.
    fn on_timer(&mut self) -> Vec<Bytes> {
        Vec::new()
    }

    /// Follows a local instruction, and returns a body to order for it, if any.
    fn on_control(&mut self, _control: Self::Control, _replica: &ReplicaStatus) -> Option<Bytes> {
        None
    }
}

/// Validates the requests that other members pass on, before the replica holds them. Runs in a pool of threads.
pub trait Validator: Send + Sync + 'static {
    /// Checks requests whose seals are verified.
    ///
    /// # Errors
    /// The replica must not hold one of them, or not yet.
    fn validate(&self, requests: &[Sealed<Request>]) -> Result<(), Rejection>;
}

/// Why a [`Validator`] does not accept requests.
pub enum Rejection {
    /// No correct member forwards such a request, so the sender is reported.
    Malformed(String),
    /// This replica's state does not permit the request. The sender may be correct and at another point of the order.
    NotPermitted(String),
    /// The request depends on a state that this replica has not reached. If the future yields `true`, the request is
    /// validated again.
    Early(BoxFuture<'static, bool>),
}

/// Sends answers to the clients that are connected to this replica.
pub trait Clients: Debug + Send + Sync + 'static {
    /// Tells a client whether its request is held. Must not block: a client that misses an answer asks again.
    fn answer(&self, id: RequestId, digest: Digest, answer: Answer);

    /// Whether frontends wait for [`Answer::Held`]. If not they get none, and their requests reach the disk together
    /// with the next vote, which saves syncs.
    fn need_acknowledgements(&self) -> bool {
        true
    }
}
