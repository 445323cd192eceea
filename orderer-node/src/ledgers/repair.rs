//! Gets the lost blocks of a damaged ledger back from the channel's other orderers (docs/internals/damage.md).
//!
//! It asks over Deliver, whether this node orders the channel, follows it, or could not take it up for the damage.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use block_store::consenter_history::{config_of, last_config};
use block_store::ledger::{Ledger, Tip};
use block_store::limits::LEDGER_SEGMENT_BYTES;
use block_store::verified_chain::VerifiedChain;
use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use fabric_proto::metadata::last_config_index;
use futures::future::join_all;
use prost::Message as _;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use super::kept_blocks::KeptBlocks;
use super::queries::{ANSWER_TIMEOUT, FETCH_TIMEOUT, confirm, first_of, single_block};
use super::{Change, Ledgers, statement};
use crate::client::{Content, Seek};
use crate::data_folder::join_block::JoinBlock;
use crate::error_text::describe;
use crate::ledgers::growing_timeout::GrowingTimeout;
use crate::ledgers::sources::{Source, witnesses};
use crate::tasks::spawn_blocking;

/// The join block and the configuration on which a ledger's repair can rely, whatever is damaged.
struct Trusted {
    join: JoinBlock,
    /// The newest configuration that is intact here.
    config: ChannelConfig,
}

impl Ledgers {
    /// Tries once to repair each damaged part of a ledger, and returns the first failure.
    pub(crate) async fn repair(
        self: &Arc<Self>,
        id: &ChannelId,
        ledger: &Arc<Ledger>,
        limit: &GrowingTimeout,
    ) -> anyhow::Result<()> {
        let (ledgers, channel, read) = (Arc::clone(self), id.clone(), Arc::clone(ledger));
        let trusted = spawn_blocking(move || {
            let join = JoinBlock::decode(ledgers.store.read(&channel)?).map_err(anyhow::Error::msg)?;
            let config = newest_intact_config(&read).filter(|it| it.sequence() > join.config.sequence());
            let config = config.unwrap_or_else(|| join.config.clone());
            anyhow::Ok(Trusted { join, config })
        })
        .await??;
        let (sources, mut outcome) = (self.others.all_addresses(&trusted.config), Ok(()));
        if let Some(first) = ledger.first_after_repair() {
            let repair =
                async |sources: Vec<Source>| self.repair_base(id, ledger, first, &trusted, &sources, limit).await;
            outcome = repair(self.others.usual(&trusted.config)).await;
            // Try the consenters' own addresses in a separate attempt. Mixed with the endpoints, a faulty orderer could
            // confirm twice.
            if outcome.is_err()
                && self.others.has_more_addresses(&trusted.config)
                && repair(self.others.consenters(&trusted.config)).await.is_ok()
            {
                outcome = Ok(());
            }
        }
        // Repair the lowest blocks first: a config block must be back before the blocks that follow it can be verified.
        let mut shares = TimeShares::new(sources.len());
        for run in ledger.lost() {
            outcome = outcome.and(self.repair_run(id, ledger, run, &sources, &mut shares).await);
        }
        outcome.and(self.change_ledger(id, ledger, Change::OldBlocks, |ledger| Ok(ledger.mend_files()?)).await)
    }

    async fn repair_run(
        self: &Arc<Self>,
        id: &ChannelId,
        ledger: &Arc<Ledger>,
        mut run: Range<u64>,
        sources: &[Source],
        shares: &mut TimeShares,
    ) -> anyhow::Result<()> {
        let Err(error) = self.fetch_run(id, ledger, &mut run, sources, shares).await else { return Ok(()) };
        // Sources that have pruned the first of the lost blocks may still have the last ones.
        let firsts = if run.end - run.start > 1 { join_all(sources.iter().map(first_of)).await } else { Vec::new() };
        let mut later: BTreeSet<u64> = firsts.into_iter().flatten().collect();
        later.retain(|first| (run.start + 1..run.end).contains(first));
        for first in later {
            let mut rest = first..run.end;
            if self.fetch_run(id, ledger, &mut rest, sources, shares).await.is_ok() {
                break;
            }
        }
        Err(error)
    }

