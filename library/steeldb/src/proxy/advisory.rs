//! The advisory locks of one connection, and the statements that take and release them.

use std::collections::BTreeMap;
use std::time::Duration;

use super::order::Order;
use crate::messages::Verdict;
use crate::protocol::{Action, AdvisoryLock, Holding, LockRefusal, Report};
use crate::sql::{self, Class, Token, Tokens};

/// A query whose only column calls a function that takes or releases a session-level advisory lock.
#[derive(Debug, PartialEq, Eq)]
pub struct Call {
    pub function: Function,
    pub is_shared: bool,
    /// The query rewritten to return the lock's key instead of calling the function, in a column of the same name.
    pub key_query: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Function {
    Lock,
    TryLock,
    Unlock,
}

/// The advisory lock that a statement asks for, and the timeouts that end a wait for it.
pub struct LockRequest {
    pub lock: AdvisoryLock,
    pub lock_timeout: Option<Duration>,
    pub statement_timeout: Option<Duration>,
}

/// The session-level advisory locks of one connection. Dropping this value releases them.
pub struct AdvisoryLocks {
    order: Order,
    /// The number by which the replicas know this connection's locks. `None` while it has none.
    holder: Option<u64>,
    /// How often each lock was taken.
    counts: BTreeMap<AdvisoryLock, u64>,
}

/// A lock holder's number that no replica knows. It replaces a connection's real number once the proxy cannot tell
/// which advisory locks the replicas still grant it, so that the connection's commits fail.
const GIVEN_UP: u64 = u64::MAX;

impl Call {
    pub fn parse(sql: &str) -> Option<Self> {
        let (head, name, rest) = first_call(sql)?;
        let called = name.name();
        let plain = called.strip_suffix("_shared");
        let function = match plain.unwrap_or(&called) {
            "pg_advisory_lock" => Function::Lock,
            "pg_try_advisory_lock" => Function::TryLock,
            "pg_advisory_unlock" => Function::Unlock,
            _ => return None,
        };
        let outer = || sql::outer_tokens(rest).filter(|token| !token.is(";"));
        let ends_column = |token: &Token| token.is_any(&["from", "where", "limit"]);
        let tail = outer().find(ends_column).map_or("", |word| &rest[word.start..]);
        let outer: Vec<Token> = outer().take_while(|token| !ends_column(token)).take(4).collect();
        let is_name = |token: &Token| matches!(token.class, Class::Word | Class::QuotedName);
        let (end, column) = match outer[..] {
            [end] => (end, name),
            [end, alias] if is_name(&alias) && !alias.is_any(&["isnull", "notnull"]) => (end, alias),
            [end, word, alias] if word.is("as") && is_name(&alias) => (end, alias),
            _ => return None,
        };
        let key_query = format!("{head} steeldb.advisory_key{} AS {} {tail}", &rest[..end.end()], column.text);
        Some(Self { function, is_shared: plain.is_some(), key_query })
    }

    /// Parses the lock's key and the session's timeouts from the result of the rewritten query in `key_query`.
    pub fn request(&self, value: &[u8]) -> Option<LockRequest> {
        let mut words = str::from_utf8(value).ok()?.split(' ');
        let (key, lock_timeout, statement_timeout) =
            (words.next()?.parse().ok()?, time_limit(words.next()?), time_limit(words.next()?));
        let lock = AdvisoryLock { key, is_pair: words.next().is_some(), is_shared: self.is_shared };
        Some(LockRequest { lock, lock_timeout, statement_timeout })
    }
}

/// Parses a timeout as PostgreSQL shows it. Zero is shown without a unit, and means no limit.
fn time_limit(shown: &str) -> Option<Duration> {
    let (number, unit) = shown.split_at(shown.find(|it: char| !it.is_ascii_digit())?);
    let units = [("ms", 1), ("s", 1000), ("min", 60_000), ("h", 3_600_000), ("d", 86_400_000)];
    let (_, millis) = units.into_iter().find(|(name, _)| *name == unit)?;
    Some(Duration::from_millis(millis) * number.parse().ok()?)
}

/// If `sql` begins with a call of `pg_advisory_unlock_all`, the rewritten statement that the replicas run instead.
pub fn unlocking_all(sql: &str) -> Option<String> {
    let (head, _, rest) = first_call(sql).filter(|(_, name, _)| name.name() == "pg_advisory_unlock_all")?;
    Some(format!("{head} steeldb.pg_advisory_unlock_all{rest}"))
}

/// Splits a query whose first column is a function call into the text up to and including SELECT, the function's name,
/// and the text from its opening parenthesis on.
fn first_call(sql: &str) -> Option<(&str, Token<'_>, &str)> {
    Tokens::new(sql).next().filter(|first| first.is_any(&["select", "with"]))?;
    let verb = sql::outer_tokens(sql).find(|token| token.is_any(&["select", "insert", "update", "delete", "merge"]));
    let (head, sql) = sql.split_at(verb.filter(|verb| verb.is("select"))?.end());
    let mut tokens = Tokens::new(sql).peekable();
    if tokens.next_if(|token| token.is_any(&["pg_catalog", "\"pg_catalog\""])).is_some() {
        tokens.next_if(|token| token.is("."))?;
    }
    let name = tokens.next()?;
    Some((head, name, &sql[tokens.next_if(|token| token.is("("))?.start..]))
}

impl AdvisoryLocks {
    pub const fn new(order: Order) -> Self {
        Self { order, holder: None, counts: BTreeMap::new() }
    }

