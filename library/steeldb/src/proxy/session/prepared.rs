//! The prepared statements of a connection, and the messages that bind, describe and execute them.
//!
//! Replicas parse a statement anew for each run, while a driver relies on the description that it got once. So a
//! statement's parameters keep the types that were described, and a result with different columns is refused.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};

use super::{Prepared, Session, check_held, no_statement, put_tag, text};
use crate::messages::{Mode, Step};
use crate::protocol::{Answer, Report};
use crate::proxy::portals::{Portal, Unfetched};
use crate::sql;
use crate::wire::{self, Frame};

const BIND_COMPLETE: &[u8] = b"2\0\0\0\x04";

impl<S: AsyncRead + AsyncWrite + Unpin> Session<S> {
    /// Handles a Parse message. Errors in the statement show only when it is described or run. A driver that blames
    /// such an error on the Parse sends the Parse again, so a name may be prepared twice with the same text.
    pub(super) fn parse(&mut self, name: String, step: Step) -> Result<(), Report> {
        if self.prepared.get(&name).is_none_or(|earlier| name.is_empty() || earlier.step.sql != step.sql) {
            self.check_new_statement(&name)?;
        }
        Arc::make_mut(&mut self.prepared).insert(name, Prepared { step, told: None });
        wire::put(&mut self.output, b'1', &[]);
        Ok(())
    }

    pub(super) fn bind(&mut self, name: String, statement: String, binding: Vec<u8>) -> Result<(), Report> {
        let Prepared { step, told } = self.statement(&statement)?;
        self.check_portals()?;
        let (step, savepoints) = (Step { binding, ..step }, self.block.savepoints());
        self.portals.insert(name, Portal { statement, step, told, savepoints, rest: None });
        self.output.extend_from_slice(BIND_COMPLETE);
        Ok(())
    }

    pub(super) async fn describe_statement(&mut self, name: &str) -> Result<(), Report> {
        let Prepared { mut step, .. } = self.statement(name)?;
        let answer = self.run(Step { mode: Mode::DescribeStatement.into(), ..step.clone() }).await?;
        wire::put(&mut self.output, b't', &[answer.parameters.as_deref().unwrap_or(&[0; 2])]);
        put_columns(&mut self.output, answer.columns.clone());
        // Keep the described parameter types for later runs: ParameterDescription and Parse both hold a count and the
        // types. A statement without parameters keeps its own `types`, so that it can still go as a simple query.
        step.types = answer.parameters.filter(|types| types.len() > 2).map_or(step.types, Into::into);
        Arc::make_mut(&mut self.prepared).insert(name.to_owned(), Prepared { step, told: answer.columns });
        Ok(())
    }

    /// Handles a Describe of a portal. Drivers usually execute the portal next, and then one run at the replicas serves
    /// both messages.
    pub(super) async fn describe_portal(&mut self, name: &str, next: Option<&Frame>) -> Result<(), Report> {
        self.check_output()?;
        let is_executed =
            next.is_some_and(|next| next.kind == b'E' && text(&mut next.body.clone()).is_ok_and(|it| it == name));
        let is_copy = |step: &Step| sql::first_words(&step.sql, 1) == ["copy"];
        let described = |step| Step { mode: Mode::DescribePortal.into(), ..step };
        let statement = self.portals.get_mut(name).and_then(|portal| {
            portal.told = None;
            self.prepared
                .get(&portal.statement)
                .filter(|it| it.step.sql == portal.step.sql)
                .map(|_| portal.statement.clone())
        });
        let columns = match self.portals.get(name) {
            Some(portal) if is_copy(&portal.step) => None,
            Some(portal) if is_executed || portal.rest.is_some() => self.answer_of(name).await?.columns.clone(),
            Some(portal) => self.run_bound(described(portal.step.clone())).await?.columns,
            // No portal has this name, so try a cursor: PostgreSQL treats a cursor as a portal too.
            None => {
                let fetch = Step::run(&format!("FETCH \"{}\"", name.replace('"', "\"\"")));
                Some(self.run(described(fetch)).await?.columns.ok_or_else(|| no_portal(name))?)
            }
        };
        if let Some(name) = statement.filter(|name| self.prepared.get(name).is_some_and(|it| it.told != columns)) {
            Arc::make_mut(&mut self.prepared).entry(name).and_modify(|it| it.told.clone_from(&columns));
        }
        put_columns(&mut self.output, columns);
        Ok(())
    }

