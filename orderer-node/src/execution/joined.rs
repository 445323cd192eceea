//! The channels of one ordering group that are joined at this node. The set changes while the group runs.

mod newest_config;
mod progress;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use arc_swap::{ArcSwap, ArcSwapOption};
use block_store::ledger::{Ledger, Tip};
use blockcutter::Command;
use blockcutter::limits::ORDERED_DIGESTS_MAX;
use channel_life::resubmission::Search;
use channel_life::serving::{Reason, Verdict};
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use frontend_shim::channels::{Channel, ChannelState};
use tokio::sync::watch;

pub use self::newest_config::NewestConfig;
use crate::execution::signature_style::SignatureStyle;

/// A channel that this node's administrator joined: it has a ledger here.
#[derive(Debug)]
pub struct JoinedChannel {
    pub ledger: Arc<Ledger>,
    /// The channel as this node's clients see it. Closed when the channel is removed.
    pub served: Arc<Channel>,
    /// How this node names itself in its signatures of the channel's blocks.
    pub style: SignatureStyle,
    /// The earliest block after which the group may order the channel: the genesis block, or the config block that
    /// moved the channel to the group. A channel that is taken over from Fabric's orderers opens later, at the last
    /// block that they made.
    pub opened_at: Tip,
    /// Whether the ledger holds blocks that Fabric's orderers made under the current set of consenters.
    pub is_taken_over: bool,
    /// This node's vote to open the channel, which takes a quorum of such votes. `None` if the group has already made
    /// blocks of the channel, or if a takeover from Fabric's orderers still waits for the other nodes' heights.
    pub opening: ArcSwapOption<Command>,
    /// Whether the group has opened the channel, so that it takes envelopes.
    pub open: watch::Sender<bool>,
    /// Set once the channel has moved to another group: the last block that this group made.
    pub moved: watch::Sender<Option<Tip>>,
    /// Set if the group orders a different chain under this name than the ledger holds. This node then takes no part in
    /// the channel.
    pub is_refused: watch::Sender<bool>,
    /// The cache of [`JoinedChannel::newest_config`].
    pub newest: NewestConfig,
}

impl JoinedChannel {
    /// The newest configuration of the channel that is known here, in force or not. May read files.
    #[must_use]
    pub fn newest_config(&self) -> Arc<ChannelConfig> {
        self.newest.get(&self.ledger, &self.served)
    }

    /// Ends once the channel has been removed from this node.
    pub async fn removed(&self) {
        let mut state = self.served.watch_state();
        // The wait cannot fail, because `self.served` owns the sender of the watch.
        let _ = state.wait_for(|state| *state == ChannelState::Closed).await;
    }

    /// Waits until it turns out that the group orders a different chain under this channel's name than the ledger
    /// holds. Never returns if the channel is removed first.
    pub async fn refused(&self) {
        let mut refused = self.is_refused.subscribe();
        // The wait cannot fail, because `self` owns the sender of the watch.
        let _ = refused.wait_for(|is_refused| *is_refused).await;
    }

    /// Waits until the channel has moved to another group. None if it was removed first.
    pub async fn moved(&self) -> Option<Tip> {
        let mut moved = self.moved.subscribe();
        tokio::select! {
            tip = moved.wait_for(Option::is_some) => *tip.ok()?,
            () = self.removed() => None,
        }
    }

    /// Describes which blocks to search for envelopes that are already ordered, before they are resubmitted to the
    /// channel's new group. `last` is the block with which the channel left this group.
    pub(crate) fn search_after(&self, last: u64) -> Search {
        let per_block = u64::from(self.served.config().batch_size().max_message_count);
        Search { last, height: self.ledger.height(), per_block, memory: ORDERED_DIGESTS_MAX }
    }

    /// Waits until the channel is stuck on missing blocks that no other node supplies.
    pub(crate) async fn wait_until_blocks_unavailable(&self) {
        let mut changes = self.served.watch_state();
        let is_lacking =
            |verdict: &Verdict| matches!(verdict, Verdict::Stuck(it) if it.reason == Reason::BlocksUnavailable);
        while !self.served.verdict().as_deref().is_some_and(is_lacking) {
            // The wait cannot fail, because `self.served` owns the sender of the watch.
            let _ = changes.changed().await;
        }
    }