    /// Fetches the lost blocks in `run`, with the sources taking turns, until none is left or every source has failed.
    async fn fetch_run(
        self: &Arc<Self>,
        id: &ChannelId,
        ledger: &Arc<Ledger>,
        run: &mut Range<u64>,
        sources: &[Source],
        shares: &mut TimeShares,
    ) -> anyhow::Result<()> {
        let (mut hashes, mut failures) = (Vec::new(), BTreeMap::<usize, String>::new());
        while let Some(at) = shares.next_turn(&failures) {
            let (source, since) = (&sources[at], Instant::now());
            if let Err(error) = self.fetch_batch(id, ledger, run, &mut hashes, source).await {
                failures.insert(at, format!("{}: {}", source.name(), describe(&error)));
            }
            shares.charge(at, since.elapsed());
            if run.start == run.end {
                return Ok(());
            }
        }
        ensure!(!failures.is_empty(), "the channel has no other orderer to fetch block {} from", run.start);
        let failures: Vec<String> = failures.into_values().collect();
        anyhow::bail!("no other orderer gives block {} ({})", run.start, failures.join("; "))
    }

    /// Replaces the first lost blocks of `run` from a source, and removes them from `run` and `hashes`. The hashes are
    /// fetched first, unless an earlier call has done so: the block after `run` vouches for the last header, and each
    /// header for the one before it.
    async fn fetch_batch(
        self: &Arc<Self>,
        id: &ChannelId,
        ledger: &Arc<Ledger>,
        run: &mut Range<u64>,
        hashes: &mut Vec<[u8; 32]>,
        source: &Source,
    ) -> anyhow::Result<()> {
        let (read, numbers) = (Arc::clone(ledger), run.clone());
        let (mut chain, header_hash) = spawn_blocking(move || ends_of(&read, &numbers)).await??;
        let (from, top) = (run.start, Tip { number: run.end - 1, header_hash });
        if hashes.is_empty() {
            let time_max = FETCH_TIMEOUT + HEADER_TIME_MAX * u32::try_from(run.end - from)?;
            *hashes = timeout(time_max, hashes_of(source, from, top)).await.context("its headers come too slowly")??.1;
        }
        let (_turn, since) = (ONE_AT_A_TIME.acquire().await?, Instant::now());
        let mut blocks = source.open(Seek::range(from, top.number), ANSWER_TIMEOUT).await?;
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for (number, &hash) in (from..).zip(hashes.iter()) {
            let block = timeout(FETCH_TIMEOUT, blocks.next()).await??.context("no block")?;
            let channel = id.clone();
            let verifying = spawn_blocking(move || verify(&mut chain, &channel, &block, hash).map(|it| (chain, it)));
            let encoded;
            (chain, encoded) = verifying.await?.with_context(|| format!("block {number}"))?;
            bytes += encoded.len() as u64;
            batch.push(encoded);
            if bytes >= LEDGER_SEGMENT_BYTES || since.elapsed() > TURN_MAX {
                break;
            }
        }
        let count = batch.len();
        self.change_ledger(id, ledger, Change::OldBlocks, move |ledger| Ok(ledger.mend(&batch)?)).await?;
        hashes.drain(..count);
        run.start += count as u64;
        tracing::warn!(channel = %id, from, to = run.start - 1, source = source.name(),
            "damaged blocks are replaced; check the disk");
        Ok(())
    }

