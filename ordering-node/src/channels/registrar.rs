//! The registry of this node's channels, which `osnadmin` changes at run time
//! (docs/fabric-contract.md#joining-a-channel).
//!
//! ```text
//! join from block 0, consenter -----------------------------> active consenter
//! join from a later block ---> onboarding --- consenter? ---> active consenter
//!                                         \-- otherwise ----> active follower
//! active consenter --- the channel moves to other consenters ---> active consenter of another group, or follower
//! removed: pending -> gone; may be joined again
//! a chain that an orderer of Fabric left here ---> as one that is joined from block 0, at start
//! ```
//! A join block is durable before the join is answered, and a removal is noted before it begins, so both resume after a
//! crash at any step. Changes are serialised; reads do not wait for them.

mod destinations;
mod fitness;
mod follower;
mod follower_task;
mod former_groups;
mod guarding;
mod hosting;
mod idle_groups;
mod join_block;
mod ledgers;
mod move_detection;
mod opening;
pub(crate) mod recovery;
mod role;
mod serving;
mod sources;
mod startup;
mod store;
pub(crate) mod stored_settings;
mod succession;
mod takeover;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use arc_swap::ArcSwapOption;
use block_store::consenter_history::ConsenterSpan;
use block_store::group::OrderingGroup;
use block_store::ledger::Ledger;
use bytes::Bytes;
use channel_life::serving::Verdict;
use fabric_proto::ChannelId;
use frontend_shim::channels::{Channel, Channels};
use frontend_shim::identity::signing::SigningKey;
use mod_smart::GroupId;
use replica_host::tls::identity::TlsIdentity;
use tokio_util::task::AbortOnDropHandle;

use self::fitness::{Seat, TlsKeys};
use self::follower::{Follower, Progress};
use self::hosting::Arrival;
pub use self::hosting::{HostedGroup, Hosting, HostingSetup};
use self::join_block::{JoinBlock, Membership, OurKeys};
use self::ledgers::{FolderLocks, OpenLedgers};
use self::serving::Judges;
pub(crate) use self::serving::Service;
use self::sources::Puller;
use self::store::JoinStore;
use crate::channels::participation::{ChannelInfo, ConsensusRelation, JoinError, RemoveError};
use crate::config::GroupLife;
use crate::execution::joined::JoinedChannel;

/// What a registrar begins with.
#[derive(Debug)]
pub struct RegistrarSetup {
    /// The node's data folder.
    pub data_dir: PathBuf,
    /// The key of our TLS certificate, if it is of a kind that can pin a consenter.
    pub tls_key: Option<Arc<SigningKey>>,
    /// What the listener for clients shows; none if it has no TLS.
    pub tls: Option<TlsIdentity>,
    /// The channels that clients see.
    pub channels: Channels,
    /// What groups are hosted with.
    pub hosting: HostingSetup,
}

/// The channels of this node. Clones share them.
#[derive(Clone, Debug)]
pub struct Registrar(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    data_dir: PathBuf,
    keys: OurKeys,
    tls_keys: TlsKeys,
    puller: Puller,
    channels: Channels,
    hosting: Hosting,
    store: JoinStore,
    entries: Mutex<BTreeMap<ChannelId, Entry>>,
    /// How long it took at this start to copy what an orderer of Fabric left.
    took_over_in: OnceLock<Duration>,
    /// Serialises changes of what is joined.
    change: tokio::sync::Mutex<()>,
    folders: FolderLocks,
    open_ledgers: OpenLedgers,
    judges: Judges,
}

/// What a channel is here.
#[derive(Debug)]
enum Entry {
    Consenter {
        group: GroupId,
        channel: Arc<JoinedChannel>,
        /// Did it enter with a chain of Fabric's orderers that the group had still to take up?
        awaits_takeover: bool,
        /// Wait for the channel to move, and for the group to go on with one that was taken over.
        _tasks: Vec<AbortOnDropHandle<()>>,
    },
    Follower {
        following: Following,
        _tasks: [AbortOnDropHandle<()>; 3],
    },
    /// Its blocks are here, and it is changing its role or its group.
    Changing {
        relation: ConsensusRelation,
        height: u64,
    },
    Failed {
        relation: ConsensusRelation,
        height: u64,
        /// The reason, for the operator.
        why: String,
    },
    Removing,
}

