//! Finds the blocks that a stopped node may have signed and whose certificates it lacks.
//!
//! A node may send its block signature before the ledger is synced, but never before the journal is. So the journal is
//! executed again from the newest checkpoint, as at a start.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use block_store::consenter_history::{ConsenterSpan, consenter_spans, span_of};
use block_store::group::OrderingGroup;
use block_store::ledger::{Ledger, Tip};
use blockcutter::{Ahead, Command, CutBlock, Ordering, Output, command};
use channel_life::recovery::is_by_recovery;
use fabric_channel::recovery::Hash;
use fabric_proto::ChannelId;
use fabric_proto::common::{Block, BlockData};
use mod_smart::{Action, Event, Record, Recovered, ReplicaId, Request, RequestId, Time};
use prost::Message as _;
use replica_host::checkpoint::CheckpointStore;
use replica_host::disk::{DirDisk, Disk, presence};
use replica_host::journal::{JournalOptions, owner};
use replica_host::replica::{CHECKPOINTS, past};

use crate::config::Config;
use crate::data_folder::join_block::OurKeys;
use crate::data_folder::store::JoinStore;
use crate::data_folder::stored_settings;
use crate::execution::resubmission::Spool;
use crate::groups::group::empty_state;
use crate::groups::hosting::{SPOOL_FOLDER, folders_in, limits_of};

/// The journals of the groups that order one channel.
pub(crate) struct Journals<'a> {
    pub config: &'a Config,
    pub store: &'a JoinStore,
    pub keys: &'a OurKeys,
    pub id: &'a ChannelId,
    pub ledger: &'a Ledger,
}

/// What a node knows beyond its certified chain.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    /// The uncertified blocks in the ledger and those that wait to be appended to it, then the blocks from the journal.
    /// The lists may overlap.
    pub blocks: Vec<Block>,
    /// The numbers and hashes of all uncertified blocks, including one that only a checkpoint names.
    pub held: Vec<(u64, Hash)>,
    /// Does one of the channel's groups hold an envelope of it that is in no block yet?
    pub has_waiting: bool,
    /// The folder of a journal that is empty or damaged.
    pub lost_journal: Option<PathBuf>,
    /// Has a group made decisions of which this node has no journal? Its ledger may then lack blocks that it has
    /// signed.
    pub lacks_past: bool,
    bytes: u64,
    bytes_max: u64,
}

/// Executes the decisions of a replayed journal, to collect the blocks that they produce.
struct Execution<'a> {
    of: &'a Journals<'a>,
    /// The sequence base of the joined chain. While the group's state has a lower base for the channel name, it holds
    /// an earlier chain of that name, whose blocks are ignored.
    base: u64,
    ordering: Ordering,
    ahead: Ahead,
    /// The requests with envelopes of the channel that were held and not delivered.
    undelivered: BTreeSet<RequestId>,
    tail: &'a mut Tail,
}

