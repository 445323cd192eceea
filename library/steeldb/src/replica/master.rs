//! What a replica does without ordering: it runs a transaction's statements for a proxy (as that transaction's master),
//! or runs them again to check another replica's answers.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message;
use replicated_service::{Caller, Direct, PublicKey};
use tokio::time::{sleep, timeout};

use super::former;
use super::precedence::{GRACE, Precedence};
use super::register::{Owner, owner};
use super::run::{Dialect, Run};
use super::runs::{Applying, Progress, Rank, Runs, Turn};
use crate::limits::{LOCK_WAIT_MAX, PART_BYTES, PIECE_BYTES, STATEMENT_TIME_MAX};
use crate::messages::{self, Failure, Outcome, Question};
use crate::postgres::EXPORT;
use crate::protocol::{Answer, Fingerprint, Reply, Report, Request, RequestKind, Script, Status, Step, unmarked};
use crate::sql::Tokens;

/// How long a request waits for this replica to reach the commits that its proxy has heard of. The wait is bounded,
/// because that number may come from a Byzantine member.
const COMMITS_WAIT_MAX: Duration = Duration::from_secs(2);

/// How long an answer is held back while a commit is applied that may roll its transaction back. Also how long a new
/// transaction is held back while a change of the schema waits for its locks.
const HOLD_MAX: Duration = Duration::from_secs(1);

/// Runs the statements that proxies send to this replica alone, either to answer them or to check another replica's
/// answers. Pass it to `NodeConfig::direct`.
#[derive(Clone)]
pub struct Master(Arc<Shared>);

struct Shared {
    runs: Arc<Runs>,
    precedence: Precedence,
    /// Whether this replica's PostgreSQL has stopped answering.
    is_silent: Arc<AtomicBool>,
    /// When a change of the schema began to wait for its locks. Each commit takes those locks away again, so the change
    /// would starve if new transactions kept coming.
    schema_waits_since: Mutex<Option<Instant>>,
}

impl Direct for Master {
    fn answer(&self, client: PublicKey, caller: Caller, question: Bytes) -> BoxFuture<'static, Bytes> {
        let (shared, owner) = (Arc::clone(&self.0), owner(client, caller));
        Box::pin(async move {
            let Some(request) = unmarked(&question) else {
                return shared.answer_former(question, &owner).await.unwrap_or_default();
            };
            let reply = match Request::decode(request) {
                Ok(request) => shared.reply(request, &owner).await.unwrap_or_else(Reply::from),
                Err(_) => Status::Unfit.into(),
            };
            Reply { commits: shared.runs.progress.borrow().commits, ..reply }.encode_to_vec().into()
        })
    }

    fn on_disconnected(&self, client: PublicKey, caller: Caller) {
        self.0.runs.abandon(&owner(client, caller));
    }
}

impl Master {
    pub(super) fn new(socket: PathBuf, is_silent: Arc<AtomicBool>) -> Self {
        let (runs, schema_waits_since) = (Arc::new(Runs::new(socket)), Mutex::default());
        Self(Arc::new(Shared { precedence: Precedence::new(Arc::clone(&runs)), runs, is_silent, schema_waits_since }))
    }

    pub(super) fn runs(&self) -> &Arc<Runs> {
        &self.0.runs
    }
}

