//! The client's part of the protocol: a BEGIN at a place in the order, statements to a master, an ordered end.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use prost::Message;
use replicated_service::Client;
use tokio::time::{sleep, timeout};

use super::checks;
use super::claims::{Claimant, Claims};
use super::masters::{Masters, Records};
use super::order::{ABORT_DELAY, Begun, LINGER, Order};
use crate::limits::{SCRIPT_BYTES_MAX, STATEMENT_TIME_MAX};
use crate::messages::{Action, Answer, Failure, Finish, Mode, Question, RowOrder, Step, Transcript, Verdict};
use crate::sql;

const SIGN_OF_LIFE_PAUSE: Duration = Duration::from_secs(1);

/// The replicas, as all connections of a proxy share them.
pub struct Group {
    order: Order,
    /// How long a master may be silent, or behind the BEGIN that it is asked about.
    patience: Duration,
    masters: Masters,
    records: Mutex<Records>,
    claims: Claims,
}

impl Group {
    pub fn new(client: Client, patience: Duration, masters: Masters) -> Self {
        Self { order: Order::new(client), patience, masters, records: Mutex::default(), claims: Claims::default() }
    }

    fn records(&self) -> MutexGuard<'_, Records> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn choose_master(&self, among: Masters, begun: Begun) -> u32 {
        let membership = self.order.client.membership();
        let candidates = if among == Masters::All { membership.members() } else { &[] };
        self.records().enter(candidates.iter().map(|member| member.id), begun.master, Instant::now())
    }
}

/// How the application ends a transaction.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum End {
    Commit,
    Rollback,
}

/// An open transaction. Dropping it aborts it.
pub struct Transaction {
    group: Arc<Group>,
    begun: Begun,
    /// The member that runs its statements. A change of the group's master does not move it.
    master: u32,
    claimant: Claimant,
    script: Vec<Step>,
    bytes: usize,
    transcript: Transcript,
    /// Whether an answer is an error that a commit since may have made untrue. The replicas see only the hash.
    may_be_outdated: bool,
    /// How soon the replicas must hear of it if it is dropped, unless it has ended.
    abort_within: Option<Duration>,
    pub has_written: bool,
}

impl Transaction {
    /// Begins on a snapshot with all that was committed before this call, and runs the first statement as `run` does.
    pub async fn begin(group: &Arc<Group>, step: Step, order: RowOrder) -> Result<(Self, Answer), Failure> {
        let begun = match group.order.spare().await {
            None => group.order.begin().await?,
            Some((spare, None)) => spare,
            Some((spare, Some(doubt))) => {
                let mut transaction = Self::new(group.clone(), spare);
                match tokio::join!(group.order.is_fresh(spare, doubt), transaction.run(step.clone(), order)) {
                    (true, answer) => return Ok((transaction, answer?)),
                    (false, _) => drop(transaction),
                }
                group.order.begin().await?
            }
        };
        let mut transaction = Self::new(group.clone(), begun);
        let answer = transaction.run(step, order).await?;
        Ok((transaction, answer))
    }

    fn new(group: Arc<Group>, begun: Begun) -> Self {
        Self {
            begun,
            master: group.choose_master(group.masters, begun),
            claimant: group.claims.claimant(),
            script: Vec::new(),
            bytes: 0,
            transcript: Transcript::default(),
            may_be_outdated: false,
            abort_within: Some(ABORT_DELAY),
            has_written: false,
            group,
        }
    }

