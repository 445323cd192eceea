//! This replica's runs of the open transactions (their uncommitted executions in PostgreSQL), and the rules by which a
//! run gives way to other work.
//!
//! A run can be ended at any time, since the proxy has everything that is needed to begin it again.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::watch;

use super::budget::{Budget, Charge};
use super::catalog::Catalog;
use super::register::{Open, Owner, Register};
use super::run::{Beginning, Dialect, Run};
use super::verdicts::Verdicts;
use crate::limits::SCRIPT_BYTES_MAX;
use crate::postgres::{Connection, DATABASE, Ended, FORMER_DATABASE, Role};
use crate::protocol::{Report, Session, Status};

/// How long the replica's own work, after failing for lack of locks, memory or disk, waits for rolled-back transactions
/// to free them. It is retried every `ROOM_PAUSE`.
const ROOM_WAIT_MAX: Duration = Duration::from_secs(30);
const ROOM_PAUSE: Duration = Duration::from_millis(20);
const CHECKS_SPARED_FOR: Duration = Duration::from_secs(2);

pub struct Runs {
    socket: PathBuf,
    pub progress: watch::Sender<Progress>,
    pub budget: Budget,
    pub verdicts: Verdicts,
    state: Mutex<State>,
}

/// How far this replica has executed the ordered operations: the counts of opened, committed and checked transactions.
#[derive(Default)]
pub struct Progress {
    pub begun: u64,
    pub commits: u64,
    pub checks: u64,
    /// Whether the group has left the database of release 0.2.0.
    pub is_current: bool,
    pub applying: Option<Applying>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Applying {
    Rows,
    /// The replica is applying the row changes of a transaction that had advisory locks.
    RowsOfHolder,
    /// The replica is applying a change of the schema. No unordered transaction may run meanwhile.
    Schema,
}

/// The priority of work on the database. If a transaction of lower priority holds a lock that the work needs, that
/// transaction is rolled back.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    Speculation,
    Check,
    Ordered,
}

#[derive(Default)]
struct State {
    slots: BTreeMap<u64, Slot>,
    /// Connections outside any transaction.
    idle: Vec<Connection>,
    /// What the replica knows of the schema, shared by all open transactions. One copy is enough, since a change of the
    /// schema ends them all.
    catalog: Option<Arc<Catalog>>,
}

struct Slot {
    open: Open,
    /// The name of the exported snapshot. `None` if this replica has started after the snapshot was taken.
    snapshot: Option<String>,
    rank: Rank,
    process: Option<u32>,
    /// The transaction's uncommitted execution in PostgreSQL, kept between the proxy's requests. A request takes it out
    /// while it uses it.
    run: Option<Box<Run>>,
    turn: Option<Arc<Turn>>,
    /// The parts so far of a long list of statements that the proxy is uploading. `effects` holds the encoded changes
    /// that the replica has endorsed.
    inbox: Option<(Vec<u8>, Charge)>,
    effects: Bytes,
    was_asked: bool,
}

/// One request's exclusive use of a transaction's PostgreSQL connection. Work of higher priority, or a later request,
/// can revoke it.
#[derive(Default)]
pub struct Turn {
    pub is_evicted: watch::Sender<bool>,
    /// Whether a commit was applied while the request ran. The request's statements may have waited for that
    /// transaction's locks.
    pub overlaps_commit: AtomicBool,
}

impl Slot {
    /// Takes the transaction's execution out, to be rolled back. If a request is using it, tells that request to end it
    /// instead.
    fn evict(&mut self) -> Option<Box<Run>> {
        self.turn.take().iter().for_each(|turn| _ = turn.is_evicted.send_replace(true));
        self.process = None;
        self.run.take()
    }
}

impl State {
    fn slot(&mut self, transaction: u64, owner: &Owner) -> Result<&mut Slot, Status> {
        self.slots.get_mut(&transaction).filter(|slot| slot.open.owner == *owner).ok_or(Status::Closed)
    }

    fn slot_of_turn(&mut self, transaction: u64, turn: &Arc<Turn>) -> Option<&mut Slot> {
        self.slots.get_mut(&transaction).filter(|slot| slot.turn.as_ref().is_some_and(|it| Arc::ptr_eq(it, turn)))
    }
}

impl Runs {
    pub fn new(socket: PathBuf) -> Self {
        Self {
            socket,
            progress: watch::Sender::default(),
            budget: Budget::default(),
            verdicts: Verdicts::default(),
            state: Mutex::default(),
        }
    }