/// How far a channel that is followed has come.
#[derive(Clone, Debug)]
struct Following {
    relation: ConsensusRelation,
    /// The number of the join block: onboarding ends with it.
    join_number: u64,
    ledger: Arc<Ledger>,
    progress: Arc<Progress>,
    /// The consenter that this node is meant to be, if there is one.
    seat: Arc<ArcSwapOption<Seat>>,
    /// Does the newest configuration known name our key? Then this node follows only to catch up.
    is_member: Arc<AtomicBool>,
}

impl Registrar {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `NodeBuilder::start`")]
    pub async fn start(setup: RegistrarSetup) -> anyhow::Result<Self> {
        Self::resume(setup, GroupLife::default()).await
    }

    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `NodeBuilder::start`")]
    pub async fn start_with(setup: RegistrarSetup, life: GroupLife) -> anyhow::Result<Self> {
        Self::resume(setup, life).await
    }

    /// Resumes what was joined before: each group once, with all its channels, then the followed channels.
    ///
    /// # Errors
    /// The data folder cannot be used. A single channel that cannot be taken up is reported and shown as failed.
    pub(crate) async fn resume(setup: RegistrarSetup, life: GroupLife) -> anyhow::Result<Self> {
        let RegistrarSetup { data_dir, tls_key, tls, channels, hosting } = setup;
        let listener = tls.as_ref().and_then(|tls| tls.spki().ok()).map(|key| key.der().clone());
        let cluster = tls_key.as_ref().map(|key| key.spki_der().to_vec().into());
        let tls_keys = TlsKeys::new(hosting.mesh_identity.clone(), cluster.or(listener));
        let keys = OurKeys { identity: Arc::clone(&hosting.identity), tls: tls_key };
        let puller = Puller::new(Arc::clone(&hosting.identity), &hosting.mesh_identity, tls.as_ref());
        let (store, mut joins) = JoinStore::open(&data_dir.join(JOINED))?;
        let registrar = Self(Arc::new(Inner {
            data_dir,
            keys,
            tls_keys,
            puller,
            channels,
            hosting: Hosting::new(hosting, life.level),
            store,
            entries: Mutex::default(),
            took_over_in: OnceLock::new(),
            change: tokio::sync::Mutex::default(),
            folders: FolderLocks::default(),
            open_ledgers: OpenLedgers::default(),
            judges: Judges::new(),
        }));
        let inner = Arc::downgrade(&registrar.0);
        registrar.0.channels.set_expected(move |name| {
            inner.upgrade().is_some_and(|inner| inner.entries().get(name).is_some_and(Entry::is_expected))
        });
        registrar.0.finish_removals(&joins)?;
        let inner = Arc::clone(&registrar.0);
        let taking_over = tokio::task::spawn_blocking(move || inner.take_over(&mut joins).map(|()| joins));
        let joins = taking_over.await.context("taking over chains")??;
        registrar.0.take_up(joins.joined).await?;
        registrar.0.judges.resume(registrar.list());
        tokio::spawn(serving::watch(Arc::downgrade(&registrar.0)));
        tokio::spawn(idle_groups::watch(Arc::downgrade(&registrar.0), life.rest_time));
        tokio::spawn(ledgers::watch(Arc::downgrade(&registrar.0), life));
        Ok(registrar)
    }

    /// The running groups.
    #[must_use]
    pub fn hosting(&self) -> &Hosting {
        &self.0.hosting
    }

    /// The channels that are joined, in the order of their names.
    #[must_use]
    pub fn list(&self) -> Vec<ChannelId> {
        self.0.entries().keys().cloned().collect()
    }

    /// The state of a channel at this node.
    #[must_use]
    pub fn info(&self, id: &ChannelId) -> Option<ChannelInfo> {
        self.0.service(id).map(|service| service.info)
    }

