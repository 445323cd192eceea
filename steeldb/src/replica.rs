//! The replicated service: what BEGIN, COMMIT and a change of master do.
//!
//! The verdict on a transaction is defined as that of running its script at its place in the order, on the snapshot of its
//! BEGIN. The master saves itself that run only where it is sure to end as the one that it has made.

mod database;
mod history;
mod master;
mod register;

use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;
use database::{Database, Replayed};
use history::{Committed, History, Record};
pub use master::Master;
use master::Remains;
use prost::Message;
use register::{Open, Owner, Register, owner};
use replicated_service::{At, BadState, Service, State};
use tokio::runtime::{Builder, Runtime};

use crate::limits::{HISTORY_BYTES_MAX, LOG_BYTES_MIN, SCRIPT_BYTES_MAX, SPARES};
use crate::messages::{Action, Failure, Finish, IsFresh, Mode, Operation, Outcome, Step, Verdict};
use crate::postgres::Server;
use crate::sql::{self, Kind, Statement};

const DATABASE: &str = "steeldb";

/// The service of one member. It panics, which stops its node, if its PostgreSQL fails.
pub struct Replica {
    master: Master,
    /// Absent until the first `restore`.
    engine: Option<Engine>,
    /// Drives the connections on the service's own thread.
    runtime: Option<Runtime>,
    server: Server,
}

impl Replica {
    /// The service, on a server that nothing else uses.
    pub fn new(server: Server) -> Result<Self> {
        let runtime = Some(Builder::new_current_thread().enable_all().build()?);
        Ok(Self { master: Master::new(server.socket()), engine: None, runtime, server })
    }

    /// The handler that the same node needs.
    pub fn master(&self) -> Master {
        self.master.clone()
    }
}

impl Service for Replica {
    fn execute(&mut self, operation: Bytes, at: &At<'_>) -> Bytes {
        let (Some(runtime), Some(engine)) = (&self.runtime, &mut self.engine) else {
            panic!("a service is restored before it executes");
        };
        match runtime.block_on(engine.execute(operation, at)) {
            Ok(outcome) => outcome.encode_to_vec().into(),
            Err(error) => panic!("{error:#}; start the replica again, which rebuilds its database"),
        }
    }

    fn query(&self, query: Bytes) -> Bytes {
        let asked = self.engine.as_ref().zip(IsFresh::decode(query).ok());
        asked.is_some_and(|(engine, query)| engine.register.is_fresh(query)).encode_to_vec().into()
    }

    fn has_quick_queries(&self) -> bool {
        true
    }

    fn snapshot(&self) -> State {
        let Some(engine) = &self.engine else { return State::from(Header::default().encode_to_vec()) };
        let header = Header { register: engine.register.clone(), base_bytes: engine.base_bytes };
        State::from_pages([header.encode_to_vec().into()].into_iter().chain(engine.history.pages()).collect())
    }

    fn restore(&mut self, state: State) -> Result<(), BadState> {
        self.master.clear();
        self.engine = None;
        let runtime = self.runtime.as_ref().ok_or_else(|| BadState::new("the replica has stopped"))?;
        let engine = runtime.block_on(Engine::rebuild(self, state.into_pages()));
        self.engine = Some(engine.map_err(|error| BadState::new(format!("cannot rebuild the database: {error:#}")))?);
        Ok(())
    }
}

impl Drop for Replica {
    /// A plain drop of a runtime panics inside another.
    fn drop(&mut self) {
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// The first page of a state. The others are the history.
#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(message, required, tag = "1")]
    register: Register,
    /// The length of the history when a new base was last due.
    #[prost(uint64, tag = "2")]
    base_bytes: u64,
}

struct Engine {
    master: Master,
    database: Database,
    register: Register,
    history: History,
    base_bytes: u64,
    /// Every change of the schema so far. A base begins with them, as no dump of a schema is canonical.
    schema: Vec<Committed>,
}

impl Engine {
    async fn execute(&mut self, operation: Bytes, at: &At<'_>) -> Result<Outcome> {
        let now_ms = at.time().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64;
        for transaction in self.register.expired(now_ms) {
            self.close(transaction).await?;
        }
        let Ok(Operation { action, aborted, wants_spares }) = Operation::decode(operation) else {
            return Ok(Outcome::failed("08P01"));
        };
        let owner = owner(at.client(), at.caller());
        for transaction in aborted {
            if self.register.owned(transaction, &owner).is_some() {
                self.close(transaction).await?;
            }
        }
        let mut outcome = match action {
            Some(Action::Begin(())) => match self.begin(Register::begin, &owner, now_ms).await? {
                Some(transaction) => Outcome { transaction, ..Outcome::of(Verdict::Done) },
                None => Outcome::failed("53300"),
            },
            Some(Action::Finish(finish)) => match self.register.owned(finish.transaction, &owner) {
                Some(open) => self.finish(open.clone(), finish).await?,
                None => Outcome::of(Verdict::Conflict),
            },
            Some(Action::Depose(term)) => Outcome::of(self.depose(term, at, now_ms)),
            None => Outcome::of(Verdict::Done),
        };
        for _ in 0..if wants_spares { SPARES } else { 0 } {
            outcome.spares.extend(self.begin(Register::begin_spare, &owner, now_ms).await?);
        }
        self.master.announce(&self.register);
        self.database.settle().await?;
        Ok(Outcome { master: self.master_at(at), term: self.register.term, commits: self.register.commits, ..outcome })
    }

