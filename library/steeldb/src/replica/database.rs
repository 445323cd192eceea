//! Applies a committed transaction's changes (effects) to a replica's tables, and logs them in the same transaction.
//! The tables change in no other way.
//!
//! Whether effects apply depends on the rows that the tables hold, never on where they are stored.

use std::collections::{HashMap, VecDeque};
use std::path::Path;

use anyhow::{Context, Result, bail};
use bytes::{Buf, BufMut, Bytes};
use prost::Message;
use serde_json::{Map, Value};

use crate::effects::{Effects, Segment, Sequence, Statement, Table};
use crate::limits::LOG_BYTES_MIN;
use crate::postgres::{Connection, Role};
use crate::protocol::Report;
use crate::sql::{self, Scope};

/// The most bytes of rows that one statement applies.
const BATCH_BYTES: usize = 16 << 20;

/// Up to this many rows to delete are looked up one by one. For more rows, one scan of the candidates is never much
/// slower.
const FEW_ROWS: usize = 4;

/// The bytes that an entry of the commit log takes besides the transaction's changes.
const ENTRY_BYTES: u64 = 128;

/// The parameter types of a table's prepared statements, as the end of a Parse message: twice `text[]`.
const ARRAY_TYPES: &[u8] = &[0, 2, 0, 0, 3, 241, 0, 0, 3, 241];
const TEXT: u32 = 25;

/// The commit log keeps the entries since this many checkpoints, because a start may go back that far: the newest may
/// be unsaved, and the one before it damaged.
const CHECKPOINTS_KEPT: usize = 3;

/// The query for all sequences. [`sequence`] reads its rows.
pub const SEQUENCES: &str = "SELECT sequence::regclass::text, value, is_called FROM steeldb.sequences ORDER BY 1";

pub struct Database {
    pub connection: Connection,
    /// For each table, the names of its prepared statements.
    plans: HashMap<String, Plan>,
    /// The position of the last log entry. The log has every entry after position `pruned`.
    pub version: u64,
    pub pruned: u64,
    logged_bytes: u64,
    /// The positions of the commit log at the last checkpoints, oldest first.
    checkpoints: VecDeque<u64>,
}

/// An entry of the commit log, which the database stores together with the changes of an ordered operation.
#[derive(Clone, PartialEq, Message)]
pub struct Entry {
    #[prost(uint64, tag = "1")]
    pub position: u64,
    /// A hash of the previous log entry's stamp, the operation's agreed random bytes, and whether the operation
    /// committed. So two logs with the same stamp have the same commits up to that entry.
    #[prost(bytes = "bytes", tag = "2")]
    pub stamp: Bytes,
    /// Empty for a commit. Otherwise the encoded outcome of a refusal that could not be recomputed at a replay.
    #[prost(bytes = "bytes", tag = "3")]
    pub outcome: Bytes,
    /// The transaction's encoded changes. `None` if the entry came as part of a full copy of the database.
    #[prost(bytes = "bytes", optional, tag = "4")]
    pub effects: Option<Bytes>,
}

/// Whether other transactions have committed since the snapshot of the transaction that is applied. If not, PostgreSQL
/// has checked the foreign keys already, when it ran the statements.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ConcurrentCommits {
    None,
    Some,
}

