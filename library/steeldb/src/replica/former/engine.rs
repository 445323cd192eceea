//! The ordered operations of release 0.2.0, on a database that is rebuilt from a dump of all rows (the base) and a log
//! of statements.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use prost::Message;
use replicated_service::{At, State};

use super::history::{Committed, History, Record, Rows};
use super::rules::Kind;
use super::{Script, check_health};
use crate::effects::{Segment, Statement, Table};
use crate::limits::SPARES;
use crate::limits::former::{BASE_BYTES_MAX, HISTORY_BYTES_MAX, LOG_BYTES_MIN};
use crate::messages::{Action, Finish, Mode, Operation, Outcome, Verdict};
use crate::postgres::{Connection, FORMER_DATABASE, Role, create_database};
use crate::protocol::{Report, Session};
use crate::replica::database::Database;
use crate::replica::register::{Open, Register, micros, owner};
use crate::replica::run::{Beginning, Dialect, Run};
use crate::replica::runs::{Rank, Runs};
use crate::replica::transactions::Transactions;
use crate::sql::{self, Scope};

const ROWS_BYTES: usize = 1 << 20;

const TABLES: &str = "SELECT format('public.%I', relname) FROM pg_class \
                      WHERE relkind = 'r' AND relnamespace = 'public'::regnamespace ORDER BY relname";

/// The first page of a checkpoint. The other pages hold the dump of all rows, and the log of later commits.
#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(message, required, tag = "1")]
    register: Register,
    /// The size of the dump of rows and the log of commits together, right after they were last due to be compacted
    /// into a new dump.
    #[prost(uint64, tag = "2")]
    base_bytes: u64,
}

/// The state with which every group begins.
pub fn initial_state() -> State {
    State::from(Header::default().encode_to_vec())
}

pub struct Engine {
    pub register: Register,
    transactions: Transactions,
    /// The PostgreSQL connection for ordered statements. `None` while it is lent out to run a transaction.
    ordered: Option<Connection>,
    history: History,
    base_bytes: u64,
    /// Every change of the schema so far. A new dump of the tables begins with these.
    schema: Vec<Committed>,
}

impl Engine {
    pub fn state(&self) -> State {
        let header = Header { register: self.register.clone(), base_bytes: self.base_bytes };
        State::from_pages([header.encode_to_vec().into()].into_iter().chain(self.history.pages()).collect())
    }

    pub async fn execute(&mut self, operation: Bytes, at: &At<'_>) -> Result<Outcome> {
        let (owner, time_ms) = (owner(at.client(), at.caller()), micros(at) / 1000);
        for transaction in self.register.expired(time_ms) {
            self.close(transaction).await?;
        }
        let Ok(Operation { action, aborted, wants_spares }) = Operation::decode(operation) else {
            return Ok(Outcome::failed("08P01"));
        };
        for transaction in aborted {
            if self.register.owned(transaction, &owner).is_some() {
                self.close(transaction).await?;
            }
        }
        let open = Open { owner: owner.clone(), time_ms, ..Open::default() };
        let mut outcome = match action {
            Some(Action::Begin(())) => match self.begin(Register::begin, &open).await? {
                Some(transaction) => Outcome { transaction, ..Outcome::of(Verdict::Done) },
                None => Outcome::failed("53300"),
            },
            Some(Action::Finish(finish)) => match self.register.owned(finish.transaction, &owner) {
                Some(open) => self.finish(open.clone(), &finish).await?,
                None => Outcome::of(Verdict::Conflict),
            },
            Some(Action::Depose(term)) => Outcome::of(self.register.decide_deposal(term, at)),
            None => Outcome::of(Verdict::Done),
        };
        for _ in 0..if wants_spares { SPARES } else { 0 } {
            outcome.spares.extend(self.begin(Register::begin_spare, &open).await?);
        }
        self.transactions.settle(&self.register).await?;
        Ok(self.register.complete(outcome, at))
    }