    /// Rewrites the blocks that a pruned ledger keeps below its first block, from those that are intact here and from
    /// one source.
    async fn repair_base(
        self: &Arc<Self>,
        id: &ChannelId,
        ledger: &Arc<Ledger>,
        first: u64,
        Trusted { join, config }: &Trusted,
        sources: &[Source],
        limit: &GrowingTimeout,
    ) -> anyhow::Result<()> {
        let (known, mut failures) = (Tip { number: join.number, header_hash: join.header_hash }, Vec::new());
        for source in std::iter::once(None).chain(sources.iter().map(Some)) {
            let attempt = async {
                let kept = limit.run(gather(ledger, join, first, source)).await.context("it takes too long")??;
                let channel = id.clone();
                let start = spawn_blocking(move || kept.verify(&channel, known)).await??;
                if source.is_some() {
                    let answers = join_all(sources.iter().map(|it| limit.run(confirm(it, &start)))).await;
                    let agreeing = sources.iter().zip(answers).filter(|(_, answer)| matches!(answer, Ok(Ok(()))));
                    let is_confirmed = witnesses(config)?.include_correct(agreeing.map(|(it, _)| it.name()));
                    ensure!(is_confirmed, "too few other orderers confirm its blocks");
                }
                anyhow::Ok(start)
            };
            let _turn = ONE_AT_A_TIME.acquire().await?;
            match attempt.await {
                Ok(start) => {
                    let (identity, channel) = (self.identity.clone(), id.clone());
                    let replace = move |ledger: &Ledger| {
                        Ok(ledger.begin_after(&start.blocks, &statement::sign(&identity, &channel, start.last)?)?)
                    };
                    return self.change_ledger(id, ledger, Change::OldBlocks, replace).await;
                }
                Err(error) => {
                    failures.push(format!("{}: {}", source.map_or("this node", Source::name), describe(&error)))
                }
            }
        }
        anyhow::bail!("nobody gives the blocks that are kept below block {first} ({})", failures.join("; "))
    }
}

/// The time that each source has used in one repair. The source that has used the least goes next, so a faulty one that
/// answers just in time gets at most one turn more than its share.
struct TimeShares(Vec<Duration>);

impl TimeShares {
    fn new(sources: usize) -> Self {
        Self(vec![Duration::ZERO; sources])
    }

    fn next_turn(&self, failures: &BTreeMap<usize, String>) -> Option<usize> {
        (0..self.0.len()).filter(|source| !failures.contains_key(source)).min_by_key(|source| self.0[*source])
    }

    fn charge(&mut self, source: usize, time: Duration) {
        self.0[source] += time;
    }
}

/// Fetches the headers from block `from` to the trusted block `top`, and checks their links. Returns the hash of the
/// block before `from`, and the hashes of the fetched headers.
pub(crate) async fn hashes_of(source: &Source, from: u64, top: Tip) -> anyhow::Result<(Bytes, Vec<[u8; 32]>)> {
    let seek = Seek::range(from, top.number).with_content(Content::HeadersWithSignatures);
    let mut blocks = source.open(seek, ANSWER_TIMEOUT).await?;
    let (mut before, mut hashes) = (None, Vec::<[u8; 32]>::new());
    for number in from..=top.number {
        let block = timeout(ANSWER_TIMEOUT, blocks.next()).await??;
        let header = block.and_then(|block| block.header).context("no block")?;
        let is_linked = hashes.last().is_none_or(|hash| header.previous_hash == hash[..]);
        ensure!(header.number == number && is_linked, "its block {number} does not follow the one before it");
        hashes.push(header.hash());
        before.get_or_insert(header.previous_hash);
    }
    ensure!(hashes.last() == Some(&top.header_hash), "its blocks do not lead to block {} here", top.number + 1);
    Ok((before.unwrap_or_default(), hashes))
}

