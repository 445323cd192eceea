//! Runs one statement of a connection: in the proxy, at the replicas, or as a COPY between the two.

use std::sync::Arc;

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncWrite};

use super::{HELD_BYTES_MAX, Session, check_held, no_statement};
use crate::limits::SCRIPT_BYTES_MAX;
use crate::messages::{self, Mode};
use crate::protocol::{Answer, Report, Step};
use crate::proxy::advisory::{self, Call};
use crate::proxy::cursors;
use crate::proxy::idempotent_block::{self, IdempotentBlock};
use crate::proxy::local::{self, Local, Modes};
use crate::sql::{self, Kind, Tokens, literal};
use crate::wire::{self, Frame};

/// PostgreSQL's limit on the columns of a table.
const COLUMNS_MAX: usize = 1600;

impl<S: AsyncRead + AsyncWrite + Unpin> Session<S> {
    pub(super) async fn run(&mut self, statement: messages::Step) -> Result<Answer, Report> {
        self.check_output()?;
        if self.block.is_idle() {
            self.unconfirmed = self.output.len();
        }
        let is_news = !self.knows_level && statement.mode() == Mode::Run && local::names_weaker_level(&statement.sql);
        let result = self.route(statement).await;
        if is_news && result.is_ok() {
            self.notify_of_isolation_level();
        }
        self.block.notices.drain(..).for_each(|notice| notice.put_notice(&mut self.output));
        result
    }

    /// Tells the application that its isolation level was raised. Only once for a connection, since drivers name their
    /// level in every BEGIN, and some print every notice.
    fn notify_of_isolation_level(&mut self) {
        let is_quiet = |least: &String| ["warning", "error"].contains(&least.as_str());
        self.knows_level = !self.block.settings().get("client_min_messages").is_some_and(is_quiet);
        if self.knows_level {
            let notice = Report::notice("steeldb runs every transaction at REPEATABLE READ, not at a weaker level");
            self.block.notices.push(notice.with_hint("Run a transaction again if it fails with SQLSTATE 40001."));
        }
    }

    async fn route(&mut self, mut statement: messages::Step) -> Result<Answer, Report> {
        let is_run = statement.mode() == Mode::Run;
        if let Some(local) = local::parse(&statement.sql)? {
            return if is_run { self.run_local(local).await.map(Answer::tagged) } else { Ok(Answer::default()) };
        }
        let first = sql::first_words(&statement.sql, 2);
        let first: Vec<&str> = first.iter().map(String::as_str).collect();
        if let Some(call) = Call::parse(&statement.sql) {
            return self.run_locking(call, statement).await;
        }
        if let Some(sql) = advisory::unlocking_all(&statement.sql) {
            return self.run_unlocking_all(messages::Step { sql, ..statement }).await;
        }
        if matches!(first[..], ["fetch" | "move" | "close" | "declare" | "copy" | "prepare", ..]) {
            self.block.check_sound()?;
        }
        if let Some(answer) = self.cursors.answer(&statement) {
            self.is_repeatable &= !is_run;
            return answer;
        }
        match first[..] {
            ["declare", _] if is_run => {
                let Some((name, query)) = cursors::declaration(&statement.sql)? else {
                    if !self.is_in_block() {
                        return Err(Report::new("25P01", "DECLARE CURSOR can only be used in transaction blocks"));
                    }
                    return self.send(statement).await;
                };
                check_held(self.cursors.bytes(), "cursors")?;
                statement.sql = query.to_owned();
                let answer = self.send(statement).await?;
                return self
                    .cursors
                    .declare(name, answer, self.block.savepoints())
                    .map(|()| Answer::tagged("DECLARE CURSOR"));
            }
            ["prepare", _] if is_run => {
                let (name, sql) = (
                    Tokens::new(&statement.sql).nth(1).map(|name| name.name()).unwrap_or_default(),
                    statement.sql.clone(),
                );
                self.check_new_statement(&name)?;
                let answer = self.send(statement).await?;
                (self.is_repeatable, _) = (false, self.preparations.insert(name, sql));
                return Ok(answer);
            }
            ["savepoint" | "release" | "rollback", ..] if is_run && !self.block.is_explicit() => {
                return Err(Report::new("25P01", "savepoints can only be used in transaction blocks"));
            }
            ["lock", _] if is_run && !self.block.is_explicit() && !self.is_one_of_several => {
                return Err(Report::new("25P01", "LOCK TABLE can only be used in transaction blocks"));
            }
            ["do", _] if is_run => {
                if let Some(block) = idempotent_block::parse(&statement.sql) {
                    return self.run_idempotent_block(block).await.map(|()| Answer::tagged("DO"));
                }
            }
            [verb @ ("release" | "rollback"), _] if is_run => {
                let answer = self.send(statement).await?;
                self.on_savepoints(verb == "rollback");
                return Ok(answer);
            }
            // Drop CONCURRENTLY only outside a transaction block. Inside one, PostgreSQL refuses it.
            ["create" | "drop", "index" | "unique"] if !self.block.is_explicit() && !self.is_one_of_several => {
                if let Some(word) = Tokens::new(&statement.sql).take(4).find(|word| word.is("concurrently")) {
                    let (range, message) =
                        (word.start..word.end(), "CONCURRENTLY is ignored, so writers wait meanwhile");
                    self.block.notices.extend(is_run.then(|| Report::new("01000", message)));
                    statement.sql.replace_range(range, "");
                }
            }
            ["close", "all"] if is_run => self.cursors.clear(),
            ["copy", _] if is_run => return self.copy(statement).await,
            _ => {}
        }
        self.send(statement).await
    }

