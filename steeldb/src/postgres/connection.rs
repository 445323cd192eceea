//! A connection to the replica's PostgreSQL. An `Err` means that this replica is broken, never that a client erred.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use crate::limits::{ANSWER_BYTES_MAX, LOCK_WAIT_MAX, STATEMENT_TIME_MAX};
use crate::messages::{Answer, Failure, Mode, Step};
use crate::wire::{self, Frame};

/// Object identifiers from here on are given out by each cluster in its own way.
const FIRST_LOCAL_OID: u32 = 16384;

#[derive(Clone, Copy)]
pub enum Role {
    /// The superuser. It never runs a client's text.
    Owner,
    /// Runs ordered transactions. No timeout may end them, and they are never the victim of a deadlock.
    Ordered,
    /// Runs a transaction at the master before it is ordered.
    Speculative,
}

pub struct Connection {
    stream: UnixStream,
    input: BytesMut,
    /// What is queued. It is written while answers are read, so that a long pipeline cannot block both sides.
    output: BytesMut,
    /// The number of the server's process.
    pub process: u32,
}

impl Connection {
    pub async fn open(socket: &Path, role: Role, database: &str) -> Result<Self> {
        let stream = UnixStream::connect(socket).await.with_context(|| format!("cannot reach {}", socket.display()))?;
        let user = match role {
            Role::Owner => "owner".to_owned(),
            Role::Ordered => "client\0deadlock_timeout\x0020d".to_owned(),
            Role::Speculative => {
                let (statement, lock) = (STATEMENT_TIME_MAX.as_millis(), LOCK_WAIT_MAX.as_millis());
                format!("client\0statement_timeout\0{statement}\0lock_timeout\0{lock}")
            }
        };
        let startup = format!("\0\x03\0\0database\0{database}\0user\0{user}\0\0");
        let mut connection = Self { stream, input: BytesMut::new(), output: BytesMut::new(), process: 0 };
        connection.output.put_u32(4 + startup.len() as u32);
        connection.output.put_slice(startup.as_bytes());
        connection.ready().await?;
        Ok(connection)
    }

    /// Runs the replica's own SQL, which must succeed. Gives the first column of the rows, or the lines of a COPY.
    pub async fn run(&mut self, sql: &str) -> Result<Vec<Bytes>> {
        self.queue_query(sql);
        self.ready().await
    }

    pub fn queue_query(&mut self, sql: &str) {
        wire::put(&mut self.output, b'Q', &[sql.as_bytes(), b"\0"]);
    }

    /// Queues the input of a COPY FROM STDIN.
    pub fn queue_rows(&mut self, lines: &[u8]) {
        wire::put(&mut self.output, b'd', &[lines]);
        wire::put(&mut self.output, b'c', &[]);
    }

    /// Queues the start of a transaction, on an exported snapshot if one is named.
    pub fn queue_begin(&mut self, snapshot: Option<&str>, time_ms: u64) {
        self.queue_query(&begin(snapshot, time_ms).join(";"));
    }

    /// Runs the start of a transaction and self-contained texts as one query, which costs PostgreSQL least.
    ///
    /// Gives an error instead of the further answers. One of syntax comes first, whichever statement has it.
    pub async fn run_joined(
        &mut self,
        (snapshot, time_ms): (Option<&str>, u64),
        texts: &[&str],
        mut on_answer: impl FnMut(usize, &Answer),
    ) -> Result<Option<Failure>> {
        let begin = begin(snapshot, time_ms);
        self.queue_query(&[begin.join(";"), texts.join(";")].join(";"));
        for at in 0..begin.len() + texts.len() {
            let answer = self.answer(Mode::Run).await?;
            if answer.failure.is_some() {
                // After an answer that is too long, the others follow, with any error among them.
                while self.next().await?.kind != b'Z' {}
                return Ok(answer.failure);
            }
            at.checked_sub(begin.len()).into_iter().for_each(|at| on_answer(at, &answer));
        }
        self.ready().await.map(|_| None)
    }

    /// Queues a step, with the text that `sql::inspect` made of it.
    pub fn queue_step(&mut self, step: &Step, sql: &str) {
        let output = &mut self.output;
        let types: &[u8] = if step.types.is_empty() { &[0; 2] } else { &step.types };
        wire::put(output, b'P', &[b"\0", sql.as_bytes(), b"\0", types]);
        if step.mode() == Mode::DescribeStatement {
            return wire::put(output, b'D', &[b"S\0"]);
        }
        wire::put(output, b'B', &[b"\0\0", if step.binding.is_empty() { &[0; 6] } else { &step.binding }]);
        wire::put(output, b'D', &[b"P\0"]);
        if step.mode() == Mode::Run {
            wire::put(output, b'E', &[&[0; 5]]);
        }
    }

    /// Queues a step and a Sync. A simple query costs PostgreSQL less, and without a semicolon it is one statement too.
    pub fn queue_single(&mut self, step: &Step, sql: &str) {
        if step.is_plain() && !sql.contains([';', '$']) {
            return self.queue_query(sql);
        }
        self.queue_step(step, sql);
        self.queue_sync();
    }

