//! Resolves lock conflicts in PostgreSQL by priority. Ordered work goes first, then runs that check another replica's
//! answers, and last the first runs of statements for a proxy.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use tokio::sync::Mutex;

use super::database::Database;
use super::runs::{Rank, Runs};
use crate::postgres::{Connection, Role, process_state};

/// How soon a statement is suspected of waiting for a lock, if transactions of lower priority are running. Otherwise
/// `PAUSE_MAX` applies.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// How long a blocking session gets to give way before it is terminated. Terminating it costs a new process, with cold
/// caches.
pub const GRACE: Duration = Duration::from_millis(50);

/// How long a replica waits for a lock when it runs a transaction again to check it. Two such transactions may wait for
/// each other at different replicas, where no PostgreSQL sees the deadlock.
const CHECK_WAIT_MAX: Duration = Duration::from_secs(2);

/// Ends the PostgreSQL sessions that block work of higher priority. Each tokio runtime has its own instance, since a
/// connection works only while the runtime that opened it runs.
pub struct Precedence {
    runs: Arc<Runs>,
    owner: Mutex<Option<Connection>>,
}

impl Precedence {
    pub fn new(runs: Arc<Runs>) -> Self {
        Self { runs, owner: Mutex::default() }
    }

    /// Waits for `work`, which runs in the PostgreSQL process `process`, and rolls back the transactions of lower
    /// priority than `rank` that block it.
    pub async fn enforce<T>(&self, process: u32, rank: Rank, work: impl Future<Output = Result<T>>) -> Result<T> {
        let mut work = std::pin::pin!(work);
        let mut pause = if self.runs.has_runs_below(rank) { PAUSE_MIN } else { PAUSE_MAX };
        let mut blocked = (Vec::new(), Instant::now());
        loop {
            if let Ok(result) = tokio::time::timeout(pause, &mut work).await {
                return result;
            }
            let blocking = format!("SELECT unnest(pg_blocking_pids({process}))");
            let blockers = if is_running(process) { Vec::new() } else { processes(self.run(&blocking).await?)? };
            if blockers.is_empty() || blockers != blocked.0 {
                blocked = (blockers, Instant::now());
            }
            for blocker in &blocked.0 {
                // Cancel the statement of a blocking session, which may be waiting for a lock itself. Check again that
                // it blocks, because its process may already serve another transaction.
                if self.runs.evict(*blocker, rank).await {
                    let cancel = format!("SELECT pg_cancel_backend({blocker}) WHERE {blocker} IN ({blocking})");
                    self.run(&cancel).await?;
                }
            }
            // Terminate the sessions that still block ordered work after the grace period. This ends autovacuum too,
            // but never an operator's session.
            if rank == Rank::Ordered && blocked.1.elapsed() > GRACE {
                self.terminate(&format!(
                    "pid = ANY (pg_blocking_pids({process})) AND usename IS DISTINCT FROM 'owner'"
                ))
                .await?;
            }
            ensure!(rank == Rank::Ordered || blocked.1.elapsed() < CHECK_WAIT_MAX, "another check holds a lock");
            pause = if blocked.0.is_empty() { PAUSE_MAX.min(pause + PAUSE_MIN) } else { PAUSE_MIN };
        }
    }

    /// Does ordered work on the database ahead of all unordered transactions, which are rolled back if they hold locks
    /// that it needs or fill PostgreSQL's lock table.
    pub async fn run_ordered<T>(
        &self,
        database: &mut Database,
        work: impl AsyncFn(&mut Database) -> Result<T>,
    ) -> Result<T> {
        let (process, mut since) = (database.connection.process, None);
        loop {
            // Retry only errors of the work. An error while ending the blocking sessions leaves the work half done, and
            // is returned at once.
            match self.enforce(process, Rank::Ordered, async { Ok(work(database).await) }).await? {
                Err(error) => self.runs.make_room(error, &mut since).await?,
                done => return done,
            }
            database.roll_back().await?;
        }
    }

    /// Ends the sessions that meet a condition on `pg_stat_activity`, and waits until they are gone.
    pub async fn terminate(&self, condition: &str) -> Result<()> {
        let sql =
            format!("SELECT pid FROM pg_stat_activity WHERE CASE WHEN {condition} THEN pg_terminate_backend(pid) END");
        let ended = processes(self.run(&sql).await?)?;
        ended.iter().for_each(|process| self.runs.forget(*process));
        let left = format!("SELECT pid FROM pg_stat_activity WHERE pid = ANY (ARRAY{ended:?})");
        while !ended.is_empty() && !self.run(&left).await?.is_empty() {
            tokio::time::sleep(PAUSE_MIN).await;
        }
        Ok(())
    }

    /// Cancels the statement that the PostgreSQL process `process` is running.
    pub async fn cancel(&self, process: u32) -> Result<()> {
        self.run(&format!("SELECT pg_cancel_backend({process})")).await.map(drop)
    }

    async fn run(&self, sql: &str) -> Result<Vec<Bytes>> {
        let mut since = None;
        loop {
            match self.try_run(sql).await {
                Err(error) => self.runs.make_room(error, &mut since).await?,
                values => return values,
            }
        }
    }

    /// Runs `sql` as the superuser. If the future is dropped, the connection is dropped with it and not reused.
    async fn try_run(&self, sql: &str) -> Result<Vec<Bytes>> {
        let mut kept = self.owner.lock().await;
        let mut owner = match kept.take() {
            Some(owner) => owner,
            None => Connection::open(self.runs.socket(), Role::Owner, "postgres").await?,
        };
        let values = owner.run(sql).await?;
        *kept = Some(owner);
        Ok(values)
    }
}

fn processes(values: Vec<Bytes>) -> Result<Vec<u32>> {
    values.iter().map(|value| Ok(std::str::from_utf8(value)?.parse()?)).collect()
}

/// Whether the kernel shows the process as runnable, and so not waiting for a lock. That is far cheaper than asking
/// PostgreSQL.
fn is_running(process: u32) -> bool {
    process_state(process) == Some('R')
}
