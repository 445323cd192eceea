//! Fetches the missing blocks of one channel from the member that has answered best so far: first the headers, then the
//! blocks.

mod blocks;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use block_store::fetch::{FetchRequest, FetchResponse, LINKS_MAX};
use block_store::ledger::{Ledger, Missing, Tip};
use channel_life::metadata_votes::MetadataVotes;
use fabric_proto::ChannelId;
use frontend_client::misbehaviour::Misbehaviour;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::failure::Failure;
use super::limits::{FIRST_BLOCK_BYTES, SECTION_BLOCKS, STUCK_LOG_INTERVAL, TURN};
use super::reading::{ReadingError, SourceConnection};
use super::section::Section;
use super::shared::Shared;
use super::source::{SourceChoice, Wanted};
use super::store::BlockStore;
use crate::execution::signer::SignatureStyle;
use crate::fault::Fault;
use crate::tasks::spawn;

/// Fetches the missing blocks of one channel.
pub(super) struct ChannelCatchUp {
    shared: Arc<Shared>,
    channel: ChannelId,
    ledger: Arc<Ledger>,
    store: Arc<BlockStore>,
    choice: SourceChoice,
    answer_timeout: Duration,
    /// An estimate of the size of recent blocks, which determines how many are requested at once.
    usual_block_bytes: usize,
    /// The index in `Shared::sources` of the node that is being asked for blocks.
    source: usize,
    /// The connection to the node that is being asked, if one is open.
    reading: Option<SourceConnection>,
    /// This channel's permit from the semaphore that limits how many channels fetch at once. It is held only while a
    /// node is being asked, so that a channel whose blocks nobody has keeps no other channel waiting.
    place: Option<OwnedSemaphorePermit>,
    placed_at: Instant,
    /// When a missing header or block last arrived.
    progress: Instant,
    /// The indices of the nodes that have failed to answer usefully since `progress`.
    failed: BTreeSet<usize>,
    /// Whether one of the nodes in `failed` has said that it lacks a block.
    is_lacked: bool,
    /// Set if all other members have failed to supply the blocks, and at least one because it lacks them.
    pub(super) is_starved: Arc<AtomicBool>,
    /// For each node that has refused all of our latest requests, the time of the first refusal.
    refusing: BTreeMap<usize, Instant>,
    /// Set if all other members have failed to supply the blocks, and one has been refusing our requests for
    /// `answer_timeout_max`.
    pub(super) is_refused: Arc<AtomicBool>,
}

impl ChannelCatchUp {
    pub(super) fn new(
        shared: &Arc<Shared>,
        channel: ChannelId,
        ledger: Arc<Ledger>,
        style: SignatureStyle,
        taken_up_at: u64,
    ) -> Self {
        let store = BlockStore {
            channel: channel.clone(),
            ledger: Arc::clone(&ledger),
            group: Arc::clone(&shared.group),
            signer: shared.signer.clone(),
            style,
            taken_up_at,
            votes: MetadataVotes::new(shared.group.view().clone(), shared.sources.len()).into(),
        };
        Self {
            shared: Arc::clone(shared),
            channel,
            ledger,
            store: Arc::new(store),
            choice: SourceChoice::new(shared.sources.len()),
            answer_timeout: shared.limits.answer_timeout_min,
            usual_block_bytes: FIRST_BLOCK_BYTES,
            source: 0,
            reading: None,
            place: None,
            placed_at: Instant::now(),
            progress: Instant::now(),
            failed: BTreeSet::new(),
            is_lacked: false,
            is_starved: Arc::default(),
            refusing: BTreeMap::new(),
            is_refused: Arc::default(),
        }
    }

    pub(super) fn report(&self, fault: Fault) {
        self.shared.faults.report(fault);
    }

    pub(super) fn is_missing_blocks(&self) -> bool {
        self.ledger.missing().is_some()
    }

    /// Fetches blocks until the ledger lacks none. The range of missing blocks may grow meanwhile.
    pub(super) async fn fetch_all(&mut self) -> Result<(), Fault> {
        let (ledger, mut heights) = (Arc::clone(&self.ledger), self.ledger.watch());
        loop {
            let first = ledger.first();
            let Some(missing) = ledger.missing() else { break };
            let overtaken = async {
                drop(heights.wait_for(|heights| heights.height > missing.tip.number || ledger.first() != first).await);
                if ledger.first() == first {
                    tokio::time::sleep(LAST_STEPS_MAX).await;
                }
            };
            let fetched = tokio::select! {
                fetched = self.fetch_missing(missing) => Some(fetched),
                () = overtaken => None,
            };
            if let Some(fetched) = fetched.filter(|_| ledger.first() == first) {
                fetched?;
            } else {
                // The fetch has become needless: the ledger has skipped ahead to a later block, or another group of the
                // channel has supplied the blocks.
                self.close_connection();
                self.on_progress();
            }
        }
        self.close_connection();
        tracing::info!(channel = %self.channel, height = self.ledger.height(), "the ledger has every block again");
        Ok(())
    }

