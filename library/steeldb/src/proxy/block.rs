//! A connection's transaction block, by PostgreSQL's rules: explicit or implicit, healthy or failed.

use std::borrow::Cow;
use std::sync::Arc;

use super::advisory::AdvisoryLocks;
use super::cancellation::Cancellation;
use super::group::Group;
use super::local::Modes;
use super::startup::Settings;
use super::transaction::Transaction;
use crate::messages::Mode;
use crate::protocol::{Answer, Report, Session, Step};
use crate::sql::{self, Kind};

pub struct Block {
    group: Arc<Group>,
    cancellation: Arc<Cancellation>,
    /// The connection's settings and sequence values as of the last commit.
    pub session: Session,
    pub advisory_locks: AdvisoryLocks,
    /// The settings that the open transaction has changed; see [`Answer::settings`].
    uncommitted: Settings,
    /// The transaction at the replicas. It begins with the first statement that needs them.
    transaction: Option<Transaction>,
    /// Why the transaction was aborted at the replicas. The error is kept until the transaction block ends, because
    /// drivers first try a rollback to a savepoint, which cannot help.
    lost_because: Option<Report>,
    is_explicit: bool,
    has_failed: bool,
    /// Whether the last statement failed because of a conflict or a timeout.
    was_disturbed: bool,
    pub modes: Modes,
    /// The earlier transaction modes (READ ONLY, DEFERRABLE) to restore when a savepoint ends, each with the number of
    /// savepoints at the time of the change.
    outer_modes: Vec<(usize, Modes)>,
    /// Notices to send to the application before its next message.
    pub notices: Vec<Report>,
}

impl Block {
    pub fn new(group: Arc<Group>, cancellation: Arc<Cancellation>) -> Self {
        let (session, uncommitted, transaction, lost_because, modes, outer_modes, notices) = Default::default();
        let (is_explicit, has_failed, was_disturbed) = (false, false, false);
        Self {
            advisory_locks: AdvisoryLocks::new(group.order.clone()),
            group,
            cancellation,
            session,
            uncommitted,
            transaction,
            lost_because,
            is_explicit,
            has_failed,
            was_disturbed,
            modes,
            outer_modes,
            notices,
        }
    }

    /// The transaction status byte of ReadyForQuery.
    pub const fn status(&self) -> u8 {
        match (self.is_explicit, self.has_failed) {
            (false, _) => b'I',
            (true, false) => b'T',
            (true, true) => b'E',
        }
    }

    pub const fn is_explicit(&self) -> bool {
        self.is_explicit
    }

    /// Whether a statement of this transaction block has gone to the replicas.
    pub const fn has_begun(&self) -> bool {
        self.transaction.is_some() || self.lost_because.is_some()
    }

    pub const fn is_idle(&self) -> bool {
        !self.is_explicit && self.transaction.is_none()
    }

    pub fn savepoints(&self) -> usize {
        self.transaction.as_ref().map_or(0, |transaction| transaction.savepoints().count())
    }

    pub fn set_modes(&mut self, modes: Modes) {
        let savepoints = self.savepoints();
        if savepoints > self.outer_modes.last().map_or(0, |(outer, _)| *outer) {
            self.outer_modes.push((savepoints, self.modes));
        }
        self.modes = modes.or(self.modes);
    }

    /// Updates the transaction modes (READ ONLY, DEFERRABLE) after a RELEASE or a ROLLBACK TO. Either ends the modes
    /// that were set within the savepoint.
    pub fn on_savepoints(&mut self, is_rollback: bool) {
        let untouched = self.savepoints().saturating_sub(is_rollback.into());
        while let Some((_, modes)) = self.outer_modes.pop_if(|(savepoints, _)| *savepoints > untouched) {
            self.modes = modes;
        }
    }

