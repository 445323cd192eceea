//! One Broadcast stream: envelopes in, one answer for each, in order (fabric-channel/CONTRACT.md#broadcast).
//!
//! ```text
//! read -> wait for capacity -> validated by a pool, in batches -> submitted in their order -> answered in their order
//! ```
//!
//! The stream is not read while too many envelopes await their answer, the pool has no capacity, or the client does not
//! read its answers. An envelope that waits for capacity is validated as soon as it gets it, even if the client reads
//! no answers, so no client can hold quota that others need.
//!
//! Each envelope has one deadline, from its arrival, for all of these steps. For a configuration update it is later,
//! because its answer waits for its block.
//!
//! The first answer other than SUCCESS ends the stream. Nothing after a refused envelope is submitted, but envelopes
//! that were submitted before an earlier one's failure became known may still be ordered. So the fate of an unanswered
//! envelope is unknown, as after a broken connection.

mod in_order;
mod validator;

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use fabric_proto::common::Status;
use fabric_proto::orderer::BroadcastResponse;
use frontend_client::dispatch::EnvelopeDigest;
use frontend_client::limits::submit_timeout;
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{Stream, StreamExt};
use prost::Message;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use self::in_order::InOrder;
use self::validator::{Job, Validation, Validator, Verdict, refused};
use crate::admission::authentication::{Authentication, Clock, Timing};
use crate::admission::batch_queue::BatchQueue;
use crate::admission::order::{Submission, Submit, SubmitError};
use crate::admission::pool::ValidationPool;
use crate::admission::refusal::{check_ready, reject_submitted, reject_without_signer};
use crate::admission::update_tracker::UpdateTracker;
use crate::admission::{Admissible, Admitted, Refusal, Signer, ValidationResult, copies};
use crate::api::counted_request::TrafficTarget;
use crate::api::received::{Authorisation, InFlightShare, Received};
use crate::api::refusals::RefusalLog;
use crate::audit::{Answer, AuditLog, Call, Caller, Entry};
use crate::channels::Channels;
use crate::channels::traffic::{BroadcastTimes, Counters};
use crate::limits::{BROADCAST_OUTSTANDING_MAX, UPDATE_DECISION_WAIT, VALIDATION_LONG_BYTES_MIN};
use crate::links::trial;
use crate::traces::{CallTracer, OpenTrace};

/// Serves Broadcast streams: validates their envelopes, submits them for ordering, and answers. Clones share the
/// validation threads and the queues.
#[derive(Clone)]
pub struct BroadcastHandler {
    channels: Channels,
    audit: Option<AuditLog>,
    submit: Arc<dyn Submit>,
    counters: Arc<Counters>,
    /// The identity that signs the results of config updates, and the pool in which it signs.
    signer: Option<(Signer, ValidationPool)>,
    ordinary: ValidationQueue,
    long: ValidationQueue,
    updates: UpdateTracker,
    timing: Timing,
    refusals: Arc<RefusalLog>,
    /// The client's address, for log lines. Each connection has its own clone of the handler.
    client: Arc<str>,
}

/// A pool of validation threads, with the queue through which one handler feeds it. All envelopes in a queue are
/// validated with the same signer and clock.
#[derive(Clone)]
struct ValidationQueue {
    pool: ValidationPool,
    validating: BatchQueue<Job, Validation>,
}

impl From<ValidationPool> for ValidationQueue {
    fn from(pool: ValidationPool) -> Self {
        Self { validating: BatchQueue::new(pool.clone()), pool }
    }
}

impl BroadcastHandler {
    /// A handler for these channels' envelopes, which it passes to `submit`. Starts the validation threads.
    #[must_use]
    pub fn new(channels: Channels, submit: Arc<dyn Submit>, counters: Arc<Counters>) -> Self {
        let updates = UpdateTracker::new(submit.clone());
        let (ordinary, long) = (ValidationPool::start().into(), ValidationPool::start_for_long().into());
        let audit = channels.recorders().audit.clone();
        let (timing, refusals, client) = (Timing::default(), Arc::default(), "this process".into());
        Self { channels, audit, submit, counters, signer: None, ordinary, long, updates, timing, refusals, client }
    }

    pub(crate) fn for_client(&self, address: &str) -> Self {
        Self { client: address.into(), ..self.clone() }
    }

    /// Accepts configuration updates too, and signs their results with this identity.
    #[must_use]
    pub fn signing_with(mut self, signer: Signer) -> Self {
        self.signer = Some((signer, ValidationPool::start_for_updates()));
        self.with_own_queue()
    }

