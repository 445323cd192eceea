//! Routes each channel's envelopes to the group that orders it at this node.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use block_store::body::read_body;
use block_store::consenter_history::consenter_spans;
use block_store::ledger::Ledger;
use blockcutter::limits::ORDERED_DIGESTS_MAX;
use bytes::Bytes;
use fabric_proto::ChannelId;
use frontend_shim::admission::order::Submit;
use frontend_shim::links::router::Router;
use mod_smart::GroupId;
use replica_host::settings::GroupSettings;
use tokio::sync::watch;

use super::stored_settings::former_group;
use crate::execution::embedded::EmbeddedFrontend;
use crate::execution::joined::JoinedChannel;
use crate::execution::resubmission::Destinations;

/// The groups of the channels, and since when they are known. Clones share them.
#[derive(Clone)]
pub(super) struct ChannelDestinations(watch::Sender<Known>, Instant);

#[derive(Default)]
struct Known {
    /// The shared settings for channels that name none.
    settings: GroupSettings,
    /// Where the folders of groups are.
    groups: PathBuf,
    by_id: BTreeMap<ChannelId, Destination>,
    /// Channels that have gone to groups without this node. Any other one may be ordered here soon.
    elsewhere: BTreeSet<ChannelId>,
    /// When a channel was ordered here last.
    absent_since: BTreeMap<ChannelId, Instant>,
}

/// The group that orders a channel.
pub(super) struct Destination {
    pub(super) group: GroupId,
    /// Submits to the group. A node that serves no clients has none for a channel's first group.
    pub(super) way: Option<Arc<dyn Submit>>,
    /// The channel in it.
    pub(super) channel: Arc<JoinedChannel>,
}

impl ChannelDestinations {
    pub(super) fn new(settings: GroupSettings, groups: PathBuf) -> Self {
        Self(watch::Sender::new(Known { settings, groups, ..Known::default() }), Instant::now())
    }

    pub(super) fn set(&self, channel: ChannelId, destination: Destination) {
        self.0.send_modify(|known| {
            known.elsewhere.remove(&channel);
            known.absent_since.remove(&channel);
            known.by_id.insert(channel, destination);
        });
    }

    /// The channel has gone to a group without this node.
    pub(super) fn set_elsewhere(&self, channel: &ChannelId) {
        self.0.send_modify(|known| {
            known.elsewhere.insert(channel.clone());
        });
    }

    pub(super) fn remove(&self, channel: &ChannelId) {
        self.0.send_modify(|known| {
            if known.by_id.remove(channel).is_some() {
                known.absent_since.insert(channel.clone(), Instant::now());
            }
        });
    }

    /// Lets the envelopes that wait for a channel go to its new group, once enough members of it are in reach.
    pub(super) async fn route(self, id: ChannelId, group: GroupId, frontend: EmbeddedFrontend, router: Arc<Router>) {
        let mut known = self.0.subscribe();
        let is_elsewhere = |known: &Known| known.by_id.get(&id).is_none_or(|now| now.group != group);
        tokio::select! {
            () = frontend.is_taking(&id) => {
                tracing::info!(channel = %id, %group, "envelopes of the channel go to its new ordering group");
                router.add(id.clone(), frontend.as_submit());
            }
            // It was removed, or has moved on.
            _ = known.wait_for(is_elsewhere) => {}
        }
    }
}

impl std::fmt::Debug for ChannelDestinations {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.borrow().by_id.keys()).finish()
    }
}

impl Destinations for ChannelDestinations {
    async fn after(&self, channel: &ChannelId, group: GroupId) -> Option<Arc<dyn Submit>> {
        let mut changes = self.0.subscribe();
        let is_known = |known: &Known| match known.by_id.get(channel) {
            Some(now) => now.group != group,
            None => known.elsewhere.contains(channel),
        };
        let known = changes.wait_for(is_known).await.ok()?;
        known.by_id.get(channel).and_then(|now| now.way.clone())
    }

    fn absent_for(&self, channel: &ChannelId) -> Option<Duration> {
        let known = self.0.borrow();
        let since = known.absent_since.get(channel).unwrap_or(&self.1);
        (!known.by_id.contains_key(channel)).then(|| since.elapsed())
    }

