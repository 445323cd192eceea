//! Sends a proxy's ordered operations, and keeps their number low.
//!
//! Aborts travel with the next operation. While BEGINs follow each other closely, each operation also opens some
//! transactions in advance, called spares. A BEGIN takes a spare only if the spare is as good as a new transaction:
//! either its operation was sent after the BEGIN came, or a linearizable query says that nothing has been written
//! since. The rest of this file only makes those cases likely.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures::stream::{FuturesUnordered, StreamExt};
use prost::Message;
use replicated_service::Client;
use tokio::sync::watch;

use crate::limits::RENEWAL_PAUSE;
use crate::messages::{IsFresh, Outcome, Verdict};
use crate::protocol::{Action, Operation, Reply, Report, Request, Status, marked};

/// How long unused transactions that were opened in advance, and aborted ones without locks, wait for the proxy's next
/// ordered operation to end them. After that the proxy sends an operation just for them.
pub const LINGER: Duration = Duration::from_millis(250);

/// How long an aborted transaction that may hold locks waits for the proxy's next ordered operation to end it. After
/// that the proxy sends an operation just for it.
pub const ABORT_DELAY: Duration = Duration::from_millis(20);

/// With this many ordered operations in flight, the proxy opens no transactions in advance. An ordered BEGIN then
/// shares a request with other operations, and costs less than the query that checks whether such a transaction is
/// still up to date.
const IN_FLIGHT_FOR_SPARES_MAX: usize = 4;

/// How long the proxy opens no transactions in advance, after another client's write has made the snapshot of one
/// outdated.
const STALE_SPARE_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct Order {
    pub client: Client,
    /// How long a member may be silent before the proxy stops waiting for it.
    pub timeout: Duration,
    state: Arc<watch::Sender<State>>,
}

/// A transaction that the replicas have opened.
#[derive(Clone, Copy)]
pub struct Begun {
    pub transaction: u64,
    pub master: u32,
    pub term: u64,
    /// The number of writing transactions that had committed when this one was opened.
    pub commits: u64,
    /// The number of the group's membership when the transaction was requested.
    pub membership: u64,
}

/// Marks a transaction that was opened in advance, by an operation sent before the application's BEGIN came. Another
/// client may have committed between the two, so the proxy must check that its snapshot is still current.
pub struct MaybeStale {
    opened_by: u64,
}

#[derive(Default)]
struct State {
    /// The number of the newest ordered operation that was sent. `ended` is the newest that has ended, which has opened
    /// the transactions in `spares`.
    sent: u64,
    ended: u64,
    in_flight: usize,
    /// The transactions that were opened in advance and are still unused, oldest first.
    spares: VecDeque<Begun>,
    /// The transactions and holders of advisory locks in use, each with its start and the longest time for which its
    /// lease is renewed.
    live: BTreeMap<u64, (Instant, Duration)>,
    /// Whether the replicas are known to take this release's operations.
    is_understood: bool,
    /// Transactions whose end the replicas have not been told of.
    aborted: Vec<u64>,
    commits: u64,
    ended_at: Option<Instant>,
    stale_spare_at: Option<Instant>,
    /// Whether the last BEGIN came so soon after another operation that opening transactions in advance pays off.
    is_busy: bool,
}

impl State {
    fn has_use_for_spares(&self) -> bool {
        self.is_busy
            && self.in_flight < IN_FLIGHT_FOR_SPARES_MAX
            && self.stale_spare_at.is_none_or(|at| at.elapsed() > STALE_SPARE_PAUSE)
    }

    /// Aborts the transactions that are open for too long, and returns whether there were any. An open transaction
    /// keeps every replica from vacuuming, so a forgotten one would fill all disks together.
    fn abort_overdue(&mut self) -> bool {
        let before = self.aborted.len();
        self.live.retain(|transaction, (since, time_max)| {
            let is_overdue = since.elapsed() > *time_max;
            if is_overdue {
                tracing::warn!("a transaction is aborted, since it has been open for over {} s", time_max.as_secs());
                self.aborted.push(*transaction);
            }
            !is_overdue
        });
        self.aborted.len() > before
    }

    fn abort_spares(&mut self) {
        self.aborted.extend(self.spares.drain(..).map(|spare| spare.transaction));
    }
}