    /// Sets whether creators with expired certificates are refused (Fabric's `General.Authentication`).
    #[must_use]
    pub fn authenticating(mut self, authentication: Authentication) -> Self {
        self.timing.authentication = authentication;
        self.with_own_queue()
    }

    /// Reads the time from this clock.
    #[must_use]
    pub fn with_clock(mut self, clock: Clock) -> Self {
        self.timing.clock = clock;
        self.with_own_queue()
    }

    /// Gives the handler validation queues of its own. This is needed after a change of its signer, clock or expiry
    /// checks, because a whole batch of envelopes is validated with one handler's settings.
    fn with_own_queue(mut self) -> Self {
        (self.ordinary, self.long) = (self.ordinary.pool.into(), self.long.pool.into());
        self
    }

    /// The validation pool for envelopes of ordinary length, which Deliver uses too.
    pub(crate) const fn pool(&self) -> &ValidationPool {
        &self.ordinary.pool
    }

    /// Answers the envelopes of one stream. Items are encoded `BroadcastResponse`s. An error in `envelopes` is passed
    /// on after the last answer.
    pub fn answer<R, E>(&self, envelopes: R) -> Answers<R, E>
    where
        R: Stream<Item = Result<Bytes, E>> + Unpin,
    {
        Arc::new(self.clone()).answer_received(envelopes, Authorisation::default())
    }

    /// Answers the envelopes of one stream of a client connection. `authorisation` records that an envelope of the
    /// connection was accepted, which protects the connection from eviction.
    pub(crate) fn answer_received<R, E>(self: Arc<Self>, envelopes: R, authorisation: Authorisation) -> Answers<R, E> {
        Answers {
            handler: self,
            authorisation,
            caller: None,
            tracer: None,
            envelopes: Some(envelopes),
            awaiting_capacity: None,
            validated: InOrder::Empty,
            waiting: InOrder::Empty,
            broken: VecDeque::new(),
        }
    }

    fn queue_for(&self, bytes: usize) -> &ValidationQueue {
        if bytes < VALIDATION_LONG_BYTES_MIN { &self.ordinary } else { &self.long }
    }

