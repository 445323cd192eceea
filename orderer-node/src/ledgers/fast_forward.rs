//! Lets a ledger go on at the start of the others' pruned ledgers, when nobody gives it the blocks before.
//!
//! It asks the channel's orderers over Deliver, whether this node orders or follows the channel.
//! [`LateStart`] decides what follows from the answers (docs/internals/pruning.md#fast-forward).

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use block_store::consenter_history::last_config;
use block_store::group::OrderingGroup;
use block_store::ledger::{Ledger, Tip};
use channel_life::pruning::Lack;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use frontend_client::late_start::LateStart;
use futures::future::join_all;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use super::kept_blocks::{KeptBlocks, Start};
use super::{Change, archive, statement};
use crate::channels::follower::newest_of;
use crate::channels::move_detection::the_one;
use crate::channels::registrar::{Entry, Inner};
use crate::client::{Content, Position, Seek};
use crate::data_folder::join_block::{JoinBlock, group_of};
use crate::error_text::describe;
use crate::ledgers::growing_timeout::GrowingTimeout;
use crate::ledgers::sources::{Source, better_answers, witnesses};
use crate::tasks::spawn_blocking;

/// A ledger that waits for a block.
pub(crate) struct Want {
    ledger: Arc<Ledger>,
    next: u64,
    /// The newest configuration known.
    config: Arc<ChannelConfig>,
    /// None at a follower.
    group: Option<Arc<OrderingGroup>>,
    /// The last block before the group took the channel over. None unless a consenter lacks blocks.
    taken_up_at: Option<u64>,
    was_asked_for: bool,
}

/// Looks for its certificate or a later start for as long as the channel waits for the same block. With `keeps_own`,
/// the blocks that the ledger loses by that are archived.
pub(crate) async fn look(registrar: Weak<Inner>, id: ChannelId, first_want: Want, keeps_own: bool) {
    let (mut rules, next) = (LateStart::new(first_want.next), first_want.next);
    let mut limit = GrowingTimeout::new(FETCH_TIMEOUT);
    drop(first_want);
    loop {
        sleep(rules.pause()).await;
        let Some(inner) = registrar.upgrade() else { return };
        let Some(want) = inner.want(&id).filter(|want| want.next == next) else { return };
        if let Some(group) = want.group.as_ref().filter(|_| next < want.ledger.height()) {
            if let Err(error) = inner.fetch_certificates((&id, &want.ledger), group, &want.config).await {
                tracing::debug!(channel = %id, error = describe(&error), "no orderer gives all missing certificates");
            }
            if want.ledger.certified_height() > next {
                return;
            }
        }
        if let Err(error) = inner.fast_forward(&id, &want, (&mut rules, &mut limit), keeps_own).await {
            tracing::warn!(channel = %id, next, error = describe(&error),
                "other orderers say that they have pruned the next block, and \
                 this node cannot begin at their start yet (docs/pruning.md#a-node-that-is-stuck)");
        }
    }
}

impl Inner {
    /// The block that a channel waits for, if it may be pruned.
    pub(crate) fn want(&self, id: &ChannelId) -> Option<Want> {
        let collects = self.hosting.collects();
        let (ledger, config, group) = match self.entries().get(id)? {
            Entry::Consenter { channel, group, .. } => {
                (Arc::clone(&channel.ledger), channel.served.config(), Some((*group, Arc::clone(channel))))
            }
            Entry::Follower { following, .. } if following.progress.is_starved.load(Ordering::Relaxed) => {
                (Arc::clone(&following.ledger), Arc::clone(&following.progress.config.borrow()), None)
            }
            _ => return None,
        };
        let next = if collects { ledger.certified_height() } else { ledger.height() };
        let Some((group, channel)) = group else {
            return Some(Want { ledger, next, config, group: None, taken_up_at: None, was_asked_for: true });
        };
        let hosted = self.hosting.find(group)?;
        let lack = match ledger.missing() {
            Some(_) => Lack::Blocks { is_starved: hosted.group.catch_up.is_starved(id) },
            None if next < ledger.height() => Lack::Certificate,
            None => Lack::Nothing,
        };
        let was_asked_for = lack.was_asked_for(hosted.has_quorum());
        let group = Some(Arc::clone(&hosted.group.sessions.group));
        let want =
            Want { ledger, next, config, group, taken_up_at: hosted.group.catch_up.taken_up_at(id), was_asked_for };
        lack.may_be_pruned(self.is_at_work(&channel)).then_some(want)
    }

