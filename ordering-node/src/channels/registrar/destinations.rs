//! Routes each channel's envelopes to the group that orders it at this node.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use block_store::body::read_body;
use block_store::consenter_history::consenter_spans;
use block_store::ledger::Ledger;
use bytes::Bytes;
use channel_life::resubmission::{self, Onward};
use fabric_proto::ChannelId;
use mod_smart::GroupId;
use ordering_frontend::admission::order::Submit;
use ordering_frontend::links::router::Router;
use replica_host::settings::GroupSettings;
use tokio::sync::watch;

use super::stored_settings::former_group;
use crate::execution::embedded::EmbeddedFrontend;
use crate::execution::joined::JoinedChannel;
use crate::execution::resubmission::Destinations;
use crate::tasks::spawn_blocking;

/// The groups of the channels. Clones share them.
#[derive(Clone)]
pub(super) struct ChannelDestinations {
    known: watch::Sender<resubmission::Destinations<Destination>>,
    began: Instant,
    /// The shared settings for channels that name none.
    settings: GroupSettings,
    /// Where the folders of groups are.
    groups: PathBuf,
}

/// A channel in the group that orders it.
pub(super) struct Destination {
    /// Submits to the group. A node that serves no clients has none for a channel's first group.
    pub(super) submitter: Option<Arc<dyn Submit>>,
    pub(super) channel: Arc<JoinedChannel>,
}

impl ChannelDestinations {
    pub(super) fn new(settings: GroupSettings, groups: PathBuf) -> Self {
        Self { known: watch::Sender::default(), began: Instant::now(), settings, groups }
    }

    pub(super) fn set(&self, channel: ChannelId, group: GroupId, destination: Destination) {
        self.known.send_modify(|known| known.set(channel, group, destination));
    }

    pub(super) fn set_elsewhere(&self, channel: &ChannelId) {
        self.known.send_modify(|known| known.set_elsewhere(channel));
    }

    pub(super) fn remove(&self, channel: &ChannelId) {
        self.known.send_modify(|known| known.remove(channel, self.began.elapsed()));
    }

    fn joined(&self, channel: &ChannelId) -> Option<Arc<JoinedChannel>> {
        self.known.borrow().get(channel).map(|(_, now)| Arc::clone(&now.channel))
    }

    /// Lets the envelopes that wait for a channel go to its new group, once enough members of it are in reach.
    pub(super) async fn route(self, id: ChannelId, group: GroupId, frontend: EmbeddedFrontend, router: Arc<Router>) {
        let mut known = self.known.subscribe();
        tokio::select! {
            () = frontend.is_taking(&id) => {
                tracing::info!(channel = %id, %group, "envelopes of the channel go to its new ordering group");
                router.add(id.clone(), frontend.as_submit());
            }
            // It was removed, or has moved on.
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
        let known = changes.wait_for(|known| !matches!(known.after(channel, group), Onward::Unknown)).await.ok()?;
        let Onward::To(now) = known.after(channel, group) else { return None };
        now.submitter.clone()
    }

    fn absent_for(&self, channel: &ChannelId) -> Option<Duration> {
        self.known.borrow().absent_for(channel, self.began.elapsed())
    }

    fn lacks_blocks(&self, channel: &ChannelId) -> bool {
        self.joined(channel).is_some_and(|joined| joined.ledger.missing().is_some())
    }

    async fn is_pruned(&self, channel: &ChannelId, group: GroupId) -> bool {
        let found = self.joined(channel).map(|joined| Arc::clone(&joined.ledger));
        let Some(ledger) = found.filter(|ledger| ledger.first() > 0) else { return false };
        let (groups, settings) = (self.groups.clone(), self.settings.clone());
        let looking = move || matches!(last_block_of(&ledger, group, &groups, &settings), Ok(Some(last)) if ledger.first() > last + 1);
        spawn_blocking(looking).await.unwrap_or(false)
    }

    async fn not_ordered(&self, channel: &ChannelId, group: GroupId, envelopes: Vec<Bytes>) -> Vec<Bytes> {
        let Some(joined) = self.joined(channel) else { return envelopes };
        let (ledger, settings) = (Arc::clone(&joined.ledger), self.settings.clone());
        let (given, groups) = (envelopes.clone(), self.groups.clone());
        let looking = spawn_blocking(move || {
            // Without such a block they belong to another chain of this name.
            let last = last_block_of(&ledger, group, &groups, &settings)?;
            let Some(last) = last else { return Ok(Vec::new()) };
            joined.search_after(last).not_ordered(envelopes, |number| envelopes_of(&ledger, number))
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

fn envelopes_of(ledger: &Ledger, number: u64) -> anyhow::Result<Option<Vec<Bytes>>> {
    let Some(block) = ledger.read(number)? else { return Ok(None) };
    Ok(Some(read_body(&block.data()).map_err(anyhow::Error::msg)?.data))
}
