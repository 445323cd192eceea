//! One replica's run of a transaction, on a separate connection. A run yields the statements' answers and the
//! transaction's changes, and is then rolled back.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Write as _;
use std::sync::Arc;

use anyhow::{Context, Result};
use bytes::Bytes;
use prost::Message;

use super::budget::Charge;
use super::capture::{Capture, Noticed};
use super::catalog::{Catalog, Columns};
use super::register::Open;
use crate::effects::{Effects, Statement};
use crate::limits::{PIECE_BYTES, ROW_BYTES_MAX, TRANSACTION_LOCKS_MAX};
use crate::messages::{self, Failure, Mode};
use crate::postgres::Connection;
use crate::protocol::{AdvisoryLock, Answer, Endorsement, Report, Session, Step};
use crate::sql::{self, Kind, Scope, literal};
use crate::wire::{self, Frame};

const NOTICES_MAX: usize = 1000;

/// SQL that is appended to a query, and fails it if it has changed data before the transaction's first INSERT, UPDATE
/// or DELETE. A proxy of release 0.2.0 commits only transactions with such a statement. It does not show PostgreSQL's
/// HINT, so the message includes the remedy.
const REFUSE_WRITES: &str = "; SELECT steeldb.refuse('this query writes, and a proxy of release 23865a62 commits that \
    only after an INSERT, UPDATE or DELETE of the same transaction; send one first, or upgrade the proxy', '') \
    FROM steeldb.finish() WHERE changes <> '0'";

/// Which database a transaction runs on, and of which release its proxy is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// The database and proxy of release 0.2.0. The caller has checked and rewritten the statements by that release's
    /// rules.
    Former,
    /// The current database, for a proxy of release 0.2.0, which does not tell other replicas which values the first
    /// replica took from SQL sequences.
    WithoutHints,
    Current,
}

pub struct Beginning<'a> {
    pub dialect: Dialect,
    /// The name of an exported snapshot. The transaction runs on that snapshot. Without one, it sees the current state.
    pub snapshot: Option<&'a str>,
    pub open: &'a Open,
    pub session: &'a Session,
    /// What the replica knows of the schema at the transaction's snapshot, if that is already loaded.
    pub catalog: Option<Arc<Catalog>>,
    pub charge: Charge,
}

pub struct Run {
    pub connection: Connection,
    dialect: Dialect,
    time_us: u64,
    /// What the replica knows of the schema. `None` while that must be read from PostgreSQL again, as after a change of
    /// the schema.
    catalog: Option<Arc<Catalog>>,
    has_changed_schema: bool,
    has_locked: bool,
    capture: Capture,
    /// The number of the replica's own queries that began the transaction, and whose answers are still to be read.
    /// `unread` holds the client's statements whose answers are still to be read.
    unread_queries: usize,
    unread: VecDeque<Unread>,
    has_failed: bool,
    /// The settings that the transaction has changed and that PostgreSQL reports to drivers: see [`Answer::settings`].
    settings: BTreeMap<String, String>,
    /// The number of the client's statements queued so far.
    pub steps: u64,
    /// The number of the first statement that may write, from 0.
    first_write: u64,
}

/// A client's statement whose answer is not read yet, with the replica's own queries around it.
#[derive(Default)]
struct Unread {
    /// How many queries are still unanswered, counting the client's statement and the replica's own queries around it.
    /// `after` counts those that follow the statement.
    queries: usize,
    after: usize,
    is_described: bool,
    is_rewritten: bool,
    /// The statement, if it reads the catalogs.
    catalog_query: Option<String>,
    catalog: Arc<Catalog>,
    columns: Columns,
    statement: Option<Statement>,
    notices: usize,
    locks: BTreeSet<AdvisoryLock>,
    error: Option<Report>,
}

