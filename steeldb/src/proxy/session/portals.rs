//! What a portal has read, and when it reads.
//!
//! PostgreSQL fixes the rows of a query at its Bind. Here a portal runs at its first Execute, which usually follows at
//! once. If another statement comes between the two, the portal runs ahead of that.

use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};

use super::{Session, check_held};
use crate::messages::Step;
use crate::protocol::{Answer, Report};
use crate::sql::Tokens;

pub(super) struct Portal {
    /// The name of its statement.
    pub statement: String,
    pub step: Step,
    /// Those of its statement, unless it is described itself.
    pub told: Option<Bytes>,
    /// How many savepoints are older.
    pub savepoints: usize,
    pub progress: Progress,
}

pub(super) enum Progress {
    Bound,
    /// It may have effects, so only its Execute runs it.
    Deferred,
    /// It has run ahead, and its Execute gets this error.
    Failed(Report),
    Ran(Unfetched),
}

/// What the application has not fetched of an answer.
pub(super) struct Unfetched {
    pub columns: Option<Bytes>,
    pub tag: String,
    rows: VecDeque<Bytes>,
    /// Those of the rows. It is asked for at each Execute, which may fetch only one of millions.
    bytes: usize,
}

impl From<Answer> for Unfetched {
    fn from(Answer { columns, tag, rows, .. }: Answer) -> Self {
        Self { columns, tag, bytes: rows.iter().map(Bytes::len).sum(), rows: rows.into() }
    }
}

impl Unfetched {
    pub fn fetch(&mut self, count: usize) -> Vec<Bytes> {
        let rows: Vec<Bytes> = self.rows.drain(..count.min(self.rows.len())).collect();
        self.bytes -= rows.iter().map(Bytes::len).sum::<usize>();
        rows
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }
}

impl Portal {
    fn bytes(&self) -> usize {
        let result = match &self.progress {
            Progress::Bound | Progress::Deferred => 0,
            Progress::Failed(error) => error.encoded_len(),
            Progress::Ran(rest) => rest.bytes + rest.columns.as_ref().map_or(0, Bytes::len),
        };
        self.statement.len() + self.step.encoded_len() + result
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Session<S> {
    /// Runs the queries that are bound and have not run, before a statement can change what they read.
    pub(super) async fn run_portals_ahead(&mut self) -> Result<(), Report> {
        let bound = self.portals.iter().filter(|(_, portal)| matches!(portal.progress, Progress::Bound));
        let bound: Vec<_> = bound.map(|(name, portal)| (name.clone(), portal.step.clone())).collect();
        for (name, step) in bound {
            self.check_portals()?;
            let progress = if may_only_read(&step.sql) { self.run_ahead(step).await? } else { Progress::Deferred };
            self.portals.entry(name).and_modify(|portal| portal.progress = progress);
        }
        Ok(())
    }

    /// The application may never execute the portal. So a function in it must not write, and its error must not fail
    /// the transaction yet.
    async fn run_ahead(&mut self, step: Step) -> Result<Progress, Report> {
        self.send(Step::run("SAVEPOINT steeldb_portal")).await?;
        // This ends with the savepoint, also if that is released.
        self.send(Step::run("SET TRANSACTION READ ONLY")).await?;
        let progress = match self.send(step).await {
            Ok(answer) => Progress::Ran(answer.into()),
            Err(error) if error.is_circumstantial() || !self.block.has_transaction() => return Err(error),
            Err(error) => {
                self.send(Step::run("ROLLBACK TO steeldb_portal")).await?;
                if error.code == "25006" { Progress::Deferred } else { Progress::Failed(error) }
            }
        };
        self.send(Step::run("RELEASE steeldb_portal")).await.map(|_| progress)
    }

    /// Follows a RELEASE or a ROLLBACK TO.
    pub(super) fn on_savepoints(&mut self, is_rollback: bool) {
        let left = self.block.savepoints();
        self.cursors.on_savepoints(left, is_rollback);
        self.portals.retain(|_, portal| !is_rollback || portal.savepoints < left);
        self.portals.values_mut().for_each(|portal| portal.savepoints = portal.savepoints.min(left));
    }

    pub(super) fn check_portals(&self) -> Result<(), Report> {
        check_held(self.portals.iter().map(|(name, portal)| name.len() + portal.bytes() + 256).sum(), "portals")
    }
}

/// Whether it is a query whose text shows no effect. Being read-only would not keep it from settings and advisory locks.
fn may_only_read(sql: &str) -> bool {
    Tokens::new(sql).next().is_some_and(|first| first.is_any(&["select", "with", "values", "table", "("]))
        && !Tokens::new(sql).any(|token| {
            token.is_any(&["insert", "update", "delete", "set_config"]) || token.name().contains("_advisory_")
        })
}