/// The names of the prepared statements that apply a commit's row changes to one table. The SQL function `steeldb.plan`
/// writes them.
struct Plan {
    deletion: String,
    /// A deletion for a few rows. It stops at the first match, but may read all rows with an equal key for each.
    deletion_of_few: Option<String>,
    updating: Option<String>,
    insertion: String,
    orphans_added: Option<String>,
    orphans_added_to_old: Option<String>,
    orphans_left: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Updates {
    /// Updates rows in place, pairing old and new rows as the commit suggests. A table without a unique key gets its
    /// rows in the order of writing instead.
    InPlace,
    /// Deletes the old rows and then inserts the new ones. No key ever exists twice in between, so this fails only if
    /// the result breaks a constraint.
    Split,
}

impl Database {
    pub async fn open(socket: &Path, name: &str) -> Result<Self> {
        let mut connection = Connection::open(socket, Role::Apply, name).await?;
        let found = connection
            .text(
                "SELECT concat_ws(' ', greatest(p.position, l.position), p.position, coalesce(l.bytes, 0), steeldb.align_counters()) \
                 FROM steeldb.pruned p LEFT JOIN (SELECT * FROM steeldb.log ORDER BY position DESC LIMIT 1) l ON true",
            )
            .await?;
        let numbers = found.split_whitespace().map(str::parse).collect::<Result<Vec<u64>, _>>()?;
        let [version, pruned, logged_bytes] = numbers[..] else { bail!("the database does not tell its position") };
        Ok(Self { connection, plans: HashMap::new(), version, pruned, logged_bytes, checkpoints: VecDeque::new() })
    }

    /// The entry of the commit log at this position, without the transaction's changes.
    pub async fn recall(&mut self, position: u64) -> Result<Option<Entry>> {
        let sql = "SELECT stamp, outcome FROM steeldb.log WHERE position = $1::int8";
        Ok(match self.connection.call(sql, &[&position.to_be_bytes()]).await?.pop().as_deref() {
            Some([Some(stamp), Some(outcome)]) => {
                Some(Entry { position, stamp: stamp.clone(), outcome: outcome.clone(), effects: None })
            }
            _ => None,
        })
    }

    /// Applies a transaction's changes, and adds `entry` to the commit log. If the changes do not apply, changes
    /// nothing and returns the reason.
    pub async fn commit(
        &mut self,
        entry: &Entry,
        effects: &Effects,
        concurrent: ConcurrentCommits,
    ) -> Result<Option<Report>> {
        let has_advice = effects.segments.iter().flat_map(|segment| &segment.tables).any(Table::has_advice);
        // Never update in place together with a change of the schema. Whether a new index covers the old version of an
        // updated row depends on the free space in its page.
        let is_in_place = has_advice && effects.statements().next().is_none();
        if is_in_place && self.try_commit(entry, effects, concurrent, Updates::InPlace).await?.is_none() {
            return Ok(None);
        }
        self.try_commit(entry, effects, concurrent, Updates::Split).await
    }

    async fn try_commit(
        &mut self,
        entry: &Entry,
        effects: &Effects,
        concurrent: ConcurrentCommits,
        updates: Updates,
    ) -> Result<Option<Report>> {
        let applying = async {
            self.connection.run("BEGIN; SET CONSTRAINTS ALL DEFERRED").await?;
            for segment in &effects.segments {
                self.apply(segment, concurrent, updates).await?;
            }
            let logged_bytes = self.queue_entry(entry);
            self.connection.queue_call("COMMIT", &[]);
            self.connection.queue_sync();
            self.connection.tags().await?;
            (self.version, self.logged_bytes) = (entry.position, logged_bytes);
            anyhow::Ok(())
        };
        match applying.await.map_err(anyhow::Error::downcast::<Report>) {
            Ok(()) => Ok(None),
            // A full disk or memory is this replica's own fault. The replica must stop, because its verdict would
            // differ from the others'.
            Err(Ok(report)) if report.is_own_trouble() || report.is_deadlock() => Err(report.into()),
            Err(Ok(report)) => self.roll_back().await.map(|()| Some(report)),
            Err(Err(error)) => Err(error),
        }
    }

    /// Rolls back after a failure, and forgets the prepared statements.
    pub async fn roll_back(&mut self) -> Result<()> {
        self.connection.run("ROLLBACK").await?;
        self.forget_plans().await
    }

    /// Adds an entry from another member's copy of the database to the commit log.
    pub async fn log(&mut self, entry: &Entry) -> Result<()> {
        self.logged_bytes = self.queue_entry(entry);
        self.connection.queue_sync();
        self.connection.tags().await.map(drop)
    }

