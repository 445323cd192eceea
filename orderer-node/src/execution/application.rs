//! The replicated application: it feeds decisions through the block cutter to the signers.

use std::sync::Arc;
use std::time::Duration;

use block_store::ledger::Tip;
use blockcutter::closing::Closings;
use blockcutter::command::CommandError;
use blockcutter::{Ahead, Command, CutBlock, CutTimers, Level, OrderedRange, Ordering, Output, SkipReason};
use bytes::Bytes;
use channel_life::takeover;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use frontend_client::finality::Finality;
use mod_smart::checkpoint::Snapshot;
use mod_smart::{Decision, Epoch, Event, Regency, ReplicaId, Tentative};
use replica_host::replica::clock::Clock;
use replica_host::stages::Stage;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::execution::catch_up::BlockCatchUp;
use crate::execution::cut_times::CutTimes;
use crate::execution::joined::{JoinedChannel, JoinedChannels};
use crate::execution::observer::{self, Observer};
use crate::execution::resubmission::{Resubmissions, merge_left_overs};
use crate::execution::signer::SigningJob;
use crate::execution::tentative::TentativePermissions;
use crate::execution::validator::InForce;
use crate::fault::Fault;

/// The replicated state machine of one group, connected to this node's ledgers, signer and timers.
#[derive(Debug)]
pub struct Application {
    ordering: Ordering,
    /// The state of the votes to close chains, as last reported to the embedded frontend. Closing a chain frees its
    /// channel name for reuse. This copy is kept to detect changes.
    closings: Closings,
    ahead: Ahead,
    permissions: TentativePermissions,
    channels: JoinedChannels,
    signing: mpsc::Sender<SigningJob>,
    cut_times: CutTimes,
    /// Whether the group has only just ordered the batch being executed. Only then does the local clock show when its
    /// blocks were ordered, and may be put into their signatures.
    is_timely: bool,
    /// Fetches blocks that the ledgers lack.
    catch_up: BlockCatchUp,
    timers: CutTimers,
    clock: Clock,
    in_force: InForce,
    resubmissions: Resubmissions,
    observer: Observer,
    counts: ApplicationCounts,
    outputs: Vec<Output>,
    /// An operator's request for a leader change that has been ordered, but not yet passed to the replica: the regency
    /// to end, and the next leader.
    hand_over: Option<(Regency, ReplicaId)>,
}

/// What the application has done since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct ApplicationCounts {
    /// Decisions executed.
    pub decisions: u64,
    /// Requests in the executed decisions.
    pub requests: u64,
    /// Requests that were not executed, because they had been ordered before or their frontend's session had ended.
    pub requests_skipped: u64,
    /// Blocks cut, over all channels.
    pub blocks: u64,
    /// Envelopes in the blocks that were cut.
    pub envelopes: u64,
    /// Envelopes that were left out of every block because they had been ordered before.
    pub duplicates: u64,
    /// Commands and envelopes that were left out of every block for a reason other than duplication.
    pub skipped: u64,
    /// Blocks that were signed tentatively, one round before their decision.
    pub tentative: u64,
    /// Times that tentative execution was rolled back.
    pub retractions: u64,
}

impl Application {
    /// Creates the application from the replicated state `ordering`.
    ///
    /// # Errors
    /// A ledger holds a different block than the state records.
    pub fn new(
        ordering: Ordering,
        channels: JoinedChannels,
        signing: mpsc::Sender<SigningJob>,
        catch_up: BlockCatchUp,
        clock: Clock,
        in_force: InForce,
        resubmissions: Resubmissions,
    ) -> Result<Self, Fault> {
        let (timers, counts, outputs) = (CutTimers::default(), ApplicationCounts::default(), Vec::new());
        let mut application = Self {
            ordering,
            closings: Closings::default(),
            ahead: Ahead::default(),
            permissions: TentativePermissions::default(),
            channels,
            signing,
            cut_times: CutTimes::default(),
            is_timely: false,
            catch_up,
            timers,
            clock,
            in_force,
            resubmissions,
            observer: Observer::default(),
            counts,
            outputs,
            hand_over: None,
        };
        application.take_up()?;
        Ok(application)
    }

    /// Makes the application report its decisions to the embedded frontend, through `observer`.
    pub(crate) fn with_observer(self, observer: Observer) -> Self {
        observer.on_closings(&self.closings);
        Self { observer, ..self }
    }

    /// Makes the application record in `cut_times` when each block was cut.
    pub(crate) fn with_cut_times(self, cut_times: CutTimes) -> Self {
        Self { cut_times, ..self }
    }