    /// Fetches the blocks in `missing`, in sections of at most `SECTION_BLOCKS`. Ends early if the ledger gets blocks
    /// in another way.
    async fn fetch_missing(&mut self, missing: Missing) -> Result<(), Fault> {
        let Missing { from, tip } = missing;
        tracing::info!(channel = %self.channel, from, to = tip.number, "fetching the blocks that are missing here");
        let Some((lowest, tops)) = self.survey(missing).await? else { return Ok(()) };
        let mut from = lowest.top() + 1;
        self.fetch(&lowest).await?;
        for top in tops.into_iter().rev() {
            let Some(section) = self.link(from, top).await? else { return Ok(()) };
            self.fetch(&section).await?;
            from = top.number + 1;
        }
        Ok(())
    }

    fn on_progress(&mut self) {
        self.progress = Instant::now();
        self.choice.on_progress(self.progress);
        self.failed.clear();
        self.is_lacked = false;
        self.is_starved.store(false, Ordering::Relaxed);
        self.refusing.clear();
        self.is_refused.store(false, Ordering::Relaxed);
    }

    /// Verifies the hash chain from the newest missing block down to the ledger. To bound memory, it returns only the
    /// hashes of the lowest section of blocks, and the last block of each higher section.
    async fn survey(&mut self, missing: Missing) -> Result<Option<(Section, Vec<Tip>)>, Fault> {
        let (mut top, mut tops) = (missing.tip, Vec::new());
        loop {
            let from = missing.from.max((top.number + 1).saturating_sub(SECTION_BLOCKS));
            let Some(section) = self.link(from, top).await? else { return Ok(None) };
            if from == missing.from {
                self.check_continues_ledger(section.lowest())?;
                return Ok(Some((section, tops)));
            }
            tops.push(top);
            top = section.lowest();
        }
    }

    /// Checks that `ground`, the block that the fetched headers lead down to, is the one that the ledger stores.
    fn check_continues_ledger(&self, ground: Tip) -> Result<(), Fault> {
        let stored = self.ledger.read(ground.number)?.map(|stored| stored.header.hash());
        if stored != Some(ground.header_hash) {
            return Err(Fault::Diverged { channel: self.channel.to_string(), number: ground.number });
        }
        Ok(())
    }

    /// Fetches the header hashes of the blocks from `from` to `top`. Gives up with `None` if a node fails and block
    /// `from` has meanwhile reached the ledger, since the other nodes may have pruned only blocks that this node does
    /// not need.
    async fn link(&mut self, from: u64, top: Tip) -> Result<Option<Section>, Fault> {
        let mut section = Section::new(from, top);
        self.choice.turn_to(Wanted::Links);
        while let Some((last, count)) = section.wanted() {
            self.choose_source().await;
            let since = Instant::now();
            let asked = self.ask_links(&mut section, last, count).await;
            self.choice.on_timed(self.source, since.elapsed());
            if let Err(failure) = asked {
                self.leave(failure)?;
                if self.ledger.height() > from {
                    return Ok(None);
                }
            }
        }
        Ok(Some(section))
    }

    async fn ask_links(&mut self, section: &mut Section, last: u64, count: u64) -> Result<(), Failure> {
        let (until, count) = (Instant::now() + self.answer_timeout, count.min(LINKS_MAX as u64) as usize);
        self.ask(&FetchRequest::Links { channel: self.channel.clone(), last, count: count as u16 }).await?;
        let FetchResponse::Links(links) = self.next(until).await? else { return Err(out_of_place()) };
        for link in links.iter().take(count) {
            section
                .push(link)
                .map_err(|broken| Failure::Misbehaved((Misbehaviour::WrongHeader, broken.to_string())))?;
            self.on_progress();
        }
        // A correct node sends fewer headers than requested only if it lacks the next block.
        if links.len() < count { Err(Failure::Lacks) } else { Ok(()) }
    }

    /// Sends a request to the currently chosen node, connecting first if necessary.
    async fn ask(&mut self, ask: &FetchRequest) -> Result<(), Failure> {
        let (source, group) = (&self.shared.sources[self.source], self.shared.group.id());
        let asking = async {
            let reading = match &mut self.reading {
                Some(reading) => reading,
                none => none.insert(SourceConnection::begin(source.dial().await?, group).await?),
            };
            reading.ask(ask).await
        };
        match timeout(self.answer_timeout, asking).await {
            Ok(asked) => asked.map_err(Failure::Away),
            Err(_) => Err(Failure::Silent),
        }
    }

    /// Closes the connection, if there is one, in the background.
    fn close_connection(&mut self) {
        if let Some(reading) = self.reading.take() {
            spawn(reading.close());
        }
    }

    async fn next(&mut self, until: Instant) -> Result<FetchResponse, Failure> {
        let Some(reading) = &mut self.reading else { return Err(Failure::Away(ReadingError::Closed)) };
        match timeout_at(until, reading.next()).await {
            Ok(told) => told.map_err(Failure::Away),
            Err(_) => Err(Failure::Silent),
        }
    }