impl Run {
    pub fn begin(mut connection: Connection, beginning: Beginning) -> Self {
        let Beginning { dialect, snapshot, open, session, mut catalog, charge } = beginning;
        let mut sql = snapshot.map(|name| format!("SET TRANSACTION SNAPSHOT '{name}';")).unwrap_or_default();
        if dialect == Dialect::Former {
            _ = write!(sql, "SET LOCAL steeldb.now_ms = '{}'", open.time_ms);
            catalog = Some(Arc::default());
        } else {
            // Discard sequence caches and prepared statements. Both outlast the rollback of the connection's last
            // transaction, which may have been another client's.
            _ = write!(
                sql,
                "DISCARD SEQUENCES; DEALLOCATE ALL; SELECT steeldb.set_all({})",
                literal(&settings(dialect, open, session))
            );
        }
        let modes = [("BEGIN", true), (" READ ONLY", session.is_read_only), (" DEFERRABLE", session.is_deferrable)];
        connection.queue_query(&modes.map(|(words, applies)| if applies { words } else { "" }).concat());
        connection.queue_query(&sql);
        let (time_us, capture, unread) = (open.time_us, Capture::new(charge), VecDeque::new());
        let (has_changed_schema, has_locked, has_failed) = (false, false, false);
        Self {
            connection,
            dialect,
            time_us,
            catalog,
            has_changed_schema,
            has_locked,
            capture,
            unread_queries: 2,
            unread,
            has_failed,
            settings: BTreeMap::new(),
            steps: 0,
            first_write: if dialect == Dialect::WithoutHints { u64::MAX } else { 0 },
        }
    }

    /// Lets the statements from number `step` on write. A transaction of a proxy of release 0.2.0 is committed only if
    /// the text of one of its statements shows a write. It is unknown whether such a statement will follow, so a query
    /// that writes before the first one fails.
    pub fn allow_writes_from(&mut self, step: u64) {
        self.first_write = self.first_write.min(step);
    }

    /// What this transaction has loaded about the schema, which other transactions can share. `None` if nothing is
    /// loaded or this transaction has changed the schema.
    pub fn shared_catalog(&self) -> Option<Arc<Catalog>> {
        self.catalog.clone().filter(|_| !self.has_changed_schema)
    }

    pub fn is_former(&self) -> bool {
        self.dialect == Dialect::Former
    }

    /// Whether the last answer is not read to its end.
    pub fn is_reading(&self) -> bool {
        !self.unread.is_empty()
    }

    /// Runs statements in one pipeline, pausing only where a statement needs the schema as an earlier one leaves it.
    pub async fn replay(&mut self, steps: &[Step], mut on_piece: impl FnMut(usize, Answer)) -> Result<()> {
        let mut read = 0;
        for step in steps.iter().map(Some).chain([None]) {
            while self.is_reading() && (step.is_none() || self.catalog.is_none()) {
                let piece = self.read().await?;
                let has_more = piece.has_more;
                on_piece(read, piece);
                read += usize::from(!has_more);
            }
            if let Some(step) = step {
                self.queue(step).await?;
            }
        }
        self.read_beginning().await
    }

    pub async fn queue(&mut self, step: &Step) -> Result<()> {
        // Wait for the BEGIN's answer first. Even a BEGIN can be cancelled, and a statement after it would then commit
        // by itself.
        self.read_beginning().await?;
        self.steps += 1;
        let is_described = step.statement.mode() != Mode::Run;
        let query = if step.prepare.is_empty() { &step.statement.sql } else { &step.prepare };
        let catalog_query = step.reads_catalogs.then(|| query.clone());
        let mut unread = Unread { queries: 1, is_described, catalog_query, ..Unread::default() };
        match sql::kind(&step.statement.sql) {
            _ if self.dialect == Dialect::Former => self.connection.queue_single(&step.statement),
            Ok(kind) => self.queue_current(step, &kind, &mut unread).await?,
            Err(refusal) => {
                self.connection.queue_query("SELECT 1 / 0");
                unread.error = Some(refusal);
            }
        }
        self.unread.push_back(unread);
        Ok(())
    }