    /// The settings under which the next statement runs, as far as drivers are told of them.
    pub fn settings(&self) -> Cow<'_, Settings> {
        let mut settings = Cow::Borrowed(&self.session.settings);
        self.uncommitted.iter().for_each(|(name, value)| _ = settings.to_mut().insert(name.clone(), value.clone()));
        settings
    }

    pub const fn fail(&mut self) {
        self.has_failed = true;
    }

    /// Returns PostgreSQL's error if an earlier statement of the transaction block has failed. Then only the block's
    /// end or a ROLLBACK TO may follow.
    pub fn check_sound(&self) -> Result<(), Report> {
        if self.has_failed {
            return Err(Report::new(
                "25P02",
                "current transaction is aborted, commands ignored until end of transaction block",
            ));
        }
        Ok(())
    }

    pub fn begin(&mut self) {
        if std::mem::replace(&mut self.is_explicit, true) {
            self.notices.push(Report::new("25001", "there is already a transaction in progress"));
        }
    }

    /// Sends a statement to the master (the replica that runs this transaction), and returns the first piece of its
    /// answer.
    pub async fn run(&mut self, step: Step) -> Result<Answer, Report> {
        let (sql, is_run) = (&step.statement.sql, step.statement.mode() == Mode::Run);
        let is_recovery = sql::kind(sql)? == Kind::RollbackTo;
        let verb = sql::Tokens::new(sql).next().filter(|first| is_recovery || first.is_any(&["savepoint", "release"]));
        // Django swallows an error at the end of a savepoint, and silently rolls back the outer block. So any error
        // there, whatever its SQLSTATE, aborts the transaction, and a later statement reports that.
        let must_succeed = self.transaction.as_ref().is_some_and(|it| it.savepoints().is_ended_by(sql));
        let tag =
            verb.filter(|_| must_succeed || self.lost_because.is_some()).map(|verb| verb.text.to_ascii_uppercase());
        if !is_recovery {
            self.check_sound()?;
        }
        let piece = match (&self.lost_because, &mut self.transaction) {
            (Some(lost_because), _) => Err(lost_because.clone()),
            (None, Some(transaction)) => transaction.run(step).await,
            (None, None) => {
                let Session { settings, is_read_only, is_deferrable, .. } = &mut self.session;
                let is_on = |name| settings.get(name).is_some_and(|it| it == "on");
                *is_read_only = self.modes.is_read_only.unwrap_or_else(|| is_on("default_transaction_read_only"));
                *is_deferrable = self.modes.is_deferrable.unwrap_or_else(|| is_on("default_transaction_deferrable"));
                let begun = Transaction::begin(&self.group, &self.cancellation, &self.session, step).await;
                begun.map(|(transaction, piece)| {
                    self.transaction = Some(transaction);
                    piece
                })
            }
        };
        let piece = match (piece, tag) {
            (Err(loss), Some(tag)) => {
                self.give_up(loss);
                Answer::tagged(&tag)
            }
            (Ok(Answer { error, has_more, .. }), Some(tag)) if error.is_some() || has_more => {
                let loss = match (error, &mut self.transaction) {
                    (Some(error), _) if error.is_circumstantial() => error,
                    (error, transaction) => {
                        let what = error.map_or_else(|| "a long answer".to_owned(), |error| error.to_string());
                        let loss = Report::retry(&format!("the master has failed the end of a savepoint ({what})"));
                        // Count the failure against the replica that ran the statement. No other replica checks an
                        // aborted transaction, so nothing else would expose a replica that always fails here.
                        match transaction {
                            Some(transaction) => transaction.count(loss).await,
                            None => loss,
                        }
                    }
                };
                self.give_up(loss);
                Answer::tagged(&tag)
            }
            (piece, _) => self.accept(piece)?,
        };
        self.has_failed &= !(is_recovery && is_run);
        Ok(piece)
    }

    /// The next piece of the last answer.
    pub async fn more(&mut self) -> Result<Answer, Report> {
        let Some(transaction) = &mut self.transaction else { return Ok(Answer::default()) };
        let piece = transaction.more().await;
        self.accept(piece)
    }

    fn accept(&mut self, piece: Result<Answer, Report>) -> Result<Answer, Report> {
        let mut piece = piece.map_err(|report| self.give_up(report))?;
        self.notices.append(&mut piece.notices);
        self.was_disturbed = piece.error.as_ref().is_some_and(Report::is_circumstantial);
        match piece.error.take() {
            Some(error)
                if error.message.starts_with("permission denied for function")
                    && error.message.contains("advisory") =>
            {
                Err(error.with_hint("Use pg_advisory_xact_lock, or make the call the only column of a query: SELECT pg_advisory_lock(1)."))
            }
            Some(error) if error.message.starts_with("permission denied for function") => {
                Err(error.with_hint("Its value could differ between replicas. Let the application supply it."))
            }
            Some(error) => Err(error),
            None if piece.has_more => Ok(piece),
            None => {
                self.uncommitted = std::mem::take(&mut piece.settings);
                Ok(piece)
            }
        }
    }

    /// Aborts the transaction at the replicas. Later statements of the block, and its COMMIT, fail with `why`.
    pub fn give_up(&mut self, why: Report) -> Report {
        (self.transaction, self.lost_because) = (None, Some(why.clone()));
        why
    }

    /// Has other replicas confirm the answers so far, if the transaction began with BEGIN and is read-only.
    pub async fn confirm(&mut self) -> Result<(), Report> {
        let Some(transaction) = self.transaction.as_mut().filter(|_| self.is_explicit) else { return Ok(()) };
        let confirmed = transaction.confirm().await;
        confirmed.map_err(|report| self.give_up(report))
    }

    /// Outside BEGIN and COMMIT, has other replicas confirm a transaction that has only read before it ends. See
    /// [`Transaction::check_early`].
    pub async fn check_implicit_block_early(&mut self) -> Result<(), Report> {
        let Some(transaction) = self.transaction.as_mut().filter(|_| !self.is_explicit) else { return Ok(()) };
        let checked_early = transaction.check_early().await;
        checked_early.map_err(|report| self.give_up(report))
    }

    /// Runs COMMIT. Returns `false` if the block had failed and was rolled back. If the replicas have lost the
    /// transaction, returns an error instead: drivers ignore the command tag, and the application may have caught the
    /// first error, which plain PostgreSQL would not have raised.
    pub async fn commit(&mut self) -> Result<bool, Report> {
        if self.has_failed && self.lost_because.is_none() {
            self.roll_back().await;
            return Ok(false);
        }
        let Some(transaction) = self.end()? else { return Ok(true) };
        let Session { settings, currvals, lastval, .. } = transaction.commit(self.advisory_locks.holder()).await?;
        (self.session.settings, self.session.lastval) = (settings, lastval.or(self.session.lastval));
        self.session.currvals.extend(currvals);
        Ok(true)
    }

    /// Runs ROLLBACK, and still has other replicas check the answers. Otherwise a replica whose false answers make an
    /// application give up would never be exposed.
    pub async fn roll_back(&mut self) {
        match (self.was_disturbed, self.end()) {
            (true, Ok(Some(transaction))) => transaction.abandon().await,
            (false, Ok(Some(transaction))) => self.notices.extend(transaction.roll_back().await.err()),
            _ => {}
        }
    }

    /// Ends the transaction block unless a BEGIN opened it. If a statement failed, other replicas confirm its error
    /// like any other answer.
    pub async fn end_implicit(&mut self) -> Result<(), Report> {
        match (self.is_explicit, self.has_failed) {
            (true, _) => Ok(()),
            (false, true) => match self.end()? {
                Some(transaction) => transaction.roll_back().await,
                None => Ok(()),
            },
            (false, false) => self.commit().await.map(drop),
        }
    }

    fn end(&mut self) -> Result<Option<Transaction>, Report> {
        (self.is_explicit, self.has_failed, self.was_disturbed, self.modes) = (false, false, false, Modes::default());
        self.uncommitted.clear();
        self.outer_modes.clear();
        self.lost_because.take().map_or(Ok(self.transaction.take()), Err)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::time::{Duration, Instant};

    use bytes::Bytes;
    use prost::Message;
    use replicated_service::{
        At, BadState, BoxFuture, Caller, Client, Direct, LocalGroup, Node, PublicKey, Service, State,
    };

    use super::*;
    use crate::messages::{self, Outcome, Verdict};
    use crate::protocol::{Reply, Request, Script, Status, unmarked};
    use crate::proxy::masters::Masters;

    /// The only member of a test group. It has no database, and fails each RELEASE with the given code.
    struct Failing(&'static str);

    impl Service for Failing {
        fn execute(&mut self, _: Bytes, _: &At<'_>) -> Bytes {
            Outcome { transaction: 1, master: 1, ..Outcome::of(Verdict::Done) }.encode_to_vec().into()
        }

        fn query(&self, _: Bytes) -> Bytes {
            Bytes::new()
        }

        fn snapshot(&self) -> State {
            Bytes::new().into()
        }

        fn restore(&mut self, _: State) -> Result<(), BadState> {
            Ok(())
        }
    }

    impl Direct for Failing {
        fn answer(&self, _: PublicKey, _: Caller, question: Bytes) -> BoxFuture<'static, Bytes> {
            let script = Script::decode(Request::decode(unmarked(&question).unwrap()).unwrap().script).unwrap();
            let is_release = script.steps.iter().any(|step| step.statement.sql.starts_with("RELEASE"));
            let answer = Answer { error: is_release.then(|| Report::new(self.0, "made up")), ..Answer::default() };
            let reply = Reply { answer: Some(answer), ..Reply::from(Status::Done) };
            Box::pin(std::future::ready(Bytes::from(reply.encode_to_vec())))
        }
    }

    #[tokio::test]
    async fn a_master_that_fails_the_end_of_a_savepoint_is_counted_against_once() {
        const TIMEOUT: Duration = Duration::from_secs(120);
        let step = |sql: &str| Step { statement: messages::Step::run(sql), ..Step::default() };
        // The second code is circumstantial, and such an error counts against the master for any statement.
        for (code, told) in [("22012", "40001"), ("53200", "53200")] {
            let folder = tempfile::tempdir().unwrap();
            let local = LocalGroup::create(&folder, 1).unwrap();
            let node = Node::start(local.node(1).unwrap().direct(Failing(code)), Failing(code)).await.unwrap();
            let client = Client::connect(local.client().unwrap().timeout(TIMEOUT)).await.unwrap();
            let group = Arc::new(Group::new(client, TIMEOUT, Masters::One, TIMEOUT));
            let mut block = Block::new(Arc::clone(&group), Arc::new(Cancellation::new(Arc::clone(&group))));
            block.begin();
            block.run(step("SAVEPOINT s")).await.unwrap();
            assert_eq!(block.run(step("RELEASE s")).await.unwrap().tag, "RELEASE");
            assert_eq!(block.commit().await.unwrap_err().code, told);

            let failures_left = |member| {
                let trips = |count: &u32| {
                    let (mut records, later) = (group.records(), Instant::now() + TIMEOUT * 10 * *count);
                    if told == "40001" {
                        return records.is_starving(member, TIMEOUT, later);
                    }
                    records.on_refusal(member, TIMEOUT, later);
                    records.is_refusing(member, TIMEOUT, TIMEOUT)
                };
                (1..1000).find(trips).unwrap()
            };
            assert_eq!(failures_left(1) + 1, failures_left(2), "{code}");
            node.stop().await;
        }
    }
}
