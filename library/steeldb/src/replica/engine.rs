//! What the ordered operations do: open transactions, commit their changes, grant advisory locks, and replace the
//! master (the replica that runs statements).
//!
//! After a start, the database may be ahead of the replayed operations. Its log then tells the outcome of each, so no
//! commit is decided twice.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use prost::Message;
use replicated_service::At;

use super::budget::Budget;
use super::database::{ConcurrentCommits, Database, Entry};
use super::former::{self, Script};
use super::metadata::Metadata;
use super::register::{Open, Register, micros, owner};
use super::run::{Beginning, Dialect, Run};
use super::runs::{Applying, Rank};
use super::table_mismatch::TableMismatch;
use super::transactions::Transactions;
use crate::effects::{Effects, HeldLock};
use crate::limits::former::AGE_MAX_MS;
use crate::limits::{LEASE_MS, SPARES};
use crate::messages::{self, Finish, Outcome, Verdict};
use crate::postgres::{Connection, DATABASE, Role};
use crate::protocol::{Action, LockRefusal, Operation, Part, Report, Session};
use crate::sql::Scope;

pub struct Engine {
    pub metadata: Metadata,
    transactions: Transactions,
    /// The PostgreSQL connection that runs the statements which proxies of release 0.2.0 submit for ordering.
    ordered: Option<Connection>,
}

/// An operation of a current proxy, or of a proxy of release 0.2.0.
pub enum Ordered {
    Current(Operation),
    Former(messages::Operation),
}

impl Engine {
    /// Continues from a checkpoint's state. The database must have every commit that the state records.
    pub async fn restore(metadata: Metadata, mut transactions: Transactions, database: &mut Database) -> Result<Self> {
        ensure!(database.version >= metadata.stored, TableMismatch::Behind);
        // Check that the commit log has the same entry as the checkpoint. If that entry is pruned, the next checkpoint
        // or entry that the replica meets shows whether the tables fit.
        let last = database.recall(metadata.stored).await?;
        ensure!(
            last.map_or(metadata.stored <= database.pruned, |entry| entry.stamp == metadata.stamp),
            TableMismatch::OtherCommits
        );
        for (transaction, open) in &metadata.register.open {
            let is_present = database.version == metadata.stored && open.snapshot == metadata.register.commits;
            transactions.admit(*transaction, open.clone(), is_present).await?;
        }
        transactions.settle(&metadata.register).await?;
        Ok(Self { metadata, transactions, ordered: None })
    }