    async fn queue_current(&mut self, step: &Step, kind: &Kind, unread: &mut Unread) -> Result<()> {
        let needs_catalog = !matches!(kind, Kind::Replicated(scope) if *scope != Scope::TableAs);
        if self.catalog.is_none() && !self.has_failed && needs_catalog {
            self.catalog = Some(Arc::new(Catalog::parse(&self.connection.text("SELECT steeldb.catalog()").await?)?));
        }
        unread.catalog = self.catalog.clone().unwrap_or_default();
        let statement = local_statement(step, &step.statement, kind, &unread.catalog);
        unread.is_rewritten = statement.sql != step.statement.sql;
        let (before, mut after) =
            if unread.is_described { Default::default() } else { queries_around(step, kind, &unread.catalog) };
        if self.steps <= self.first_write && !unread.is_described {
            after.push_str(REFUSE_WRITES);
        }
        if !step.prepare.is_empty() || *kind == Kind::Prepare {
            self.connection.queue_query("DEALLOCATE ALL");
            unread.queries += 1;
        }
        if !step.prepare.is_empty() && sql::kind(&step.prepare) == Ok(Kind::Prepare) {
            let prepare = messages::Step::run(&step.prepare);
            self.connection.queue_single(&local_statement(step, &prepare, &Kind::Prepare, &unread.catalog));
            unread.queries += 1;
        }
        if self.dialect == Dialect::Current && !unread.is_described && sql::body_skips_locks(&step.statement.sql) {
            self.connection.queue_query(&format!("SELECT steeldb.refuse_skipping({})", *kind == Kind::Query));
            unread.queries += 1;
        }
        if !before.is_empty() {
            self.connection.queue_query(&before);
            unread.queries += 1;
        }
        if *kind == Kind::CopyFrom && !unread.is_described {
            self.connection.queue_step(&statement);
            self.connection.queue_input(&step.input);
            self.connection.queue_sync();
        } else {
            self.connection.queue_single(&statement);
        }
        if !after.is_empty() {
            self.connection.queue_query(&after);
            (unread.queries, unread.after) = (unread.queries + 1, 1);
        }
        if matches!(kind, Kind::Replicated(_)) && !unread.is_described {
            unread.statement =
                Some(Statement { step: statement.into_owned(), time_us: self.time_us, ..Statement::default() });
            self.has_changed_schema = true;
        }
        self.has_locked |= *kind == Kind::Lock;
        if self.has_changed_schema && matches!(kind, Kind::Replicated(_) | Kind::RollbackTo) {
            self.catalog = None;
        }
        Ok(())
    }

    async fn read_beginning(&mut self) -> Result<()> {
        while self.unread_queries > 0 {
            self.connection.ready().await?;
            self.unread_queries -= 1;
        }
        Ok(())
    }

    /// Reads the next piece of the answer to the oldest statement that is still unanswered.
    pub async fn read(&mut self) -> Result<Answer> {
        self.read_beginning().await?;
        let mut unread = self.unread.pop_front().context("no step waits for its answer")?;
        let (mut piece, mut bytes) = (Answer::default(), 0);
        while unread.queries > 0 {
            // Return a full piece of the answer now, unless it has the command tag, which must go with the last piece.
            if bytes >= PIECE_BYTES && piece.tag.is_empty() {
                self.unread.push_front(unread);
                return Ok(Answer { has_more: true, ..piece });
            }
            let frame = self.connection.next().await?;
            bytes += self.on_frame(frame, &mut unread, &mut piece)?;
        }
        self.capture.steps += 1;
        if unread.is_described {
            piece.tag = "DESCRIBE".to_owned();
        }
        piece.settings.clone_from(&self.settings);
        piece.has_written = !self.capture.changes.is_empty();
        let error = unread.error.or_else(|| self.capture.overflow.clone());
        Ok(match error.map(|error| if unread.is_rewritten { error.without_position() } else { error }) {
            None => piece,
            error => Answer { error, notices: piece.notices, draws: piece.draws, ..Answer::default() },
        })
    }

