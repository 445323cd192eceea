//! Joins the traces of answered envelopes with their blocks, whichever comes first.
//!
//! The table matches traces to blocks only by the blocks' content. So it does not matter which frontend submitted an
//! envelope, how often it was wrapped or submitted, or which group ordered it.
//!
//! No id travels between nodes, and no block is hashed again. A faulty frontend can mislead a trace with a lookalike
//! envelope, and affects nothing else by that.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use super::trace::{Stage, Trace};

/// A hash of an envelope and its channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct EnvelopeKey(pub(super) u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct BlockKey {
    /// A hash of the channel's name.
    pub(super) channel: u64,
    pub(super) number: u64,
}

/// A list of traces. They are boxed, so that moving one between lists under the table's lock is cheap.
type Traces = VecDeque<Box<Trace>>;

/// The traces that wait for a block or a reader, and the times and envelopes of the newest blocks. The traces are
/// bounded by the tracer's memory quota, and the rest by [`BLOCKS_MAX`] and [`ENVELOPES_MAX`].
#[derive(Debug, Default)]
pub(super) struct Table {
    without_block: HashMap<EnvelopeKey, Traces>,
    blocks: HashMap<BlockKey, Block>,
    /// The keys of `blocks`, oldest first.
    block_order: VecDeque<BlockKey>,
    /// For each envelope of the newest blocks, the block that holds it. Untraced envelopes are included, because a
    /// traced copy may still arrive.
    envelopes: HashMap<EnvelopeKey, BlockKey>,
    envelope_order: VecDeque<EnvelopeKey>,
    finished: Traces,
}

#[derive(Debug, Default)]
struct Block {
    decided: Option<Instant>,
    certified: Option<Instant>,
    delivered: Option<Instant>,
    undelivered: Traces,
}

impl Table {
    /// Takes the trace of an answered envelope, and keeps it until the envelope's block is delivered. If `envelope` is
    /// `None`, no block is expected and the trace is finished.
    pub(super) fn take(&mut self, trace: Box<Trace>, envelope: Option<EnvelopeKey>) {
        let Some(envelope) = envelope else { return self.finished.push_back(trace) };
        match self.envelopes.get(&envelope) {
            Some(block) => self.place(trace, *block),
            None => self.without_block.entry(envelope).or_default().push_back(trace),
        }
    }

    pub(super) fn on_block(&mut self, key: BlockKey, stage: Stage, now: Instant) {
        if stage == Stage::Decided {
            self.block(key).decided.get_or_insert(now);
        // Record a delivery only for a block that the table knows, so that readers of old blocks do not displace new
        // blocks.
        } else if let Some(block) = self.blocks.get_mut(&key) {
            block.delivered.get_or_insert(now);
            block.undelivered.iter_mut().for_each(|trace| trace.reach(Stage::Delivered, now));
            self.finished.extend(std::mem::take(&mut block.undelivered));
        }
    }

    pub(super) fn on_certified(&mut self, key: BlockKey, envelopes: &[EnvelopeKey], at: Instant) {
        let block = self.block(key);
        // A reader may have got the block before the tracer learnt that it is certified. Use the earlier time, so that
        // the stages stay in order.
        block.certified.get_or_insert(block.delivered.map_or(at, |delivered| delivered.min(at)));
        for envelope in envelopes {
            for trace in self.without_block.remove(envelope).unwrap_or_default() {
                self.place(trace, key);
            }
            if self.envelopes.insert(*envelope, key).is_none() {
                self.envelope_order.push_back(*envelope);
            }
            if self.envelope_order.len() >= ENVELOPES_MAX
                && let Some(oldest) = self.envelope_order.pop_front()
            {
                self.envelopes.remove(&oldest);
            }
        }
    }

    /// Finishes the traces that have waited too long for their block, or for a reader.
    pub(super) fn expire(&mut self, now: Instant) {
        let is_due = |trace: &Trace, wait| now.saturating_duration_since(trace.last_end()) >= wait;
        self.without_block.retain(|_, traces| {
            while traces.front().is_some_and(|oldest| is_due(oldest, BLOCK_WAIT_MAX))
                && let Some(mut trace) = traces.pop_front()
            {
                trace.fail("no block with this envelope was seen in time", now);
                self.finished.push_back(trace);
            }
            // Shrink the list of this envelope's traces, or a steady flow of copies of the envelope would keep the
            // memory of the traces that have expired.
            traces.shrink_to(2 * traces.len());
            !traces.is_empty()
        });
        for block in self.blocks.values_mut() {
            if block.undelivered.front().is_some_and(|oldest| is_due(oldest, READER_WAIT_MAX)) {
                self.finished.extend(std::mem::take(&mut block.undelivered));
            }
        }
    }

    /// Marks all traces as ready for export, without waiting for their blocks or readers.
    pub(super) fn finish_all(&mut self) {
        self.finished.extend(self.without_block.drain().flat_map(|(_, traces)| traces));
        self.finished.extend(self.blocks.values_mut().flat_map(|block| std::mem::take(&mut block.undelivered)));
    }

    /// Removes and returns up to `count_max` of the traces that are ready for export, oldest first.
    pub(super) fn take_finished(&mut self, count_max: usize) -> Traces {
        self.finished.drain(..count_max.min(self.finished.len())).collect()
    }

    fn place(&mut self, mut trace: Box<Trace>, key: BlockKey) {
        trace.block = Some(key.number);
        let Some((certified, block)) = self.blocks.get_mut(&key).and_then(|block| Some((block.certified?, block)))
        else {
            // The envelope's block is so old that the table has forgotten its times, so this envelope is a duplicate.
            trace.is_duplicate = true;
            return self.finished.push_back(trace);
        };
        trace.is_duplicate = certified < trace.arrived;
        // A block that the nodes sign ahead of the consensus decision may be certified before it is decided. End the
        // stage of the decision at the earlier time, so that the stages stay in order.
        trace.reach(Stage::Decided, block.decided.map_or(certified, |decided| decided.min(certified)));
        trace.reach(Stage::Certified, certified);
        match block.delivered {
            Some(delivered) => {
                trace.reach(Stage::Delivered, delivered);
                self.finished.push_back(trace);
            }
            None => block.undelivered.push_back(trace),
        }
    }

    fn block(&mut self, key: BlockKey) -> &mut Block {
        if !self.blocks.contains_key(&key)
            && self.block_order.len() >= BLOCKS_MAX
            && let Some(oldest) = self.block_order.pop_front().and_then(|oldest| self.blocks.remove(&oldest))
        {
            self.finished.extend(oldest.undelivered);
        }
        match self.blocks.entry(key) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                self.block_order.push_back(key);
                new.insert(Block::default())
            }
        }
    }
}

/// The most blocks that the table remembers. With `ENVELOPES_MAX` envelopes they take at most 10 MiB.
pub(super) const BLOCKS_MAX: usize = 4096;
pub(super) const ENVELOPES_MAX: usize = 65_536;

pub(super) const BLOCK_WAIT_MAX: Duration = Duration::from_secs(60);
/// How long a trace waits for a reader of its block. Short, because the peers may all read from other orderers.
pub(super) const READER_WAIT_MAX: Duration = Duration::from_secs(5);
