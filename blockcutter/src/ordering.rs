//! The ordering application: all channels of one ordering group.
//!
//! Execution is total and deterministic: for any ordered body, [`Ordering::apply`] does the same on every replica and
//! never fails. Nothing here depends on which replica runs it.
//!
//! A channel opens when a quorum votes for one genesis block, or for one tip of a chain that other nodes ordered so
//! far. It ends in this group with a config block that moves it to other nodes. A block is cut after the batch timeout
//! when `f + 1` replicas vote for it (`docs/internals/membership.md`, `docs/internals/protocol.md#cuts-by-time`).

mod closing;
mod execution;
mod forgetting;
mod state;
pub(crate) mod tombstone;

use std::sync::Arc;

use bytes::Bytes;
use fabric_proto::block::Tip;
use fabric_proto::{ChannelId, Envelope};
use mod_smart::{Client, InstanceId, ReplicaId, View};

pub use self::execution::{Execution, Note};
pub use self::state::Ordering;
use self::tombstone::Tombstone;
use crate::admission::{CheckedEnvelope, Configurations, Rules, admit_config};
use crate::chain::{Chain, OpenCut};
use crate::command::Command;
use crate::config_block::ConfigBlockReject;
use crate::level::{Level, cost};
use crate::limits::CHANNELS_MAX;
pub use crate::opening::OrderedRange;
use crate::opening::{Mode, Opening};
use crate::opening_votes::OpeningVote;
use crate::ordered::EnvelopeDigest;
use crate::output::{Output, SkipReason, skip};

/// The fields of a [`Command::Envelopes`], with the digests of the envelopes if the caller has computed them.
struct OrderedEnvelopes<'a> {
    channel: ChannelId,
    sequence: u64,
    envelopes: Vec<Bytes>,
    digests: &'a [EnvelopeDigest],
}

impl Ordering {
    /// Executes a request body of `client` that instance `at` ordered, and appends the results to `out`.
    pub fn apply(&mut self, at: InstanceId, client: Client, body: &Bytes, out: &mut Vec<Output>) {
        self.apply_noting(at, client, body, out, &mut |_, _| {});
    }

    /// Like [`Self::apply`], and calls `note` for each ordinary envelope that is ordered, or skipped as a duplicate.
    pub fn apply_noting(
        &mut self,
        at: InstanceId,
        client: Client,
        body: &Bytes,
        out: &mut Vec<Output>,
        note: &mut Note<'_>,
    ) {
        let mut execution = self.execute(at, out);
        execution.apply(client, body, &[], note);
        execution.finish(&[]);
    }

    #[must_use]
    pub const fn view(&self) -> &View {
        &self.view
    }

    /// The open channels, in the order of their names.
    pub fn channels(&self) -> impl ExactSizeIterator<Item = &ChannelId> {
        self.chains.keys()
    }

    /// The chain of an open channel.
    #[must_use]
    pub fn chain(&self, channel: &ChannelId) -> Option<&Chain> {
        self.chains.get(channel)
    }

    /// The configurations in force.
    #[must_use]
    pub fn configurations(&self) -> Configurations {
        self.chains.iter().map(|(channel, chain)| (channel.clone(), Arc::clone(&chain.config))).collect()
    }

    #[must_use]
    pub const fn level(&self) -> Level {
        self.level
    }

    /// A copy of the parts of this state that request bodies are validated against, such as the channel configurations.
    #[must_use]
    pub fn rules(&self) -> Rules {
        let moved = self.tombstones.iter().map(|(channel, tombstone)| (channel.clone(), tombstone.sequence)).collect();
        let names = self.chains.keys().chain(self.tombstones.keys());
        let ordered_ranges =
            names.filter_map(|channel| Some((channel.clone(), self.ordered_range(channel)?))).collect();
        let (configurations, closings) = (Arc::new(self.configurations()), self.closings.clone());
        Rules { configurations, moved, ordered_ranges, closings, level: self.level, marks: self.marks }
    }