    /// Adds a message from PostgreSQL to the current piece of the answer, and returns the bytes by which that piece has
    /// grown.
    fn on_frame(&mut self, Frame { kind, mut body }: Frame, unread: &mut Unread, piece: &mut Answer) -> Result<usize> {
        let bytes = body.len() + 8;
        match kind {
            b'Z' => (unread.queries, self.has_failed) = (unread.queries - 1, body[..] == *b"E"),
            b'E' => _ = unread.error.get_or_insert_with(|| Report::parse(&body)),
            b'S' => {
                let name = wire::text(&mut body).map(|name| name.to_ascii_lowercase());
                self.settings.extend(name.zip(wire::text(&mut body)));
            }
            b'N' => match self.capture.on_notice(&body, unread.statement.as_ref()) {
                Noticed::Draw(value) => {
                    piece.draws.push(value);
                    return Ok(size_of_val(&value));
                }
                // Apply the limit on advisory locks to each statement alone. Only the proxy counts across statements,
                // since a replica that checks the transaction does not run those that failed by timing or for lack of
                // resources.
                Noticed::Lock(lock) if self.dialect == Dialect::Current && !unread.locks.contains(&lock) => {
                    if unread.locks.len() == TRANSACTION_LOCKS_MAX {
                        unread.error.get_or_insert_with(Report::too_many_locks);
                        return Ok(0);
                    }
                    unread.locks.insert(lock);
                    piece.locks.push(lock);
                    return Ok(size_of_val(&lock));
                }
                Noticed::Other if unread.notices < NOTICES_MAX => {
                    unread.notices += 1;
                    piece.notices.push(Report::parse(&body));
                    return Ok(piece.notices.last().map_or(0, Report::encoded_len));
                }
                Noticed::Change | Noticed::Lock(_) | Noticed::Other => {}
            },
            _ if unread.queries != unread.after + 1 || unread.error.is_some() => {}
            b't' => piece.parameters = Some(unread.catalog.shown_parameters(&body)),
            b'T' => {
                let shown = unread.catalog.shown_columns(&body, unread.catalog_query.as_deref());
                let (body, mut columns) = shown.context("PostgreSQL describes no row")?;
                (piece.columns, piece.local_columns) = (Some(body), std::mem::take(&mut columns.local));
                unread.columns = columns;
            }
            b'H' => piece.copy = Some(body),
            b'D' | b'd' if body.len() > ROW_BYTES_MAX => {
                let message =
                    format!("a row of an answer has at most {} MiB; ask for it in parts", ROW_BYTES_MAX >> 20);
                unread.error = Some(Report::new(Failure::OVERSIZED, message));
            }
            b'D' if self.dialect == Dialect::Current && unread.columns.has_unnamed_cursor(&body) => {
                let refusal = Report::unsupported("a cursor without a name gets another one at each replica");
                unread.error = Some(refusal.with_hint("Name the cursor before its OPEN, as in c := 'result'."));
            }
            b'D' | b'd' => {
                piece.rows.push(unread.catalog.shown_row(&unread.columns, body));
                return Ok(bytes);
            }
            b'C' => piece.tag = wire::text(&mut body).unwrap_or_default(),
            _ => {}
        }
        Ok(0)
    }

    /// Checks the deferred constraints, and returns this replica's endorsement (the digest of the transaction's
    /// changes, or an error) and the encoded changes.
    pub async fn endorse(&mut self) -> Result<(Endorsement, Bytes)> {
        // All replicas run the deferred triggers at the same time, so no replica has taken values from SQL sequences
        // first that the others could reuse.
        let deferred = "SET LOCAL steeldb.hints = 'none'; SELECT steeldb.run_deferred();";
        let locked =
            if self.has_locked || self.has_changed_schema { "SELECT steeldb.report_locked_and_renamed();" } else { "" };
        self.connection.queue_query(&format!("{deferred} {locked} SELECT * FROM steeldb.finish()"));
        self.unread.push_back(Unread { queries: 1, ..Unread::default() });
        let mut answer = self.read().await?;
        while answer.has_more {
            answer.append(self.read().await?);
        }
        if answer.error.is_some() {
            return Ok((Endorsement { error: answer.error, ..Endorsement::default() }, Bytes::new()));
        }
        let values = answer.rows.pop().and_then(|mut row| wire::take_values(&mut row)).unwrap_or_default();
        let [Some(count), Some(settings)] = &values[..] else { anyhow::bail!("PostgreSQL does not tell the changes") };
        self.capture.keep(std::str::from_utf8(count)?.parse()?);
        let mut session = Session { settings: serde_json::from_slice(settings)?, ..Session::default() };
        self.capture.note_currvals(&mut session);
        let unchanged = self.capture.unchanged();
        let (computed, changes) = (self.capture.computed(), std::mem::take(&mut self.capture.changes));
        let seal = || {
            let effects = Effects::of(changes);
            if effects.is_empty() { Default::default() } else { (effects.digest(), effects.encode_to_vec().into()) }
        };
        // Hash large changes on another thread, because this thread also carries the replica's votes.
        let ((effects, bytes), encoded) =
            if self.capture.charge.bytes() < PIECE_BYTES { seal() } else { tokio::task::spawn_blocking(seal).await? };
        Ok((Endorsement { error: None, effects, computed, session, bytes, unchanged }, encoded))
    }

