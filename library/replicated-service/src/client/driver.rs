//! Runs the client's protocol over links to all members.
//!
//! Callers and links hand their inputs to the protocol under a lock, so no queue lies between them. One task polls the
//! protocol and performs its outputs. All operations that have gathered by the time that task runs go into one signed
//! request.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use mod_smart::{ReplicaId, Time, Voters};
use replica_host::net::outbox::{Outbox, drain};
use service_protocol::client::{Client, Credentials, Output, Ticket};
use service_protocol::command::Operation;
use service_protocol::identity::Caller;
use service_protocol::limits::OPERATION_BYTES_MAX;
use service_protocol::membership::{Member, Membership};
use service_protocol::message::{ToClient, ToMember};
use service_protocol::outcome::Failure;
use tokio::sync::{Notify, OwnedSemaphorePermit, RwLock, RwLockWriteGuard, Semaphore, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::error::Error;
use crate::key::SecretKey;
use crate::link::{Link, frame};

/// An operation that a user of the client has requested.
pub(super) enum Work {
    Invoke(Operation),
    Query(Bytes),
    /// A question for the member with this id.
    Ask(u32, Bytes),
}

#[derive(Debug)]
pub(super) struct Driver {
    pub(super) key: SecretKey,
    pub(super) caller: Caller,
    origin: Instant,
    inner: Mutex<Inner>,
    has_input: Notify,
    /// The bytes of operations that may be in flight.
    quota: Arc<Semaphore>,
    /// Keeps operations in order while the byte quota is used up. A waiting operation holds the write lock until it has
    /// begun, so that no later one overtakes it.
    queue: RwLock<()>,
    served: watch::Sender<(Membership, Voters)>,
}

#[derive(Debug)]
struct Inner {
    protocol: Client,
    last_ticket: Ticket,
    waiters: BTreeMap<Ticket, Waiter>,
    /// The link to each member, or why there is none.
    links: BTreeMap<ReplicaId, Result<Arc<Outbox>, String>>,
}

#[derive(Debug)]
struct Waiter {
    result: oneshot::Sender<Result<Bytes, Error>>,
    /// For a question to a single member (see `Client::ask`), the member that was asked.
    asked: Option<ReplicaId>,
    _permit: OwnedSemaphorePermit,
}

/// A guard that forgets a question to a single member when the asking future is dropped, because the member may never
/// answer.
struct QuestionGuard<'a>(&'a Driver, Ticket);

impl Drop for QuestionGuard<'_> {
    fn drop(&mut self) {
        self.0.lock().waiters.remove(&self.1);
    }
}

impl Driver {
    pub(super) fn new(membership: Membership, key: SecretKey, credentials: Credentials) -> Self {
        let (caller, protocol) = (credentials.caller, Client::new(membership.clone(), credentials));
        Self {
            key,
            caller,
            origin: Instant::now(),
            inner: Mutex::new(Inner { protocol, last_ticket: 0, waiters: BTreeMap::new(), links: BTreeMap::new() }),
            has_input: Notify::new(),
            quota: Arc::new(Semaphore::new(IN_FLIGHT_BYTES_MAX)),
            queue: RwLock::new(()),
            served: watch::Sender::new((membership, Voters::NONE)),
        }
    }

    /// Watches the current membership, and which of its members serve.
    pub(super) fn served(&self) -> watch::Receiver<(Membership, Voters)> {
        self.served.subscribe()
    }

    pub(super) async fn perform(&self, work: Work) -> Result<Bytes, Error> {
        let bytes = match &work {
            Work::Invoke(Operation::Change(_)) => 0,
            Work::Invoke(Operation::Execute(bytes) | Operation::Query(bytes))
            | Work::Query(bytes)
            | Work::Ask(_, bytes) => bytes.len(),
        };
        if bytes > OPERATION_BYTES_MAX {
            return Err(Failure::OperationTooLarge.into());
        }
        // Reserve the byte quota outside tokio's cooperative budget. A forced yield here could let a later operation
        // overtake this one.
        let (permit, turn) = tokio::task::unconstrained(self.reserve((bytes + OVERHEAD_BYTES) as u32)).await?;
        let (result, receiver) = oneshot::channel();
        let _asking = self.begin(work, Waiter { result, asked: None, _permit: permit })?;
        drop(turn);
        receiver.await.map_err(|_| Error::Unreachable("the link to the member was lost".to_owned()))?
    }