    /// Queues the insertion of a log entry, and returns the log's total bytes including that entry.
    fn queue_entry(&mut self, entry: &Entry) -> u64 {
        let effects = entry.effects.as_deref();
        let bytes = self.logged_bytes + ENTRY_BYTES + effects.map_or(0, <[u8]>::len) as u64;
        let (position, has_effects) = (entry.position.to_be_bytes(), [u8::from(effects.is_some())]);
        self.connection.queue_call(
            "INSERT INTO steeldb.log VALUES ($1, $2, $3, CASE WHEN $4 THEN $5::bytea END, $6)",
            &[&position, &entry.stamp, &entry.outcome, &has_effects, effects.unwrap_or_default(), &bytes.to_be_bytes()],
        );
        bytes
    }

    /// Adds rows and sequence values from another member's copy of the database.
    pub async fn load(&mut self, segment: &Segment) -> Result<()> {
        self.apply(segment, ConcurrentCommits::None, Updates::Split).await
    }

    async fn apply(&mut self, segment: &Segment, concurrent: ConcurrentCommits, updates: Updates) -> Result<()> {
        for table in &segment.tables {
            self.plan(&table.name).await?;
        }
        let mut expected = Vec::new();
        for table in &segment.tables {
            queue_rows(&mut self.connection, &self.plans[&table.name], table, updates, &mut expected);
        }
        for table in segment.tables.iter().filter(|_| concurrent == ConcurrentCommits::Some) {
            queue_checks(&mut self.connection, &self.plans[&table.name], table, &mut expected);
        }
        for Sequence { name, value, is_called, is_set } in &segment.sequences {
            let parameters: [&[u8]; 4] =
                [name.as_bytes(), &value.to_be_bytes(), &[u8::from(*is_called)], &[u8::from(*is_set)]];
            self.connection.queue_call("SELECT steeldb.advance($1, $2, $3, $4)", &parameters);
            expected.push("SELECT 1".to_owned());
        }
        if !expected.is_empty() {
            self.connection.queue_sync();
            if self.connection.tags().await? != expected {
                bail!(Report::retry("a row is gone, or a foreign key is violated"));
            }
        }
        self.touch(segment).await?;
        let Some(statement) = &segment.statement else { return Ok(()) };
        let scope =
            Scope::of(&statement.step.sql).ok_or_else(|| Report::unsupported("the statement is none of the schema"))?;
        self.run_statement(statement, scope).await
    }

    /// Updates the rows that the transaction rewrote unchanged to their own values, so that a concurrent FOR UPDATE
    /// fails. A table without a unique key is left out, since finding its rows would take a scan.
    async fn touch(&mut self, segment: &Segment) -> Result<()> {
        let mut has_any = false;
        for table in &segment.tables {
            let Some(updating) = &self.plans[&table.name].updating else { continue };
            for rows in batches(&table.touched).map(array) {
                self.connection.queue_execute(updating, &[&rows, &rows]);
                has_any = true;
            }
        }
        if has_any {
            self.connection.queue_sync();
            self.connection.tags().await?;
        }
        Ok(())
    }

