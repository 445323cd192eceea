//! The channels of this node: joined, followed, ordered and removed while it runs, as `osnadmin` asks (contract, section 5).
//!
//! ```text
//! join from block 0, consenter -----------------------------> active consenter
//! join from a later block ---> onboarding --- consenter? ---> active consenter
//!                                         \-- otherwise ----> active follower
//! active consenter --- the channel moves to other consenters ---> active consenter of another group, or follower
//! removed: pending -> gone; may be joined again
//! a chain that an orderer of Fabric left here ---> as one that is joined from block 0, at start
//! ```
//! A join block is durable before the join is answered, and a removal before it begins, so a crash at any step goes on
//! where it stopped. One change is made at a time; looking waits for none.

mod belief;
mod destinations;
mod follower;
mod former_groups;
mod hosting;
mod info;
mod join_block;
mod kept_settings;
mod ledgers;
mod lookout;
mod opening;
mod rest;
mod sources;
mod store;
mod succession;
mod takeover;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use anyhow::Context as _;
use block_store::consenter_history::{ConsenterSpan, consenter_spans, span_of};
use block_store::group::OrderingGroup;
use block_store::ledger::Ledger;
use bytes::Bytes;
use fabric_proto::ChannelId;
use frontend_shim::channels::{Channel, Channels};
use frontend_shim::identity::signing::SigningKey;
use mod_smart::GroupId;
use replica_host::tls::identity::TlsIdentity;
use tokio_util::task::AbortOnDropHandle;

use self::follower::{Follower, Outcome};
use self::hosting::{Arrival, Joining};
pub use self::hosting::{HostedGroup, Hosting, HostingSetup};
use self::join_block::{JoinBlock, Membership, OurKeys, group_of};
use self::store::JoinStore;
use crate::channels::participation::{ChannelInfo, ConsensusRelation, JoinError, RemoveError};
use crate::config::GroupLife;
use crate::execution::joined::JoinedChannel;
use crate::fault::is_of_later_release;
use crate::operations::disk_space::is_lack_of_room;

/// What a registrar begins with.
#[derive(Debug)]
pub struct RegistrarSetup {
    /// Where everything of this node lies.
    pub data_dir: PathBuf,
    /// The key of our TLS certificate, if it is of a kind that can pin a consenter.
    pub tls_key: Option<Arc<SigningKey>>,
    /// What we show to orderers that blocks are pulled from; without it they are reached in the clear.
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
    tls: Option<TlsIdentity>,
    channels: Channels,
    hosting: Hosting,
    store: JoinStore,
    entries: Mutex<BTreeMap<ChannelId, Entry>>,
    /// How long it took at this start to copy what an orderer of Fabric left.
    took_over_in: OnceLock<Duration>,
    /// Held by whoever changes what is joined.
    change: tokio::sync::Mutex<()>,
}

/// What a channel is here.
#[derive(Debug)]
enum Entry {
    Consenter {
        group: GroupId,
        channel: Arc<JoinedChannel>,
        /// Wait for the channel to move, and for the group to go on with one that was taken over.
        _tasks: Vec<AbortOnDropHandle<()>>,
    },
    Follower {
        following: Following,
        _task: AbortOnDropHandle<()>,
    },
    /// Its blocks are here, and it is being taken up in another way than before.
    Changing {
        relation: ConsensusRelation,
        height: u64,
    },
    Failed {
        relation: ConsensusRelation,
        height: u64,
        /// For whoever looks after the node.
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
}

impl Registrar {
    /// Takes up what was joined before: every group once, with all channels of it, then the channels that are followed.
    ///
    /// # Errors
    /// The data folder cannot be used. A single channel that cannot be taken up is reported and shown as failed.
    pub async fn start(setup: RegistrarSetup) -> anyhow::Result<Self> {
        Self::start_with(setup, GroupLife::default()).await
    }

    /// The same, with what the operator says about the life of groups.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub async fn start_with(setup: RegistrarSetup, life: GroupLife) -> anyhow::Result<Self> {
        let RegistrarSetup { data_dir, tls_key, tls, channels, hosting } = setup;
        let keys = OurKeys { identity: Arc::clone(&hosting.identity), tls: tls_key };
        let (store, mut kept) = JoinStore::open(&data_dir.join(JOINED))?;
        let registrar = Self(Arc::new(Inner {
            data_dir,
            keys,
            tls,
            channels,
            hosting: Hosting::new(hosting, life.level),
            store,
            entries: Mutex::default(),
            took_over_in: OnceLock::new(),
            change: tokio::sync::Mutex::default(),
        }));
        registrar.0.finish_removals(&kept)?;
        let inner = Arc::clone(&registrar.0);
        let taking_over = tokio::task::spawn_blocking(move || inner.take_over(&mut kept).map(|()| kept));
        let kept = taking_over.await.context("taking over chains")??;
        registrar.0.take_up(kept.joined).await?;
        tokio::spawn(rest::watch(Arc::downgrade(&registrar.0), life.rest_time));
        Ok(registrar)
    }