    async fn reserve(&self, bytes: u32) -> Result<(OwnedSemaphorePermit, Option<RwLockWriteGuard<'_, ()>>), Error> {
        if self.queue.try_read().is_ok()
            && let Ok(permit) = Arc::clone(&self.quota).try_acquire_many_owned(bytes)
        {
            return Ok((permit, None));
        }
        let turn = self.queue.write().await;
        Ok((Arc::clone(&self.quota).acquire_many_owned(bytes).await.map_err(Error::node)?, Some(turn)))
    }

    fn begin(&self, work: Work, mut waiter: Waiter) -> Result<Option<QuestionGuard<'_>>, Error> {
        let mut inner = self.lock();
        inner.last_ticket += 1;
        let (ticket, is_question) = (inner.last_ticket, matches!(work, Work::Ask(..)));
        match work {
            Work::Invoke(operation) => inner.protocol.invoke(ticket, operation),
            Work::Query(operation) => inner.protocol.query(self.now(), ticket, operation),
            Work::Ask(id, question) => waiter.asked = Some(inner.ask(id, &ToMember::Ask { id: ticket, question })?),
        }
        inner.waiters.insert(ticket, waiter);
        drop(inner);
        if is_question {
            return Ok(Some(QuestionGuard(self, ticket)));
        }
        self.has_input.notify_one();
        Ok(None)
    }

    /// Describes which members do not serve, and why.
    pub(super) fn describe_members(&self) -> String {
        let inner = self.lock();
        let membership = inner.protocol.membership();
        let absent = membership.places().filter(|(replica, _)| !inner.protocol.serving().contains(*replica)).map(
            |(replica, it)| {
                let why = match inner.links.get(&replica) {
                    Some(Ok(_)) => "it runs, but has not begun to order under this membership",
                    Some(Err(why)) => why,
                    None => "it does not answer",
                };
                format!("member {} at {}: {why}", it.id, it.address)
            },
        );
        let absent = absent.collect::<Vec<_>>().join("; ");
        if absent.is_empty() { "all members are connected".to_owned() } else { absent }
    }

    pub(super) async fn run(self: Arc<Self>) {
        let mut _links = self.dial_all(&self.served().borrow().0);
        let sleep = tokio::time::sleep(Duration::ZERO);
        tokio::pin!(sleep);
        loop {
            let (moved, deadline) = self.poll();
            if let Some(membership) = moved {
                _links = self.dial_all(&membership);
            }
            // Reset the timer only if it has fired or would fire too late. A timer that is too early costs one more
            // poll, and resetting it for each request would cost more.
            if sleep.is_elapsed() || deadline < sleep.deadline() {
                sleep.as_mut().reset(deadline);
            }
            tokio::select! {
                // Yield, so that the tasks that just got their results can add their next operations to the same
                // request.
                () = self.has_input.notified() => tokio::task::yield_now().await,
                () = &mut sleep => {}
            }
        }
    }

    /// Polls the protocol and performs its outputs. Returns a new membership, if there is one, and when the next poll
    /// is due.
    fn poll(&self) -> (Option<Membership>, Instant) {
        let (mut inner, mut moved) = (self.lock(), None);
        for output in inner.protocol.poll(self.now()) {
            match output {
                Output::Send(members, message) => {
                    let frame = frame(&message.encode());
                    members.iter().for_each(|member| _ = inner.send(member, frame.clone()));
                }
                Output::Done(ticket, result) => inner.finish(ticket, result.map_err(Error::from)),
                Output::Moved(membership) => {
                    inner.links.clear();
                    inner.waiters.retain(|_, waiter| waiter.asked.is_none());
                    moved = Some(membership);
                }
            }
        }
        let now = (inner.protocol.membership().clone(), inner.protocol.serving());
        self.served.send_if_modified(|before| {
            let has_changed = (before.0.number(), before.1) != (now.0.number(), now.1);
            *before = now;
            has_changed
        });
        (moved, self.origin + Duration::from_nanos(inner.protocol.deadline().0))
    }

    fn dial_all(self: &Arc<Self>, membership: &Membership) -> JoinSet<()> {
        let keep =
            |(replica, member): (_, &Member)| Arc::clone(self).keep_link(membership.number(), replica, member.clone());
        membership.places().map(keep).collect()
    }

    async fn keep_link(self: Arc<Self>, membership: u64, replica: ReplicaId, member: Member) {
        let mut pause = REDIAL_MIN;
        loop {
            let began = Instant::now();
            // Catch a panic in the connection's code and dial again, so that the client does not lose this member for
            // good.
            let link = AssertUnwindSafe(Box::pin(self.run_link(membership, replica, &member))).catch_unwind();
            let Err(why) = link.await.unwrap_or_else(|_| Err(anyhow::anyhow!("the link to it has panicked")));
            self.input(membership, |inner| {
                inner.protocol.on_disconnected(replica);
                inner.links.insert(replica, Err(format!("{why:#}")));
                inner.waiters.retain(|_, waiter| waiter.asked != Some(replica));
            });
            pause = if began.elapsed() > REDIAL_MAX { REDIAL_MIN } else { (pause * 2).min(REDIAL_MAX) };
            tokio::time::sleep(pause).await;
        }
    }

    async fn run_link(
        &self,
        membership: u64,
        replica: ReplicaId,
        member: &Member,
    ) -> anyhow::Result<std::convert::Infallible> {
        let Link { mut incoming, writer } = Link::dial(member, &self.key, self.caller).await?;
        let outbox = Arc::new(Outbox::new(IN_FLIGHT_BYTES_MAX, usize::MAX));
        self.input(membership, |inner| {
            inner.links.insert(replica, Ok(Arc::clone(&outbox)));
            inner.protocol.on_connected(replica);
        });
        let reading = async {
            loop {
                let message = incoming.next().await?;
                self.input(membership, |inner| inner.on_message(self.now(), replica, message));
            }
        };
        tokio::select! {
            failed = reading => failed,
            written = drain(&outbox, writer) => Err(written.err().unwrap_or(std::io::ErrorKind::BrokenPipe.into()).into()),
        }
    }

    /// Passes a link's input to the protocol, unless the link is of an earlier membership. Such links end a moment
    /// after the change, and number the members differently.
    fn input(&self, membership: u64, give: impl FnOnce(&mut Inner)) {
        let mut inner = self.lock();
        if inner.protocol.membership().number() == membership {
            give(&mut inner);
        }
        drop(inner);
        self.has_input.notify_one();
    }

    fn now(&self) -> Time {
        Time(0).after(self.origin.elapsed())
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inner {
    /// Queues a frame for a member, and returns whether that succeeded. The protocol resends what is lost.
    fn send(&self, member: ReplicaId, frame: Bytes) -> bool {
        matches!(self.links.get(&member), Some(Ok(outbox)) if outbox.push(frame).is_ok())
    }

    fn ask(&self, id: u32, question: &ToMember) -> Result<ReplicaId, Error> {
        match self.protocol.membership().places().find(|(_, member)| member.id == id) {
            None => Err(Error::Unreachable(format!("the service has no member {id}"))),
            Some((replica, _))
                if self.protocol.serving().contains(replica) && self.send(replica, frame(&question.encode())) =>
            {
                Ok(replica)
            }
            Some(_) => Err(Error::Unreachable(format!("member {id} does not serve"))),
        }
    }

    fn on_message(&mut self, now: Time, member: ReplicaId, message: ToClient) {
        match message {
            ToClient::Answer { id, result } if self.waiters.get(&id).is_some_and(|it| it.asked == Some(member)) => {
                self.finish(
                    id,
                    result.ok_or_else(|| Error::Unreachable("the member declines the question".to_owned())),
                );
            }
            message => self.protocol.on_message(now, member, message),
        }
    }

    fn finish(&mut self, ticket: Ticket, result: Result<Bytes, Error>) {
        if let Some(waiter) = self.waiters.remove(&ticket) {
            drop(waiter.result.send(result));
        }
    }
}

const IN_FLIGHT_BYTES_MAX: usize = 64 << 20;

/// The memory that an operation takes besides its bytes.
const OVERHEAD_BYTES: usize = 512;

const REDIAL_MIN: Duration = Duration::from_millis(20);
const REDIAL_MAX: Duration = Duration::from_secs(1);
