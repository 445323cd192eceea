//! The messages of one connection, in the simple and the extended protocol. Prepared statements and portals live here.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use prost::Message;

use super::block::{self, Block};
use super::local::{self, Local};
use super::transaction::Group;
use crate::messages::{Answer, Failure, Mode, Step};
use crate::sql;
use crate::wire::{self, Frame};

/// How often statements outside a transaction block are run before the application hears of a conflict.
const ATTEMPTS_MAX: u32 = 10;

/// The bytes of a connection's prepared statements, of its portals, and of the answers that wait for a Sync.
const HELD_BYTES_MAX: usize = 64 << 20;

pub struct Session {
    block: Block,
    /// Shared with the copy from which a second attempt starts.
    prepared: Arc<HashMap<String, Step>>,
    portals: HashMap<String, Portal>,
    /// After an error, the extended protocol ignores everything up to a Sync.
    is_skipping: bool,
    /// Whether running the present messages again would do no more than running them once.
    is_repeatable: bool,
    /// Where the output of the present transaction begins.
    unconfirmed: usize,
    pub output: BytesMut,
}

struct Portal {
    step: Step,
    /// Once it has run: the rows that the application has not fetched.
    answer: Option<Answer>,
}

impl Session {
    pub fn new(group: Arc<Group>) -> Self {
        let (prepared, portals, output) = Default::default();
        let block = Block::new(group);
        Self { block, prepared, portals, is_skipping: false, is_repeatable: false, unconfirmed: 0, output }
    }

    /// Answers the messages up to a Query, Sync or Flush into the output, which is empty before.
    pub async fn answer(&mut self, frames: &[Frame]) {
        let is_whole = frames.last().is_some_and(|frame| matches!(frame.kind, b'Q' | b'S' | b'F'));
        let is_fresh = is_whole && self.block.is_idle() && !self.is_skipping && self.portals.is_empty();
        let prepared = is_fresh.then(|| self.prepared.clone());
        for attempt in 1.. {
            (self.is_repeatable, self.unconfirmed) = (true, 0);
            let mut failure = self.dispatch_all(frames).await.err();
            if failure.is_some() {
                self.block.fail();
                self.is_skipping = true;
            }
            if is_whole && let Err(refusal) = self.block.end_implicit().await {
                self.output.truncate(self.unconfirmed);
                failure = Some(refusal);
            }
            if is_whole && self.block.is_idle() {
                self.portals.clear();
            }
            self.is_skipping &= !is_whole;
            let Some(failure) = failure else { break };
            match &prepared {
                Some(prepared) if failure.is_conflict() && self.is_repeatable && attempt < ATTEMPTS_MAX => {
                    self.prepared = prepared.clone();
                    self.output.clear();
                }
                _ => {
                    put_failure(&mut self.output, "ERROR", &failure);
                    break;
                }
            }
        }
        if is_whole {
            wire::put(&mut self.output, b'Z', &[&[self.block.status()]]);
        }
    }

    /// Rolls back what is open, with its check: else a master that makes an application give up is never found out.
    pub async fn close(mut self) {
        let _ = self.block.run_local(&Local::Rollback).await;
    }

    async fn dispatch_all(&mut self, frames: &[Frame]) -> Result<(), Failure> {
        if self.is_skipping {
            return Ok(());
        }
        for (at, frame) in frames.iter().enumerate() {
            self.dispatch(frame.clone(), frames.get(at + 1)).await?;
        }
        Ok(())
    }

    async fn dispatch(&mut self, Frame { kind, mut body }: Frame, next: Option<&Frame>) -> Result<(), Failure> {
        match kind {
            b'Q' => self.query(&text(&mut body)?).await?,
            b'P' => {
                let (name, sql) = (text(&mut body)?, text(&mut body)?);
                let step = Step { sql, types: body.into(), ..Step::default() };
                let held = self.prepared.iter().map(|(name, step)| name.len() + step.encoded_len() + 128);
                check_held(held.sum(), "prepared statements")?;
                Arc::make_mut(&mut self.prepared).insert(name, step);
                wire::put(&mut self.output, b'1', &[]);
            }
            b'B' => {
                let (portal, statement) = (text(&mut body)?, text(&mut body)?);
                let step = Step { binding: body.into(), ..self.statement(&statement)? };
                self.check_portals()?;
                self.portals.insert(portal, Portal { step, answer: None });
                wire::put(&mut self.output, b'2', &[]);
            }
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
            _ => return Err(Failure::unsupported(format!("messages of type {:?} are not supported", kind as char))),
        }
        Ok(())
    }

    async fn query(&mut self, sql: &str) -> Result<(), Failure> {
        let statements = sql::split(sql);
        if statements.is_empty() {
            wire::put(&mut self.output, b'I', &[]);
        }
        for sql in statements {
            let answer = self.run(Step::run(sql)).await?;
            if let Some(columns) = &answer.columns {
                wire::put(&mut self.output, b'T', &[columns]);
            }
            answer.rows.iter().for_each(|row| wire::put(&mut self.output, b'D', &[row]));
            put_tag(&mut self.output, &answer.tag);
        }
        Ok(())
    }

    async fn describe_statement(&mut self, name: &str) -> Result<(), Failure> {
        let answer = self.run(Step { mode: Mode::DescribeStatement.into(), ..self.statement(name)? }).await?;
        wire::put(&mut self.output, b't', &[answer.parameters.as_deref().unwrap_or(&[0; 2])]);
        put_columns(&mut self.output, answer.columns);
        Ok(())
    }