    /// The groups at work.
    #[must_use]
    pub fn hosting(&self) -> &Hosting {
        &self.0.hosting
    }

    /// The channels that are joined, in the order of their names.
    #[must_use]
    pub fn list(&self) -> Vec<ChannelId> {
        self.0.entries().keys().cloned().collect()
    }

    /// What a channel is here.
    #[must_use]
    pub fn info(&self, id: &ChannelId) -> Option<ChannelInfo> {
        self.0.entries().get(id).map(|entry| entry.info(id, self.0.hosting.collects()))
    }

    /// Why a channel has failed here, if it has.
    #[must_use]
    pub fn failure(&self, id: &ChannelId) -> Option<String> {
        self.0.entries().get(id).and_then(|entry| entry.failure().map(str::to_owned))
    }

    /// Joins the channel of this config block.
    ///
    /// # Errors
    /// [`JoinError`]; nothing has changed then.
    pub async fn join(&self, block: Bytes) -> Result<ChannelInfo, JoinError> {
        let inner = &self.0;
        let join = JoinBlock::decode(block).map_err(JoinError::Refused)?;
        let id = join.config.channel_id().clone();
        let _change = inner.change.lock().await;
        match inner.entries().get(&id) {
            None => {}
            Some(Entry::Removing) => return Err(JoinError::PendingRemoval),
            Some(_) => return Err(JoinError::AlreadyExists),
        }
        inner.join(&id, join).await.map_err(|error| JoinError::Refused(format!("{error:#}")))
    }