    /// Why this node cannot do its work for a channel, and what to do about it.
    #[must_use]
    pub fn failure(&self, id: &ChannelId) -> Option<String> {
        let verdict = self.0.service(id)?.verdict;
        matches!(verdict, Verdict::Waiting(_) | Verdict::Stuck(_)).then(|| verdict.to_string())
    }

    /// What is wrong with this node on its channels, although it does its work. May read files.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let of_channel = |id: ChannelId| {
            let warnings = self.0.warnings(&id).into_iter().chain(self.0.guard_warnings(&id));
            warnings.map(move |warning| format!("channel {id}: {warning}"))
        };
        self.list().into_iter().flat_map(of_channel).collect()
    }

    /// Joins the channel of this config block.
    ///
    /// # Errors
    /// [`JoinError`]; nothing has changed then.
    pub async fn join(&self, block: Bytes) -> Result<ChannelInfo, JoinError> {
        // In a task, so that a caller that goes away leaves nothing half done.
        let registrar = self.clone();
        let joining = tokio::spawn(async move { registrar.join_in_turn(block).await });
        joining.await.unwrap_or_else(|error| Err(JoinError::Refused(error.to_string())))
    }

    async fn join_in_turn(&self, block: Bytes) -> Result<ChannelInfo, JoinError> {
        let inner = &self.0;
        let join = JoinBlock::decode(block).map_err(JoinError::Refused)?;
        let id = join.config.channel_id().clone();
        let _change = inner.change.lock().await;
        match inner.entries().get(&id) {
            None => {}
            // A join may cure a takeover that has failed.
            Some(Entry::Failed { .. }) if inner.store.has(&id).is_ok_and(|has| !has) => {}
            Some(Entry::Removing) => return Err(JoinError::PendingRemoval),
            Some(_) => return Err(JoinError::AlreadyExists),
        }
        inner.check_join(&join).map_err(JoinError::Refused)?;
        inner.check_genesis(&join).map_err(JoinError::Refused)?;
        inner.check_not_fenced(&join).map_err(|error| JoinError::Refused(format!("{error:#}")))?;
        inner.join(&id, join).await.map_err(|error| JoinError::Refused(format!("{error:#}")))
    }

    /// Removes a channel and its blocks from this node. What its group orders goes on at the other nodes.
    ///
    /// # Errors
    /// [`RemoveError`]. After a disk error the removal resumes at the next start.
    pub async fn remove(&self, id: &ChannelId) -> Result<(), RemoveError> {
        let (registrar, id) = (self.clone(), id.clone());
        let removing = tokio::spawn(async move { registrar.remove_in_turn(&id).await });
        removing.await.unwrap_or_else(|error| Err(RemoveError::Failed(error.to_string())))
    }

    async fn remove_in_turn(&self, id: &ChannelId) -> Result<(), RemoveError> {
        let inner = &self.0;
        let _change = inner.change.lock().await;
        let entry = {
            let mut entries = inner.entries();
            match entries.get(id) {
                None => return Err(RemoveError::NotFound),
                Some(Entry::Removing) => return Err(RemoveError::PendingRemoval),
                Some(_) => entries.insert(id.clone(), Entry::Removing),
            }
        };
        inner.remove(id, entry).await.map_err(|error| RemoveError::Failed(format!("{error:#}")))
    }
}