/// The verified chain that precedes a range of lost blocks, and the header hash of the last lost block. Reads files.
pub(crate) fn ends_of(ledger: &Ledger, run: &Range<u64>) -> anyhow::Result<(VerifiedChain, [u8; 32])> {
    let lowest = ledger.lost().iter().find(|lost| lost.contains(&run.start)).map_or(run.start, |lost| lost.start);
    let mut chain = VerifiedChain::below(ledger, lowest).context("the blocks before it cannot be read")?;
    chain.skip_to(run.start);
    Ok((chain, ledger.header_hash(run.end - 1)?.context("the block behind it cannot be read")?))
}

/// Verifies the chain's next block as a peer does, and checks that it has this header hash. Returns it encoded, with
/// only the signatures that count.
pub(crate) fn verify(
    chain: &mut VerifiedChain,
    id: &ChannelId,
    block: &Block,
    hash: [u8; 32],
) -> anyhow::Result<Bytes> {
    let verified = chain.verify(id, block).map_err(anyhow::Error::msg)?;
    ensure!(verified.hash() == hash, "it is not the block of its header");
    let number = chain.next();
    if number > 0 {
        // Check the index of the last config block: no hash covers it, and under some policies one faulty node signs
        // alone.
        let expected = if verified.config().is_some() { number } else { chain.config_block() };
        ensure!(last_config_index(block)? == expected, "it does not name block {expected} as its config block");
    }
    let encoded = verified.encoded();
    chain.advance(verified);
    Ok(encoded)
}

/// The blocks that a ledger keeps below `first`. The source is asked for those that are not intact here.
async fn gather(
    ledger: &Arc<Ledger>,
    join: &JoinBlock,
    first: u64,
    source: Option<&Source>,
) -> anyhow::Result<KeptBlocks> {
    let mut kept = KeptBlocks::below(first);
    while let Some(number) = kept.wanted() {
        let ledger = Arc::clone(ledger);
        let own = spawn_blocking(move || ledger.read_if_intact(number)).await??.map(|own| own.encoded());
        let block = match own.or_else(|| (number == 0 && join.number == 0).then(|| join.encoded.clone())) {
            Some(encoded) => Block::decode(encoded)?,
            None => {
                let source = source.with_context(|| format!("block {number} is lost"))?;
                single_block(&mut source.open(Seek::range(number, number), ANSWER_TIMEOUT).await?).await?
            }
        };
        kept.push(block)?;
    }
    Ok(kept)
}

/// The newest configuration that can be read from a damaged ledger. It names the orderers to ask for a repair. Reads
/// files.
fn newest_intact_config(ledger: &Ledger) -> Option<ChannelConfig> {
    let mut below = ledger.height();
    loop {
        let named = (ledger.first().saturating_sub(1)..below).rev().find_map(|it| last_config(ledger, it).ok());
        below = named.or_else(|| ledger.kept().into_iter().rfind(|kept| *kept < below)).filter(|it| *it < below)?;
        if let Ok(config) = config_of(ledger, below) {
            return Some(config);
        }
    }
}

/// Lets one repair fetch blocks at a time, which bounds their memory however many ledgers are damaged.
static ONE_AT_A_TIME: Semaphore = Semaphore::const_new(1);

/// After so long a repair stores what it has, and lets another source or another channel have a turn.
const TURN_MAX: Duration = Duration::from_secs(30);

/// How long a source may take for a header, on average. Any source has the newest headers. One that only claims to have
/// the old blocks could otherwise send the headers slowly, while a repair or a fast-forward waits.
pub(crate) const HEADER_TIME_MAX: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_source_gets_another_turn_only_when_the_others_have_failed_or_cost_as_much() {
        let (mut shares, none) = (TimeShares::new(2), BTreeMap::new());
        shares.charge(0, FETCH_TIMEOUT);
        assert_eq!(shares.next_turn(&BTreeMap::from([(1, "it is down".to_owned())])), Some(0));
        for _ in 0..FETCH_TIMEOUT.as_secs() {
            assert_eq!(shares.next_turn(&none), Some(1));
            shares.charge(1, Duration::from_secs(1));
        }
        assert_eq!(shares.next_turn(&none), Some(0));
    }
}
