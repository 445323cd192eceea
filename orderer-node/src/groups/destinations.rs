//! Routes each channel's envelopes to the group that orders it at this node.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use block_store::body::read_body;
use block_store::consenter_history::consenter_spans;
use block_store::ledger::Ledger;
use bytes::Bytes;
use channel_life::resubmission::{self, ResubmitTarget, Seen};
use fabric_proto::ChannelId;
use frontend_client::limits::{ENVELOPE_OVERHEAD_BYTES, SUBMITTED_BYTES_MAX};
use frontend_shim::admission::order::{Submission, Submit, SubmitError};
use frontend_shim::links::router::Router;
use futures::future::BoxFuture;
use mod_smart::GroupId;
use replica_host::settings::GroupSettings;
use tokio::sync::{OwnedMutexGuard, Semaphore, watch};
use tokio::task::JoinHandle;

use crate::data_folder::stored_settings::former_group;
use crate::error_text::describe;
use crate::execution::joined::JoinedChannel;
use crate::execution::resubmission::Destinations;
use crate::groups::embedded::EmbeddedFrontend;
use crate::tasks::{spawn, spawn_blocking};

/// The group that orders each channel. Clones share the table.
#[derive(Clone)]
pub(crate) struct ChannelDestinations {
    known: watch::Sender<resubmission::Destinations<Destination>>,
    /// The shared settings for channels that name none.
    settings: GroupSettings,
    /// Where the folders of groups are.
    groups: PathBuf,
    /// For each group that receives envelopes left over from a move, the bytes of them that may still be submitted to
    /// it.
    quotas: Arc<Mutex<BTreeMap<GroupId, Weak<Semaphore>>>>,
}

/// A channel in the group that orders it.
pub(crate) struct Destination {
    /// Submits envelopes to the channel's group. `None` for a channel's first group at a node that serves no clients.
    submitter: Option<Arc<dyn Submit>>,
    history: Arc<History>,
}

/// A channel, with a cache of the config block at which it left each former group.
struct History {
    channel: Arc<JoinedChannel>,
    last_blocks: Mutex<BTreeMap<GroupId, u64>>,
    searches: Arc<tokio::sync::Mutex<Searches>>,
}

/// For each former group of a channel, the envelope digests that were read from the ledger to filter duplicates out of
/// that group's backlog.
#[derive(Default)]
struct Searches {
    seen: BTreeMap<GroupId, Seen>,
    /// The task that frees the cached digests when no search for duplicates has come for a while.
    forgetting: Option<JoinHandle<()>>,
}

impl Destination {
    pub(crate) fn new(submitter: Option<Arc<dyn Submit>>, channel: Arc<JoinedChannel>) -> Self {
        Self {
            submitter,
            history: Arc::new(History { channel, last_blocks: Mutex::default(), searches: Arc::default() }),
        }
    }
}

impl History {
    /// The number of the config block with which the channel left this group. It is cached, because every left-over
    /// command needs it and finding it reads every config block.
    fn last_block_of(&self, group: GroupId, groups: &Path, settings: &GroupSettings) -> anyhow::Result<Option<u64>> {
        let mut known = self.last_blocks.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(last) = known.get(&group) {
            return Ok(Some(*last));
        }
        for pair in consenter_spans(&self.channel.ledger)?.windows(2) {
            if former_group(groups, &pair[0], settings)?.id() == group {
                return Ok(Some(*known.entry(group).or_insert(pair[1].founded_at.number)));
            }
        }
        Ok(None)
    }

    /// Waits until no other search for duplicates runs on this channel. A search keeps its thread even if its caller
    /// gives up, and such threads must not pile up.
    async fn begin_search(&self) -> OwnedMutexGuard<Searches> {
        let (mut turn, searches) = (Arc::clone(&self.searches).lock_owned().await, Arc::clone(&self.searches));
        let forgetting = spawn(async move {
            // Wait for this search to release the lock, so that the cache's lifetime counts from its end.
            drop(searches.lock().await);
            tokio::time::sleep(SEEN_KEPT).await;
            searches.lock().await.seen.clear();
        });
        if let Some(earlier) = turn.forgetting.replace(forgetting) {
            earlier.abort();
        }
        turn
    }
}

impl ChannelDestinations {
    pub(crate) fn new(settings: GroupSettings, groups: PathBuf) -> Self {
        Self { known: watch::Sender::default(), settings, groups, quotas: Arc::default() }
    }

    pub(crate) fn set(&self, channel: ChannelId, group: GroupId, destination: Destination) {
        self.known.send_modify(|known| known.set(channel, group, destination));
    }

