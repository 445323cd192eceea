//! Opens and closes transactions as the ordered operations demand, and holds the snapshots on which they run.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Result;

use super::precedence::Precedence;
use super::register::{Open, Register};
use super::runs::Runs;
use crate::postgres::{Connection, Role};

pub struct Transactions {
    pub runs: Arc<Runs>,
    pub precedence: Precedence,
    database: &'static str,
    /// For each number of commits: the name of the exported snapshot, and the connection that keeps the snapshot alive.
    snapshots: BTreeMap<u64, (String, Connection)>,
    /// Idle connections that have held a snapshot. The answer to their ROLLBACK is still to be read.
    holders: Vec<Connection>,
    /// A connection whose snapshot is released. Its ROLLBACK is sent at the end of the ordered operation, or before
    /// that together with the query that exports the next snapshot.
    released: Option<Connection>,
}

impl Transactions {
    /// Starts without any transactions, and rolls back all that the replica was running.
    pub fn new(runs: &Arc<Runs>, database: &'static str) -> Self {
        let runs = Arc::clone(runs);
        runs.clear(database == crate::postgres::DATABASE);
        let (precedence, (snapshots, holders, released)) = (Precedence::new(Arc::clone(&runs)), Default::default());
        Self { runs, precedence, database, snapshots, holders, released }
    }

    /// Prepares to run the statements of a transaction. `is_present` says that the database is at the transaction's
    /// snapshot.
    pub async fn admit(&mut self, transaction: u64, open: Open, is_present: bool) -> Result<()> {
        if is_present {
            self.hold(open.snapshot).await?;
        }
        let snapshot = self.snapshot(open.snapshot).map(str::to_owned);
        self.runs.admit(transaction, open, snapshot);
        Ok(())
    }

    pub async fn close(&mut self, register: &mut Register, transaction: u64) -> Result<()> {
        self.runs.close(transaction).await;
        match register.open.remove(&transaction) {
            Some(Open { snapshot, .. }) if register.open.values().all(|open| open.snapshot != snapshot) => {
                self.release(snapshot).await
            }
            _ => Ok(()),
        }
    }

    pub async fn close_all(&mut self, register: &mut Register) -> Result<()> {
        while let Some(&transaction) = register.open.keys().next() {
            self.close(register, transaction).await?;
        }
        Ok(())
    }

    /// Ends every snapshot in the database except that of the PostgreSQL process `process`, even an operator's.
    pub async fn end_all_snapshots(&mut self, process: u32) -> Result<()> {
        (self.snapshots, self.holders, self.released) = Default::default();
        let has_snapshot = "coalesce(backend_xmin, backend_xid) IS NOT NULL";
        self.precedence
            .terminate(&format!("datname = '{}' AND pid <> {process} AND {has_snapshot}", self.database))
            .await
    }

    /// PostgreSQL's name for the exported snapshot after this many commits, if the replica holds it.
    pub fn snapshot(&self, snapshot: u64) -> Option<&str> {
        self.snapshots.get(&snapshot).map(|(name, _)| &name[..])
    }

    /// Exports the current state as the snapshot with this number, unless that snapshot is held already.
    pub async fn hold(&mut self, snapshot: u64) -> Result<()> {
        let mut since = None;
        while !self.snapshots.contains_key(&snapshot) {
            if let Err(error) = self.export(snapshot).await {
                self.runs.make_room(error, &mut since).await?;
            }
        }
        Ok(())
    }

    async fn export(&mut self, snapshot: u64) -> Result<()> {
        let (mut holder, end) = match self.released.take() {
            Some(holder) => (holder, "ROLLBACK;"),
            None => match self.holders.pop() {
                Some(mut holder) => (holder.ready().await.map(|_| holder)?, ""),
                None => (Connection::open(self.runs.socket(), Role::Owner, self.database).await?, ""),
            },
        };
        let name = holder.text(&format!("{end} BEGIN; SELECT pg_export_snapshot()")).await?;
        self.snapshots.insert(snapshot, (name, holder));
        Ok(())
    }

    pub async fn release(&mut self, snapshot: u64) -> Result<()> {
        if let Some((_, holder)) = self.snapshots.remove(&snapshot) {
            self.end_released_snapshot().await?;
            self.released = Some(holder);
        }
        Ok(())
    }

    /// Finishes an ordered operation: publishes the counts of opened and committed transactions, and ends a snapshot
    /// that no transaction needs any more.
    pub async fn settle(&mut self, register: &Register) -> Result<()> {
        self.runs.announce(register);
        self.end_released_snapshot().await
    }

    /// Ends the released snapshot, if any, because a snapshot keeps old rows from being vacuumed.
    async fn end_released_snapshot(&mut self) -> Result<()> {
        if let Some(mut holder) = self.released.take() {
            holder.queue_query("ROLLBACK");
            holder.flush().await?;
            self.holders.push(holder);
        }
        Ok(())
    }
}