    /// See [`replica_host::Application::set_timely`].
    pub(crate) const fn set_timely(&mut self, is_timely: bool) {
        self.is_timely = is_timely;
    }

    /// Replaces the state by a snapshot from a state transfer. The snapshot may name blocks that the ledgers lack.
    /// These are fetched in the background, and later blocks wait in the ledgers for them. A block that is still being
    /// signed does no harm: it is either among the missing ones, or follows what is stored.
    ///
    /// # Errors
    /// The snapshot does not decode, or a ledger holds a different block than the snapshot records.
    pub fn restore(&mut self, snapshot: Bytes) -> Result<(), Fault> {
        self.ordering = self.ordering.successor(snapshot)?;
        self.ahead.on_restored();
        self.take_up()?;
        if let Some(dispatch) = self.observer.active() {
            dispatch.on_restored(&self.ordering);
        }
        Ok(())
    }

    fn take_up(&mut self) -> Result<(), Fault> {
        self.closings = self.ordering.closings().clone();
        self.observer.on_closings(&self.closings);
        for (id, channel) in &*self.channels.list() {
            let taken_up = self.check_opening(id, channel).and_then(|()| self.take_up_one(id, channel));
            match taken_up {
                Ok(()) => {}
                Err(fault) => self.leave_other_chain(id, channel, fault)?,
            }
        }
        self.note_checkpoint();
        self.timers = CutTimers::of(&self.ordering, self.clock.now());
        self.in_force.set(self.ordering.rules());
        Ok(())
    }

    /// Whether the replicated state means by `id` the chain that this node has joined. A channel name can be used again
    /// after its chain was closed, so a replay may first pass through earlier chains of that name.
    fn has_reached(&self, id: &ChannelId) -> bool {
        self.ordering.closings().base(id) >= self.channels.base(id)
    }

    /// The joined channel `id`, unless the replicated state is still at an earlier, closed chain of the same name.
    fn joined(&self, id: &ChannelId) -> Option<Arc<JoinedChannel>> {
        self.channels.get(id).filter(|_| self.has_reached(id))
    }

    /// The range of a channel's blocks that this group has ordered. `None` if the group has not opened the chain that
    /// this node has joined under that name.
    fn ordered_range(&self, id: &ChannelId) -> Option<OrderedRange> {
        self.ordering.ordered_range(id).filter(|_| self.has_reached(id))
    }

    /// Brings one channel's ledger, configuration, and its `open` and `moved` flags up to date with the replicated
    /// state.
    fn take_up_one(&self, id: &ChannelId, channel: &Arc<JoinedChannel>) -> Result<(), Fault> {
        let Some(range) = self.ordered_range(id) else { return Ok(()) };
        let tip = range.tip;
        let (channels, joined, name) = (self.channels.clone(), Arc::clone(channel), id.clone());
        let refuse = move |fault| {
            refuse_other_chain(&name, &joined, fault)?;
            channels.remove(&name);
            Ok(())
        };
        self.catch_up.start_or_refuse(id, &channel.ledger, channel.style, range.opened_at.number, tip, refuse)?;
        channel.served.note_taken_up(tip.number + 1);
        if let Some(chain) = self.ordering.chain(id) {
            channel.on_config(Arc::clone(chain.config()));
        }
        if !range.is_moved {
            channel.on_level(self.ordering.level());
        }
        channel.open.send_replace(true);
        if range.is_moved {
            channel.moved.send_replace(Some(tip));
        }
        Ok(())
    }

    /// Adds a joined channel between two decisions. Blocks that were cut earlier are fetched, and later ones are stored
    /// as they are cut.
    ///
    /// # Errors
    /// The group has opened the channel with another genesis block, or the ledger holds another history. Nothing
    /// changes then.
    pub fn join(&self, id: &ChannelId, channel: &Arc<JoinedChannel>) -> Result<(), Fault> {
        self.check_opening(id, channel)?;
        self.take_up_one(id, channel)?;
        self.channels.insert(id.clone(), Arc::clone(channel));
        Ok(())
    }

    /// Checks that the block after which the group began to order the channel belongs to this node's chain.
    fn check_opening(&self, id: &ChannelId, channel: &JoinedChannel) -> Result<(), Fault> {
        let Some(opened) = self.ordered_range(id).map(|it| it.opened_at) else { return Ok(()) };
        if opened == channel.opened_at
            || takeover::continues(channel.opened_at, opened, channel.ledger.header_hash(opened.number)?)
        {
            return Ok(());
        }
        Err(Fault::OtherGenesis { channel: id.to_string() })
    }