    pub(crate) fn set_elsewhere(&self, channel: &ChannelId) {
        self.known.send_modify(|known| known.set_elsewhere(channel));
    }

    pub(crate) fn remove(&self, channel: &ChannelId) {
        self.known.send_modify(|known| known.remove(channel));
    }

    fn history(&self, channel: &ChannelId) -> Option<Arc<History>> {
        self.known.borrow().get(channel).map(|(_, now)| Arc::clone(&now.history))
    }

    fn quota_of(&self, group: GroupId) -> Arc<Semaphore> {
        let mut quotas = self.quotas.lock().unwrap_or_else(PoisonError::into_inner);
        quotas.retain(|_, quota| quota.strong_count() > 0);
        let quota = quotas.get(&group).and_then(Weak::upgrade);
        let quota = quota.unwrap_or_else(|| Arc::new(Semaphore::new(RESUBMITTED_BYTES_MAX)));
        quotas.insert(group, Arc::downgrade(&quota));
        quota
    }

    /// Lets the envelopes that wait for a channel go to its new group, once enough members of it are in reach.
    pub(crate) async fn route(self, id: ChannelId, group: GroupId, frontend: EmbeddedFrontend, router: Arc<Router>) {
        let mut known = self.known.subscribe();
        tokio::select! {
            () = frontend.wait_until_taking(&id) => {
                tracing::info!(channel = %id, %group, "envelopes of the channel go to its new ordering group");
                router.add(id.clone(), frontend.as_submit());
            }
            // The channel was removed, or has moved on.
            _ = known.wait_for(|known| known.get(&id).is_none_or(|(now, _)| *now != group)) => {}
        }
    }
}

impl std::fmt::Debug for ChannelDestinations {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ChannelDestinations").finish_non_exhaustive()
    }
}

impl Destinations for ChannelDestinations {
    async fn after(&self, channel: &ChannelId, group: GroupId) -> Option<Arc<dyn Submit>> {
        let mut changes = self.known.subscribe();
        let (frontend, joined, next) = {
            let known =
                changes.wait_for(|known| !matches!(known.after(channel, group), ResubmitTarget::Unknown)).await.ok()?;
            let ResubmitTarget::To(now) = known.after(channel, group) else { return None };
            (now.submitter.clone()?, Arc::clone(&now.history.channel), known.get(channel)?.0)
        };
        // Wait until the new group has opened the channel. Before that its members drop the channel's requests, which
        // would fill the frontend's window for all channels of the group.
        drop(joined.open.subscribe().wait_for(|is_open| *is_open).await);
        Some(Arc::new(BacklogSubmitter { frontend, quota: self.quota_of(next) }))
    }

    fn lacks_blocks(&self, channel: &ChannelId) -> bool {
        self.history(channel).is_some_and(|history| history.channel.ledger.missing().is_some())
    }

    async fn is_pruned(&self, channel: &ChannelId, group: GroupId) -> bool {
        let Some(history) = self.history(channel).filter(|it| it.channel.ledger.first() > 0) else { return false };
        let (groups, settings) = (self.groups.clone(), self.settings.clone());
        let looking = move || {
            let last = history.last_block_of(group, &groups, &settings);
            matches!(last, Ok(Some(last)) if history.channel.ledger.first() > last + 1)
        };
        spawn_blocking(looking).await.unwrap_or(false)
    }

    async fn not_ordered(&self, channel: &ChannelId, group: GroupId, envelopes: Vec<Bytes>) -> Vec<Bytes> {
        let Some(history) = self.history(channel) else { return envelopes };
        let (given, groups, settings) = (envelopes.clone(), self.groups.clone(), self.settings.clone());
        let mut searches = history.begin_search().await;
        let looking = spawn_blocking(move || {
            // If the channel never left this group, the envelopes belong to an earlier chain of the same name, and are
            // dropped.
            let Some(last) = history.last_block_of(group, &groups, &settings)? else { return Ok(Vec::new()) };
            let (joined, seen) = (&history.channel, searches.seen.entry(group).or_default());
            joined.search_after(last).not_ordered(envelopes, seen, |number| envelopes_of(&joined.ledger, number))
        });
        // If the search for duplicates fails, resubmit all envelopes: a duplicate is better than a lost envelope.
        match looking.await {
            Ok(Ok(envelopes)) => envelopes,
            Ok(Err(error)) => {
                tracing::warn!(%channel, error = describe(&error), "cannot look for what the channel has ordered since it moved");
                given
            }
            Err(_) => given,
        }
    }
}