    /// Refuses an envelope that was too long to be read, with the error text of Fabric's size filter.
    fn refuse_length(&self, bytes: usize, bytes_max: usize, mut trace: Traced) -> BoxFuture<'static, Validated> {
        let info = format!("message payload is {bytes} bytes and exceeds maximum allowed {bytes_max} bytes");
        trace.as_deref_mut().and_then(OpenTrace::on_ready);
        self.refuse_unread(Refusal::new(Status::BadRequest, info), trace)
    }

    fn refuse_unread(&self, refusal: Refusal, trace: Traced) -> BoxFuture<'static, Validated> {
        self.refusals.note(&self.channels, refused(&self.client, &refusal, Bytes::new()));
        let target = TrafficTarget::Unknown(self.counters.clone());
        let telemetry = Telemetry { target, header_type: None, times: BroadcastTimes::default(), trace };
        Box::pin(std::future::ready(Validated { verdict: Err(refusal), telemetry, entry: None, digest: None }))
    }

    /// Validates an envelope as soon as the validation pool has capacity. At `deadline` the envelope is refused as
    /// overloaded, while its client can still try another orderer. The envelope holds its share of the memory quota for
    /// incoming messages while it waits.
    fn validate_when_capacity_frees(
        &self,
        bytes: Bytes,
        in_flight: InFlightShare,
        deadline: Instant,
        trace: Traced,
    ) -> AwaitingCapacity {
        let handler = self.clone();
        AbortOnDropHandle::new(tokio::spawn(async move {
            let permit = timeout_at(deadline, handler.queue_for(bytes.len()).pool.acquire(bytes.len())).await;
            drop(in_flight);
            Some(match permit {
                Ok(permit) => handler.validate(permit?, bytes, deadline, trace),
                Err(_) => handler.refuse_unread(SubmitError::Overloaded.into(), trace),
            })
        }))
    }

    /// Starts the validation of an envelope, which proceeds even if the future is not polled. `permit` is the
    /// envelope's share of the validation pool's byte quota.
    fn validate(
        &self,
        permit: OwnedSemaphorePermit,
        bytes: Bytes,
        deadline: Instant,
        mut trace: Traced,
    ) -> BoxFuture<'static, Validated> {
        let (began, subject) = (Instant::now(), trace.as_deref_mut().and_then(OpenTrace::on_ready));
        // Look a short envelope up in the cache of validated envelopes right here. Admitting a cached one costs less
        // than handing it to a validation thread.
        let is_short = subject.is_none() && bytes.len() <= COPY_IN_TASK_BYTES_MAX;
        let copy = is_short.then(|| copies::admit(&self.channels, &bytes, &self.timing)).flatten();
        // Use the cached result only if it admits the envelope. Leave refusals to the validation threads, because
        // logging one may need a signature verification.
        let validating = match copy.filter(|(validation, _)| validation.verdict.is_ok()) {
            Some((validation, digest)) => {
                std::future::ready(Some(Validation::Done(Verdict::cached(validation, digest)))).boxed()
            }
            None => self.validate_in_pool(permit, Job { bytes, subject, client: Arc::clone(&self.client) }),
        };
        let counters = self.counters.clone();
        Box::pin(async move {
            let finishing = async {
                match validating.await? {
                    Validation::Done(result) => Some(result),
                    Validation::Deferred(result) => result.await,
                }
            };
            let refused =
                |refusal| Verdict::from(ValidationResult { channel: None, header_type: None, verdict: Err(refusal) });
            let Verdict { validation, entry, digest } = match timeout_at(deadline, finishing).await {
                Ok(Some(result)) => result,
                Ok(None) => refused(Refusal::new(Status::InternalServerError, "the message could not be judged")),
                Err(_) => refused(SubmitError::Overloaded.into()),
            };
            let ValidationResult { channel, header_type, verdict } = validation;
            let target = channel.map_or(TrafficTarget::Unknown(counters), TrafficTarget::Channel);
            let times = BroadcastTimes { validate: began.elapsed(), enqueue: None };
            if let (Some(trace), Ok(Admitted { channel, what })) = (&mut trace, &verdict) {
                match what {
                    Admissible::Ordinary(order) => trace.on_admitted(channel.id(), order.envelope()),
                    Admissible::Update(wrapped) => trace.on_admitted(channel.id(), wrapped.update.signature()),
                    Admissible::UpdateInForce => {}
                }
            }
            let verdict = verdict.map(|admitted| (admitted, deadline));
            Validated { verdict, telemetry: Telemetry { target, header_type, times, trace }, entry, digest }
        })
    }

    fn validate_in_pool(&self, permit: OwnedSemaphorePermit, job: Job) -> BoxFuture<'static, Option<Validation>> {
        let validator = Validator {
            channels: self.channels.clone(),
            is_audited: self.audit.is_some(),
            timing: self.timing.clone(),
            signer: self.signer.clone(),
            refusals: Arc::clone(&self.refusals),
        };
        self.queue_for(job.bytes.len()).validating.run(permit, job, move |batch| validator.validate(batch))
    }

    fn submit(
        &self,
        connection: u64,
        digest: Option<EnvelopeDigest>,
        admitted: Admitted,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<(), Refusal>> {
        let order = match (admitted.what, &self.signer) {
            (Admissible::Update(update), Some((signer, _))) => {
                // An update that changes the consenters gets extra time, because the new consenters are tested first.
                // If they fail the test, the refusal names the remedy, so the client must get that refusal instead of a
                // timeout.
                let trial = if update.config_to_probe.is_some() { trial::TIME_MAX } else { Duration::ZERO };
                let deadline = deadline + trial + UPDATE_DECISION_WAIT;
                return self.updates.submit(admitted.channel, *update, signer.clone(), self.timing.clone(), deadline);
            }
            (Admissible::Update(_), None) => return Box::pin(std::future::ready(Err(reject_without_signer()))),
            (Admissible::UpdateInForce, _) => return Box::pin(std::future::ready(Ok(()))),
            (Admissible::Ordinary(order), _) => order,
        };
        let channel = admitted.channel;
        let submission = Submission { channel: channel.id(), order, deadline, connection: Some(connection), digest };
        let submitted = self.submit.submit(submission);
        Box::pin(async move { submitted.await.map_err(|error| reject_submitted(&channel, error)) })
    }
}

/// The labels and times for an envelope's metrics, and its trace.
struct Telemetry {
    target: TrafficTarget,
    header_type: Option<i32>,
    times: BroadcastTimes,
    trace: Traced,
}

type Traced = Option<Box<OpenTrace>>;

struct Validated {
    /// The admitted envelope with the deadline of its answer, or the refusal.
    verdict: Result<(Admitted, Instant), Refusal>,
    telemetry: Telemetry,
    /// The entry for the audit log, if the envelope is a config update.
    entry: Option<Box<Entry>>,
    digest: Option<EnvelopeDigest>,
}

