//! What ordered operations do in PostgreSQL: hold snapshots, run transactions again, commit, dump and load.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use bytes::Bytes;

use super::DATABASE;
use super::history::{History, Record, Rows};
use super::master::{Master, Remains, Speculation};
use crate::limits::BASE_BYTES_MAX;
use crate::messages::{Failure, Step, Transcript};
use crate::postgres::{Connection, Role};
use crate::sql::{self, Kind, Statement};

const ROWS_BYTES: usize = 1 << 20;

/// PostgreSQL keeps the syntax trees of all statements of one query in memory.
const JOINED_BYTES_MAX: usize = 256 << 10;

/// How soon ordered work is suspected of waiting for a lock, at a master and at any other replica.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// How long what is in the way may take to give way. Terminating it costs a new process, with cold caches.
const GRACE: Duration = Duration::from_millis(50);

pub struct Database {
    socket: PathBuf,
    ordered: Connection,
    precedence: Precedence,
    /// By the count of commits: the name of the exported snapshot, and the connection that keeps it alive.
    snapshots: BTreeMap<u64, (String, Connection)>,
    /// Connections that held a snapshot. The answer to their ROLLBACK is still to be read.
    holders: Vec<Connection>,
    /// One whose snapshot is released. Its ROLLBACK waits for `settle`, or travels with a `hold` before that.
    released: Option<Connection>,
}

/// The answers of a transaction that was run again.
pub enum Replayed {
    /// They are not stable if one is an error that may come of a commit after the snapshot.
    Answers {
        digest: Bytes,
        is_stable: bool,
    },
    Conflict,
}

impl Database {
    /// Begins with an empty database, in place of any earlier one.
    pub async fn create(socket: &Path, master: Master) -> Result<Self> {
        let mut owner = Connection::open(socket, Role::Owner, "postgres").await?;
        owner.run(&format!("DROP DATABASE IF EXISTS {DATABASE} WITH (FORCE)")).await?;
        owner.run(&format!("CREATE DATABASE {DATABASE}")).await?;
        owner.run(&format!("REVOKE TEMPORARY ON DATABASE {DATABASE} FROM PUBLIC")).await?;
        Ok(Self {
            socket: socket.to_owned(),
            ordered: Connection::open(socket, Role::Ordered, DATABASE).await?,
            precedence: Precedence { owner, master },
            snapshots: BTreeMap::new(),
            holders: Vec::new(),
            released: None,
        })
    }

    /// Keeps the present state as the snapshot of this number, unless there is one, and gives its name.
    pub async fn hold(&mut self, snapshot: u64) -> Result<String> {
        if let Some((name, _)) = self.snapshots.get(&snapshot) {
            return Ok(name.clone());
        }
        let (mut holder, end) = match self.released.take() {
            Some(holder) => (holder, "ROLLBACK;"),
            None => match self.holders.pop() {
                Some(mut holder) => (holder.ready().await.map(|_| holder)?, ""),
                None => (Connection::open(&self.socket, Role::Owner, DATABASE).await?, ""),
            },
        };
        let name = holder.run(&format!("{end} BEGIN; SELECT pg_export_snapshot()")).await?.pop();
        let name = name.context("no snapshot was exported")?;
        let name = String::from_utf8(name.into())?;
        self.snapshots.insert(snapshot, (name.clone(), holder));
        Ok(name)
    }

    pub async fn release(&mut self, snapshot: u64) -> Result<()> {
        if let Some((_, holder)) = self.snapshots.remove(&snapshot) {
            self.settle().await?;
            self.released = Some(holder);
        }
        Ok(())
    }

    /// Lets go of the snapshot that was released last, which keeps old rows from being vacuumed.
    pub async fn settle(&mut self) -> Result<()> {
        if let Some(mut holder) = self.released.take() {
            holder.queue_query("ROLLBACK");
            holder.flush().await?;
            self.holders.push(holder);
        }
        Ok(())
    }

