//! Speculative execution: computes the next blocks before their batches are decided.
//!
//! Two copies of the state exist. One executes only decisions; everything durable comes from it. The other executes
//! tentative deliveries, and only its blocks are used. They are the final blocks unless the leader is replaced before
//! the decision. A rollback drops the whole copy, so it cannot miss a part of the state, such as the envelopes that
//! wait for the next block.
//!
//! An undo log would have to cover everything that a batch can ever change. The copy shares the full pages of the
//! digests that are kept to detect duplicates. It costs their index again, and about a microsecond for each envelope.

use mod_smart::{InstanceId, Tentative};

use crate::ordering::Ordering;
use crate::output::{CutBlock, Output};

/// The speculative copy of the ordering state.
#[derive(Clone, Debug, Default)]
pub struct Ahead {
    /// The speculative copy of the state, with the last instance that it executed. `None` while nothing is executed
    /// speculatively.
    copy: Option<(Ordering, InstanceId)>,
    /// The last decided instance that was executed. `None` if none was since the start, or since a snapshot replaced
    /// the state.
    delivered: Option<InstanceId>,
}

impl Ahead {
    /// Speculatively executes a batch that is not decided yet, given the state after the last decision. Returns the
    /// blocks that the batch completes. A batch that changes a configuration or opens a channel must wait for its
    /// decision, and so must all later batches.
    pub fn execute(&mut self, decided: &Ordering, tentative: &Tentative) -> Vec<CutBlock> {
        let follows = |last: InstanceId| last.next() == tentative.instance;
        let mut ordering = match self.copy.take() {
            Some((copy, last)) if follows(last) => copy,
            _ if self.delivered.is_some_and(follows) => decided.clone(),
            _ => return Vec::new(),
        };
        let mut outputs = Vec::new();
        for request in &tentative.requests {
            let request = request.value();
            ordering.apply(tentative.instance, request.id.client, &request.body, &mut outputs);
        }
        if outputs.iter().any(has_to_wait) {
            return Vec::new();
        }
        let blocks = outputs.into_iter().filter_map(|output| match output {
            Output::Block(block) => Some(block),
            _ => None,
        });
        let blocks: Vec<CutBlock> = blocks.collect();
        // Both states build equal pages of the envelope digests that detect duplicates, and these are most of their
        // memory. Let the speculative state share the decided state's pages.
        for block in &blocks {
            if let Some((ours, theirs)) = ordering.chains.get_mut(&block.channel).zip(decided.chain(&block.channel)) {
                ours.ordered.share_with(&theirs.ordered);
            }
        }
        self.copy = Some((ordering, tentative.instance));
        blocks
    }

    /// Records that a decision was executed. The speculative copy of the state is kept only if it has already executed
    /// that instance.
    pub fn on_delivered(&mut self, instance: InstanceId) {
        self.delivered = Some(instance);
        self.copy.take_if(|(_, last)| *last < instance);
    }

    /// Rolls back everything that was executed but not decided.
    pub fn retract(&mut self) {
        self.copy = None;
    }

    /// Drops the speculative copy of the state, after a snapshot replaced the decided state.
    pub fn on_restored(&mut self) {
        *self = Self::default();
    }
}

const fn has_to_wait(output: &Output) -> bool {
    match output {
        Output::Block(block) => block.is_config,
        Output::Opened { .. } | Output::TakenUp { .. } | Output::Configured { .. } | Output::Moved { .. } => true,
        Output::LevelRaised(_) | Output::LevelUnknown(_) => true,
        Output::LeftOver { .. } | Output::CutOpened { .. } | Output::Skipped { .. } | Output::HandOver { .. } => false,
    }
}
