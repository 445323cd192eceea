//! Runs one replica as a pipeline of tasks, from the state that its disk holds.
//!
//! ```text
//! mesh -> inbound pool -> replica task -> disk thread -> effects task -> executor -> application
//!         clients --------^  ^------------ its own events -----|--------------|
//! ```
//! All arrows are bounded queues. The arrow back has a queue of its own, so that a full inbox never keeps a replica
//! from getting its own votes. A PROPOSE that need not wait for the journal (an early proposal) goes from the replica
//! task straight to the mesh.

pub mod actions;
mod checkpointing;
pub mod clock;
pub mod decision_budget;
pub mod disk_thread;
mod drop_pace;
mod effects;
mod inbound;
pub mod misbehaviour;
pub mod observation;
pub mod own_requests;
pub mod own_votes;
pub mod past;
pub mod progress;
mod recovery;
pub mod serving;
pub mod task;
#[cfg(test)]
mod tests;
pub mod vote_arrivals;
pub mod waiting_room;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use mod_smart::checkpoint::join_pieces;
use mod_smart::own_votes::VoterWithdrawal;
use mod_smart::replica::{Founding, LargeBatches};
use mod_smart::{Event, Limits, Message, ReplicaId, View};
use tokio::sync::{mpsc, watch};

use self::actions::Deferred;
use self::checkpointing::Checkpointing;
use self::clock::Clock;
use self::decision_budget::DecisionBudget;
use self::disk_thread::commit_queue::CommitQueue;
use self::disk_thread::queue::batch_queue;
use self::disk_thread::{DiskMetrics, DiskThread};
use self::effects::executor::{Executor, Jobs};
use self::effects::{EffectsTask, Inputs};
use self::inbound::Inbound;
use self::misbehaviour::MisbehaviourCounts;
use self::observation::{Observer, ProtocolMetrics};
use self::own_requests::OwnRequests;
use self::own_votes::{LostVotesMarker, VoteGuard};
use self::progress::Progress;
pub use self::recovery::CHECKPOINTS;
use self::recovery::{Form, Recovery, Restored};
use self::serving::{DamageSeen, Serving};
use self::task::distances::RoundTripUpdater;
use self::task::{Inbox, Outbox, ReplicaStatus};
use self::vote_arrivals::VoteArrivals;
use crate::application::{Application, Clients, Validator};
use crate::checkpoint::CheckpointStore;
use crate::fault::{Faults, HostFault, StartError};
use crate::journal::{Durability, Format, JournalOptions};
use crate::keys::VoteKey;
use crate::keys::store::VoteKeyStore;
use crate::mesh::{MeshEvent, MeshHandle};
use crate::session_number::session_of_now;
use crate::stages::Stage;
use crate::work_pool::WorkPool;

/// What a [`ReplicaBuilder`] needs besides the application, whose faults are of type `F`.
pub struct ReplicaSetup<F> {
    /// This replica's number among the members in `view`.
    pub me: ReplicaId,
    /// The members, their weights and their fault model.
    pub view: View,
    /// Bounds and timeouts of the protocol.
    pub limits: Limits,
    /// Checkpoints and the members' vote keys are stored below this folder.
    pub dir: PathBuf,
    /// The folder of the journal, which may be on a disk of its own.
    pub journal_dir: PathBuf,
    /// Whether each commit of the journal is synced to the disk.
    pub durability: Durability,
    /// Signs votes and this replica's own requests.
    pub vote_key: Arc<VoteKey>,
    /// The links to the other members, as [`crate::mesh::Mesh::start`] returned them. The replica's tasks end when this
    /// mesh is closed.
    pub mesh: (MeshHandle, mpsc::Receiver<MeshEvent>),
    /// Validates the requests that other members pass on.
    pub validator: Arc<dyn Validator>,
    /// Passes the replica's answers, such as acknowledgements, on to the clients.
    pub clients: Arc<dyn Clients>,
    /// The pool in which the caller verifies its clients' requests. Leader timeouts stretch while it is overloaded.
    pub client_pool: WorkPool,
    /// Verifies the members' messages. This pool needs threads of its own: a proposal that waits behind the requests of
    /// clients makes a group slower the more it has to do. One member may use all its threads but one, so give the pool
    /// one thread more than there are processors.
    pub member_pool: WorkPool,
    /// Where the replica reports a fault. After the first one the caller must stop the replica.
    pub faults: Faults<F>,
}