    /// Stops taking part in a channel for which the group orders a different chain than this node stores. Possible
    /// causes: an administrator joined a wrong genesis block, this node took over blocks from Fabric's orderer that no
    /// quorum knew, or the disk's content comes from elsewhere. The group's other channels are not affected.
    fn leave_other_chain(&self, id: &ChannelId, channel: &JoinedChannel, fault: Fault) -> Result<(), Fault> {
        refuse_other_chain(id, channel, fault)?;
        self.leave(id);
        Ok(())
    }

    /// Drops a channel that this node's administrator removed. The group keeps ordering the channel for the other
    /// members.
    pub fn leave(&self, id: &ChannelId) {
        self.channels.remove(id);
        self.catch_up.forget(id);
    }

    /// Executes a decision. When this returns, the blocks that it completes are queued for signing.
    ///
    /// # Errors
    /// A block contradicts one that this node has stored, or the decision needs a level or holds a command that this
    /// release does not know.
    pub async fn deliver(&mut self, decision: Decision) -> Result<(), Fault> {
        // Discard a requested leader change that is still pending. It was replayed from the journal, and the replica
        // never collects those.
        self.hand_over = None;
        self.counts.decisions += 1;
        self.counts.requests += decision.requests.len() as u64;
        self.counts.requests_skipped += decision.skipped as u64;
        Stage::Cut.follow(observer::execute(&mut self.ordering, &decision, &mut self.outputs, &self.observer)).await;
        self.ahead.on_delivered(decision.instance);
        if !self.ordering.closings().is_same(&self.closings) {
            self.on_closings()?;
        }
        for output in merge_left_overs(std::mem::take(&mut self.outputs)) {
            match output {
                Output::Opened { channel, .. } => self.on_opened(&channel)?,
                Output::TakenUp { channel, config, .. } => {
                    self.on_opened(&channel)?;
                    self.on_configured(&channel, config);
                }
                Output::Moved { channel, tip } => self.on_moved(&channel, tip),
                Output::LeftOver { channel, .. }
                    if decision.instance <= self.resubmissions.settled || !self.has_reached(&channel) => {}
                Output::LeftOver { channel, sequence, envelopes } => {
                    self.resubmissions.wait_for_capacity(&envelopes).await;
                    self.resubmissions.take(channel, sequence, envelopes);
                }
                Output::Block(block) => self.on_block(block, decision.epoch).await?,
                Output::Configured { channel, config } => self.on_configured(&channel, config),
                Output::CutOpened { channel, number, timeout } => {
                    if let Some(joined) = self.joined(&channel) {
                        joined.on_cut_opened(number);
                    }
                    self.timers.open(self.clock.now(), channel, number, timeout);
                }
                // Any member can order a hand-over (a requested leader change), since each leads some regency. One for
                // another regency than the current one must not displace the current leader's.
                Output::HandOver { regency, .. } if self.hand_over.is_some() && decision.epoch != regency.into() => {}
                Output::HandOver { regency, to } => self.hand_over = Some((regency, to)),
                Output::LevelRaised(level) => self.on_raised(level),
                Output::LevelUnknown(level) => return Err(Fault::Level(level)),
                // A malformed command stops the node, except for an oversized genesis block. In release 0.1.0, a
                // group's only member could order such a block, and every release skips it.
                Output::Skipped { reason: SkipReason::Malformed(error), .. }
                    if !matches!(error, CommandError::GenesisTooLong { .. }) =>
                {
                    return Err(Fault::Command(decision.instance, error));
                }
                Output::Skipped { channel, reason } => self.on_skipped(channel.as_ref(), &reason),
            }
        }
        Ok(())
    }

    /// Executes an undecided batch speculatively, on separate state, and queues the blocks that it completes for
    /// signing and pushing to frontends. Only channels whose peers require a quorum's signatures get such blocks.
    ///
    /// # Errors
    /// The signing task has ended.
    pub async fn deliver_tentatively(&mut self, tentative: &Tentative) -> Result<(), Fault> {
        let blocks = Stage::Cut.within(|| self.ahead.execute(&self.ordering, tentative));
        for block in blocks {
            let Some(channel) = self.joined(&block.channel) else { continue };
            let Some(chain) = self.ordering.chain(&block.channel) else { continue };
            let may_sign = self.permissions.may_sign(self.ordering.view(), chain.config());
            if !may_sign || block.header.number < channel.ledger.height() {
                continue;
            }
            self.counts.tentative += 1;
            self.sign(SigningJob { block, channel, finality: Finality::Tentative(tentative.regency) }).await?;
        }
        Ok(())
    }

