//! The client's part of the protocol: BEGIN is ordered, and the statements go to one replica, the transaction's master.
//!
//! The proxy keeps the statements and the hashes (fingerprints) of their answers, so it can have any replica run them
//! again: for the check at the transaction's end, and to continue when a master has lost the transaction or has failed.

mod ending;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use prost::Message;
use replica_host::log::printable::bounded;
use tokio::time::timeout;

use super::cancellation::Cancellation;
use super::claims::Claimant;
use super::group::{Group, random};
use super::masters::Masters;
use super::order::{ABORT_DELAY, Begun};
use super::savepoints::Savepoints;
use crate::limits::{PIECE_BYTES, SCRIPT_BYTES_MAX, STATEMENT_TIME_MAX, TRANSACTION_LOCKS_MAX};
use crate::messages::Mode;
use crate::protocol::{
    Action, AdvisoryLock, Answer, Fingerprint, Reply, Report, Request, RequestKind, Script, Session, Status, Step,
};
use crate::sql;

/// How often one statement is sent at most. `BEGINNINGS_MAX` limits how often a transaction is opened anew because it
/// was closed before its first statement got an answer.
const ATTEMPTS_MAX: u32 = 20;
const BEGINNINGS_MAX: u32 = 5;

/// The pause before a cancellation is sent again. A replica cancels only a statement that it has already begun.
const CANCEL_PAUSE: Duration = Duration::from_millis(100);

/// An open transaction. Dropping it aborts it.
pub struct Transaction {
    group: Arc<Group>,
    begun: Begun,
    since: Instant,
    cancellation: Arc<Cancellation>,
    session: Session,
    /// The member that runs the transaction's statements. `done` counts the statements that this member has run.
    master: u32,
    done: u64,
    /// The members that have failed while running this transaction's statements, and are not tried again.
    tried: Vec<u32>,
    claimant: Claimant,
    /// The statements that other replicas run again to confirm the transaction. `fingerprints` holds the hashes of
    /// their answers.
    script: Vec<Step>,
    fingerprints: Vec<Bytes>,
    /// The index in `script` of the first statement whose answer may depend on a commit after the transaction's
    /// snapshot, as far as the proxy can tell.
    first_unstable: Option<usize>,
    /// The statement whose answer has not arrived completely yet, with the hash of the answer so far.
    answering: Option<(Step, Fingerprint)>,
    steps: u64,
    savepoints: Savepoints,
    /// The transaction's advisory locks, each with the number of commits that the granting replica had seen when it
    /// first reported the lock.
    locks: BTreeMap<AdvisoryLock, u64>,
    bytes: usize,
    /// The number of commits that the master (the replica that runs the statements) has seen. `busy` is the time that
    /// it has spent on the statements.
    commits: u64,
    busy: Duration,
    has_written: bool,
    /// Set once other replicas have confirmed, ahead of the commit, that the transaction has only read. Holds the
    /// number of statements at that time, and the session state that would outlast the transaction.
    checked_early: Option<(u64, Session)>,
    /// How soon the replicas must be told to abort the transaction once it is dropped. `None` if it has already ended
    /// there.
    abort_within: Option<Duration>,
}

