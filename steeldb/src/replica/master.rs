//! The master's part: it runs statements as they come, ahead of the order, and never commits on its own.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::Result;
use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message;
use replicated_service::{Caller, Direct, PublicKey};
use tokio::sync::watch;

use super::DATABASE;
use super::register::{Open, Owner, Register, owner};
use crate::limits::{CHECKS_MAX, SCRIPT_BYTES_MAX, STATEMENT_TIME_MAX};
use crate::messages::{Answer, Failure, Outcome, Question, Step, Transcript, Verdict};
use crate::postgres::{Connection, Role};
use crate::sql::{self, Statement};

const LOCK_TIMEOUT: &str = "55P03";

/// Answers the statements of the transactions that take this replica for their master. Give it to `NodeConfig::direct`.
#[derive(Clone)]
pub struct Master(Arc<Shared>);

struct Shared {
    socket: PathBuf,
    seen: watch::Sender<Seen>,
    /// This replica's verdicts of the last checks, by their numbers.
    verdicts: Mutex<BTreeMap<u64, Verdict>>,
    transactions: Mutex<BTreeMap<u64, Slot>>,
    idle: Mutex<Vec<Connection>>,
}

/// How far this replica has come, by the counts of the register.
#[derive(Default)]
struct Seen {
    begun: u64,
    commits: u64,
    checks: u64,
}

struct Slot {
    open: Open,
    snapshot_name: String,
    /// The server's process, once there is one.
    process: Option<u32>,
    /// Absent before the first statement and during each.
    speculation: Option<Speculation>,
    has_started: bool,
}

/// A transaction that has run so far, and holds its locks.
pub(super) struct Speculation {
    pub connection: Connection,
    pub script: Vec<Step>,
    pub transcript: Transcript,
    /// Whether running it again at its COMMIT is sure to give the same answers.
    pub is_stable: bool,
    bytes: usize,
}

/// What was left of a transaction when it ended.
pub(super) enum Remains {
    Nothing,
    Waiting(Box<Speculation>),
    /// This process may be in the middle of a statement.
    Running(u32),
}

impl Direct for Master {
    fn answer(&self, client: PublicKey, caller: Caller, question: Bytes) -> BoxFuture<'static, Bytes> {
        let master = self.clone();
        Box::pin(async move {
            let Ok(question) = Question::decode(question) else { return Bytes::new() };
            // A master that lags gives no sign of life either. An empty reply to a statement says that it is unfit.
            if !master.catches_up_with(&question).await {
                return Bytes::new();
            }
            if let Some(&verdict) = lock(&master.0.verdicts).get(&question.check) {
                return Outcome::of(verdict).encode_to_vec().into();
            }
            let Some(step) = question.step else { return Bytes::new() };
            master
                .speculate(question.transaction, owner(client, caller), step)
                .await
                .unwrap_or_else(Answer::from)
                .encode_to_vec()
                .into()
        })
    }
}

impl Master {
    pub(super) fn new(socket: PathBuf) -> Self {
        let (verdicts, transactions, idle) = Default::default();
        Self(Arc::new(Shared { socket, seen: watch::Sender::default(), verdicts, transactions, idle }))
    }

    /// The client may have heard of its operation from faster replicas.
    async fn catches_up_with(&self, asked: &Question) -> bool {
        let mut seen = self.0.seen.subscribe();
        let caught_up = seen.wait_for(|seen| {
            seen.begun >= asked.transaction && seen.commits >= asked.commits && seen.checks >= asked.check
        });
        tokio::time::timeout(STATEMENT_TIME_MAX, caught_up).await.is_ok()
    }

