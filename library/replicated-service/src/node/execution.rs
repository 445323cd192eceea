//! The thread that owns the service. The thread takes jobs in order, so the service may block without holding up any
//! vote.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};

use mod_smart::{Decision, InstanceId, Sealed};
use replica_host::work_pool::ClientRoom;
use service_protocol::checkpoints::footprints::RecentFootprints;
use service_protocol::executor::Image;
use service_protocol::identity::Peer;
use service_protocol::membership::Membership;
use service_protocol::server::{Messages, Query, Server};
use service_protocol::service::{BadState, Service};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot, watch};
use tokio_util::sync::CancellationToken;

use super::exchange::Export;
use super::exports::{Exports, Opened};
use super::filling::{CheckpointSaves, Fill, Filler};
use super::peers::Peers;
use crate::error::Error;

/// Work for the service's thread. A job that a client or the group can cause holds a share of a byte quota, which
/// bounds the job queue.
pub(super) enum Job {
    Deliver {
        membership: u64,
        decision: Decision,
        _permit: OwnedSemaphorePermit,
    },
    Reads(Vec<(Read, ClientRoom)>),
    /// Restores the service from a snapshot. The second field tracks the saving of that snapshot as a checkpoint, and
    /// is `None` if it is durable already.
    Restore(Image, Option<CheckpointSaves>),
    Recovered {
        membership: u64,
    },
    /// Asks for whatever state the service has.
    Image(oneshot::Sender<Image>),
    /// Asks for the state after the last decision of this membership.
    Checkpoint {
        membership: u64,
        saved: CheckpointSaves,
        answer: oneshot::Sender<Option<Image>>,
    },
    /// A barrier, answered when all earlier jobs are done.
    Flush(oneshot::Sender<()>),
    /// Opens a stream of the service's storage or checkpoint for another member. The answer channel is dropped if there
    /// is nothing to send.
    Export(Export, oneshot::Sender<Opened>),
}

/// A client's read of the present state.
pub(super) enum Read {
    /// A query, with the last instance that the replica had accepted when the query arrived.
    Query(Query, Option<InstanceId>),
    /// Asks for the stored reply to the client's batch of operations with this number.
    Reply(Peer, u64),
}

/// The handle of the thread that runs the service.
pub(super) struct Execution {
    jobs: mpsc::Sender<Job>,
    quota: Arc<Semaphore>,
    /// Access to the service for running queries on other threads. Set only if `Service::has_quick_queries` allows
    /// that.
    quick: Option<Arc<dyn QuickQueries>>,
    pub(super) progress: Arc<Progress>,
}

/// Cancels the work of the service's thread, so that an abandoned start of the node does not leave that thread waiting
/// for other members.
impl Drop for Execution {
    fn drop(&mut self) {
        self.progress.stop.cancel();
    }
}

/// Runs queries on the caller's thread. A trait object, to hide the type of the service.
trait QuickQueries: Send + Sync {
    fn try_query(&self, query: Query, accepted: Option<InstanceId>, answer: &mut Messages) -> Option<Query>;
}

/// The service with its protocol state, behind a lock. The service's thread holds the lock during each job, and takes
/// the value out when the thread ends.
type Locked<S> = Mutex<Option<Server<S>>>;

impl<S: Service> QuickQueries for Locked<S> {
    fn try_query(&self, query: Query, accepted: Option<InstanceId>, answer: &mut Messages) -> Option<Query> {
        let mut locked = self.try_lock();
        let Ok(Some(server)) = locked.as_deref_mut() else { return Some(query) };
        server.query(query, accepted, answer);
        None
    }
}

/// The state that the service's thread publishes to the node's other tasks.
#[derive(Default)]
pub(super) struct Progress {
    /// The membership under which the service was serving after its last job. See [`Self::serving`].
    pub(super) served: watch::Sender<Option<u64>>,
    pub(super) calls: AtomicU64,
    /// The number of the membership that the service's state has reached.
    pub(super) membership: AtomicU64,
    /// The state after the newest change of the membership, until the node's supervisor takes it to start the next
    /// replica.
    changed: Mutex<Option<Image>>,
    has_changed: Notify,
    /// The latest reading of this member's clock that the service has executed, or 0.
    pub(super) reading: AtomicU64,
    /// The difference between this member's latest clock reading and the agreed time, in microseconds.
    pub(super) clock_offset: AtomicU64,
    pub(super) is_filling: watch::Sender<bool>,
    footprints: Mutex<RecentFootprints>,
    stop: CancellationToken,
    /// Why the service's thread has ended. `None` while it runs.
    ended: watch::Sender<Option<Error>>,
}

impl Progress {
    /// The number of the membership under which the service takes requests. `None` while its storage is copied from
    /// other members: that is one job that can take hours, so `served` is outdated meanwhile.
    pub(super) fn serving(&self) -> Option<u64> {
        let served = *self.served.borrow();
        served.filter(|_| !*self.is_filling.borrow())
    }

    pub(super) fn has_ended(&self) -> bool {
        self.ended.borrow().is_some()
    }