    pub async fn execute(&mut self, database: &mut Database, ordered: Ordered, at: &At<'_>) -> Result<Outcome> {
        ensure!(
            at.position() <= database.version || database.version == self.metadata.stored,
            TableMismatch::Unordered
        );
        let (owner, now_ms) = (owner(at.client(), at.caller()), micros(at) / 1000);
        let (aborted, renewed, wants_spares, lease_ms) = match &ordered {
            Ordered::Current(it) => (&it.aborted, &it.renewed[..], it.wants_spares, LEASE_MS),
            Ordered::Former(it) => (&it.aborted, &[][..], it.wants_spares, AGE_MAX_MS),
        };
        let Metadata { register, holders, .. } = &mut self.metadata;
        aborted.iter().for_each(|holder| holders.release(*holder, &owner));
        for transaction in renewed {
            holders.renew(*transaction, &owner, now_ms);
            register
                .open
                .get_mut(transaction)
                .into_iter()
                .filter(|open| open.owner == owner)
                .for_each(|open| open.until_ms = now_ms + LEASE_MS);
        }
        holders.expire(now_ms);
        let own = aborted.iter().copied().filter(|transaction| register.owned(*transaction, &owner).is_some());
        for transaction in own.chain(register.expired(now_ms)).collect::<Vec<_>>() {
            self.transactions.close(register, transaction).await?;
        }
        let owned = |transaction| self.metadata.register.owned(transaction, &owner).cloned();
        let mut outcome = match ordered {
            Ordered::Current(Operation { action: Some(Action::Begin(())), .. })
            | Ordered::Former(messages::Operation { action: Some(messages::Action::Begin(())), .. }) => {
                match self.begin(database, Register::begin, at, lease_ms).await? {
                    Some(transaction) => Outcome { transaction, ..Outcome::of(Verdict::Done) },
                    None => Outcome::failed("53300"),
                }
            }
            Ordered::Current(Operation { action: Some(Action::Depose(term)), .. })
            | Ordered::Former(messages::Operation { action: Some(messages::Action::Depose(term)), .. }) => {
                Outcome::of(self.metadata.register.decide_deposal(term, at))
            }
            Ordered::Current(Operation { action: Some(Action::Stage(Part { transaction, bytes, .. })), .. }) => {
                match owned(transaction) {
                    Some(_) if self.metadata.stage(transaction, bytes) => Outcome::of(Verdict::Done),
                    Some(_) => self.close(transaction).await.map(|()| Outcome::failed("53200"))?,
                    None => Outcome::of(Verdict::Conflict),
                }
            }
            Ordered::Current(Operation { action: Some(Action::Commit(part)), .. }) => match owned(part.transaction) {
                _ if part.holder.is_some_and(|holder| !self.metadata.holders.renew(holder, &owner, now_ms)) => {
                    Outcome::failed(LockRefusal::Lost.code())
                }
                Some(open) => self.commit(database, &open, part, at).await?,
                None => Outcome::of(Verdict::Conflict),
            },
            Ordered::Current(Operation { action: Some(Action::Hold(holding)), .. }) => self.metadata.hold(holding, at),
            Ordered::Former(messages::Operation { action: Some(messages::Action::Finish(finish)), .. }) => {
                match owned(finish.transaction) {
                    Some(open) => self.finish(database, &open, &finish, at).await?,
                    None => Outcome::of(Verdict::Conflict),
                }
            }
            Ordered::Current(_) | Ordered::Former(_) => Outcome::of(Verdict::Done),
        };
        for _ in 0..if wants_spares { SPARES } else { 0 } {
            outcome.spares.extend(self.begin(database, Register::begin_spare, at, lease_ms).await?);
        }
        self.metadata.tidy();
        self.transactions.settle(&self.metadata.register).await?;
        Ok(self.metadata.register.complete(outcome, at))
    }

    /// Makes the database durable for a checkpoint.
    pub async fn sync(&self, database: &mut Database) -> Result<()> {
        self.transactions
            .precedence
            .run_ordered(database, async |database| database.sync(self.metadata.stored).await)
            .await
    }

    async fn begin(
        &mut self,
        database: &Database,
        enter: fn(&mut Register, Open) -> Option<u64>,
        at: &At<'_>,
        lease_ms: u64,
    ) -> Result<Option<u64>> {
        let open = self.metadata.next_open(at, lease_ms);
        let Some(transaction) = enter(&mut self.metadata.register, open.clone()) else { return Ok(None) };
        self.transactions.admit(transaction, open, database.version == self.metadata.stored).await?;
        Ok(Some(transaction))
    }

    async fn close(&mut self, transaction: u64) -> Result<()> {
        self.transactions.close(&mut self.metadata.register, transaction).await
    }