    /// Runs a statement within a transaction, with the settings of its client.
    pub async fn run_statement(&mut self, statement: &Statement, scope: Scope) -> Result<()> {
        let settings = serde_json::from_str(&statement.settings);
        let mut settings: Map<String, Value> =
            settings.map_err(|_| Report::new("08P01", "the settings are malformed"))?;
        let time = statement.time_us.to_string();
        let own = [("steeldb.now", &time[..]), ("steeldb.schema", "statement"), ("enable_seqscan", "on")];
        settings.extend(own.map(|(name, value)| (name.to_owned(), value.into())));
        let resets: Map<_, _> = settings.keys().map(|name| (name.clone(), Value::Null)).collect();
        let mut step = statement.step.clone();
        (step.sql, step.mode) = (scope.committed(&step.sql), 0);
        let (connection, set_all) =
            (&mut self.connection, "SELECT steeldb.set_all($1::pg_catalog.text::pg_catalog.jsonb)");
        let mut sequences = Vec::new();
        if sql::may_bound_sequence(&step.sql) {
            sequences =
                connection.call(SEQUENCES, &[]).await?.iter().map(|row| sequence(row)).collect::<Result<_>>()?;
        }
        if scope != Scope::Analyze {
            connection.queue_call("SELECT steeldb.align_counters(), steeldb.check_deferred()", &[]);
        }
        connection.queue_call(set_all, &[Value::from(settings).to_string().as_bytes()]);
        connection.queue_step(&step);
        connection.queue_call("SELECT steeldb.settle()", &[]);
        connection.queue_call(set_all, &[Value::from(resets).to_string().as_bytes()]);
        if matches!(scope, Scope::Schema | Scope::TableAs) {
            let sql = "INSERT INTO steeldb.history SELECT coalesce(max(number), 0) + 1, $1::bytea FROM steeldb.history";
            connection.queue_call(sql, &[&Statement { step, sequences, ..statement.clone() }.encode_to_vec()]);
        }
        connection.queue_sync();
        connection.tags().await?;
        self.forget_plans().await
    }

    async fn plan(&mut self, table: &str) -> Result<()> {
        if self.plans.contains_key(table) {
            return Ok(());
        }
        let texts = self.connection.call("SELECT * FROM steeldb.plan($1)", &[table.as_bytes()]).await?.pop();
        let mut names = Vec::new();
        for text in texts.unwrap_or_default() {
            let name = format!("{} {}", self.plans.len(), names.len());
            text.iter()
                .for_each(|sql| self.connection.queue_prepare(&name, &String::from_utf8_lossy(sql), ARRAY_TYPES));
            names.push(text.map(|_| name));
        }
        let Ok(
            [
                Some(deletion),
                deletion_of_few,
                updating,
                Some(insertion),
                orphans_added,
                orphans_added_to_old,
                orphans_left,
            ],
        ) = <[_; 7]>::try_from(names)
        else {
            bail!("PostgreSQL has no statements for {table}");
        };
        self.connection.queue_sync();
        self.connection.tags().await?;
        self.plans.insert(
            table.to_owned(),
            Plan { deletion, deletion_of_few, updating, insertion, orphans_added, orphans_added_to_old, orphans_left },
        );
        Ok(())
    }

    async fn forget_plans(&mut self) -> Result<()> {
        self.plans.clear();
        self.connection.run("DEALLOCATE ALL").await.map(drop)
    }

    /// Makes all commits durable for a checkpoint at `version`, and prunes the log.
    pub async fn sync(&mut self, version: u64) -> Result<()> {
        if self.checkpoints.back() == Some(&version) {
            return Ok(());
        }
        let needed = self.checkpoints.front().copied().filter(|_| self.checkpoints.len() + 1 >= CHECKPOINTS_KEPT);
        // Estimate the database's size from `pg_class`, because the functions that measure files are refused to this
        // role or wait for clients' locks.
        let size = "SELECT sum(relpages) * current_setting('block_size')::int8 FROM pg_class";
        let kept = LOG_BYTES_MIN.max(self.connection.text(size).await?.parse::<u64>()? / 4);
        let (first, oldest) = (needed.unwrap_or(0), self.logged_bytes.saturating_sub(kept));
        self.prune(
            &format!("(SELECT min(position) FROM steeldb.log WHERE position >= {first} OR bytes > {oldest})"),
            0,
        )
        .await?;
        self.checkpoints.drain(..usize::from(needed.is_some()));
        self.checkpoints.push_back(version);
        Ok(())
    }

