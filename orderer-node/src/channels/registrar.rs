//! The registry of this node's channels, which `osnadmin` changes at run time
//! (fabric-channel/CONTRACT.md#joining-a-channel).
//!
//! Its [`Life`](channel_life::life::Life) decides what becomes of each channel, and the module `performer` does it.
//! Changes are serialised; reads do not wait for them.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use arc_swap::{ArcSwap, ArcSwapOption};
use block_store::group::{OrderingGroup, ordering_group_after};
use block_store::ledger::Ledger;
use blockcutter::Level;
use bytes::Bytes;
use channel_life::life::{Input, Refusal, Scope};
use channel_life::serving::Verdict;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use frontend_shim::channels::Channels;
use frontend_shim::identity::signing::SigningKey;
use frontend_shim::identity::token::TokenKey;
use frontend_shim::links::frontend::FrontendHandle;
use mod_smart::GroupId;
use replica_host::tls::identity::TlsIdentity;
use tokio_util::task::AbortOnDropHandle;

use crate::channel_table::info::{ChannelInfo, ConsensusRelation};
use crate::channel_table::intended_consenter::{Seat, TlsKeys};
use crate::channels::follower::Progress;
use crate::channels::participation::{JOIN_LATER, JoinError, RemoveError};
use crate::channels::performer::{Performer, Remembered};
pub(crate) use crate::channels::start::FrontendSetup;
use crate::data_folder::join_block::{JoinBlock, OurKeys, check_type};
use crate::data_folder::store::JoinStore;
use crate::error_text::describe;
use crate::execution::joined::JoinedChannel;
use crate::groups::hosting::{Hosting, HostingSetup};
use crate::groups::relays::Relayed;
use crate::health::guarding;
use crate::health::renewal::Renewals;
use crate::health::serving::Judges;
use crate::ledgers::sources::Puller;
use crate::ledgers::{ChannelLocks, OpenLedgers};
use crate::life_lock::{LifeLock, Patience, Work};
use crate::tasks::{aside, spawn};
use crate::warning::Warning;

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
pub struct Registrar(pub(crate) Arc<Inner>);

#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) scope: Scope,
    pub(crate) data_dir: PathBuf,
    pub(crate) ledgers_dir: PathBuf,
    /// The write-ahead logs of Fabric's orderer that were there at the start.
    pub(crate) fabrics_logs: BTreeMap<ChannelId, PathBuf>,
    pub(crate) keys: OurKeys,
    pub(crate) tls_keys: ArcSwap<TlsKeys>,
    pub(crate) renewals: Renewals,
    pub(crate) puller: Puller,
    pub(crate) channels: Channels,
    pub(crate) hosting: Hosting,
    pub(crate) store: Arc<JoinStore>,
    pub(crate) remembered: Remembered,
    pub(crate) lanes: trial::Lanes,
    pub(crate) entries: Mutex<BTreeMap<ChannelId, Entry>>,
    /// The addresses of the consenters that no takeover waits for.
    pub(crate) take_over_without: Vec<String>,
    /// Its lock serialises all changes of channels and groups.
    pub(crate) life: Arc<LifeLock>,
    /// Keep the folder of a ledger in place. Pruning and long readings hold one shared, and whatever deletes the folder
    /// holds it exclusively. All take it under the lock of `life`, so only a deletion ever waits.
    pub(crate) folders: ChannelLocks,
    /// A pruning holds one exclusively, or another could drop the blocks that it has still to archive.
    pub(crate) prunings: ChannelLocks,
    pub(crate) open_ledgers: OpenLedgers,
    /// The heights that ledgers had before a frontend's configuration named a block beyond them.
    pub(crate) own_heights: Mutex<BTreeMap<ChannelId, u64>>,
    pub(crate) judges: Judges,
}