    /// Runs a script in one pipeline, on a held snapshot or the present. `commit` or `roll_back` must follow.
    pub async fn replay(
        &mut self,
        snapshot: Option<u64>,
        time_ms: u64,
        script: &[(&Step, Statement<'_>)],
    ) -> Result<Replayed> {
        let held = snapshot.map(|number| self.snapshots.get(&number).context("a snapshot is not held")).transpose()?;
        let (name, connection) = (held.map(|(name, _)| &name[..]), &mut self.ordered);
        let process = connection.process;
        if let Some(texts) = joinable(script) {
            let mut transcript = Transcript::default();
            let work = connection.run_joined((name, time_ms), &texts, |at, it| transcript.add(it, script[at].1.order));
            match self.precedence.enforce(process, work).await? {
                None => return Ok(Replayed::Answers { digest: transcript.digest(), is_stable: true }),
                Some(failure) if failure.is_conflict() => return Ok(Replayed::Conflict),
                // Only a run step by step tells whose error it is.
                Some(failure) => check_health(&failure)?,
            }
            connection.run("ROLLBACK").await?;
        }
        // Only a ROLLBACK TO goes on after an error.
        let is_synced = |at: usize| script.get(at + 1).is_none_or(|(_, next)| next.kind == Kind::Savepoint);
        connection.queue_begin(name, time_ms);
        for (at, (step, statement)) in script.iter().enumerate() {
            connection.queue_step(step, &statement.sql);
            if is_synced(at) {
                connection.queue_sync();
            }
        }
        let work = async {
            connection.ready().await?;
            let (mut transcript, mut has_conflict, mut is_skipping) = (Transcript::default(), false, false);
            let mut is_stable = true;
            for (at, (step, statement)) in script.iter().enumerate() {
                if !is_skipping {
                    let answer = connection.answer(step.mode()).await?;
                    transcript.add(&answer, statement.order);
                    if let Some(failure) = &answer.failure {
                        check_health(failure)?;
                        has_conflict |= failure.is_conflict();
                        is_stable &= !failure.sees_later_commits();
                        is_skipping = failure.code != Failure::OVERSIZED;
                    }
                }
                if is_synced(at) {
                    connection.ready().await?;
                    is_skipping = false;
                }
            }
            Ok(if has_conflict {
                Replayed::Conflict
            } else {
                Replayed::Answers { digest: transcript.digest(), is_stable }
            })
        };
        self.precedence.enforce(process, work).await
    }

    /// Gives the error if a deferred constraint or an earlier error made it roll back.
    pub async fn commit(&mut self) -> Result<Option<Failure>> {
        let failure = self.precedence.enforce(self.ordered.process, self.ordered.commit()).await?;
        failure.iter().try_for_each(check_health)?;
        Ok(failure)
    }

    pub async fn roll_back(&mut self) -> Result<()> {
        self.ordered.run("ROLLBACK").await.map(drop)
    }

    /// Commits what the master has run. False if it rolled back instead.
    pub async fn adopt(&mut self, mut speculation: Speculation) -> Result<bool> {
        let connection = &mut speculation.connection;
        let failure = self.precedence.enforce(connection.process, connection.commit()).await?;
        self.precedence.master.recycle(speculation.connection);
        Ok(failure.is_none())
    }

    /// Rolls back what the master has run.
    pub async fn discard(&mut self, remains: Remains) -> Result<()> {
        match remains {
            Remains::Nothing => {}
            Remains::Waiting(speculation) => self.precedence.master.roll_back(*speculation).await,
            Remains::Running(process) => self.precedence.terminate(&format!("ARRAY[{process}]")).await?,
        }
        Ok(())
    }

    /// Appends all rows, in an order that depends only on their values. False if they are too many for a base.
    pub async fn dump(&mut self, base: &mut History) -> Result<bool> {
        let connection = &mut self.ordered;
        let process = connection.process;
        let work = async {
            let tables = "SELECT format('public.%I', relname) FROM pg_class \
                          WHERE relkind = 'r' AND relnamespace = 'public'::regnamespace ORDER BY relname";
            for table in connection.run(tables).await? {
                let table = String::from_utf8(table.into())?;
                connection.queue_query(&format!("COPY {table} TO STDOUT"));
                let (mut rows, mut bytes) = (Vec::new(), base.bytes());
                while let Some(row) = connection.value().await? {
                    bytes += row.len() as u64;
                    rows.extend((bytes <= BASE_BYTES_MAX).then_some(row));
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
        };
        self.precedence.enforce(process, work).await
    }

    /// Foreign keys are not checked, because the rows that they name may come later.
    pub async fn load(&mut self, rows: &Rows) -> Result<()> {
        let copy =
            format!("BEGIN; SET LOCAL session_replication_role = replica; COPY {} FROM STDIN; COMMIT", rows.table);
        self.ordered.queue_query(&copy);
        self.ordered.queue_rows(&rows.lines);
        self.ordered.ready().await.map(drop)
    }
}

/// The texts of a script that may go to PostgreSQL as one query.
fn joinable<'a>(script: &'a [(&Step, Statement<'_>)]) -> Option<Vec<&'a str>> {
    let mut bytes = 0;
    let text = |(step, statement): &'a (&Step, Statement<'_>)| {
        bytes += statement.sql.len();
        let is_simple = step.is_plain() && matches!(statement.kind, Kind::Read | Kind::Write);
        (is_simple && bytes <= JOINED_BYTES_MAX && sql::is_self_contained(&statement.sql)).then_some(&*statement.sql)
    };
    script.iter().map(text).collect()
}

/// Lets ordered work go before speculative transactions, which only this replica has.
struct Precedence {
    owner: Connection,
    master: Master,
}

impl Precedence {
    /// Waits for the work of this process, and ends every transaction or autovacuum that blocks it.
    async fn enforce<T>(&mut self, process: u32, work: impl Future<Output = Result<T>>) -> Result<T> {
        let mut work = std::pin::pin!(work);
        let mut pause = if self.master.is_busy() { PAUSE_MIN } else { PAUSE_MAX };
        let mut blocked_since = None;
        loop {
            if let Ok(result) = tokio::time::timeout(pause, &mut work).await {
                return result;
            }
            if is_running(process) {
                blocked_since = None;
            } else if blocked_since.get_or_insert_with(Instant::now).elapsed() > GRACE {
                self.terminate(&format!("pg_blocking_pids({process})")).await?;
            } else {
                for blocker in self.owner.run(&format!("SELECT unnest(pg_blocking_pids({process}))")).await? {
                    self.master.evict(std::str::from_utf8(&blocker)?.parse()?).await;
                }
            }
            pause = PAUSE_MAX.min(pause + PAUSE_MIN);
        }
    }

    async fn terminate(&mut self, processes: &str) -> Result<()> {
        let sql = format!(
            "SELECT pid FROM unnest({processes}) pid WHERE CASE \
             WHEN (SELECT usesysid FROM pg_stat_get_activity(pid)) = 'owner'::regrole THEN false \
             ELSE pg_terminate_backend(pid) END"
        );
        for process in self.owner.run(&sql).await? {
            self.master.forget(std::str::from_utf8(&process)?.parse()?);
        }
        Ok(())
    }
}

/// Whether the kernel says that it waits for nothing but a processor. That is far cheaper to ask than PostgreSQL.
fn is_running(process: u32) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    status.rsplit_once(") ").is_some_and(|(_, fields)| fields.starts_with('R'))
}

/// A full disk or memory is this replica's own trouble. It must stop, because its verdict would differ.
fn check_health(failure: &Failure) -> Result<()> {
    if ["53", "57", "58", "XX001", "XX002"].iter().any(|class| failure.code.starts_with(class)) {
        bail!("PostgreSQL says: {}", failure.message);
    }
    Ok(())
}
