//! Takes over the chains that a Fabric orderer left below `FileLedger.Location`.
//!
//! ```text
//! at start, resumed after a crash:
//!   block files -> every block verified -> our ledger -> mark "asking" -> join block
//! then:
//!   the other members are asked for later blocks -> mark -> vote to continue after the newest -> mark "open"
//! ```
//! The old files are never written to: without a block ordered here, the old orderer can be started again. A channel
//! whose configuration does not name this node is followed.

use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use block_store::consenter_history::config_of;
use block_store::ledger::Tip;
use bytes::Bytes;
use channel_life::notes::Mark;
use channel_life::serving::{Obstacle, Verdict};
use channel_life::takeover;
use channel_life::takeover::Wait;
use fabric_channel::join_block::JoinBlockError;
use fabric_channel::{Consenter, consenter_set};
use fabric_proto::ChannelId;
use mod_smart::{GroupId, Voters};
use tokio::time::{sleep, timeout};

use crate::channel_table::entry::Awaited;
use crate::channels::registrar::Registrar;
use crate::data_folder::stock::Found;
use crate::data_folder::store::StoredJoins;
use crate::data_folder::{export_mark, overtaken, stock};
use crate::error_text::describe;
use crate::execution::catch_up::tip_sync::TipAnswers;
use crate::execution::joined::JoinedChannel;
use crate::groups::consenter_name::ConsenterName;
use crate::groups::opening::take_up_at;
use crate::life_lock::Work;
use crate::tasks::{aside, spawn_blocking};

impl Registrar {
    /// Joins the channels whose chains a Fabric orderer left here. Returns those that fail, with the causes. Blocks the
    /// thread.
    pub(crate) fn take_over(&self, joins: &mut StoredJoins) -> anyhow::Result<Vec<(ChannelId, String)>> {
        let mut failed = Vec::new();
        export_mark::check_not_exported(&self.data_dir)?;
        overtaken::check_for_start(&self.data_dir, &self.store)?;
        if let Err(error) = export_mark::forget_passed(&self.data_dir) {
            tracing::warn!(error = describe(&error), "after a rollback, this node would start without a new rehearsal");
        }
        for (id, found) in stock::channels(&self.data_dir)? {
            let (is_joined, mark) = (joins.joined.iter().any(|(joined, _)| *joined == id), self.store.marked(&id)?);
            if !takeover::imports(mark, is_joined) || joins.removing.contains(&id) {
                continue;
            }
            let (dir, taken) = match &found {
                Found::Chain(dir) => (dir, self.import(&id, dir)),
                Found::Join(_) if is_joined => continue,
                Found::Join(file) => (file, self.finish_join(&id, file)),
            };
            match taken {
                Ok(_) if is_joined => {}
                Ok(join) => joins.joined.push((id, join)),
                Err(error) => {
                    let why = stock::obstacle(&error);
                    tracing::error!(channel = %id, from = %dir.display(), error = why,
                        "the channel of the orderer that was here before cannot be taken over");
                    // Do not report a system channel as failed: no client would miss it.
                    if !is_joined && !matches!(error.downcast_ref(), Some(JoinBlockError::Consortiums)) {
                        let why = format!(
                            "it cannot be taken over from the orderer that was here before: {why}. Correct that and \
                             restart, or see docs/migrate-from-fabric.md#if-a-chain-cannot-be-taken-over"
                        );
                        failed.push((id, why));
                    }
                }
            }
        }
        Ok(failed)
    }

    /// Completes a join that Fabric's orderer had begun. Returns the join block.
    fn finish_join(&self, id: &ChannelId, file: &Path) -> anyhow::Result<Bytes> {
        let join = stock::read_join(id, file)?;
        // Mark the channel as being taken over, because the other consenters may need this node's vote to continue
        // after their newest block.
        self.store.mark(id, Mark::Asking(join.number))?;
        self.store.keep(id, &join.encoded)?;
        tracing::info!(channel = %id, block = join.number, "going on with a join that the orderer here before had begun");
        Ok(join.encoded)
    }