/// The result with which an envelope's client is answered, and what the metrics and the audit log need to record it.
struct Outcome {
    result: Result<(), Refusal>,
    telemetry: Telemetry,
    call: Option<Box<Call>>,
    /// Whether the envelope is a valid update that was not in force yet. The audit log needs this, because anybody can
    /// replay an update that is in force.
    is_new_update: bool,
}

/// A task that waits until the validation pool has capacity for an envelope, and then returns the future of its
/// validation.
type AwaitingCapacity = AbortOnDropHandle<Option<BoxFuture<'static, Validated>>>;

/// The answers of one Broadcast stream.
pub struct Answers<R, E> {
    handler: Arc<BroadcastHandler>,
    authorisation: Authorisation,
    /// The caller that the audit log names for the stream's config updates. Without a caller the stream writes no audit
    /// entries.
    caller: Option<Arc<Caller>>,
    tracer: Option<CallTracer>,
    /// The client's envelopes. `None` once nothing more is read.
    envelopes: Option<R>,
    /// The task that waits until the validation pool has capacity for the last envelope read. The client's stream is
    /// not read meanwhile.
    awaiting_capacity: Option<AwaitingCapacity>,
    /// The envelopes in validation, in order of arrival.
    validated: InOrder<Validated>,
    /// The pending results of the submitted envelopes, in order of arrival. The last may be a refusal, which ends the
    /// stream.
    waiting: InOrder<Outcome>,
    /// The error with which the client's stream broke. It is passed on after the last answer.
    broken: VecDeque<E>,
}

impl<R, E> Answers<R, E> {
    pub(crate) fn called_by(self, caller: Option<Arc<Caller>>) -> Self {
        Self { caller, ..self }
    }

    pub(crate) fn traced_by(self, tracer: Option<CallTracer>) -> Self {
        Self { tracer, ..self }
    }

    fn begin_call(&self, mut entry: Entry, is_valid: bool) -> Option<Box<Call>> {
        entry.caller = Some(self.caller.clone()?);
        Some(Box::new(self.handler.audit.as_ref()?.begin_update(is_valid, entry)))
    }
}