/// Why a transaction cannot go on.
enum Stop {
    /// The transaction has been closed. If it has had no answer yet, it can safely begin again.
    Closed(&'static str),
    Failed(Report),
}

impl From<Stop> for Report {
    fn from(stop: Stop) -> Self {
        match stop {
            Stop::Closed(why) => Self::retry(why),
            Stop::Failed(report) => report,
        }
    }
}

impl Transaction {
    /// Begins a transaction on a snapshot that includes every commit before this call, and runs the first statement as
    /// `run` does.
    pub async fn begin(
        group: &Arc<Group>,
        cancellation: &Arc<Cancellation>,
        session: &Session,
        step: Step,
    ) -> Result<(Self, Answer), Report> {
        let mut beginning = 0;
        loop {
            beginning += 1;
            let spare = if beginning == 1 { group.order.spare().await } else { None };
            let (begun, maybe_stale) = match spare {
                Some(spare) => spare,
                None => (group.order.begin().await?, None),
            };
            let mut transaction = Self::new(Arc::clone(group), begun, Arc::clone(cancellation), session.clone());
            if transaction.meets_refusing_master() {
                tracing::warn!(
                    "the master, member {}, has long failed statements and let no write commit",
                    begun.master
                );
                // Have the group replace the master, but keep using that member for other work, since it may well be
                // correct.
                transaction.end_term().await;
                continue;
            }
            let is_fresh = async {
                if let Some(maybe_stale) = maybe_stale { group.order.is_fresh(begun, maybe_stale).await } else { true }
            };
            match tokio::join!(is_fresh, transaction.answer(step.clone())) {
                (false, _) => {}
                (true, Err(Stop::Closed(_))) if beginning < BEGINNINGS_MAX => {}
                (true, answer) => return Ok((transaction, answer?)),
            }
        }
    }

    fn new(group: Arc<Group>, begun: Begun, cancellation: Arc<Cancellation>, session: Session) -> Self {
        let candidates = if group.masters() == Masters::All { group.members() } else { Vec::new() };
        let master = group.records().enter(candidates.into_iter(), begun.master, Instant::now());
        let since = Instant::now();
        group.order.enter(begun.transaction, group.transaction_timeout);
        Self {
            begun,
            since,
            cancellation,
            session,
            master,
            done: 0,
            tried: Vec::new(),
            claimant: group.claims.claimant(),
            script: Vec::new(),
            fingerprints: Vec::new(),
            first_unstable: None,
            answering: None,
            steps: 0,
            savepoints: Savepoints::default(),
            locks: BTreeMap::new(),
            bytes: 0,
            commits: 0,
            busy: Duration::ZERO,
            has_written: false,
            checked_early: None,
            abort_within: Some(ABORT_DELAY),
            group,
        }
    }

    fn meets_refusing_master(&self) -> bool {
        let (silence_max, age_max) = (self.group.order.timeout, self.group.transaction_timeout);
        self.master == self.begun.master && self.group.records().is_refusing(self.master, silence_max, age_max)
    }

    /// Runs a statement, and returns the first piece of its answer, which so far only one replica vouches for. After an
    /// `Err` the transaction is unusable.
    pub async fn run(&mut self, step: Step) -> Result<Answer, Report> {
        self.check_age()?;
        Ok(self.answer(step).await?)
    }

    /// Fails if the transaction is older than its timeout. The replicas then abort it whatever it is doing, so no later
    /// failure is the master's fault.
    fn check_age(&self) -> Result<(), Report> {
        let time_max = self.group.transaction_timeout;
        if self.since.elapsed() > time_max {
            let why = format!("the transaction is aborted, since it has been open for over {} s", time_max.as_secs());
            return Err(
                Report::new("25P04", why).with_hint("End it sooner, or raise the proxy's --transaction-timeout.")
            );
        }
        Ok(())
    }