/// Records the end of an operation when dropped, even if the caller has given up.
struct InFlight<'a> {
    order: &'a Order,
    number: u64,
    spares: VecDeque<Begun>,
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.order.state.send_modify(|state| {
            (state.in_flight, state.ended_at) = (state.in_flight - 1, Some(Instant::now()));
            if self.number > state.ended {
                state.ended = self.number;
                std::mem::swap(&mut state.spares, &mut self.spares);
            }
            state.aborted.extend(self.spares.iter().map(|spare| spare.transaction));
        });
        self.order.clean_up_after(LINGER);
    }
}

impl Order {
    pub fn new(client: Client, timeout: Duration) -> Self {
        let state = Arc::default();
        tokio::spawn(keep_renewing(client.clone(), timeout, Arc::downgrade(&state)));
        Self { client, timeout, state }
    }

    /// Keeps renewing the lease of a transaction, or of a connection's advisory locks, until `leave` is called or
    /// `time_max` has passed.
    pub fn enter(&self, transaction: u64, time_max: Duration) {
        self.update(|state| _ = state.live.entry(transaction).or_insert_with(|| (Instant::now(), time_max)));
    }

    /// Stops renewing the lease of a transaction, and has the replicas abort it within `abort_within`. Pass `None` if
    /// it has already ended there.
    pub fn leave(&self, transaction: u64, abort_within: Option<Duration>) {
        self.update(|state| state.live.remove(&transaction));
        if let Some(delay) = abort_within {
            self.update(|state| state.aborted.push(transaction));
            self.clean_up_after(delay);
        }
    }

    /// Checks that the replicas understand this release's operations. A replica of release 0.2.0 would consider the
    /// first operation malformed, and diverge from then on.
    async fn check_release(&self) -> Result<(), String> {
        let membership = self.client.membership();
        let ping = |(replica, member): (_, u32)| async move {
            let reply = tokio::time::timeout(self.timeout, self.client.ask(member, marked(&Request::default()))).await;
            (replica, member, reply.ok().and_then(Result::ok).and_then(|reply| Reply::decode(reply).ok()))
        };
        let (view, members) = (membership.view(), membership.members().iter().map(|member| member.id));
        let mut replies: FuturesUnordered<_> = view.replicas().zip(members).map(ping).collect();
        let (mut current, mut willing, mut former) = (Vec::new(), Vec::new(), Vec::new());
        while let Some((replica, member, reply)) = replies.next().await {
            match reply.map(|reply| reply.status()) {
                Some(Status::Done) => current.push(replica),
                Some(Status::Waiting) => willing.push(replica),
                Some(_) => former.push(member),
                None => {}
            }
            if view.is_believable(current.iter().copied().collect()) {
                return Ok(());
            }
        }
        if !former.is_empty() {
            former.sort_unstable();
            return Err(format!("the members {former:?} run release 23865a62; upgrade all replicas before a proxy"));
        }
        let is_enough = view.is_quorum(current.into_iter().chain(willing).collect());
        if is_enough { Ok(()) } else { Err("too few replicas answer; start those that are down".to_owned()) }
    }

    /// How many writing transactions the group is known to have committed.
    pub fn commits(&self) -> u64 {
        self.state.borrow().commits
    }

    pub async fn invoke(&self, action: Action) -> Result<Outcome, String> {
        self.send(Some(action)).await
    }

    async fn send(&self, action: Option<Action>) -> Result<Outcome, String> {
        if !self.state.borrow().is_understood {
            self.check_release().await?;
            self.update(|state| state.is_understood = true);
        }
        let membership = self.client.membership().number();
        let (number, operation) = self.update(|state| {
            let wants_spares =
                matches!(action, Some(Action::Begin(()) | Action::Commit(_))) && state.has_use_for_spares();
            let renewed = if action.is_none() { state.live.keys().copied().collect() } else { Vec::new() };
            state.abort_spares();
            (state.sent, state.in_flight) = (state.sent + 1, state.in_flight + 1);
            (state.sent, Operation { action, aborted: std::mem::take(&mut state.aborted), renewed, wants_spares })
        });
        let mut in_flight = InFlight { order: self, number, spares: VecDeque::new() };
        let result = self.client.invoke(marked(&operation)).await.map_err(|error| error.to_string())?;
        let outcome = Outcome::decode(result).map_err(|_| "the group is not a steeldb".to_owned())?;
        let Outcome { master, term, commits, .. } = outcome;
        in_flight.spares.extend(outcome.spares.iter().map(|&transaction| Begun {
            transaction,
            master,
            term,
            commits,
            membership,
        }));
        self.update(|state| state.commits = state.commits.max(commits));
        Ok(outcome)
    }