impl Inner {
    fn entries(&self) -> MutexGuard<'_, BTreeMap<ChannelId, Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn join(self: &Arc<Self>, id: &ChannelId, join: JoinBlock) -> anyhow::Result<ChannelInfo> {
        let had_ledger = self.ledger_dir(id).exists();
        self.store.keep(id, &join.encoded).context("cannot keep the join block")?;
        let failed_takeover = self.entries().remove(id);
        self.judges.forget(id);
        if let Err(error) = self.enter(join, 0).await {
            self.undo_join(id, had_ledger).await?;
            self.entries().extend(failed_takeover.map(|entry| (id.clone(), entry)));
            return Err(error);
        }
        self.service(id).map(|service| service.info).context("the channel was removed while it was joined")
    }

    async fn remove(&self, id: &ChannelId, entry: Option<Entry>) -> anyhow::Result<()> {
        self.spend_mark(id)?;
        let has_join_block = self.store.has(id)?;
        if has_join_block {
            self.store.begin_removal(id).context("cannot note the removal")?;
        }
        tracing::info!(channel = %id, "removing the channel");
        self.leave(id, entry).await;
        let _folder = self.folders.of(id).write_owned().await;
        if has_join_block { self.finish_removal(id) } else { self.throw_away_ledger(id) }?;
        self.entries().remove(id);
        self.judges.forget(id);
        Ok(())
    }

    /// Enters a channel whose join block is stored. Each `attempt` to follow it begins with another source.
    async fn enter(self: &Arc<Self>, join: JoinBlock, attempt: usize) -> anyhow::Result<()> {
        let ledger = self.open_ledger(join.config.channel_id())?;
        let prepared = self.prepare(join, attempt, ledger)?;
        self.go_on(prepared, Arrival::Here, None).await
    }

    /// Orders or follows a channel from now on. `served` is how clients have seen it so far.
    async fn go_on(
        self: &Arc<Self>,
        prepared: Prepared,
        arrival: Arrival,
        served: Option<Arc<Channel>>,
    ) -> anyhow::Result<()> {
        match prepared {
            Prepared::Consenter(mut ready) => {
                ready.served = served;
                let is_join = !self.entries().contains_key(ready.span.config.channel_id());
                let former = ready.former.clone();
                let (joining, channel) = self.enter_consenter(*ready, arrival)?;
                let id = joining.config.channel_id().clone();
                match self.hosting.attach(joining).await {
                    Err(error) if !is_join && succession::is_transient(&error) => {
                        tracing::warn!(channel = %id, error = format!("{error:#}"),
                            "the channel's ordering group starts when the token signs again");
                        self.go_on_later(id, channel, arrival);
                        return Ok(());
                    }
                    attached => attached?,
                }
                if arrival == Arrival::Here {
                    self.rejoin_all_former(&id, &former, &channel).await;
                }
                Ok(())
            }
            Prepared::Follower(follower, _) => {
                self.follow(*follower);
                Ok(())
            }
        }
    }

    /// It stays at the height it has. Its clients are sent to other nodes.
    fn fail(&self, id: &ChannelId, relation: ConsensusRelation, why: String) {
        let mut entries = self.entries();
        let height = entries.get(id).map_or(0, |entry| entry.info(id, self.hosting.collects()).height);
        entries.insert(id.clone(), Entry::Failed { relation, height, why });
        drop(entries);
        self.channels.remove(id);
    }

    /// Stops everything that works on a channel.
    async fn leave(&self, id: &ChannelId, entry: Option<Entry>) {
        drop(entry);
        // Ends its streams, and with them all pushers and readers.
        self.channels.remove(id);
        self.hosting.detach(id).await;
    }

    /// Undoes a failed join. A ledger that existed before the join stays.
    async fn undo_join(&self, id: &ChannelId, had_ledger: bool) -> anyhow::Result<()> {
        let entry = self.entries().remove(id);
        self.judges.forget(id);
        self.leave(id, entry).await;
        if had_ledger {
            self.close_ledger(id);
            return Ok(self.store.forget(id)?);
        }
        self.store.begin_removal(id)?;
        self.finish_removal(id)
    }
}

/// A channel that this node orders.
struct Ready {
    /// The span of its chain that is being ordered.
    span: ConsenterSpan,
    group: OrderingGroup,
    membership: Membership,
    ledger: Arc<Ledger>,
    /// The spans before it.
    former: Vec<ConsenterSpan>,
    /// How clients have seen it so far.
    served: Option<Arc<Channel>>,
}

enum Prepared {
    Consenter(Box<Ready>),
    /// With the spans of its chain that this node may have ordered.
    Follower(Box<Follower>, Vec<ConsenterSpan>),
}

/// The folder of join blocks.
const JOINED: &str = "joined";
