//! The *sources*, the other nodes from which missing blocks can be fetched, and the choice among them.

use std::sync::Arc;
use std::time::Duration;

use block_store::group::OrderingGroup;
use frontend_shim::links::counters::NodeRecord;
use futures::future::BoxFuture;
use mod_smart::ReplicaId;
use replica_host::net::directory::Directory;
use replica_host::tls::ALPN_FRONTEND;
use replica_host::tls::identity::TlsIdentity;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

/// A byte stream to another node, over which blocks are fetched.
pub trait Connection: AsyncRead + AsyncWrite + Unpin + Send {}

impl<IO: AsyncRead + AsyncWrite + Unpin + Send> Connection for IO {}

type Dial = dyn Fn() -> BoxFuture<'static, std::io::Result<Box<dyn Connection>>> + Send + Sync;

/// Another node from which blocks can be fetched.
pub struct BlockSource {
    record: NodeRecord,
    dial: Box<Dial>,
}

impl std::fmt::Debug for BlockSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "BlockSource({})", self.record.name())
    }
}

impl BlockSource {
    /// A source for `replica`, called `name` in the log and reached through `dial`.
    pub fn new<F>(replica: ReplicaId, name: String, dial: F) -> Self
    where
        F: Fn() -> BoxFuture<'static, std::io::Result<Box<dyn Connection>>> + Send + Sync + 'static,
    {
        Self { record: NodeRecord::new(replica, name), dial: Box::new(dial) }
    }

    /// Sources for the group's other replicas, at the addresses in `directory`. This node authenticates with
    /// `identity`.
    #[must_use]
    pub fn of_group(
        group: &OrderingGroup,
        me: ReplicaId,
        identity: &TlsIdentity,
        directory: &Arc<Directory>,
    ) -> Vec<Self> {
        let others = group.view().replicas().filter(|replica| *replica != me);
        let source = |replica| {
            let (directory, identity) = (Arc::clone(directory), identity.clone());
            Self::new(replica, group.name(replica), move || {
                let (directory, identity) = (Arc::clone(&directory), identity.clone());
                Box::pin(async move {
                    let dialled = directory.dial(replica, &identity, ALPN_FRONTEND).await;
                    Ok(Box::new(dialled.map_err(std::io::Error::other)?) as Box<dyn Connection>)
                })
            })
        };
        others.map(source).collect()
    }

    /// The source's misbehaviour counts.
    #[must_use]
    pub const fn record(&self) -> &NodeRecord {
        &self.record
    }

    pub(super) async fn dial(&self) -> std::io::Result<Box<dyn Connection>> {
        (self.dial)().await
    }
}

/// Chooses which node to fetch blocks from, by the speed and the failures of its past answers. Reads no clock.
#[derive(Debug)]
pub(super) struct SourceChoice {
    states: Vec<SourceState>,
    wanted: Wanted,
}

/// The kind of request: for headers (`Links`) or for whole blocks. A node's speed is tracked for each kind, or fast
/// headers would make up for slow blocks.
#[derive(Clone, Copy, Debug)]
pub(super) enum Wanted {
    Links,
    Blocks,
}

#[derive(Clone, Copy, Debug, Default)]
struct SourceState {
    avoided_until: Option<Instant>,
    /// Set if this source has lacked a block. The other sources are then preferred, at least until this time.
    last_until: Option<Instant>,
    /// The source's recent answer times, indexed by [`Wanted`]: for a whole request of headers, and for one block. Zero
    /// at first, so that every source is tried once.
    paces: [Duration; 2],
}

impl SourceState {
    fn is_free(&self, now: Instant) -> bool {
        self.avoided_until.is_none_or(|until| until <= now)
    }
}

impl SourceChoice {
    pub(super) fn new(sources: usize) -> Self {
        Self { states: vec![SourceState::default(); sources], wanted: Wanted::Blocks }
    }

    pub(super) fn turn_to(&mut self, wanted: Wanted) {
        self.wanted = wanted;
    }

    /// The index of the best source that is not being avoided: preferably one that has not lacked a block, and then the
    /// fastest. The `current` one stays unless another is more than twice as fast, because a new connection takes time.
    pub(super) fn best(&self, current: usize, now: Instant) -> Option<usize> {
        let pace = |state: &SourceState| state.paces[self.wanted as usize];
        let free = self.states.iter().enumerate().filter(|(_, state)| state.is_free(now));
        let (best, fastest) = free.min_by_key(|(_, state)| (state.last_until, pace(state)))?;
        let stays = self.states.get(current).is_some_and(|known| {
            known.is_free(now) && known.last_until <= fastest.last_until && pace(known) <= pace(fastest) * 2
        });
        Some(if stays { current } else { best })
    }

