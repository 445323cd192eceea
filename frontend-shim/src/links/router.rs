//! Routes each channel's envelopes to the frontend of its ordering group.
//!
//! A process may serve several groups, and a channel may move between them. During a move its envelopes wait here for a
//! short time.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use arc_swap::ArcSwap;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use frontend_client::limits::{ENVELOPE_OVERHEAD_BYTES, SUBMIT_TIMEOUT, SUBMITTED_BYTES_MAX};
use futures::future::BoxFuture;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout_at};

use crate::admission::order::{Order, Submission, Submit, SubmitError};

/// Maps each channel to the frontend that takes its envelopes. Its methods may be called from any thread.
pub struct Router(Arc<Shared>);

struct Shared {
    routes: ArcSwap<BTreeMap<ChannelId, Route>>,
    // Serialises changes to the map from channels to frontends. Submitting an envelope never takes this lock.
    change: Mutex<()>,
    /// A counter that grows whenever a channel's route changes. It wakes the envelopes that wait for a moving channel.
    revision: watch::Sender<u64>,
    /// The quota, in bytes, for envelopes that wait while their channel moves.
    quota: Semaphore,
}

#[derive(Clone)]
enum Route {
    Open(Arc<dyn Submit>),
    /// The channel is moving from one group of consenters to another, so its envelopes wait.
    Moving,
}

impl Default for Router {
    fn default() -> Self {
        Self(Arc::new(Shared {
            routes: ArcSwap::default(),
            change: Mutex::default(),
            revision: watch::Sender::default(),
            quota: Semaphore::new(SUBMITTED_BYTES_MAX),
        }))
    }
}

impl Router {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sends the envelopes of a channel to this submitter from now on, those that wait included.
    pub fn add(&self, channel: ChannelId, submitter: Arc<dyn Submit>) {
        self.0.change(|routes| drop(routes.insert(channel, Route::Open(submitter))));
    }

    /// Makes a channel's envelopes wait while it moves to another group, until [`Self::add`] names its new frontend.
    /// The wait is bounded in time and memory.
    pub fn hold(&self, channel: ChannelId) {
        self.0.change(|routes| drop(routes.insert(channel, Route::Moving)));
    }

    /// Takes no more envelopes of a channel.
    pub fn remove(&self, channel: &ChannelId) {
        self.0.change(|routes| drop(routes.remove(channel)));
    }
}

impl Shared {
    fn change(&self, change: impl FnOnce(&mut BTreeMap<ChannelId, Route>)) {
        let _change = self.change.lock().unwrap_or_else(PoisonError::into_inner);
        let mut routes = BTreeMap::clone(&self.routes.load());
        change(&mut routes);
        self.routes.store(Arc::new(routes));
        self.revision.send_modify(|revision| *revision += 1);
    }

    fn route(&self, channel: &ChannelId) -> Option<Route> {
        self.routes.load().get(channel).cloned()
    }

    /// Waits until a channel that is moving to another group has a frontend again, and returns that frontend. `None` if
    /// the channel has been removed.
    async fn arrival(&self, channel: &ChannelId) -> Option<Arc<dyn Submit>> {
        let mut changes = self.revision.subscribe();
        loop {
            match self.route(channel) {
                Some(Route::Open(submitter)) => return Some(submitter),
                None => return None,
                // `changed` cannot fail, because the sender lives as long as the router.
                Some(Route::Moving) => changes.changed().await.ok()?,
            }
        }
    }

    async fn submitter_in_time(&self, channel: &ChannelId, deadline: Instant) -> Result<Arc<dyn Submit>, SubmitError> {
        let arrival = timeout_at(deadline, self.arrival(channel)).await;
        arrival.ok().flatten().ok_or(SubmitError::NotOpen)
    }

    async fn submit_after_arrival(
        &self,
        channel: &ChannelId,
        order: Order,
        deadline: Instant,
    ) -> Result<(), SubmitError> {
        let bytes = (order.envelope().len() + ENVELOPE_OVERHEAD_BYTES).min(SUBMITTED_BYTES_MAX);
        let permit = self.quota.try_acquire_many(u32::try_from(bytes).unwrap_or(u32::MAX));
        let permit = permit.map_err(|_| SubmitError::Overloaded)?;
        let submitter = self.submitter_in_time(channel, deadline).await?;
        let submitted = submitter.submit(Submission { deadline, ..Submission::new(channel, order) });
        drop(permit);
        submitted.await
    }
}

