//! Accounts this process's processor time to the stages of a request's path.
//!
//! Accounting is exclusive: a thread is in one stage at a time, entering another charges the time so far to the
//! previous one, and leaving returns to it. So the figures add up, and the unclaimed rest is reported as [`OTHER`]: the
//! runtime, waking and switching threads, handshakes, operations, catching up. Waiting costs nothing, because the clock
//! is the thread's own processor time.
//!
//! A switch reads that clock once, a system call of 0.2 to 1 us. Timing every visit would cost a twelfth of a
//! frontend's work. So one visit in [`VISITS_PER_TIMED_ONE`] is sampled at random and counts for all of them: the
//! figures are nearly exact over a second under load, but not over a few visits. Stages are entered per request, frame,
//! decision, result or poll of a task, and per item of a request only where it may cost a signature. The process has
//! one table for all its groups. [`time_every_visit`] turns sampling off, and [`switch_off`] all accounting.
//!
//! A sampling profiler would need privileges and symbols, which operators lack.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::marker::PhantomData;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use futures::stream::{self, Stream, StreamExt as _};
use nix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

/// A part of a request's path through a frontend and a node. The application's stages are described by the example of
/// an ordering service for Fabric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Connections of clients: TLS, HTTP/2, their sockets.
    ClientSocket,
    /// A frontend decodes a client's message, applies the filters other than the signature, and answers it.
    Admission,
    /// A client's signature and permission are verified, at a frontend or at a node that verifies for itself.
    VerifyClient,
    /// A frontend batches clients' messages into requests and follows the answers of the nodes.
    Relay,
    /// A frontend builds and seals a request.
    Seal,
    /// Sessions between frontends and nodes, either side: TLS, frames, their sockets.
    SessionSocket,
    /// Requests and messages go from the sockets to the threads that check them, and on to the replica.
    Intake,
    /// Requests and messages become values, with their digests.
    Decode,
    /// The seals of requests.
    VerifySeal,
    /// The signatures of replicas on votes, STOPDATA messages and checkpoint votes.
    VerifyVote,
    /// The replica: Mod-SMaRt itself.
    Order,
    /// The disk thread: records are encoded, written and synced.
    Journal,
    /// The actions of the replica are performed: messages encoded and handed to the links, answers given.
    Perform,
    /// This replica signs its votes, STOPDATA messages and checkpoint votes.
    SignVote,
    /// Links between nodes: TLS, frames, their sockets.
    MeshSocket,
    /// Decisions are executed: for example, blocks are cut and chained, and some of them hashed.
    Cut,
    /// Results, such as blocks, are hashed, encoded and signed.
    SignBlock,
    /// The application's store, such as a ledger, is written, synced and read.
    Ledger,
    /// A node prepares results for its frontends.
    Push,
    /// A frontend collects the nodes' results into certified ones.
    Collect,
    /// The signatures of other nodes on results.
    VerifyBlock,
    /// Results are streamed to clients, whose access is checked.
    Deliver,
}

impl Stage {
    /// All stages, in the order of a request's path.
    pub const ALL: [Self; 22] = [
        Self::ClientSocket,
        Self::Admission,
        Self::VerifyClient,
        Self::Relay,
        Self::Seal,
        Self::SessionSocket,
        Self::Intake,
        Self::Decode,
        Self::VerifySeal,
        Self::VerifyVote,
        Self::Order,
        Self::Journal,
        Self::Perform,
        Self::SignVote,
        Self::MeshSocket,
        Self::Cut,
        Self::SignBlock,
        Self::Ledger,
        Self::Push,
        Self::Collect,
        Self::VerifyBlock,
        Self::Deliver,
    ];