    /// Deletes the commit log's entries before `position`, which is an SQL expression, and records that those up to
    /// `pruned` are missing. Waits for the disk.
    pub async fn prune(&mut self, position: &str, pruned: u64) -> Result<()> {
        let sql = format!(
            "BEGIN; SET LOCAL synchronous_commit = on; \
             WITH gone AS (DELETE FROM steeldb.log WHERE position < {position} RETURNING position) \
             UPDATE steeldb.pruned SET position = greatest(position, {pruned}, (SELECT max(position) FROM gone)) RETURNING position; \
             COMMIT"
        );
        self.pruned = self.connection.text(&sql).await.context("cannot write to the disk")?.parse()?;
        Ok(())
    }
}

pub fn sequence(row: &[Option<Bytes>]) -> Result<Sequence> {
    let [Some(name), Some(value), Some(is_called)] = row else { bail!("a sequence has no state") };
    let (name, value) = (String::from_utf8(name.to_vec())?, value.clone().try_get_i64()?);
    Ok(Sequence { name, value, is_called: is_called[..] == [1], is_set: true })
}

/// Queues the statements that change a table's rows, and appends the command tags that they must return to `expected`.
fn queue_rows(connection: &mut Connection, plan: &Plan, table: &Table, updates: Updates, expected: &mut Vec<String>) {
    let written = if updates == Updates::InPlace && plan.updating.is_none() { table.as_written() } else { None };
    let table = written.as_ref().unwrap_or(table);
    let updating = plan.updating.as_ref().filter(|_| updates == Updates::InPlace);
    let pairs = updating.map_or(0, |_| (table.pairs as usize).min(table.old.len()).min(table.new.len()));
    let ((mut updated, deleted), (replacing, inserted)) = (table.old.split_at(pairs), table.new.split_at(pairs));
    for old in batches(deleted) {
        let deletion = plan.deletion_of_few.as_ref().filter(|_| old.len() <= FEW_ROWS).unwrap_or(&plan.deletion);
        connection.queue_execute(deletion, &[&array(old), &array(&[])]);
        expected.push(format!("DELETE {}", old.len()));
    }
    for new in batches(replacing) {
        let old = updated.split_off(..new.len()).unwrap_or_default();
        connection.queue_execute(updating.map_or("", |name| name), &[&array(old), &array(new)]);
        expected.push(format!("UPDATE {}", new.len()));
    }
    for new in batches(inserted) {
        connection.queue_execute(&plan.insertion, &[&array(&[]), &array(new)]);
        expected.push(format!("INSERT 0 {}", new.len()));
    }
}

fn queue_checks(connection: &mut Connection, plan: &Plan, table: &Table, expected: &mut Vec<String>) {
    let added = plan.orphans_added.iter().flat_map(|name| batches(&table.new).map(move |new| (name, &[][..], new)));
    let left = plan.orphans_left.iter().flat_map(|name| batches(&table.old).map(move |old| (name, old, &[][..])));
    let changed = plan.orphans_added_to_old.iter().map(|name| (name, &table.old[..], &table.new[..]));
    for (name, old, new) in added.chain(changed).chain(left) {
        connection.queue_execute(name, &[&array(old), &array(new)]);
        expected.push("SELECT 0".to_owned());
    }
}

fn batches(mut rows: &[Bytes]) -> impl Iterator<Item = &[Bytes]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fits = |row: &&Bytes| {
            bytes += row.len() + 16;
            bytes <= BATCH_BYTES
        };
        let count = rows.iter().take_while(fits).count();
        rows.split_off(..count.max(1))
    })
}

/// A `text[]` in the binary format: one dimension, no nulls, the type, the length, the first index, and the values.
fn array(rows: &[Bytes]) -> Vec<u8> {
    let mut array = Vec::with_capacity(20 + rows.iter().map(|row| 4 + row.len()).sum::<usize>());
    [1, 0, TEXT, rows.len() as u32, 1].into_iter().for_each(|word| array.put_u32(word));
    for row in rows {
        array.put_u32(row.len() as u32);
        array.put_slice(row);
    }
    array
}
