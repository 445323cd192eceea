//! The task that owns the application: it executes decisions, takes checkpoints, and keeps the application's timers.
//!
//! The executor may lag behind the effects task, which sends the replica's messages, by a bounded amount. So a replica
//! goes on voting and acknowledging while it executes.

use std::sync::Arc;

use bytes::Bytes;
use mod_smart::{Action, Event, InstanceId};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::Instant;

use crate::application::Application;
use crate::replica::checkpointing::{Checkpointing, PendingCheckpoint};
use crate::replica::progress::Progress;

/// A unit of work for the executor, the task that owns the application.
pub(in crate::replica) enum Job {
    /// An action to execute. For a delivery, the time says until when the execution counts as [in step with the
    /// group](super::timeliness).
    Perform(Action, Option<std::time::Instant>),
    /// Tell the application that this replica is about to send its ACCEPT for this instance. The vote waits for the
    /// reply on the channel.
    Accepting(InstanceId, oneshot::Sender<()>),
    /// Do nothing but read the application's deadline again, which may have moved.
    Wake,
}

/// The sending end of the executor's queue, which is bounded in bytes.
pub(in crate::replica) struct Jobs {
    sender: mpsc::UnboundedSender<(Job, OwnedSemaphorePermit)>,
    room: Arc<Semaphore>,
}

pub(in crate::replica) struct Executor<A: Application> {
    pub application: A,
    pub jobs: mpsc::UnboundedReceiver<(Job, OwnedSemaphorePermit)>,
    pub control: mpsc::Receiver<A::Control>,
    pub checkpointing: Checkpointing<A::Fault>,
    pub progress: Progress,
    /// The replica's queue for its own events.
    pub own: mpsc::Sender<Event>,
    /// The queue for request bodies that the replica shall submit in its own name.
    pub requests: mpsc::Sender<Vec<Bytes>>,
}

impl Jobs {
    pub(in crate::replica) fn new() -> (Self, mpsc::UnboundedReceiver<(Job, OwnedSemaphorePermit)>) {
        let (sender, receiver) = mpsc::unbounded_channel();
        (Self { sender, room: Arc::new(Semaphore::new(UNEXECUTED_BYTES_MAX)) }, receiver)
    }

    /// Queues a job, and waits while the executor is too far behind. `None` if the executor has ended.
    pub(in crate::replica) async fn send(&self, job: Job) -> Option<()> {
        let requests = match &job {
            Job::Perform(Action::Deliver(decision), _) => &decision.requests[..],
            Job::Perform(Action::DeliverTentatively(tentative), _) => &tentative.requests,
            _ => &[],
        };
        let bytes = requests.iter().map(|request| request.bytes().len()).sum::<usize>();
        let share = bytes.clamp(JOB_BYTES_MIN, UNEXECUTED_BYTES_MAX) as u32;
        let permit = Arc::clone(&self.room).acquire_many_owned(share).await.ok()?;
        self.sender.send((job, permit)).ok()
    }

    /// Makes the executor read the application's deadline again if it is idle. A busy executor does that after each job
    /// anyway.
    pub(in crate::replica) fn wake(&self) {
        if let Ok(permit) = Arc::clone(&self.room).try_acquire_many_owned(JOB_BYTES_MIN as u32)
            && self.room.available_permits() == UNEXECUTED_BYTES_MAX - JOB_BYTES_MIN
        {
            drop(self.sender.send((Job::Wake, permit)));
        }
    }

    pub(in crate::replica) async fn closed(&self) {
        self.sender.closed().await;
    }
}

impl<A: Application> Executor<A> {
    /// Runs until the effects task has ended and all its jobs are done.
    pub(in crate::replica) async fn run(&mut self) -> Result<(), A::Fault> {
        loop {
            let timer = self.application.deadline().into_iter().fold(self.progress.due(), Instant::min);
            tokio::select! {
                Some(control) = self.control.recv() => {
                    let body = self.application.on_control(control, &self.progress.status());
                    self.request(body.into_iter().collect());
                }
                job = self.jobs.recv() => match job {
                    Some((Job::Perform(action, timely_until), _permit)) => self.perform(action, timely_until).await?,
                    Some((Job::Accepting(instance, told), _)) => {
                        self.application.on_accepting(instance);
                        told.send(()).unwrap_or_default();
                    }
                    Some((Job::Wake, _)) => {}
                    None => return Ok(()),
                },
                () = tokio::time::sleep_until(timer) => {
                    let mut bodies = self.application.on_timer();
                    bodies.extend(self.progress.is_wanted().then(|| self.application.no_op()));
                    self.request(bodies);
                }
            }
        }
    }

    async fn perform(&mut self, action: Action, timely_until: Option<std::time::Instant>) -> Result<(), A::Fault> {
        let application = &mut self.application;
        if matches!(action, Action::Deliver(_) | Action::DeliverTentatively(_)) {
            application.set_timely(timely_until.is_some_and(|until| Instant::now().into_std() <= until));
        }
        match action {
            Action::Deliver(decision) => {
                application.deliver(decision).await?;
                if let Some(hand_over) = application.take_hand_over() {
                    drop(self.own.try_send(hand_over));
                }
            }
            Action::DeliverTentatively(tentative) => application.deliver_tentatively(&tentative).await?,
            Action::Retract => application.retract(),
            Action::TakeCheckpoint { .. } if !application.has_snapshot() => {}
            // A snapshot costs time, so it is taken only if it will be used.
            Action::TakeCheckpoint { instance, sessions } if self.checkpointing.is_free() => {
                self.checkpointing.save(PendingCheckpoint::now(instance, sessions, application));
            }
            Action::TakeCheckpoint { instance, .. } => {
                tracing::debug!(%instance, "a checkpoint was left out: the one before it is still being saved");
            }
            Action::KeepStable(stable) => self.checkpointing.keep_stable(stable),
            Action::Truncate(mark) => self.checkpointing.truncate(mark),
            Action::FindChunks { instance, digests } => self.checkpointing.find_chunks(instance, digests),
            Action::InstallPieces { checkpoint, sessions, pieces } => {
                self.checkpointing.install(checkpoint, sessions, pieces, application)?;
            }
            _ => unreachable!("the effects task performs the others, and the replica task enables the reuse of chunks"),
        }
        Ok(())
    }

    /// Passes request bodies to the effects task for submission, or drops them if its queue is full. Waiting could
    /// deadlock, because that task also waits for the executor. It drops excess requests anyway, and the application's
    /// timers fire again.
    fn request(&self, bodies: Vec<Bytes>) {
        if !bodies.is_empty() {
            drop(self.requests.try_send(bodies));
        }
    }
}

/// Bytes of decisions that may wait for their execution, unless a single one is larger. Beyond that the replica waits.
const UNEXECUTED_BYTES_MAX: usize = 128 << 20;

/// The least that a job counts towards `UNEXECUTED_BYTES_MAX`, so that the number of jobs is bounded too.
const JOB_BYTES_MIN: usize = UNEXECUTED_BYTES_MAX / 64;