impl Shared {
    async fn reply(&self, request: Request, owner: &Owner) -> Result<Reply, Status> {
        let (kind, Request { transaction, commits, offset, script, .. }) = (request.kind(), request);
        // Wait until this replica has opened the transaction, since the client may have heard of it from faster
        // replicas. A replica that lags answers no pings either.
        if !self.wait_for_progress(STATEMENT_TIME_MAX, |progress| progress.begun >= transaction).await {
            return Err(Status::Unfit);
        }
        if !self.runs.progress.borrow().is_current {
            return Err(Status::Waiting);
        }
        let mut reply = Reply::from(Status::Done);
        match kind {
            RequestKind::Ping => self.await_postgresql().await?,
            RequestKind::Upload => self.runs.upload(transaction, owner, offset, &script)?,
            RequestKind::Download => reply.effects = part(&self.runs.effects(transaction, owner)?, offset),
            RequestKind::Release => self.runs.release(transaction, owner).await?,
            RequestKind::Cancel => {
                if let Some(process) = self.runs.busy_process(transaction, owner) {
                    self.precedence.cancel(process).await.map_err(|_| Status::Unable)?;
                }
            }
            _ => {
                let (script, _charge) = if offset == 0 {
                    (script, None)
                } else {
                    self.runs.upload(transaction, owner, offset, &script)?;
                    self.runs.uploaded(transaction, owner).map(|(script, charge)| (script.into(), Some(charge)))?
                };
                let script = Script::decode(script).map_err(|_| Status::Unfit)?;
                self.wait_for_progress(COMMITS_WAIT_MAX, |progress| progress.commits >= commits).await;
                self.wait_for_progress(STATEMENT_TIME_MAX, |progress| progress.applying != Some(Applying::Schema))
                    .await;
                reply = self.run(transaction, owner, kind, &script).await?;
            }
        }
        Ok(reply)
    }

    /// Delays the answer to a ping while this replica's PostgreSQL does not answer, so that a proxy moves to another
    /// replica after its timeout.
    async fn await_postgresql(&self) -> Result<(), Status> {
        let answering = async {
            while self.is_silent.load(Ordering::Relaxed) {
                sleep(Duration::from_millis(100)).await;
            }
        };
        timeout(STATEMENT_TIME_MAX, answering).await.map_err(|_| Status::Unfit)
    }

    async fn wait_for_progress(&self, time_limit: Duration, holds: impl Fn(&Progress) -> bool) -> bool {
        timeout(time_limit, self.runs.progress.subscribe().wait_for(holds)).await.is_ok()
    }

    async fn run(&self, transaction: u64, owner: &Owner, kind: RequestKind, script: &Script) -> Result<Reply, Status> {
        let is_live = matches!(kind, RequestKind::Answer | RequestKind::More);
        let takes_tables = kind == RequestKind::Answer && script.steps.iter().any(takes_tables);
        if takes_tables {
            *lock(&self.schema_waits_since) = Some(Instant::now());
        } else if kind == RequestKind::Answer && script.done == 0 {
            while lock(&self.schema_waits_since).is_some_and(|since| since.elapsed() < HOLD_MAX)
                && self.runs.is_open(transaction)
            {
                sleep(Duration::from_millis(10)).await;
            }
        }
        // Before a change of the schema, end any copy of the database that another member is downloading. The copy
        // would keep its locks for as long as that member likes, and would end at the commit anyway.
        if script.steps.iter().any(changes_tables) {
            self.precedence.terminate(&format!("application_name = '{EXPORT}'")).await.map_err(|_| Status::Unable)?;
        }
        let rank = if is_live || kind == RequestKind::Resume { Rank::Speculation } else { Rank::Check };
        let (turn, kept) = self.runs.take(transaction, owner, rank)?;
        let working = async {
            let mut run = match kept {
                Some(run)
                    if script.done > 0
                        && run.steps == script.done
                        && run.is_reading() == (kind == RequestKind::More) =>
                {
                    run
                }
                other => {
                    self.runs.roll_back(other).await;
                    let session = script.session.as_ref().filter(|_| script.done == 0).ok_or(Status::Lost)?;
                    self.runs.begin(transaction, &turn, Dialect::Current, session).await?
                }
            };
            let (reply, effects) = self.perform(&mut run, kind, rank, &script.steps).await.map_err(|error| {
                tracing::debug!(transaction, "a run has ended: {error:#}");
                Status::Lost
            })?;
            Ok((run, reply, effects))
        };
        let (run, reply, effects) = self.during(transaction, &turn, working).await?;
        let run = if rank == Rank::Check && effects.is_empty() {
            self.runs.roll_back(Some(run)).await;
            None
        } else {
            Some(run)
        };
        let relies_on_locks = is_live || !effects.is_empty();
        let is_kept = self.runs.give_back(transaction, &turn, run, effects).await;
        // Delay the reply while a commit is being applied. The statement may have got a lock that will be taken from it
        // again to apply the commit. And with an advisory lock, the reply must count the commit of the lock's last
        // holder, or the two transactions would conflict.
        let has_locks = reply.answer.as_ref().is_some_and(|piece| !piece.locks.is_empty());
        let Progress { commits, applying, .. } = *self.runs.progress.borrow();
        let awaits_holder = has_locks && applying == Some(Applying::RowsOfHolder);
        let may_lose = awaits_holder || (relies_on_locks && turn.overlaps_commit.load(Ordering::Relaxed));
        if may_lose {
            let time_max = if awaits_holder { LOCK_WAIT_MAX } else { HOLD_MAX };
            let has_ended = self
                .wait_for_progress(time_max, |progress| progress.applying.is_none() || progress.commits > commits)
                .await;
            if awaits_holder && !has_ended {
                return Err(Status::Lost);
            }
        }
        if !is_kept || (may_lose && !self.runs.is_kept(transaction)) {
            return Err(Status::Lost);
        }
        if takes_tables {
            *lock(&self.schema_waits_since) = None;
        }
        Ok(reply)
    }