    async fn answer(&mut self, mut step: Step) -> Result<Answer, Stop> {
        (step.number, self.steps) = (self.steps, self.steps + 1);
        self.charge(step.encoded_len() + 256)?;
        if step.statement.mode() == Mode::Run {
            self.savepoints.follow(&step.statement.sql).map_err(Stop::Failed)?;
        }
        let is_claiming = self.group.masters() == Masters::All && step.statement.mode() == Mode::Run;
        // After waiting for another transaction that locks the same rows, make this transaction's replica wait for that
        // commit too. Otherwise this transaction would lock the rows there before the commit is applied.
        if let Some(target) = is_claiming.then(|| sql::target(&step.statement)).flatten()
            && self.claimant.claim(target).await
        {
            self.commits = self.commits.max(self.group.order.commits());
        }
        for _ in 0..ATTEMPTS_MAX {
            // A cancellation fails only the statement, so that a rollback to a savepoint keeps the transaction.
            if let Err(error) = self.cancellation.check() {
                return Ok(Answer { error: Some(error), ..Answer::default() });
            }
            let reply = match self.resume().await? {
                Status::Done => {
                    self.ask_master(RequestKind::Answer, self.script_of(self.done, std::slice::from_ref(&step))).await
                }
                status => status.into(),
            };
            match (reply.status(), reply.answer) {
                // The member that ran the statement reports a disk error, so try another member. If the transaction
                // commits, the failing member meets its fault again and stops.
                (Status::Done, Some(Answer { error: Some(error), .. }))
                    if error.is_of_disk() && self.tried.is_empty() && self.group.members().len() > 1 =>
                {
                    if let Some(held_back) = self.group.disk_pace.due() {
                        let (master, why) = (self.master, bounded(&error.to_string()).into_owned());
                        tracing::warn!(
                            held_back,
                            "the master, member {master}, reports trouble with its disk: {why:?}"
                        );
                    }
                    // Roll the transaction back at the failing member explicitly, because a transaction that fails
                    // after a savepoint keeps its locks.
                    self.group
                        .ask(self.master, self.request(RequestKind::Release, Bytes::new()), RELEASE_TIME_MAX)
                        .await;
                    self.recover(Status::Unable).await?;
                }
                (Status::Done, Some(piece)) => {
                    step.key = Bytes::copy_from_slice(&random::<16>());
                    let fingerprint = Fingerprint::new(&step);
                    (self.done, self.answering) = (self.done + 1, Some((step, fingerprint)));
                    return self.note(piece).await;
                }
                (status, _) => self.recover(status).await?,
            }
        }
        Err(Stop::Failed(self.count(Report::retry("the transaction was in the way of others again and again")).await))
    }

    pub const fn savepoints(&self) -> &Savepoints {
        &self.savepoints
    }

    /// The next piece of the last answer.
    pub async fn more(&mut self) -> Result<Answer, Report> {
        self.check_age()?;
        let reply = self.ask_master(RequestKind::More, self.script_of(self.done, &[])).await;
        match (reply.status(), reply.answer) {
            (Status::Done, Some(piece)) if piece.has_head() => {
                Err(self.depose("describes an answer in its middle").await)
            }
            (Status::Done, Some(piece)) => Ok(self.note(piece).await?),
            (status, _) => {
                self.recover(status).await?;
                Err(self.count(Report::retry("the master has lost the transaction in the middle of an answer")).await)
            }
        }
    }

    async fn note(&mut self, mut piece: Answer) -> Result<Answer, Stop> {
        // Count notices, sequence values, locks and short pieces of an answer against the transaction's size limit, so
        // that a faulty replica cannot send them for ever. Rows are bounded or passed on elsewhere.
        let notices = piece.notices.iter().map(|notice| notice.encoded_len() + size_of::<Report>());
        let is_short = piece.has_more && piece.bytes() < PIECE_BYTES / 2;
        let listed = piece.draws.len() * size_of::<i64>() + piece.locks.len() * size_of::<(AdvisoryLock, u64)>();
        self.charge(listed + notices.sum::<usize>() + usize::from(is_short) * PIECE_BYTES)?;
        for lock in std::mem::take(&mut piece.locks) {
            self.locks.entry(lock).or_insert(self.commits);
            if self.locks.len() > TRANSACTION_LOCKS_MAX {
                return Err(Stop::Failed(Report::too_many_locks()));
            }
        }
        let Some((mut step, mut fingerprint)) = self.answering.take() else { return Ok(piece) };
        fingerprint.add(&piece);
        self.has_written |= piece.has_written;
        if !piece.draws.is_empty() {
            self.group.on_draw();
            step.draws.append(&mut piece.draws);
        }
        match piece.error.take() {
            _ if piece.has_more => self.answering = Some((step, fingerprint)),
            // This error is due to one replica's timing or resources, so no other replica would meet it. The statement
            // has no effect, and is left out of those that other replicas run again.
            Some(error) if error.is_circumstantial() => piece.error = Some(self.count(error).await),
            error => {
                let is_unstable = error.as_ref().is_some_and(Report::sees_later_commits)
                    || sql::sees_later_commits(&step.statement.sql);
                self.first_unstable = self.first_unstable.or(is_unstable.then_some(self.script.len()));
                self.script.push(step);
                self.fingerprints.push(fingerprint.finish());
                piece.error = error;
            }
        }
        Ok(piece)
    }

