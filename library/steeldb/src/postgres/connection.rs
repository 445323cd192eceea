//! A connection to the replica's PostgreSQL. After an `Err` other than a [`Report`], the connection is unusable.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use crate::limits::LOCK_WAIT_MAX;
use crate::messages::{Mode, Step};
use crate::protocol::Report;
use crate::wire::{self, Frame};

/// The `application_name` by which the connections of [`Role::Export`] are found.
pub const EXPORT: &str = "steeldb export";

#[derive(Clone, Copy)]
pub enum Role {
    /// The superuser. It never runs a client's text.
    Owner,
    /// Applies the changes of ordered commits to the tables, with triggers off. No timeout may end such a connection,
    /// and it is never the victim of a deadlock.
    Apply,
    /// Runs the ordered statements of release 0.2.0. Like [`Role::Apply`], it is never the victim of a deadlock.
    Ordered,
    /// Runs a transaction before it is ordered, to compute its answers and changes. Such a connection never commits.
    Speculative,
    /// Reads the database for another member.
    Export,
}

/// The error with which PostgreSQL has ended a connection.
#[derive(Debug)]
pub struct Ended(pub Report);

impl std::fmt::Display for Ended {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "PostgreSQL ends the connection: {}", self.0.message)
    }
}

pub struct Connection {
    stream: UnixStream,
    input: BytesMut,
    /// The queued messages. They are written while answers are read, so that a long pipeline cannot block both sides.
    output: BytesMut,
    /// The id of the PostgreSQL process that serves this connection.
    pub process: u32,
}

impl Connection {
    pub async fn open(socket: &Path, role: Role, database: &str) -> Result<Self> {
        let stream = UnixStream::connect(socket).await.with_context(|| format!("cannot reach {}", socket.display()))?;
        let lock_timeout = LOCK_WAIT_MAX.as_millis().to_string();
        let settings: &[[&str; 2]] = match role {
            Role::Owner => &[["user", "owner"]],
            Role::Apply => &[
                ["user", "applier"],
                ["deadlock_timeout", "20d"],
                ["search_path", "pg_catalog"],
                // Forbid sequential scans, because each plan is made only once, perhaps while its table is still empty.
                ["plan_cache_mode", "force_generic_plan"],
                ["enable_seqscan", "off"],
            ],
            Role::Ordered => &[["user", "client"], ["deadlock_timeout", "20d"]],
            Role::Speculative => &[["user", "client"], ["lock_timeout", &lock_timeout]],
            Role::Export => &[["user", "client"], ["search_path", "pg_catalog"], ["application_name", EXPORT]],
        };
        let startup = format!("\0\x03\0\0database\0{database}\0{}\0\0", settings.concat().join("\0"));
        let mut connection = Self { stream, input: BytesMut::new(), output: BytesMut::new(), process: 0 };
        connection.output.put_u32(4 + startup.len() as u32);
        connection.output.put_slice(startup.as_bytes());
        connection.ready().await?;
        Ok(connection)
    }

    /// Runs the replica's own SQL, which must succeed. Returns the first column of the rows, or the lines of a COPY.
    pub async fn run(&mut self, sql: &str) -> Result<Vec<Bytes>> {
        self.queue_query(sql);
        self.ready().await
    }

    /// Runs the replica's own query for a single value, and returns that value as text.
    pub async fn text(&mut self, sql: &str) -> Result<String> {
        Ok(String::from_utf8(self.run(sql).await?.pop().context("a query gives no value")?.into())?)
    }

    pub fn queue_query(&mut self, sql: &str) {
        wire::put(&mut self.output, b'Q', &[sql.as_bytes(), b"\0"]);
    }

    /// Queues the input of a COPY FROM STDIN.
    pub fn queue_input(&mut self, input: &[u8]) {
        input.chunks(1 << 20).for_each(|chunk| wire::put(&mut self.output, b'd', &[chunk]));
        wire::put(&mut self.output, b'c', &[]);
    }

    /// Queues a client's statement in the extended protocol, in which PostgreSQL refuses a text with several
    /// statements.
    pub fn queue_step(&mut self, step: &Step) {
        self.queue_prepare("", &step.sql, &step.types);
        let output = &mut self.output;
        if step.mode() == Mode::DescribeStatement {
            return wire::put(output, b'D', &[b"S\0"]);
        }
        wire::put(output, b'B', &[b"\0\0", if step.binding.is_empty() { &[0; 6] } else { &step.binding }]);
        wire::put(output, b'D', &[b"P\0"]);
        if step.mode() == Mode::Run {
            wire::put(output, b'E', &[&[0; 5]]);
        }
    }

    /// Queues a client's statement and a Sync message. A statement without parameters or semicolons is sent as a simple
    /// query, which costs PostgreSQL less and cannot hold several statements either.
    pub fn queue_single(&mut self, step: &Step) {
        if step.is_plain() && !step.sql.contains([';', '$']) {
            return self.queue_query(&step.sql);
        }
        self.queue_step(step);
        self.queue_sync();
    }

