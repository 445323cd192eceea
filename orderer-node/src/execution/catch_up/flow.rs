//! Flow control for the missing blocks that are fetched from one node, the *source*.
//!
//! Bounds the outstanding requests and the blocks that are being verified. Does no I/O.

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

/// Tracks the blocks that are requested from one source or are being verified.
pub(super) struct FlowControl {
    /// The verification rules of the configuration in force for the block that is stored next.
    pub(super) rules: Arc<Rules>,
    /// The requested ranges that are not complete yet, oldest first.
    asks: VecDeque<Range<u64>>,
    /// The number of the first block that has not been requested yet.
    unasked: u64,
    /// The next block that is expected from the source.
    coming: u64,
    /// When the source could begin to answer the oldest open request. `until` is the deadline for that answer.
    began: Instant,
    until: Instant,
    /// The running verifications, in block order.
    verifying: FuturesOrdered<BoxFuture<'static, VerifyResult>>,
    verifying_bytes: usize,
}

/// A summary of the source's answer to one request for a range of blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Answered {
    /// The number of blocks in the answer.
    pub(super) blocks: u64,
    /// The time since the source began to answer the request.
    pub(super) time: Duration,
    /// Set if the answer was truncated while later requests were outstanding. Their answers would leave a gap, so the
    /// blocks must be requested again.
    pub(super) is_cut_short: bool,
}

impl FlowControl {
    /// Starts with nothing in flight. `from` is the first block that the ledger lacks.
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

    /// Records that `blocks` were requested. The request's timeout starts when the source has answered all earlier
    /// ones.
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

    /// Whether any request is unanswered, or any block is still being verified.
    pub(super) fn is_in_flight(&self) -> bool {
        !self.asks.is_empty() || !self.verifying.is_empty()
    }

    /// The deadline for the answer to the oldest open request.
    pub(super) const fn until(&self) -> Instant {
        self.until
    }

    /// Extends the deadline by a time during which this node was not reading from the source.
    pub(super) fn extend_deadline(&mut self, time: Duration) {
        self.until += time;
    }

    /// Whether at least one block of the oldest open request has arrived.
    pub(super) fn has_begun(&self) -> bool {
        self.asks.front().is_some_and(|blocks| self.coming > blocks.start)
    }

    /// Whether there is room to verify another block.
    pub(super) fn has_capacity(&self) -> bool {
        self.verifying.len() < VERIFYING_BLOCKS_MAX && self.verifying_bytes < VERIFYING_BYTES_MAX
    }

    /// Whether block `number` was requested and is the next one expected.
    pub(super) fn awaits(&self, number: u64) -> bool {
        number == self.coming && self.asks.front().is_some_and(|blocks| blocks.contains(&number))
    }

    /// Records that the expected block has arrived, with a body of `bytes` bytes, and is being verified.
    pub(super) fn on_block(&mut self, bytes: usize, verifying: BoxFuture<'static, VerifyResult>) {
        self.coming += 1;
        self.verifying_bytes += bytes;
        self.verifying.push_back(verifying);
    }

    /// Handles the end of an answer, which the source says stops before block `end`. `None` if that does not match the
    /// blocks that it sent.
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

    /// Collects `first` and the following blocks whose verification has finished, stopping at the first failure.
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

    /// Drops all running verifications. Called when a block was not stored, since no later block can be.
    pub(super) fn forget(&mut self) {
        self.verifying = FuturesOrdered::new();
    }

    fn on_verified(&mut self, result: &VerifyResult) {
        // A block that failed verification counts as 0 bytes. No later block is accepted, so the count does not matter
        // then.
        self.verifying_bytes -= result.as_ref().map_or(0, Verified::bytes);
    }
}