    /// The earliest time at which an avoided source may be asked again.
    pub(super) fn next_free(&self) -> Option<Instant> {
        self.states.iter().filter_map(|state| state.avoided_until).min()
    }

    pub(super) fn avoid(&mut self, source: usize, until: Instant) {
        self.states[source].avoided_until = Some(until);
    }

    /// Ranks `source`, which has lacked a block, behind the others until the first progress after `until`. Otherwise
    /// two fast sources that have pruned the block could take turns for ever.
    pub(super) fn put_last(&mut self, source: usize, until: Instant) {
        self.states[source].last_until = Some(until);
    }

    /// Ends the demotions by [`Self::put_last`] whose time has passed. Otherwise a slow source would stay ahead of a
    /// fast one that had merely lagged for a moment.
    pub(super) fn on_progress(&mut self, now: Instant) {
        for state in &mut self.states {
            state.last_until = state.last_until.filter(|until| *until > now);
        }
    }

    pub(super) fn on_answered(&mut self, source: usize, pace: Duration) {
        self.states[source] = SourceState { paces: self.states[source].paces, ..SourceState::default() };
        self.on_timed(source, pace);
    }

    /// Records how long an answer of `source` took. The estimate falls by at most half each time, because a source can
    /// make the last of its pipelined answers seem to take no time.
    pub(super) fn on_timed(&mut self, source: usize, pace: Duration) {
        let known = &mut self.states[source].paces[self.wanted as usize];
        *known = pace.max(*known / 2);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_source_gets_its_turn_while_faster_ones_lack_a_block() {
        let (now, mut choice) = (Instant::now(), SourceChoice::new(3));
        choice.on_answered(2, Duration::from_secs(1));
        for (seconds, (lacking, next)) in (0..).zip([(0, 1), (1, 2), (2, 0), (0, 1)]) {
            let now = now + Duration::from_secs(seconds * 10);
            choice.put_last(lacking, now + Duration::from_secs(5));
            assert_eq!(choice.best(lacking, now), Some(next));
        }
    }

    #[test]
    fn a_fast_source_that_was_behind_once_replaces_a_slow_one_again() {
        let (now, mut choice) = (Instant::now(), SourceChoice::new(2));
        let later = now + Duration::from_secs(5);
        choice.on_answered(0, Duration::from_millis(1));
        choice.on_answered(1, Duration::from_secs(1));
        choice.put_last(0, later);
        choice.on_progress(now);
        assert_eq!(choice.best(1, now), Some(1));
        choice.on_progress(later);
        assert_eq!(choice.best(1, later), Some(0));
    }

    #[test]
    fn a_slow_source_keeps_its_place_neither_by_a_quick_last_answer_nor_by_quick_answers_of_the_other_kind() {
        for (slow, quick) in [(Wanted::Links, Wanted::Blocks), (Wanted::Blocks, Wanted::Links)] {
            let (now, mut choice) = (Instant::now(), SourceChoice::new(2));
            choice.turn_to(slow);
            choice.on_answered(1, Duration::from_millis(10));
            choice.on_answered(0, Duration::from_secs(1));
            choice.on_answered(0, Duration::ZERO);
            choice.turn_to(quick);
            (0..20).for_each(|_| choice.on_answered(0, Duration::ZERO));
            assert_eq!(choice.best(0, now), Some(0));
            choice.turn_to(slow);
            assert_eq!(choice.best(0, now), Some(1));
        }
    }

    #[test]
    fn everybody_is_tried_once_and_then_the_fastest_that_is_not_avoided() {
        let (now, mut choice) = (Instant::now(), SourceChoice::new(3));
        let mut current = 0;
        for (source, millis) in [(0, 40), (1, 10), (2, 30)] {
            current = choice.best(current, now).unwrap();
            assert_eq!(current, source);
            choice.on_answered(source, Duration::from_millis(millis));
        }
        assert_eq!(choice.best(current, now), Some(1));
        let later = now + Duration::from_secs(1);
        choice.avoid(1, later);
        assert_eq!(choice.best(1, now), Some(2));
        assert_eq!(choice.best(0, now), Some(0), "not much slower than the best: it stays");
        choice.avoid(0, later);
        choice.avoid(2, later + Duration::from_secs(1));
        assert_eq!((choice.best(0, now), choice.next_free()), (None, Some(later)));
        assert_eq!(choice.best(0, later), Some(1), "forgiven");
    }
}