impl Journals<'_> {
    pub fn tail(&self, bytes_max: u64) -> anyhow::Result<Tail> {
        let (mut tail, next) = (Tail { bytes_max, ..Tail::default() }, self.ledger.certified_height());
        for number in next..self.ledger.height() {
            let stored = self.ledger.read(number)?.with_context(|| format!("block {number} is not in the ledger"))?;
            tail.push(Block::decode(stored.encoded())?)?;
        }
        let mut tip = self.ledger.tip();
        while let Some(encoded) = tip.and_then(|tip| self.ledger.waiting_after(tip)) {
            let block = Block::decode(encoded)?;
            tip = block.header.as_ref().map(|header| Tip { number: header.number, header_hash: header.hash() });
            tail.push(block)?;
        }
        let spans = consenter_spans(self.ledger)?;
        let moves = span_of(&spans, next).map_or(0, |span| span.moves);
        let (former, present) = spans.split_at(spans.partition_point(|span| span.moves < moves));
        present.iter().try_for_each(|span| self.read(span, &mut tail))?;
        let fenced = self.store.fenced().unwrap_or_default();
        for (span, next) in former.iter().zip(&spans[1..]).rev() {
            // Read a former group's journal only for envelopes that still wait. Its blocks do not count, and its damage
            // is ignored.
            let mut other = Tail { bytes_max, ..Tail::default() };
            drop(self.read(span, &mut other));
            // Waiting envelopes do not count if a recovery has abandoned the group. A node that took no part in the
            // recovery has not fenced the group, so check for a recovery block too.
            let last = self.ledger.read(next.founded_at.number)?.map(|it| Block::decode(it.encoded())).transpose()?;
            let is_fenced =
                span.group(&self.config.group_settings).is_ok_and(|group| fenced.contains(&group.plain_id()));
            tail.has_waiting |= other.has_waiting && !is_fenced && !last.as_ref().is_some_and(is_by_recovery);
        }
        Ok(tail)
    }

    fn read(&self, span: &ConsenterSpan, tail: &mut Tail) -> anyhow::Result<()> {
        let (groups, group) = (self.config.data_dir.join("groups"), span.group(&self.config.group_settings)?);
        let Some(membership) = self.keys.membership(&group) else { return Ok(()) };
        stored_settings::check(&groups, &group)?;
        let (dir, journal) = folders_in(&groups, self.config.journal_dir.as_deref(), group.id());
        if !presence::exists(&dir)? {
            tail.lacks_past |= self.store.notes().has_begun(group.id());
            return Ok(());
        }
        let spool = Spool::open(Arc::new(DirDisk::open(dir.join(SPOOL_FOLDER))?), Duration::ZERO)?;
        tail.has_waiting |= spool.waiting().contains_key(self.id);
        let replayed = self.replay(&group, membership.me, &dir, &journal, tail);
        replayed.with_context(|| format!("the journal in {}", journal.display()))
    }

    fn replay(
        &self,
        group: &OrderingGroup,
        me: ReplicaId,
        dir: &Path,
        journal: &Path,
        tail: &mut Tail,
    ) -> anyhow::Result<()> {
        let disk = |dir: &Path| anyhow::Ok(Arc::new(DirDisk::open(dir)?) as Arc<dyn Disk>);
        let newest = CheckpointStore::open(disk(&dir.join(CHECKPOINTS))?, group.id())?.1.newest;
        let view = group.view().clone();
        let empty = empty_state(group);
        let ordering = match &newest {
            Some(found) => empty.successor(found.checkpoint.application.clone())?,
            None => empty,
        };
        let base = self.store.notes().base(group.id(), self.id);
        let tip = ordering.tip(self.id).filter(|_| ordering.closings().base(self.id) >= base);
        if let Some(tip) = tip.filter(|tip| tip.number >= self.ledger.certified_height()) {
            tail.held.push((tip.number, tip.header_hash));
        }
        let options = JournalOptions::default();
        let open = || {
            let disk = disk(journal)?;
            let is_ours = owner::of(&*disk)?.is_none_or(|owner| owner == me);
            anyhow::ensure!(is_ours, "{} holds another node's journal: use this node's own folders", journal.display());
            Ok(past::open(&disk, group.id(), options, newest.as_ref())?)
        };
        let Some(Ok((_journal, records))) = presence::exists(journal)?.then(open).transpose()? else {
            tail.lost_journal = Some(journal.to_owned());
            return Ok(());
        };
        let limits = limits_of(&self.config.limits, group);
        let mut recovered = Recovered::new(me, view, limits, newest.as_ref().map(past::restored))?;
        let (mut execution, mut actions) = (
            Execution { of: self, base, ordering, ahead: Ahead::default(), undelivered: BTreeSet::new(), tail },
            Vec::new(),
        );
        execution.ahead.on_delivered(past::instance_of(newest.as_ref()));
        for record in records {
            let record = record?;
            if let Record::Body(request) = &record {
                execution.on_held(request.value());
            }
            // The journal does not continue the checkpoint, as when a newer state is lost. A start takes that for
            // damage too.
            if recovered.replay(record, &mut actions).is_err() {
                execution.tail.lost_journal = Some(journal.to_owned());
                return Ok(());
            }
            actions.drain(..).try_for_each(|action| execution.perform(action))?;
        }
        // Wake the replica: its first event makes it deliver again what it had delivered tentatively.
        let mut replica = recovered.finish(&mut actions);
        execution.tail.lacks_past |= replica.is_silent() && self.store.notes().has_begun(group.id());
        replica.handle(Time(0), Event::Wake, &mut actions);
        actions.into_iter().try_for_each(|action| execution.perform(action))?;
        // Also require pending requests at the replica, because the journal holds requests that were delivered before
        // the checkpoint, which only look undelivered.
        let has_pending = !execution.undelivered.is_empty() && replica.pending().0 > 0;
        execution.tail.has_waiting |= has_pending || execution.ordering.open_cut(self.id).is_some();
        Ok(())
    }
}

impl Execution<'_> {
    fn on_held(&mut self, request: &Request) {
        let is_ours = |command: &Command| matches!(command, Command::Envelopes { channel, .. } | Command::Config { channel, .. } if channel == self.of.id);
        if command::decode(request.body.clone()).is_ok_and(|commands| commands.iter().any(is_ours)) {
            self.undelivered.insert(request.id);
        }
    }

    fn perform(&mut self, action: Action) -> anyhow::Result<()> {
        let blocks = match action {
            Action::Deliver(decision) => {
                let mut outputs = Vec::new();
                for request in decision.requests.iter().map(mod_smart::Sealed::value) {
                    self.undelivered.remove(&request.id);
                    self.ordering.apply(decision.instance, request.id.client, &request.body, &mut outputs);
                }
                self.ahead.on_delivered(decision.instance);
                let block = |output| if let Output::Block(block) = output { Some(block) } else { None };
                outputs.into_iter().filter_map(block).collect()
            }
            Action::DeliverTentatively(tentative) => self.ahead.execute(&self.ordering, &tentative),
            _ => return Ok(()),
        };
        if self.ordering.closings().base(self.of.id) < self.base {
            return Ok(());
        }
        let next = self.of.ledger.certified_height();
        for CutBlock { channel, header, data, .. } in blocks {
            if channel == *self.of.id && header.number >= next {
                self.tail.push(Block { header: Some(header), data: Some(BlockData { data }), metadata: None })?;
            }
        }
        Ok(())
    }
}

impl Tail {
    fn push(&mut self, block: Block) -> anyhow::Result<()> {
        self.bytes += block.encoded_len() as u64;
        ensure!(
            self.bytes <= self.bytes_max,
            "this node has too many blocks without a certificate: name a frontend or a peer that has certified them"
        );
        self.held.extend(block.header.as_ref().map(|header| (header.number, header.hash())));
        self.blocks.push(block);
        Ok(())
    }
}
