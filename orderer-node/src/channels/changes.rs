//! The changes that an administrator asks for: joining a channel, removing one, and consenting to a level.

use std::sync::Arc;

use block_store::group::ordering_group_after;
use blockcutter::Level;
use blockcutter::update_rule::Signers;
use bytes::Bytes;
use channel_life::guard;
use channel_life::guard::Known;
use channel_life::life::{Input, Refusal};
use fabric_channel::{RaftMetadataError, check_raft_metadata};
use fabric_proto::ChannelId;
use replica_host::disk::presence;
use tokio::time::Instant;

use super::participation::{JOIN_LATER, JoinError, RemoveError};
use super::performer::Performer;
use super::registrar::Registrar;
use crate::channel_table::info::ChannelInfo;
use crate::data_folder::join_block::{JoinBlock, check_type, group_of};
use crate::error_text::describe;
use crate::life_lock::Work;
use crate::life_lock::deadline::Deadline;
use crate::tasks::{aside, spawn};

impl Registrar {
    /// Joins the channel of this config block.
    ///
    /// # Errors
    /// [`JoinError`]; nothing has changed then.
    pub async fn join(self: &Arc<Self>, block: Bytes) -> Result<ChannelInfo, JoinError> {
        self.join_within(block, Deadline::Never).await
    }

    /// Joins a channel for a caller with a deadline. After the deadline, the error says whether the join goes on.
    pub(crate) async fn join_within(
        self: &Arc<Self>,
        block: Bytes,
        deadline: Deadline,
    ) -> Result<ChannelInfo, JoinError> {
        // Run in a task, so that a caller that goes away leaves nothing half done.
        let registrar = Arc::clone(self);
        let joining = spawn(aside(async move { registrar.join_in_turn(block, deadline).await }));
        deadline.outcome(&self.life, joining, LIST_CHANNEL).await.map_err(JoinError::Unavailable)?
    }

    async fn join_in_turn(self: &Arc<Self>, block: Bytes, deadline: Deadline) -> Result<ChannelInfo, JoinError> {
        let join = JoinBlock::decode(block).map_err(JoinError::Refused)?;
        check_type(&join.config, JOIN_LATER).map_err(JoinError::Refused)?;
        let id = join.config.channel_id().clone();
        let refused = |refusal| match refusal {
            Refusal::Removing => JoinError::PendingRemoval,
            Refusal::Failed(why) => JoinError::Refused(why),
            Refusal::Exists | Refusal::NotFound => JoinError::AlreadyExists,
        };
        let work = || Work::Channel(id.clone(), "checking its join");
        deadline.lock(&self.life, work()).await.map_err(JoinError::Unavailable)?.may_join(&id).map_err(refused)?;
        // Ask the group's members without holding the lock on changes, so that a silent member does not hold up the
        // moves of other channels.
        let first_group = self.check_first_group(&join).await;
        let mut life = deadline.lock(&self.life, work()).await.map_err(JoinError::Unavailable)?;
        life.may_join(&id).map_err(refused)?;
        if join.number == 0 {
            life.may_join_at_genesis(&id, self.health.fabric_logs.without_chain().get(&id).map(String::as_str))
                .map_err(refused)?;
        }
        self.health.fitness.check_join(&join).map_err(JoinError::Refused)?;
        self.check_genesis(&join).map_err(JoinError::Refused)?;
        first_group.map_err(|error| match error.downcast_ref() {
            Some(channel_life::guard::Refusal::Undecided(why)) => JoinError::Unavailable(why.clone()),
            _ => JoinError::Refused(describe(&error)),
        })?;
        Performer::new(self, &mut life).join(join).await.map_err(refused)?;
        self.info(&id).ok_or(JoinError::PendingRemoval)
    }

    /// Removes a channel from this node, and sets its blocks aside. What its group orders goes on at the other nodes.
    ///
    /// # Errors
    /// [`RemoveError`], also while a group that the channel has left needs this node. It can be called again.
    pub async fn remove(self: &Arc<Self>, id: &ChannelId) -> Result<(), RemoveError> {
        self.remove_within(id, Deadline::Never).await
    }

    /// Removes a channel for a caller with a deadline. After the deadline, the error says whether the removal goes on.
    pub(crate) async fn remove_within(self: &Arc<Self>, id: &ChannelId, deadline: Deadline) -> Result<(), RemoveError> {
        if let Some(need) = self.health.backlogs.wait_until_released(id).await {
            return Err(RemoveError::Unavailable(format!(
                "{need}. If those nodes are lost for good, run `orderer force-remove --channel {id}` here"
            )));
        }
        self.force_removal(id, deadline).await
    }