    pub fn socket(&self) -> &Path {
        &self.socket
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn admit(&self, transaction: u64, open: Open, snapshot: Option<String>) {
        let (rank, effects) = (Rank::Speculation, Bytes::new());
        let slot =
            Slot { open, snapshot, rank, process: None, run: None, turn: None, inbox: None, effects, was_asked: false };
        self.state().slots.insert(transaction, slot);
    }

    /// Rolls back a transaction that an ordered operation has closed, and forgets it.
    pub async fn close(&self, transaction: u64) {
        let run = self.state().slots.remove(&transaction).and_then(|mut slot| slot.evict());
        self.roll_back(run).await;
    }

    /// Forgets all transactions and idle connections, because the database is replaced.
    pub fn clear(&self, is_current: bool) {
        self.progress.send_replace(Progress { is_current, ..Progress::default() });
        std::mem::take(&mut *self.state()).slots.values_mut().for_each(|slot| drop(slot.evict()));
    }

    /// Publishes the counts of opened, committed and checked transactions after an ordered operation, which wakes the
    /// requests that wait for them.
    pub fn announce(&self, register: &Register) {
        let Register { begun, commits, checks, .. } = *register;
        self.progress.send_modify(|progress| {
            *progress = Progress { begun, commits, checks, is_current: progress.is_current, applying: None }
        });
    }

    /// Announces that a commit is about to be applied. Before a change of the schema, also rolls back all unordered
    /// transactions.
    pub async fn preempt(&self, applying: Applying) {
        self.progress.send_modify(|progress| progress.applying = Some(applying));
        let mut evicted = Vec::new();
        {
            let mut state = self.state();
            let turns = state.slots.values().filter_map(|slot| slot.turn.as_ref());
            turns.for_each(|turn| turn.overlaps_commit.store(true, Ordering::Relaxed));
            if applying == Applying::Schema {
                evicted.extend(state.slots.values_mut().filter_map(Slot::evict));
                state.catalog = None;
            }
        }
        for run in evicted {
            self.roll_back(Some(run)).await;
        }
    }

    /// Rolls back unordered transactions if the replica's own work has failed for lack of locks, memory or disk, which
    /// they may have taken. On `Ok` the caller must try the work again. Any other error is returned, and so is a lack
    /// that lasts.
    pub async fn make_room(&self, error: anyhow::Error, since: &mut Option<Instant>) -> anyhow::Result<()> {
        let report = error.downcast_ref::<Report>().or(error.downcast_ref::<Ended>().map(|ended| &ended.0));
        let waited = since.get_or_insert_with(Instant::now).elapsed();
        if !report.is_some_and(Report::is_lack_of_room) || waited > ROOM_WAIT_MAX {
            return Err(error);
        }
        // Roll back the transactions that only answer statements first. Those that are being checked for a commit go
        // last, because an endorsement relies on its locks.
        let must_go = |slot: &&mut Slot| slot.rank == Rank::Speculation || waited > CHECKS_SPARED_FOR;
        let evicted: Vec<_> = self.state().slots.values_mut().filter(must_go).filter_map(Slot::evict).collect();
        for run in evicted {
            self.roll_back(Some(run)).await;
        }
        tokio::time::sleep(ROOM_PAUSE).await;
        Ok(())
    }

    /// Whether any transaction of lower priority than `rank` has a PostgreSQL session, and so could block work of this
    /// rank.
    pub fn has_runs_below(&self, rank: Rank) -> bool {
        self.state().slots.values().any(|slot| slot.process.is_some() && slot.rank < rank)
    }

    /// Rolls back the transaction in the PostgreSQL process `process`, if its priority is below `by`. Returns `true` if
    /// the transaction is in a statement, which must end first.
    pub async fn evict(&self, process: u32, by: Rank) -> bool {
        let is_meant = |slot: &&mut Slot| slot.process == Some(process) && slot.rank < by;
        let Some(run) = self.state().slots.values_mut().find(is_meant).map(Slot::evict) else { return false };
        let is_busy = run.is_none();
        self.roll_back(run).await;
        is_busy
    }

    /// Drops the idle connection to a PostgreSQL process that was terminated.
    pub fn forget(&self, process: u32) {
        self.state().idle.retain(|connection| connection.process != process);
    }

    /// Rolls back the transactions of a proxy that has disconnected, which frees their locks.
    pub fn abandon(&self, owner: &Owner) {
        for slot in self.state().slots.values_mut().filter(|slot| slot.open.owner == *owner) {
            (_, slot.inbox) = (slot.evict(), None);
        }
    }

    pub async fn release(&self, transaction: u64, owner: &Owner) -> Result<(), Status> {
        let run = self.state().slot(transaction, owner)?.evict();
        self.roll_back(run).await;
        Ok(())
    }

    /// The PostgreSQL process that runs a statement of this transaction at this moment.
    pub fn busy_process(&self, transaction: u64, owner: &Owner) -> Option<u32> {
        self.state().slot(transaction, owner).ok().filter(|slot| slot.turn.is_some())?.process
    }

    pub fn is_open(&self, transaction: u64) -> bool {
        self.state().slots.contains_key(&transaction)
    }

    /// Whether this is the first question about the transaction. A proxy of release 0.2.0 does not say so itself.
    pub fn begins(&self, transaction: u64, owner: &Owner) -> Result<bool, Status> {
        Ok(!std::mem::replace(&mut self.state().slot(transaction, owner)?.was_asked, true))
    }

    /// Whether the transaction is still open in this replica's PostgreSQL, and waits for the proxy's next request.
    pub fn is_kept(&self, transaction: u64) -> bool {
        self.state().slots.get(&transaction).is_some_and(|slot| slot.run.is_some())
    }

    /// Adds a part of a list of statements that is too long for one request.
    pub fn upload(&self, transaction: u64, owner: &Owner, offset: u64, part: &[u8]) -> Result<(), Status> {
        let mut state = self.state();
        let inbox = &mut state.slot(transaction, owner)?.inbox;
        let (mut bytes, mut charge) =
            inbox.take().filter(|_| offset > 0).unwrap_or_else(|| (Vec::new(), self.budget.charge()));
        if bytes.len() as u64 != offset {
            return Err(Status::Lost);
        }
        if bytes.len() + part.len() > 2 * SCRIPT_BYTES_MAX || !charge.add(part.len()) {
            return Err(Status::Unable);
        }
        bytes.extend_from_slice(part);
        *inbox = Some((bytes, charge));
        Ok(())
    }

    pub fn uploaded(&self, transaction: u64, owner: &Owner) -> Result<(Vec<u8>, Charge), Status> {
        self.state().slot(transaction, owner)?.inbox.take().ok_or(Status::Lost)
    }

    pub fn effects(&self, transaction: u64, owner: &Owner) -> Result<Bytes, Status> {
        Ok(self.state().slot(transaction, owner)?.effects.clone())
    }

    /// Gives a request the exclusive use of a transaction, and the transaction's execution in PostgreSQL if there is
    /// one. An earlier request that still uses them loses both.
    pub fn take(&self, transaction: u64, owner: &Owner, rank: Rank) -> Result<(Arc<Turn>, Option<Box<Run>>), Status> {
        let mut state = self.state();
        let slot = state.slot(transaction, owner)?;
        let applying = self.progress.borrow().applying;
        if applying == Some(Applying::Schema) {
            return Err(Status::Lost);
        }
        let overlaps_commit = AtomicBool::new(rank == Rank::Check && applying.is_some());
        let (turn, run) = (Arc::new(Turn { overlaps_commit, ..Turn::default() }), slot.evict());
        (slot.turn, slot.rank, slot.process) =
            (Some(Arc::clone(&turn)), rank, run.as_ref().map(|run| run.connection.process));
        Ok((turn, run))
    }

    /// Begins the transaction in PostgreSQL, on its snapshot, for the request that has its exclusive use.
    pub async fn begin(
        &self,
        transaction: u64,
        turn: &Arc<Turn>,
        dialect: Dialect,
        session: &Session,
    ) -> Result<Box<Run>, Status> {
        let idle = self.state().idle.pop();
        let database = if dialect == Dialect::Former { FORMER_DATABASE } else { DATABASE };
        let connection = match idle {
            Some(connection) => connection,
            None => Connection::open(&self.socket, Role::Speculative, database).await.map_err(|error| {
                tracing::warn!("cannot run a transaction: {error:#}");
                Status::Unable
            })?,
        };
        let mut state = self.state();
        let catalog = state.catalog.clone();
        let slot = state.slot_of_turn(transaction, turn).ok_or(Status::Lost)?;
        let snapshot = Some(slot.snapshot.as_deref().ok_or(Status::Unable)?);
        slot.process = Some(connection.process);
        let beginning =
            Beginning { dialect, snapshot, open: &slot.open, session, catalog, charge: self.budget.charge() };
        Ok(Box::new(Run::begin(connection, beginning)))
    }

    /// Ends a request's exclusive use of a transaction, and keeps the transaction's execution and changes for the next
    /// request. Returns `false` if the transaction had to give way to other work meanwhile.
    pub async fn give_back(&self, transaction: u64, turn: &Arc<Turn>, run: Option<Box<Run>>, effects: Bytes) -> bool {
        {
            let mut state = self.state();
            if let Some(slot) = state.slot_of_turn(transaction, turn) {
                let catalog = run.as_ref().and_then(|run| run.shared_catalog());
                (slot.turn, slot.process, slot.effects) =
                    (None, run.as_ref().map(|run| run.connection.process), effects);
                slot.run = run;
                state.catalog = state.catalog.take().or(catalog);
                return true;
            }
        }
        self.roll_back(run).await;
        false
    }

    pub async fn roll_back(&self, run: Option<Box<Run>>) {
        let Some(run) = run else { return };
        // Reuse the connection only if it is to the database in use. That of release 0.2.0 is dropped at the
        // conversion.
        let is_former = run.is_former();
        if let Some(connection) = run.roll_back().await.filter(|_| self.progress.borrow().is_current != is_former) {
            self.state().idle.push(connection);
        }
    }
}