/// A running replica, whose application takes instructions of type `C`.
#[derive(Debug)]
pub struct ReplicaHandle<C> {
    /// The queue into which the caller puts its clients' verified and validated requests, as [`Event::Request`].
    pub inbox: mpsc::Sender<Event>,
    /// The queue of local instructions for the application, which gets them in [`Application::on_control`].
    pub control: mpsc::Sender<C>,
    /// The replica's current regency, leader and progress.
    pub status: watch::Receiver<ReplicaStatus>,
    /// The counts and proofs of other members' misbehaviour.
    pub misbehaviour: Arc<MisbehaviourCounts>,
    /// How long after the first vote of a round each other member's vote arrives.
    pub vote_arrivals: Arc<VoteArrivals>,
    /// Latencies and counts of the protocol.
    pub protocol: Arc<ProtocolMetrics>,
    /// Counters of the journal.
    pub disk: Arc<DiskMetrics>,
    /// The checkpoints on disk.
    pub checkpoints: Arc<CheckpointStore>,
    /// Damage to the journal or a checkpoint that was found at the start, or by a read for another member.
    pub damage: Arc<DamageSeen>,
}

/// Starts a replica. Takes what every replica needs, and has a method for each option.
pub struct ReplicaBuilder<F> {
    setup: ReplicaSetup<F>,
    format: Format,
    may_enlarge: Option<Arc<AtomicBool>>,
    founding: Founding,
    bodies: Option<mpsc::Receiver<Bytes>>,
}

impl<F> ReplicaBuilder<F> {
    /// A replica with the default of every option.
    #[must_use]
    pub const fn new(setup: ReplicaSetup<F>) -> Self {
        Self { setup, format: Format::Plain, may_enlarge: None, founding: Founding::Unknown, bodies: None }
    }

    /// The format in which the journal is written, [`Format::Plain`] by default.
    #[must_use]
    pub const fn journal_format(mut self, format: Format) -> Self {
        self.format = format;
        self
    }

    /// Makes the replica vote for [batches above the usual size limit](LargeBatches). It also proposes them once the
    /// caller sets `may_enlarge`, to say that all members vote for them.
    #[must_use]
    pub fn enlarging_batches_once(mut self, may_enlarge: Arc<AtomicBool>) -> Self {
        self.may_enlarge = Some(may_enlarge);
        self
    }

    /// Tells the replica what the caller knows about the group's beginning. That matters if the replica starts without
    /// a journal.
    #[must_use]
    pub const fn founding(mut self, founding: Founding) -> Self {
        self.founding = founding;
        self
    }

    /// Sets a queue of request bodies that the replica submits in its own name. It drops them while too many of its
    /// requests are unacknowledged.
    #[must_use]
    pub fn submitting(mut self, bodies: mpsc::Receiver<Bytes>) -> Self {
        self.bodies = Some(bodies);
        self
    }

    /// Recovers the replica and starts its tasks. `make` builds the application from a snapshot, or in its initial
    /// state; it is called again if the journal turns out to be damaged.
    ///
    /// # Errors
    /// The disk or the application fails, or what is stored belongs to another group or history; the text names the
    /// file. Damage is no error: the other members repair it.
    pub async fn start<A: Application<Fault = F>, E: From<F>>(
        self,
        make: impl Fn(Option<Bytes>) -> Result<A, E>,
    ) -> Result<ReplicaHandle<A::Control>, StartError<E>> {
        launch(self, Form::Whole, move |pieces| make(pieces.map(join_pieces))).await
    }

