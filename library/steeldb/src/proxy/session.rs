//! The messages of one connection, in the simple and the extended protocol.

mod locking;
mod prepared;
mod statements;

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::block::Block;
use super::cancellation::Cancellation;
use super::cursors::Cursors;
use super::group::Group;
use super::portals::Portal;
use super::startup::{self, Settings, Startup};
use crate::messages::Step;
use crate::protocol::{AdvisoryLock, Answer, Report};
use crate::sql::{self, literal};
use crate::wire::{self, Frame};

/// How often statements outside a transaction block are run before the application hears of a conflict.
const ATTEMPTS_MAX: u32 = 10;

/// The limit, in bytes, on each of these in a connection: prepared statements, portals, cursors, and the answers that
/// wait for a Sync.
const HELD_BYTES_MAX: usize = 64 << 20;

const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// Messages that wait for a Sync are answered at this size, as if a Flush had come.
const BATCH_BYTES_MAX: usize = 1 << 20;

pub struct Session<S> {
    group: Arc<Group>,
    cancellation: Arc<Cancellation>,
    stream: S,
    input: BytesMut,
    output: BytesMut,
    block: Block,
    /// The settings of the startup message, to which RESET goes back. `reported` holds those that the application was
    /// last told of.
    startup: Settings,
    reported: Settings,
    /// The prepared statements by name. Shared with the copy that is restored when a batch of messages is run again
    /// after a conflict.
    prepared: Arc<HashMap<String, Prepared>>,
    /// The text of each PREPARE, by its name.
    preparations: HashMap<String, String>,
    portals: HashMap<String, Portal>,
    cursors: Cursors,
    /// After an error, the extended protocol ignores everything up to a Sync.
    is_skipping: bool,
    /// Whether the current batch of messages can be run again without doing anything twice.
    is_repeatable: bool,
    /// Whether the replicas may return rows that tie in an ORDER BY or LIMIT in any order. This is allowed only while
    /// the proxy can run the statement again, with a total order, if their answers differ.
    leaves_ties: bool,
    /// Whether the current statement shares its Query message with other statements.
    is_one_of_several: bool,
    /// Whether the current message is a Query, or the last Execute or its Describe, with nothing else left in the
    /// batch.
    ends_batch: bool,
    /// Whether the application has sent data for a COPY in this batch. A Sync that came before the data does not count.
    has_copied_in: bool,
    /// Whether the application has been told that it gets a stronger isolation level than it asked for.
    knows_level: bool,
    /// The offset in `output` at which the current transaction's answers begin. They are discarded if other replicas do
    /// not confirm them.
    unconfirmed: usize,
    /// The advisory locks whose grant has not been sent to the application yet, each with the offset of that answer in
    /// `output`.
    fresh_locks: Vec<(usize, AdvisoryLock)>,
}

