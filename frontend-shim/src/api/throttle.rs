//! Bounds on how fast clients may send envelopes: Fabric's `General.Throttling`.
//!
//! They apply to every client that shows a TLS certificate, verified or not, as in Fabric. The rate is divided evenly
//! among the recently active clients, and again among their organisations. A client that has used its share of a second
//! is not read until the next second, and its streams take turns. No envelope is refused.
//!
//! Fabric knows a client by the key identifier that its certificate states. Here a client is known by its public key,
//! whose possession the handshake has proved. The reason is that `cryptogen` writes no identifier, and anybody can
//! state another client's identifier.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use fabric_channel::Certificate;
use futures::stream::{Stream, StreamExt};
use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use crate::limits::THROTTLED_CLIENTS_MAX;

/// How fast clients may send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Throttling {
    /// Envelopes per second of all clients together.
    pub rate: NonZeroU32,
    /// A client that has sent nothing for this long loses its share of the rate.
    pub inactivity_timeout: Duration,
}

/// The identity under which a connection is throttled: a hash of its certificate's public key for the client, and a
/// hash that identifies the issuer for the organisation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ThrottledAs {
    client: Key,
    organisation: Key,
}

type Key = [u8; 32];

impl ThrottledAs {
    /// Identifies the holder of a certificate, given in DER. A certificate that does not parse counts as its own
    /// organisation.
    #[must_use]
    pub fn holder_of(certificate: &[u8]) -> Self {
        let key = |bytes: &[u8]| Sha256::digest(bytes).into();
        match Certificate::from_der(certificate) {
            Ok(parsed) => Self {
                client: key(parsed.spki_der()),
                organisation: key(parsed.authority_key_id().unwrap_or(parsed.issuer_der())),
            },
            Err(_) => Self { client: key(certificate), organisation: key(certificate) },
        }
    }
}

/// The rate limits of a process: one share for each client, and one for each organisation.
#[derive(Debug)]
pub(crate) struct Throttle {
    clients: Arc<Shares>,
    organisations: Arc<Shares>,
}

impl Throttle {
    pub(crate) fn new(throttling: Throttling) -> Self {
        let shares = || Arc::new(Shares::new(throttling, SECOND));
        Self { clients: shares(), organisations: shares() }
    }

    /// Delays the envelopes of a stream so that their sender and its organisation keep within their shares of the rate.
    pub(crate) fn delay<S, M, E>(
        self: Arc<Self>,
        envelopes: S,
        sender: ThrottledAs,
    ) -> impl Stream<Item = Result<M, E>> + Send + use<S, M, E>
    where
        S: Stream<Item = Result<M, E>> + Send,
        M: Send,
        E: Send,
    {
        envelopes.then(move |envelope| {
            let throttle = Arc::clone(&self);
            async move {
                if envelope.is_ok() {
                    throttle.clients.wait_for_share(sender.client).await;
                    throttle.organisations.wait_for_share(sender.organisation).await;
                }
                envelope
            }
        })
    }
}

/// Divides the permitted rate of envelopes evenly among the active clients, or among their organisations.
#[derive(Debug)]
struct Shares {
    throttling: Throttling,
    /// The time after which each client's count of envelopes starts again: a second, except in tests.
    period: Duration,
    active: Mutex<ActiveSenders>,
}

#[derive(Debug)]
struct ActiveSenders {
    budgets: BTreeMap<Key, Arc<Budget>>,
    swept: Instant,
}

/// How much of its share of the rate one client or organisation has used in this period.
#[derive(Debug)]
struct Budget {
    /// The count of envelopes in this period. The stream that waits for the next period holds the lock, and the others
    /// queue behind it. A dropped stream leaves the queue.
    count: tokio::sync::Mutex<PeriodCount>,
    last_active: Mutex<Instant>,
}

#[derive(Debug)]
struct PeriodCount {
    began: Instant,
    used: u32,
}

impl Shares {
    fn new(throttling: Throttling, period: Duration) -> Self {
        let active = Mutex::new(ActiveSenders { budgets: BTreeMap::new(), swept: Instant::now() });
        Self { throttling, period, active }
    }

    /// Waits until the client or organisation with this `key` may send another envelope.
    async fn wait_for_share(self: &Arc<Self>, key: Key) {
        let budget = self.budget_of(key);
        if budget.count.try_lock().is_ok_and(|mut count| self.take(&budget, &mut count)) {
            return;
        }
        // Wait for the next period in a separate task. A stream whose client reads no answers is not polled, and would
        // hold the lock on the sender's count for ever.
        let shares = Arc::clone(self);
        let waiting = tokio::spawn(async move {
            let mut count = budget.count.lock().await;
            while !shares.take(&budget, &mut count) {
                sleep_until(count.began + shares.period).await;
            }
        });
        drop(AbortOnDropHandle::new(waiting).await);
    }

    /// Counts an envelope against its sender's share of the rate. Returns false, and counts nothing, if the share of
    /// this period is used up.
    fn take(&self, budget: &Budget, count: &mut PeriodCount) -> bool {
        let now = Instant::now();
        if now >= count.began + self.period {
            *count = PeriodCount { began: now, used: 0 };
        }
        // Compute the sender's share of the rate anew, because other clients may have become active or inactive
        // meanwhile.
        let has_room = count.used < self.share();
        if has_room {
            count.used += 1;
            budget.mark_active(now);
        }
        has_room
    }