    /// Does nothing unless a source has kept the block, or says that it has pruned it.
    async fn fast_forward(
        self: &Arc<Self>,
        id: &ChannelId,
        want: &Want,
        (rules, limit): (&mut LateStart, &mut GrowingTimeout),
        keeps_own: bool,
    ) -> anyhow::Result<()> {
        let mut answers = ask_first_blocks(self.other_orderers(&want.config), want.next).await;
        let keepers = answers.iter().filter(|(_, first)| first.is_some_and(|first| first <= want.next));
        let keepers: Vec<_> = keepers.map(|(source, _)| source).collect();
        // A follower asks them by itself.
        if let Some(group) = want.group.as_ref().zip(want.taken_up_at).filter(|_| want.was_asked_for)
            && self.pull_missing((id, &want.ledger), group, &keepers).await
        {
            return Ok(());
        }
        let witnesses = witnesses(&want.config)?;
        let consenters =
            if self.has_other_addresses(&want.config) { self.other_consenters(&want.config) } else { Vec::new() };
        let better = better_answers(&want.config, &answers, ask_first_blocks(consenters, want.next), |all| {
            all.iter().filter(|(_, first)| first.is_some()).map(|(source, _)| source.name().to_owned()).collect()
        })
        .await;
        if let Some(mut direct) = better {
            // Beside the consenters, the endpoints are only waited for.
            answers.retain(|(source, first)| {
                first.is_none_or(|first| first <= want.next) && direct.iter().all(|(it, _)| it.name() != source.name())
            });
            direct.extend(answers.into_iter().map(|(source, _)| (source, None)));
            answers = direct;
        }
        let (sources, firsts): (Vec<_>, Vec<_>) = answers.into_iter().unzip();
        let claims: Vec<_> = sources.iter().map(Source::name).zip(firsts).collect();
        // All channels wait while one confirms, so none waits for an orderer that is away.
        let present =
            || sources.iter().zip(&claims).filter(|(_, (_, first))| first.is_some()).map(|(source, _)| source);
        let mut attempt = rules.on_claims(Instant::now().into_std(), &witnesses, &claims);
        limit.begin_attempt();
        while let Some((first, name)) = attempt.next_start() {
            if !want.was_asked_for {
                let answers = join_all(sources.iter().map(|source| has_blocks(source, want.next..want.next + 1))).await;
                ensure!(!answers.iter().any(Result::is_ok), "another one still has it");
            }
            let is_long = keeps_own && want.ledger.bytes() > SMALL_LEDGER_BYTES;
            // After a wait for another archive, the answers would be hours old.
            let turn =
                if is_long { ONE_ARCHIVE_AT_A_TIME.try_acquire().ok() } else { ONE_AT_A_TIME.acquire().await.ok() };
            let _turn = turn.context("another channel is being archived first")?;
            let known = self.known_config(id, want).await?;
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
                return self.begin_at(id, want, start, keeps_own).await;
            }
        }
        attempt.obstacle().map_or(Ok(()), |obstacle| Err(anyhow::Error::msg(obstacle)))
    }

    /// Those that are usually asked.
    pub(crate) fn other_orderers(&self, config: &ChannelConfig) -> Vec<Source> {
        self.others(config, self.puller.sources(config))
    }

    pub(crate) fn other_consenters(&self, config: &ChannelConfig) -> Vec<Source> {
        self.others(config, self.puller.consenters(config))
    }

    /// For what proves itself. Several of them may lead to one orderer, so they must not be counted.
    pub(crate) fn other_addresses(&self, config: &ChannelConfig) -> Vec<Source> {
        self.others(config, self.puller.endpoints_and_consenters(config))
    }

    /// Is there a consenter that is not usually asked at its own address?
    pub(crate) fn has_other_addresses(&self, config: &ChannelConfig) -> bool {
        self.other_addresses(config).len() > self.other_orderers(config).len()
    }

    /// Each address once, without that of this node as a consenter.
    fn others(&self, config: &ChannelConfig, all: Vec<Source>) -> Vec<Source> {
        let own = group_of(config).ok().and_then(|group| {
            let consenter = group.consenter(self.keys.membership(&group)?.me)?;
            Some(format!("{}:{}", consenter.host, consenter.port))
        });
        let sources = all.into_iter().filter(|source| Some(source.name()) != own.as_deref());
        let by_name: BTreeMap<_, _> = sources.rev().map(|source| (source.name().to_owned(), source)).collect();
        by_name.into_values().collect()
    }

    /// The join block, or the newest config block here once the ledger holds the join block.
    async fn known_config(self: &Arc<Self>, id: &ChannelId, want: &Want) -> anyhow::Result<Tip> {
        let (inner, id, ledger, next) = (Arc::clone(self), id.clone(), Arc::clone(&want.ledger), want.next);
        let reading = spawn_blocking(move || {
            let join = JoinBlock::decode(inner.store.read(&id)?).map_err(anyhow::Error::msg)?;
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
        want: &Want,
        start: Start,
        keeps_own: bool,
    ) -> anyhow::Result<()> {
        let (inner, channel, ledger) = (Arc::clone(self), id.clone(), Arc::clone(&want.ledger));
        let (next, last, configs) = (want.next, start.last, start.to_confirm.clone());
        let preparing = spawn_blocking(move || {
            let differs = |tip: &Tip| matches!(ledger.header_hash(tip.number), Ok(Some(it)) if it != tip.header_hash);
            if configs.iter().any(differs) {
                inner.check_replaceable(&channel, &ledger)?;
            }
            // This may be the last node that has them, and its operator has not asked to drop them.
            if keeps_own {
                let dir = std::path::absolute(inner.data_dir.join(SKIPPED).join(channel.as_str()))?;
                let written = archive::write_skipped(&ledger, next, last.number + 1, &dir);
                for dir in written.context("cannot archive the blocks that are here")? {
                    tracing::warn!(%channel, "blocks that leave the ledger are archived in {}", dir.display());
                }
            }
            statement::sign(&inner.keys.identity, &channel, last)
        });
        let statement = preparing.await??;
        // A source may have come back meanwhile.
        if self.want(id).is_none_or(|now| now.next != next) {
            return Ok(());
        }
        let begin = move |ledger: &Ledger| Ok(ledger.begin_after(&start.blocks, &statement)?);
        self.change_ledger((id, &want.ledger), Change::NewestBlocks, begin).await?;
        tracing::warn!(channel = %id, next, first = last.number + 1,
            "the other orderers have pruned the next block: this node goes on at their first one");
        Ok(())
    }
}

/// The sources with their first blocks, as far as they answer. Those that have not come as far as `next` are left out:
/// this process may be behind any endpoint, and must not wait for itself.
async fn ask_first_blocks(sources: Vec<Source>, next: u64) -> Vec<(Source, Option<u64>)> {
    let asking = sources.into_iter().map(|source| async move {
        let (newest, first) = tokio::join!(newest_of(&source), first_of(&source));
        let lacks_it = newest.map_or_else(|end| end.is_lack(), |newest| newest < next);
        (!lacks_it).then_some((source, first.ok()))
    });
    join_all(asking).await.into_iter().flatten().collect()
}

/// The block from which a source has an unbroken chain.
pub(crate) async fn first_of(source: &Source) -> anyhow::Result<u64> {
    let seek = Seek { from: Position::Oldest, to: Position::Newest, content: Content::HeadersWithSignatures };
    let mut blocks = source.open(seek, ANSWER_TIMEOUT).await?;
    let block = timeout(ANSWER_TIMEOUT, blocks.next()).await??;
    Ok(block.and_then(|block| block.header).context("no block")?.number)
}

/// Succeeds if the source has neither pruned one of these blocks nor still to get it.
pub(crate) async fn has_blocks(source: &Source, numbers: Range<u64>) -> anyhow::Result<()> {
    ensure!(first_of(source).await? <= numbers.start, "it is pruned");
    let last = numbers.end.saturating_sub(1);
    let seek = Seek::range(last, last).with_content(Content::HeadersWithSignatures);
    the_one(&mut source.open(seek, ANSWER_TIMEOUT).await?).await.map(drop)
}

async fn fetch(source: &Source, id: &ChannelId, first: u64, known: Tip) -> anyhow::Result<Start> {
    let mut kept = KeptBlocks::below(first);
    let mut blocks = source.open(Seek::range(first - 1, first - 1), ANSWER_TIMEOUT).await?;
    loop {
        kept.push(the_one(&mut blocks).await?)?;
        let Some(number) = kept.wanted() else { break };
        blocks.seek(Seek::range(number, number)).await?;
    }
    let id = id.clone();
    spawn_blocking(move || kept.verify(&id, known)).await?
}

/// Succeeds if this source has the blocks that need confirmation.
pub(crate) async fn confirm(source: &Source, start: &Start) -> anyhow::Result<()> {
    let seek = |number| Seek::range(number, number).with_content(Content::HeadersWithSignatures);
    // The first of them is block 0.
    let mut blocks = source.open(seek(0), ANSWER_TIMEOUT).await?;
    for tip in &start.to_confirm {
        if tip.number > 0 {
            blocks.seek(seek(tip.number)).await?;
        }
        ensure!(start.agrees_with(tip, &the_one(&mut blocks).await?), "it has another block {}", tip.number);
    }
    Ok(())
}

/// Bounds the memory for unverified blocks, however many channels wait.
static ONE_AT_A_TIME: Semaphore = Semaphore::const_new(1);

/// The same for a ledger whose archive may take hours, which the small ones do not wait for. Two large archives would each
/// count on the same free space.
static ONE_ARCHIVE_AT_A_TIME: Semaphore = Semaphore::const_new(1);

const SMALL_LEDGER_BYTES: u64 = 64 << 20;

/// How long a source may take for one answer, and at first for all kept blocks.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
pub(crate) const FETCH_TIMEOUT: Duration = Duration::from_secs(120);

/// The folder for the blocks that a ledger held before its fast-forward.
const SKIPPED: &str = "skipped";