    async fn speculate(&self, transaction: u64, owner: Owner, step: Step) -> Result<Answer, Failure> {
        let gone = || Failure::retry("the transaction was too old, or in the way of another");
        let statement = sql::inspect(&step.sql)?;
        let (speculation, snapshot_name, time_ms) = {
            let mut transactions = lock(&self.0.transactions);
            let slot = transactions.get_mut(&transaction).filter(|slot| slot.open.owner == owner).ok_or_else(gone)?;
            if std::mem::replace(&mut slot.has_started, true) && slot.speculation.is_none() {
                return Err(gone());
            }
            (slot.speculation.take(), slot.snapshot_name.clone(), slot.open.time_ms)
        };
        let is_first = speculation.is_none();
        let mut speculation = match speculation {
            Some(speculation) => speculation,
            None => self.start(&snapshot_name, time_ms).await.map_err(|_| gone())?,
        };
        lock(&self.0.transactions).get_mut(&transaction).ok_or_else(gone)?.process =
            Some(speculation.connection.process);
        speculation.bytes += step.encoded_len();
        if speculation.bytes > SCRIPT_BYTES_MAX {
            return Err(Failure::new("53400", "the statements of the transaction are too long; split it"));
        }
        speculation.connection.queue_single(&step, &statement.sql);
        if is_first {
            speculation.connection.ready().await.map_err(|_| gone())?;
        }
        let mut answer = speculation.read(&step, &statement).await.map_err(|_| gone())?;
        if answer.failure.as_ref().is_some_and(|failure| failure.code == LOCK_TIMEOUT) {
            answer = Failure::retry("another transaction held a lock for too long").into();
        }
        speculation.script.push(step);
        if answer.failure.as_ref().is_some_and(Failure::is_circumstantial) {
            // The proxy gives it up, and counts on its locks being free.
            self.withdraw(transaction);
        } else if let Some(slot) = lock(&self.0.transactions).get_mut(&transaction) {
            slot.speculation = Some(speculation);
            return Ok(answer);
        } else {
            answer = gone().into();
        }
        self.roll_back(speculation).await;
        Ok(answer)
    }

    pub(super) async fn roll_back(&self, mut speculation: Speculation) {
        if speculation.connection.run("ROLLBACK").await.is_ok() {
            self.recycle(speculation.connection);
        }
    }

    async fn start(&self, snapshot_name: &str, time_ms: u64) -> Result<Speculation> {
        let idle = lock(&self.0.idle).pop();
        let mut connection = match idle {
            Some(connection) => connection,
            None => Connection::open(&self.0.socket, Role::Speculative, DATABASE).await?,
        };
        connection.queue_begin(Some(snapshot_name), time_ms);
        Ok(Speculation { connection, script: Vec::new(), transcript: Transcript::default(), is_stable: true, bytes: 0 })
    }

    pub(super) fn admit(&self, transaction: u64, open: Open, snapshot_name: String) {
        let slot = Slot { open, snapshot_name, process: None, speculation: None, has_started: false };
        lock(&self.0.transactions).insert(transaction, slot);
    }

    pub(super) fn announce(&self, register: &Register) {
        self.0.seen.send_replace(Seen { begun: register.begun, commits: register.commits, checks: register.checks });
    }

    pub(super) fn remember(&self, check: u64, verdict: Verdict) {
        let mut verdicts = lock(&self.0.verdicts);
        verdicts.insert(check, verdict);
        if verdicts.len() > CHECKS_MAX {
            verdicts.pop_first();
        }
    }

    pub(super) fn is_busy(&self) -> bool {
        lock(&self.0.transactions).values().any(|slot| slot.has_started)
    }

    /// Takes no more statements of the transaction of this process. One that is in a statement rolls back after it.
    pub(super) async fn evict(&self, process: u32) {
        let found = lock(&self.0.transactions).iter().find(|(_, it)| it.process == Some(process)).map(|(key, _)| *key);
        if let Some(Remains::Waiting(speculation)) = found.map(|transaction| self.withdraw(transaction)) {
            self.roll_back(*speculation).await;
        }
    }

    /// Takes no more statements of this transaction.
    pub(super) fn withdraw(&self, transaction: u64) -> Remains {
        match lock(&self.0.transactions).remove(&transaction) {
            Some(Slot { speculation: Some(speculation), .. }) => Remains::Waiting(Box::new(speculation)),
            Some(Slot { process: Some(process), .. }) => Remains::Running(process),
            _ => Remains::Nothing,
        }
    }

    /// Forgets a process that was terminated, with its transaction.
    pub(super) fn forget(&self, process: u32) {
        lock(&self.0.idle).retain(|connection| connection.process != process);
        lock(&self.0.transactions).retain(|_, slot| slot.process != Some(process));
    }

    /// Takes back a connection that is outside any transaction.
    pub(super) fn recycle(&self, connection: Connection) {
        lock(&self.0.idle).push(connection);
    }

    pub(super) fn clear(&self) {
        self.0.seen.send_replace(Seen::default());
        lock(&self.0.transactions).clear();
        lock(&self.0.idle).clear();
    }
}

impl Speculation {
    async fn read(&mut self, step: &Step, statement: &Statement<'_>) -> Result<Answer> {
        let answer = self.connection.answer(step.mode()).await?;
        self.connection.ready().await?;
        self.transcript.add(&answer, statement.order);
        self.is_stable &= statement.is_stable && answer.failure.is_none();
        Ok(answer)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