    /// Drivers describe a portal and execute it at once. Then one step serves both.
    async fn describe_portal(&mut self, name: &str, next: Option<&Frame>) -> Result<(), Failure> {
        self.check_output()?;
        let is_executed =
            next.is_some_and(|next| next.kind == b'E' && text(&mut next.body.clone()).is_ok_and(|it| it == name));
        let portal = self.portals.get(name).ok_or_else(|| no_portal(name))?;
        let columns = if is_executed || portal.answer.is_some() {
            self.answer_of(name).await?.columns.clone()
        } else {
            self.run(Step { mode: Mode::DescribePortal.into(), ..portal.step.clone() }).await?.columns
        };
        put_columns(&mut self.output, columns);
        Ok(())
    }

    async fn execute(&mut self, name: &str, rows_max: i32) -> Result<(), Failure> {
        let answer = self.answer_of(name).await?;
        let wanted = usize::try_from(rows_max).ok().filter(|count| *count > 0).unwrap_or(usize::MAX);
        let rows: Vec<Bytes> = answer.rows.drain(..wanted.min(answer.rows.len())).collect();
        let tag = answer.rows.is_empty().then(|| answer.tag.clone());
        rows.iter().for_each(|row| wire::put(&mut self.output, b'D', &[row]));
        match tag {
            Some(tag) => put_tag(&mut self.output, &tag),
            None => wire::put(&mut self.output, b's', &[]),
        }
        Ok(())
    }

    /// Runs the portal, unless it has run.
    async fn answer_of(&mut self, name: &str) -> Result<&mut Answer, Failure> {
        self.check_portals()?;
        let mut portal = self.portals.remove(name).ok_or_else(|| no_portal(name))?;
        let answer = match portal.answer.take() {
            Some(_) if self.block.has_failed() => return Err(block::aborted()),
            Some(answer) => answer,
            None => self.run(std::mem::take(&mut portal.step)).await?,
        };
        Ok(self.portals.entry(name.to_owned()).or_insert(portal).answer.insert(answer))
    }

    async fn run(&mut self, step: Step) -> Result<Answer, Failure> {
        self.check_output()?;
        if self.block.is_idle() {
            self.unconfirmed = self.output.len();
        }
        let is_implicit = !self.block.is_explicit();
        let result = self.route(step).await;
        // The transaction is gone, and nothing will confirm its earlier answers.
        if result.is_err() && is_implicit && self.block.is_idle() {
            self.output.truncate(self.unconfirmed);
        }
        result
    }

    async fn route(&mut self, step: Step) -> Result<Answer, Failure> {
        let Some(local) = local::parse(&step.sql)? else { return self.block.run(step).await };
        if step.mode() != Mode::Run {
            return Ok(Answer::default());
        }
        self.is_repeatable = false;
        // Their rows must not pass for answers of the next transaction, whose COMMIT would not check them.
        if matches!(local, Local::Commit | Local::Rollback) {
            self.portals.clear();
        }
        let tag = self.block.run_local(&local).await?;
        if let Local::Deallocate(name) = local {
            let is_kept = |other: &String| name.as_ref().is_some_and(|name| !name.eq_ignore_ascii_case(other));
            Arc::make_mut(&mut self.prepared).retain(|other, _| is_kept(other));
        }
        if let Some(warning) = self.block.warning.take() {
            put_failure(&mut self.output, "WARNING", &warning);
        }
        Ok(Answer { tag: tag.to_owned(), ..Answer::default() })
    }

    fn statement(&self, name: &str) -> Result<Step, Failure> {
        let unknown = || Failure::new("26000", format!("prepared statement \"{name}\" does not exist"));
        self.prepared.get(name).cloned().ok_or_else(unknown)
    }

    fn check_output(&self) -> Result<(), Failure> {
        check_held(self.output.len(), "answers before a Sync")
    }

    fn check_portals(&self) -> Result<(), Failure> {
        let bytes = |portal: &Portal| portal.step.encoded_len() + portal.answer.as_ref().map_or(0, Answer::encoded_len);
        check_held(self.portals.iter().map(|(name, portal)| name.len() + bytes(portal) + 256).sum(), "portals")
    }
}

/// Appends an ErrorResponse, or a NoticeResponse for a warning.
pub fn put_failure(output: &mut BytesMut, severity: &str, failure: &Failure) {
    let fields =
        [('S', severity), ('V', severity), ('C', &failure.code), ('M', &failure.message), ('D', &failure.detail)];
    let mut body = String::new();
    for (name, value) in fields.into_iter().filter(|(_, value)| !value.is_empty()) {
        // A zero byte from the master would begin a field of its choice, such as another code.
        body.extend([name].into_iter().chain(value.chars().filter(|it| *it != '\0')).chain(['\0']));
    }
    wire::put(output, if severity == "WARNING" { b'N' } else { b'E' }, &[body.as_bytes(), b"\0"]);
}

fn put_columns(output: &mut BytesMut, columns: Option<Bytes>) {
    match columns {
        Some(columns) => wire::put(output, b'T', &[&columns]),
        None => wire::put(output, b'n', &[]),
    }
}

fn put_tag(output: &mut BytesMut, tag: &str) {
    if tag.is_empty() { wire::put(output, b'I', &[]) } else { wire::put(output, b'C', &[tag.as_bytes(), b"\0"]) }
}

fn check_held(bytes: usize, what: &str) -> Result<(), Failure> {
    if bytes > HELD_BYTES_MAX {
        return Err(Failure::new(
            "53400",
            format!("a connection has at most {HELD_BYTES_MAX} bytes of {what}; use fewer"),
        ));
    }
    Ok(())
}

fn text(body: &mut Bytes) -> Result<String, Failure> {
    wire::text(body).ok_or_else(malformed)
}

fn malformed() -> Failure {
    Failure::new("08P01", "a message is malformed, or its text is not UTF-8")
}

fn no_portal(name: &str) -> Failure {
    Failure::new("34000", format!("portal \"{name}\" does not exist"))
}
