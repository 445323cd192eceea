//! The end of a transaction: other replicas confirm its answers and compute its changes (effects), and those changes
//! are ordered.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::stream::{FuturesUnordered, StreamExt};
use prost::Message;
use replicated_service::{ReplicaId, Voters};
use tokio::time::{Instant, sleep_until};

use super::Transaction;
use crate::effects::{Effects, HeldLock};
use crate::limits::PART_BYTES;
use crate::messages::{Outcome, Verdict};
use crate::protocol::{
    Action, Endorsement, LockRefusal, Part, Reply, Report, Request, RequestKind, Session, Status, Step,
};
use crate::proxy::order::LINGER;
use crate::proxy::vote_count::{VoteCount, VoteFailure};
use crate::sql::{self, Scope};

/// The request to confirm a transaction first goes to as few replicas as needed. It goes to all when those take this
/// much longer than twice the time that the statements first took.
const LATE_AFTER: Duration = Duration::from_millis(250);

/// The endorsement on which enough replicas agree, and those members, each with the first part of the transaction's
/// changes if it has sent one.
type Agreed = (Option<Endorsement>, Vec<(u32, Bytes)>);

impl Transaction {
    /// Commits, and returns the session state that outlasts the transaction. The changes are committed only if the
    /// advisory locks that the connection holds under the number `holder` have not expired.
    pub async fn commit(mut self, holder: Option<u64>) -> Result<Session, Report> {
        self.check_age()?;
        if let Some((_, session)) = self.checked_early.take().filter(|(steps, _)| *steps == self.steps) {
            self.abort_within = Some(LINGER);
            return Ok(session);
        }
        let cancellation = Arc::clone(&self.cancellation);
        let (endorsement, sources) = tokio::select! {
            biased;
            error = cancellation.requested() => return Err(error),
            agreed = self.check(RequestKind::Endorse) => agreed?,
        };
        let Endorsement { error, effects, session, bytes, unchanged, .. } = endorsement.unwrap_or_default();
        if error.is_some() || effects.is_empty() {
            self.abort_within = Some(LINGER);
            return error.map_or(Ok(session), Err);
        }
        let locks = self.locks.iter().map(|(&lock, &since)| HeldLock { lock, since }).collect();
        let effects = Effects { unchanged, locks, ..self.download(effects, bytes, sources).await? };
        let mut effects = Bytes::from(effects.encode_to_vec());
        let (transaction, order) = (self.begun.transaction, self.group.order.clone());
        let outcome = loop {
            // Check for a cancellation before each part of the changes. Once the last part is sent it may be ordered,
            // and a cancellation comes too late.
            cancellation.check()?;
            let part = Part { transaction, bytes: effects.split_to(effects.len().min(PART_BYTES)), holder };
            if effects.is_empty() {
                let unknown = |why| Report::new("08007", format!("{why}; the transaction may or may not commit"));
                break order.invoke(Action::Commit(part)).await.map_err(unknown)?;
            }
            let outcome = order.invoke(Action::Stage(part)).await.map_err(|why| Report::new("08006", why))?;
            if outcome.verdict() != Verdict::Done {
                break outcome;
            }
        };
        if outcome.code == LockRefusal::Lost.code() {
            return Err(LockRefusal::Lost.report());
        }
        self.abort_within = None;
        match outcome.verdict() {
            Verdict::Done => self.group.records().on_write(self.master),
            Verdict::Failed => {
                return Err(Report::new(&outcome.code, "too many large transactions commit at once; try again"));
            }
            _ if outcome.code == Outcome::NEVER_APPLIES => {
                let hint = "A CHECK may depend on a setting of the session, a NOT NULL domain may hold a null, or a \
                            value such as a jsonb may be nested too deeply. The replicas log the cause.";
                return Err(
                    Report::unsupported("the replicas cannot store these rows; nothing is committed").with_hint(hint)
                );
            }
            _ => {
                return Err(self
                    .count(Report::retry("could not serialize access: a concurrent transaction has committed first"))
                    .await);
            }
        }
        Ok(session)
    }

