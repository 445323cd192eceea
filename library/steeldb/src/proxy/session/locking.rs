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

/// PostgreSQL's types, each as its object identifier and its size.
const BOOL: (u32, i16) = (16, 1);
const VOID: (u32, i16) = (2278, 4);

/// The first pause between two requests for a lock that another connection holds. It doubles up to `PAUSE_MAX`.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// How far a connection that waits for a lock reads ahead, to notice that its application has disconnected.
const READ_AHEAD_BYTES: usize = 64 << 10;

impl<S: AsyncRead + AsyncWrite + Unpin> Session<S> {
    pub(super) async fn run_locking(&mut self, mut call: Call, statement: Step) -> Result<Answer, Report> {
        self.block.check_sound()?;
        let is_run = statement.mode() == Mode::Run;
        let key_query = Step { sql: std::mem::take(&mut call.key_query), ..statement };
        let mut answer = self.ask_for_key(key_query).await.map_err(Report::without_position)?;
        let columns = answer.columns.take().ok_or_else(malformed)?;
        let is_binary = wire::columns(&columns).any(|column| column.is_binary);
        let (type_id, size) = if call.function == Function::Lock { VOID } else { BOOL };
        answer.columns = wire::retype(&columns, type_id, size);
        if !is_run || answer.rows.is_empty() {
            return Ok(answer);
        }
        let [row] = &mut answer.rows[..] else {
            return Err(Report::unsupported("one statement takes or releases one advisory lock"));
        };
        // A null key gives a null result.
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
        if has_relied_on_them {
            unlocked.map(|()| answer).map_err(|loss| self.abort_for_lost_locks(loss))
        } else {
            Ok(answer)
        }
    }

    /// Runs the query that computes an advisory lock's key. If the connection's transaction has not begun, the query
    /// runs in a separate one. The connection's snapshot is then taken after the lock, and shows what the last holder
    /// has done.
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
            let had_it = self
                .block
                .advisory_locks
                .release(request.lock)
                .await
                .map_err(|loss| self.abort_for_lost_locks(loss))?;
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

    /// Aborts the open transaction because advisory locks were lost. An error alone would not do: a rollback to a
    /// savepoint would get past it, and the connection may have no lock left for which its commit could fail.
    pub(super) fn abort_for_lost_locks(&mut self, loss: Report) -> Report {
        if self.block.has_begun() { self.block.give_up(loss) } else { loss }
    }

    /// Releases all advisory locks of the connection. An error means that the locks had expired.
    pub(super) async fn unlock_all(&mut self) -> Result<(), Report> {
        self.is_repeatable &= self.block.advisory_locks.holder().is_none();
        self.fresh_locks.clear();
        self.block.advisory_locks.release_all().await
    }

    /// Discards the output from offset `from` on, and releases the advisory locks whose grants it reports.
    pub(super) async fn withdraw(&mut self, from: usize) {
        self.output.truncate(from);
        while let Some((_, lock)) = self.fresh_locks.pop_if(|(at, _)| *at >= from) {
            // Ignore an error here: the next commit reports any loss of locks.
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
            // `pg_try_advisory_lock` gets here only if the lease of the lock's holder has run out. It waits until that
            // lock is renewed or released, so no timeout applies.
            if waits {
                self.check_wait(request, began.elapsed())?;
            }
            pause = PAUSE_MAX.min(2 * pause);
        }
    }

    fn check_wait(&self, request: &LockRequest, waited: Duration) -> Result<(), Report> {
        self.cancellation.check()?;
        let is_over = |limit: Option<Duration>| limit.is_some_and(|most| waited >= most);
        // Nothing detects deadlocks here, so a connection that already holds a lock gets a default timeout. In any
        // deadlock, some connection either holds a lock, or waits for a row under the same default.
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
