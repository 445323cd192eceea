//! The client's part of the protocol: an ordered BEGIN, statements to the master, an ordered end.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use prost::Message;
use replicated_service::Client;
use tokio::time::{sleep, timeout};

use crate::limits::{SCRIPT_BYTES_MAX, STATEMENT_TIME_MAX};
use crate::messages::{
    Action, Answer, Failure, Finish, Operation, Outcome, Question, RowOrder, Step, Transcript, Verdict,
};

/// No replica can confirm a conflict at the master. So a master is replaced when this many transactions fail in a row,
/// for longer than the patience, with no write committed between them.
const FAILURES_MAX: u32 = 20;

/// An abort waits this long for another operation to travel with, such as the BEGIN of the next attempt.
const ABORT_DELAY: Duration = Duration::from_millis(20);

const SIGN_OF_LIFE_PAUSE: Duration = Duration::from_secs(1);

/// The replicas, as all connections of a proxy share them.
pub struct Group {
    client: Client,
    /// How long a master may be silent, or behind the BEGIN that it is asked about.
    patience: Duration,
    /// The count of such failures, and when the first was.
    failures: Mutex<Option<(u32, Instant)>>,
    /// Dropped transactions that the replicas have not been told of.
    aborted: Mutex<Vec<u64>>,
}

impl Group {
    pub fn new(client: Client, patience: Duration) -> Self {
        Self { client, patience, failures: Mutex::default(), aborted: Mutex::default() }
    }

    async fn order(&self, action: impl Into<Option<Action>>) -> Result<Outcome, String> {
        let aborted = std::mem::take(&mut *self.aborted.lock().unwrap_or_else(PoisonError::into_inner));
        let operation = Operation { action: action.into(), aborted }.encode_to_vec();
        let result = self.client.invoke(operation).await.map_err(|error| error.to_string())?;
        Outcome::decode(result).map_err(|_| "the group is not a steeldb".to_owned())
    }

    /// Counts a failure, and says whether they are too many.
    fn is_starving(&self) -> bool {
        let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        failures.get_or_insert((0, Instant::now())).0 += 1;
        failures.take_if(|(count, since)| *count >= FAILURES_MAX && since.elapsed() > self.patience).is_some()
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
    begun: Outcome,
    script: Vec<Step>,
    bytes: usize,
    transcript: Transcript,
    is_open: bool,
    pub has_written: bool,
}

impl Transaction {
    pub async fn begin(group: Arc<Group>) -> Result<Self, Failure> {
        let begun = group.order(Action::Begin(())).await.map_err(|why| Failure::new("08006", why))?;
        if begun.verdict() != Verdict::Done {
            return Err(Failure::new(&begun.code, "too many transactions are open; try again when some have ended"));
        }
        let transcript = Transcript::default();
        Ok(Self { group, begun, script: Vec::new(), bytes: 0, transcript, is_open: true, has_written: false })
    }

    /// Gives the master's answer, which is unconfirmed until the end. After an `Err` the transaction is of no use.
    pub async fn run(&mut self, step: Step, order: RowOrder) -> Result<Answer, Failure> {
        self.bytes += step.encoded_len();
        if self.bytes > SCRIPT_BYTES_MAX {
            let message = format!("the statements of a transaction have at most {SCRIPT_BYTES_MAX} bytes; split it");
            return Err(Failure::new("53400", message));
        }
        let question = Question { transaction: self.begun.transaction, step: Some(step) };
        let reply = self.ask(question.encode_to_vec().into()).await.filter(|reply| !reply.is_empty());
        let Some(answer) = reply.and_then(|reply| Answer::decode(reply).ok()) else {
            return Err(self.depose("does not answer").await);
        };
        if let Some(failure) = answer.failure.as_ref().filter(|failure| failure.is_circumstantial()) {
            return Err(self.count(failure.clone()).await);
        }
        self.transcript.add(&answer, order);
        self.script.extend(question.step);
        Ok(answer)
    }

    /// A statement may take long, as long as the master shows signs of life.
    async fn ask(&self, question: Bytes) -> Option<Bytes> {
        let (client, patience, master) = (&self.group.client, self.group.patience, self.begun.master);
        let silence = async {
            let deadline = Instant::now() + STATEMENT_TIME_MAX + 2 * patience;
            while Instant::now() < deadline {
                sleep(SIGN_OF_LIFE_PAUSE).await;
                let probe = Question { transaction: self.begun.transaction, step: None }.encode_to_vec();
                if !matches!(timeout(patience, client.ask(master, probe)).await, Ok(Ok(_))) {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            reply = client.ask(master, question) => reply.ok(),
            () = silence => None,
        }
    }

    /// Has the replicas confirm all answers, and commit if so asked.
    pub async fn finish(mut self, end: End) -> Result<(), Failure> {
        let (transaction, script) = (self.begun.transaction, std::mem::take(&mut self.script));
        let finish = Finish { transaction, script, digest: self.transcript.digest(), commit: end == End::Commit };
        let unknown = |why| Failure::new("08007", format!("{why}; the transaction may or may not commit"));
        let outcome = self.group.order(Action::Finish(finish)).await.map_err(unknown)?;
        self.is_open = false;
        match outcome.verdict() {
            Verdict::Done if self.has_written && end == End::Commit => {
                *self.group.failures.lock().unwrap_or_else(PoisonError::into_inner) = None;
                Ok(())
            }
            Verdict::Done => Ok(()),
            Verdict::Conflict => {
                Err(self.count(Failure::retry("the transaction was too old, or its answers no longer hold")).await)
            }
            Verdict::Refuted => Err(self.depose("gave answers that the other replicas do not confirm").await),
            Verdict::Failed => {
                let why = if outcome.code == "53100" { "the database is full" } else { "a deferred constraint fails" };
                Err(Failure::new(&outcome.code, format!("the transaction is rolled back: {why}")))
            }
        }
    }

    async fn count(&self, failure: Failure) -> Failure {
        if self.group.is_starving() { self.depose("lets no write commit").await } else { failure }
    }

    async fn depose(&self, why: &str) -> Failure {
        let complaint = format!("the master, member {}, {why}", self.begun.master);
        tracing::warn!("{complaint}");
        // If this fails, the next transaction meets the same master and asks again.
        let _ = self.group.order(Action::Depose(self.begun.term)).await;
        Failure::retry(&complaint)
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        if let (true, Ok(runtime)) = (self.is_open, tokio::runtime::Handle::try_current()) {
            let (group, transaction) = (self.group.clone(), self.begun.transaction);
            group.aborted.lock().unwrap_or_else(PoisonError::into_inner).push(transaction);
            runtime.spawn(async move {
                sleep(ABORT_DELAY).await;
                if group.aborted.lock().unwrap_or_else(PoisonError::into_inner).contains(&transaction) {
                    let _ = group.order(None).await;
                }
            });
        }
    }
}
