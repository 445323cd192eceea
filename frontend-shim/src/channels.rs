//! The registry of the channels that this process serves.
//!
//! Every envelope and Deliver request looks its channel up by name, so lookups take no lock. One thread syncs all
//! ledgers in turn. A served block is durable at most `LEDGER_SYNC_INTERVAL` later; until then it can be rebuilt from
//! the consensus decisions that the nodes have stored.

mod audit_trail;
mod config_difference;
mod governed;
pub mod known;
mod level;
mod outage;
pub(crate) mod recent_updates;
pub mod room;
mod service;
pub mod settings;
mod trace_trail;
pub mod traffic;
mod trust;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::{fmt, io, thread};

use arc_swap::{ArcSwap, ArcSwapOption};
use block_store::group::OrderingGroup;
use block_store::ledger::{Ledger, LedgerError};
use block_store::limits::LEDGER_SYNC_INTERVAL;
use block_store::tentative_blocks::TentativeBlocks;
use blockcutter::update_rule::Signers;
use bytes::Bytes;
use fabric_channel::{ChannelConfig, Consenter};
use fabric_proto::ChannelId;
use replica_host::log::pace::LogPace;
use replica_host::stages::Stage;
use tokio::sync::watch;
use tracing::{error, info};

use self::audit_trail::AuditTrail;
use self::governed::ConfigsInForce;
use self::known::KnownEnvelopes;
pub use self::level::ChannelLevel;
pub use self::outage::Outage;
use self::outage::Outages;
use self::recent_updates::RecentUpdates;
use self::service::Service;
use self::settings::{ChannelSettings, FileSettings};
use crate::audit::AuditLog;
use crate::channels::config_difference::difference;
use crate::channels::room::AdmissionSwitch;
use crate::channels::traffic::ChannelTraffic;
use crate::limits::{CHANNELS_MAX, SIGNER_BYTES_MAX};
use crate::recorders::Recorders;
use crate::traces::{self, Tracer};

/// All channels of this process. Clones share them.
#[derive(Clone, Debug)]
pub struct Channels {
    registry: Arc<Registry>,
}

#[derive(Debug, Default)]
struct Registry {
    by_id: ArcSwap<BTreeMap<ChannelId, Arc<Channel>>>,
    /// The newest configuration of each channel that this process has joined but does not serve. The TLS clients that
    /// it names are trusted too.
    unserved: Mutex<BTreeMap<ChannelId, Arc<ChannelConfig>>>,
    // Serialises the adding and removing of channels. Lookups never take this lock.
    change: Mutex<()>,
    /// A counter that grows whenever a channel is added, removed or reconfigured.
    revision: watch::Sender<u64>,
    /// The first ledger that could not be made durable.
    unsynced: watch::Sender<Option<UnsyncedLedger>>,
    expected: OnceLock<Expected>,
    /// The audit log and the tracer. Each new channel gets a clone of the tracer.
    recorders: Recorders,
    known: KnownEnvelopes,
    room: AdmissionSwitch,
}

/// A test of whether a channel of this name should be served here, although it is missing from the registry.
struct Expected(Box<dyn Fn(&str) -> bool + Send + Sync>);

impl fmt::Debug for Expected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Expected")
    }
}

/// A ledger that could not be made durable: the content of its disk is unknown.
#[derive(Clone, Debug)]
pub struct UnsyncedLedger {
    pub channel: ChannelId,
    pub error: Arc<LedgerError>,
}

/// A served channel with its configuration, ledger and state.
pub struct Channel {
    id: ChannelId,
    config: ArcSwap<ChannelConfig>,
    /// The config sequence in force, for tasks that wait for the next one.
    sequence: watch::Sender<u64>,
    ledger: Arc<Ledger>,
    state: watch::Sender<ChannelState>,
    outages: Outages,
    service: Service,
    signers: ArcSwap<Signers>,
    governed: ConfigsInForce,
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

/// Why a channel cannot be added.
#[derive(Debug, thiserror::Error)]
pub enum ChannelsError {
    /// A channel of this name exists already.
    #[error("channel {0} exists already")]
    Exists(ChannelId),
    /// The process has [`CHANNELS_MAX`] channels already.
    #[error("there are {CHANNELS_MAX} channels already")]
    TooMany,
}

impl Channels {
    /// A registry without channels, and the thread that syncs their ledgers. The thread ends when the last clone is
    /// dropped.
    ///
    /// # Errors
    /// When the system gives no thread.
    pub fn new() -> io::Result<Self> {
        Self::from_parts(Recorders::default(), AdmissionSwitch::default())
    }