    /// The part of the chain that this group ordered, for a channel that is open or has moved.
    #[must_use]
    pub fn ordered_range(&self, channel: &ChannelId) -> Option<OrderedRange> {
        if let Some(&Chain { opened_at, tip, is_moved, .. }) = self.chains.get(channel) {
            return Some(OrderedRange { opened_at, tip, is_moved });
        }
        self.tombstones.get(channel).map(|&Tombstone { opened_at, tip, .. }| OrderedRange {
            opened_at,
            tip,
            is_moved: true,
        })
    }

    /// The last block of a channel that is open or has moved.
    #[must_use]
    pub fn tip(&self, channel: &ChannelId) -> Option<Tip> {
        Some(self.ordered_range(channel)?.tip)
    }

    #[must_use]
    pub fn open_cut(&self, channel: &ChannelId) -> Option<OpenCut> {
        self.chain(channel)?.open_cut()
    }

    /// The votes for channels that are not open yet, sorted by channel and replica.
    pub fn opening_votes(&self) -> impl Iterator<Item = OpeningVote> {
        self.opening_votes.iter()
    }

    fn on_command(
        &mut self,
        at: InstanceId,
        client: Client,
        command: Command,
        digests: &[EnvelopeDigest],
        out: &mut Vec<Output>,
        note: &mut Note<'_>,
    ) {
        match (command, client) {
            (Command::Envelopes { channel, sequence, envelopes }, _) => {
                self.on_envelopes(at, OrderedEnvelopes { channel, sequence, envelopes, digests }, out, note);
                self.end_period_if_due();
            }
            (Command::Config { channel, sequence, envelope }, _) => {
                self.on_config(at, channel, sequence, envelope, out);
            }
            (Command::CutAfterTimeout { channel, number }, Client::Replica(replica)) if self.view.has(replica) => {
                self.on_cut_vote(at, channel, replica, number, out);
            }
            (Command::OpenChannel { channel, genesis }, Client::Replica(replica)) if self.view.has(replica) => {
                self.on_opening_vote(at, channel, replica, Mode::Genesis(genesis), out);
            }
            (Command::TakeUpChannel { channel, config_block, tip, ordered }, Client::Replica(replica))
                if self.view.has(replica) =>
            {
                self.on_opening_vote(at, channel, replica, Mode::AtTip { config_block, tip, ordered }, out);
            }
            (Command::HandOver { regency, to }, Client::Replica(replica))
                if self.view.leader(regency) == replica && self.view.has(to) =>
            {
                out.push(Output::HandOver { regency, to });
            }
            (Command::RaiseLevel { level, .. }, Client::Replica(replica)) if self.view.has(replica) => {
                self.on_raise(at, level, out);
            }
            (Command::CloseChain { channel, base, closes }, Client::Replica(replica))
                if self.view.has(replica) && !self.level.refuses_closing() =>
            {
                self.on_closing_vote(replica, channel, base, closes);
            }
            (Command::HandOver { .. } | Command::RaiseLevel { .. }, _) => {
                out.push(Output::Skipped { channel: None, reason: SkipReason::NotAllowed });
            }
            (
                Command::CutAfterTimeout { channel, .. }
                | Command::OpenChannel { channel, .. }
                | Command::TakeUpChannel { channel, .. }
                | Command::CloseChain { channel, .. },
                _,
            ) => {
                skip(out, channel, SkipReason::NotAllowed);
            }
        }
    }