    async fn begin(&mut self, enter: fn(&mut Register, Open) -> Option<u64>, open: &Open) -> Result<Option<u64>> {
        let open = Open { snapshot: self.register.commits, ..open.clone() };
        let Some(transaction) = enter(&mut self.register, open.clone()) else { return Ok(None) };
        self.transactions.admit(transaction, open, true).await.map(|()| Some(transaction))
    }

    async fn close(&mut self, transaction: u64) -> Result<()> {
        self.transactions.close(&mut self.register, transaction).await
    }

    async fn finish(&mut self, open: Open, finish: &Finish) -> Result<Outcome> {
        let is_full = |script: &Script| {
            self.history.bytes() > HISTORY_BYTES_MAX && script.steps.iter().any(|(_, it)| it.kind.writes())
        };
        let script = match Script::of(finish) {
            Ok(script) if is_full(&script) => {
                return self.close(finish.transaction).await.map(|()| Outcome::failed("53100"));
            }
            Ok(script) => script,
            Err(failure) => return self.close(finish.transaction).await.map(|()| Outcome::failed(&failure.code)),
        };
        self.transactions.runs.close(finish.transaction).await;
        let verdict = self.replay(Some(open.snapshot), open.time_ms, &script).await?;
        let outcome = if verdict == Verdict::Done && script.is_kept {
            self.commit().await?.map_or(Outcome::of(verdict), |error| Outcome::failed(&error.code))
        } else {
            self.connection()?.run("ROLLBACK").await.map(|_| Outcome::of(verdict))?
        };
        self.close(finish.transaction).await?;
        if !script.is_kept {
            self.register.checks += 1;
            self.transactions.runs.verdicts.remember(self.register.checks, verdict);
            return Ok(Outcome { check: self.register.checks, ..Outcome::of(Verdict::Checked) });
        }
        if outcome.verdict() != Verdict::Done {
            return Ok(outcome);
        }
        self.register.commits += 1;
        self.schema.extend(schema_change(&script, open.time_ms));
        if script.ends_all() {
            self.transactions.close_all(&mut self.register).await?;
        }
        self.history.push(Record::Commit(Committed {
            snapshot: open.snapshot,
            time_ms: open.time_ms,
            script: finish.script.clone(),
        }));
        if self.history.bytes() - self.base_bytes > self.base_bytes.max(LOG_BYTES_MIN) {
            self.rebase().await?;
        }
        Ok(outcome)
    }

    fn connection(&mut self) -> Result<&mut Connection> {
        self.ordered.as_mut().context("the connection to PostgreSQL is lost")
    }

    /// Runs a transaction's statements on the given snapshot, or else on the current state, and leaves the transaction
    /// open.
    async fn replay(&mut self, snapshot: Option<u64>, time_ms: u64, script: &Script<'_>) -> Result<Verdict> {
        let connection = self.ordered.take().context("the connection to PostgreSQL is lost")?;
        let snapshot =
            snapshot.map(|number| self.transactions.snapshot(number).context("a snapshot is not held")).transpose()?;
        let (open, session, charge) =
            (&Open { time_ms, ..Open::default() }, &Session::default(), self.transactions.runs.budget.charge());
        let mut run = Run::begin(
            connection,
            Beginning { dialect: Dialect::Former, snapshot, open, session, catalog: None, charge },
        );
        let verdict = script.run_and_compare(&mut run, Dialect::Former, &self.transactions.precedence).await?;
        self.ordered = Some(run.connection);
        Ok(verdict)
    }

    /// Commits the open transaction. Returns the error if a deferred constraint or an earlier error made it roll back.
    async fn commit(&mut self) -> Result<Option<Report>> {
        let connection = self.ordered.as_mut().context("the connection to PostgreSQL is lost")?;
        connection.queue_query("COMMIT");
        match self.transactions.precedence.enforce(connection.process, Rank::Ordered, connection.tags()).await {
            Ok(tags) => Ok((tags != ["COMMIT"]).then(|| Report::new("25P02", "a statement had failed"))),
            Err(error) => error.downcast().and_then(|report| check_health(&report).map(|()| Some(report))),
        }
    }