    pub(super) fn footprints(&self) -> MutexGuard<'_, RecentFootprints> {
        self.footprints.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Execution {
    pub(super) fn start(
        service: impl Service,
        membership: Membership,
        peers: Arc<Peers>,
        filler: Filler,
    ) -> Result<Self, Error> {
        let (jobs, receiver) = mpsc::channel();
        let progress = Arc::new(Progress { stop: filler.stop.clone(), ..Progress::default() });
        let shown = Arc::clone(&progress);
        let (is_quick, server) =
            (service.has_quick_queries(), Arc::new(Mutex::new(Some(Server::new(service, membership)))));
        let quick = is_quick.then(|| Arc::clone(&server) as Arc<dyn QuickQueries>);
        let work = move || {
            let run = || {
                let _dropping = DropServiceGuard(&server);
                let context = ThreadContext { peers: &peers, progress: &shown, filler, exports: Exports::default() };
                run(&server, &receiver, context)
            };
            let why = match catch_unwind(AssertUnwindSafe(run)) {
                Ok(Ok(())) => "the node has stopped".to_owned(),
                Ok(Err(cause)) => format!("the service cannot restore its state: {cause}"),
                // A service may unwind with an `Error` as the payload. That is its only way to stop the node with a
                // cause, as when its disk fails.
                Err(payload) => payload
                    .downcast_ref::<Error>()
                    .map_or_else(|| "the service has panicked".to_owned(), Error::to_string),
            };
            shown.served.send_replace(None);
            shown.ended.send_replace(Some(Error::Node(why)));
        };
        std::thread::Builder::new().name("service".to_owned()).spawn(work).map_err(Error::node)?;
        Ok(Self { jobs, quota: Arc::new(Semaphore::new(DECISIONS_BYTES_MAX)), quick, progress })
    }

    /// Runs a query on the caller's thread. Returns the query if the service is busy or its queries may block.
    ///
    /// The query may overtake decisions that are queued for the service's thread. That is safe, because the answer is
    /// held back until the instance `accepted` is executed.
    pub(super) fn query_at_once(
        &self,
        query: Query,
        accepted: Option<InstanceId>,
        answer: &mut Messages,
    ) -> Option<Query> {
        match &self.quick {
            Some(server) => server.try_query(query, accepted, answer),
            None => Some(query),
        }
    }

    /// Queues a job for the service's thread. If that thread has ended, the job is dropped, and [`Self::ended`] gives
    /// the reason.
    pub(super) fn send(&self, job: Job) {
        drop(self.jobs.send(job));
    }

    /// Queues a decision for the service. Waits while too many decisions are queued.
    pub(super) async fn deliver(&self, membership: u64, decision: Decision) -> Result<(), Error> {
        let bytes: usize = decision.requests.iter().map(|request| request.bytes().len()).sum();
        let charge = bytes.clamp(DECISION_BYTES_MIN, DECISIONS_BYTES_MAX) as u32;
        let permit = Arc::clone(&self.quota).acquire_many_owned(charge).await.map_err(Error::node)?;
        match self.jobs.send(Job::Deliver { membership, decision, _permit: permit }) {
            Ok(()) => Ok(()),
            Err(_) => Err(self.ended().await),
        }
    }

    /// Sends a job to the service's thread, and waits for its answer.
    pub(super) async fn ask<T>(&self, job: impl FnOnce(oneshot::Sender<T>) -> Job) -> Result<T, Error> {
        let (answer, answered) = oneshot::channel();
        self.send(job(answer));
        match answered.await {
            Ok(answer) => Ok(answer),
            Err(_) => Err(self.ended().await),
        }
    }

    /// Waits until the service has executed a change of the membership, and returns the state after it.
    pub(super) async fn changed(&self) -> Image {
        loop {
            if let Some(image) = self.progress.changed.lock().unwrap_or_else(PoisonError::into_inner).take() {
                return image;
            }
            self.progress.has_changed.notified().await;
        }
    }

    /// Waits until the service's thread has ended and dropped the service, and returns why.
    pub(super) async fn ended(&self) -> Error {
        let mut ended = self.progress.ended.subscribe();
        let why = ended.wait_for(Option::is_some).await.ok().and_then(|why| why.clone());
        why.unwrap_or_else(|| Error::node("the service has ended"))
    }

    /// Ends the service's thread after its present job. Queued decisions are not lost, because the journal has them.
    pub(super) async fn stop(&self) {
        self.progress.stop.cancel();
        drop(self.ask(Job::Flush).await);
    }
}

/// A guard that drops the service on the service's own thread, even while client sessions still hold references to the
/// mutex around it.
struct DropServiceGuard<'a, S>(&'a Locked<S>);

impl<S> Drop for DropServiceGuard<'_, S> {
    fn drop(&mut self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
    }
}

/// What the service's thread uses besides the service: client connections, published progress, and transfers of state
/// from and to other members.
struct ThreadContext<'a> {
    peers: &'a Peers,
    progress: &'a Progress,
    filler: Filler,
    exports: Exports,
}

