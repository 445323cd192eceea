//! Flow control for the blocks that one source sends to the ledger.
//!
//! Bounds the outstanding requests and the blocks that are being verified. It does no I/O.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use block_store::fetch::BLOCKS_MAX;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use futures::stream::{FuturesOrdered, StreamExt as _};
use tokio::time::Instant;

use super::failure::Failure;
use super::limits::{
    ASKED_AT_ONCE_BYTES, ASKED_BYTES_MAX, ASKS_AHEAD_MAX, STORED_AT_ONCE_MAX, VERIFYING_BLOCKS_MAX, VERIFYING_BYTES_MAX,
};
use super::store::{Rules, Verified};

/// The result of verifying a block.
pub(super) type VerifyResult = Result<Verified, Failure>;

/// The blocks in flight.
pub(super) struct Flow {
    /// The rules in force for the block that is stored next.
    pub(super) rules: Arc<Rules>,
    /// The requested ranges that are not complete yet, oldest first.
    asks: VecDeque<Range<u64>>,
    /// The first block that was not asked for.
    unasked: u64,
    /// The block that comes next.
    coming: u64,
    /// When the source began the oldest request, and the deadline for its answer.
    began: Instant,
    until: Instant,
    /// In the order of their numbers.
    verifying: FuturesOrdered<BoxFuture<'static, VerifyResult>>,
    verifying_bytes: usize,
}

/// How an answer ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Answered {
    /// Blocks that came.
    pub(super) blocks: u64,
    /// Since the source began the request.
    pub(super) time: Duration,
    /// The outstanding requests must be replaced, because they skip what this answer lacked.
    pub(super) is_cut_short: bool,
}

impl Flow {
    /// Nothing in flight yet; the ledger lacks the blocks from `from` on.
    pub(super) fn new(from: u64, rules: Arc<Rules>) -> Self {
        let now = Instant::now();
        Self {
            rules,
            asks: VecDeque::new(),
            unasked: from,
            coming: from,
            began: now,
            until: now,
            verifying: FuturesOrdered::new(),
            verifying_bytes: 0,
        }
    }

    /// The next range to request, up to `top`; `None` while the pipeline is full. `block_bytes` is the size of recent
    /// blocks.
    pub(super) fn next_ask(&self, top: u64, block_bytes: usize) -> Option<Range<u64>> {
        let asked_bytes = usize::try_from(self.unasked - self.coming).unwrap_or(usize::MAX).saturating_mul(block_bytes);
        let has_capacity = self.asks.len() < ASKS_AHEAD_MAX && asked_bytes < ASKED_BYTES_MAX;
        if self.unasked > top || !(self.asks.is_empty() || has_capacity) {
            return None;
        }
        let count = (ASKED_AT_ONCE_BYTES / block_bytes.max(1)).clamp(1, BLOCKS_MAX);
        Some(self.unasked..(top + 1).min(self.unasked + count as u64))
    }

    /// Notes a request. Its timeout starts when the source has answered the requests before it.
    pub(super) fn on_asked(&mut self, blocks: Range<u64>, now: Instant, answer_timeout: Duration) {
        if self.asks.is_empty() {
            (self.began, self.until) = (now, now + answer_timeout);
        }
        self.unasked = blocks.end;
        self.asks.push_back(blocks);
    }

    /// Are all requests answered?
    pub(super) fn is_answered(&self) -> bool {
        self.asks.is_empty()
    }

    /// Is anything in flight?
    pub(super) fn is_in_flight(&self) -> bool {
        !self.asks.is_empty() || !self.verifying.is_empty()
    }

    /// The deadline of the current answer.
    pub(super) const fn until(&self) -> Instant {
        self.until
    }

    /// Extends the deadline by the time for which we did not read.
    pub(super) fn forgive(&mut self, time: Duration) {
        self.until += time;
    }

    /// Has a part of the answer come?
    pub(super) fn has_begun(&self) -> bool {
        self.asks.front().is_some_and(|blocks| self.coming > blocks.start)
    }

    /// May another block come?
    pub(super) fn has_capacity(&self) -> bool {
        self.verifying.len() < VERIFYING_BLOCKS_MAX && self.verifying_bytes < VERIFYING_BYTES_MAX
    }

    /// Is this the block that must come now?
    pub(super) fn awaits(&self, number: u64) -> bool {
        number == self.coming && self.asks.front().is_some_and(|blocks| blocks.contains(&number))
    }

    /// The expected block has arrived, with a body of `bytes` bytes, and is being verified.
    pub(super) fn on_block(&mut self, bytes: usize, verifying: BoxFuture<'static, VerifyResult>) {
        self.coming += 1;
        self.verifying_bytes += bytes;
        self.verifying.push_back(verifying);
    }

    /// The source ends its answer before block `end`. `None` if that does not match what it sent.
    pub(super) fn on_end(&mut self, end: u64, now: Instant, answer_timeout: Duration) -> Option<Answered> {
        let blocks = self.asks.pop_front().filter(|_| end == self.coming)?;
        let is_short = self.coming < blocks.end;
        let answered = Answered {
            blocks: self.coming - blocks.start,
            time: now - self.began,
            is_cut_short: is_short && !self.asks.is_empty(),
        };
        if is_short {
            self.asks.clear();
            self.unasked = self.coming;
        }
        (self.began, self.until) = (now, now + answer_timeout);
        Some(answered)
    }

    /// The result of the next block in order; `None` if none is being verified. Cancel-safe.
    pub(super) async fn verified(&mut self) -> Option<VerifyResult> {
        let verified = self.verifying.next().await?;
        self.on_verified(&verified);
        Some(verified)
    }

    /// The block that was verified, with those after it that are ready too, up to one that is refused.
    pub(super) fn ready(&mut self, first: VerifyResult) -> (Vec<Verified>, Option<Failure>) {
        let (mut blocks, mut next) = (Vec::new(), Some(first));
        while let Some(result) = next {
            match result {
                Ok(verified) => blocks.push(verified),
                Err(refused) => return (blocks, Some(refused)),
            }
            next = match blocks.len() < STORED_AT_ONCE_MAX {
                true => self.verifying.next().now_or_never().flatten(),
                false => None,
            };
            if let Some(result) = &next {
                self.on_verified(result);
            }
        }
        (blocks, None)
    }

    /// A block was not stored, so nothing after it can be.
    pub(super) fn forget(&mut self) {
        self.verifying = FuturesOrdered::new();
    }

    fn on_verified(&mut self, result: &VerifyResult) {
        // Nothing is accepted after a refused block, so its size does not matter.
        self.verifying_bytes -= result.as_ref().map_or(0, Verified::bytes);
    }
}