impl std::fmt::Debug for Router {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.routes.load().keys()).finish()
    }
}

impl Submit for Router {
    fn submit(&self, submission: Submission<'_>) -> BoxFuture<'static, Result<(), SubmitError>> {
        match self.0.route(submission.channel) {
            Some(Route::Open(submitter)) => submitter.submit(submission),
            None => Box::pin(std::future::ready(Err(SubmitError::NotOpen))),
            Some(Route::Moving) => {
                let Submission { channel, order, deadline, .. } = submission;
                let (shared, channel) = (Arc::clone(&self.0), channel.clone());
                Box::pin(async move { shared.submit_after_arrival(&channel, order, deadline).await })
            }
        }
    }

    fn try_move(
        &self,
        channel: &ChannelId,
        next: Arc<ChannelConfig>,
        update: Order,
    ) -> BoxFuture<'static, Result<(), SubmitError>> {
        let (shared, channel) = (Arc::clone(&self.0), channel.clone());
        Box::pin(async move {
            let submitter = shared.submitter_in_time(&channel, Instant::now() + SUBMIT_TIMEOUT).await?;
            submitter.try_move(&channel, next, update).await
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use tokio::time::timeout;

    use super::*;

    const DEADLINE: Duration = Duration::from_secs(60);

    struct Answering(Result<(), SubmitError>);

    impl Submit for Answering {
        fn submit(&self, _: Submission<'_>) -> BoxFuture<'static, Result<(), SubmitError>> {
            Box::pin(std::future::ready(self.0.clone()))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn each_channel_takes_its_own_route() {
        let (a, b) = (ChannelId::new("a").unwrap(), ChannelId::new("b").unwrap());
        let router = Router::new();
        let order = || Order::Envelope { sequence: 0, envelope: Bytes::new() };
        router.add(a.clone(), Arc::new(Answering(Ok(()))));
        router.add(b.clone(), Arc::new(Answering(Err(SubmitError::Overloaded))));
        assert_eq!(router.submit(Submission::new(&a, order())).await, Ok(()));
        assert_eq!(router.submit(Submission::new(&b, order())).await, Err(SubmitError::Overloaded));
        router.remove(&a);
        assert_eq!(router.submit(Submission::new(&a, order())).await, Err(SubmitError::NotOpen));
    }

    #[tokio::test(start_paused = true)]
    async fn while_a_channel_moves_its_envelopes_wait_and_take_the_new_route() {
        let (a, router) = (ChannelId::new("a").unwrap(), Router::new());
        let order = || Order::Envelope { sequence: 0, envelope: Bytes::from_static(b"e") };
        router.hold(a.clone());
        let (moved, gone) = (tokio::spawn(router.submit(Submission::new(&a, order()))), ChannelId::new("b").unwrap());
        router.hold(gone.clone());
        let removed = tokio::spawn(router.submit(Submission::new(&gone, order())));
        tokio::task::yield_now().await;
        assert!(!moved.is_finished());
        router.add(a.clone(), Arc::new(Answering(Ok(()))));
        router.remove(&gone);
        assert_eq!(
            (timeout(DEADLINE, moved).await.unwrap().unwrap(), timeout(DEADLINE, removed).await.unwrap().unwrap()),
            (Ok(()), Err(SubmitError::NotOpen))
        );
    }

    #[tokio::test(start_paused = true)]
    async fn what_waits_for_a_moving_channel_is_bounded() {
        let (a, router) = (ChannelId::new("a").unwrap(), Router::new());
        router.hold(a.clone());
        let large = Order::Envelope { sequence: 0, envelope: vec![0; SUBMITTED_BYTES_MAX].into() };
        let waiting = tokio::spawn(router.submit(Submission::new(&a, large)));
        tokio::task::yield_now().await;
        let small = Order::Envelope { sequence: 0, envelope: Bytes::new() };
        assert_eq!(router.submit(Submission::new(&a, small)).await, Err(SubmitError::Overloaded));
        router.remove(&a);
        assert_eq!(timeout(DEADLINE, waiting).await.unwrap().unwrap(), Err(SubmitError::NotOpen));
    }
}