    /// Its name in reports and labels.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::ClientSocket => "client_socket",
            Self::Admission => "admission",
            Self::VerifyClient => "verify_client",
            Self::Relay => "relay",
            Self::Seal => "seal",
            Self::SessionSocket => "session_socket",
            Self::Intake => "intake",
            Self::Decode => "decode",
            Self::VerifySeal => "verify_seal",
            Self::VerifyVote => "verify_vote",
            Self::Order => "order",
            Self::Journal => "journal",
            Self::Perform => "perform",
            Self::SignVote => "sign_vote",
            Self::MeshSocket => "mesh_socket",
            Self::Cut => "cut",
            Self::SignBlock => "sign_block",
            Self::Ledger => "ledger",
            Self::Push => "push",
            Self::Collect => "collect",
            Self::VerifyBlock => "verify_block",
            Self::Deliver => "deliver",
        }
    }

    /// Does this work in the stage.
    pub fn within<T>(self, work: impl FnOnce() -> T) -> T {
        let _entered = self.enter();
        work()
    }

    /// Runs a task whose every poll is in the stage. What the task enters meanwhile is charged there and not here.
    pub async fn follow<F: Future>(self, task: F) -> F::Output {
        let mut task = pin!(task);
        poll_fn(|context| self.within(|| task.as_mut().poll(context))).await
    }

    /// Passes on a stream whose every poll is in the stage.
    pub fn follow_stream<S: Stream>(self, items: S) -> impl Stream<Item = S::Item> + use<S> {
        let mut items = Box::pin(items);
        stream::poll_fn(move |context| self.within(|| items.poll_next_unpin(context)))
    }

    /// Enters the stage until the guard is dropped. Guards are to be dropped in the reverse order of their making.
    pub fn enter(self) -> Entered {
        if IS_OFF.load(Ordering::Relaxed) {
            return Entered { comes_from: None, _of_this_thread: PhantomData };
        }
        TABLE[self as usize].entries.fetch_add(1, Ordering::Relaxed);
        let around = POSITION.get();
        // What is visited from within a stage is timed if that is.
        let weight = if around.stage.is_some() { around.weight } else { draw_weight() };
        Entered { comes_from: Some(switch(Some(self), weight)), _of_this_thread: PhantomData }
    }
}

/// From now on every visit is timed, in the whole process.
pub fn time_every_visit() {
    TIMED_ONE_IN.store(1, Ordering::Relaxed);
}

/// From now on nothing is claimed by any stage entered. Cannot be undone, so that a report tells of one beginning.
pub fn switch_off() {
    IS_OFF.store(true, Ordering::Relaxed);
}

/// This thread is in a stage.
#[derive(Debug)]
#[must_use = "the stage is left when this is dropped"]
pub struct Entered {
    /// Where to go back to, a stage or none. Absent if there is no way back, because nothing is counted.
    comes_from: Option<Option<Stage>>,
    _of_this_thread: PhantomData<*const ()>,
}

impl Drop for Entered {
    fn drop(&mut self) {
        if let Some(before) = self.comes_from {
            switch(before, POSITION.get().weight);
        }
    }
}

/// Name of what no stage claims.
pub const OTHER: &str = "other";

/// The name of the section of a status report that holds a [`StageReport`].
pub const SECTION: &str = "stages";

/// What a process has used since it started, at one moment. Take two and the difference of them:
/// [`StageReport::since`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageReport {
    /// Processor time of the whole process, user and system, in nanoseconds.
    pub process_ns: u64,
    /// The stages, in the order of a request's path.
    pub stages: Vec<StageFigures>,
}

/// What one stage has used.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageFigures {
    /// Its name.
    pub stage: String,
    /// Processor time in it, user and system, in nanoseconds, estimated from the visits that were timed. One that is
    /// in progress does not count yet.
    pub processor_ns: u64,
    /// How often it was entered.
    pub entries: u64,
}

impl StageReport {
    /// This process, now.
    #[must_use]
    pub fn now() -> Self {
        let stages = Stage::ALL.map(|stage| {
            let counted = &TABLE[stage as usize];
            let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
            let (processor_ns, entries) = (read(&counted.processor_ns), read(&counted.entries));
            StageFigures { stage: stage.name().to_owned(), processor_ns, entries }
        });
        // The whole is read after its parts: it is smaller than they are together only by an estimate.
        Self { stages: stages.into(), process_ns: used_ns(ClockId::CLOCK_PROCESS_CPUTIME_ID) }
    }

