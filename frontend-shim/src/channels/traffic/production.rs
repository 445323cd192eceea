//! Counts the blocks that a node of this process cuts for one channel.
//!
//! The block cutter has no clock, so the node reports each cut here with its time. The counts belong to the channel,
//! and go on when it moves to another ordering group.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use blockcutter::CutBlock;
use bytes::Bytes;
use mod_smart::Epoch;
use replica_host::histogram::{Distribution, Histogram};

/// The counts of the blocks that were cut for one channel. The lock is taken a few times for each block, never for an
/// envelope.
#[derive(Debug, Default)]
pub struct Production {
    state: Mutex<State>,
    fill_time: Histogram,
}

#[derive(Debug, Default)]
struct State {
    counts: ProductionSnapshot,
    /// The number of the block that is being filled, and since when.
    filling: Option<(u64, Instant)>,
}

/// [`Production`] at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProductionSnapshot {
    /// Blocks cut, config blocks included.
    pub blocks: u64,
    /// Config blocks cut.
    pub config_blocks: u64,
    /// Envelopes in all blocks.
    pub envelopes: u64,
    /// Bytes of the envelopes in all blocks.
    pub bytes: u64,
    /// Envelopes in the last block.
    pub envelopes_last: u64,
    /// The consensus epoch, that is the leader's term, in which the last block was decided.
    pub epoch: Epoch,
    /// How many blocks were decided in the same consensus epoch as the last block.
    pub blocks_in_epoch: u64,
    /// The number of the newest block that a checkpoint covers.
    pub checkpointed: u64,
    /// The time from the first envelope of each ordinary block to its cut.
    pub fill_time: Distribution,
}

impl Production {
    /// Records that block `number` has got its first envelope, which starts its fill time.
    pub fn on_cut_opened(&self, number: u64, now: Instant) {
        self.state().filling = Some((number, now));
    }

    /// Counts a newly cut block. `epoch` is the consensus epoch of the decision that completed it.
    pub fn on_block(&self, block: &CutBlock, epoch: Epoch, now: Instant) {
        let State { counts, filling } = &mut *self.state();
        if block.is_config {
            counts.config_blocks += 1;
        } else {
            // If no start was recorded for this block, a single request has filled it, so its fill time is zero.
            let since = filling.take_if(|(number, _)| *number == block.header.number);
            self.fill_time.observe(since.map_or(Duration::ZERO, |(_, since)| now.saturating_duration_since(since)));
        }
        counts.blocks += 1;
        counts.envelopes_last = block.data.len() as u64;
        counts.envelopes += counts.envelopes_last;
        counts.bytes += block.data.iter().map(Bytes::len).sum::<usize>() as u64;
        counts.blocks_in_epoch = if counts.epoch == epoch { counts.blocks_in_epoch + 1 } else { 1 };
        counts.epoch = epoch;
    }

    /// A checkpoint covers the chain up to block `number`.
    pub fn on_checkpoint(&self, number: u64) {
        self.state().counts.checkpointed = number;
    }

    #[must_use]
    pub fn snapshot(&self) -> ProductionSnapshot {
        ProductionSnapshot { fill_time: self.fill_time.read(), ..self.state().counts }
    }

    // Ignores poisoning: no code panics while it holds the lock.
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use fabric_proto::ChannelId;
    use fabric_proto::common::BlockHeader;
    use mod_smart::InstanceId;

    use super::*;

    fn block(number: u64, envelopes: usize) -> CutBlock {
        CutBlock {
            channel: ChannelId::new("ch").unwrap(),
            header: BlockHeader { number, ..BlockHeader::default() },
            header_hash: [0; 32],
            data: vec![Bytes::from_static(b"ten bytes."); envelopes],
            metadata_value: Bytes::new(),
            last_config: 0,
            ordered_by: InstanceId(number),
            is_config: false,
        }
    }

    #[test]
    fn a_block_is_timed_from_the_opening_of_its_own_cut_and_a_config_block_not_at_all() {
        let (production, start) = (Production::default(), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        production.on_cut_opened(1, at(0));
        production.on_block(&block(1, 3), Epoch(0), at(2_000));
        production.on_block(&block(2, 5), Epoch(0), at(3_000));
        production.on_block(&CutBlock { is_config: true, ..block(3, 1) }, Epoch(0), at(4_000));
        let seen = production.snapshot();
        assert_eq!((seen.fill_time.count(), seen.fill_time.count_up_to(5_000), seen.fill_time.sum_s()), (2, 1, 2.0));
        assert_eq!(
            (seen.blocks, seen.config_blocks, seen.envelopes, seen.envelopes_last, seen.bytes),
            (3, 1, 9, 1, 90)
        );
    }

    #[test]
    fn blocks_of_an_epoch_are_counted_anew_in_the_next() {
        let production = Production::default();
        let counted = [(1, 0), (2, 0), (3, 4)].map(|(number, epoch)| {
            production.on_block(&block(number, 1), Epoch(epoch), Instant::now());
            production.snapshot().blocks_in_epoch
        });
        assert_eq!(counted, [1, 2, 1]);
    }
}