    async fn is_pruned(&self, channel: &ChannelId, group: GroupId) -> bool {
        let found = self.0.borrow().by_id.get(channel).map(|now| Arc::clone(&now.channel.ledger));
        let Some(ledger) = found.filter(|ledger| ledger.first() > 0) else { return false };
        let groups = self.0.borrow().groups.clone();
        let settings = self.0.borrow().settings.clone();
        let looking = move || matches!(last_block_of(&ledger, group, &groups, &settings), Ok(Some(last)) if ledger.first() > last + 1);
        tokio::task::spawn_blocking(looking).await.unwrap_or(false)
    }

    async fn not_ordered(&self, channel: &ChannelId, group: GroupId, envelopes: Vec<Bytes>) -> Vec<Bytes> {
        let found = self.0.borrow().by_id.get(channel).map(|now| Arc::clone(&now.channel));
        let Some(joined) = found else { return envelopes };
        // They may be in blocks that are being fetched.
        while joined.ledger.missing().is_some() {
            tokio::time::sleep(FETCHED_AFTER).await;
        }
        let per_block = u64::from(joined.served.config().batch_size().max_message_count);
        let (ledger, settings) = (Arc::clone(&joined.ledger), self.0.borrow().settings.clone());
        let (given, groups) = (envelopes.clone(), self.0.borrow().groups.clone());
        let looking = tokio::task::spawn_blocking(move || {
            // Without such a block they belong to another chain of this name.
            let last = last_block_of(&ledger, group, &groups, &settings)?;
            let Some(last) = last else { return Ok(Vec::new()) };
            let is_remembered = (ledger.height() - last).saturating_mul(per_block) <= ORDERED_DIGESTS_MAX as u64;
            without_ordered(&ledger, last, if is_remembered { 0 } else { ORDERED_DIGESTS_MAX }, envelopes)
        });
        // A duplicate is better than a lost envelope.
        match looking.await {
            Ok(Ok(envelopes)) => envelopes,
            Ok(Err(error)) => {
                tracing::warn!(%channel, error = format!("{error:#}"), "cannot look for what the channel has ordered since it moved");
                given
            }
            Err(_) => given,
        }
    }
}

/// The config block with which the channel left this group. Reads every config block.
fn last_block_of(
    ledger: &Ledger,
    group: GroupId,
    groups: &Path,
    settings: &GroupSettings,
) -> anyhow::Result<Option<u64>> {
    let all = consenter_spans(ledger)?;
    for pair in all.windows(2) {
        if former_group(groups, &pair[0], settings)?.id() == group {
            return Ok(Some(pair[1].founded_at.number));
        }
    }
    Ok(None)
}

/// Drops the envelopes that were ordered since the channel left its group with block `last`, or among the `before`
/// envelopes up to it. Resubmissions are ordered soon after a move, so usually only the first blocks after it are read.
fn without_ordered(ledger: &Ledger, last: u64, before: usize, mut envelopes: Vec<Bytes>) -> anyhow::Result<Vec<Bytes>> {
    let mut left: HashSet<Bytes> = envelopes.iter().cloned().collect();
    let mut look = |numbers: &mut dyn Iterator<Item = u64>, most: usize| -> anyhow::Result<()> {
        let mut seen = 0;
        for number in numbers {
            let Some(block) = ledger.read(number)?.filter(|_| seen < most && !left.is_empty()) else { break };
            let data = read_body(&block.data()).map_err(anyhow::Error::msg)?;
            seen += data.data.len();
            for envelope in &data.data {
                left.remove(envelope);
            }
        }
        Ok(())
    };
    look(&mut (last + 1..ledger.height()), PASSED_ON_WITHIN)?;
    look(&mut (1..=last).rev(), before)?;
    envelopes.retain(|envelope| left.contains(envelope));
    Ok(envelopes)
}

/// Resubmitted envelopes are searched among this many envelopes after a move.
const PASSED_ON_WITHIN: usize = 4 * ORDERED_DIGESTS_MAX;

/// The interval of checking whether all blocks are here.
const FETCHED_AFTER: Duration = Duration::from_millis(200);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::channels::catch_up::tests::world::{World, entry};

    #[test]
    fn what_was_left_over_and_ordered_since_is_not_passed_on_again() {
        let world = World::new();
        let ledger = world.ledger();
        (1..6).for_each(|number| world.append(&ledger, 0, vec![entry(number, 10), entry(10 + number, 10)]));
        let of = |numbers: &[u64]| numbers.iter().map(|number| entry(*number, 10)).collect::<Vec<_>>();
        assert_eq!(without_ordered(&ledger, 3, ORDERED_DIGESTS_MAX, of(&[5, 9, 1, 12, 5])).unwrap(), of(&[9]));
    }
}