    /// An empty registry whose channels use this audit log and tracer, and this switch that pauses admission when the
    /// disk is nearly full. Add channels inside a tokio runtime, because auditing and tracing start tasks.
    pub fn from_parts(recorders: Recorders, room: AdmissionSwitch) -> io::Result<Self> {
        let registry = Arc::new(Registry { recorders, room, ..Registry::default() });
        let watched = Arc::downgrade(&registry);
        thread::Builder::new()
            .name("ledger-sync".into())
            .spawn(move || {
                while let Some(registry) = watched.upgrade() {
                    Stage::Ledger.within(|| sync_ledgers(&registry));
                    drop(registry);
                    thread::sleep(LEDGER_SYNC_INTERVAL);
                }
            })
            .map_err(|error| {
                io::Error::new(error.kind(), format!("cannot start the thread that syncs ledgers: {error}"))
            })?;
        Ok(Self { registry })
    }

    /// Adds a channel in state [`ChannelState::Opening`]. Its ledger should hold the genesis block.
    pub fn add(&self, config: ChannelConfig, ledger: Arc<Ledger>) -> Result<Arc<Channel>, ChannelsError> {
        let channel = self.unlisted(config, ledger);
        let _change = self.registry.change.lock().unwrap_or_else(PoisonError::into_inner);
        let mut by_id = BTreeMap::clone(&self.registry.by_id.load());
        if by_id.contains_key(&channel.id) {
            return Err(ChannelsError::Exists(channel.id.clone()));
        }
        if by_id.len() >= CHANNELS_MAX {
            return Err(ChannelsError::TooMany);
        }
        by_id.insert(channel.id.clone(), Arc::clone(&channel));
        self.registry.by_id.store(Arc::new(by_id));
        raise(&self.registry.revision);
        if let Some(log) = &self.recorders().audit {
            AuditTrail::start(&channel, log);
        }
        if let Some(tracer) = &self.recorders().tracer {
            trace_trail::start(&channel, tracer);
        }
        Ok(channel)
    }

    /// Creates a channel without registering it, so that no client finds it. The caller must close it.
    #[must_use]
    pub fn unlisted(&self, config: ChannelConfig, ledger: Arc<Ledger>) -> Arc<Channel> {
        Arc::new(Channel {
            id: config.channel_id().clone(),
            sequence: watch::Sender::new(config.sequence()),
            config: ArcSwap::from_pointee(config),
            ledger,
            state: watch::Sender::new(ChannelState::Opening),
            outages: Outages::default(),
            service: Service::default(),
            signers: ArcSwap::default(),
            governed: ConfigsInForce::default(),
            recent_updates: RecentUpdates::default(),
            level: ChannelLevel::default(),
            settings: ArcSwapOption::empty(),
            tentative: TentativeBlocks::default(),
            traffic: ChannelTraffic::default(),
            revision: self.registry.revision.clone(),
            room: self.registry.room.clone(),
            known: self.registry.known.clone(),
            tracer: self.recorders().tracer.clone(),
            update_pace: LogPace::default(),
            no_config_pace: LogPace::default(),
            missing_pace: LogPace::default(),
            read_pace: LogPace::default(),
            push_pace: LogPace::default(),
        })
    }

    /// Removes a channel from the registry and ends its streams. Its ledger stays on the disk.
    pub fn remove(&self, id: &ChannelId) -> Option<Arc<Channel>> {
        let _change = self.registry.change.lock().unwrap_or_else(PoisonError::into_inner);
        let mut by_id = BTreeMap::clone(&self.registry.by_id.load());
        let removed = by_id.remove(id)?;
        self.registry.by_id.store(Arc::new(by_id));
        raise(&self.registry.revision);
        removed.enter_state(ChannelState::Closed);
        Some(removed)
    }

