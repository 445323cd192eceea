//! Fast-forwards a ledger to the first block of the other orderers' pruned ledgers, when nobody has the blocks in
//! between.
//!
//! It asks the channel's orderers over Deliver, whether this node orders or follows the channel.
//! [`LateStart`] decides what follows from the answers (docs/internals/pruning.md#fast-forward).

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use block_store::consenter_history::last_config;
use block_store::group::OrderingGroup;
use block_store::ledger::{Ledger, Tip};
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use frontend_client::late_start::LateStart;
use futures::future::join_all;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::kept_blocks::{KeptBlocks, Start};
use super::queries::{ANSWER_TIMEOUT, FETCH_TIMEOUT, confirm, first_of, has_blocks, newest_of, single_block};
use super::{Change, Ledgers, archive, statement};
use crate::client::Seek;
use crate::data_folder::join_block::JoinBlock;
use crate::error_text::describe;
use crate::ledgers::growing_timeout::GrowingTimeout;
use crate::ledgers::sources::{Source, better_answers, witnesses};
use crate::tasks::spawn_blocking;

/// The next block of a ledger, which the channel's orderers may have pruned.
pub(crate) struct MissingBlock {
    pub(crate) ledger: Arc<Ledger>,
    /// The number of the block that the ledger waits for.
    pub(crate) next: u64,
    /// The newest configuration known.
    pub(crate) config: Arc<ChannelConfig>,
    /// The group that orders the channel. None at a follower.
    pub(crate) group: Option<Arc<OrderingGroup>>,
    /// The last block that was made before the present group took the channel over. `None` unless this node is a
    /// consenter that lacks blocks.
    pub(crate) taken_up_at: Option<u64>,
    /// Has this node asked its usual sources for the block in vain?
    pub(crate) was_asked_for: bool,
}

/// The attempts to get past one missing block.
pub(crate) struct FastForward {
    rules: LateStart,
    limit: GrowingTimeout,
    /// Are the blocks that the ledger loses by the fast-forward archived first?
    archives_skipped: bool,
}

impl FastForward {
    pub(crate) fn new(next: u64, archives_skipped: bool) -> Self {
        Self { rules: LateStart::new(next), limit: GrowingTimeout::new(FETCH_TIMEOUT), archives_skipped }
    }

    /// The pause before the next attempt to fast-forward.
    pub(crate) fn pause(&mut self) -> Duration {
        self.rules.pause()
    }
}

impl Ledgers {
    /// Makes one attempt to get past a missing block: pulls it from a source that has kept it, or fast-forwards if the
    /// sources have pruned it. `is_still_missing` is asked right before the ledger changes.
    pub(crate) async fn fast_forward(
        self: &Arc<Self>,
        id: &ChannelId,
        missing: &MissingBlock,
        FastForward { rules, limit, archives_skipped }: &mut FastForward,
        is_still_missing: impl Fn() -> bool,
    ) -> anyhow::Result<()> {
        let mut answers = ask_first_blocks(self.others.usual(&missing.config), missing.next).await;
        let keepers = answers.iter().filter(|(_, first)| first.is_some_and(|first| first <= missing.next));
        let keepers: Vec<_> = keepers.map(|(source, _)| source).collect();
        // Pull from the sources that have kept the block only for a consenter. A follower asks them by itself.
        if let Some((group, taken_up_at)) =
            missing.group.as_ref().zip(missing.taken_up_at).filter(|_| missing.was_asked_for)
            && self.pull_missing(id, &missing.ledger, group, taken_up_at, &keepers).await
        {
            return Ok(());
        }
        let witnesses = witnesses(&missing.config)?;
        let consenters = if self.others.has_more_addresses(&missing.config) {
            self.others.consenters(&missing.config)
        } else {
            Vec::new()
        };
        let better = better_answers(&missing.config, &answers, ask_first_blocks(consenters, missing.next), |all| {
            all.iter().filter(|(_, first)| first.is_some()).map(|(source, _)| source.name().to_owned()).collect()
        })
        .await;
        if let Some(mut direct) = better {
            // When the consenters' answers are used, an endpoint's answer does not count as well. An endpoint that may
            // have the block is only waited for.
            answers.retain(|(source, first)| {
                first.is_none_or(|first| first <= missing.next)
                    && direct.iter().all(|(it, _)| it.name() != source.name())
            });
            direct.extend(answers.into_iter().map(|(source, _)| (source, None)));
            answers = direct;
        }
        let (sources, firsts): (Vec<_>, Vec<_>) = answers.into_iter().unzip();
        let claims: Vec<_> = sources.iter().map(Source::name).zip(firsts).collect();
        // Ask only the sources that have just answered to confirm. Channels fast-forward one at a time, so an absent
        // orderer would delay them all.
        let present =
            || sources.iter().zip(&claims).filter(|(_, (_, first))| first.is_some()).map(|(source, _)| source);
        let mut attempt = rules.on_claims(Instant::now().into_std(), &witnesses, &claims);
        limit.begin_attempt();
        while let Some((first, name)) = attempt.next_start() {
            if !missing.was_asked_for {
                let answers =
                    join_all(sources.iter().map(|source| has_blocks(source, missing.next..missing.next + 1))).await;
                ensure!(!answers.iter().any(Result::is_ok), "another one still has it");
            }
            let is_long = *archives_skipped && missing.ledger.bytes() > SMALL_LEDGER_BYTES;
            // Do not queue behind another channel's large archive, but fail and retry. After such a wait the sources'
            // answers would be hours old.
            let turn =
                if is_long { ONE_ARCHIVE_AT_A_TIME.try_acquire().ok() } else { ONE_AT_A_TIME.acquire().await.ok() };
            let _turn = turn.context("another channel is being archived first")?;
            let known = self.known_config(id, missing).await?;
            let source = sources.iter().find(|source| source.name() == name).context("no such source")?;
            let fetched = limit.run(fetch(source, id, first, known)).await;
            let start = match fetched.context("it takes too long").and_then(|fetched| fetched) {
                Ok(start) => start,
                Err(error) => {
                    attempt.on_failed(name, describe(&error));
                    continue;
                }
            };
            let answers = join_all(present().map(|source| limit.run(confirm(source, &start)))).await;
            let confirming = present().zip(answers).filter(|(_, answer)| matches!(answer, Ok(Ok(()))));
            if attempt.may_begin(name, confirming.map(|(source, _)| source.name())) {
                return self.begin_at(id, missing, start, *archives_skipped, is_still_missing).await;
            }
        }
        attempt.obstacle().map_or(Ok(()), |obstacle| Err(anyhow::Error::msg(obstacle)))
    }

