//! A connection's transaction block, by PostgreSQL's rules: explicit or implicit, sound or failed.

use std::sync::Arc;

use super::local::{Access, Local};
use super::transaction::{End, Group, Transaction};
use crate::messages::{Answer, Failure, Mode, Step};
use crate::sql::{self, Kind};

pub struct Block {
    group: Arc<Group>,
    /// Begun at the first statement that needs the replicas.
    transaction: Option<Transaction>,
    is_explicit: bool,
    has_failed: bool,
    access: Option<Access>,
    session_access: Access,
    /// Set when a ROLLBACK found the answers unconfirmed, which is no error of that statement.
    pub warning: Option<Failure>,
}

impl Block {
    pub fn new(group: Arc<Group>) -> Self {
        let session_access = Access::ReadWrite;
        Self {
            group,
            transaction: None,
            is_explicit: false,
            has_failed: false,
            access: None,
            session_access,
            warning: None,
        }
    }

    /// The byte of ReadyForQuery.
    pub fn status(&self) -> u8 {
        match (self.is_explicit, self.has_failed) {
            (false, _) => b'I',
            (true, false) => b'T',
            (true, true) => b'E',
        }
    }

    pub fn is_explicit(&self) -> bool {
        self.is_explicit
    }

    pub fn is_idle(&self) -> bool {
        !self.is_explicit && self.transaction.is_none()
    }

    pub fn has_failed(&self) -> bool {
        self.has_failed
    }

    pub fn fail(&mut self) {
        self.has_failed = true;
    }

    /// Runs a statement that the proxy answers itself, and gives its tag.
    pub async fn run_local(&mut self, local: &Local) -> Result<&'static str, Failure> {
        match *local {
            Local::Commit if !self.has_failed => self.end(End::Commit).await.map(|()| "COMMIT"),
            Local::Commit | Local::Rollback => {
                self.warning = self.end(End::Rollback).await.err();
                Ok("ROLLBACK")
            }
            _ if self.has_failed => Err(aborted()),
            Local::Begin(access) => {
                (self.is_explicit, self.access) = (true, access.or(self.access));
                Ok("BEGIN")
            }
            Local::SetTransaction(access) => {
                self.access = access.or(self.access);
                Ok("SET")
            }
            Local::SetSession(access) => {
                self.session_access = access.unwrap_or(self.session_access);
                Ok("SET")
            }
            Local::Deallocate(_) => Ok("DEALLOCATE"),
            Local::Nothing(tag) => Ok(tag),
        }
    }

    /// Sends a statement to the master.
    pub async fn run(&mut self, step: Step) -> Result<Answer, Failure> {
        let sql::Statement { kind, order, .. } = sql::inspect(&step.sql)?;
        let is_run = step.mode() == Mode::Run;
        if self.has_failed && (kind != Kind::Savepoint || self.transaction.is_none()) {
            return Err(aborted());
        }
        if kind == Kind::Savepoint && is_run && !self.is_explicit {
            return Err(Failure::new("25P01", "savepoints can only be used in transaction blocks"));
        }
        if kind.writes() && is_run && self.access.unwrap_or(self.session_access) == Access::ReadOnly {
            return Err(Failure::new("25006", "cannot write in a read-only transaction"));
        }
        let is_recovery = is_run && kind == Kind::Savepoint && sql::first_words(&step.sql, 1) == ["rollback"];
        if self.has_failed && is_run && !is_recovery {
            return Err(aborted());
        }
        let (mut transaction, mut answer) = match self.transaction.take() {
            Some(mut transaction) => transaction.run(step, order).await.map(|answer| (transaction, answer))?,
            None => Transaction::begin(&self.group, step, order).await?,
        };
        transaction.has_written |= is_run && kind.writes();
        self.transaction = Some(transaction);
        if let Some(mut failure) = answer.failure.take() {
            if failure.message.starts_with("permission denied for function") {
                failure.detail = "Its value could differ between replicas. Let the application supply it.".to_owned();
            }
            return Err(failure);
        }
        self.has_failed &= !is_recovery;
        Ok(answer)
    }

    /// Ends the block unless a BEGIN opened it. An error of the master is confirmed like any other answer.
    pub async fn end_implicit(&mut self) -> Result<(), Failure> {
        match (self.is_explicit, self.has_failed) {
            (true, _) => Ok(()),
            (false, true) => self.end(End::Rollback).await,
            (false, false) => self.end(End::Commit).await,
        }
    }

    async fn end(&mut self, end: End) -> Result<(), Failure> {
        (self.is_explicit, self.has_failed, self.access) = (false, false, None);
        match self.transaction.take() {
            Some(transaction) => transaction.finish(end).await,
            None => Ok(()),
        }
    }
}

pub fn aborted() -> Failure {
    Failure::new("25P02", "current transaction is aborted, commands ignored until end of transaction block")
}