    /// Replaces the dump of rows and the log of commits with a new dump. All open transactions end, because a replica
    /// that starts from the new dump could not have their snapshots.
    async fn rebase(&mut self) -> Result<()> {
        self.transactions.close_all(&mut self.register).await?;
        let mut base = History::default();
        self.schema.iter().for_each(|change| base.push(Record::Schema(change.clone())));
        let connection = self.ordered.as_mut().context("the connection to PostgreSQL is lost")?;
        if self.transactions.precedence.enforce(connection.process, Rank::Ordered, dump(connection, &mut base)).await? {
            tracing::info!("a new base of {} bytes replaces {} bytes", base.bytes(), self.history.bytes());
            self.history = base;
        } else {
            tracing::warn!("the tables are too large for a new base: upgrade the proxies before the log is full");
        }
        self.base_bytes = self.history.bytes();
        Ok(())
    }

    pub async fn rebuild(runs: &Arc<Runs>, mut pages: Vec<Bytes>) -> Result<Self> {
        let history = History::from_pages(pages.split_off(pages.len().min(1)));
        let Header { register, base_bytes } = Header::decode(pages.pop().unwrap_or_default())?;
        let transactions = Transactions::new(runs, FORMER_DATABASE);
        let socket = transactions.runs.socket();
        create_database(
            &mut Connection::open(socket, Role::Owner, "postgres").await?,
            FORMER_DATABASE,
            "TEMPLATE template0",
        )
        .await?;
        Connection::open(socket, Role::Owner, FORMER_DATABASE).await?.run(include_str!("setup.sql")).await?;
        let ordered = Some(Connection::open(socket, Role::Ordered, FORMER_DATABASE).await?);
        let mut engine =
            Self { register, transactions, ordered, history: History::default(), base_bytes, schema: Vec::new() };
        engine.redo_all(&history).await?;
        // Do not let proxies continue the open transactions at this replica, because it has lost the statements that it
        // had run for them.
        engine.transactions.settle(&engine.register).await?;
        Ok(Self { history, ..engine })
    }

    async fn redo_all(&mut self, history: &History) -> Result<()> {
        // For each snapshot, how many logged or open transactions read it.
        let (mut readers, mut logged) = (BTreeMap::<u64, usize>::new(), 0);
        self.register.open.values().for_each(|open| *readers.entry(open.snapshot).or_default() += 1);
        for record in history.records() {
            if let Record::Commit(committed) = record? {
                *readers.entry(committed.snapshot).or_default() += 1;
                logged += 1;
            }
        }
        let mut commits =
            self.register.commits.checked_sub(logged).context("the log has more commits than were made")?;
        let mut loader = Connection::open(self.transactions.runs.socket(), Role::Apply, FORMER_DATABASE).await?;
        for record in history.records() {
            match record? {
                Record::Schema(change) => self.redo(None, &change).await?,
                // Foreign keys are not checked while loading, because the rows that they refer to may come later.
                Record::Rows(Rows { table, lines }) => {
                    loader.queue_query(&format!("COPY {table} FROM STDIN"));
                    loader.queue_input(&lines);
                    loader.ready().await?;
                }
                Record::Commit(committed) => {
                    if readers.contains_key(&commits) {
                        self.transactions.hold(commits).await?;
                    }
                    self.redo(Some(committed.snapshot), &committed).await?;
                    commits += 1;
                    if *readers.entry(committed.snapshot).and_modify(|count| *count -= 1).or_default() == 0 {
                        self.transactions.release(committed.snapshot).await?;
                    }
                }
            }
        }
        if readers.contains_key(&commits) { self.transactions.hold(commits).await } else { Ok(()) }
    }

    async fn redo(&mut self, snapshot: Option<u64>, committed: &Committed) -> Result<()> {
        let script = Script::unclaimed(&committed.script).map_err(|failure| anyhow!(failure.message))?;
        self.replay(snapshot, committed.time_ms, &script).await?;
        if let Some(error) = self.commit().await? {
            bail!("a committed transaction fails now: {}", error.message);
        }
        self.schema.extend(schema_change(&script, committed.time_ms));
        Ok(())
    }