    /// Handles a failed request: closes the connection, and avoids the node that was asked for a time that depends on
    /// the kind of failure.
    fn leave(&mut self, failure: Failure) -> Result<(), Fault> {
        let shared = Arc::clone(&self.shared);
        let (limits, is_ours) = (&shared.limits, matches!(failure, Failure::Ours(_)));
        if matches!(failure, Failure::Away(ReadingError::Refused(_))) {
            self.refusing.entry(self.source).or_insert_with(Instant::now);
        } else if !is_ours {
            self.refusing.remove(&self.source);
        }
        let avoided = match failure {
            // Our own HSM has failed. The other node is not at fault, but avoiding it briefly gives a pause before the
            // HSM is tried again.
            Failure::Ours(Fault::Token(_)) => limits.backoff_after_missing_block,
            Failure::Ours(fault) => return Err(fault),
            Failure::Unclear => return Ok(()),
            Failure::Lacks => {
                self.is_lacked = true;
                self.choice.put_last(self.source, Instant::now() + limits.backoff_after_silence);
                limits.backoff_after_missing_block
            }
            Failure::Misbehaved((misbehaviour, what)) => {
                self.complain(misbehaviour, &what);
                limits.backoff_after_misbehaviour
            }
            Failure::Away(ReadingError::Garbage(what)) => {
                self.complain(Misbehaviour::Garbage, &what);
                limits.backoff_after_misbehaviour
            }
            Failure::Away(ReadingError::Refused(reason)) => {
                self.complain(Misbehaviour::Refused, &reason);
                limits.backoff_after_silence
            }
            Failure::Away(error) => {
                tracing::info!("{} cannot be read from: {error}", shared.sources[self.source].record().name());
                limits.backoff_after_silence
            }
            Failure::Silent => {
                self.complain(Misbehaviour::SilentBody, &format!("nothing came for {:?}", self.answer_timeout));
                self.answer_timeout = (self.answer_timeout * 2).min(limits.answer_timeout_max);
                limits.backoff_after_silence
            }
            Failure::Slow => {
                self.answer_timeout = (self.answer_timeout * 2).min(limits.answer_timeout_max);
                limits.backoff_after_silence
            }
        };
        if !is_ours {
            self.failed.insert(self.source);
            let have_all_failed = self.failed.len() == shared.sources.len();
            self.is_starved.store(have_all_failed && self.is_lacked, Ordering::Relaxed);
            // Only a lasting refusal counts, because a member that is starting, or is about to join the channel,
            // refuses too.
            let is_lasting = self.refusing.values().any(|since| since.elapsed() >= limits.answer_timeout_max);
            self.is_refused.store(have_all_failed && is_lasting, Ordering::Relaxed);
        }
        // Close the connection, because whatever the failed node still sends would match no request.
        self.close_connection();
        self.place = None;
        self.choice.avoid(self.source, Instant::now() + avoided);
        shared.counts.retries.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    fn complain(&self, misbehaviour: Misbehaviour, what: &str) {
        let detail = format!("channel {}, block {} or later: {what}", self.channel, self.ledger.height());
        self.shared.sources[self.source].record().complain(misbehaviour, &detail);
    }

    /// Switches to the best node to fetch from. Waits while all nodes are avoided because of recent failures.
    async fn choose_source(&mut self) {
        // Only a few channels may fetch at once. Give up this channel's permit from time to time, so that a long chain
        // does not keep the others waiting.
        if self.place.is_some() && self.placed_at.elapsed() > TURN && self.shared.places.available_permits() == 0 {
            self.close_connection();
            self.place = None;
        }
        loop {
            let now = Instant::now();
            if let Some(best) = self.choice.best(self.source, now) {
                if best != self.source {
                    self.close_connection();
                    self.source = best;
                }
                if self.place.is_none() {
                    self.place = Arc::clone(&self.shared.places).acquire_owned().await.ok();
                    self.placed_at = Instant::now();
                }
                return;
            }
            self.place = None;
            if now - self.progress > STUCK_LOG_INTERVAL && self.is_missing_blocks() {
                self.progress = now;
                let height = self.ledger.height();
                tracing::warn!(channel = %self.channel, height,
                    "nobody gives the blocks that are missing here (docs/pruning.md#a-node-that-is-stuck)");
            }
            // Wait until an avoided node may be asked again. If the group has no other member, this loop runs until it
            // is cancelled.
            let retry = self.choice.next_free().unwrap_or(now + STUCK_LOG_INTERVAL);
            sleep_until(retry).await;
        }
    }
}

/// How long a fetch may go on after the last missing block is stored, before it is cancelled. A fetch that has stored
/// that block itself ends sooner; the limit is for one that got the block in another way.
const LAST_STEPS_MAX: Duration = Duration::from_secs(5);

fn out_of_place() -> Failure {
    Failure::Misbehaved((Misbehaviour::Garbage, "an answer to something else".to_owned()))
}