fn run<S: Service>(server: &Locked<S>, jobs: &mpsc::Receiver<Job>, mut context: ThreadContext) -> Result<(), BadState> {
    let (progress, me) = (context.progress, context.filler.key.public());
    for job in jobs.iter().take_while(|_| !progress.stop.is_cancelled()) {
        // A poisoned lock means that a query has panicked on another thread. That ends this thread with a panic too.
        let mut locked = server.lock().unwrap_or_else(|_| resume_unwind(Box::new(())));
        let Some(server) = locked.as_mut() else { break };
        let has_changed = perform(server, job, &mut context)?;
        progress.reading.store(server.reading_of(me).unwrap_or(0), Ordering::Relaxed);
        progress.clock_offset.store(server.clock_offset_of(me).unwrap_or(0), Ordering::Relaxed);
        let number = server.membership().number();
        let serving = server.is_serving().then_some(number);
        progress.calls.store(server.calls(), Ordering::Relaxed);
        progress.membership.store(number, Ordering::Relaxed);
        progress.served.send_if_modified(|before| std::mem::replace(before, serving) != serving);
        if has_changed {
            let image = offered_image(server, &mut context);
            *progress.changed.lock().unwrap_or_else(PoisonError::into_inner) = Some(image);
            progress.has_changed.notify_one();
        }
        context.exports.open_due(server.storage());
    }
    Ok(())
}

/// Performs one job. Returns whether the job has changed the membership.
fn perform<S: Service>(server: &mut Server<S>, job: Job, context: &mut ThreadContext) -> Result<bool, BadState> {
    let messages = &mut context.peers;
    match job {
        Job::Deliver { membership, decision: Decision { instance, ref requests, .. }, .. } => {
            let has_changed = server.deliver(membership, instance, requests.iter().map(Sealed::value), messages);
            if let Some(footprint) = server.footprint() {
                context.progress.footprints().note(footprint);
            }
            return Ok(has_changed);
        }
        Job::Reads(reads) => {
            for (read, _permit) in reads {
                match read {
                    Read::Query(query, accepted) => server.query(query, accepted, messages),
                    Read::Reply(peer, number) => {
                        server.reply(peer, number).iter().for_each(|it| messages.send(peer, it))
                    }
                }
            }
        }
        Job::Restore(image, saving) => restore(server, image, saving.as_ref(), context)?,
        Job::Export(export, answer) => context.exports.ask(export, answer),
        Job::Recovered { membership } => server.on_recovered(membership),
        Job::Image(answer) => drop(answer.send(server.image())),
        Job::Checkpoint { membership, saved, answer } => checkpoint(server, membership, &saved, answer, context)?,
        Job::Flush(answer) => _ = answer.send(()),
    }
    Ok(false)
}

/// Restores the service from a snapshot, after bringing its on-disk storage up to that snapshot with data from other
/// members. If the snapshot is too old for that, the service waits for a later one.
fn restore<S: Service>(
    server: &mut Server<S>,
    image: Image,
    saving: Option<&CheckpointSaves>,
    context: &mut ThreadContext,
) -> Result<(), BadState> {
    if !server.needs(&image) {
        return Ok(());
    }
    *context.progress.footprints() = RecentFootprints::default();
    if let Some(storage) = server.storage() {
        context.progress.is_filling.send_replace(true);
        if context.filler.fill(storage, &image, saving)? == Fill::Outdated {
            server.forgo(image, &mut context.peers);
            return Ok(());
        }
        context.progress.is_filling.send_replace(false);
        context.exports.on_checkpoint(&image);
    }
    server.restore(image, &mut context.peers)
}

/// Answers with the state for the checkpoint that is due. A service without a usable state tries to fetch that
/// checkpoint from the other members, and to restore it.
fn checkpoint<S: Service>(
    server: &mut Server<S>,
    membership: u64,
    saved: &CheckpointSaves,
    answer: oneshot::Sender<Option<Image>>,
    context: &mut ThreadContext,
) -> Result<(), BadState> {
    if server.is_in(membership) {
        drop(answer.send(Some(offered_image(server, context))));
        return Ok(());
    }
    let fetch = |instance| context.filler.fetch_checkpoint(server.membership(), instance);
    let image = server.lacks_state_after(membership).and_then(fetch);
    // Answer before restoring. The replica saves the answer as a checkpoint, and the storage is not updated until that
    // checkpoint is saved.
    drop(answer.send(image.clone()));
    image.map_or(Ok(()), |image| restore(server, image, Some(saved), context))
}

/// Takes a snapshot of the present state. If the service has an on-disk storage, also keeps the snapshot for other
/// members to download.
fn offered_image<S: Service>(server: &mut Server<S>, context: &mut ThreadContext) -> Image {
    let image = server.image();
    if server.storage().is_some() {
        context.exports.on_checkpoint(&image);
    }
    image
}

/// Most bytes of decisions that wait for the service.
const DECISIONS_BYTES_MAX: usize = 64 << 20;

/// The least that a decision counts against the byte quota of the service's job queue. So at most 64 decisions wait,
/// and a slow service slows its member's votes before it lags far.
const DECISION_BYTES_MIN: usize = 1 << 20;