    /// Like [`Self::start`], for an application that implements [`Application::restore_pieces`]. `make` gets the
    /// snapshot as a list of buffers. A state that was saved with `Chunking::ByPiece` is never copied into one buffer,
    /// so the application frees memory whenever it replaces a piece.
    ///
    /// # Errors
    /// The disk or the application fails, or what is stored belongs to another group or history.
    pub async fn start_from_pieces<A: Application<Fault = F>, E: From<F>>(
        self,
        make: impl Fn(Option<Vec<Bytes>>) -> Result<A, E>,
    ) -> Result<ReplicaHandle<A::Control>, StartError<E>> {
        launch(self, Form::Pieces, make).await
    }
}

async fn launch<A: Application, E: From<A::Fault>>(
    ReplicaBuilder { setup, format, may_enlarge, founding, bodies }: ReplicaBuilder<A::Fault>,
    form: Form,
    make: impl Fn(Option<Vec<Bytes>>) -> Result<A, E>,
) -> Result<ReplicaHandle<A::Control>, StartError<E>> {
    let ReplicaSetup { me, view, limits, dir, journal_dir, durability, mesh: (mesh, events), faults, .. } = setup;
    // Store the vote keys before the journal exists. A node takes a journal without its own stored vote key for one
    // that release 0.1.0 wrote.
    let vote_keys = VoteKeyStore::open(&dir, Arc::clone(mesh.keyring())).map_err(StartError::VoteKeys)?;
    let clock = Clock::slowed_by(vec![setup.client_pool, setup.member_pool.clone()]);
    let (budget, lost_votes) = (DecisionBudget::new(limits.fetch_interval), LostVotesMarker::of(&dir));
    let journal_options = JournalOptions { durability, format, ..JournalOptions::default() };
    let damage = Arc::<DamageSeen>::default();
    let recovery = Recovery {
        me,
        view: view.clone(),
        limits,
        dir,
        journal_dir,
        journal_options,
        form,
        founding,
        large_batches: if may_enlarge.is_some() { LargeBatches::Accepted } else { LargeBatches::Refused },
        damage: Arc::clone(&damage),
        make,
    };
    let Restored { mut replica, application, journal, checkpoints, resends, pending_checkpoint, votes } =
        recovery.run().await?;
    if A::RESTARTS_FROM_ANY_CHECKPOINT {
        replica.enable_checkpoint_backoff();
    }

    let (decisions, truncator) = (journal.reader(), journal.truncator());
    let (released, durable) = mpsc::channel(BATCHES_MAX);
    let to_effects = released.downgrade();
    let queue = CommitQueue::default();
    let (disk_thread, batches) = DiskThread::start_with(journal, queue, BATCHES_MAX, released, clock.clone())?;
    let (mut batches, durable) = batch_queue(batches, to_effects, durable);
    let (inbox, outside) = mpsc::channel(INBOX_MAX);
    let (own_sender, own) = mpsc::channel(OWN_MAX);
    let (control, controls) = mpsc::channel(CONTROLS_MAX);
    let (status_sender, status) = watch::channel(task::status_of(&replica));
    let handle = ReplicaHandle {
        inbox,
        control,
        status,
        misbehaviour: Arc::new(MisbehaviourCounts::naming(mesh.ids().clone())),
        vote_arrivals: Arc::default(),
        protocol: Arc::default(),
        disk: disk_thread.metrics(),
        checkpoints: Arc::new(checkpoints),
        damage,
    };
    tokio::spawn(report_disk(disk_thread, faults.clone()));

    let (checkpoints, damage) = (&handle.checkpoints, Arc::clone(&handle.damage));
    let checkpointing = Checkpointing::new(Arc::clone(checkpoints), truncator, own_sender.clone(), faults.clone());
    pending_checkpoint.into_iter().for_each(|pending| checkpointing.save(pending));
    let deferred = Deferred::new(setup.clients.need_acknowledgements());
    let ((to_executor, jobs), (requested, requests)) = (Jobs::new(), mpsc::channel(CONTROLS_MAX));
    let (progress, own_events) = (Progress::new(handle.status.clone()), own_sender.clone());
    let no_ops = (requested.clone(), application.no_op());
    let executor = Executor {
        application,
        jobs,
        control: controls,
        checkpointing,
        progress,
        own: own_events,
        requests: requested,
    };
    let effects_task = EffectsTask {
        me,
        vote_key: setup.vote_key,
        mesh: mesh.clone(),
        own: own_sender,
        clients: setup.clients,
        serving: Serving::with_budget(mesh.clone(), decisions, Arc::clone(checkpoints), damage, clock.clone(), budget),
        jobs: to_executor,
        reports_accepts: A::WATCHES_ACCEPTS,
        misbehaviour: Arc::clone(&handle.misbehaviour),
        observer: Observer::new(Arc::clone(&handle.protocol)),
        timeliness: effects::timeliness::Timeliness::after(&resends, std::time::Instant::now()),
        own_requests: OwnRequests::new(me, session_of_now()),
        taken_over: 0,
    };
    // Resend the messages from before the restart, which recovery has collected, ahead of anything new.
    for again in actions::batches(resends) {
        batches.send(again).await.map_err(|_| HostFault::Ended("disk"))?;
    }
    let (orphan_sender, orphans) = mpsc::channel(1);
    let bodies = bodies.unwrap_or_else(|| mpsc::channel(1).1);
    faults
        .spawn_vital("effects", Stage::Perform.follow(effects_task.run(Inputs { durable, requests, orphans, bodies })));
    faults.spawn_vital("execution", Stage::Perform.follow(execute(executor, faults.clone())));

    let (withdrawal, damage) = (VoterWithdrawal::new(me, view.clone()), Arc::clone(&handle.damage));
    let vote_guard = VoteGuard { votes, withdrawal, lost_votes, damage, faults: faults.clone() };
    let links = mesh.clone();
    let send_early = move |message: Message| links.send_others(&message.encode());
    let outbox = Outbox { send_early, batches, deferred, orphans: orphan_sender, no_ops, vote_guard };
    let metrics = Arc::clone(&handle.protocol);
    let round_trips = RoundTripUpdater::of(&mesh, &view, may_enlarge);
    let task_setup = task::TaskSetup { group: view.group(), ids: mesh.ids().clone(), clock, round_trips };
    let ordering = task::run(replica, task_setup, Inbox { outside, own }, outbox, status_sender, metrics);
    faults.spawn_vital("ordering", mesh.until_closed(Stage::Order.follow(ordering)));

    let inbound = Inbound {
        view,
        mesh: mesh.clone(),
        validator: setup.validator,
        pool: setup.member_pool,
        inbox: handle.inbox.clone(),
        misbehaviour: Arc::clone(&handle.misbehaviour),
        vote_arrivals: Arc::clone(&handle.vote_arrivals),
        vote_keys: Arc::new(vote_keys),
        faults: faults.clone(),
    };
    faults.spawn_vital("intake", mesh.until_closed(Stage::Intake.follow(Arc::new(inbound).run(events))));
    Ok(handle)
}

/// Runs the executor, and reports its fault before its queues close. Only the first fault is kept, and other tasks fail
/// once those queues are closed.
async fn execute<A: Application>(mut executor: Executor<A>, faults: Faults<A::Fault>) {
    if let Err(fault) = executor.run().await {
        faults.report(fault);
    }
}

async fn report_disk<F: From<HostFault>>(thread: DiskThread, faults: Faults<F>) {
    if let Err(fault) = thread.stopped().await {
        faults.report(HostFault::from(fault).into());
    }
}

/// The capacity of the queue of local instructions for the application, and of the queue of requests that the
/// application submits.
const CONTROLS_MAX: usize = 16;

/// The capacity of the replica's inbox for verified events from members and clients.
const INBOX_MAX: usize = 1024;

/// The capacity of the queue of events that a replica sends to itself. These are two votes per open instance in a
/// regency, one STOPDATA per regency, one checkpoint with its vote per interval, and the requests from the
/// application's timers. After a restart the replica gets its votes of all open instances again.
const OWN_MAX: usize = 4096;

/// The most batches of actions that wait for the disk thread. As many may wait between that thread and the task that
/// performs them.
const BATCHES_MAX: usize = 256;