/// A statement that the application has prepared with a Parse message.
#[derive(Clone)]
struct Prepared {
    step: Step,
    /// The columns that the application was last told of.
    told: Option<Bytes>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Session<S> {
    pub fn new(group: Arc<Group>, stream: S) -> Self {
        let (input, output, startup, reported, prepared, preparations, portals, cursors) = Default::default();
        let cancellation = Arc::new(Cancellation::new(Arc::clone(&group)));
        Self {
            block: Block::new(Arc::clone(&group), Arc::clone(&cancellation)),
            group,
            cancellation,
            stream,
            input,
            output,
            startup,
            reported,
            prepared,
            preparations,
            portals,
            cursors,
            is_skipping: false,
            is_repeatable: false,
            leaves_ties: false,
            is_one_of_several: false,
            ends_batch: false,
            has_copied_in: false,
            knows_level: false,
            unconfirmed: 0,
            fresh_locks: Vec::new(),
        }
    }

    pub async fn serve(mut self) -> io::Result<()> {
        let result = self.converse().await;
        if let Err(error) = &result {
            Report::new("08P01", error.to_string()).put_error("FATAL", &mut self.output);
        }
        let _ = self.flush().await;
        let Self { stream, mut block, .. } = self;
        drop(stream);
        block.roll_back().await;
        result
    }

    async fn converse(&mut self) -> io::Result<()> {
        let settings = match startup::read(&mut self.stream, &mut self.output).await? {
            Startup::Cancel(key) => {
                Cancellation::request(&self.group, key);
                return Ok(());
            }
            Startup::Connect(settings) => settings,
        };
        if let Err(refusal) = self.start(settings).await {
            refusal.put_error("FATAL", &mut self.output);
            return Ok(());
        }
        self.flush().await?;
        let (mut frames, mut bytes, mut is_at_rest) = (Vec::new(), 0, true);
        while let Some(frame) = self.next_frame().await?.filter(|frame| frame.kind != b'X') {
            let kind = frame.kind;
            // A cancellation that came too late for the last batch must not hit this batch.
            if is_at_rest {
                self.cancellation.clear();
            }
            // The remaining messages of a failed COPY are dropped, and do not begin a batch.
            let (is_last, is_left_over) =
                (matches!(kind, b'Q' | b'S' | b'H' | b'F'), matches!(kind, b'd' | b'c' | b'f'));
            is_at_rest = is_last || is_at_rest && is_left_over;
            bytes += frame.body.len() + size_of_val(&frame);
            frames.extend((!is_left_over).then_some(frame));
            // Some drivers send the data of a COPY without waiting to be asked.
            if kind == b'E' && self.input.is_empty() {
                self.read_more().await?;
            }
            let is_copy = kind == b'E' && matches!(self.input.first(), Some(b'd' | b'c'));
            if is_last || is_copy || (kind == b'E' && bytes > BATCH_BYTES_MAX) || bytes > 2 * MESSAGE_BYTES_MAX {
                self.answer(&frames).await;
                self.flush().await?;
                (frames, bytes) = (Vec::new(), 0);
            }
        }
        Ok(())
    }

    /// Applies the settings of the startup message, or refuses them as a SET would be refused.
    async fn start(&mut self, settings: Result<Settings, Report>) -> Result<(), Report> {
        let (doubtful, plain): (Settings, Settings) =
            settings?.into_iter().partition(|(name, value)| startup::needs_check(name, value));
        self.block.session.settings = plain;
        let calls = doubtful
            .iter()
            .map(|(name, value)| format!("pg_catalog.set_config({}, {}, false)", literal(name), literal(value)));
        let step = Step::run(&format!("SELECT {}", calls.collect::<Vec<_>>().join(", ")));
        if !doubtful.is_empty() {
            self.send_alone(step).await?;
        }
        (self.startup, self.reported) = (self.block.session.settings.clone(), self.block.session.settings.clone());
        wire::put(&mut self.output, b'R', &[&[0; 4]]);
        startup::report(&self.startup, None, &mut self.output);
        wire::put(&mut self.output, b'K', &[&self.cancellation.key.to_be_bytes()]);
        wire::put(&mut self.output, b'Z', &[b"I"]);
        Ok(())
    }

    /// Runs a statement as a transaction of its own, while none is open.
    async fn send_alone(&mut self, step: Step) -> Result<Answer, Report> {
        let mut attempt = 1;
        loop {
            let answer = self.send(step.clone()).await.inspect_err(|_| self.block.fail());
            match self.block.end_implicit().await.and(answer) {
                Err(error) if error.is_conflict() && attempt < ATTEMPTS_MAX => attempt += 1,
                answer => return answer,
            }
        }
    }

    /// `None` when the application has closed the connection.
    async fn next_frame(&mut self) -> io::Result<Option<Frame>> {
        loop {
            if let Some(frame) = wire::take(&mut self.input, MESSAGE_BYTES_MAX)? {
                return Ok(Some(frame));
            }
            if self.read_more().await? == 0 {
                return Ok(None);
            }
        }
    }

    async fn read_more(&mut self) -> io::Result<usize> {
        wire::reserve(&mut self.input);
        self.stream.read_buf(&mut self.input).await
    }

    /// Sends the buffered answers to the application. After that, the current batch of messages cannot be run again,
    /// and its answers cannot be taken back.
    async fn flush(&mut self) -> io::Result<()> {
        (self.is_repeatable, self.unconfirmed) = (false, 0);
        self.fresh_locks.clear();
        self.stream.write_all_buf(&mut self.output).await
    }

    /// Answers a batch of messages, up to a Query, Sync or Flush. The answers go into `output`, which must be empty.
    async fn answer(&mut self, frames: &[Frame]) {
        let last = frames.last().map_or(0, |frame| frame.kind);
        let is_fresh =
            matches!(last, b'Q' | b'S' | b'F') && self.block.is_idle() && !self.is_skipping && self.portals.is_empty();
        let prepared = is_fresh.then(|| self.prepared.clone());
        let (mut is_whole, has_told_error) = (false, self.is_skipping);
        for attempt in 1.. {
            (self.is_repeatable, self.leaves_ties, self.has_copied_in, self.unconfirmed) =
                (true, is_fresh && attempt == 1, false, 0);
            let mut failure = self.dispatch_all(frames).await.err();
            if failure.is_some() {
                self.block.fail();
                // After an error in the extended protocol, only a Sync ends the skipping. A Query does not.
                self.is_skipping = !(last == b'Q' && self.ends_batch);
            }
            is_whole = last == b'F' || (last == b'Q' && !self.is_skipping) || (last == b'S' && !self.has_copied_in);
            if is_whole && !self.block.is_explicit() {
                match self.block.end_implicit().await {
                    Ok(()) => {}
                    // The application already has an error for this batch, so report the failed end of the transaction
                    // as a notice. Drivers treat a second error as a failure of the connection.
                    Err(refusal) if has_told_error => refusal.put_notice(&mut self.output),
                    Err(refusal) => {
                        self.withdraw(self.unconfirmed).await;
                        failure = Some(refusal);
                    }
                }
                self.portals.clear();
                self.cursors.on_end(failure.is_none() && !has_told_error);
            }
            self.is_skipping &= !is_whole;
            match (failure, &prepared) {
                (Some(failure), Some(prepared))
                    if failure.is_conflict() && self.is_repeatable && !self.is_skipping && attempt < ATTEMPTS_MAX =>
                {
                    self.prepared = prepared.clone();
                    self.withdraw(0).await;
                }
                (failure, _) => {
                    failure.iter().for_each(|failure| failure.put_error("ERROR", &mut self.output));
                    break;
                }
            }
        }
        let settings = self.block.settings();
        if self.reported != *settings {
            startup::report(&settings, Some(&self.reported), &mut self.output);
            self.reported = settings.into_owned();
        }
        if is_whole {
            wire::put(&mut self.output, b'Z', &[&[self.block.status()]]);
        }
    }

    async fn dispatch_all(&mut self, frames: &[Frame]) -> Result<(), Report> {
        if self.is_skipping {
            return Ok(());
        }
        for (at, frame) in frames.iter().enumerate() {
            let rest = || frames[at..].iter().map(|frame| &frame.kind);
            self.ends_batch = [&b"Q"[..], b"ES", b"DES"].into_iter().any(|kinds| rest().eq(kinds));
            self.dispatch(frame.clone(), frames.get(at + 1)).await?;
        }
        // Have other replicas confirm a read-only transaction before its rows are sent, because a driver that fetches
        // rows in parts expects no error after the last part.
        let has_row_limit = |frame: &Frame| frame.kind == b'E' && !frame.body.ends_with(&[0; 4]);
        if frames.last().is_some_and(|frame| frame.kind == b'H') && frames.iter().any(has_row_limit) {
            let checked_early = self.block.check_implicit_block_early().await;
            if checked_early.is_err() {
                self.withdraw(self.unconfirmed).await;
            }
            return checked_early;
        }
        Ok(())
    }

    async fn dispatch(&mut self, Frame { kind, mut body }: Frame, next: Option<&Frame>) -> Result<(), Report> {
        self.is_one_of_several = false;
        match kind {
            b'Q' => self.query(&text(&mut body)?).await?,
            b'P' => {
                self.parse(text(&mut body)?, Step { sql: text(&mut body)?, types: body.into(), ..Step::default() })?
            }
            b'B' => self.bind(text(&mut body)?, text(&mut body)?, body.into())?,
            b'D' => match (body.try_get_u8().map_err(|_| malformed())?, text(&mut body)?) {
                (b'S', name) => self.describe_statement(&name).await?,
                (_, name) => self.describe_portal(&name, next).await?,
            },
            b'E' => {
                let name = text(&mut body)?;
                self.execute(&name, body.try_get_i32().map_err(|_| malformed())?).await?;
            }
            b'C' => {
                match (body.try_get_u8().map_err(|_| malformed())?, text(&mut body)?) {
                    (b'S', name) => drop(Arc::make_mut(&mut self.prepared).remove(&name)),
                    (_, name) => drop(self.portals.remove(&name)),
                }
                wire::put(&mut self.output, b'3', &[]);
            }
            b'S' | b'H' => {}
            // Drivers send FunctionCall messages only for large objects.
            b'F' => return Err(Report::new("42501", "large objects are not supported; use bytea or text")),
            _ => return Err(Report::unsupported(format!("messages of type {:?} are not supported", kind as char))),
        }
        Ok(())
    }

    async fn query(&mut self, sql: &str) -> Result<(), Report> {
        // A Query takes the place of the unnamed portal.
        self.portals.remove("");
        let statements = sql::split(sql);
        if statements.is_empty() {
            wire::put(&mut self.output, b'I', &[]);
        }
        self.is_one_of_several = statements.len() > 1;
        self.leaves_ties &= !self.is_one_of_several;
        for statement in statements {
            let before = &sql[..statement.as_ptr().addr() - sql.as_ptr().addr()];
            let answer = self.run(Step::run(statement)).await.map_err(|error| error.behind(before))?;
            if let Some(columns) = &answer.columns {
                wire::put(&mut self.output, b'T', &[columns]);
            }
            answer.rows.iter().for_each(|row| wire::put(&mut self.output, b'D', &[row]));
            put_tag(&mut self.output, &answer.tag);
        }
        Ok(())
    }

    fn check_output(&self) -> Result<(), Report> {
        check_held(self.output.len(), "answers before a Sync")
    }
}

fn put_tag(output: &mut BytesMut, tag: &str) {
    if tag.is_empty() { wire::put(output, b'I', &[]) } else { wire::put(output, b'C', &[tag.as_bytes(), b"\0"]) }
}

fn check_held(bytes: usize, what: &str) -> Result<(), Report> {
    if bytes > HELD_BYTES_MAX {
        return Err(Report::new(
            "53400",
            format!("a connection has at most {} MiB of {what}; use fewer", HELD_BYTES_MAX >> 20),
        ));
    }
    Ok(())
}

fn text(body: &mut Bytes) -> Result<String, Report> {
    wire::text(body).ok_or_else(malformed)
}

fn malformed() -> Report {
    Report::new("08P01", "a message is malformed, or its text is not UTF-8")
}

fn no_statement(name: &str) -> Report {
    Report::new("26000", format!("prepared statement \"{name}\" does not exist"))
}
