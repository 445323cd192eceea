//! The ordering application of one simulated replica.

use std::collections::BTreeMap;
use std::sync::Arc;

use blockcutter::{Ahead, CutBlock, CutTimers, Level, Ordering, Output, Rules, SkipReason};
use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use frontend_client::finality::Finality;
use mod_smart::checkpoint::{Chunking, Snapshot};
use mod_smart::{Decision, Event, Regency, ReplicaId, Tentative, Time};

use crate::channel::genesis::channel;
use crate::queue::SharedBlock;

/// The replicated state with the chain that it has cut.
#[derive(Clone, Debug)]
pub(crate) struct Application {
    ordering: Ordering,
    /// The blocks from number 1 on.
    pub blocks: Vec<SharedBlock>,
    ahead: Ahead,
    /// The tentative blocks by number, with their finality.
    foretold: BTreeMap<u64, (Finality, SharedBlock)>,
    timers: CutTimers,
    /// Bytes that make the state as large as that of a busy service.
    padding: usize,
    /// The hand-over that the last decision held.
    hand_over: Option<(Regency, ReplicaId)>,
}

/// A block that is not the one this replica holds under its number.
pub(crate) struct Diverged(pub u64);

impl Application {
    pub fn new(ordering: Ordering, blocks: Vec<SharedBlock>, padding: usize, now: Time) -> Self {
        let (ahead, foretold) = (Ahead::default(), BTreeMap::new());
        let timers = CutTimers::of(&ordering, now);
        Self { timers, ordering, ahead, foretold, blocks, padding, hand_over: None }
    }

    /// Restores the state from a snapshot of the group with this initial state.
    pub fn restore(beginning: &Ordering, snapshot: &Bytes, padding: usize, now: Time) -> Result<Self, String> {
        let state = snapshot.get(..padding).map(|_| snapshot.slice(padding..)).ok_or("a short snapshot")?;
        let ordering = beginning.successor(state).map_err(|error| error.to_string())?;
        Ok(Self::new(ordering, Vec::new(), padding, now))
    }

    pub fn snapshot(&self) -> Snapshot {
        let mut snapshot = self.ordering.shared_snapshot();
        // The padding differs from checkpoint to checkpoint, as a real state does. Where chunks can be taken from older
        // files, most of it stays.
        let lasting = if snapshot.chunking == Chunking::ByPiece { self.padding / 4 * 3 } else { 0 };
        let padding = [vec![0xff; lasting], vec![self.tip() as u8; self.padding - lasting]];
        snapshot.pieces.splice(..0, padding.map(Bytes::from));
        snapshot
    }

    /// The rules by which bodies are validated.
    pub fn rules(&self) -> Rules {
        self.ordering.rules()
    }

    pub const fn level(&self) -> Level {
        self.ordering.level()
    }

    /// The configuration of the channel.
    pub fn config(&self) -> Option<&Arc<ChannelConfig>> {
        self.ordering.chain(&channel()).map(|chain| chain.config())
    }

    /// The number of the last block that was cut.
    pub fn tip(&self) -> u64 {
        self.ordering.tip(&channel()).map_or(0, |tip| tip.number)
    }

    /// The hash of the header of the last block.
    pub fn tip_hash(&self) -> [u8; 32] {
        self.ordering.tip(&channel()).map_or([0; 32], |tip| tip.header_hash)
    }

