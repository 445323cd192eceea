//! One served channel: its configuration in force, its ledger, and its state.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, OnceLock};

use arc_swap::{ArcSwap, ArcSwapOption};
use block_store::group::OrderingGroup;
use block_store::ledger::Ledger;
use block_store::tentative_blocks::TentativeBlocks;
use blockcutter::update_rule::Signers;
use bytes::Bytes;
use channel_life::serving::{PeerRequest, Verdict};
use fabric_channel::{ChannelConfig, Consenter};
use fabric_proto::ChannelId;
use replica_host::log::pace::LogPace;
use tokio::sync::watch;
use tracing::info;

use super::config_difference::difference;
use super::configs_in_force::ConfigsInForce;
use super::known::KnownEnvelopes;
use super::level::ChannelLevel;
use super::outage::{Outage, Outages};
use super::recent_updates::{AppliedUpdate, RecentUpdates};
use super::room::AdmissionSwitch;
use super::settings::{ChannelSettings, FileSettings};
use super::traffic::ChannelTraffic;
use crate::limits::SIGNER_BYTES_MAX;
use crate::traces::{self, Tracer};

/// A served channel with its configuration, ledger and state.
pub struct Channel {
    pub(super) id: ChannelId,
    pub(super) config: ArcSwap<ChannelConfig>,
    /// The config sequence in force, for tasks that wait for the next one.
    sequence: watch::Sender<u64>,
    pub(super) ledger: Arc<Ledger>,
    pub(super) state: watch::Sender<ChannelState>,
    outages: Outages,
    pub(super) serving: ServingState,
    signers: ArcSwap<Signers>,
    configs_in_force: ConfigsInForce,
    recent_updates: RecentUpdates,
    level: ChannelLevel,
    settings: ArcSwapOption<ChannelSettings>,
    tentative: TentativeBlocks,
    traffic: ChannelTraffic,
    /// The counter of changes that all channels of the process share. A new configuration raises it.
    revision: watch::Sender<u64>,
    room: AdmissionSwitch,
    known: KnownEnvelopes,
    tracer: Option<Tracer>,
    /// Rate-limits the warnings about config updates.
    pub(crate) update_pace: LogPace,
    /// Rate-limits Deliver's errors about blocks without a configuration.
    pub(crate) no_config_pace: LogPace,
    /// Rate-limits Deliver's errors about certified blocks that the ledger lacks.
    pub(crate) missing_pace: LogPace,
    read_pace: LogPace,
    push_pace: LogPace,
}

/// The verdict on whether this process serves a channel, and facts from which it is computed. Every envelope reads the
/// verdict, so reading it takes no lock.
#[derive(Debug, Default)]
pub(super) struct ServingState {
    /// Whether this process serves the channel, and if not, why. `None` until the first verdict is set.
    pub(super) verdict: ArcSwapOption<Verdict>,
    pub(super) is_reported_open: AtomicBool,
    pub(super) taken_up: AtomicU64,
    pub(super) cut: AtomicU64,
    pub(super) genesis_hash: OnceLock<[u8; 32]>,
    /// The Deliver requests of peers that start at the highest block, keyed by MSP ID and by whether that block was
    /// pruned. So the map has at most two entries for each organisation of the channel.
    pub(super) peer_requests: Mutex<BTreeMap<(String, bool), PeerRequest>>,
}

/// Whether a channel serves blocks and takes envelopes now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChannelState {
    /// Blocks are served; envelopes are not taken yet.
    Opening,
    /// Blocks are served and envelopes are taken.
    Open,
    /// The channel's ordering or storage has failed, so its newest blocks may be missing here. Only readers that ask
    /// for the best effort are served (fabric-channel/CONTRACT.md#deliver).
    Errored,
    /// The channel was removed: every stream ends.
    Closed,
}

impl ChannelState {
    /// True if blocks are served now; `is_strict` says that the reader wants none from a channel in error.
    #[must_use]
    pub const fn is_served(self, is_strict: bool) -> bool {
        match self {
            Self::Opening | Self::Open => true,
            Self::Errored => !is_strict,
            Self::Closed => false,
        }
    }

    /// The state's name in status reports.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Opening => "opening",
            Self::Open => "open",
            Self::Errored => "errored",
            Self::Closed => "closed",
        }
    }
}

