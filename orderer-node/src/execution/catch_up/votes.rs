//! Asks the other members which metadata value they have signed, for fetched blocks that came without a certificate.

use std::ops::Range;
use std::time::Duration;

use block_store::fetch::{BLOCKS_MAX, FetchRequest, FetchResponse};
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::reading::SourceConnection;
use super::shared::Shared;
use super::source::BlockSource;
use super::store::BlockStore;

/// Asks the other members until it is clear which metadata value to sign for each of `blocks`, or nobody is left to
/// ask.
pub(super) async fn collect(shared: &Shared, store: &BlockStore, blocks: Range<u64>, answer_timeout: Duration) {
    let query = MetadataQuery { shared, store, answer_timeout, places: Semaphore::new(shared.group.view().f() + 1) };
    let mut asked = FuturesUnordered::new();
    for source in &shared.sources {
        asked.push(query.ask_twice(source, blocks.clone()));
    }
    while query.first_unclear(&blocks).is_some() {
        if asked.next().await.is_none() {
            store.votes().settle(blocks);
            return;
        }
    }
}

struct MetadataQuery<'a> {
    shared: &'a Shared,
    store: &'a BlockStore,
    answer_timeout: Duration,
    /// Limits how many members are read from at once, since each costs the memory of a block. With `f + 1` permits,
    /// faulty members cannot hold them all.
    places: Semaphore,
}

impl MetadataQuery<'_> {
    fn first_unclear(&self, blocks: &Range<u64>) -> Option<u64> {
        self.store.votes().first_unclear(blocks.clone())
    }

    async fn ask_twice(&self, source: &BlockSource, mut blocks: Range<u64>) {
        if self.ask(source, &mut blocks).await.is_none() {
            sleep(self.shared.limits.backoff_after_silence).await;
            self.ask(source, &mut blocks).await;
        }
    }

    /// Asks one member for `blocks`, and records their metadata values. Returns `None` if the member fails, and leaves
    /// in `blocks` the range that it has yet to answer.
    async fn ask(&self, source: &BlockSource, blocks: &mut Range<u64>) -> Option<()> {
        let _place = self.places.acquire().await.ok()?;
        let group = self.shared.group.id();
        let beginning = async { SourceConnection::begin(source.dial().await?, group).await };
        let mut reading = timeout(self.answer_timeout, beginning).await.ok()?.ok()?;
        while let Some(from) = self.first_unclear(blocks) {
            blocks.start = from;
            let count = (blocks.end - from).min(BLOCKS_MAX as u64) as u16;
            let ask = FetchRequest::Blocks { channel: self.store.channel.clone(), from, count };
            timeout(self.answer_timeout, reading.ask(&ask)).await.ok()?.ok()?;
            while let FetchResponse::Block(given) = timeout(self.answer_timeout, reading.next()).await.ok()?.ok()? {
                if given.number != blocks.start || blocks.start == blocks.end {
                    return None;
                }
                self.store.votes().record(given.number, source.record().replica(), &given.signatures);
                blocks.start += 1;
            }
            // If the member sent nothing, it has pruned block `from`. Skip that block: the member's answers still count
            // for later blocks, which may need our signature.
            blocks.start = blocks.start.max(from + 1);
        }
        reading.close().await;
        Some(())
    }
}