    /// Rolls back the batches that were executed tentatively and are not decided.
    pub fn retract(&mut self) {
        self.counts.retractions += 1;
        self.ahead.retract();
        self.channels.list().values().for_each(|channel| channel.served.tentative().retract());
    }

    /// Takes the operator's request for a leader change that the last decision held, if any, as an event for the
    /// replica.
    pub fn take_hand_over(&mut self) -> Option<Event> {
        let (regency, to) = self.hand_over.take()?;
        Some(Event::HandOver { regency, to })
    }

    /// The encoded replicated state, which [`Ordering::restore`] reads.
    #[must_use]
    pub fn snapshot(&self) -> Bytes {
        self.ordering.snapshot()
    }

    /// Like [`Self::snapshot`], but in pieces that share memory with the state.
    #[must_use]
    pub fn shared_snapshot(&self) -> Snapshot {
        self.ordering.shared_snapshot()
    }

    /// The joined channels that are open, each with the height that its ledger must reach before a checkpoint of the
    /// current state may replace the decisions so far.
    #[must_use]
    pub fn ledgers(&self) -> Vec<(Arc<JoinedChannel>, u64)> {
        let channels = self.channels.list();
        let open = channels.iter().filter_map(|(id, channel)| Some((channel, self.ordered_range(id)?.tip)));
        open.map(|(channel, tip)| (Arc::clone(channel), tip.number + 1)).collect()
    }

    /// Records for each channel's metrics that a checkpoint covers its blocks so far.
    pub(crate) fn note_checkpoint(&self) {
        for (channel, height) in self.ledgers() {
            channel.on_checkpoint(height - 1);
        }
    }

    /// When the next batch timeout expires, of the blocks that hold envelopes and are not cut yet.
    #[must_use]
    pub fn next_timer(&self) -> Option<Instant> {
        self.timers.next().map(|at| self.clock.instant(at))
    }

    /// The blocks whose batch timeout has expired and that are still uncut. The caller submits a cut command for each.
    pub fn take_expired(&mut self) -> Vec<(ChannelId, u64)> {
        self.timers.take_expired(self.clock.now(), &self.ordering)
    }

    /// This node's votes to open the channels that it has joined and that the group has not opened yet. A channel opens
    /// once a quorum has voted for the same block.
    #[must_use]
    pub fn to_open(&self) -> Vec<Command> {
        let channels = self.channels.list();
        let closed = channels.iter().filter(|(id, _)| self.ordering.tip(id).is_none());
        closed.filter_map(|(_, channel)| channel.opening.load().as_deref().cloned()).collect()
    }

    /// The level of the rules that the group executes.
    #[must_use]
    pub const fn level(&self) -> Level {
        self.ordering.level()
    }

    /// The queue that resubmits the envelopes of channels that have moved away from this group.
    #[must_use]
    pub(crate) const fn resubmissions(&self) -> &Resubmissions {
        &self.resubmissions
    }

    #[must_use]
    pub const fn counts(&self) -> ApplicationCounts {
        self.counts
    }

    fn on_opened(&self, id: &ChannelId) -> Result<(), Fault> {
        self.in_force.set(self.ordering.rules());
        let Some(channel) = self.joined(id) else {
            tracing::info!(channel = %id, "channel opened in this ordering group, but not joined here");
            return Ok(());
        };
        let taken_up = self.check_opening(id, &channel).and_then(|()| self.take_up_one(id, &channel));
        if let Err(fault) = taken_up {
            return self.leave_other_chain(id, &channel, fault);
        }
        let after = self.ordering.ordered_range(id).map_or(0, |range| range.opened_at.number);
        tracing::info!(channel = %id, after, "channel is open: a quorum of this ordering group has the same chain up to here");
        Ok(())
    }

    /// Handles a change in the votes to close chains, which free a channel's name for reuse. If this node still has a
    /// chain joined that has just been closed, it has lost its disk since its own vote, and it leaves that chain.
    fn on_closings(&mut self) -> Result<(), Fault> {
        let before = std::mem::replace(&mut self.closings, self.ordering.closings().clone());
        self.in_force.set(self.ordering.rules());
        self.observer.on_closings(&self.closings);
        for (id, base) in self.closings.bases().filter(|(id, base)| *base > before.base(id)) {
            tracing::info!(channel = %id, "all members have closed a chain that none of them holds: its name is free");
            if let Some(channel) = self.channels.get(id).filter(|_| self.channels.base(id) < base) {
                self.leave_other_chain(id, &channel, Fault::OtherGenesis { channel: id.to_string() })?;
            }
        }
        Ok(())
    }