impl<R, M, E> Answers<R, E>
where
    R: Stream<Item = Result<M, E>> + Unpin,
    M: Into<Received>,
{
    /// Reads the envelopes that have arrived and starts their validation, until the validation pool is full or too many
    /// envelopes are unanswered.
    fn read(&mut self, cx: &mut Context<'_>) {
        while self.poll_capacity(cx).is_ready() && self.validated.len() + self.waiting.len() < BROADCAST_OUTSTANDING_MAX
        {
            let Some(received) = self.poll_envelope(cx) else { return };
            let trace = self.tracer.as_ref().and_then(CallTracer::begin);
            let (bytes, in_flight) = match received {
                Received::Whole(bytes, in_flight) => (bytes, in_flight),
                Received::TooLong { bytes, bytes_max } => {
                    self.validated.push_back(self.handler.refuse_length(bytes, bytes_max, trace));
                    continue;
                }
            };
            let deadline = Instant::now() + submit_timeout(bytes.len());
            match self.handler.queue_for(bytes.len()).pool.try_acquire(bytes.len()) {
                Some(permit) => self.validated.push_back(self.handler.validate(permit, bytes, deadline, trace)),
                None => {
                    self.awaiting_capacity =
                        Some(self.handler.validate_when_capacity_frees(bytes, in_flight, deadline, trace))
                }
            }
        }
    }

    /// Ready when no envelope of this stream waits for capacity in the validation pool.
    fn poll_capacity(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(awaiting_capacity) = &mut self.awaiting_capacity {
            match std::task::ready!(awaiting_capacity.poll_unpin(cx)) {
                Ok(Some(validating)) => self.validated.push_back(validating),
                // The task that waits for validation capacity fails only when the tokio runtime is shutting down.
                _ => self.stop_reading(),
            }
            self.awaiting_capacity = None;
        }
        Poll::Ready(())
    }

    fn poll_envelope(&mut self, cx: &mut Context<'_>) -> Option<Received> {
        match self.envelopes.as_mut()?.poll_next_unpin(cx) {
            Poll::Pending => None,
            Poll::Ready(Some(Ok(envelope))) => Some(envelope.into()),
            Poll::Ready(Some(Err(error))) => {
                self.broken.push_back(error);
                self.envelopes = None;
                None
            }
            Poll::Ready(None) => {
                self.envelopes = None;
                None
            }
        }
    }

    /// Submits validated envelopes in order of arrival, up to the first refusal.
    fn submit_validated(&mut self, cx: &mut Context<'_>) {
        while let Poll::Ready(Some(Validated { verdict, mut telemetry, entry, digest })) = self.validated.poll_next(cx)
        {
            let is_new_update = matches!(verdict, Ok((Admitted { what: Admissible::Update(_), .. }, _)));
            let call = entry.and_then(|entry| self.begin_call(*entry, is_new_update));
            // Check again that the channel is ready, because a client that reads no answers can delay its submission at
            // will. By then the channel may have been removed and its name reused for a new chain, whose nodes would
            // take the envelope as admitted.
            let is_still_ready = |Admitted { channel, what }: &Admitted| check_ready(channel, what.is_update());
            match verdict.and_then(|valid| is_still_ready(&valid.0).map(|()| valid)) {
                Ok((admitted, deadline)) => {
                    self.authorisation.on_accepted();
                    let (connection, began) = (self.authorisation.connection(), Instant::now());
                    let submitted = self.handler.submit(connection, digest, admitted, deadline);
                    self.waiting.push_back(Box::pin(async move {
                        let result = submitted.await;
                        telemetry.times.enqueue = Some(began.elapsed());
                        Outcome { result, telemetry, call, is_new_update }
                    }));
                }
                Err(refusal) => {
                    // The refusal will end the stream, so no later envelope may be ordered.
                    self.stop_reading();
                    let outcome = Outcome { result: Err(refusal), telemetry, call, is_new_update };
                    self.waiting.push_back(Box::pin(std::future::ready(outcome)));
                }
            }
        }
    }

    fn stop_reading(&mut self) {
        self.envelopes = None;
        self.awaiting_capacity = None;
        self.validated = InOrder::Empty;
    }

    /// Has an envelope been read that is not answered yet?
    pub(crate) fn owes_answer(&self) -> bool {
        self.awaiting_capacity.is_some() || !self.validated.is_empty() || !self.waiting.is_empty()
    }

    fn is_over(&self) -> bool {
        self.envelopes.is_none() && self.awaiting_capacity.is_none() && self.validated.is_empty()
    }

    fn on_answer(&mut self, Outcome { result, telemetry, call, is_new_update }: Outcome) -> Bytes {
        let (status, info) = match result {
            Ok(()) => (Status::Success, String::new()),
            Err(refusal) => {
                self.stop_reading();
                self.waiting = InOrder::Empty;
                self.broken.clear();
                (refusal.status, refusal.info)
            }
        };
        if let Some(mut call) = call {
            call.answered(Answer::new(status.as_str_name(), &info), is_new_update && status == Status::Success);
        }
        if let Some(mut trace) = telemetry.trace {
            trace.on_answered(status);
        }
        self.handler.counters.on_broadcast_answered(status);
        telemetry.target.on_broadcast_answered(telemetry.header_type, status, telemetry.times);
        if status == Status::Success {
            return Bytes::from_static(SUCCESS);
        }
        BroadcastResponse { status: status.into(), info }.encode_to_vec().into()
    }
}

impl<R, M, E> Stream for Answers<R, E>
where
    R: Stream<Item = Result<M, E>> + Unpin,
    M: Into<Received>,
    E: Unpin,
{
    type Item = Result<Bytes, E>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        this.read(cx);
        this.submit_validated(cx);
        match this.waiting.poll_next(cx) {
            Poll::Ready(Some(outcome)) => Poll::Ready(Some(Ok(this.on_answer(outcome)))),
            // No submitted envelope awaits its answer. The stream ends only if no more can come.
            Poll::Ready(None) if !this.is_over() => Poll::Pending,
            Poll::Ready(None) => Poll::Ready(this.broken.pop_front().map(Err)),
            Poll::Pending => Poll::Pending,
        }
    }
}

/// The longest envelope that the stream's own task looks up in the cache of validated envelopes. Longer ones go to the
/// validation threads.
const COPY_IN_TASK_BYTES_MAX: usize = 64 << 10;

/// The protobuf encoding of a `BroadcastResponse` with the status SUCCESS.
const SUCCESS: &[u8] = &[0x08, 0xc8, 0x01];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_answer_is_what_the_generated_code_writes() {
        let usual = BroadcastResponse { status: Status::Success.into(), info: String::new() };
        assert_eq!(SUCCESS, usual.encode_to_vec());
    }
}