    fn depose(&mut self, term: u64, at: &At<'_>, now_ms: u64) -> Verdict {
        if !self.register.depose(term, at.client().to_string(), now_ms) {
            return Verdict::Conflict;
        }
        tracing::warn!("member {} is master now, at the request of {}", self.master_at(at), at.client());
        Verdict::Done
    }

    fn master_at(&self, at: &At<'_>) -> u32 {
        let members = at.membership().members();
        members[(self.register.term % members.len() as u64) as usize].id
    }

    /// Every replica is ready to run its statements: no verdict depends on which one the client asks.
    async fn begin(
        &mut self,
        enter: fn(&mut Register, Open) -> Option<u64>,
        owner: &Owner,
        time_ms: u64,
    ) -> Result<Option<u64>> {
        let open = Open { owner: owner.clone(), snapshot: self.register.commits, time_ms };
        let Some(transaction) = enter(&mut self.register, open.clone()) else { return Ok(None) };
        let snapshot_name = self.database.hold(open.snapshot).await?;
        self.master.admit(transaction, open, snapshot_name);
        Ok(Some(transaction))
    }

    async fn finish(&mut self, open: Open, finish: Finish) -> Result<Outcome> {
        let script = match self.admissible(&finish) {
            Ok(script) => script,
            Err(failure) => return self.close(finish.transaction).await.map(|()| Outcome::failed(&failure.code)),
        };
        let run = || script.iter().filter(|(step, _)| step.mode() == Mode::Run).map(|(_, statement)| statement.kind);
        let is_kept = finish.commit && run().any(Kind::writes);
        let outcome = if self.is_adopted(&finish, is_kept).await? {
            Outcome::of(Verdict::Done)
        } else {
            self.judge(&open, &script, &finish.digest, is_kept).await?
        };
        self.close(finish.transaction).await?;
        if !is_kept {
            self.register.checks += 1;
            self.master.remember(self.register.checks, outcome.verdict());
            return Ok(Outcome { check: self.register.checks, ..Outcome::of(Verdict::Checked) });
        }
        if outcome.verdict() != Verdict::Done {
            return Ok(outcome);
        }
        self.register.commits += 1;
        self.schema.extend(schema_change(&script, open.time_ms));
        if run().any(|kind| matches!(kind, Kind::Schema | Kind::Maintenance)) {
            self.close_all().await?;
        }
        let committed = Committed { snapshot: open.snapshot, time_ms: open.time_ms, script: finish.script };
        self.history.push(Record::Commit(committed));
        if self.history.bytes() - self.base_bytes > self.base_bytes.max(LOG_BYTES_MIN) {
            self.rebase().await?;
        }
        Ok(outcome)
    }

    fn admissible<'a>(&self, finish: &'a Finish) -> Result<Vec<(&'a Step, Statement<'a>)>, Failure> {
        if finish.script.iter().map(Step::encoded_len).sum::<usize>() > SCRIPT_BYTES_MAX {
            return Err(Failure::new("53400", "the script is too long"));
        }
        let script = inspect(&finish.script)?;
        if self.history.bytes() > HISTORY_BYTES_MAX && script.iter().any(|(_, statement)| statement.kind.writes()) {
            return Err(Failure::new("53100", "the database is full"));
        }
        Ok(script)
    }

    /// Ends the master's own run of the transaction. True if that run stands for the one in order.
    async fn is_adopted(&mut self, finish: &Finish, is_kept: bool) -> Result<bool> {
        let remains = self.master.withdraw(finish.transaction);
        let is_same = matches!(&remains, Remains::Waiting(run)
            if run.is_stable && run.script == finish.script && run.transcript.digest() == finish.digest);
        match remains {
            Remains::Waiting(run) if is_same && is_kept => self.database.adopt(*run).await,
            remains => self.database.discard(remains).await.map(|()| is_same),
        }
    }