    /// Runs `work`, and abandons it soon after this request has lost the use of the transaction to another request or
    /// to work of higher priority. The PostgreSQL connection then closes, which ends its statement.
    async fn during<T>(
        &self,
        transaction: u64,
        turn: &Arc<Turn>,
        work: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let evicted = async {
            _ = turn.is_evicted.subscribe().wait_for(|is_evicted| *is_evicted).await;
            sleep(4 * GRACE).await;
        };
        let result = tokio::select! {
            biased;
            result = work => result,
            () = evicted => Err(Status::Lost),
        };
        if result.is_err() {
            self.runs.give_back(transaction, turn, None, Bytes::new()).await;
        }
        result
    }

    /// Runs the statements as `kind` demands. Returns the reply, and the transaction's encoded changes if the replica
    /// endorses them.
    async fn perform(&self, run: &mut Run, kind: RequestKind, rank: Rank, steps: &[Step]) -> Result<(Reply, Bytes)> {
        let (mut reply, process) = (Reply::from(Status::Done), run.connection.process);
        if let RequestKind::Answer | RequestKind::More = kind {
            if let (RequestKind::Answer, [step]) = (kind, steps) {
                run.queue(step).await?;
            }
            reply.answer = Some(self.next_piece(run).await?);
            return Ok((reply, Bytes::new()));
        }
        let work = async {
            let mut fingerprint = None;
            let on_piece = |at: usize, piece: Answer| {
                fingerprint.get_or_insert_with(|| Fingerprint::new(&steps[at])).add(&piece);
                reply.fingerprints.extend(fingerprint.take_if(|_| !piece.has_more).map(Fingerprint::finish));
                if piece.error.is_some_and(|error| error.is_circumstantial() || error.sees_later_commits()) {
                    reply.outdated.push(at as u32);
                }
            };
            run.replay(steps, on_piece).await?;
            if !matches!(kind, RequestKind::Endorse | RequestKind::EndorseAndSend) {
                return Ok(Bytes::new());
            }
            let (endorsement, effects) = run.endorse().await?;
            reply.endorsement = Some(endorsement);
            reply.effects = if kind == RequestKind::EndorseAndSend { part(&effects, 0) } else { Bytes::new() };
            Ok(effects)
        };
        let effects =
            if rank == Rank::Check { self.precedence.enforce(process, rank, work).await? } else { work.await? };
        Ok((reply, effects))
    }

    async fn next_piece(&self, run: &mut Run) -> Result<Answer> {
        let (process, began) = (run.connection.process, Instant::now());
        let mut reading = std::pin::pin!(run.read());
        let Ok(piece) = timeout(STATEMENT_TIME_MAX, &mut reading).await else {
            self.precedence.cancel(process).await?;
            let (mut piece, seconds) = (reading.await?, STATEMENT_TIME_MAX.as_secs());
            let hint = format!(
                "steeldb cancels a statement that neither ends nor yields {} MiB of its answer in {seconds} seconds. \
                 Do its work in parts.",
                PIECE_BYTES >> 20
            );
            piece.error = piece.error.map(|error| error.with_hint(&hint));
            return Ok(piece);
        };
        let mut piece = piece?;
        if piece.error.as_ref().is_some_and(|error| error.code == "55P03") && began.elapsed() >= LOCK_WAIT_MAX {
            piece.error = Some(Report::retry("another transaction held a lock for too long"));
        }
        Ok(piece)
    }

