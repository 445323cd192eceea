//! The registry of the channels that this process serves.
//!
//! Every envelope and Deliver request looks its channel up by name, so lookups take no lock. One thread syncs all
//! ledgers in turn. A served block is durable at most `LEDGER_SYNC_INTERVAL` later; until then it can be rebuilt from
//! the consensus decisions that the nodes have stored.

mod audit_trail;
mod channel;
mod config_difference;
mod configs_in_force;
pub mod known;
mod level;
mod outage;
pub(crate) mod recent_updates;
pub mod room;
mod service;
pub mod settings;
mod trace_trail;
pub mod traffic;
mod traffic_report;
mod trust;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::{fmt, io, thread};

use arc_swap::ArcSwap;
use block_store::ledger::{Ledger, LedgerError};
use block_store::limits::LEDGER_SYNC_INTERVAL;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use replica_host::stages::Stage;
use tokio::sync::watch;
use tracing::error;

use self::audit_trail::AuditTrail;
use self::channel::raise;
pub use self::channel::{Channel, ChannelState};
use self::known::KnownEnvelopes;
pub use self::level::ChannelLevel;
pub use self::outage::Outage;
use self::room::AdmissionSwitch;
use crate::audit::AuditLog;
use crate::limits::CHANNELS_MAX;
use crate::recorders::Recorders;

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
        let Registry { revision, room, known, recorders, .. } = &*self.registry;
        Arc::new(Channel::new(config, ledger, revision.clone(), room.clone(), known.clone(), recorders.tracer.clone()))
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