    fn charge(&mut self, bytes: usize) -> Result<(), Stop> {
        self.bytes += bytes;
        if self.bytes > SCRIPT_BYTES_MAX {
            let message = format!(
                "the statements of a transaction have at most {} MiB with their data; split it",
                SCRIPT_BYTES_MAX >> 20
            );
            return Err(Stop::Failed(Report::new("54000", message)));
        }
        Ok(())
    }

    /// Has the master (the replica that runs the statements) run all earlier statements again, unless it still has the
    /// transaction open in its PostgreSQL.
    async fn resume(&mut self) -> Result<Status, Stop> {
        if self.done > 0 || self.script.is_empty() {
            return Ok(Status::Done);
        }
        let reply = self.ask_master(RequestKind::Resume, self.script_of(0, &self.script)).await;
        if reply.status() == Status::Done && reply.fingerprints != self.fingerprints {
            return Err(Stop::Failed(self.count(Report::retry("the answers of the transaction no longer hold")).await));
        }
        self.done = if reply.status() == Status::Done { self.script.len() as u64 } else { 0 };
        Ok(reply.status())
    }

    /// Prepares to run the transaction again, at the same or another replica, after a reply with `status` and no
    /// answer.
    async fn recover(&mut self, status: Status) -> Result<(), Stop> {
        self.done = 0;
        self.check_age().map_err(Stop::Failed)?;
        // After a change of members, the client has dropped its links, and the master may have left the group.
        if self.group.order.client.membership().number() != self.begun.membership {
            return Err(Stop::Closed("the members of the group have changed"));
        }
        let failure = match status {
            Status::Lost => return Ok(()),
            Status::Closed => {
                // The replicas have closed the transaction. Count that against the master like a timeout, and not like
                // a conflict, which would get it replaced much sooner: one change of the schema ends all open
                // transactions.
                self.count_refusal();
                return Err(Stop::Closed(
                    "a change of the schema, or a long pause of the group, has ended the transaction",
                ));
            }
            Status::Unable => self.count(Report::retry("too few replicas have the snapshot of the transaction")).await,
            _ => self.depose("does not answer").await,
        };
        self.tried.push(self.master);
        let mut untried = self.group.members();
        untried.retain(|member| !self.tried.contains(member));
        // Prefer the replica that the group has chosen as master, because transactions wait for each other's locks only
        // at the same replica.
        if self.group.masters() == Masters::One && untried.contains(&self.begun.master) {
            untried = vec![self.begun.master];
        }
        let first = *untried.first().ok_or(Stop::Failed(failure))?;
        let mut records = self.group.records();
        records.leave(self.master);
        self.master = records.enter(untried.into_iter(), first, Instant::now());
        Ok(())
    }

    fn script_of(&self, done: u64, steps: &[Step]) -> Bytes {
        Script { done, session: (done == 0).then(|| self.session.clone()), steps: steps.to_vec() }
            .encode_to_vec()
            .into()
    }

    fn request(&self, kind: RequestKind, script: Bytes) -> Request {
        Request { kind: kind.into(), transaction: self.begun.transaction, commits: self.commits, offset: 0, script }
    }