    /// Answers a proxy of release 0.2.0. An empty reply to a statement tells that proxy that this replica cannot run
    /// it.
    async fn answer_former(&self, question: Bytes, owner: &Owner) -> Option<Bytes> {
        let Question { transaction, step, commits, check } = Question::decode(question).ok()?;
        let has_caught_up = |progress: &Progress| {
            progress.begun >= transaction && progress.commits >= commits && progress.checks >= check
        };
        self.wait_for_progress(STATEMENT_TIME_MAX, has_caught_up).await.then_some(())?;
        if let Some(verdict) = self.runs.verdicts.get(check) {
            return Some(Outcome::of(verdict).encode_to_vec().into());
        }
        let answer = self.speculate_former(transaction, owner, &step?).await.unwrap_or_else(messages::Answer::from);
        Some(answer.encode_to_vec().into())
    }

    async fn speculate_former(
        &self,
        transaction: u64,
        owner: &Owner,
        step: &messages::Step,
    ) -> Result<messages::Answer, Failure> {
        let gone = |_| Failure::from(Report::retry("the transaction was too old, or in the way of another"));
        let dialect = if self.runs.progress.borrow().is_current { Dialect::WithoutHints } else { Dialect::Former };
        let statement = former::rules::inspect(&step.sql)?;
        let (writes, step) = (former::writes(step, &statement), former::step(step, &statement, dialect));
        let is_first = self.runs.begins(transaction, owner).map_err(gone)?;
        let (turn, kept) = self.runs.take(transaction, owner, Rank::Speculation).map_err(gone)?;
        let working = async {
            let mut run = match kept {
                None if is_first => self.runs.begin(transaction, &turn, dialect, &Default::default()).await?,
                kept => kept.ok_or(Status::Lost)?,
            };
            if writes {
                run.allow_writes_from(run.steps);
            }
            run.queue(&step).await.map_err(|_| Status::Lost)?;
            let mut whole = former::AnswerBuffer::default();
            while !whole.add(self.next_piece(&mut run).await.map_err(|_| Status::Lost)?) {}
            Ok((run, whole))
        };
        let (run, whole) = self.during(transaction, &turn, working).await.map_err(gone)?;
        // Roll back after an error that is due to timing or resources, such as a conflict, because the proxy gives the
        // transaction up and counts on its locks being free.
        let run = if whole.error().is_some_and(Report::is_circumstantial) {
            self.runs.roll_back(Some(run)).await;
            None
        } else {
            Some(run)
        };
        if self.runs.give_back(transaction, &turn, run, Bytes::new()).await {
            Ok(whole.into())
        } else {
            Err(gone(Status::Lost))
        }
    }
}

/// Whether the statement may need an exclusive lock on a table.
fn takes_tables(step: &Step) -> bool {
    changes_tables(step) || begins_with(step, &["lock"])
}

fn changes_tables(step: &Step) -> bool {
    begins_with(step, &["create", "alter", "drop", "truncate"])
}

fn begins_with(step: &Step, verbs: &[&str]) -> bool {
    Tokens::new(&step.statement.sql).next().is_some_and(|first| first.is_any(verbs))
}

fn part(effects: &Bytes, offset: u64) -> Bytes {
    let start = effects.len().min(offset as usize);
    effects.slice(start..effects.len().min(start + PART_BYTES))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use futures::FutureExt as _;

    use super::*;

    const DEADLINE: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn a_master_gives_no_sign_of_life_while_its_postgresql_is_silent() {
        let is_silent = Arc::new(AtomicBool::new(true));
        let master = Master::new(PathBuf::new(), Arc::clone(&is_silent));
        master.runs().progress.send_modify(|progress| progress.is_current = true);
        let owner = Owner::default();
        let mut ping = std::pin::pin!(master.0.reply(Request::default(), &owner));
        assert!(ping.as_mut().now_or_never().is_none());
        is_silent.store(false, Ordering::Relaxed);
        assert_matches!(timeout(DEADLINE, ping).await, Ok(Ok(reply)) if reply.status() == Status::Done);
    }
}