    /// Removes a channel and its blocks from this node. What its group orders goes on at the other nodes.
    ///
    /// # Errors
    /// [`RemoveError`]; after one of the disk the removal goes on at the next start.
    pub async fn remove(&self, id: &ChannelId) -> Result<(), RemoveError> {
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

    /// Takes up the channels that were joined before the node started. Recovery of a group needs all of its channels at
    /// once, those that have moved away included. A group that orders none of them any more starts too: there may be something
    /// left over in it, and members who come late.
    async fn take_up(self: &Arc<Self>, joined: Vec<(ChannelId, Bytes)>) -> anyhow::Result<()> {
        let _change = self.change.lock().await;
        let mut groups: BTreeMap<GroupId, Joining> = BTreeMap::new();
        let inner = Arc::clone(self);
        let preparing = tokio::task::spawn_blocking(move || inner.prepare_all(joined));
        for (id, prepared) in preparing.await.context("taking up channels")? {
            let (former, channel) = match prepared {
                Ok(Prepared::Consenter(ready)) => {
                    let former = ready.former.clone();
                    match self.enter_consenter(*ready, Arrival::Here) {
                        Ok((joining, channel)) => {
                            add_to(&mut groups, joining);
                            (former, Some(channel))
                        }
                        Err(error) => {
                            self.leave_out(&id, &error);
                            continue;
                        }
                    }
                }
                Ok(Prepared::Follower(follower, former)) => {
                    self.follow(*follower);
                    (former, None)
                }
                // Shown as failed, it would be removed and joined again.
                Err(error) if is_of_later_release(&error) => return Err(error),
                // There will be, and the node waits for it.
                Err(error) if is_lack_of_room(&error) => return Err(error),
                Err(error) => {
                    self.leave_out(&id, &error);
                    continue;
                }
            };
            for joining in self.rejoin_former(&id, &former, channel.as_deref()) {
                add_to(&mut groups, joining);
            }
        }
        for joining in groups.into_values() {
            self.hosting.attach(joining).await?;
        }
        Ok(())
    }

    async fn join(self: &Arc<Self>, id: &ChannelId, join: JoinBlock) -> anyhow::Result<ChannelInfo> {
        let had_ledger = self.ledger_dir(id).exists();
        self.store.keep(id, &join.encoded).context("cannot keep the join block")?;
        if let Err(error) = self.enter(join, 0).await {
            self.undo_join(id, had_ledger).await?;
            return Err(error);
        }
        let collects = self.hosting.collects();
        self.entries()
            .get(id)
            .map(|entry| entry.info(id, collects))
            .context("the channel was removed while it was joined")
    }

    async fn remove(&self, id: &ChannelId, entry: Option<Entry>) -> anyhow::Result<()> {
        self.spend_mark(id)?;
        self.store.begin_removal(id).context("cannot note the removal")?;
        tracing::info!(channel = %id, "removing the channel");
        self.leave(id, entry).await;
        self.finish_removal(id)?;
        self.entries().remove(id);
        Ok(())
    }

    /// Enters a channel whose join block is kept. At the next attempt to follow it another source comes first.
    async fn enter(self: &Arc<Self>, join: JoinBlock, attempt: usize) -> anyhow::Result<()> {
        let ledger = Arc::new(self.open_ledger(join.config.channel_id())?);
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
                let former = ready.former.clone();
                let (joining, channel) = self.enter_consenter(*ready, arrival)?;
                let id = joining.config.channel_id().clone();
                self.hosting.attach(joining).await?;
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

    /// Decides by what the ledger of a channel holds whether this node orders or follows it.
    fn prepare(&self, join: JoinBlock, attempt: usize, ledger: Arc<Ledger>) -> anyhow::Result<Prepared> {
        let id = join.config.channel_id();
        if join.number == 0 {
            match ledger.read(0)? {
                None => ledger.append(0, join.encoded.clone())?,
                Some(stored) => anyhow::ensure!(
                    stored.encoded() == join.encoded,
                    "the ledger of channel {id} began with another genesis block than the one joined"
                ),
            }
        }
        let mut former = Vec::new();
        // As long as its last block lacks its certificate, the group before has work to do, and whoever follows pulls that block again.
        let next = if self.hosting.collects() { ledger.certified_height() } else { ledger.height() };
        let left = if ledger.height() > join.number {
            let mut all = consenter_spans(&ledger)?;
            let moves = span_of(&all, next.max(1)).map_or(0, |span| span.moves);
            // Where later blocks are here already, the group before has only their certificates to collect.
            let is_newest = all.last().is_some_and(|newest| newest.moves <= moves);
            all.retain(|span| span.moves <= moves);
            let span = all.pop().context("a chain without a configuration")?;
            former = all;
            let group = span.group(self.hosting.settings())?;
            let left = self.former_groups(id, &ledger, &former)?;
            if left.is_closed(&ledger, group.id(), !is_newest)? {
                tracing::warn!(channel = %id, group = %group.id(), height = ledger.height(),
                    "this node has ordered later blocks of the channel with other consenters: they are fetched from those who have them");
            } else if let Some(membership) = self.keys.membership(&group) {
                return Ok(Prepared::Consenter(Box::new(Ready {
                    span,
                    group,
                    membership,
                    ledger,
                    former,
                    served: None,
                })));
            } else {
                self.hosting.set_elsewhere(id);
            }
            former.push(span);
            left
        } else {
            self.former_groups(id, &ledger, &[])?
        };
        let (keys, tls) = (self.keys.clone(), self.tls.clone());
        Ok(Prepared::Follower(Box::new(Follower { join, ledger, next, left, keys, tls, attempt }), former))
    }

    /// Follows a channel from now on. When the configuration names this node, it is ordered here.
    fn follow(self: &Arc<Self>, follower: Follower) {
        let id = follower.join.config.channel_id().clone();
        // Once the join block is here it is what came after it that counts, and made this node a follower.
        let is_onboarding = follower.ledger.height() <= follower.join.number;
        let is_member =
            is_onboarding && group_of(&follower.join.config).is_ok_and(|group| self.keys.membership(&group).is_some());
        let following = Following {
            relation: if is_member { ConsensusRelation::Consenter } else { ConsensusRelation::Follower },
            join_number: follower.join.number,
            ledger: Arc::clone(&follower.ledger),
        };
        tracing::info!(channel = %id, relation = ?following.relation, join_block = following.join_number,
            height = following.ledger.height(), "following the channel");
        let (inner, join) = (Arc::downgrade(self), follower.join.clone());
        let task = tokio::spawn(follow_to_the_end(inner, join, follower));
        let task = AbortOnDropHandle::new(task);
        self.entries().insert(id, Entry::Follower { following, _task: task });
    }

    /// The others go on without a channel; what it lacks then is fetched when it can be taken up again.
    fn leave_out(&self, id: &ChannelId, error: &anyhow::Error) {
        tracing::error!(channel = %id, error = format!("{error:#}"), "the channel cannot be taken up");
        self.fail(id, ConsensusRelation::Other, format!("it cannot be taken up: {error:#}"));
    }

    /// It stays at the height it has.
    fn fail(&self, id: &ChannelId, relation: ConsensusRelation, why: String) {
        let mut entries = self.entries();
        let height = entries.get(id).map_or(0, |entry| entry.info(id, self.hosting.collects()).height);
        entries.insert(id.clone(), Entry::Failed { relation, height, why });
    }

    /// Lets everything go that works on a channel.
    async fn leave(&self, id: &ChannelId, entry: Option<Entry>) {
        drop(entry);
        // Ends streams, and with them whoever pushes or reads.
        self.channels.remove(id);
        self.hosting.detach(id).await;
    }

    /// Leaves nothing of a join that failed; blocks that were here before it are not its own.
    async fn undo_join(&self, id: &ChannelId, had_ledger: bool) -> anyhow::Result<()> {
        let entry = self.entries().remove(id);
        self.leave(id, entry).await;
        if had_ledger {
            return Ok(self.store.forget(id)?);
        }
        self.store.begin_removal(id)?;
        self.finish_removal(id)
    }

    /// Goes on after a channel was followed into this ledger.
    async fn after_following(
        self: &Arc<Self>,
        join: JoinBlock,
        (ledger, attempt): (Arc<Ledger>, usize),
        outcome: anyhow::Result<Outcome>,
    ) {
        let id = join.config.channel_id().clone();
        let _change = self.change.lock().await;
        // Its administrator may have removed it meanwhile, and joined it again.
        let is_same = matches!(self.entries().get(&id),
            Some(Entry::Follower { following, .. }) if Arc::ptr_eq(&following.ledger, &ledger));
        if !is_same {
            return;
        }
        let done = match outcome {
            Ok(Outcome::IsConsenter) => self.promote(&id, join, ledger).await,
            Ok(Outcome::OtherChain { .. }) => self.begin_again(&id, join, attempt + 1).await,
            Err(error) => Err(error),
        };
        if let Err(error) = done {
            tracing::error!(channel = %id, error = format!("{error:#}"), "the channel cannot be followed");
            self.fail(&id, ConsensusRelation::Follower, format!("it cannot be followed: {error:#}"));
        }
    }

    /// What was pulled is another chain than the join block's: begins again with an empty ledger.
    async fn begin_again(self: &Arc<Self>, id: &ChannelId, join: JoinBlock, attempt: usize) -> anyhow::Result<()> {
        self.throw_away_ledger(id)?;
        self.enter(join, attempt).await
    }

    /// A channel that was followed is ordered from now on.
    async fn promote(self: &Arc<Self>, id: &ChannelId, join: JoinBlock, ledger: Arc<Ledger>) -> anyhow::Result<()> {
        tracing::info!(channel = %id, "this node is a consenter of the channel and has its blocks: it takes part");
        let changing = Entry::Changing { relation: ConsensusRelation::Consenter, height: ledger.height() };
        self.entries().insert(id.clone(), changing);
        let prepared = self.prepare(join, 0, ledger)?;
        self.go_on(prepared, Arrival::Here, None).await
    }
}

/// A channel that this node orders.
struct Ready {
    /// The stretch of its chain that is being ordered.
    span: ConsenterSpan,
    group: OrderingGroup,
    membership: Membership,
    ledger: Arc<Ledger>,
    /// The stretches before it.
    former: Vec<ConsenterSpan>,
    /// How clients have seen it so far.
    served: Option<Arc<Channel>>,
}

enum Prepared {
    Consenter(Box<Ready>),
    /// With the stretches of its chain that this node may have ordered.
    Follower(Box<Follower>, Vec<ConsenterSpan>),
}

/// Channels of one group come to it together.
fn add_to(groups: &mut BTreeMap<GroupId, Joining>, joining: Joining) {
    match groups.entry(joining.group.id()) {
        std::collections::btree_map::Entry::Occupied(mut known) => known.get_mut().add(joining),
        std::collections::btree_map::Entry::Vacant(place) => drop(place.insert(joining)),
    }
}

async fn follow_to_the_end(registrar: Weak<Inner>, join: JoinBlock, follower: Follower) {
    let (ledger, attempt) = (Arc::clone(&follower.ledger), follower.attempt);
    let outcome = follower.run().await;
    let Some(inner) = registrar.upgrade() else { return };
    // Beside this task, which ends when its entry is replaced.
    tokio::spawn(async move {
        if let Ok(Outcome::OtherChain { source }) = &outcome {
            tracing::error!(channel = %join.config.channel_id(), source, attempt, "the chain pulled here is not that of the join block; begins again");
            tokio::time::sleep(pause_before(attempt)).await;
        }
        inner.after_following(join, (ledger, attempt), outcome).await;
    });
}

/// Somebody lies, or the administrator joined with a block of another chain: neither ends by hurrying.
fn pause_before(attempt: usize) -> Duration {
    Duration::from_secs(1 << attempt.min(6))
}

/// The folder of join blocks.
const JOINED: &str = "joined";
