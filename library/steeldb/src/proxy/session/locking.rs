//! Runs the statements that take and release the advisory locks of a connection.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, sleep};

use super::{Session, malformed};
use crate::limits::LOCK_WAIT_MAX;
use crate::messages::{Mode, Step};
use crate::protocol::{Answer, LockRefusal, Report};
use crate::proxy::advisory::{Call, Function, LockRequest};
use crate::proxy::block::Block;
use crate::wire;

/// The identifier and the size of a type.
const BOOL: (u32, i16) = (16, 1);
const VOID: (u32, i16) = (2278, 4);

/// Between two requests for a lock that another has.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// A waiting connection reads so far ahead to notice that its application has left.
const READ_AHEAD_BYTES: usize = 64 << 10;

impl<S: AsyncRead + AsyncWrite + Unpin> Session<S> {
    pub(super) async fn run_locking(&mut self, mut call: Call, statement: Step) -> Result<Answer, Report> {
        self.block.check_sound()?;
        let is_run = statement.mode() == Mode::Run;
        let key_query = Step { sql: std::mem::take(&mut call.key_query), ..statement };
        let mut answer = self.ask_for_key(key_query).await.map_err(Report::without_position)?;
        let columns = answer.columns.take().ok_or_else(malformed)?;
        let is_binary = wire::columns(&columns).any(|column| column.is_binary);
        answer.columns = wire::retype(&columns, if call.function == Function::Lock { VOID } else { BOOL });
        if !is_run || answer.rows.is_empty() {
            return Ok(answer);
        }
        let [row] = &mut answer.rows[..] else {
            return Err(Report::unsupported("one statement takes or releases one advisory lock"));
        };
        // A null gives a null.
        let Some(key) = wire::take_values(&mut row.clone()).and_then(|mut values| values.pop()?) else {
            return Ok(answer);
        };
        let is_done = self.perform(call.function, call.request(&key).ok_or_else(malformed)?).await?;
        let value = match (call.function, is_binary) {
            (Function::Lock, _) => Vec::new(),
            (_, true) => vec![u8::from(is_done)],
            (_, false) => vec![if is_done { b't' } else { b'f' }],
        };
        *row = wire::map_values(row, |_, _| Some(value.clone())).map(Bytes::from).ok_or_else(malformed)?;
        Ok(answer)
    }

    pub(super) async fn run_unlocking_all(&mut self, statement: Step) -> Result<Answer, Report> {
        let (is_run, has_relied_on_them) = (statement.mode() == Mode::Run, self.block.has_begun());
        let answer = self.send(statement).await.map_err(Report::without_position)?;
        let unlocked = if is_run && !answer.rows.is_empty() { self.unlock_all().await } else { Ok(()) };
        if has_relied_on_them { unlocked.map(|()| answer).map_err(|loss| self.doom(loss)) } else { Ok(answer) }
    }

    /// If the transaction has no snapshot yet, it gets one only after the lock, and so sees what the last holder has done.
    async fn ask_for_key(&mut self, query: Step) -> Result<Answer, Report> {
        if self.block.has_begun() {
            return self.send(query).await;
        }
        let mut aside = Block::new(Arc::clone(&self.group), Arc::clone(&self.cancellation));
        (aside.session, aside.modes.is_read_only) = (self.block.session.clone(), Some(true));
        let own = std::mem::replace(&mut self.block, aside);
        let answer = self.send_alone(query).await;
        self.block.session.settings = std::mem::replace(&mut self.block, own).session.settings;
        answer
    }

    async fn perform(&mut self, function: Function, request: LockRequest) -> Result<bool, Report> {
        if function == Function::Unlock {
            self.is_repeatable = false;
            if let Some(at) = self.fresh_locks.iter().rposition(|(_, lock)| *lock == request.lock) {
                self.fresh_locks.remove(at);
            }
            let had_it = self.block.advisory_locks.release(request.lock).await.map_err(|loss| self.doom(loss))?;
            let mode = if request.lock.is_shared { "ShareLock" } else { "ExclusiveLock" };
            self.block
                .notices
                .extend((!had_it).then(|| Report::new("01000", format!("you don't own a lock of type {mode}"))));
            return Ok(had_it);
        }
        let taken = self.take(&request, function == Function::Lock).await;
        self.fresh_locks.extend((taken == Ok(true)).then_some((self.output.len(), request.lock)));
        taken
    }

    /// The connection may have no lock left that its commit could fail for, and a savepoint would get past a mere error.
    pub(super) fn doom(&mut self, loss: Report) -> Report {
        if self.block.has_begun() { self.block.give_up(loss) } else { loss }
    }

    /// The error says that the locks had expired.
    pub(super) async fn unlock_all(&mut self) -> Result<(), Report> {
        self.is_repeatable &= self.block.advisory_locks.holder().is_none();
        self.fresh_locks.clear();
        self.block.advisory_locks.release_all().await
    }

    /// Takes back the output from this place on, and the locks of which it tells.
    pub(super) async fn withdraw(&mut self, from: usize) {
        self.output.truncate(from);
        while let Some((_, lock)) = self.fresh_locks.pop_if(|(at, _)| *at >= from) {
            // The next commit tells of a loss.
            _ = self.block.advisory_locks.release(lock).await;
        }
    }

    async fn take(&mut self, request: &LockRequest, waits: bool) -> Result<bool, Report> {
        let (began, mut pause) = (Instant::now(), PAUSE_MIN);
        loop {
            match self.block.advisory_locks.take(request.lock).await? {
                Ok(()) => return Ok(true),
                Err(LockRefusal::Held) if !waits => return Ok(false),
                Err(LockRefusal::Held | LockRefusal::Expiring) => {}
                Err(refusal) => return Err(refusal.report()),
            }
            let reads_ahead = self.input.len() < READ_AHEAD_BYTES;
            tokio::select! {
                () = sleep(pause) => {}
                Ok(0) | Err(_) = self.read_more(), if reads_ahead => {
                    return Err(Report::new("08006", "the application has left"));
                }
            }
            // One that only tries waits for a verdict, not for the lock.
            if waits {
                self.check_wait(request, began.elapsed())?;
            }
            pause = PAUSE_MAX.min(2 * pause);
        }
    }

    fn check_wait(&self, request: &LockRequest, waited: Duration) -> Result<(), Report> {
        self.cancellation.check()?;
        let is_over = |limit: Option<Duration>| limit.is_some_and(|most| waited >= most);
        // Nothing looks for deadlocks. In one, some connection waits for a row, which has this default too, or has a lock.
        let default = self.block.advisory_locks.holder().map(|_| LOCK_WAIT_MAX);
        let (code, cause) = if is_over(request.lock_timeout.or(default)) {
            ("55P03", "lock timeout")
        } else if is_over(request.statement_timeout) {
            ("57014", "statement timeout")
        } else {
            return Ok(());
        };
        Err(Report::new(code, format!("canceling statement due to {cause}")))
    }
}
