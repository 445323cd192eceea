//! Requests, verifies and stores a range of blocks whose header hashes are already known, in a pipeline.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use block_store::fetch::{FetchRequest, FetchResponse, FetchedBlock};
use futures::FutureExt as _;
use mod_smart::ReplicaId;
use replica_host::work_pool::WorkPool;
use tokio::time::Instant;

use super::{ChannelCatchUp, out_of_place};
use crate::execution::catch_up::failure::Failure;
use crate::execution::catch_up::flow::{FlowControl, VerifyResult};
use crate::execution::catch_up::section::{Expected, Section};
use crate::execution::catch_up::source::Wanted;
use crate::execution::catch_up::store::{BlockStore, Rules, Stored};
use crate::execution::catch_up::votes;
use crate::fault::Fault;
use crate::tasks::{spawn, spawn_blocking};

impl ChannelCatchUp {
    /// Fetches the blocks of `section` that the ledger does not have yet.
    pub(super) async fn fetch(&mut self, section: &Section) -> Result<(), Fault> {
        self.choice.turn_to(Wanted::Blocks);
        while self.ledger.height() <= section.top() {
            match self.fetch_from_best(section).await {
                Ok(()) => {}
                Err(Failure::Unclear) => {
                    // The next block has no certificate, so several nodes must be asked which metadata value to sign.
                    // First close the connection, to drop the answers to pipelined requests.
                    self.close_connection();
                    let blocks = self.ledger.height()..section.top() + 1;
                    votes::collect(&self.shared, &self.store, blocks, self.answer_timeout).await;
                }
                Err(failure) => self.leave(failure)?,
            }
        }
        Ok(())
    }

    /// Fetches from the best node, until all blocks of `section` are stored or another node becomes the better choice.
    async fn fetch_from_best(&mut self, section: &Section) -> Result<(), Failure> {
        let from = self.ledger.height();
        let rules = on_blocking_thread(&self.store, move |store| store.rules_after(from - 1)).await??;
        let mut flow = FlowControl::new(from, rules);
        let taken = self.take(section, &mut flow).await;
        // Store the blocks that are still being verified, even after a failure: those that arrived before it are valid.
        while let Some(verified) = flow.verified().await {
            self.put(&mut flow, verified).await?;
        }
        taken
    }

    /// Requests, receives and stores blocks until no request to the current node is outstanding.
    async fn take(&mut self, section: &Section, flow: &mut FlowControl) -> Result<(), Failure> {
        loop {
            self.ask_ahead(section, flow).await?;
            if flow.is_answered() {
                return Ok(());
            }
            let (since, is_listening) = (Instant::now(), flow.has_capacity());
            tokio::select! {
                told = self.next(flow.until()), if is_listening => self.on_told(section, flow, told)?,
                Some(verified) = flow.verified() => {
                    let away_since = if is_listening { Instant::now() } else { since };
                    self.put(flow, verified).await?;
                    flow.extend_deadline(away_since.elapsed());
                }
            }
        }
    }

    /// Sends as many requests for blocks as flow control allows. Switches to a better node only when nothing more is
    /// expected from the current one.
    async fn ask_ahead(&mut self, section: &Section, flow: &mut FlowControl) -> Result<(), Failure> {
        while let Some(blocks) = flow.next_ask(section.top(), self.usual_block_bytes) {
            if !flow.is_in_flight() {
                self.choose_source().await;
            } else if self.choice.best(self.source, Instant::now()) != Some(self.source) {
                return Ok(());
            }
            let (count, since) = ((blocks.end - blocks.start) as u16, Instant::now());
            self.ask(&FetchRequest::Blocks { channel: self.channel.clone(), from: blocks.start, count }).await?;
            // The time to connect counts towards the node's measured speed. Otherwise a faulty node could stall the
            // connection unnoticed.
            flow.on_asked(blocks, since, since.elapsed() + self.answer_timeout);
        }
        Ok(())
    }