    pub(super) async fn execute(&mut self, name: &str, rows_max: i32) -> Result<(), Report> {
        let answer = self.answer_of(name).await?;
        if !answer.may_execute() {
            return Err(Report::new("55000", format!("portal \"{name}\" cannot be run")));
        }
        let wanted = usize::try_from(rows_max).ok().filter(|count| *count > 0).unwrap_or(usize::MAX);
        let rows = answer.fetch(wanted);
        let tag = answer.is_empty().then(|| answer.tag.clone());
        rows.iter().for_each(|row| wire::put(&mut self.output, b'D', &[row]));
        match tag {
            Some(tag) => put_tag(&mut self.output, &tag),
            None => wire::put(&mut self.output, b's', &[]),
        }
        Ok(())
    }

    /// Returns the portal's answer, running the portal first if it has not run yet.
    async fn answer_of(&mut self, name: &str) -> Result<&mut Unfetched, Report> {
        self.check_portals()?;
        let mut portal = self.portals.remove(name).ok_or_else(|| no_portal(name))?;
        let answer = match portal.rest.take() {
            Some(answer) => self.block.check_sound().map(|()| answer)?,
            None => self.run_bound(std::mem::take(&mut portal.step)).await?.into(),
        };
        if portal.told.take().zip(answer.columns.as_ref()).is_some_and(|(told, now)| !have_one_shape(&told, now)) {
            return Err(self.changed_result());
        }
        Ok(self.portals.entry(name.to_owned()).or_insert(portal).rest.insert(answer))
    }

    /// Runs a bound statement. A Bind with one format for each column fails if the number of columns has changed, and
    /// that error is reported as a changed result type.
    async fn run_bound(&mut self, step: Step) -> Result<Answer, Report> {
        let is_miscounted = |error: &Report| error.routine() == Some("PortalSetResultFormat");
        self.run(step).await.map_err(|error| if is_miscounted(&error) { self.changed_result() } else { error })
    }

    /// The error for a changed result type. Drivers expect exactly this text as the answer to a Bind, and then prepare
    /// the statement again.
    fn changed_result(&mut self) -> Report {
        let kept = self.output.strip_suffix(BIND_COMPLETE).map_or(self.output.len(), <[u8]>::len);
        self.output.truncate(kept);
        Report::unsupported("cached plan must not change result type").with_routine("RevalidateCachedQuery")
    }

    fn check_portals(&self) -> Result<(), Report> {
        check_held(self.portals.iter().map(|(name, portal)| name.len() + portal.bytes() + 256).sum(), "portals")
    }

    fn statement(&self, name: &str) -> Result<Prepared, Report> {
        self.prepared.get(name).cloned().ok_or_else(|| no_statement(name))
    }

    pub(super) fn check_new_statement(&self, name: &str) -> Result<(), Report> {
        if !name.is_empty() && (self.prepared.contains_key(name) || self.preparations.contains_key(name)) {
            return Err(Report::new("42P05", format!("prepared statement \"{name}\" already exists")));
        }
        let prepared = self
            .prepared
            .iter()
            .map(|(name, it)| name.len() + it.step.encoded_len() + it.told.as_ref().map_or(0, Bytes::len));
        let preparations = self.preparations.iter().map(|(name, sql)| name.len() + sql.len());
        check_held(prepared.chain(preparations).map(|bytes| bytes + 128).sum(), "prepared statements")
    }
}

fn put_columns(output: &mut BytesMut, columns: Option<Bytes>) {
    match columns {
        Some(columns) => wire::put(output, b'T', &[&columns]),
        None => wire::put(output, b'n', &[]),
    }
}

fn no_portal(name: &str) -> Report {
    Report::new("34000", format!("portal \"{name}\" does not exist"))
}

fn have_one_shape(one: &[u8], other: &[u8]) -> bool {
    wire::columns(one).map(|column| column.shape).eq(wire::columns(other).map(|column| column.shape))
}