    /// Copies this release's schema and rows into an empty database of the current format.
    pub async fn hand_over(&mut self, database: &mut Database) -> Result<()> {
        self.transactions.close_all(&mut self.register).await?;
        for Committed { time_ms, script, .. } in &self.schema {
            database.connection.run("BEGIN").await?;
            for (written, statement) in Script::unclaimed(script).map_err(|failure| anyhow!(failure.message))?.steps {
                let mut step = written.clone();
                step.sql = sql::in_schema_change(&sql::in_former_schema_change(&written.sql)).into_owned();
                let result = if statement.kind == Kind::Schema {
                    let settings = r#"{"search_path": "public"}"#.to_owned();
                    database
                        .run_statement(
                            &Statement { step, settings, time_us: time_ms * 1000, sequences: Vec::new() },
                            Scope::Schema,
                        )
                        .await
                } else {
                    database.connection.queue_single(&step);
                    database.connection.tags().await.map(drop)
                };
                // Ignore an ordinary error: the statement failed in its original transaction too, and a ROLLBACK TO
                // follows.
                result.or_else(|error| check_health(&error.downcast()?))?;
            }
            database.connection.queue_query("COMMIT");
            ensure!(database.connection.tags().await? == ["COMMIT"], "a change of the schema fails now: {script:?}");
        }
        let connection = self.connection()?;
        for name in connection.run(TABLES).await? {
            let name = String::from_utf8(name.into())?;
            connection.queue_query(&format!("SELECT ROW(t.*)::text FROM ONLY {name} t"));
            let (mut new, mut bytes, mut has_more) = (Vec::new(), 0, true);
            while has_more {
                let row = connection.row().await?;
                has_more = row.is_some();
                new.extend(row.into_iter().flatten().flatten().inspect(|text| bytes += text.len()));
                if bytes >= ROWS_BYTES || !has_more {
                    let tables = vec![Table { name: name.clone(), new: std::mem::take(&mut new), ..Table::default() }];
                    database.load(&Segment { tables, ..Segment::default() }).await?;
                    bytes = 0;
                }
            }
        }
        Ok(())
    }
}

/// Appends all rows to `base`, in an order that depends only on their values. Returns `false` if they exceed the size
/// limit of that dump.
async fn dump(connection: &mut Connection, base: &mut History) -> Result<bool> {
    for table in connection.run(TABLES).await? {
        let table = String::from_utf8(table.into())?;
        connection.queue_query(&format!("COPY {table} TO STDOUT"));
        let (mut rows, mut bytes) = (Vec::new(), base.bytes());
        while let Some(row) = connection.row().await? {
            let line = row.into_iter().flatten().next().unwrap_or_default();
            bytes += line.len() as u64;
            rows.extend((bytes <= BASE_BYTES_MAX).then_some(line));
        }
        if bytes > BASE_BYTES_MAX {
            return Ok(false);
        }
        rows.sort_unstable();
        let mut lines = Vec::new();
        for (count, row) in (1..).zip(&rows) {
            lines.extend_from_slice(row);
            if lines.len() >= ROWS_BYTES || count == rows.len() {
                base.push(Record::Rows(Rows { table: table.clone(), lines: std::mem::take(&mut lines) }));
            }
        }
    }
    Ok(true)
}

/// The statements that change the schema, if there are any, with the savepoints that may undo them.
fn schema_change(script: &Script, time_ms: u64) -> Option<Committed> {
    let run = script.steps.iter().filter(|(step, _)| step.mode() == Mode::Run);
    run.clone().find(|(_, statement)| statement.kind == Kind::Schema)?;
    let kept = run.filter(|(_, statement)| matches!(statement.kind, Kind::Schema | Kind::Savepoint));
    Some(Committed { snapshot: 0, time_ms, script: kept.map(|(step, _)| (*step).clone()).collect() })
}