    /// Waits until the ledger reaches `height`. Returns `false` if the channel is removed first.
    pub async fn is_stored(&self, height: u64) -> bool {
        let mut heights = self.ledger.watch();
        tokio::select! {
            stored = heights.wait_for(|heights| heights.height >= height) => stored.is_ok(),
            () = self.removed() => false,
        }
    }
}

/// The channels of one group that this node has joined. Clones share the set. Reading takes no lock.
#[derive(Clone, Debug, Default)]
pub struct JoinedChannels(Arc<Shared>);

/// Refers to [`JoinedChannels`] without keeping their ledgers open.
#[derive(Clone, Debug, Default)]
pub(crate) struct WeakChannels(Weak<Shared>);

impl WeakChannels {
    pub(crate) fn of(channels: &JoinedChannels) -> Self {
        Self(Arc::downgrade(&channels.0))
    }

    pub(crate) fn upgrade(&self) -> Option<JoinedChannels> {
        self.0.upgrade().map(JoinedChannels)
    }
}

#[derive(Debug)]
struct Shared {
    by_id: ArcSwap<BTreeMap<ChannelId, Arc<JoinedChannel>>>,
    /// The value of [`JoinedChannels::base`] for each channel.
    bases: ArcSwap<BTreeMap<ChannelId, u64>>,
    /// Incremented whenever `by_id` changes.
    revision: watch::Sender<u64>,
    // Serialises changes of `by_id` and `bases`.
    change: Mutex<()>,
}

impl Default for Shared {
    fn default() -> Self {
        Self {
            by_id: ArcSwap::default(),
            bases: ArcSwap::default(),
            revision: watch::Sender::new(0),
            change: Mutex::default(),
        }
    }
}

impl FromIterator<(ChannelId, Arc<JoinedChannel>)> for JoinedChannels {
    fn from_iter<I: IntoIterator<Item = (ChannelId, Arc<JoinedChannel>)>>(channels: I) -> Self {
        let joined = Self::default();
        joined.change(|by_id| by_id.extend(channels));
        joined
    }
}

impl JoinedChannels {
    #[must_use]
    pub fn get(&self, id: &ChannelId) -> Option<Arc<JoinedChannel>> {
        self.0.by_id.load().get(id).cloned()
    }

    /// A snapshot of all joined channels.
    #[must_use]
    pub fn list(&self) -> Arc<BTreeMap<ChannelId, Arc<JoinedChannel>>> {
        self.0.by_id.load_full()
    }

    /// Adds a channel, replacing any earlier channel of the same name.
    pub fn insert(&self, id: ChannelId, channel: Arc<JoinedChannel>) {
        self.change(|channels| drop(channels.insert(id, channel)));
    }

    /// The *base* of the chain that this node has joined as `id`: an offset to config sequences, which rises each time
    /// a chain of that name is closed. While the replicated state has a lower base, it is still at an earlier chain of
    /// that name.
    pub(crate) fn base(&self, id: &ChannelId) -> u64 {
        self.0.bases.load().get(id).copied().unwrap_or(0)
    }

    /// Sets the value that [`Self::base`] returns for `id`. Call this before adding the channel.
    pub(crate) fn set_base(&self, id: &ChannelId, base: u64) {
        if base != self.base(id) {
            let _change = self.0.change.lock().unwrap_or_else(PoisonError::into_inner);
            let mut bases = BTreeMap::clone(&self.0.bases.load());
            bases.insert(id.clone(), base);
            self.0.bases.store(Arc::new(bases));
        }
    }

    pub fn remove(&self, id: &ChannelId) {
        self.change(|channels| drop(channels.remove(id)));
    }

    /// Signals every change of the set of channels.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.0.revision.subscribe()
    }

    fn change(&self, change: impl FnOnce(&mut BTreeMap<ChannelId, Arc<JoinedChannel>>)) {
        let shared = &self.0;
        let _change = shared.change.lock().unwrap_or_else(PoisonError::into_inner);
        let mut channels = BTreeMap::clone(&shared.by_id.load());
        change(&mut channels);
        shared.by_id.store(Arc::new(channels));
        shared.revision.send_modify(|revision| *revision += 1);
    }
}