    /// What the process that made this status report has used, if it says so.
    #[must_use]
    pub fn of(report: &impl AsRef<BTreeMap<String, serde_json::Value>>) -> Option<Self> {
        Self::deserialize(report.as_ref().get(SECTION)?).ok()
    }

    /// What was used between an earlier report of the same process and this one.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        let difference = |now: &StageFigures| {
            let then = earlier.stages.iter().find(|then| then.stage == now.stage).cloned().unwrap_or_default();
            StageFigures {
                stage: now.stage.clone(),
                processor_ns: now.processor_ns.saturating_sub(then.processor_ns),
                entries: now.entries.saturating_sub(then.entries),
            }
        };
        Self {
            process_ns: self.process_ns.saturating_sub(earlier.process_ns),
            stages: self.stages.iter().map(difference).collect(),
        }
    }

    /// Nanoseconds that no stage claims.
    #[must_use]
    pub fn other_ns(&self) -> u64 {
        self.process_ns.saturating_sub(self.stages.iter().map(|stage| stage.processor_ns).sum())
    }

    /// Microseconds of processor time per item, for this many items: by stage in order, then [`OTHER`]. They add up to
    /// what the process used per item.
    #[must_use]
    pub fn us_per(&self, envelopes: u64) -> Vec<(String, f64)> {
        let us = |ns: u64| ns as f64 / 1e3 / envelopes.max(1) as f64;
        let stages = self.stages.iter().map(|stage| (stage.stage.clone(), us(stage.processor_ns)));
        stages.chain([(OTHER.to_owned(), us(self.other_ns()))]).collect()
    }
}

/// What is counted of one stage. Each has a cache line of its own, for they are counted from many threads.
#[repr(align(64))]
struct Counted {
    processor_ns: AtomicU64,
    entries: AtomicU64,
}

static TABLE: [Counted; Stage::ALL.len()] =
    [const { Counted { processor_ns: AtomicU64::new(0), entries: AtomicU64::new(0) } }; Stage::ALL.len()];

static IS_OFF: AtomicBool = AtomicBool::new(false);

static TIMED_ONE_IN: AtomicU32 = AtomicU32::new(VISITS_PER_TIMED_ONE);

/// Of so many visits to a stage from outside any, one is timed.
pub const VISITS_PER_TIMED_ONE: u32 = 16;

/// Where a thread is, since which reading of its clock, and for how many visits this one counts: none if it is not
/// timed.
#[derive(Clone, Copy)]
struct Position {
    stage: Option<Stage>,
    since_ns: u64,
    weight: u32,
}

thread_local! {
    static POSITION: Cell<Position> = const { Cell::new(Position { stage: None, since_ns: 0, weight: 0 }) };
}

/// Random, because visits come in patterns.
fn draw_weight() -> u32 {
    let one_in = TIMED_ONE_IN.load(Ordering::Relaxed);
    if one_in == 1 || fastrand::u32(..one_in) == 0 { one_in } else { 0 }
}

/// Goes to another stage, or to none, and says where the thread was.
fn switch(stage: Option<Stage>, weight: u32) -> Option<Stage> {
    let now = if weight > 0 { used_ns(ClockId::CLOCK_THREAD_CPUTIME_ID) } else { 0 };
    let before = POSITION.replace(Position { stage, since_ns: now, weight });
    if let Some(left) = before.stage {
        let used = now.saturating_sub(before.since_ns) * u64::from(weight);
        TABLE[left as usize].processor_ns.fetch_add(used, Ordering::Relaxed);
    }
    before.stage
}

/// Nanoseconds by this clock. Every Linux has those that are asked for here; without one everything would cost nothing.
fn used_ns(clock: ClockId) -> u64 {
    let Ok(time) = clock_gettime(clock) else { return 0 };
    (time.tv_sec() as u64).saturating_mul(1_000_000_000).saturating_add(time.tv_nsec() as u64)
}