    /// The switch that pauses admission on all channels while the disk is nearly full.
    #[must_use]
    pub fn room(&self) -> &AdmissionSwitch {
        &self.registry.room
    }

    /// The audit log of this process, if it has one.
    #[must_use]
    pub fn audit(&self) -> Option<&AuditLog> {
        self.recorders().audit.as_ref()
    }

    pub(crate) fn known(&self) -> &KnownEnvelopes {
        &self.registry.known
    }

    /// The audit log and the tracer of this process. The gRPC services and the status report take them from here.
    pub(crate) fn recorders(&self) -> &Recorders {
        &self.registry.recorders
    }

    /// A number that grows whenever a channel is added, removed or reconfigured.
    #[must_use]
    pub fn revision(&self) -> u64 {
        *self.registry.revision.borrow()
    }

    /// Subscribes to a number that grows whenever a channel is added, removed or reconfigured. State that is read after
    /// the number stays valid until the number changes.
    #[must_use]
    pub fn watch_revision(&self) -> watch::Receiver<u64> {
        self.registry.revision.subscribe()
    }

    /// Waits until a ledger cannot be made durable, and returns that failure. The ledger's channel is marked as
    /// errored. Never returns otherwise.
    pub async fn unsynced(&self) -> UnsyncedLedger {
        let mut unsynced = self.registry.unsynced.subscribe();
        let found = unsynced.wait_for(Option::is_some).await.ok().and_then(|found| found.clone());
        match found {
            Some(found) => found,
            // The wait for a failed ledger cannot itself fail, because the registry keeps the sender of the watch
            // channel alive.
            None => std::future::pending().await,
        }
    }

    /// Looks a channel up by name. The name need not be valid, so it may come straight from an envelope's header.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<Arc<Channel>> {
        self.registry.by_id.load().get(name).cloned()
    }

    /// Sets a predicate for the names of channels that should be served here, such as one whose ledger could not be
    /// opened. While such a channel is missing, its clients get SERVICE_UNAVAILABLE, because they try no other orderer
    /// after a 4xx. Only the first call counts.
    pub fn set_expected(&self, is_expected: impl Fn(&str) -> bool + Send + Sync + 'static) {
        drop(self.registry.expected.set(Expected(Box::new(is_expected))));
    }

    /// Whether clients have reason to expect a channel of this name here. See [`Channels::set_expected`].
    pub(crate) fn is_expected(&self, name: &str) -> bool {
        self.registry.expected.get().is_some_and(|Expected(is_expected)| is_expected(name))
    }

    /// All channels, in the order of their names.
    #[must_use]
    pub fn list(&self) -> Vec<Arc<Channel>> {
        self.registry.by_id.load().values().cloned().collect()
    }
}

impl Channel {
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
    pub(crate) const fn governed(&self) -> &ConfigsInForce {
        &self.governed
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
}

impl fmt::Debug for Channel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Channel").field("id", &self.id).field("state", &self.state()).finish_non_exhaustive()
    }
}

fn raise(revision: &watch::Sender<u64>) {
    revision.send_modify(|revision| *revision += 1);
}

fn sync_ledgers(registry: &Registry) {
    for channel in registry.by_id.load().values() {
        match channel.ledger.sync() {
            Ok(()) => {}
            // The ledger's failure to sync has been reported already, so do not log it at every interval.
            Err(_) if registry.unsynced.borrow().is_some() && channel.state() == ChannelState::Errored => {}
            Err(error) => {
                error!(channel = %channel.id, %error, "the ledger cannot be made durable");
                channel.enter_state(ChannelState::Errored);
                registry.unsynced.send_if_modified(|unsynced| {
                    let is_first = unsynced.is_none();
                    unsynced.get_or_insert_with(|| UnsyncedLedger { channel: channel.id.clone(), error: error.into() });
                    is_first
                });
            }
        }
    }
}