    /// Updates the modes, cursors and portals after a RELEASE or a ROLLBACK TO.
    fn on_savepoints(&mut self, is_rollback: bool) {
        let left = self.block.savepoints();
        self.block.on_savepoints(is_rollback);
        self.cursors.on_savepoints(left, is_rollback);
        self.portals.retain(|_, portal| !is_rollback || portal.savepoints < left);
        self.portals.values_mut().for_each(|portal| portal.savepoints = portal.savepoints.min(left));
    }

    async fn run_idempotent_block(
        &mut self,
        IdempotentBlock { statements, tolerated }: IdempotentBlock,
    ) -> Result<(), Report> {
        self.send(messages::Step::run("SAVEPOINT steeldb_block")).await?;
        for sql in statements {
            match self.send(messages::Step::run(&sql)).await {
                Ok(_) => {}
                Err(error) if tolerated.contains(&&error.code[..]) => {
                    self.send(messages::Step::run("ROLLBACK TO steeldb_block")).await?;
                    break;
                }
                Err(error) => return Err(error.without_position()),
            }
        }
        self.send(messages::Step::run("RELEASE steeldb_block")).await.map(drop)
    }

    /// Whether the statement runs in a transaction block. PostgreSQL treats the statements of one Query as a block,
    /// even those after a COMMIT among them.
    const fn is_in_block(&self) -> bool {
        !self.block.is_idle() || self.is_one_of_several
    }