    fn on_told(
        &mut self,
        section: &Section,
        flow: &mut FlowControl,
        told: Result<FetchResponse, Failure>,
    ) -> Result<(), Failure> {
        match told {
            Ok(FetchResponse::Block(given)) => self.on_block(section, flow, given),
            Ok(FetchResponse::End(end)) => self.on_end(flow, end),
            Ok(_) => Err(out_of_place()),
            Err(Failure::Silent) if flow.has_begun() => Err(Failure::Slow),
            Err(failure) => Err(failure),
        }
    }

    fn on_block(&mut self, section: &Section, flow: &mut FlowControl, given: FetchedBlock) -> Result<(), Failure> {
        let expected = section.expected(given.number).filter(|expected| flow.awaits(expected.number));
        let expected = expected.ok_or_else(out_of_place)?;
        let bytes = given.body.len();
        // The estimate of the block size rises at once and falls slowly, so that requests rather ask for too few
        // blocks.
        self.usual_block_bytes = (self.usual_block_bytes * 7 / 8).max(bytes);
        let (verify, store, rules) = (self.shared.verify.clone(), Arc::clone(&self.store), Arc::clone(&flow.rules));
        let source = self.shared.sources[self.source].record().replica();
        let verifying = spawn(verify_block(verify, store, rules, expected, given, source));
        flow.on_block(bytes, verifying.map(|verified| verified.unwrap_or_else(|_| Err(ended()))).boxed());
        Ok(())
    }

    fn on_end(&mut self, flow: &mut FlowControl, end: u64) -> Result<(), Failure> {
        let answered = flow.on_end(end, Instant::now(), self.answer_timeout).ok_or_else(out_of_place)?;
        if answered.blocks == 0 {
            return Err(Failure::Lacks);
        }
        self.choice.on_answered(self.source, answered.time / answered.blocks as u32);
        self.answer_timeout = (self.answer_timeout / 2).max(self.shared.limits.answer_timeout_min);
        if answered.is_cut_short {
            // The answer was truncated, so the answers to later requests would leave a gap. Close the connection to
            // drop them.
            self.close_connection();
        }
        Ok(())
    }

    /// Stores the verified block `first`, and the following blocks whose verification has finished too.
    async fn put(&mut self, flow: &mut FlowControl, first: VerifyResult) -> Result<(), Failure> {
        let outcome = self.try_put(flow, first).await;
        if outcome.is_err() {
            flow.forget();
        }
        outcome
    }

    async fn try_put(&mut self, flow: &mut FlowControl, first: VerifyResult) -> Result<(), Failure> {
        let (blocks, refused) = flow.ready(first);
        let rules = Arc::clone(&flow.rules);
        let put = on_blocking_thread(&self.store, move |store| store.put(blocks, rules)).await?;
        flow.rules = put.rules;
        for stored in &put.stored {
            self.on_stored(stored);
        }
        put.outcome?;
        refused.map_or(Ok(()), Err)
    }

    fn on_stored(&mut self, stored: &Stored) {
        let counts = &self.shared.counts;
        counts.blocks.fetch_add(1, Ordering::Relaxed);
        counts.certified.fetch_add(stored.is_certified.into(), Ordering::Relaxed);
        self.on_progress();
        if let Some((misbehaviour, what)) = &stored.complaint {
            self.complain(*misbehaviour, what);
        }
    }
}

/// Verifies a fetched block in the thread pool `verify`. Hashing and verifying take most of a catch-up's processor
/// time, and blocks are independent of each other.
async fn verify_block(
    verify: WorkPool,
    store: Arc<BlockStore>,
    rules: Arc<Rules>,
    expected: Expected,
    given: FetchedBlock,
    source: ReplicaId,
) -> VerifyResult {
    let _permit = verify.room().await.ok_or_else(ended)?;
    verify.run(move || store.verify_block(rules, expected, given, source)).await.unwrap_or_else(|| Err(ended()))
}

/// Runs file I/O on a blocking thread.
async fn on_blocking_thread<T: Send + 'static>(
    store: &Arc<BlockStore>,
    work: impl FnOnce(&BlockStore) -> T + Send + 'static,
) -> Result<T, Failure> {
    let store = Arc::clone(store);
    spawn_blocking(move || work(&store)).await.map_err(|_| ended())
}

fn ended() -> Failure {
    Failure::Ours(Fault::Ended("block catch-up"))
}