    async fn commit(&mut self, database: &mut Database, open: &Open, part: Part, at: &At<'_>) -> Result<Outcome> {
        let encoded = self.metadata.unstage(part.transaction, part.bytes);
        let effects = Effects::decode(encoded.clone());
        let has_locks = effects.as_ref().is_ok_and(|effects| !effects.locks.is_empty());
        self.transactions.runs.preempt(if has_locks { Applying::RowsOfHolder } else { Applying::Rows }).await;
        self.close(part.transaction).await?;
        let Ok(effects) = effects else { return Ok(Outcome::failed("08P01")) };
        let (checked, left) = effects.certified_keys();
        let certifier = &self.metadata.certifier;
        let has_held = |held: &HeldLock| certifier.admits(held.since.max(open.snapshot), &held.rival_keys());
        if !certifier.admits(open.snapshot, &checked) || !effects.locks.iter().all(has_held) {
            return Ok(Outcome::of(Verdict::Conflict));
        }
        let concurrent = if open.snapshot == self.metadata.register.commits {
            ConcurrentCommits::None
        } else {
            ConcurrentCommits::Some
        };
        let is_committed = if at.position() <= database.version {
            recall(database, &self.metadata, at).await?.is_some()
        } else {
            let entry = self.metadata.next_entry(at, Bytes::new(), encoded);
            let refusal = apply(&mut self.transactions, database, &entry, &effects, concurrent).await?;
            let unexpected = refusal.as_ref().filter(|_| concurrent == ConcurrentCommits::None);
            unexpected.inspect(|why| tracing::warn!("effects that a quorum has computed do not apply here. Unless the others log that too, this replica's tables are damaged: {why}"));
            refusal.is_none()
        };
        if !is_committed {
            // Close all open transactions, because the failed attempt to change the schema may have ended their
            // snapshots.
            if shows_through_snapshots(&effects) {
                self.transactions.close_all(&mut self.metadata.register).await?;
            }
            let code = if concurrent == ConcurrentCommits::None { Outcome::NEVER_APPLIES } else { "" };
            return Ok(Outcome { code: code.to_owned(), ..Outcome::of(Verdict::Conflict) });
        }
        self.metadata.note_entry(at, &[]);
        self.count_commit(shows_through_snapshots(&effects)).await?;
        self.metadata.certifier.record(self.metadata.register.commits, left);
        Ok(Outcome::of(Verdict::Done))
    }

    async fn count_commit(&mut self, ends_all: bool) -> Result<()> {
        self.metadata.register.commits += 1;
        if ends_all { self.transactions.close_all(&mut self.metadata.register).await } else { Ok(()) }
    }

    /// Ends a transaction of a proxy of release 0.2.0. This replica runs the statements again, and decides by its own
    /// comparison of the answers.
    ///
    /// A replica that has restarted since the BEGIN lacks the transaction's snapshot. So a transaction that writes runs
    /// on the current state, as if it began here.
    async fn finish(&mut self, database: &mut Database, open: &Open, finish: &Finish, at: &At<'_>) -> Result<Outcome> {
        self.transactions.runs.close(finish.transaction).await;
        let outcome = match Script::of(finish) {
            Err(failure) => Outcome::failed(&failure.code),
            Ok(script) if !script.is_kept => {
                self.metadata.register.checks += 1;
                if let Some(snapshot) = self.transactions.snapshot(open.snapshot).map(str::to_owned) {
                    let verdict = match self.run_and_compare(open, Some(&snapshot), &script).await {
                        Ok((run, verdict)) => {
                            self.ordered = run.roll_back().await;
                            verdict
                        }
                        // Do not stop the replica: a timeout that the transaction sets, or a full lock table, hits the
                        // replica's own queries in that transaction too.
                        Err(trouble) => former::unchecked(&trouble),
                    };
                    self.transactions.runs.verdicts.remember(self.metadata.register.checks, verdict);
                }
                Outcome { check: self.metadata.register.checks, ..Outcome::of(Verdict::Checked) }
            }
            Ok(script) => {
                let refusal = if at.position() <= database.version {
                    recall(database, &self.metadata, at).await?.context(TableMismatch::OtherCommits)?.outcome
                } else {
                    self.run_and_store(database, open, &script, at).await?
                };
                self.metadata.note_entry(at, &refusal);
                if refusal.is_empty() {
                    self.count_commit(script.ends_all()).await?;
                    // A replay after a restart could not recover which rows this commit has changed. So treat it as
                    // conflicting with every older transaction that has row hashes to check.
                    self.metadata.certifier.forget(self.metadata.register.commits);
                }
                if refusal.is_empty() { Outcome::of(Verdict::Done) } else { Outcome::decode(refusal)? }
            }
        };
        self.close(finish.transaction).await.map(|()| outcome)
    }