    /// Runs a statement that the proxy handles itself, and returns its command tag.
    async fn run_local(&mut self, local: Local) -> Result<&'static str, Report> {
        if !matches!(local, Local::End { .. }) {
            self.block.check_sound()?;
        }
        let (instead, tag) = match local {
            Local::End { commits, is_chained } => return self.end(commits, is_chained).await,
            Local::Begin(tag, modes) => {
                self.is_repeatable = false;
                self.block.begin();
                (self.set_modes(modes), tag)
            }
            Local::SetTransaction(modes) => (self.set_modes(modes), "SET"),
            Local::SetSession(modes) => (modes.as_defaults(), "SET"),
            // Do RESET ALL in the proxy, without the replicas, only if nothing that can fail follows, because no
            // rollback would undo the reset.
            Local::Reset(tag, None) if !self.is_in_block() && self.ends_batch => {
                self.block.session.settings.clone_from(&self.startup);
                (None, tag)
            }
            Local::Reset(tag, name) => {
                let (name, startup) =
                    (name.map_or("NULL".to_owned(), |name| literal(&name)), serde_json::json!(self.startup));
                (Some(format!("SELECT steeldb.reset({name}, {})", literal(&startup.to_string()))), tag)
            }
            Local::Deallocate(name) => (None, self.deallocate(name)?),
            Local::DiscardAll | Local::Vacuum(_) if self.is_in_block() => {
                return Err(Report::new("25001", "this statement cannot run inside a transaction block"));
            }
            Local::DiscardAll => {
                self.block.session = crate::protocol::Session { settings: self.startup.clone(), ..Default::default() };
                self.cursors.clear();
                _ = self.unlock_all().await;
                (None, self.deallocate(None).map(|_| "DISCARD ALL")?)
            }
            Local::DiscardSequences => {
                (self.block.session.currvals, self.block.session.lastval) = Default::default();
                (None, "DISCARD SEQUENCES")
            }
            Local::Vacuum(analysis) => (analysis, "VACUUM"),
            Local::Nothing(tag) => (None, tag),
        };
        if let Some(sql) = instead {
            self.send(messages::Step::run(&sql)).await?;
        }
        Ok(tag)
    }

    /// Sets the transaction's modes. If it has already begun, returns the statement that sets them at the replicas.
    fn set_modes(&mut self, modes: Modes) -> Option<String> {
        let has_begun = self.block.has_begun();
        // A change of DEFERRABLE after other statements only gets a warning, since PostgreSQL accepts it after a SET or
        // a LOCK.
        if has_begun && modes.is_deferrable.is_some_and(|it| it != self.block.session.is_deferrable) {
            self.block.notices.push(Report::new("25001", "[NOT] DEFERRABLE is ignored after other statements"));
        }
        self.block.set_modes(modes);
        let access = if modes.is_read_only? { "ONLY" } else { "WRITE" };
        has_begun.then(|| format!("SET TRANSACTION READ {access}"))
    }

    async fn end(&mut self, commits: bool, is_chained: bool) -> Result<&'static str, Report> {
        let (was_explicit, modes) = (self.block.is_explicit(), self.block.modes);
        if !was_explicit && is_chained {
            return Err(Report::new("25P01", "AND CHAIN can only be used in transaction blocks"));
        }
        if !was_explicit {
            self.block.notices.push(Report::new("25P01", "there is no transaction in progress"));
        }
        // Drop the portals. Their rows must not pass for answers of the next transaction, whose COMMIT would not check
        // them.
        self.portals.clear();
        self.is_repeatable = false;
        let has_committed = if commits {
            self.block.commit().await
        } else {
            self.block.roll_back().await;
            Ok(false)
        };
        self.cursors.on_end(has_committed == Ok(true));
        if has_committed.is_err() && !was_explicit {
            self.withdraw(self.unconfirmed).await;
        }
        let tag = if has_committed? { "COMMIT" } else { "ROLLBACK" };
        if is_chained {
            self.block.begin();
            self.block.modes = modes;
        }
        Ok(tag)
    }

    fn deallocate(&mut self, name: Option<String>) -> Result<&'static str, Report> {
        self.is_repeatable = false;
        let prepared = Arc::make_mut(&mut self.prepared);
        let Some(name) = name else {
            prepared.retain(|name, _| name.is_empty());
            self.preparations.clear();
            return Ok("DEALLOCATE ALL");
        };
        let was_there = prepared.remove(&name).is_some() || self.preparations.remove(&name).is_some();
        if was_there { Ok("DEALLOCATE") } else { Err(no_statement(&name)) }
    }

    /// Has the master (the replica that runs this transaction) run a statement, and returns the whole answer.
    pub(super) async fn send(&mut self, statement: messages::Step) -> Result<Answer, Report> {
        let first = self.block.run(self.step(statement)?).await?;
        self.gather(first).await
    }

    async fn gather(&mut self, mut answer: Answer) -> Result<Answer, Report> {
        let mut bytes = answer.bytes();
        while answer.has_more {
            if bytes > HELD_BYTES_MAX {
                let message =
                    format!("an answer has at most {} MiB; use DECLARE and FETCH, or COPY", HELD_BYTES_MAX >> 20);
                return Err(self.block.give_up(Report::new("54000", message)));
            }
            let piece = self.block.more().await?;
            bytes += piece.bytes();
            answer.append(piece);
        }
        if answer.tag == "EXPLAIN" {
            answer.rows.retain(|row| !is_of_own_trigger(row));
        }
        Ok(answer)
    }

    fn step(&self, statement: messages::Step) -> Result<Step, Report> {
        let is_execution =
            Tokens::new(&statement.sql).next().is_some_and(|first| first.is_any(&["execute", "explain"]));
        let name =
            is_execution.then(|| sql::outer_tokens(&statement.sql).skip_while(|token| !token.is("execute")).nth(1));
        let prepare = name
            .flatten()
            .map(|name| name.name())
            .map(|name| self.preparations.get(&name).ok_or_else(|| no_statement(&name)));
        let prepare = prepare.transpose()?.cloned().unwrap_or_default();
        let meaning = if prepare.is_empty() || sql::first_words(&statement.sql, 1) == ["explain"] {
            &statement.sql
        } else {
            &prepare
        };
        let (rows, reads_catalogs) = (sql::rows(meaning).into(), sql::reads_catalogs(meaning));
        // Refuse `pg_prepared_statements`. That view would mislead, because a replica keeps a prepared statement only
        // while it runs it.
        if reads_catalogs && Tokens::new(meaning).any(|token| token.name() == "pg_prepared_statements") {
            let refusal = Report::unsupported("pg_prepared_statements is not supported");
            return Err(refusal.with_hint("Let the application remember what it has prepared."));
        }
        if let Some(column) = sql::writer_column(meaning) {
            let refusal = Report::unsupported(format!("the column {column} differs between replicas"));
            return Err(
                refusal.with_hint("Keep a version in a column of your own. If the name is yours, choose another.")
            );
        }
        let breaks_ties = !(self.leaves_ties && self.is_repeatable && sql::may_have_ties(meaning));
        Ok(Step { statement, prepare, rows, reads_catalogs, breaks_ties, ..Step::default() })
    }

    async fn copy(&mut self, statement: messages::Step) -> Result<Answer, Report> {
        let broken = |error: std::io::Error| Report::new("08006", error.to_string());
        // Always give the rows of a COPY a total order. They may be sent to the application before other replicas
        // confirm them, and then the COPY cannot be repeated if the replicas' orders differ.
        self.leaves_ties = false;
        let mut step = self.step(statement)?;
        let sql = &step.statement.sql;
        if sql::kind(sql)? == Kind::CopyFrom && sql::outer_tokens(sql).any(|token| token.is_any(&["stdin", "stdout"])) {
            let is_binary = Tokens::new(sql).any(|token| token.unquoted().eq_ignore_ascii_case("binary"));
            let count = self.count_copied_columns(sql, is_binary).await?.min(COLUMNS_MAX);
            let formats = u16::from(is_binary).to_be_bytes().repeat(count);
            wire::put(&mut self.output, b'G', &[&[u8::from(is_binary)], &(count as u16).to_be_bytes(), &formats]);
            self.flush().await.map_err(broken)?;
            self.has_copied_in = true;
            step.input = self.read_input().await?.freeze();
        }
        let mut piece = self.block.run(step).await?;
        let Some(head) = piece.copy.take() else { return self.gather(piece).await };
        wire::put(&mut self.output, b'H', &[&head]);
        loop {
            piece.rows.drain(..).for_each(|row| wire::put(&mut self.output, b'd', &[&row]));
            if !piece.has_more {
                break;
            }
            if let Err(error) = self.flush().await {
                return Err(self.block.give_up(broken(error)));
            }
            piece = self.block.more().await?;
        }
        // Have other replicas confirm the rows now, because pg_dump never ends its transaction and would not learn that
        // a replica has sent false rows.
        self.block.confirm().await?;
        wire::put(&mut self.output, b'c', &[]);
        Ok(piece)
    }

    /// The number of columns that a COPY FROM expects. Only a driver that writes the binary format relies on this
    /// number. Looking it up begins the transaction before the upload, so for text without a column list the result is
    /// 0.
    async fn count_copied_columns(&mut self, sql: &str, is_binary: bool) -> Result<usize, Report> {
        let head = || Tokens::new(sql).skip(1).take_while(|token| !token.is("from"));
        let listed = head().filter(|token| token.is_any(&["(", ","])).count();
        if listed > 0 || !is_binary {
            return Ok(listed);
        }
        let table: String = head().skip_while(|token| token.is("binary")).map(|token| token.text).collect();
        let columns = format!(
            "SELECT FROM pg_catalog.pg_attribute WHERE attrelid = {}::pg_catalog.regclass \
             AND attnum > 0 AND NOT attisdropped AND attgenerated = ''",
            literal(&table)
        );
        Ok(self.send(messages::Step::run(&columns)).await.map_err(Report::without_position)?.rows.len())
    }

    async fn read_input(&mut self) -> Result<BytesMut, Report> {
        let mut input = BytesMut::new();
        loop {
            match self.next_frame().await {
                Ok(Some(Frame { kind: b'd', body })) if input.len() + body.len() <= SCRIPT_BYTES_MAX => {
                    input.extend_from_slice(&body)
                }
                Ok(Some(Frame { kind: b'd', .. })) => {
                    return Err(Report::new(
                        "54000",
                        format!("a COPY takes at most {} MiB; split it", SCRIPT_BYTES_MAX >> 20),
                    ));
                }
                Ok(Some(Frame { kind: b'c', .. })) => return Ok(input),
                Ok(Some(Frame { kind: b'f', mut body })) => {
                    return Err(Report::new(
                        "57014",
                        format!("COPY from stdin failed: {}", wire::text(&mut body).unwrap_or_default()),
                    ));
                }
                Ok(Some(Frame { kind: b'H' | b'S', .. })) => {}
                _ => return Err(Report::new("08P01", "the data of a COPY ends without its last message")),
            }
        }
    }
}

/// Whether a row of an EXPLAIN describes a trigger that steeldb has added. The names of those triggers begin with a
/// space. The row's text starts at byte 6, after its column count and length.
fn is_of_own_trigger(row: &[u8]) -> bool {
    row.get(6..).is_some_and(|line| line.starts_with(b"Trigger  steeldb "))
}