    async fn judge(
        &mut self,
        open: &Open,
        script: &[(&Step, Statement<'_>)],
        claimed: &Bytes,
        is_kept: bool,
    ) -> Result<Outcome> {
        let verdict = match self.database.replay(Some(open.snapshot), open.time_ms, script).await? {
            Replayed::Conflict => Verdict::Conflict,
            Replayed::Answers { digest, .. } if digest == claimed => Verdict::Done,
            Replayed::Answers { is_stable: true, .. } if script.iter().all(|(_, it)| it.is_stable) => Verdict::Refuted,
            // A correct master may have given these answers at the time.
            Replayed::Answers { .. } => Verdict::Conflict,
        };
        if verdict != Verdict::Done || !is_kept {
            return self.database.roll_back().await.map(|()| Outcome::of(verdict));
        }
        Ok(self.database.commit().await?.map_or(Outcome::of(verdict), |failure| Outcome::failed(&failure.code)))
    }

    async fn close(&mut self, transaction: u64) -> Result<()> {
        self.database.discard(self.master.withdraw(transaction)).await?;
        let Some(Open { snapshot, .. }) = self.register.open.remove(&transaction) else { return Ok(()) };
        if self.register.open.values().all(|open| open.snapshot != snapshot) {
            self.database.release(snapshot).await?;
        }
        Ok(())
    }

    async fn close_all(&mut self) -> Result<()> {
        while let Some(&transaction) = self.register.open.keys().next() {
            self.close(transaction).await?;
        }
        Ok(())
    }

    /// Open transactions end here, because a replica that starts from the new base could not have their snapshots.
    async fn rebase(&mut self) -> Result<()> {
        self.close_all().await?;
        let mut base = History::default();
        self.schema.iter().for_each(|change| base.push(Record::Schema(change.clone())));
        if self.database.dump(&mut base).await? {
            tracing::info!("a new base of {} bytes replaces {} bytes", base.bytes(), self.history.bytes());
            self.history = base;
        } else {
            tracing::warn!("the tables are too large for a new base: writes end when the log is full");
        }
        self.base_bytes = self.history.bytes();
        Ok(())
    }

    async fn rebuild(replica: &Replica, mut pages: Vec<Bytes>) -> Result<Self> {
        let history = History::from_pages(pages.split_off(pages.len().min(1)));
        let Header { register, base_bytes } = Header::decode(pages.pop().unwrap_or_default())?;
        let master = replica.master();
        let mut database = Database::create(&replica.server.socket(), master.clone()).await?;
        // How many transactions, of the log or open, read each snapshot.
        let (mut readers, mut logged) = (BTreeMap::<u64, usize>::new(), 0);
        register.open.values().for_each(|open| *readers.entry(open.snapshot).or_default() += 1);
        for record in history.records() {
            if let Record::Commit(committed) = record? {
                *readers.entry(committed.snapshot).or_default() += 1;
                logged += 1;
            }
        }
        let mut commits = register.commits.checked_sub(logged).context("the log has more commits than were made")?;
        let mut schema = Vec::new();
        for record in history.records() {
            match record? {
                Record::Schema(change) => schema.extend(redo(&mut database, None, &change).await?),
                Record::Rows(rows) => database.load(&rows).await?,
                Record::Commit(committed) => {
                    if readers.contains_key(&commits) {
                        database.hold(commits).await?;
                    }
                    schema.extend(redo(&mut database, Some(committed.snapshot), &committed).await?);
                    commits += 1;
                    if *readers.entry(committed.snapshot).and_modify(|count| *count -= 1).or_default() == 0 {
                        database.release(committed.snapshot).await?;
                    }
                }
            }
        }
        if readers.contains_key(&commits) {
            database.hold(commits).await?;
        }
        database.settle().await?;
        if base_bytes > 0 {
            tracing::info!("the database is rebuilt from a base and {logged} transactions");
        }
        // The open transactions are not admitted: this replica has lost what it ran of them.
        master.announce(&register);
        Ok(Self { master, database, register, history, base_bytes, schema })
    }
}

/// Commits a transaction of the history again, and gives its change of the schema.
async fn redo(database: &mut Database, snapshot: Option<u64>, committed: &Committed) -> Result<Option<Committed>> {
    let script = inspect(&committed.script).map_err(|failure| anyhow!(failure.message))?;
    database.replay(snapshot, committed.time_ms, &script).await?;
    if let Some(failure) = database.commit().await? {
        bail!("a committed transaction fails now: {}", failure.message);
    }
    Ok(schema_change(&script, committed.time_ms))
}

fn inspect(script: &[Step]) -> Result<Vec<(&Step, Statement<'_>)>, Failure> {
    script.iter().map(|step| Ok((step, sql::inspect(&step.sql)?))).collect()
}

/// The statements that change the schema, if there are any, with the savepoints that may undo them.
fn schema_change(script: &[(&Step, Statement<'_>)], time_ms: u64) -> Option<Committed> {
    let run = script.iter().filter(|(step, _)| step.mode() == Mode::Run);
    run.clone().find(|(_, statement)| statement.kind == Kind::Schema)?;
    let kept = run.filter(|(_, statement)| matches!(statement.kind, Kind::Schema | Kind::Savepoint));
    Some(Committed { snapshot: 0, time_ms, script: kept.map(|(step, _)| (*step).clone()).collect() })
}