    /// Rolls back, and returns the connection for reuse. `None` if an answer is still unread or the rollback fails.
    pub async fn roll_back(mut self) -> Option<Connection> {
        if self.is_reading() {
            return None;
        }
        self.read_beginning().await.ok()?;
        self.connection.run("ROLLBACK").await.ok().map(|_| self.connection)
    }
}

/// All settings of a transaction, as JSON.
fn settings(dialect: Dialect, open: &Open, session: &Session) -> String {
    let seed: String = open.seed.iter().map(|byte| format!("{byte:02x}")).collect();
    let own = [
        ("now", open.time_us.to_string()),
        ("seed", seed),
        ("hints", if dialect == Dialect::WithoutHints { "none" } else { "" }.to_owned()),
        ("session", serde_json::json!(session.settings).to_string()),
        ("currvals", serde_json::json!(session.currvals).to_string()),
        ("lastval", session.lastval.map(|value| value.to_string()).unwrap_or_default()),
    ];
    let mut settings = session.settings.clone();
    settings.extend(own.map(|(name, value)| (format!("steeldb.{name}"), value)));
    settings.insert("seed".to_owned(), "0".to_owned());
    serde_json::json!(settings).to_string()
}

/// The statement as this replica's PostgreSQL gets it.
fn local_statement<'a>(
    step: &Step,
    statement: &'a messages::Step,
    kind: &Kind,
    catalog: &Catalog,
) -> Cow<'a, messages::Step> {
    let mut local = Cow::Borrowed(statement);
    let mut rewrite = |rewriting: &dyn Fn(&str) -> Cow<str>| {
        if let Cow::Owned(sql) = rewriting(&local.sql) {
            local.to_mut().sql = sql;
        }
    };
    if let Kind::Replicated(scope) = kind {
        if *scope == Scope::TableAs {
            rewrite(&|sql| sql::break_ties(sql, &catalog.names));
        }
        rewrite(&sql::in_schema_change);
        return local;
    }
    if step.reads_catalogs {
        rewrite(&|sql| catalog.local_text(sql).map_or(Cow::Borrowed(sql), Cow::Owned));
    } else if step.breaks_ties {
        rewrite(&|sql| sql::break_ties(sql, &catalog.names));
    }
    rewrite(&|sql| sql::in_query(sql, &catalog.names));
    if let Some(types) = catalog.local_types(&statement.types) {
        local.to_mut().types = types;
    }
    if let Some(binding) = step.reads_catalogs.then(|| catalog.local_binding(&statement.binding)).flatten() {
        local.to_mut().binding = binding;
    }
    local
}