/// Limits resubmitted backlogs to a part of the frontend's byte quota, which its clients need too. A faulty member of a
/// former group can add to a backlog without end.
struct BacklogSubmitter {
    frontend: Arc<dyn Submit>,
    quota: Arc<Semaphore>,
}

impl Submit for BacklogSubmitter {
    fn submit(&self, submission: Submission<'_>) -> BoxFuture<'static, Result<(), SubmitError>> {
        // An envelope that is larger than the whole backlog quota takes all of it, so that it can still be sent.
        let bytes = (submission.order.envelope().len() + ENVELOPE_OVERHEAD_BYTES).min(RESUBMITTED_BYTES_MAX);
        let Ok(permit) = Arc::clone(&self.quota).try_acquire_many_owned(bytes as u32) else {
            return Box::pin(std::future::ready(Err(SubmitError::Overloaded)));
        };
        let submitted = self.frontend.submit(submission);
        // The frontend keeps the envelope even if the caller stops waiting, so a separate task holds its share of the
        // byte quota until the outcome.
        let outcome = spawn(async move {
            let outcome = submitted.await;
            drop(permit);
            outcome
        });
        Box::pin(async move { outcome.await.unwrap_or(Err(SubmitError::Closed)) })
    }
}

fn envelopes_of(ledger: &Ledger, number: u64) -> anyhow::Result<Option<Vec<Bytes>>> {
    let Some(block) = ledger.read(number)? else { return Ok(None) };
    Ok(Some(read_body(&block.data()).map_err(anyhow::Error::msg)?.data))
}

/// The most bytes of resubmitted envelopes that one group may have been sent without acknowledging them.
const RESUBMITTED_BYTES_MAX: usize = SUBMITTED_BYTES_MAX / 4;

/// How long the digests that a search for duplicates has read stay cached. This is much longer than the pauses between
/// attempts to resubmit a stored backlog.
const SEEN_KEPT: Duration = Duration::from_secs(60);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use futures::FutureExt as _;
    use tokio::time::timeout;

    use frontend_shim::admission::order::Order;

    use super::*;
    use crate::execution::catch_up::tests::world::{World, channel};

    const DEADLINE: Duration = Duration::from_secs(60);

    struct Closed;

    impl Submit for Closed {
        fn submit(&self, _: Submission<'_>) -> BoxFuture<'static, Result<(), SubmitError>> {
            Box::pin(std::future::ready(Err(SubmitError::NotOpen)))
        }
    }

    #[tokio::test]
    async fn a_backlog_waits_until_its_channel_is_open_in_the_new_group() {
        let (world, id) = (World::new(), channel());
        let joined = world.joined(0, &world.ledger(), world.config.clone());
        joined.open.send_replace(false);
        let destinations = ChannelDestinations::new(GroupSettings::default(), PathBuf::new());
        destinations.set(id.clone(), world.group.id(), Destination::new(Some(Arc::new(Closed)), Arc::clone(&joined)));
        let mut after = Box::pin(destinations.after(&id, GroupId([7; 32])));
        assert!(after.as_mut().now_or_never().is_none());
        joined.open.send_replace(true);
        assert!(timeout(DEADLINE, after).await.unwrap().is_some());
    }

    /// Never acknowledges, and counts the bytes that it is given.
    #[derive(Default)]
    struct Slow(Mutex<usize>);

    impl Submit for Slow {
        fn submit(&self, Submission { order, .. }: Submission<'_>) -> BoxFuture<'static, Result<(), SubmitError>> {
            *self.0.lock().unwrap() += order.envelope().len();
            Box::pin(std::future::pending())
        }
    }

    #[tokio::test]
    async fn backlogs_leave_most_of_the_quota_of_a_group_to_its_clients() {
        let (world, id, slow) = (World::new(), channel(), Arc::new(Slow::default()));
        let joined = world.joined(0, &world.ledger(), world.config.clone());
        joined.open.send_replace(true);
        let destinations = ChannelDestinations::new(GroupSettings::default(), PathBuf::new());
        destinations.set(id.clone(), world.group.id(), Destination::new(Some(slow.clone()), joined));
        let envelope = Bytes::from(vec![0; SUBMITTED_BYTES_MAX / 64]);
        for former in 0..64 {
            let submitter = timeout(DEADLINE, destinations.after(&id, GroupId([former; 32]))).await.unwrap().unwrap();
            // The frontend keeps an envelope although nobody waits for it.
            drop(submitter.submit(Submission::new(&id, Order::Envelope { sequence: 0, envelope: envelope.clone() })));
        }
        let taken = *slow.0.lock().unwrap();
        assert!((1..=SUBMITTED_BYTES_MAX / 4).contains(&taken), "{taken} bytes");
    }
}