/// What works on a channel here, and what its administrator sees.
#[derive(Debug)]
pub(crate) enum Entry {
    Consenter {
        group: GroupId,
        channel: Arc<JoinedChannel>,
        /// Set if it entered with a chain of Fabric's orderers that the group had still to take up.
        takeover: Option<takeover::Awaited>,
        /// Has a search for a move found that the other members have another chain, and does that still stand?
        is_contradicted: Arc<AtomicBool>,
        guarded: Arc<guarding::Guarded>,
        /// Wait for the channel to move, and for the group to go on with one that was taken over.
        _tasks: Vec<AbortOnDropHandle<()>>,
    },
    Follower {
        following: Following,
        _tasks: Vec<AbortOnDropHandle<()>>,
    },
    /// Its group has, or may have, another chain of this name.
    HeldBack {
        group: GroupId,
        height: u64,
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
pub(crate) struct Following {
    pub(crate) relation: ConsensusRelation,
    /// The number of the join block: onboarding ends with it.
    pub(crate) join_number: u64,
    pub(crate) ledger: Arc<Ledger>,
    pub(crate) progress: Arc<Progress>,
    /// The consenter that this node is meant to be, if there is one.
    pub(crate) seat: Arc<ArcSwapOption<Seat>>,
    /// The ledger's last group, if the data folder is that of a member and this node's keys are none's.
    pub(crate) deserted: Option<Arc<OrderingGroup>>,
    /// Does the newest configuration known name our key? Then this node follows only to catch up.
    pub(crate) is_member: Arc<AtomicBool>,
    /// Set if its clients are served here.
    pub(crate) relayed: Option<Relayed>,
}

impl Registrar {
    /// The frontends towards the groups in which this process has no vote.
    pub(crate) fn relays(&self) -> Vec<FrontendHandle> {
        self.0.hosting.relays.list()
    }

    /// Is this a standalone frontend?
    pub(crate) fn is_frontend(&self) -> bool {
        self.0.scope == Scope::Frontend
    }

    /// The token that holds the signing key.
    pub(crate) fn token(&self) -> Option<&TokenKey> {
        self.0.keys.token()
    }

    /// The running groups.
    #[must_use]
    pub fn hosting(&self) -> &Hosting {
        &self.0.hosting
    }

    /// The channels that are joined, in the order of their names.
    #[must_use]
    pub fn list(&self) -> Vec<ChannelId> {
        self.0.joined()
    }

    /// Does [`Self::list`] have the channel of this config block, or do the warnings say that its chain is missing?
    pub(crate) fn reports_channel_of(&self, block: Bytes) -> bool {
        let Ok(join) = JoinBlock::decode(block) else { return false };
        let id = join.config.channel_id();
        self.0.lone_logs().contains_key(id) || self.0.entries().contains_key(id)
    }

    /// Could a join with this configured block give up the chain of a channel that was removed here?
    pub(crate) fn would_begin_again(&self, block: Bytes) -> bool {
        let (Self(inner), Ok(join)) = (self, JoinBlock::decode(block)) else { return false };
        let may_close = ordering_group_after(&join.config, 0, inner.hosting.settings())
            .is_ok_and(|group| inner.hosting.highest_level(group.id()) >= Level::GUARDED);
        let id = join.config.channel_id();
        !inner.store.notes().may_join_unasked(id, join.number, may_close) && !inner.entries().contains_key(id)
    }

    /// The state of a channel at this node.
    #[must_use]
    pub fn info(&self, id: &ChannelId) -> Option<ChannelInfo> {
        self.0.service(id).map(|service| service.info)
    }

    /// The newest configuration of a channel that is ordered or followed here, and its ledger.
    pub(crate) fn held(&self, id: &ChannelId) -> Option<(Arc<ChannelConfig>, Arc<Ledger>)> {
        self.0.held(id)
    }

    /// Why this node cannot do its work for a channel, and what to do about it.
    #[must_use]
    pub fn failure(&self, id: &ChannelId) -> Option<String> {
        let verdict = self.0.service(id)?.verdict;
        matches!(verdict, Verdict::Waiting(_) | Verdict::Stuck(_)).then(|| verdict.to_string())
    }

    /// What is wrong with this node on its channels, although it does its work. May read files.
    pub(crate) fn warnings(&self) -> Vec<Warning> {
        let mut warnings: Vec<_> = self.0.held_back().into_iter().map(Warning::of_node).collect();
        for id in self.list() {
            warnings.extend(self.0.warnings(&id).into_iter().map(|text| Warning::of_channel(&id, text)));
            warnings.extend(self.0.findings(&id).iter().flat_map(|found| found.warnings.iter().cloned()));
        }
        warnings.extend(self.0.idle_consenters());
        warnings.extend(self.0.unserved_endpoints());
        warnings.extend(self.0.lone_logs().into_iter().map(|(id, text)| Warning::of_channel(&id, text)));
        warnings
    }

    /// The work for which all joins, removals and moves have had to wait too long.
    pub(crate) fn hold_up(&self) -> Option<String> {
        self.0.life.hold_up()
    }

    /// Joins the channel of this config block.
    ///
    /// # Errors
    /// [`JoinError`]; nothing has changed then.
    pub async fn join(&self, block: Bytes) -> Result<ChannelInfo, JoinError> {
        self.join_within(block, Patience::Unlimited).await
    }

    /// The same for a caller that may give up. The error then says whether the join goes on.
    pub(crate) async fn join_within(&self, block: Bytes, patience: Patience) -> Result<ChannelInfo, JoinError> {
        // In a task, so that a caller that goes away leaves nothing half done.
        let registrar = self.clone();
        let joining = spawn(aside(async move { registrar.join_in_turn(block, patience).await }));
        patience.outcome(&self.0.life, joining, LIST_CHANNEL).await.map_err(JoinError::Unavailable)?
    }

    async fn join_in_turn(&self, block: Bytes, patience: Patience) -> Result<ChannelInfo, JoinError> {
        let inner = &self.0;
        let join = JoinBlock::decode(block).map_err(JoinError::Refused)?;
        check_type(&join.config, JOIN_LATER).map_err(JoinError::Refused)?;
        let id = join.config.channel_id().clone();
        let refused = |refusal| match refusal {
            Refusal::Removing => JoinError::PendingRemoval,
            Refusal::Failed(why) => JoinError::Refused(why),
            Refusal::Exists | Refusal::NotFound => JoinError::AlreadyExists,
        };
        let work = || Work::Channel(id.clone(), "checking its join");
        patience.lock(&inner.life, work()).await.map_err(JoinError::Unavailable)?.may_join(&id).map_err(refused)?;
        // A member that does not answer must not hold up the other channels' moves.
        let first_group = inner.check_first_group(&join).await;
        let mut life = patience.lock(&inner.life, work()).await.map_err(JoinError::Unavailable)?;
        life.may_join(&id).map_err(refused)?;
        if join.number == 0 {
            life.may_join_at_genesis(&id, inner.lone_logs().get(&id).map(String::as_str)).map_err(refused)?;
        }
        inner.check_join(&join).map_err(JoinError::Refused)?;
        inner.check_genesis(&join).map_err(JoinError::Refused)?;
        first_group.map_err(|error| match error.downcast_ref() {
            Some(channel_life::guard::Refusal::Undecided(why)) => JoinError::Unavailable(why.clone()),
            _ => JoinError::Refused(describe(&error)),
        })?;
        Performer::new(inner, &mut life).join(join).await.map_err(refused)?;
        self.info(&id).ok_or(JoinError::PendingRemoval)
    }

    /// Removes a channel from this node, and sets its blocks aside. What its group orders goes on at the other nodes.
    ///
    /// # Errors
    /// [`RemoveError`], also while a group that the channel has left needs this node. It can be called again.
    pub async fn remove(&self, id: &ChannelId) -> Result<(), RemoveError> {
        self.remove_within(id, Patience::Unlimited).await
    }

    /// The same for a caller that may give up. The error then says whether the removal goes on.
    pub(crate) async fn remove_within(&self, id: &ChannelId, patience: Patience) -> Result<(), RemoveError> {
        if let Some(need) = self.0.wait_until_released(id).await {
            return Err(RemoveError::Unavailable(format!(
                "{need}. If those nodes are lost for good, run `orderer force-remove --channel {id}` here"
            )));
        }
        self.force_removal(id, patience).await
    }

    /// Removes a channel even if a group that it has left needs this node.
    pub(crate) async fn force_removal(&self, id: &ChannelId, patience: Patience) -> Result<(), RemoveError> {
        let (registrar, id) = (self.clone(), id.clone());
        let removing = spawn(async move { registrar.remove_in_turn(&id, patience).await });
        patience.outcome(&self.0.life, removing, LIST_CHANNEL).await.map_err(RemoveError::Unavailable)?
    }

    async fn remove_in_turn(&self, id: &ChannelId, patience: Patience) -> Result<(), RemoveError> {
        let work = Work::Channel(id.clone(), "beginning its removal");
        let mut life = patience.lock(&self.0.life, work).await.map_err(RemoveError::Unavailable)?;
        let input = Input::Remove(id.clone());
        Performer::new(&self.0, &mut life).answer(input).await.map_err(|refusal| match refusal {
            Refusal::Removing => RemoveError::PendingRemoval,
            Refusal::Failed(why) => RemoveError::Failed(why),
            Refusal::Exists | Refusal::NotFound => RemoveError::NotFound,
        })
    }
}

impl Inner {
    pub(crate) fn entries(&self) -> MutexGuard<'_, BTreeMap<ChannelId, Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn joined(&self) -> Vec<ChannelId> {
        self.entries().keys().cloned().collect()
    }
}

const LIST_CHANNEL: &str = "List the channel";

/// The folder of join blocks.
pub(crate) const JOINED: &str = "joined";
