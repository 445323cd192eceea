//! Finds the blocks that a stopped node may have signed and whose certificates it lacks.
//!
//! A signature leaves before the ledger is synced, but never before the journal is. So the journal is executed again
//! from the newest checkpoint, as at a start.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use block_store::consenter_history::{consenter_spans, span_of};
use block_store::group::OrderingGroup;
use block_store::ledger::Tip;
use blockcutter::{Ahead, CutBlock, Ordering, Output};
use fabric_channel::recovery::Hash;
use fabric_proto::common::{Block, BlockData};
use mod_smart::{Action, Event, Recovered, ReplicaId, Time};
use prost::Message as _;
use replica_host::checkpoint::CheckpointStore;
use replica_host::disk::{DirDisk, Disk};
use replica_host::journal::JournalOptions;
use replica_host::replica::{CHECKPOINTS, past};

use super::StoppedNode;
use super::chain::Chain;
use super::exchange::FILE_BYTES_MAX;
use crate::channels::registrar::hosting::{folders_in, limits_of};
use crate::channels::registrar::stored_settings;
use crate::execution::group::empty_state;

/// What a node knows beyond its certified chain.
#[derive(Debug, Default)]
pub(super) struct Tail {
    /// Those in the ledger and its backlog, then those from the journal. They may overlap.
    pub(super) blocks: Vec<Block>,
    /// The numbers and hashes of these blocks, and of one that only a checkpoint names.
    pub(super) held: Vec<(u64, Hash)>,
    /// That of the group, if this node has its journal.
    pub(super) level: Option<u16>,
    bytes: u64,
}

/// Executes what a replica delivers.
struct Execution<'a> {
    chain: &'a Chain,
    /// While the name has a lower one, the state has an earlier chain.
    base: u64,
    ordering: Ordering,
    ahead: Ahead,
    tail: &'a mut Tail,
}

impl StoppedNode {
    pub(super) fn tail(&self, chain: &Chain) -> anyhow::Result<Tail> {
        let (mut tail, next) = (Tail::default(), chain.ledger.certified_height());
        for number in next..chain.ledger.height() {
            tail.push(chain.block(number)?)?;
        }
        let mut tip = chain.ledger.tip();
        while let Some(encoded) = tip.and_then(|tip| chain.ledger.waiting_after(tip)) {
            let block = Block::decode(encoded)?;
            tip = block.header.as_ref().map(|header| Tip { number: header.number, header_hash: header.hash() });
            tail.push(block)?;
        }
        let spans = consenter_spans(&chain.ledger)?;
        let moves = span_of(&spans, next).map_or(0, |span| span.moves);
        let groups = self.config.data_dir.join("groups");
        for span in spans.iter().filter(|span| span.moves >= moves) {
            let group = span.group(&self.config.group_settings)?;
            let Some(membership) = self.keys.membership(&group) else { continue };
            stored_settings::check(&groups, &group)?;
            let (dir, journal) = folders_in(&groups, self.config.journal_dir.as_deref(), group.id());
            if dir.exists() {
                let replayed = self.replay(chain, (&group, membership.me), (&dir, &journal), &mut tail);
                replayed.with_context(|| format!("the journal in {}", journal.display()))?;
            }
        }
        Ok(tail)
    }

    fn replay(
        &self,
        chain: &Chain,
        (group, me): (&OrderingGroup, ReplicaId),
        (dir, journal): (&Path, &Path),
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
        let base = self.store.notes().base(group.id(), chain.id());
        let tip = ordering.tip(chain.id()).filter(|_| ordering.closings().base(chain.id()) >= base);
        if let Some(tip) = tip.filter(|tip| tip.number >= chain.ledger.certified_height()) {
            tail.held.push((tip.number, tip.header_hash));
        }
        let options = JournalOptions::default();
        let Ok((_journal, records)) = past::open(&disk(journal)?, group.id(), options, newest.as_ref())? else {
            chain.say(format!("{} is empty or damaged: this node counts as one that lost its disk", journal.display()));
            return Ok(());
        };
        let limits = limits_of(&self.config.limits, group);
        let mut recovered = Recovered::new(me, view, limits, newest.as_ref().map(past::restored))?;
        let (mut execution, mut actions) =
            (Execution { chain, base, ordering, ahead: Ahead::default(), tail }, Vec::new());
        execution.ahead.on_delivered(past::instance_of(newest.as_ref()));
        for record in records {
            recovered.replay(record?, &mut actions)?;
            actions.drain(..).try_for_each(|action| execution.perform(action))?;
        }
        // Its first event makes a replica deliver again what it had delivered tentatively.
        recovered.finish(&mut actions).handle(Time(0), Event::Wake, &mut actions);
        actions.into_iter().try_for_each(|action| execution.perform(action))?;
        execution.tail.level = execution.tail.level.max(Some(execution.ordering.rules().level().0));
        Ok(())
    }
}

impl Execution<'_> {
    fn perform(&mut self, action: Action) -> anyhow::Result<()> {
        let blocks = match action {
            Action::Deliver(decision) => {
                let mut outputs = Vec::new();
                for request in decision.requests.iter().map(mod_smart::Sealed::value) {
                    self.ordering.apply(decision.instance, request.id.client, &request.body, &mut outputs);
                }
                self.ahead.on_delivered(decision.instance);
                let block = |output| if let Output::Block(block) = output { Some(block) } else { None };
                outputs.into_iter().filter_map(block).collect()
            }
            Action::DeliverTentatively(tentative) => self.ahead.execute(&self.ordering, &tentative),
            _ => return Ok(()),
        };
        if self.ordering.closings().base(self.chain.id()) < self.base {
            return Ok(());
        }
        let next = self.chain.ledger.certified_height();
        for CutBlock { channel, header, data, .. } in blocks {
            if channel == *self.chain.id() && header.number >= next {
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
            self.bytes <= FILE_BYTES_MAX / 2,
            "this node has too many blocks without a certificate: name a frontend or a peer that has certified them"
        );
        self.held.extend(block.header.as_ref().map(|header| (header.number, header.hash())));
        self.blocks.push(block);
        Ok(())
    }
}