    /// PostgreSQL sends answers at a Sync, and after an error it skips all steps up to the next.
    pub fn queue_sync(&mut self) {
        wire::put(&mut self.output, b'S', &[]);
    }

    /// Reads the answer to the next step.
    pub async fn answer(&mut self, mode: Mode) -> Result<Answer> {
        let (mut answer, mut bytes) = (Answer::default(), 0);
        loop {
            let Frame { kind, mut body } = self.next().await?;
            match kind {
                b't' => answer.parameters = Some(portable_parameters(&body)),
                b'T' => answer.columns = Some(portable_columns(&body).context("PostgreSQL describes no row")?),
                b'D' => {
                    bytes += body.len() + 8;
                    answer.rows.extend((bytes <= ANSWER_BYTES_MAX).then_some(body));
                }
                b'C' if bytes > ANSWER_BYTES_MAX => {
                    let message = format!("the answer has more than {ANSWER_BYTES_MAX} bytes; ask for it in parts");
                    return Ok(Failure::new(Failure::OVERSIZED, message).into());
                }
                b'C' => return Ok(Answer { tag: wire::text(&mut body).unwrap_or_default(), ..answer }),
                b'E' => return Ok(failure(&body)?.into()),
                b'Z' => bail!("PostgreSQL left a statement unanswered"),
                _ => {}
            }
            if mode != Mode::Run && matches!(kind, b'T' | b'n') {
                return Ok(Answer { tag: "DESCRIBE".to_owned(), ..answer });
            }
        }
    }

    /// Reads to the end of a query or to a Sync, with no error on the way. Gives what `run` gives.
    pub async fn ready(&mut self) -> Result<Vec<Bytes>> {
        let mut values = Vec::new();
        while let Some(value) = self.value().await? {
            values.push(value);
        }
        Ok(values)
    }

    /// The next of those values.
    pub async fn value(&mut self) -> Result<Option<Bytes>> {
        loop {
            let Frame { kind, mut body } = self.next().await?;
            match kind {
                b'K' => self.process = body.try_get_u32()?,
                b'D' if body.len() >= 6 => return Ok(Some(body.slice(6..))),
                b'd' => return Ok(Some(body)),
                b'E' => bail!("PostgreSQL says: {}", failure(&body)?.message),
                b'Z' => return Ok(None),
                _ => {}
            }
        }
    }

    /// Commits, and gives the error if that rolled back instead.
    pub async fn commit(&mut self) -> Result<Option<Failure>> {
        self.queue_query("COMMIT");
        let answer = self.answer(Mode::Run).await?;
        self.ready().await?;
        let aborted = || (answer.tag != "COMMIT").then(|| Failure::new("25P02", "a statement had failed"));
        Ok(answer.failure.clone().or_else(aborted))
    }

    /// Writes what is queued, whose answers are read later.
    pub async fn flush(&mut self) -> Result<()> {
        Ok(self.stream.write_all_buf(&mut self.output).await?)
    }

    async fn next(&mut self) -> Result<Frame> {
        loop {
            if let Some(frame) = wire::take(&mut self.input, usize::MAX)? {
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

fn begin(snapshot: Option<&str>, time_ms: u64) -> Vec<String> {
    let import = snapshot.map(|name| format!("SET TRANSACTION SNAPSHOT '{name}'"));
    ["BEGIN".to_owned()].into_iter().chain(import).chain([format!("SET LOCAL steeldb.now_ms = '{time_ms}'")]).collect()
}

/// The error in an ErrorResponse, unless it ends the connection.
fn failure(body: &[u8]) -> Result<Failure> {
    let field = |name: u8| {
        let value = body.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(&[name]));
        String::from_utf8_lossy(value.unwrap_or_default()).chars().take(4096).collect::<String>()
    };
    ensure!(field(b'V') == "ERROR", "PostgreSQL ends the connection: {}", field(b'M'));
    Ok(Failure { code: field(b'C'), message: field(b'M'), detail: field(b'D') })
}

/// Each column has a name, then table (4 bytes), number (2), type (4), size (2), modifier (4) and format (2).
fn portable_columns(body: &[u8]) -> Option<Bytes> {
    let (mut body, mut at) = (body.to_vec(), 2);
    while at < body.len() {
        at += body[at..].iter().position(|byte| *byte == 0)? + 1;
        let column = body.get_mut(at..at + 18)?;
        column[..6].fill(0);
        hide_local(&mut column[6..10]);
        at += 18;
    }
    Some(body.into())
}

fn portable_parameters(body: &[u8]) -> Bytes {
    let mut body = body.to_vec();
    body.rchunks_exact_mut(4).for_each(hide_local);
    body.into()
}

fn hide_local(oid: &mut [u8]) {
    if (&*oid).get_u32() >= FIRST_LOCAL_OID {
        oid.fill(0);
    }
}