    /// Has other replicas confirm the answers now if the transaction has only read, so that the commit cannot fail
    /// unless more statements come. This frees the transaction's locks, and a further statement makes the replicas run
    /// all earlier ones again, so it is done only once.
    pub async fn check_early(&mut self) -> Result<(), Report> {
        if self.has_written || self.checked_early.is_some() {
            return Ok(());
        }
        let Endorsement { error, effects, session, .. } = self.check(RequestKind::Endorse).await?.0.unwrap_or_default();
        (self.done, self.checked_early) = (0, effects.is_empty().then_some((self.steps, session)));
        error.map_or(Ok(()), Err)
    }

    /// Rolls back, and returns an error if the answers so far are not confirmed.
    pub async fn roll_back(mut self) -> Result<(), Report> {
        let confirmed = if self.script.is_empty() { Ok(()) } else { self.check(RequestKind::Confirm).await.map(drop) };
        self.abandon().await;
        confirmed
    }

    /// Rolls back without having other replicas confirm the answers.
    pub async fn abandon(mut self) {
        let release = self.request(RequestKind::Release, Bytes::new());
        if self.group.ask(self.master, release, Duration::from_secs(1)).await.status() == Status::Done {
            self.abort_within = Some(LINGER);
        }
    }

    /// In a read-only transaction, has the answers so far confirmed, and forgets the statements that no later statement
    /// needs.
    pub async fn confirm(&mut self) -> Result<(), Report> {
        if !self.session.is_read_only {
            return Ok(());
        }
        self.check(RequestKind::Confirm).await?;
        let steps = std::mem::take(&mut self.script).into_iter().zip(std::mem::take(&mut self.fingerprints));
        (self.script, self.fingerprints) =
            steps.filter(|(step, _)| !sql::is_self_contained(&step.statement.sql, step.reads_catalogs)).unzip();
        (self.first_unstable, self.busy) = (self.first_unstable.map(|_| 0), Duration::ZERO);
        Ok(())
    }

    async fn check(&mut self, kind: RequestKind) -> Result<Agreed, Report> {
        let failure = match self.vote(kind).await {
            Ok(agreed) => return Ok(agreed),
            Err(failure) => failure,
        };
        let VoteFailure::Differs { step, is_against_master } = failure else {
            let why = "too few replicas confirm the transaction: a concurrent one has come between, or they are down";
            return Err(self.count(Report::retry(why)).await);
        };
        let what = match step.and_then(|step| self.script.get(step)) {
            Some(step) => format!("the answer to {:?}", step.statement.sql.chars().take(200).collect::<String>()),
            None => "what the transaction writes".to_owned(),
        };
        let hint = "A statement must not depend on the order in which rows are stored, on system columns, or on the clock of a \
                    machine, as 'now' does. Add ORDER BY with a key.";
        Err(if self.script.iter().any(|step| !step.breaks_ties) {
            Report::retry(&format!("{what} differs between replicas")).with_hint(hint)
        } else if is_against_master {
            self.depose(&format!("gave answers that the other replicas do not confirm: {what}")).await.with_hint(hint)
        } else {
            Report::unsupported(format!("{what} differs between replicas, so nothing is committed")).with_hint(hint)
        })
    }