    /// The envelopes that each client may send in a period. At least one, so that every client makes progress.
    fn share(&self) -> u32 {
        let sharing = u32::try_from(self.active().budgets.len()).unwrap_or(u32::MAX).max(1);
        (self.throttling.rate.get() / sharing).max(1)
    }

    fn budget_of(&self, key: Key) -> Arc<Budget> {
        let now = Instant::now();
        let mut active = self.active();
        if now >= active.swept + self.period {
            active.swept = now;
            // Forget inactive clients. A client that waits for its share stays active, however long it waits.
            active.budgets.retain(|_, budget| {
                Arc::strong_count(budget) > 1 || now < budget.last_active() + self.throttling.inactivity_timeout
            });
        }
        let is_full = active.budgets.len() >= THROTTLED_CLIENTS_MAX && !active.budgets.contains_key(&key);
        // When `THROTTLED_CLIENTS_MAX` clients are tracked already, all further ones are throttled together as one
        // client.
        let key = if is_full { Key::default() } else { key };
        let budget = active.budgets.entry(key).or_insert_with(|| {
            let count = tokio::sync::Mutex::new(PeriodCount { began: now, used: 0 });
            Arc::new(Budget { count, last_active: Mutex::new(now) })
        });
        budget.mark_active(now);
        Arc::clone(budget)
    }

    fn active(&self) -> std::sync::MutexGuard<'_, ActiveSenders> {
        self.active.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Budget {
    fn mark_active(&self, now: Instant) {
        *self.last_active.lock().unwrap_or_else(PoisonError::into_inner) = now;
    }

    fn last_active(&self) -> Instant {
        *self.last_active.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

const SECOND: Duration = Duration::from_secs(1);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_millis(100);
    const ALICE: Key = [1; 32];
    const BOB: Key = [2; 32];

    fn shares(rate: u32, inactivity_timeout: Duration) -> Arc<Shares> {
        let rate = NonZeroU32::new(rate).unwrap();
        Arc::new(Shares::new(Throttling { rate, inactivity_timeout }, PERIOD))
    }

    async fn wait_for_share(shares: &Arc<Shares>, key: Key, times: usize) -> Duration {
        let since = Instant::now();
        for _ in 0..times {
            shares.wait_for_share(key).await;
        }
        since.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn one_who_is_alone_has_the_whole_rate_and_then_waits_for_the_next_period() {
        let shares = shares(10, Duration::from_secs(60));
        assert!(wait_for_share(&shares, ALICE, 10).await < PERIOD);
        // Of the 25 that follow, ten pass in each of the next two periods.
        assert!(wait_for_share(&shares, ALICE, 25).await > PERIOD * 2);
    }

    #[tokio::test(start_paused = true)]
    async fn two_have_half_each_and_the_one_who_asks_for_little_waits_for_nobody() {
        let shares = shares(10, Duration::from_secs(60));
        wait_for_share(&shares, BOB, 1).await;
        let greedy = Arc::clone(&shares);
        let greedy = tokio::spawn(async move { wait_for_share(&greedy, ALICE, 20).await });
        let mut longest = Duration::ZERO;
        let began = tokio::time::Instant::now();
        while !greedy.is_finished() {
            assert!(began.elapsed() < PERIOD * 100, "the greedy one never passes");
            longest = longest.max(wait_for_share(&shares, BOB, 1).await);
            tokio::time::sleep(PERIOD / 2).await;
        }
        assert!(greedy.await.unwrap() > PERIOD * 2, "five in each period");
        assert!(longest < PERIOD / 2, "{longest:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn who_is_silent_for_long_leaves_its_share_to_the_others() {
        let shares = shares(10, PERIOD);
        wait_for_share(&shares, BOB, 1).await;
        wait_for_share(&shares, ALICE, 1).await;
        assert_eq!(shares.share(), 5);
        tokio::time::sleep(PERIOD * 2).await;
        wait_for_share(&shares, ALICE, 1).await;
        assert_eq!(shares.share(), 10);
    }

    #[tokio::test(start_paused = true)]
    async fn one_who_gives_up_waiting_leaves_its_turn_to_the_next() {
        let shares = shares(1, Duration::from_secs(60));
        wait_for_share(&shares, ALICE, 1).await;
        let gone = tokio::time::timeout(PERIOD / 10, shares.wait_for_share(ALICE)).await;
        assert!(gone.is_err());
        assert!(wait_for_share(&shares, ALICE, 1).await < PERIOD * 2);
    }

    #[tokio::test(start_paused = true)]
    async fn more_sharers_than_the_rate_get_on_all_the_same_and_their_number_is_bounded() {
        let shares = shares(2, Duration::from_secs(60));
        for number in 0..THROTTLED_CLIENTS_MAX + 50 {
            shares.budget_of(Sha256::digest(number.to_be_bytes()).into());
        }
        assert!(shares.active().budgets.len() <= THROTTLED_CLIENTS_MAX + 1);
        assert_eq!(shares.share(), 1);
        assert!(wait_for_share(&shares, ALICE, 1).await < PERIOD * 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_that_is_no_longer_polled_keeps_the_turn_from_nobody() {
        let shares = shares(1, Duration::from_secs(60));
        wait_for_share(&shares, ALICE, 1).await;
        let mut stalled = std::pin::pin!(shares.wait_for_share(ALICE));
        assert!(futures::poll!(&mut stalled).is_pending());
        tokio::time::timeout(PERIOD * 3, shares.wait_for_share(ALICE)).await.unwrap();
    }
}