    /// Runs a writing transaction of release 0.2.0 and logs its outcome. Returns the encoded refusal, or nothing for a
    /// commit.
    async fn run_and_store(
        &mut self,
        database: &mut Database,
        open: &Open,
        script: &Script<'_>,
        at: &At<'_>,
    ) -> Result<Bytes> {
        let (mut run, verdict) = self.run_and_compare(open, None, script).await?;
        let process = run.connection.process;
        let endorsed = match verdict {
            Verdict::Done => Ok(self.transactions.precedence.enforce(process, Rank::Ordered, run.endorse()).await?),
            Verdict::Refuted if open.snapshot == self.metadata.register.commits => Err(Outcome::of(verdict)),
            _ => Err(Outcome::of(Verdict::Conflict)),
        };
        self.ordered = run.roll_back().await;
        let refusal = match endorsed.map(|(endorsement, encoded)| (endorsement.error, encoded)) {
            Ok((None, encoded)) => {
                let effects = Effects::decode(encoded.clone())?;
                let entry = self.metadata.next_entry(at, Bytes::new(), encoded);
                match apply(&mut self.transactions, database, &entry, &effects, ConcurrentCommits::None).await? {
                    None => return Ok(Bytes::new()),
                    Some(_) => Outcome::of(Verdict::Conflict),
                }
            }
            Ok((Some(error), _)) => former::check_health(&error).map(|()| Outcome::failed(&error.code))?,
            Err(refusal) => refusal,
        };
        let entry = self.metadata.next_entry(at, refusal.encode_to_vec().into(), Bytes::new());
        database.commit(&entry, &Effects::default(), ConcurrentCommits::None).await?;
        Ok(entry.outcome)
    }

    async fn run_and_compare(
        &mut self,
        open: &Open,
        snapshot: Option<&str>,
        script: &Script<'_>,
    ) -> Result<(Run, Verdict)> {
        let runs = &self.transactions.runs;
        let connection = match self.ordered.take() {
            Some(connection) => connection,
            None => Connection::open(runs.socket(), Role::Ordered, DATABASE).await?,
        };
        // Use a separate memory budget, since the result of an ordered operation must not depend on what else this
        // replica runs.
        let (dialect, session, charge) = (Dialect::WithoutHints, &Session::default(), Budget::default().charge());
        let mut run = Run::begin(connection, Beginning { dialect, snapshot, open, session, catalog: None, charge });
        let verdict = script.run_and_compare(&mut run, dialect, &self.transactions.precedence).await?;
        Ok((run, verdict))
    }
}

/// Applies a committed transaction's changes, and rolls back any unordered transaction that blocks them. Returns the
/// reason if the changes do not apply.
pub async fn apply(
    transactions: &mut Transactions,
    database: &mut Database,
    entry: &Entry,
    effects: &Effects,
    concurrent: ConcurrentCommits,
) -> Result<Option<Report>> {
    let process = database.connection.process;
    if shows_through_snapshots(effects) {
        transactions.runs.preempt(Applying::Schema).await;
        // Terminate the clients' busy PostgreSQL sessions. An unordered transaction could still advance an SQL
        // sequence, and a copy for another member would see the change of the schema.
        transactions.precedence.terminate("usename = 'client' AND state <> 'idle'").await?;
    }
    let commit = async |database: &mut Database| database.commit(entry, effects, concurrent).await;
    let refusal = transactions.precedence.run_ordered(database, commit).await?;
    if !shows_through_snapshots(effects) || refusal.as_ref().is_none_or(|why| why.code == "40001") {
        return Ok(refusal);
    }
    // End all snapshots and try again. A new index also covers the deleted rows that some snapshot still sees, and
    // those differ between replicas.
    transactions.end_all_snapshots(process).await?;
    transactions.precedence.run_ordered(database, commit).await
}

/// Whether older snapshots would see these changes. That holds for changes of the schema and TRUNCATE, because the
/// catalogs and the files of tables have no snapshots.
fn shows_through_snapshots(effects: &Effects) -> bool {
    effects.statements().any(|statement| Scope::of(&statement.step.sql) != Some(Scope::Analyze))
}

/// The commit log's entry for the operation at `at`, when the database is ahead of the replay after a restart. `None`
/// if the operation logged nothing.
async fn recall(database: &mut Database, metadata: &Metadata, at: &At<'_>) -> Result<Option<Entry>> {
    ensure!(at.position() > database.pruned, TableMismatch::Ahead);
    let entry = database.recall(at.position()).await?;
    let follows = |entry: &Entry| entry.stamp == metadata.next_stamp(at, &entry.outcome);
    ensure!(entry.as_ref().is_none_or(follows), TableMismatch::OtherCommits);
    Ok(entry)
}