    fn on_raised(&self, level: Level) {
        self.in_force.set(self.ordering.rules());
        self.channels.list().values().for_each(|channel| channel.on_level(level));
        tracing::info!(group = %self.ordering.view().group(), %level, "the ordering group has raised its level");
    }

    /// Handles a channel's move to another group. `tip` is the last block that this group makes of the channel.
    fn on_moved(&self, id: &ChannelId, tip: Tip) {
        tracing::info!(channel = %id, last = tip.number, "the channel moves to other ordering nodes");
        if let Some(channel) = self.joined(id) {
            channel.moved.send_replace(Some(tip));
        }
    }

    /// Puts `config` in force, both for validating requests that name it and for the envelopes of this node's clients.
    fn on_configured(&self, id: &ChannelId, config: Arc<ChannelConfig>) {
        self.in_force.set(self.ordering.rules());
        if let Some(channel) = self.joined(id) {
            channel.on_config(config);
        }
    }

    /// Signs and stores a new block. A replayed block that is already stored is only compared with the stored copy.
    async fn on_block(&mut self, block: CutBlock, epoch: Epoch) -> Result<(), Fault> {
        self.counts.blocks += 1;
        self.counts.envelopes += block.data.len() as u64;
        // The published rules include whether the group has made any block of a chain, so publish them to the
        // validators again after the first block.
        if self.ordering.ordered_range(&block.channel).is_some_and(|it| it.opened_at.number + 1 == block.header.number)
        {
            self.in_force.set(self.ordering.rules());
        }
        let Some(channel) = self.joined(&block.channel) else { return Ok(()) };
        channel.served.note_cut(block.header.number + 1);
        if block.header.number < channel.ledger.height() {
            // Compare the replayed block with the stored one. If that is pruned or lost, the previous-block hash in the
            // next stored block stands in for it.
            if channel.ledger.header_hash(block.header.number)?.is_some_and(|hash| hash != block.header.hash()) {
                let fault = Fault::Diverged { channel: block.channel.to_string(), number: block.header.number };
                return self.leave_other_chain(&block.channel, &channel, fault);
            }
            return Ok(());
        }
        channel.on_new_block(&block, epoch);
        self.sign(SigningJob { block, channel, finality: Finality::Decided }).await
    }

    /// Queues a block for signing. Its signature carries this node's clock reading only if the block was cut right
    /// after the group ordered it. A faulty member could use a late reading to shift the block's time.
    async fn sign(&mut self, job: SigningJob) -> Result<(), Fault> {
        if self.is_timely {
            self.cut_times.note(&job.block);
        }
        let since = Instant::now();
        self.signing.send(job).await.map_err(|_| Fault::Ended("signing"))?;
        self.is_timely &= since.elapsed() <= SIGNING_WAIT_MAX;
        Ok(())
    }

    fn on_skipped(&mut self, channel: Option<&ChannelId>, reason: &SkipReason) {
        let count = match reason {
            SkipReason::Duplicate => &mut self.counts.duplicates,
            // A vote to cut a block or to open a channel that is already cut or open is normal, so it is not counted.
            SkipReason::NotOpenCut(_) | SkipReason::ChannelOpen => return,
            _ => &mut self.counts.skipped,
        };
        *count += 1;
        if count.is_power_of_two() {
            let channel = channel.map_or("", ChannelId::as_str);
            tracing::info!(channel, %reason, count = *count, "ordered but left out of every block");
        }
    }
}

/// If the signing queue blocks for longer than this, the signatures of the batch's remaining blocks carry no clock
/// reading, because it would be too late.
const SIGNING_WAIT_MAX: Duration = Duration::from_secs(1);

/// Marks a channel as refused, because this node's ledger and the group have different chains. A fault that concerns
/// more than this channel is returned instead.
fn refuse_other_chain(id: &ChannelId, channel: &JoinedChannel, fault: Fault) -> Result<(), Fault> {
    if !fault.isolation().spares_other_channels() {
        return Err(fault);
    }
    let what = match fault {
        Fault::OtherGenesis { .. } => {
            "the group opened this channel with another genesis block than the one joined here"
        }
        _ if channel.is_taken_over => "the other consenters went on with this channel before a block that is here",
        _ => "this ordering group has made other blocks of the channel than those that are here",
    };
    tracing::error!(channel = %id, height = channel.ledger.height(), %fault, "{what}");
    channel.open.send_replace(false);
    channel.is_refused.send_replace(true);
    Ok(())
}