    /// Queues a Parse message. `types` is the end of that message, with the parameters' types, or empty.
    pub fn queue_prepare(&mut self, name: &str, sql: &str, types: &[u8]) {
        let types: &[u8] = if types.is_empty() { &[0; 2] } else { types };
        wire::put(&mut self.output, b'P', &[name.as_bytes(), b"\0", sql.as_bytes(), b"\0", types]);
    }

    /// Queues the execution of a prepared statement. Parameters and results are in the binary format, which for the
    /// type `text` is the text itself.
    pub fn queue_execute(&mut self, name: &str, parameters: &[&[u8]]) {
        let lengths: Vec<_> = parameters.iter().map(|value| (value.len() as u32).to_be_bytes()).collect();
        let count = (parameters.len() as u16).to_be_bytes();
        let mut parts = vec![b"\0", name.as_bytes(), b"\0\0\x01\0\x01", &count];
        parts.extend(lengths.iter().zip(parameters).flat_map(|(length, value)| [&length[..], value]));
        parts.push(b"\0\x01\0\x01");
        wire::put(&mut self.output, b'B', &parts);
        wire::put(&mut self.output, b'E', &[&[0; 5]]);
    }

    /// Like [`Self::queue_execute`], for an unnamed statement that runs once.
    pub fn queue_call(&mut self, sql: &str, parameters: &[&[u8]]) {
        self.queue_prepare("", sql, &[]);
        self.queue_execute("", parameters);
    }

    /// Queues a Sync. PostgreSQL sends its answers at a Sync, and after an error it skips all messages up to the next
    /// one.
    pub fn queue_sync(&mut self) {
        wire::put(&mut self.output, b'S', &[]);
    }

    /// Runs a statement that must succeed, and returns its rows.
    pub async fn call(&mut self, sql: &str, parameters: &[&[u8]]) -> Result<Vec<Vec<Option<Bytes>>>> {
        self.queue_call(sql, parameters);
        self.queue_sync();
        let mut rows = Vec::new();
        while let Some(row) = self.row().await? {
            rows.push(row);
        }
        Ok(rows)
    }

    /// Reads up to the next ReadyForQuery, and fails on any error. Returns the first column of the rows, or the lines
    /// of a COPY.
    pub async fn ready(&mut self) -> Result<Vec<Bytes>> {
        let mut values = Vec::new();
        while let Some(row) = self.row().await? {
            values.extend(row.into_iter().next().flatten());
        }
        Ok(values)
    }

    /// The next row, or `None` at the next ReadyForQuery.
    pub async fn row(&mut self) -> Result<Option<Vec<Option<Bytes>>>> {
        loop {
            let Frame { kind, mut body } = self.next().await?;
            match kind {
                b'K' => self.process = body.try_get_u32()?,
                b'D' => return wire::take_values(&mut body).context("a row is cut short").map(Some),
                b'd' => return Ok(Some(vec![Some(body)])),
                b'E' => return Err(self.failure(&body).await),
                b'Z' => return Ok(None),
                _ => {}
            }
        }
    }

    /// Reads up to the next ReadyForQuery, and returns the command tag of each statement.
    pub async fn tags(&mut self) -> Result<Vec<String>> {
        let mut tags = Vec::new();
        loop {
            let Frame { kind, mut body } = self.next().await?;
            match kind {
                b'C' => tags.extend(wire::text(&mut body)),
                b'E' => return Err(self.failure(&body).await),
                b'Z' => return Ok(tags),
                _ => {}
            }
        }
    }

    /// After an ErrorResponse with this `body`, reads up to the next ReadyForQuery and returns the error.
    async fn failure(&mut self, body: &[u8]) -> anyhow::Error {
        loop {
            match self.next().await {
                Ok(Frame { kind: b'Z', .. }) => return Report::parse(body).into(),
                Ok(_) => {}
                Err(broken) => return broken,
            }
        }
    }

    /// Writes the queued messages without reading their answers.
    pub async fn flush(&mut self) -> Result<()> {
        Ok(self.stream.write_all_buf(&mut self.output).await?)
    }

    pub async fn next(&mut self) -> Result<Frame> {
        loop {
            if let Some(frame) = wire::take(&mut self.input, usize::MAX)? {
                let error = (frame.kind == b'E').then(|| Report::parse(&frame.body));
                if let Some(error) = error.filter(Report::is_fatal) {
                    bail!(Ended(error));
                }
                return Ok(frame);
            }
            wire::reserve(&mut self.input);
            let (mut reader, mut writer) = self.stream.split();
            let count = tokio::select! {
                biased;
                count = writer.write_buf(&mut self.output), if !self.output.is_empty() => count,
                count = reader.read_buf(&mut self.input) => count,
            };
            ensure!(count.context("the connection to PostgreSQL broke")? > 0, "PostgreSQL closed the connection");
        }
    }
}