    /// The config block that a pruned source's chain must contain: the join block, or the newest config block here once
    /// the ledger holds the join block.
    async fn known_config(self: &Arc<Self>, id: &ChannelId, missing: &MissingBlock) -> anyhow::Result<Tip> {
        let (ledgers, id, ledger, next) = (Arc::clone(self), id.clone(), Arc::clone(&missing.ledger), missing.next);
        let reading = spawn_blocking(move || {
            let join = JoinBlock::decode(ledgers.store.read(&id)?).map_err(anyhow::Error::msg)?;
            if next <= join.number {
                return Ok(Tip { number: join.number, header_hash: join.header_hash });
            }
            let number = last_config(&ledger, next - 1)?;
            let block = ledger.read(number)?.with_context(|| format!("block {number} is not in the ledger"))?;
            Ok(Tip { number, header_hash: block.header.hash() })
        });
        reading.await?
    }

    async fn begin_at(
        self: &Arc<Self>,
        id: &ChannelId,
        missing: &MissingBlock,
        start: Start,
        archives_skipped: bool,
        is_still_missing: impl Fn() -> bool,
    ) -> anyhow::Result<()> {
        let (ledgers, channel, ledger) = (Arc::clone(self), id.clone(), Arc::clone(&missing.ledger));
        let (next, last, configs) = (missing.next, start.last, start.to_confirm.clone());
        let preparing = spawn_blocking(move || {
            let differs = |tip: &Tip| matches!(ledger.header_hash(tip.number), Ok(Some(it)) if it != tip.header_hash);
            if configs.iter().any(differs) {
                ledgers.check_replaceable(&channel, &ledger)?;
            }
            // Archive the ledger's blocks first. This may be the last node that has them, and its operator has not
            // asked to drop them.
            if archives_skipped {
                let dir = std::path::absolute(ledgers.data_dir.join(SKIPPED).join(channel.as_str()))?;
                let written = archive::write_skipped(&ledger, next, last.number + 1, &dir);
                for dir in written.context("cannot archive the blocks that are here")? {
                    tracing::warn!(%channel, "blocks that leave the ledger are archived in {}", dir.display());
                }
            }
            statement::sign(&ledgers.identity, &channel, last)
        });
        let statement = preparing.await??;
        // Give up the fast-forward if a source has supplied the missing block meanwhile.
        if !is_still_missing() {
            return Ok(());
        }
        let begin = move |ledger: &Ledger| Ok(ledger.begin_after(&start.blocks, &statement)?);
        self.change_ledger(id, &missing.ledger, Change::NewestBlocks, begin).await?;
        tracing::warn!(channel = %id, next, first = last.number + 1,
            "the other orderers have pruned the next block: this node goes on at their first one");
        Ok(())
    }
}

/// Asks each source for its first block, which is `None` without an answer. Sources that have not reached block `next`
/// are left out: an endpoint may lead to this process, which must not wait for itself.
async fn ask_first_blocks(sources: Vec<Source>, next: u64) -> Vec<(Source, Option<u64>)> {
    let asking = sources.into_iter().map(|source| async move {
        let (newest, first) = tokio::join!(newest_of(&source), first_of(&source));
        let lacks_it = newest.map_or_else(|end| end.is_lack(), |newest| newest < next);
        (!lacks_it).then_some((source, first.ok()))
    });
    join_all(asking).await.into_iter().flatten().collect()
}

async fn fetch(source: &Source, id: &ChannelId, first: u64, known: Tip) -> anyhow::Result<Start> {
    let mut kept = KeptBlocks::below(first);
    let mut blocks = source.open(Seek::range(first - 1, first - 1), ANSWER_TIMEOUT).await?;
    loop {
        kept.push(single_block(&mut blocks).await?)?;
        let Some(number) = kept.wanted() else { break };
        blocks.seek(Seek::range(number, number)).await?;
    }
    let id = id.clone();
    spawn_blocking(move || kept.verify(&id, known)).await?
}

/// Lets one channel fast-forward at a time, which bounds the memory for unverified blocks.
static ONE_AT_A_TIME: Semaphore = Semaphore::const_new(1);

/// Lets one large ledger be archived and fast-forwarded at a time. It is a separate lock, so that small ledgers do not
/// wait for hours. Two large archives at once would each count on the same free space.
static ONE_ARCHIVE_AT_A_TIME: Semaphore = Semaphore::const_new(1);

const SMALL_LEDGER_BYTES: u64 = 64 << 20;

/// The folder for the blocks that a ledger held before its fast-forward.
const SKIPPED: &str = "skipped";