    async fn vote(&self, kind: RequestKind) -> Result<Agreed, VoteFailure> {
        let (membership, began, script) =
            (self.group.order.client.membership(), Instant::now(), self.script_of(0, &self.script));
        let (view, id) = (membership.view(), |replica: ReplicaId| membership.members()[replica.index()].id);
        let mut vote_count =
            VoteCount::new(view, &self.fingerprints, view.replicas().find(|replica| id(*replica) == self.master));
        let mut unasked: Vec<ReplicaId> = view.replicas().collect();
        unasked.rotate_left(self.begun.transaction as usize % membership.members().len());
        unasked.sort_by_key(|replica| {
            (id(*replica) == self.master, !self.group.records().is_asked_last(id(*replica), began.into_std()))
        });
        let needs_quorum = self.has_written && kind == RequestKind::Endorse;
        let is_enough = |asked| if needs_quorum { view.is_quorum(asked) } else { view.is_believable(asked) };
        let (mut asked, mut awaited, mut replies, mut asks_all) =
            (Voters::NONE, Vec::new(), FuturesUnordered::new(), false);
        let mut deadline = began + self.replay_time_max();
        loop {
            while (asks_all || !is_enough(asked))
                && let Some(replica) = unasked.pop()
            {
                asked.insert(replica);
                awaited.push(replica);
                let reply = self.vote_of(id(replica), kind, script.clone());
                replies.push(async move { (replica, reply.await) });
            }
            tokio::select! {
                biased;
                reply = replies.next() => {
                    let Some((replica, reply)) = reply else { break };
                    awaited.retain(|other| *other != replica);
                    asks_all |= !vote_count.add(replica, reply) || awaited.is_empty();
                }
                () = sleep_until(began + LATE_AFTER + 2 * self.busy), if !asks_all => {
                    awaited.iter().for_each(|replica| self.group.records().on_late(id(*replica), Instant::now().into_std()));
                    asks_all = true;
                }
                () = sleep_until(deadline) => break,
            }
            if let Some(votes) = vote_count.agreed() {
                let sources = votes.iter().map(|(replica, reply)| (id(*replica), reply.effects.clone())).collect();
                return Ok((vote_count.endorsement(&votes), sources));
            }
            // Enough replicas have replied that the rest may be faulty and never answer. Shorten the deadline, but
            // still give the rest the time to run the statements, because a replica that cannot run them replies at
            // once.
            if view.is_all_correct(vote_count.heard()) {
                deadline = deadline.min(Instant::now() + began.elapsed().max(self.group.order.timeout + self.busy));
            }
        }
        Err(vote_count.failure(|step, commits| {
            // The answer to a change of the schema may rightly differ between correct replicas: a new index also covers
            // deleted rows, which each replica vacuums at its own time.
            let changes_schema = |step: &Step| Scope::of(&step.statement.sql) == Some(Scope::Schema);
            self.script.get(step).is_some_and(changes_schema)
                || (commits > self.begun.commits && self.first_unstable.is_some_and(|first| first <= step))
        }))
    }

    async fn vote_of(&self, member: u32, kind: RequestKind, script: Bytes) -> Reply {
        let ask = |kind, script| self.group.ask(member, self.request(kind, script), self.replay_time_max());
        let as_answered = |reply| Reply { fingerprints: self.fingerprints.clone(), ..reply };
        if member == self.master && kind == RequestKind::Confirm {
            return as_answered(Status::Done.into());
        }
        let kind = if member == self.master { RequestKind::EndorseAndSend } else { kind };
        if member == self.master && self.done > 0 {
            let reply = ask(kind, self.script_of(self.done, &[])).await;
            if reply.status() != Status::Lost {
                return as_answered(reply);
            }
        }
        let reply = ask(kind, script).await;
        // Treat a reply that lacks the requested endorsement as malformed, so that two such replies do not count as
        // agreement.
        let is_bare = kind != RequestKind::Confirm && reply.status() == Status::Done && reply.endorsement.is_none();
        if is_bare { Status::Unfit.into() } else { reply }
    }

    /// Downloads the transaction's changes with this digest and length, from the first of `sources` that has them.
    async fn download(
        &mut self,
        digest: Bytes,
        length: u64,
        mut sources: Vec<(u32, Bytes)>,
    ) -> Result<Effects, Report> {
        let bytes_max = 2 * length as usize;
        sources.sort_by_key(|(_, first)| first.is_empty());
        for (member, first) in sources {
            let mut has_more = first.len() % PART_BYTES == 0;
            let mut bytes = BytesMut::from(first);
            while has_more && bytes.len() <= bytes_max {
                let request =
                    Request { offset: bytes.len() as u64, ..self.request(RequestKind::Download, Bytes::new()) };
                let part = self.group.ask(member, request, self.replay_time_max()).await.effects;
                has_more = part.len() == PART_BYTES;
                bytes.extend_from_slice(&part);
            }
            if bytes.len() <= bytes_max
                && let Ok(effects) = Effects::decode(bytes.freeze())
                && effects.digest() == (digest.clone(), length)
            {
                return Ok(effects);
            }
        }
        Err(self.count(Report::retry("no replica sends the effects that it has endorsed")).await)
    }
}