impl Channel {
    /// A channel in state [`ChannelState::Opening`]. All channels of a process share the last four arguments.
    pub(super) fn new(
        config: ChannelConfig,
        ledger: Arc<Ledger>,
        revision: watch::Sender<u64>,
        room: AdmissionSwitch,
        known: KnownEnvelopes,
        tracer: Option<Tracer>,
    ) -> Self {
        Self {
            id: config.channel_id().clone(),
            sequence: watch::Sender::new(config.sequence()),
            config: ArcSwap::from_pointee(config),
            ledger,
            state: watch::Sender::new(ChannelState::Opening),
            outages: Outages::default(),
            serving: ServingState::default(),
            signers: ArcSwap::default(),
            configs_in_force: ConfigsInForce::default(),
            recent_updates: RecentUpdates::default(),
            level: ChannelLevel::default(),
            settings: ArcSwapOption::empty(),
            tentative: TentativeBlocks::default(),
            traffic: ChannelTraffic::default(),
            revision,
            room,
            known,
            tracer,
            update_pace: LogPace::default(),
            no_config_pace: LogPace::default(),
            missing_pace: LogPace::default(),
            read_pace: LogPace::default(),
            push_pace: LogPace::default(),
        }
    }

    /// The consensus settings under which the channel is ordered, which all its consenters share. `None` until the
    /// channel belongs to an ordering group.
    #[must_use]
    pub fn settings(&self) -> Option<Arc<ChannelSettings>> {
        self.settings.load_full()
    }

    /// Records the shared settings of the ordering group that the channel has just joined. `named_in` is the number of
    /// the config block that set them, or `None` if they come from the local settings file.
    pub fn note_settings(&self, group: &OrderingGroup, named_in: Option<u64>, file: FileSettings<'_>) {
        let settings = Arc::new(ChannelSettings::new(self.id.to_string(), group, named_in, file));
        let before = self.settings.swap(Some(Arc::clone(&settings)));
        if named_in.is_some() && before.as_ref() != Some(&settings) {
            let advice = settings.advice().map(|advice| format!("; {advice}")).unwrap_or_default();
            info!("channel {}: {settings}{advice}", self.id);
        }
    }

    /// The identities with which the consenters are known to sign blocks.
    #[must_use]
    pub fn signers(&self) -> Arc<Signers> {
        self.signers.load_full()
    }

    /// Records the serialized identity with which a consenter signs its blocks.
    pub fn note_signer(&self, consenter: &Consenter, identity: &Bytes) {
        if self.signers.load().learnt(consenter) == Some(identity) {
            return;
        }
        // Copy the identity, so that it does not keep its message in memory. An identity that is truncated to
        // `SIGNER_BYTES_MAX` is invalid, and so counts for nothing.
        let identity = Bytes::copy_from_slice(&identity[..identity.len().min(SIGNER_BYTES_MAX)]);
        self.change_signers(|signers| signers.learn(consenter, identity.clone()));
    }

    pub(crate) fn change_signers(&self, change: impl Fn(&mut Signers)) {
        self.signers.rcu(|known| {
            let mut next = Signers::clone(known);
            change(&mut next);
            next
        });
    }

    /// The switch that pauses admission in this process while the disk is nearly full.
    #[must_use]
    pub const fn room(&self) -> &AdmissionSwitch {
        &self.room
    }

    /// The level, that is the version of the ordering rules, at which the channel is ordered.
    #[must_use]
    pub const fn level(&self) -> &ChannelLevel {
        &self.level
    }

    #[must_use]
    pub fn id(&self) -> &ChannelId {
        &self.id
    }

    /// The configuration in force.
    #[must_use]
    pub fn config(&self) -> Arc<ChannelConfig> {
        self.config.load_full()
    }

    /// Puts the configuration of a newer config block in force, for every envelope that is validated from now on. A
    /// configuration older than the present one is ignored.
    pub fn install_config(&self, config: impl Into<Arc<ChannelConfig>>) {
        let next = config.into();
        let current = self.config.rcu(|current| {
            let is_news = next.sequence() >= current.sequence();
            if is_news { Arc::clone(&next) } else { Arc::clone(current) }
        });
        if next.sequence() > current.sequence() {
            let changes = difference(current.bundle(), next.bundle());
            info!("channel {}: config sequence {} is in force: {changes}", self.id, next.sequence());
            raise(&self.revision);
        }
        self.sequence.send_if_modified(|sequence| {
            let is_news = next.sequence() > *sequence;
            if is_news {
                *sequence = next.sequence();
            }
            is_news
        });
    }

