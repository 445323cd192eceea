//! Support for release 0.2.0, whose proxies order statements, and whose replicas run those statements again.
//!
//! Every group begins in that release's mode, and leaves it with the first operation of a current proxy. Until then its
//! results and checkpoints are those of release 0.2.0, so replicas can be upgraded one by one, and old journals replay
//! unchanged.

pub mod engine;
mod history;
pub mod rules;

use anyhow::Result;
use bytes::Bytes;
use prost::Message;
use rules::{Kind, Statement};

use super::precedence::Precedence;
use super::run::{Dialect, Run};
use super::runs::Rank;
use crate::limits::former::{ANSWER_BYTES_MAX, SCRIPT_BYTES_MAX};
use crate::messages::{self, Failure, Finish, Mode, Transcript, Verdict};
use crate::protocol::{Answer, Report, Step};

/// The statements of a transaction, and the hash of the answers that its proxy claims.
pub struct Script<'a> {
    pub steps: Vec<(&'a messages::Step, Statement<'a>)>,
    claimed: Bytes,
    /// Whether the transaction is to commit and may write.
    pub is_kept: bool,
}

impl<'a> Script<'a> {
    pub fn of(finish: &'a Finish) -> Result<Self, Failure> {
        if finish.script.iter().map(messages::Step::encoded_len).sum::<usize>() > SCRIPT_BYTES_MAX {
            return Err(Failure::new("53400", "the script is too long"));
        }
        let script = Self { claimed: finish.digest.clone(), ..Self::unclaimed(&finish.script)? };
        let is_kept = finish.commit && script.steps.iter().any(|(written, statement)| writes(written, statement));
        Ok(Self { is_kept, ..script })
    }

    pub fn unclaimed(steps: &'a [messages::Step]) -> Result<Self, Failure> {
        let steps = steps.iter().map(|step| Ok((step, rules::inspect(&step.sql)?))).collect::<Result<_, Failure>>()?;
        Ok(Self { steps, claimed: Bytes::new(), is_kept: true })
    }

    fn kinds(&self) -> impl Iterator<Item = Kind> {
        self.steps.iter().filter(|(step, _)| step.mode() == Mode::Run).map(|(_, statement)| statement.kind)
    }

    /// Whether committing this transaction aborts all open ones, because it changes the schema, truncates or analyzes.
    pub fn ends_all(&self) -> bool {
        self.kinds().any(|kind| matches!(kind, Kind::Schema | Kind::Maintenance))
    }

    /// Runs the transaction's statements ahead of all unordered work, and compares their answers with those that the
    /// proxy claims.
    pub async fn run_and_compare(&self, run: &mut Run, dialect: Dialect, precedence: &Precedence) -> Result<Verdict> {
        let steps: Vec<_> = self.steps.iter().map(|(written, statement)| step(written, statement, dialect)).collect();
        if let Some(first) = self.steps.iter().position(|(written, statement)| writes(written, statement)) {
            run.allow_writes_from(first as u64);
        }
        let (mut transcript, mut whole, mut errors) = (Transcript::default(), AnswerBuffer::default(), Vec::new());
        let on_piece = |at: usize, piece| {
            if whole.add(piece) {
                errors.extend(whole.error().cloned());
                transcript.add(&std::mem::take(&mut whole).into(), self.steps[at].1.order);
            }
        };
        precedence.enforce(run.connection.process, Rank::Ordered, run.replay(&steps, on_piece)).await?;
        if let Err(trouble) = errors.iter().try_for_each(check_health) {
            return if self.is_kept { Err(trouble) } else { Ok(unchecked(&trouble)) };
        }
        let is_stable = !errors.iter().any(Report::sees_later_commits) && self.steps.iter().all(|(_, it)| it.is_stable);
        Ok(match transcript.digest() == self.claimed {
            _ if errors.iter().any(Report::is_conflict) => Verdict::Conflict,
            true => Verdict::Done,
            false if is_stable => Verdict::Refuted,
            // The answers differ, but they can depend on concurrent commits. A correct replica may have given the
            // claimed ones at the time, so the difference proves no fault.
            false => Verdict::Conflict,
        })
    }
}

/// Whether the statement's text shows that it writes, which makes a COMMIT keep the transaction.
pub fn writes(written: &messages::Step, statement: &Statement) -> bool {
    written.mode() == Mode::Run && statement.kind.writes()
}

pub fn step(written: &messages::Step, statement: &Statement, dialect: Dialect) -> Step {
    let mut step = Step { statement: written.clone(), ..Step::default() };
    if dialect == Dialect::Former {
        step.statement.sql = statement.sql.to_string();
    }
    step
}

/// Fails if the error is this replica's own fault, such as a full disk or memory. The replica must then stop, because
/// its verdict would differ from the others'.
pub fn check_health(error: &Report) -> Result<()> {
    if error.is_own_trouble() { Err(error.clone().into()) } else { Ok(()) }
}

/// The verdict on a transaction that commits nothing, if this replica has failed to run it again. The verdict is not
/// part of the ordered result, so it may differ from the other replicas'.
pub fn unchecked(trouble: &anyhow::Error) -> Verdict {
    tracing::warn!("cannot check the answers to a proxy of release 23865a62: {trouble:#}");
    Verdict::Conflict
}

/// Gathers the pieces of an answer.
#[derive(Default)]
pub struct AnswerBuffer {
    answer: Answer,
    bytes: usize,
}

impl AnswerBuffer {
    /// Adds a piece, and returns `true` if it was the last.
    pub fn add(&mut self, mut piece: Answer) -> bool {
        self.bytes += piece.rows.iter().map(|row| row.len() + 8).sum::<usize>();
        if self.bytes > ANSWER_BYTES_MAX {
            piece.rows.clear();
        }
        self.answer.append(piece);
        !self.answer.has_more
    }

    pub const fn error(&self) -> Option<&Report> {
        self.answer.error.as_ref()
    }
}

impl From<AnswerBuffer> for messages::Answer {
    fn from(AnswerBuffer { answer, bytes }: AnswerBuffer) -> Self {
        let Answer { parameters, columns, rows, tag, error, .. } = answer;
        match error {
            Some(error) => Failure::from(error).into(),
            None if bytes > ANSWER_BYTES_MAX => Failure::new(
                Failure::OVERSIZED,
                format!("the answer has more than {ANSWER_BYTES_MAX} bytes; ask for it in parts"),
            )
            .into(),
            None => Self { parameters, columns, rows, tag, failure: None },
        }
    }
}
