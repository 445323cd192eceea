//! What an application implements to be replicated.

pub(crate) mod status;

use std::fmt::Debug;

use bytes::Bytes;
use futures::future::BoxFuture;
use mod_smart::checkpoint::Snapshot;
use mod_smart::{Answer, Decision, Digest, Event, InstanceId, Request, RequestId, Sealed, Tentative};
use tokio::time::Instant;

use self::status::ReplicaStatus;
use crate::fault::HostFault;

/// A deterministic state machine behind the total order.
///
/// One task owns the application and calls one method at a time. Equal decisions must lead to equal snapshots on every
/// replica. After a restart the decisions since the newest checkpoint are delivered again.
pub trait Application: Send + 'static {
    /// Why this replica cannot go on. The first such error stops it.
    type Fault: From<HostFault> + std::error::Error + Send + Sync + 'static;

    /// An instruction from the local process, which takes effect between two decisions. `()` if the application has
    /// none.
    type Control: Send + 'static;

    /// Whether the host calls [`Self::on_accepting`]. If so, each ACCEPT vote waits until the application has executed
    /// the earlier decisions.
    const WATCHES_ACCEPTS: bool = true;

    /// Whether the application can restart from a checkpoint of any age. If so, the replica takes ever fewer
    /// checkpoints while none becomes stable. An application with storage of its own may be unable to.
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

    /// Called at a start if the application was restored from a checkpoint that this replica took itself. All data that
    /// [`Application::flush`] waited for at that checkpoint was durable, so the application must treat such data as
    /// damaged if it is missing.
    fn on_own_checkpoint(&self) {}

    /// Whether the application can give a snapshot of its state after the last decision. If not, the host skips a
    /// checkpoint that is due.
    fn has_snapshot(&self) -> bool {
        true
    }

    /// Serialises the whole replicated state.
    fn snapshot(&self) -> Bytes;

    /// The bytes of [`Self::snapshot`] as a list of buffers, called pieces, that may share memory with the
    /// application's state. Checkpoints use the pieces if they are given, and [`Self::snapshot`] otherwise.
    ///
    /// With [`Chunking::ByPiece`](mod_smart::checkpoint::Chunking::ByPiece), the chunks of a checkpoint follow the
    /// borders of the pieces, and a piece that is still the same buffer is not hashed or written at each checkpoint.
    /// Equal states must then have equal pieces, also after [`Self::restore`].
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

    /// Replaces the state by a snapshot that comes as several buffers (pieces), whose borders may be anywhere. The
    /// application may keep the buffers: after a state transfer, the unchanged ones share memory with its own earlier
    /// snapshot. If this method returns `None`, the host concatenates the pieces and calls [`Self::restore`]. See also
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

    /// Discards the results of batches that were executed tentatively and are not decided.
    fn retract(&mut self) {}

    /// The change of leader ([`Event::HandOver`]) that the last executed decision asked for, if any.
    fn take_hand_over(&mut self) -> Option<Event> {
        None
    }

    /// The body of a request that changes nothing. In an idle group the host submits such requests to test a leader
    /// that has fallen silent, and to cause the decisions after which a replica that lost its disk may vote again.
    fn no_op(&self) -> Bytes {
        Bytes::new()
    }

    /// When the host must next call [`Self::on_timer`]. `None` if no timer runs.
    fn deadline(&self) -> Option<Instant> {
        None
    }

    /// Handles the application's timers, and returns request bodies that this replica shall submit in its own name. May
    /// be called before [`Self::deadline`].
    fn on_timer(&mut self) -> Vec<Bytes> {
        Vec::new()
    }

    /// Handles an instruction from the local process. May return a request body that this replica shall submit in its
    /// own name.
    fn on_control(&mut self, _control: Self::Control, _replica: &ReplicaStatus) -> Option<Bytes> {
        None
    }
}

/// Validates the client requests that other members forward, before the replica stores them for ordering. Runs in a
/// pool of threads.
pub trait Validator: Send + Sync + 'static {
    /// Checks requests whose client signatures (seals) are already verified.
    ///
    /// # Errors
    /// The replica must not store one of the requests, or not yet.
    fn validate(&self, requests: &[Sealed<Request>]) -> Result<(), Rejection>;
}

/// Why a [`Validator`] does not accept requests.
pub enum Rejection {
    /// No correct member forwards such a request, so the sender is reported as misbehaving.
    Malformed(String),
    /// This replica's state does not permit the request. The sender may be correct, and merely have executed more or
    /// fewer decisions.
    NotPermitted(String),
    /// The request depends on a state that this replica has not reached. If the future yields `true`, the request is
    /// validated again.
    Early(BoxFuture<'static, bool>),
}

/// Sends answers to the clients that are connected to this replica.
pub trait Clients: Debug + Send + Sync + 'static {
    /// Tells a client whether this replica has stored its request. Must not block: a client that misses an answer asks
    /// again.
    fn answer(&self, id: RequestId, digest: Digest, answer: Answer);

    /// Whether frontends wait for [`Answer::Held`], the acknowledgement that a request is stored. If not, they get no
    /// acknowledgements, and their requests reach the disk together with the next vote, which saves syncs.
    fn need_acknowledgements(&self) -> bool {
        true
    }
}
