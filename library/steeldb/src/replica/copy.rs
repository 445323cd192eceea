//! Serialises the database for another member: a full copy of one version, or the log entries between two versions.
//! Equal versions give equal bytes.
//!
//! Both forms are sequences of length-prefixed records. A copy has the changes of the schema, the rows of each table in
//! the order of their values, the sequences, and the last entries of the commit log without their row changes. In both
//! forms the first entry is the one on which the later entries build, so that the receiver can recognise its own
//! history.

use std::collections::VecDeque;
use std::io::{self, Read};
use std::path::Path;

use anyhow::{Context, Result, bail};
use bytes::{Buf, Bytes};
use prost::{Message, Oneof};

use super::blocking::Blocking;
use super::database::{Database, Entry, SEQUENCES, sequence};
use crate::effects::{Segment, Statement, Table};
use crate::postgres::{Connection, DATABASE, Role, create_database, drop_database};
use crate::sql::Scope;

const ROWS_BYTES: usize = 1 << 20;

/// The database into which a copy is loaded. `steeldb.swap_database_names` knows this name too. The replaced database
/// briefly has the name `OLD`.
const NEW: &str = "steeldb_new";
const OLD: &str = "steeldb_old";

#[derive(Clone, PartialEq, Message)]
struct Envelope {
    #[prost(oneof = "Record", tags = "1, 2, 3, 4")]
    record: Option<Record>,
}

#[derive(Clone, PartialEq, Oneof)]
pub enum Record {
    #[prost(message, tag = "1")]
    Statement(Statement),
    #[prost(message, tag = "2")]
    Segment(Segment),
    #[prost(message, tag = "3")]
    Entry(Entry),
    /// The last record of an export. It holds the log position after which the export leaves out no entry.
    #[prost(uint64, tag = "4")]
    End(u64),
}

pub fn read_record(reader: &mut dyn Read) -> Result<Record> {
    let mut length = [0; 4];
    reader.read_exact(&mut length)?;
    let mut bytes = vec![0; u32::from_be_bytes(length) as usize];
    reader.read_exact(&mut bytes)?;
    Envelope::decode(Bytes::from(bytes))?.record.context("a record is of a later release")
}

/// The bytes of a full copy of the database or of a range of its commit log, read from one snapshot as fast as the
/// caller consumes them.
pub struct Export {
    source: Source,
    unread: Bytes,
    runtime: Blocking,
}

struct Source {
    connection: Connection,
    /// The queries that are still to be read. `is_running` says whether the first has been sent.
    parts: VecDeque<(Part, String)>,
    is_running: bool,
    end: Option<u64>,
}

enum Part {
    Statements,
    Rows(String),
    Sequences,
    Entries,
}

impl Export {
    /// Exports the whole current version, with the log entries from `since` on.
    pub fn copy(socket: &Path, since: u64) -> Result<Self> {
        Self::open(socket, since, async |connection| {
            let mut parts =
                vec![(Part::Statements, "SELECT statement FROM steeldb.history ORDER BY number".to_owned())];
            for row in connection.call("SELECT * FROM steeldb.copies()", &[]).await? {
                let [Some(name), Some(query)] = &row[..] else { bail!("a table has no query") };
                parts.push((Part::Rows(String::from_utf8(name.to_vec())?), String::from_utf8(query.to_vec())?));
            }
            parts.extend([
                (Part::Sequences, SEQUENCES.to_owned()),
                (Part::Entries, entries("NULL", since, i64::MAX as u64)),
            ]);
            Ok(parts)
        })
    }

    pub fn changes(socket: &Path, from: u64, to: u64) -> Result<Self> {
        let query = entries(&format!("CASE WHEN position > {from} THEN effects END"), from, to);
        Self::open(socket, from, async move |_| Ok(vec![(Part::Entries, query)]))
    }

    fn open(
        socket: &Path,
        since: u64,
        list: impl AsyncFnOnce(&mut Connection) -> Result<Vec<(Part, String)>>,
    ) -> Result<Self> {
        let runtime = Blocking::new()?;
        let source = runtime.run(async {
            let mut connection = Connection::open(socket, Role::Export, DATABASE).await?;
            connection.run("BEGIN READ ONLY; SELECT").await?;
            let parts = list(&mut connection).await?.into();
            connection.run("SAVEPOINT part").await?;
            anyhow::Ok(Source { connection, parts, is_running: false, end: Some(since) })
        })?;
        Ok(Self { source, unread: Bytes::new(), runtime })
    }
}

fn entries(effects: &str, from: u64, to: u64) -> String {
    format!(
        "SELECT position, stamp, outcome, {effects} FROM steeldb.log WHERE position >= {from} AND position <= {to} ORDER BY 1"
    )
}