    /// Opens a transaction with an ordered operation of its own, instead of using one that was opened in advance.
    pub async fn begin(&self) -> Result<Begun, Report> {
        let membership = self.client.membership().number();
        let outcome = self.invoke(Action::Begin(())).await.map_err(|why| Report::new("08006", why))?;
        if outcome.verdict() != Verdict::Done {
            return Err(Report::new(&outcome.code, "too many transactions are open; try again when some have ended"));
        }
        let Outcome { transaction, master, term, commits, .. } = outcome;
        Ok(Begun { transaction, master, term, commits, membership })
    }

    /// Takes a transaction that was opened in advance, if there is one. One that comes with a [`MaybeStale`] may be
    /// used only if [`Self::is_fresh`] confirms it.
    pub async fn spare(&self) -> Option<(Begun, Option<MaybeStale>)> {
        let came_after = self.update(|state| {
            state.is_busy = state.in_flight > 0 || state.ended_at.is_some_and(|at| at.elapsed() < LINGER);
            state.has_use_for_spares().then_some(state.sent)
        })?;
        // Wait for the operations in flight, which may open transactions in advance. That costs nothing, since an
        // ordered BEGIN would wait for them too.
        self.state.subscribe().wait_for(|state| state.in_flight == 0 || state.ended > came_after).await.ok()?;
        let membership = self.client.membership().number();
        self.update(|state| {
            state.spares.front().filter(|spare| spare.membership == membership)?;
            let spare = state.spares.pop_front()?;
            Some((spare, (state.ended <= came_after).then_some(MaybeStale { opened_by: state.ended })))
        })
    }

    pub async fn is_fresh(&self, Begun { transaction, term, .. }: Begun, maybe_stale: MaybeStale) -> bool {
        let answer = self.client.query(IsFresh { transaction, term }.encode_to_vec()).await;
        let is_fresh = answer.is_ok_and(|answer| bool::decode(answer) == Ok(true));
        if !is_fresh && self.state.borrow().sent == maybe_stale.opened_by {
            self.update(|state| state.stale_spare_at = Some(Instant::now()));
        }
        is_fresh
    }

    /// Has the replicas end the aborted transactions, and the unused ones that were opened in advance, after `delay`,
    /// unless another operation does so first.
    fn clean_up_after(&self, delay: Duration) {
        let is_untidy = |state: &State| !state.aborted.is_empty() || !state.spares.is_empty();
        let Some(sent) = self.update(|state| is_untidy(state).then_some(state.sent)) else { return };
        let (order, Ok(runtime)) = (self.clone(), tokio::runtime::Handle::try_current()) else { return };
        runtime.spawn(async move {
            tokio::time::sleep(delay).await;
            if order.update(|state| state.sent == sent && is_untidy(state)) {
                let _ = order.send(None).await;
            }
        });
    }

    /// Changes the state without waking its watchers, which wait only for the end of an operation.
    fn update<T: Default>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut result = T::default();
        self.state.send_if_modified(|state| {
            result = change(state);
            false
        });
        result
    }
}

/// Renews the leases of the transactions in use. Replicas abort the transactions of a proxy that has gone silent.
async fn keep_renewing(client: Client, timeout: Duration, state: Weak<watch::Sender<State>>) {
    loop {
        tokio::time::sleep(RENEWAL_PAUSE).await;
        let Some(state) = state.upgrade() else { return };
        let order = Order { client: client.clone(), timeout, state };
        let is_due = order.update(|state| {
            let has_aborted = state.abort_overdue();
            has_aborted || state.live.values().any(|(since, _)| since.elapsed() >= RENEWAL_PAUSE)
        });
        if is_due {
            let _ = order.send(None).await;
        }
    }
}