    /// Executes a decision. Returns the blocks that are new to this node.
    pub fn deliver(&mut self, decision: &Decision, now: Time) -> Result<Vec<SharedBlock>, Diverged> {
        let mut outputs = Vec::new();
        for request in &decision.requests {
            let request = request.value();
            self.ordering.apply(decision.instance, request.id.client, &request.body, &mut outputs);
        }
        self.ahead.on_delivered(decision.instance);
        self.hand_over = None;
        let mut new = Vec::new();
        for output in outputs {
            match output {
                Output::Block(block) => new.extend(self.store(block)?),
                Output::CutOpened { channel, number, timeout } => self.timers.open(now, channel, number, timeout),
                Output::HandOver { regency, .. } if self.hand_over.is_some() && decision.epoch != regency.into() => {}
                Output::HandOver { regency, to } => self.hand_over = Some((regency, to)),
                Output::Skipped { reason: SkipReason::Malformed(error), .. } => {
                    panic!("a body was ordered that would stop every node: {error}")
                }
                // The channel of a world keeps its consenters.
                Output::Opened { .. }
                | Output::TakenUp { .. }
                | Output::Configured { .. }
                | Output::Moved { .. }
                | Output::LeftOver { .. }
                | Output::LevelRaised(_)
                | Output::LevelUnknown(_)
                | Output::Skipped { .. } => {}
            }
        }
        self.foretold = self.foretold.split_off(&(self.tip() + 1));
        Ok(new)
    }

    /// Executes an undecided batch on a copy of the state. Returns the blocks that it completes.
    pub fn deliver_tentatively(&mut self, tentative: &Tentative) -> Vec<SharedBlock> {
        let blocks = self.ahead.execute(&self.ordering, tentative).into_iter().map(SharedBlock::new);
        let finality = Finality::Tentative(tentative.regency);
        let blocks: Vec<_> = blocks.collect();
        self.foretold.extend(blocks.iter().map(|block| (block.header.number, (finality, block.clone()))));
        blocks
    }

    /// Rolls back what was executed tentatively.
    pub fn retract(&mut self) {
        self.ahead.retract();
        self.foretold.clear();
    }

    /// A block that is stored, or tentative.
    pub fn known(&self, number: u64) -> Option<(Finality, &SharedBlock)> {
        let stored = self.block(number).map(|block| (Finality::Decided, block));
        stored.or_else(|| self.foretold.get(&number).map(|(finality, block)| (*finality, block)))
    }

    /// The hand-over in the last decision, as an event for the replica.
    pub fn take_hand_over(&mut self) -> Option<Event> {
        let (regency, to) = self.hand_over.take()?;
        Some(Event::HandOver { regency, to })
    }

    /// A replayed block must be the one that is stored.
    fn store(&mut self, block: CutBlock) -> Result<Option<SharedBlock>, Diverged> {
        let number = block.header.number;
        if let Some(stored) = self.block(number) {
            return if stored.header == block.header { Ok(None) } else { Err(Diverged(number)) };
        }
        if number != self.height() + 1 {
            return Err(Diverged(number));
        }
        let block = SharedBlock::new(block);
        self.blocks.push(block.clone());
        Ok(Some(block))
    }

    /// The number of the last block that is stored.
    pub fn height(&self) -> u64 {
        self.blocks.len() as u64
    }

    /// A stored block.
    pub fn block(&self, number: u64) -> Option<&SharedBlock> {
        self.blocks.get(usize::try_from(number.checked_sub(1)?).ok()?)
    }

    /// When the timer of the open cut fires.
    pub fn timer(&self) -> Option<Time> {
        self.timers.next()
    }

    /// The open cuts whose timers have fired.
    pub fn take_expired(&mut self, now: Time) -> Vec<(ChannelId, u64)> {
        self.timers.take_expired(now, &self.ordering)
    }

    /// Is nothing waiting to be cut?
    pub fn is_all_cut(&self) -> bool {
        self.ordering.open_cut(&channel()).is_none()
    }

    /// Copies the blocks up to the tip from `known`, if it has them all and their hashes lead there. This is how a node
    /// gets the blocks that a state transfer skipped.
    pub fn fill(&mut self, known: &BTreeMap<u64, SharedBlock>) -> bool {
        let mut hash = self.tip_hash();
        let mut missing = Vec::new();
        for number in (self.height() + 1..=self.tip()).rev() {
            match known.get(&number) {
                Some(block) if block.header_hash == hash => {
                    hash.copy_from_slice(&block.header.previous_hash);
                    missing.push(block.clone());
                }
                _ => return false,
            }
        }
        self.blocks.extend(missing.into_iter().rev());
        true
    }
}