/// The replica's own SQL to run before and after a client's statement.
fn queries_around(step: &Step, kind: &Kind, catalog: &Catalog) -> (String, String) {
    let (mut before, mut after, number) = (String::new(), String::new(), step.number);
    if !step.draws.is_empty() {
        let draws = step.draws.iter().map(i64::to_string).collect::<Vec<_>>().join(",");
        _ = write!(
            before,
            "DECLARE steeldb_{number} CURSOR FOR SELECT pg_catalog.unnest('{{{draws}}}'::pg_catalog.int8[]);"
        );
        _ = write!(before, "SET LOCAL steeldb.hints = steeldb_{number};");
        _ = write!(after, "CLOSE steeldb_{number}; SET LOCAL steeldb.hints = '';");
    }
    match kind {
        Kind::Replicated(scope) => {
            _ = write!(
                before,
                "SELECT steeldb.refuse_unreported(); SET LOCAL steeldb.schema = '{}'",
                if *scope == Scope::TableAs { "query" } else { "statement" }
            );
            let calls = sql::evaluated_calls(&step.statement.sql);
            if *scope == Scope::Schema && !calls.is_empty() {
                _ = write!(before, "; SELECT steeldb.refuse_calls({})", array(&calls));
            }
            if sql::first_words(&step.statement.sql, 1) == ["alter"] {
                before.push_str("; SELECT steeldb.align_set_counters()");
            }
            before.push_str("; SELECT steeldb.note_schema()");
            after.push_str("SELECT steeldb.report_statement()");
        }
        Kind::Query | Kind::CopyFrom => {
            let watched = catalog.settings_to_watch(&step.statement.sql);
            if !watched.is_empty() {
                let doubtful = watched.iter().filter_map(|(name, is_doubtful)| is_doubtful.then_some(name));
                _ = write!(before, "SELECT steeldb.watch_settings({})", array(watched.iter().map(|(name, _)| name)));
                _ = write!(after, "SELECT steeldb.keep_watched({})", array(doubtful));
            }
        }
        Kind::Lock => after.push_str("SELECT steeldb.note_locked()"),
        Kind::Set { name, is_local } => _ = write!(after, "SELECT steeldb.keep({}, {is_local})", literal(name)),
        // After ROLLBACK TO, reset the random seed and the sequence caches. Perhaps only the first replica has run the
        // statement that failed, and so has used up random numbers or values of an identity column.
        Kind::RollbackTo => {
            _ = write!(after, "SET LOCAL seed = {}e-12; DISCARD SEQUENCES;", number + 1);
            after.push_str("SET LOCAL steeldb.has_rolled_back = on");
        }
        _ => {}
    }
    (before, after)
}

fn array<'a>(texts: impl IntoIterator<Item = &'a String>) -> String {
    format!("ARRAY[{}]::pg_catalog.text[]", texts.into_iter().map(|text| literal(text)).collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::UnixListener;

    use super::*;
    use crate::postgres::Role;
    use crate::replica::budget::Budget;

    #[tokio::test]
    async fn no_step_is_sent_after_a_begin_that_was_cancelled() {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("socket");
        let listener = UnixListener::bind(&socket).unwrap();
        let server = async {
            let (mut stream, mut received) = (listener.accept().await.unwrap().0, Vec::new());
            stream.write_all(b"Z\0\0\0\x05I").await.unwrap();
            while !received.windows(5).any(|word| word == b"BEGIN") {
                assert!(stream.read_buf(&mut received).await.unwrap() > 0);
            }
            stream.write_all(b"E\0\0\0\x0cC57014\0\0Z\0\0\0\x05I").await.unwrap();
            stream.read_to_end(&mut received).await.unwrap();
            String::from_utf8_lossy(&received).into_owned()
        };
        let replica = async {
            let connection = Connection::open(&socket, Role::Speculative, "any").await.unwrap();
            let (open, session, charge) = (&Open::default(), &Session::default(), Budget::default().charge());
            let catalog = Some(Arc::default());
            let beginning = Beginning { dialect: Dialect::Current, snapshot: None, open, session, catalog, charge };
            let step = Step { statement: messages::Step::run("DELETE FROM t"), ..Step::default() };
            Run::begin(connection, beginning).replay(&[step], |_, _| {}).await
        };
        let both = async { tokio::join!(server, replica) };
        let (received, result) = tokio::time::timeout(std::time::Duration::from_secs(60), both).await.unwrap();
        assert!(result.is_err() && !received.contains("DELETE"), "{received:?}");
    }
}