    /// Removes a channel even if a group that it has left needs this node.
    pub(crate) async fn force_removal(self: &Arc<Self>, id: &ChannelId, deadline: Deadline) -> Result<(), RemoveError> {
        let (registrar, id) = (Arc::clone(self), id.clone());
        let removing = spawn(async move { registrar.remove_in_turn(&id, deadline).await });
        deadline.outcome(&self.life, removing, LIST_CHANNEL).await.map_err(RemoveError::Unavailable)?
    }

    async fn remove_in_turn(self: &Arc<Self>, id: &ChannelId, deadline: Deadline) -> Result<(), RemoveError> {
        let work = Work::Channel(id.clone(), "beginning its removal");
        let mut life = deadline.lock(&self.life, work).await.map_err(RemoveError::Unavailable)?;
        let input = Input::Remove(id.clone());
        Performer::new(self, &mut life).answer(input).await.map_err(|refusal| match refusal {
            Refusal::Removing => RemoveError::PendingRemoval,
            Refusal::Failed(why) => RemoveError::Failed(why),
            Refusal::Exists | Refusal::NotFound => RemoveError::NotFound,
        })
    }

    /// Is the channel of this config block either in [`Self::list`], or reported as one whose write-ahead log from
    /// Fabric's orderer is here without its blocks?
    pub(crate) fn reports_channel_of(&self, block: Bytes) -> bool {
        let Ok(join) = JoinBlock::decode(block) else { return false };
        let id = join.config.channel_id();
        self.health.fabric_logs.without_chain().contains_key(id) || self.table.entries().contains_key(id)
    }

    /// Would joining this block, which the settings name, restart a channel that was removed here? That could make the
    /// group give up the channel's earlier chain.
    pub(crate) fn would_begin_again(&self, block: Bytes) -> bool {
        let Ok(join) = JoinBlock::decode(block) else { return false };
        let may_close = ordering_group_after(&join.config, 0, self.hosting.settings())
            .is_ok_and(|group| self.hosting.highest_level(group.id()) >= Level::GUARDED);
        let id = join.config.channel_id();
        !self.store.notes().may_join_unasked(id, join.number, may_close) && !self.table.entries().contains_key(id)
    }

    /// Refuses to begin a channel that could not work, while its name is still free. A chain that exists is never
    /// refused for a flaw, whether it is taken over, restored or joined with a later block: it may work, and its blocks
    /// must stay readable.
    fn check_genesis(&self, join: &JoinBlock) -> Result<(), String> {
        if join.number > 0
            || !self.keys.may_vote
            || presence::exists(&self.ledgers.ledger_dir(join.config.channel_id())).unwrap_or(false)
        {
            return Ok(());
        }
        // Keep this error text as it is: Fabric's tests compare all of it.
        if let Err(RaftMetadataError::ElectionTick { election, heartbeat }) = check_raft_metadata(&join.config) {
            return Err(format!(
                "failed to determine cluster membership from join-block: failed to validate config metadata of ordering \
                 config: ElectionTick ({election}) must be greater than HeartbeatTick ({heartbeat})"
            ));
        }
        let (group, mut signers) = (group_of(&join.config)?, Signers::default());
        if let Some(us) = self.keys.membership(&group).and_then(|membership| group.consenter(membership.me)) {
            signers.learn(us, self.keys.serialised());
        }
        let known = Known { signers: &signers, settings: self.hosting.settings() };
        guard::check_genesis(&join.config, known).map_err(|flaw| {
            format!("{flaw}. Make a new genesis block; if the channel exists, join with its newest config block")
        })
    }

    /// Irrevocably consents to a level (a version of the rules) in all groups. Returns the highest level to which the
    /// operator has consented.
    pub(crate) async fn consent_to(&self, level: Level) -> anyhow::Result<Level> {
        anyhow::ensure!(
            level > Level::FIRST,
            "every group has level 1: to hold a new one there, set BFT.Ordering.Level"
        );
        let (deadline, hosting) = (Deadline::AfterRequestAt(Instant::now()), Arc::clone(&self.hosting));
        let change =
            deadline.lock(&self.life, Work::Node("consenting to a level")).await.map_err(anyhow::Error::msg)?;
        // Run in a task, so that a consent on the disk is in force even if the operator hangs up.
        let consenting = spawn(async move {
            let _change = change;
            hosting.consent_to(level).await
        });
        deadline.outcome(&self.life, consenting, "Run the command `level`").await.map_err(anyhow::Error::msg)?
    }
}

const LIST_CHANNEL: &str = "List the channel";