    /// Gives the master's answer, which is unconfirmed until the end. After an `Err` the transaction is of no use.
    pub async fn run(&mut self, step: Step, order: RowOrder) -> Result<Answer, Failure> {
        self.bytes += step.encoded_len();
        if self.bytes > SCRIPT_BYTES_MAX {
            let message = format!("the statements of a transaction have at most {SCRIPT_BYTES_MAX} bytes; split it");
            return Err(Failure::new("53400", message));
        }
        let target = (self.group.masters == Masters::All && step.mode() == Mode::Run).then(|| sql::target(&step));
        // If the other transaction has committed, the master must know, or this one would take its rows.
        let commits = match target.flatten() {
            Some(target) if self.claimant.claim(target).await => self.group.order.commits(),
            _ => 0,
        };
        let question = Question { transaction: self.begun.transaction, step: Some(step), commits, check: 0 };
        let answer = loop {
            let reply = self.ask(&question).await.filter(|reply| !reply.is_empty());
            if let Some(answer) = reply.and_then(|reply| Answer::decode(reply).ok()) {
                break answer;
            }
            // The client has dropped its links, and the master may be none of the members any more.
            if self.group.order.client.membership().number() != self.begun.membership {
                return Err(Failure::retry("the members of the group have changed"));
            }
            let failure = self.depose("does not answer").await;
            if !self.script.is_empty() || !self.move_on() {
                return Err(failure);
            }
        };
        if let Some(failure) = answer.failure.as_ref().filter(|failure| failure.is_circumstantial()) {
            if failure.is_conflict() {
                self.abort_within = Some(LINGER);
            }
            return Err(self.count(failure.clone()).await);
        }
        self.transcript.add(&answer, order);
        self.may_be_outdated |= answer.failure.as_ref().is_some_and(Failure::sees_later_commits);
        self.script.extend(question.step);
        Ok(answer)
    }

    /// Before the first answer any other replica will do, if one is left.
    fn move_on(&mut self) -> bool {
        let next = self.group.choose_master(Masters::All, self.begun);
        let before = std::mem::replace(&mut self.master, next);
        self.group.records().leave(before);
        next != before
    }

    /// A statement may take long, as long as the master shows signs of life.
    async fn ask(&self, question: &Question) -> Option<Bytes> {
        let (client, patience, master) = (&self.group.order.client, self.group.patience, self.master);
        let silence = async {
            let deadline = Instant::now() + STATEMENT_TIME_MAX + 2 * patience;
            while Instant::now() < deadline {
                sleep(SIGN_OF_LIFE_PAUSE).await;
                let probe = Question { step: None, ..*question }.encode_to_vec();
                if !matches!(timeout(patience, client.ask(master, probe)).await, Ok(Ok(_))) {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            reply = client.ask(master, question.encode_to_vec()) => reply.ok(),
            () = silence => None,
        }
    }

    /// Has the replicas confirm all answers, and commit if so asked.
    pub async fn finish(mut self, end: End) -> Result<(), Failure> {
        let (transaction, script) = (self.begun.transaction, std::mem::take(&mut self.script));
        let finish = Finish { transaction, script, digest: self.transcript.digest(), commit: end == End::Commit };
        let unknown = |why| Failure::new("08007", format!("{why}; the transaction may or may not commit"));
        let outcome = self.group.order.invoke(Action::Finish(finish)).await.map_err(unknown)?;
        self.abort_within = None;
        let verdict = match outcome.verdict() {
            Verdict::Checked => checks::verdict(&self.group.order.client, outcome.check).await,
            verdict => Some(verdict),
        };
        match verdict.ok_or_else(|| Failure::retry("too few replicas give the same verdict on the answers"))? {
            Verdict::Done if self.has_written && end == End::Commit => {
                self.group.records().on_write(self.master);
                Ok(())
            }
            Verdict::Done => Ok(()),
            Verdict::Refuted if !self.may_be_outdated => {
                Err(self.depose("gave answers that the other replicas do not confirm").await)
            }
            Verdict::Conflict | Verdict::Refuted | Verdict::Checked => {
                Err(self.count(Failure::retry("the transaction was too old, or its answers no longer hold")).await)
            }
            Verdict::Failed => {
                let why = if outcome.code == "53100" { "the database is full" } else { "a deferred constraint fails" };
                Err(Failure::new(&outcome.code, format!("the transaction is rolled back: {why}")))
            }
        }
    }

    async fn count(&self, failure: Failure) -> Failure {
        let is_starving = self.group.records().is_starving(self.master, self.group.patience, Instant::now());
        if is_starving { self.depose("lets no write commit").await } else { failure }
    }

    async fn depose(&self, why: &str) -> Failure {
        let complaint = format!("the master, member {}, {why}", self.master);
        tracing::warn!("{complaint}");
        self.group.records().shun(self.master, Instant::now());
        if self.master == self.begun.master {
            // If this fails, the next transaction meets the same master and asks again.
            let _ = self.group.order.invoke(Action::Depose(self.begun.term)).await;
        }
        Failure::retry(&complaint)
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        self.group.records().leave(self.master);
        if let Some(delay) = self.abort_within {
            self.group.order.abort(self.begun.transaction, delay);
        }
    }
}