impl Read for Export {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.unread.is_empty()
            && let Some(record) = self.runtime.run(self.source.next()).map_err(io::Error::other)?
        {
            let encoded = Envelope { record: Some(record) }.encode_to_vec();
            self.unread = [&(encoded.len() as u32).to_be_bytes()[..], &encoded].concat().into();
        }
        let count = buffer.len().min(self.unread.len());
        self.unread.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}

impl Source {
    async fn next(&mut self) -> Result<Option<Record>> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while let Some((part, query)) = self.parts.front() {
            if !std::mem::replace(&mut self.is_running, true) {
                self.connection.queue_call(query, &[]);
                self.connection.queue_sync();
            }
            let row = self.connection.row().await?;
            let record = match (part, row.as_deref()) {
                (Part::Rows(name), row) => {
                    rows.extend(row.into_iter().flatten().flatten().inspect(|text| bytes += text.len()).cloned());
                    let is_due = bytes >= ROWS_BYTES || (row.is_none() && !rows.is_empty());
                    let table = || Table { name: name.clone(), new: std::mem::take(&mut rows), ..Table::default() };
                    is_due
                        .then(table)
                        .map(|table| Record::Segment(Segment { tables: vec![table], ..Segment::default() }))
                }
                (_, None) => None,
                (Part::Statements, Some([Some(statement)])) => {
                    Some(Record::Statement(Statement::decode(statement.clone())?))
                }
                (Part::Sequences, Some(row)) => {
                    Some(Record::Segment(Segment { sequences: vec![sequence(row)?], ..Segment::default() }))
                }
                (Part::Entries, Some([Some(position), Some(stamp), Some(outcome), effects])) => {
                    let position = position.clone().try_get_u64()?;
                    Some(Record::Entry(Entry {
                        position,
                        stamp: stamp.clone(),
                        outcome: outcome.clone(),
                        effects: effects.clone(),
                    }))
                }
                _ => bail!("a row has other columns than its query"),
            };
            if row.is_none() {
                // Rolling back to the savepoint frees the table for a client's LOCK, and keeps the snapshot.
                self.connection.run("ROLLBACK TO part").await?;
                self.parts.pop_front();
                self.is_running = false;
            }
            if record.is_some() {
                return Ok(record);
            }
        }
        Ok(self.end.take().map(Record::End))
    }
}

/// A database that is filled beside the present one, and replaces it only when complete.
pub struct Import {
    pub database: Database,
    owner: Connection,
    has_rows: bool,
}

impl Import {
    pub async fn begin(socket: &Path) -> Result<Self> {
        let mut owner = Connection::open(socket, Role::Owner, "postgres").await?;
        create_database(&mut owner, NEW, "OWNER client").await?;
        Ok(Self { database: Database::open(socket, NEW).await?, owner, has_rows: false })
    }

    /// Adds a record of a copy. Returns `false` after the last record.
    pub async fn add(&mut self, record: Record) -> Result<bool> {
        match record {
            Record::Statement(statement) => {
                self.database.connection.run("BEGIN; SELECT steeldb.swap_database_names()").await?;
                self.database.load(&Segment { sequences: statement.sequences.clone(), ..Segment::default() }).await?;
                self.database
                    .run_statement(&statement, Scope::Schema)
                    .await
                    .with_context(|| statement.step.sql.clone())?;
                self.database.connection.run("SELECT steeldb.swap_database_names(); COMMIT").await?;
            }
            Record::Segment(segment) => {
                if !std::mem::replace(&mut self.has_rows, true) {
                    self.database.connection.run("SELECT steeldb.enforce_checks(false)").await?;
                }
                self.database.load(&segment).await?;
            }
            Record::Entry(entry) => self.database.log(&entry).await?,
            Record::End(since) => return self.database.prune("0", since).await.map(|()| false),
        }
        Ok(true)
    }

    /// Replaces the present database with the imported one, and ends all connections to the present one.
    pub async fn finish(self, socket: &Path) -> Result<Database> {
        let Self { mut database, mut owner, .. } = self;
        database.connection.run("SELECT steeldb.enforce_checks(true); ANALYZE").await?;
        drop(database);
        drop_database(&mut owner, OLD).await?;
        owner
            .run(&format!(
                "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname IN ('{DATABASE}', '{NEW}')"
            ))
            .await?;
        let rename = format!("ALTER DATABASE {DATABASE} RENAME TO {OLD}; ALTER DATABASE {NEW} RENAME TO {DATABASE}");
        owner.run(&format!("BEGIN; SET LOCAL synchronous_commit = on; {rename}; COMMIT")).await?;
        drop_database(&mut owner, OLD).await?;
        Database::open(socket, DATABASE).await
    }
}

/// Drops the databases that an interrupted import has left.
pub async fn drop_remains(socket: &Path) -> Result<()> {
    let mut owner = Connection::open(socket, Role::Owner, "postgres").await?;
    drop_database(&mut owner, NEW).await?;
    drop_database(&mut owner, OLD).await
}