    /// Verifies the chain of Fabric's orderer in `dir` and copies it into our ledger. Returns the block that serves as
    /// join block.
    fn import(&self, id: &ChannelId, dir: &Path) -> anyhow::Result<Bytes> {
        let (began, genesis) = (Instant::now(), stock::genesis(dir)?);
        if let Err(error) = stock::adopt_copy(&stock::copy_dir(&self.data_dir, id), dir, &self.ledgers.ledger_dir(id)) {
            tracing::warn!(channel = %id, error = describe(&error), "the copy of the rehearsal is not used");
        }
        let ledger = self.ledgers.open_ledger(id)?;
        self.ledgers.close_ledger(id);
        tracing::info!(channel = %id, from = %dir.display(), height = ledger.certified_height(),
            "taking over the chain of the orderer that was here before: its blocks are verified and copied");
        let chain =
            stock::copy(id, dir, &ledger, |height| tracing::info!(channel = %id, height, "taking over the chain"))?;
        // A genesis block of type solo or kafka names no consenters, which a node needs when it is restored from its
        // join block alone. The newest config block is used then.
        let join = match config_of(&ledger, 0)?.legacy_type() {
            Some(_) => ledger.read(chain.config_block())?.context("the ledger lacks its config block")?.encoded(),
            None => genesis,
        };
        self.store.mark(id, Mark::Asking(chain.next() - 1))?;
        self.store.keep(id, &join)?;
        tracing::info!(channel = %id, height = chain.next(), seconds = began.elapsed().as_secs(),
            "took over the chain; the files that it came from are left as they are");
        Ok(join)
    }

    /// Notes on the disk that the group has continued the chain that was taken over from Fabric's orderers.
    pub(crate) fn note_takeover_done(&self, id: &ChannelId) -> anyhow::Result<()> {
        if let Some(Mark::Asking(tip)) = self.store.marked(id)? {
            self.store.mark(id, Mark::Open(tip))?;
        }
        Ok(())
    }

    /// Notes that the Fabric orderer's files of this channel must not be used again.
    pub(crate) fn note_takeover_spent(&self, id: &ChannelId) -> anyhow::Result<()> {
        if self.store.marked(id)?.is_some() || stock::channels(&self.data_dir)?.contains_key(id) {
            self.store.mark(id, Mark::Spent)?;
        }
        Ok(())
    }
}

/// During a takeover, votes for the group to continue the chain after the newest block that any member has. Ends when
/// the channel is open.
pub(crate) async fn vote_to_continue(
    registrar: Weak<Registrar>,
    id: ChannelId,
    group: GroupId,
    channel: Arc<JoinedChannel>,
    awaited: Awaited,
) {
    let mut vote =
        TakeoverVote { id, group, channel, wait: Wait::default(), awaited, voted_tip: None, logged_at: None };
    let mut open = vote.channel.open.subscribe();
    loop {
        if let Some(registrar) = registrar.upgrade().filter(|_| !*open.borrow())
            && let Err(error) = vote.turn(&registrar).await
        {
            tracing::error!(channel = %vote.id, error = describe(&error), "cannot ask the group to go on with the channel");
        }
        if let Ok(is_open) = timeout(TURN_INTERVAL, open.wait_for(|open| *open)).await.map(|open| open.is_ok()) {
            let Some(registrar) = registrar.upgrade().filter(|_| is_open) else { return };
            let Err(error) = vote.note_open(&registrar).await else { return };
            tracing::error!(channel = %vote.id, error = describe(&error), "cannot note that the channel goes on");
            drop(registrar);
            sleep(PROGRESS_INTERVAL).await;
        }
    }
}