    fn on_envelopes(
        &mut self,
        at: InstanceId,
        OrderedEnvelopes { channel, sequence, envelopes, digests }: OrderedEnvelopes<'_>,
        out: &mut Vec<Output>,
        note: &mut Note<'_>,
    ) {
        let Some(chain) = self.chains.get_mut(&channel) else {
            return match self.tombstones.get(&channel) {
                Some(tombstone) => tombstone.output_left_over(channel, sequence, envelopes, out),
                None => skip(out, channel, SkipReason::ChannelNotOpen),
            };
        };
        let open_before = chain.open_cut();
        let (mut backlog, mut taken) = (Vec::new(), 0);
        for (index, envelope) in envelopes.iter().enumerate() {
            let checked = CheckedEnvelope::new(&channel, envelope).map_err(SkipReason::from);
            let ordered = checked.and_then(|checked| {
                let hash = || Envelope::digest_of(envelope);
                let digest = digests.get(index).copied().unwrap_or_else(hash);
                debug_assert!(digests.is_empty() || digest == hash(), "the digest of another envelope");
                match chain.on_envelope_with_digest(self.level, at, checked, digest, sequence) {
                    Err(SkipReason::Moved) => {
                        backlog.push(envelope.clone());
                        Ok(Vec::new())
                    }
                    ordered @ (Ok(_) | Err(SkipReason::Duplicate)) => {
                        note(&channel, digest);
                        taken += usize::from(ordered.is_ok());
                        if ordered.is_ok() && !self.level.has_fixed_duplicate_window() {
                            chain.share.count();
                            self.period_envelopes += 1;
                        }
                        ordered
                    }
                    skipped => skipped,
                }
            });
            match ordered {
                Ok(blocks) => out.extend(blocks.into_iter().map(Output::Block)),
                Err(reason) => skip(out, channel.clone(), reason),
            }
        }
        chain.copy_newest(taken);
        if !backlog.is_empty() {
            return out.push(Output::LeftOver { channel, sequence, envelopes: backlog });
        }
        // Report a new batch timer only if envelopes still wait after the last one, and for another block than before.
        let Some(open) = chain.open_cut() else { return };
        if open_before.is_none_or(|before| before.number != open.number) {
            out.push(Output::CutOpened { channel, number: open.number, timeout: open.timeout });
        }
    }

    fn on_config(&mut self, at: InstanceId, channel: ChannelId, sequence: u64, envelope: Bytes, out: &mut Vec<Output>) {
        let Some(chain) = self.chains.get_mut(&channel) else {
            return self.skip_without_chain(channel, SkipReason::Moved, out);
        };
        let admitted = admit_config(&channel, envelope).map_err(SkipReason::from);
        match admitted.and_then(|envelope| chain.on_config(self.level, at, &envelope, sequence)) {
            Ok(blocks) => {
                out.extend(blocks.into_iter().map(Output::Block));
                out.push(Output::Configured { channel: channel.clone(), config: Arc::clone(chain.config()) });
                if chain.is_moved() {
                    out.push(Output::Moved { channel, tip: chain.tip() });
                    if !self.level.keeps_past_channels() {
                        self.forget_moved();
                    }
                }
            }
            Err(reason) => skip(out, channel, reason),
        }
    }

    fn on_cut_vote(
        &mut self,
        at: InstanceId,
        channel: ChannelId,
        replica: ReplicaId,
        number: u64,
        out: &mut Vec<Output>,
    ) {
        let Some(chain) = self.chains.get_mut(&channel) else {
            return self.skip_without_chain(channel, SkipReason::NotOpenCut(number), out);
        };
        match chain.count_cut_vote(self.level, at, &self.view, replica, number) {
            Ok(blocks) => out.extend(blocks.into_iter().map(Output::Block)),
            Err(reason) => skip(out, channel, reason),
        }
    }

    fn on_opening_vote(
        &mut self,
        at: InstanceId,
        channel: ChannelId,
        replica: ReplicaId,
        mode: Mode,
        out: &mut Vec<Output>,
    ) {
        match self.count_opening_vote(&channel, replica, mode) {
            Ok(None) => {}
            Ok(Some(opening)) => self.open(at, opening, out),
            Err(reason) => skip(out, channel, reason),
        }
    }