    /// Subscribes to the config sequence in force.
    #[must_use]
    pub fn watch_sequence(&self) -> watch::Receiver<u64> {
        self.sequence.subscribe()
    }

    /// Blocks that a node of this process has signed ahead of the consensus decision, and that are not decided yet.
    #[must_use]
    pub const fn tentative(&self) -> &TentativeBlocks {
        &self.tentative
    }

    /// Rate-limits Deliver's errors about blocks that cannot be read.
    #[must_use]
    pub const fn read_pace(&self) -> &LogPace {
        &self.read_pace
    }

    /// Rate-limits the errors about blocks that cannot be read for a frontend.
    #[must_use]
    pub const fn push_pace(&self) -> &LogPace {
        &self.push_pace
    }

    /// The cache of validated envelopes, which all channels of the process share.
    #[must_use]
    pub const fn known(&self) -> &KnownEnvelopes {
        &self.known
    }

    /// Which config blocks of the ledger are known to be in force. Deliver sends a block only once its configuration
    /// is.
    pub(crate) const fn configs_in_force(&self) -> &ConfigsInForce {
        &self.configs_in_force
    }

    /// The metrics of the requests of this channel's clients.
    #[must_use]
    pub const fn traffic(&self) -> &ChannelTraffic {
        &self.traffic
    }

    /// Records, in the traces of the envelopes of block `number`, that this process has learnt of the consensus
    /// decision which completes that block.
    pub fn trace_decided(&self, number: u64) {
        self.trace_block(number, traces::Stage::Decided);
    }

    pub(crate) fn trace_delivered(&self, number: u64) {
        self.trace_block(number, traces::Stage::Delivered);
    }

    fn trace_block(&self, number: u64, stage: traces::Stage) {
        if let Some(tracer) = &self.tracer {
            tracer.on_block(&self.id, number, stage);
        }
    }

    #[must_use]
    pub fn ledger(&self) -> &Arc<Ledger> {
        &self.ledger
    }

    /// Whether the channel serves blocks and takes envelopes now.
    #[must_use]
    pub fn state(&self) -> ChannelState {
        *self.state.borrow()
    }

    /// Subscribes to changes of the channel's state, of its outages, and of the verdict on whether this process serves
    /// it.
    #[must_use]
    pub fn watch_state(&self) -> watch::Receiver<ChannelState> {
        self.state.subscribe()
    }

    /// Changes the state. A closed channel stays closed.
    pub fn enter_state(&self, next: ChannelState) {
        self.state.send_if_modified(|state| {
            let is_news = *state != next && *state != ChannelState::Closed;
            if is_news {
                *state = next;
            }
            is_news
        });
    }

    /// Does this outage hold now?
    #[must_use]
    pub fn has_outage(&self, outage: Outage) -> bool {
        self.outages.holds(outage)
    }

    /// Records whether an outage holds, and returns whether that is a change. A change wakes the subscribers of
    /// [`Channel::watch_state`].
    pub fn set_outage(&self, outage: Outage, holds: bool) -> bool {
        let is_change = self.outages.set(outage, holds);
        self.state.send_if_modified(|_| is_change);
        is_change
    }

    /// Records the names of the nodes whose absence causes an outage.
    pub(crate) fn note_absent(&self, outage: Outage, names: String) {
        self.outages.note_absent(outage, names);
    }

    /// The cause of an outage, followed by the names of the missing nodes if they are known.
    pub(crate) fn with_missing_nodes(&self, outage: Outage, cause: &str) -> String {
        self.outages.with_missing_nodes(outage, cause)
    }

    /// The updates of the newest config blocks, newest first. `None` if the ledger does not reach this config sequence
    /// yet, or cannot be read. May read files.
    pub(crate) fn recent_updates(&self, sequence: u64) -> Option<Arc<Vec<AppliedUpdate>>> {
        self.recent_updates.reaching(&self.ledger, sequence)
    }
}

impl fmt::Debug for Channel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Channel").field("id", &self.id).field("state", &self.state()).finish_non_exhaustive()
    }
}

pub(super) fn raise(revision: &watch::Sender<u64>) {
    revision.send_modify(|revision| *revision += 1);
}