/// The state of a takeover while this node asks the other members for their tips.
struct TakeoverVote {
    id: ChannelId,
    group: GroupId,
    channel: Arc<JoinedChannel>,
    wait: Wait,
    awaited: Awaited,
    /// The block after which this node has voted to continue the chain.
    voted_tip: Option<Tip>,
    /// When this node last logged that the takeover waits for other members.
    logged_at: Option<Instant>,
}

impl TakeoverVote {
    async fn turn(&mut self, registrar: &Arc<Registrar>) -> anyhow::Result<()> {
        let Some(hosted) = registrar.hosting.find(self.group) else { return Ok(()) };
        let ledger = Arc::clone(&self.channel.ledger);
        let open = self.channel.open.subscribe();
        let Some(answers) = hosted.group.catch_up.sync_tips_until_open(&self.id, &ledger, open).await else {
            return Ok(());
        };
        if *self.channel.open.borrow() {
            return Ok(());
        }
        let Some(tip) = ledger.tip() else { return Ok(()) };
        for config in &answers.configs {
            let before = self.channel.served.config();
            self.channel.on_config(config.clone());
            if !consenter_set::is_same(&before, config) {
                // The fetched blocks change the consenters, so the takeover passes to the new group. That move aborts
                // this task.
                self.mark(registrar, tip).await?;
                self.channel.moved.send_replace(Some(tip));
                return Ok(());
            }
        }
        let host = &hosted.group.sessions;
        let is_named = |consenter: &Consenter| {
            registrar
                .take_over_without
                .iter()
                .any(|name| name.parse().is_ok_and(|it: ConsenterName| it.means(consenter)))
        };
        let absent: Voters =
            host.view.replicas().filter(|it| host.group.consenter(*it).is_some_and(is_named)).collect();
        let awaited = self.wait.awaited(&host.view, answers.members.iter().chain([hosted.me]).collect(), absent);
        let addresses =
            awaited.iter().filter_map(|member| host.group.consenter(member)).map(Consenter::address).collect();
        self.awaited.store(Arc::new(addresses));
        if !awaited.is_empty() {
            self.log_wait(&answers);
            return Ok(());
        }
        if self.voted_tip != Some(tip) {
            self.mark(registrar, tip).await?;
            let (id, rehearsed) = (self.id.clone(), stock::digests_file(&registrar.data_dir, &self.id));
            let command = spawn_blocking(move || take_up_at(&id, &ledger, tip, &rehearsed)).await??;
            self.channel.opening.store(Some(Arc::new(command)));
            self.voted_tip = Some(tip);
            tracing::info!(channel = %self.id, after = tip.number, silent = answers.silent.join("; "),
                "asking the group to go on with the channel after its newest block");
        }
        Ok(())
    }

    fn log_wait(&mut self, answers: &TipAnswers) {
        if self.logged_at.is_none_or(|logged_at| logged_at.elapsed() > PROGRESS_INTERVAL) && !answers.silent.is_empty()
        {
            self.logged_at = Some(Instant::now());
            tracing::info!(channel = %self.id, height = self.channel.ledger.height(), silent = answers.silent.join("; "),
                "the channel does not go on: {}", Verdict::Waiting(Obstacle::awaiting(&self.awaited.load())));
        }
    }

    async fn mark(&self, registrar: &Registrar, tip: Tip) -> anyhow::Result<()> {
        let _change = registrar.life.hold(Work::Channel(self.id.clone(), "noting its takeover")).await;
        Ok(aside(async { registrar.store.mark(&self.id, Mark::Asking(tip.number)) }).await?)
    }

    async fn note_open(&self, registrar: &Registrar) -> anyhow::Result<()> {
        let _change = registrar.life.hold(Work::Channel(self.id.clone(), "noting its takeover")).await;
        aside(async { registrar.note_takeover_done(&self.id) }).await
    }
}

/// How often a takeover asks the other members for their newest block.
const TURN_INTERVAL: Duration = Duration::from_secs(1);

/// The least time between log lines about progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