    /// The number under which the replicas know this connection's advisory locks. A commit names it, and fails if the
    /// locks have expired.
    pub const fn holder(&self) -> Option<u64> {
        self.holder
    }

    /// Asks the replicas for `lock` once, without waiting for it.
    pub async fn take(&mut self, lock: AdvisoryLock) -> Result<Result<(), LockRefusal>, Report> {
        let mut counts = self.counts.clone();
        *counts.entry(lock).or_default() += 1;
        self.hold(counts).await
    }

    /// Releases `lock` once. Returns `false` if the connection does not hold it.
    pub async fn release(&mut self, lock: AdvisoryLock) -> Result<bool, Report> {
        let mut counts = self.counts.clone();
        let Some(count) = counts.remove(&lock) else { return Ok(false) };
        counts.extend((count > 1).then_some((lock, count - 1)));
        let released = self.hold(counts.clone()).await;
        if !matches!(released, Ok(Ok(()))) {
            // The release failed, so treat all of the connection's advisory locks as lost. The application gets an
            // error, and can commit again once it has released its last lock.
            self.counts = counts;
            self.give_up();
        }
        released?.map(|()| true).map_err(LockRefusal::report)
    }

    /// Releases all locks. An error means that the locks may have been lost before this call.
    pub async fn release_all(&mut self) -> Result<(), Report> {
        if self.holder.is_none() {
            return Ok(());
        }
        let released = self.hold(BTreeMap::new()).await;
        self.counts.clear();
        self.give_up();
        released?.map_err(LockRefusal::report)
    }

    async fn hold(&mut self, counts: BTreeMap<AdvisoryLock, u64>) -> Result<Result<(), LockRefusal>, Report> {
        let holding = Holding { holder: self.holder, locks: counts.keys().copied().collect() };
        let outcome = self.order.invoke(Action::Hold(holding)).await.map_err(|why| {
            // The operation may still be executed, even after a later one, so the state of the locks is unknown.
            self.give_up();
            Report::new("08006", why)
        })?;
        if outcome.verdict() != Verdict::Done {
            return Ok(Err(LockRefusal::of(&outcome.code)));
        }
        self.holder = (!counts.is_empty()).then_some(outcome.transaction);
        match self.holder {
            Some(holder) => self.order.enter(holder, Duration::MAX),
            None => self.order.leave(outcome.transaction, None),
        }
        self.counts = counts;
        Ok(Ok(()))
    }

    /// Releases the locks at the replicas. The connection's commits then fail until the application has released every
    /// advisory lock that it believes it holds.
    fn give_up(&mut self) {
        if let Some(holder) = std::mem::replace(&mut self.holder, (!self.counts.is_empty()).then_some(GIVEN_UP)) {
            self.order.leave(holder, Some(Duration::ZERO));
        }
    }
}

impl Drop for AdvisoryLocks {
    fn drop(&mut self) {
        self.give_up();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_single_column_of_a_query_is_a_call() {
        let parsed = |sql| Call::parse(sql).map(|call| (call.function, call.is_shared, call.key_query));
        let query = |head: &str, rest: &str| format!("{head} steeldb.advisory_key{rest}");
        assert_eq!(
            parsed("/* a */ Select PG_CATALOG.pg_try_advisory_lock (hashtext(')'), $1) as \"Got\"; -- b"),
            Some((Function::TryLock, false, query("/* a */ Select", "(hashtext(')'), $1) AS \"Got\" ")))
        );
        assert_eq!(
            parsed("WITH t AS (SELECT 1 k) SELECT pg_advisory_unlock_shared(k) FROM t"),
            Some((
                Function::Unlock,
                true,
                query("WITH t AS (SELECT 1 k) SELECT", "(k) AS pg_advisory_unlock_shared FROM t")
            ))
        );
        for rest in ["(1), 2", "(1) UNION SELECT", "(1)::text", "(1) ISNULL", "(1", ""] {
            assert_eq!(Call::parse(&format!("SELECT pg_advisory_lock{rest}")), None, "{rest}");
        }
        assert_eq!(parsed("SELECT pg_advisory_xact_lock(1)"), None);
        assert_eq!(parsed("WITH t AS (TABLE u) INSERT INTO v SELECT pg_try_advisory_lock(1)"), None);
    }
}