    /// Records a vote to open a channel. Once a quorum has cast the same vote, returns the decoded block with which the
    /// channel opens.
    ///
    /// A crafted block can take minutes to read. So from rule level 5 on the block is parsed only after a quorum, and
    /// therefore a correct member, has voted for it.
    fn count_opening_vote(
        &mut self,
        channel: &ChannelId,
        replica: ReplicaId,
        mode: Mode,
    ) -> Result<Option<Opening>, SkipReason> {
        if let Some(range) = self.ordered_range(channel) {
            let is_same = mode.tip() == Some(range.opened_at);
            return Err(if is_same { SkipReason::ChannelOpen } else { SkipReason::OtherGenesis });
        }
        let vote = OpeningVote { channel: channel.clone(), replica, genesis: mode.digest() };
        if self.opening_votes.contains(&vote) {
            return Ok(None);
        }
        if self.level.reads_every_opening_vote() {
            let opening = mode.read(channel, self.marks)?;
            return Ok(self.record_opening_vote(vote)?.then_some(opening));
        }
        let (Mode::Genesis(block) | Mode::AtTip { config_block: block, .. }) = &mode;
        cost::check_block(self.level, block).map_err(ConfigBlockReject::from)?;
        if !self.record_opening_vote(vote)? {
            return Ok(None);
        }
        Ok(Some(mode.read(channel, self.marks)?))
    }

    /// Records a vote to open a channel, and returns whether a quorum has cast the same vote.
    fn record_opening_vote(&mut self, vote: OpeningVote) -> Result<bool, SkipReason> {
        if !self.level.keeps_past_channels() {
            self.opening_votes.make_space(vote.replica);
        } else if self.chains.len() >= CHANNELS_MAX {
            return Err(SkipReason::TooManyChannels);
        }
        let voters = self.opening_votes.on_vote(vote).ok_or(SkipReason::TooManyAsks)?;
        Ok(self.view.is_quorum(voters))
    }

    fn open(&mut self, at: InstanceId, opening: Opening, out: &mut Vec<Output>) {
        let Opening { block, at_tip } = opening;
        let (channel, config) = (block.config.channel_id().clone(), block.config.clone());
        let (chain, opened) = match at_tip {
            None => (Chain::open(&block), Output::Opened { channel, genesis: block.encoded, config }),
            Some((tip, ordered)) => (Chain::take_up(&block, tip, ordered), Output::TakenUp { channel, tip, config }),
        };
        self.opening_votes.remove(&chain.channel);
        self.chains.insert(chain.channel.clone(), Chain { active_at: at, ..chain });
        if !self.level.keeps_past_channels() {
            self.forget_idle(at);
        }
        out.push(opened);
    }

    /// Raises the group's rule level. The members' signed consents need no check here, because a correct member
    /// verified them before it voted. Every member submits the command, and the first copy takes effect.
    fn on_raise(&mut self, at: InstanceId, level: Level, out: &mut Vec<Output>) {
        if level > Level::HIGHEST {
            return out.push(Output::LevelUnknown(level));
        }
        if level > self.level {
            self.level = level;
            // Snapshots of level 1 do not record when each channel was last active, so a restored member lacks
            // `active_at`. All members reset it, to keep their states equal.
            self.chains.values_mut().for_each(|chain| chain.active_at = at);
            // No snapshot below level 3 says where the pages of envelope digests begin. All members realign the pages,
            // to keep their snapshots equal.
            self.chains.values_mut().for_each(|chain| chain.ordered.drop_evicted());
            self.forget_moved();
            out.push(Output::LevelRaised(level));
        }
    }

    fn skip_without_chain(&self, channel: ChannelId, if_moved: SkipReason, out: &mut Vec<Output>) {
        let reason = if self.tombstones.contains_key(&channel) { if_moved } else { SkipReason::ChannelNotOpen };
        skip(out, channel, reason);
    }
}