    /// How long a replica may take to run all of the transaction's statements again.
    fn replay_time_max(&self) -> Duration {
        STATEMENT_TIME_MAX + 2 * self.group.order.timeout + 2 * self.busy
    }

    async fn ask_master(&mut self, kind: RequestKind, script: Bytes) -> Reply {
        let (is_live, began) = (kind != RequestKind::Resume, Instant::now());
        let time_max = if is_live { STATEMENT_TIME_MAX + 2 * self.group.order.timeout } else { self.replay_time_max() };
        let asking = self.group.ask(self.master, self.request(kind, script), time_max);
        // Pass cancellations on only for a statement that runs for the first time. A cancelled replay of earlier
        // statements would give different answers, and so end the transaction.
        let reply = if is_live { self.cancelling(asking).await } else { asking.await };
        self.commits = self.commits.max(reply.commits);
        if is_live && reply.status() == Status::Done {
            self.busy += began.elapsed();
        }
        reply
    }

    /// Waits for the master's reply, and meanwhile passes a cancellation on to it.
    async fn cancelling(&self, asking: impl Future<Output = Reply>) -> Reply {
        let mut asking = std::pin::pin!(asking);
        tokio::select! {
            biased;
            reply = &mut asking => return reply,
            _ = self.cancellation.requested() => {}
        }
        loop {
            // Await the cancellation even after the reply has come, or it could hit the next statement.
            let cancel =
                self.group.ask(self.master, self.request(RequestKind::Cancel, Bytes::new()), STATEMENT_TIME_MAX);
            match tokio::join!(timeout(CANCEL_PAUSE, &mut asking), cancel) {
                (Ok(reply), _) => return reply,
                (_, silence) if silence.status() == Status::Unfit => return silence,
                _ => {}
            }
        }
    }

    /// Counts against the master (the replica that runs the statements) a failure that no other replica can confirm,
    /// and returns the error for the application.
    pub async fn count(&mut self, failure: Report) -> Report {
        if let Err(overdue) = self.check_age() {
            return overdue;
        }
        if !failure.is_conflict() {
            self.count_refusal();
            return failure;
        }
        let is_starving = self.group.records().is_starving(self.master, self.group.order.timeout, Instant::now());
        if is_starving { self.depose("lets no write commit").await } else { failure }
    }

    /// Counts a failure other than a conflict against the master. Too many such failures replace the master only when
    /// the next transaction begins, so that each failed statement keeps its own error.
    fn count_refusal(&self) {
        if self.cancellation.check().is_ok() {
            self.group.records().on_refusal(self.master, self.group.order.timeout, Instant::now());
        }
    }

    async fn depose(&mut self, why: &str) -> Report {
        let complaint = format!("the master, member {}, {why}", self.master);
        tracing::warn!("{complaint}");
        self.group.records().shun(self.master, Instant::now());
        self.end_term().await;
        Report::retry(&complaint)
    }

    /// Asks the group to replace its master. Open transactions go on at their master, but their locks do not hold back
    /// the transactions at the next master.
    async fn end_term(&mut self) {
        // If this fails, the next transaction meets the same master and asks again.
        if self.master == self.begun.master
            && let Ok(outcome) = self.group.order.invoke(Action::Depose(self.begun.term)).await
        {
            (self.begun.master, self.begun.term) = (outcome.master, outcome.term);
        }
    }
}

const RELEASE_TIME_MAX: Duration = Duration::from_secs(1);

impl Drop for Transaction {
    fn drop(&mut self) {
        // If an answer was abandoned midway, as happens at each size limit, count that against the replica that gave
        // it, because no other replica has confirmed it.
        if self.answering.is_some() || self.bytes > SCRIPT_BYTES_MAX {
            self.count_refusal();
        }
        self.group.records().leave(self.master);
        self.group.order.leave(self.begun.transaction, self.abort_within);
    }
}
