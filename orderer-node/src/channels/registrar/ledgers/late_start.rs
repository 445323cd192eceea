//! Lets a ledger go on at the start of the others' pruned ledgers, when nobody gives it the blocks before.
//!
//! It asks the channel's orderers over Deliver, whether this node orders or follows the channel
//! (docs/internals/pruning.md#a-late-start).

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use block_store::consenter_history::last_config;
use block_store::ledger::{Ledger, Tip};
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use futures::future::join_all;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use super::kept_blocks::{KeptBlocks, Start};
use super::{archive, statement};
use crate::channels::registrar::join_block::{JoinBlock, group_of};
use crate::channels::registrar::move_detection::the_one;
use crate::channels::registrar::sources::Source;
use crate::channels::registrar::{Entry, Inner};
use crate::client::{Content, Position, Seek};

/// A ledger that waits for a block.
pub(super) struct Want {
    ledger: Arc<Ledger>,
    next: u64,
    /// The newest configuration known.
    config: Arc<ChannelConfig>,
}

/// Looks for a later start for as long as the channel waits for the same block. With `keeps_own`, the blocks that the
/// ledger loses by that are archived.
pub(super) async fn look(registrar: Weak<Inner>, id: ChannelId, first_want: Want, keeps_own: bool) {
    let (since, mut pause, next) = (Instant::now(), PAUSE_MIN, first_want.next);
    drop(first_want);
    loop {
        sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
        let Some(inner) = registrar.upgrade() else { return };
        let Some(want) = inner.want(&id).filter(|want| want.next == next) else { return };
        if let Err(error) = inner.start_late(&id, &want, since.elapsed() >= PATIENCE, keeps_own).await {
            tracing::warn!(channel = %id, next, error = format!("{error:#}"),
                "other orderers have pruned the next block, and this node cannot begin at their start yet \
                 (docs/pruning.md#a-node-that-is-stuck)");
        }
    }
}

impl Inner {
    /// The block that a channel waits for, if no source gives it, or its certificate is not complete.
    pub(super) fn want(&self, id: &ChannelId) -> Option<Want> {
        let collects = self.hosting.collects();
        let (ledger, config, group) = match self.entries().get(id)? {
            Entry::Consenter { channel, group, .. } => {
                (Arc::clone(&channel.ledger), channel.served.config(), Some(*group))
            }
            Entry::Follower { following, .. } if following.progress.is_starved.load(Ordering::Relaxed) => {
                (Arc::clone(&following.ledger), Arc::clone(&following.progress.config.borrow()), None)
            }
            _ => return None,
        };
        let next = if collects { ledger.certified_height() } else { ledger.height() };
        let is_wanting = match group {
            Some(group) if ledger.missing().is_some() => self.hosting.find(group)?.group.catch_up.is_starved(id),
            Some(_) => next < ledger.height(),
            None => true,
        };
        is_wanting.then_some(Want { ledger, next, config })
    }

    /// Does nothing unless a source says that it has pruned the block. `is_overdue` ends the wait for the others.
    async fn start_late(
        self: &Arc<Self>,
        id: &ChannelId,
        want: &Want,
        is_overdue: bool,
        keeps_own: bool,
    ) -> anyhow::Result<()> {
        let sources = self.other_orderers(&want.config);
        let witnesses = Witnesses::of(&want.config)?;
        let firsts = join_all(sources.iter().map(first_of)).await;
        let claims: Vec<_> = sources.iter().map(Source::name).zip(firsts.into_iter().map(Result::ok)).collect();
        let mut failures = Vec::new();
        for (first, name) in candidates(&claims, want.next, &witnesses, is_overdue)? {
            let _turn = ONE_AT_A_TIME.acquire().await?;
            let known = self.known_config(id, want).await?;
            let source = sources.iter().find(|source| source.name() == name).context("no such source")?;
            let fetched = timeout(FETCH_TIMEOUT, fetch(source, id, first, known)).await;
            let start = match fetched.context("it takes too long").and_then(|fetched| fetched) {
                Ok(start) => start,
                Err(error) => {
                    failures.push(format!("{name}: {error:#}"));
                    continue;
                }
            };
            let answers = join_all(sources.iter().map(|source| timeout(FETCH_TIMEOUT, confirm(source, &start)))).await;
            let confirming = sources.iter().zip(answers).filter(|(_, answer)| matches!(answer, Ok(Ok(()))));
            if witnesses.include_correct(confirming.map(|(source, _)| source.name())) {
                return self.begin_at(id, want, start, keeps_own).await;
            }
            failures.push(format!("{name}: too few other orderers confirm its blocks"));
        }
        ensure!(failures.is_empty(), "{}", failures.join("; "));
        Ok(())
    }

    /// Each address once, without that of this node as a consenter.
    fn other_orderers(&self, config: &ChannelConfig) -> Vec<Source> {
        let own = group_of(config).ok().and_then(|group| {
            let consenter = group.consenter(self.keys.membership(&group)?.me)?;
            Some(format!("{}:{}", consenter.host, consenter.port))
        });
        let sources = self.puller.sources(config).into_iter().filter(|source| Some(source.name()) != own.as_deref());
        let by_name: BTreeMap<_, _> = sources.rev().map(|source| (source.name().to_owned(), source)).collect();
        by_name.into_values().collect()
    }

    /// The join block, or the newest config block here once the ledger holds the join block.
    async fn known_config(self: &Arc<Self>, id: &ChannelId, want: &Want) -> anyhow::Result<Tip> {
        let (inner, id, ledger, next) = (Arc::clone(self), id.clone(), Arc::clone(&want.ledger), want.next);
        let reading = tokio::task::spawn_blocking(move || {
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
        let (next, last) = (want.next, start.last);
        let preparing = tokio::task::spawn_blocking(move || {
            let join = JoinBlock::decode(inner.store.read(&channel)?).map_err(anyhow::Error::msg)?;
            // This may be the last node that has them, and its operator has not asked to drop them.
            if keeps_own && next > join.number + 1 && next > ledger.first() {
                let dir = std::path::absolute(inner.data_dir.join(SKIPPED).join(channel.as_str()))?;
                archive::write(&ledger, next, &dir).context("cannot archive the blocks that are here")?;
                tracing::warn!(%channel, "the blocks below {next} are archived in {}", dir.display());
            }
            statement::sign(&inner.keys.identity, &channel, last)
        });
        let statement = preparing.await??;
        // A source may have come back meanwhile.
        if self.want(id).is_none_or(|now| now.next != next) {
            return Ok(());
        }
        self.change_ledger((id, &want.ledger), move |ledger| Ok(ledger.begin_after(&start.blocks, &statement)?))
            .await?;
        tracing::warn!(channel = %id, next, first = last.number + 1,
            "the other orderers have pruned the next block: this node goes on at their first one");
        Ok(())
    }
}

/// Counts orderers by their addresses. An organisation chooses its own, so it counts for at most its consenters.
struct Witnesses {
    faults: usize,
    /// The addresses of each organisation, and how many consenters it has.
    organizations: Vec<(Vec<String>, usize)>,
}

impl Witnesses {
    fn of(config: &ChannelConfig) -> anyhow::Result<Self> {
        let faults = group_of(config).map_err(anyhow::Error::msg)?.view().f();
        let mut organizations = Vec::new();
        for organization in config.orderer_organizations().values().filter(|it| !it.endpoints.is_empty()) {
            let msp_ids = config.consenters().iter().map(|consenter| consenter.msp_id.as_ref());
            let consenters = msp_ids.filter(|id| id.is_none_or(|id| *id == organization.msp_id)).count();
            organizations.push((organization.endpoints.to_vec(), consenters));
        }
        if organizations.is_empty() {
            organizations.push((config.orderer_addresses().to_vec(), config.consenters().len()));
        }
        Ok(Self { faults, organizations })
    }

    /// Is a correct orderer behind one of these distinct addresses?
    fn include_correct<'a>(&self, addresses: impl Iterator<Item = &'a str>) -> bool {
        let mut counts = vec![0; self.organizations.len()];
        for address in addresses {
            let owner = self.organizations.iter().position(|(own, _)| own.iter().any(|own| own == address));
            owner.into_iter().for_each(|owner| counts[owner] += 1);
        }
        let counted =
            counts.into_iter().zip(&self.organizations).map(|(count, (_, consenters))| (*consenters).min(count));
        counted.sum::<usize>() > self.faults
    }
}

/// The starts to try, lowest first, each with its source. `claims` has the first block of each source that answered.
fn candidates<'a>(
    claims: &[(&'a str, Option<u64>)],
    next: u64,
    witnesses: &Witnesses,
    is_overdue: bool,
) -> anyhow::Result<Vec<(u64, &'a str)>> {
    let mut pruned: Vec<_> =
        claims.iter().filter_map(|(name, first)| Some((first.filter(|it| *it > next)?, *name))).collect();
    pruned.sort_unstable();
    let Some(&(lowest, _)) = pruned.first() else { return Ok(pruned) };
    let others: Vec<_> =
        claims.iter().filter(|(_, first)| first.is_none_or(|it| it <= next)).map(|(name, _)| *name).collect();
    ensure!(is_overdue || others.is_empty(), "it waits for {}, which may have the block", others.join(", "));
    let is_reached = |first: u64| witnesses.include_correct(pruned.iter().filter(|it| it.0 >= first).map(|it| it.1));
    ensure!(is_reached(lowest), "only {} of them say so, and more than {} must", pruned.len(), witnesses.faults);
    Ok(pruned.iter().copied().filter(|(first, _)| is_reached(*first) && (is_overdue || *first == lowest)).collect())
}

/// The block from which a source has an unbroken chain.
async fn first_of(source: &Source) -> anyhow::Result<u64> {
    let seek = Seek { from: Position::Oldest, to: Position::Newest, content: Content::HeadersWithSignatures };
    let mut blocks = source.open(seek, ANSWER_TIMEOUT).await?;
    let block = timeout(ANSWER_TIMEOUT, blocks.next()).await??;
    Ok(block.and_then(|block| block.header).context("no block")?.number)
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
    tokio::task::spawn_blocking(move || kept.verify(&id, known)).await?
}

/// Succeeds if this source has the blocks that need confirmation.
async fn confirm(source: &Source, start: &Start) -> anyhow::Result<()> {
    let seek = |number| Seek::range(number, number).with_content(Content::HeadersWithSignatures);
    // The first of them is block 0.
    let mut blocks = source.open(seek(0), ANSWER_TIMEOUT).await?;
    for tip in &start.to_confirm {
        if tip.number > 0 {
            blocks.seek(seek(tip.number)).await?;
        }
        let header = the_one(&mut blocks).await?.header.context("a block without a header")?;
        ensure!(header.hash() == tip.header_hash, "it has another block {}", tip.number);
    }
    Ok(())
}

/// Bounds the memory for unverified blocks, however many channels wait.
static ONE_AT_A_TIME: Semaphore = Semaphore::const_new(1);

/// The pauses between attempts.
const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// How long a source that may have the block, or has the lowest start, is waited for.
const PATIENCE: Duration = Duration::from_secs(60);

/// How long a source may take for one answer, and for all kept blocks.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
const FETCH_TIMEOUT: Duration = Duration::from_secs(120);

/// The folder for the blocks that a ledger held before its late start.
const SKIPPED: &str = "skipped";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// Organisations with one consenter each. The last lists two addresses.
    fn witnesses() -> Witnesses {
        let addresses = [&["a"][..], &["b"], &["c", "c2"]];
        let organizations = addresses.map(|own| (own.iter().map(ToString::to_string).collect(), 1));
        Witnesses { faults: 1, organizations: organizations.to_vec() }
    }

    /// For a ledger that waits for block 10.
    fn tried(firsts: [Option<u64>; 3], is_overdue: bool) -> Result<Vec<u64>, String> {
        let claims: Vec<_> = ["a", "b", "c"].into_iter().zip(firsts).collect();
        let found = candidates(&claims, 10, &witnesses(), is_overdue).map_err(|error| error.to_string())?;
        Ok(found.into_iter().map(|(first, _)| first).collect())
    }

    #[test]
    fn one_source_cannot_make_a_node_skip_blocks_that_another_has() {
        assert_eq!(tried([Some(50), Some(20), Some(900)], false), Ok(vec![20]));
        assert_eq!(tried([Some(0), Some(10), None], true), Ok(vec![]));
        assert!(tried([Some(0), None, Some(900)], true).unwrap_err().contains("only 1 of them"));
        for may_have_it in [None, Some(10)] {
            assert!(tried([Some(50), may_have_it, Some(60)], false).unwrap_err().contains("waits for b"));
        }
    }

    #[test]
    fn one_source_cannot_hold_a_node_back_for_good_or_push_it_beyond_a_correct_start() {
        assert_eq!(tried([Some(50), Some(60), Some(11)], true), Ok(vec![11, 50]));
        assert_eq!(tried([Some(50), Some(60), Some(900)], true), Ok(vec![50, 60]));
        assert_eq!(tried([Some(50), Some(60), Some(0)], true), Ok(vec![50]));
    }

    #[test]
    fn an_organisation_counts_for_no_more_than_its_consenters() {
        assert!(!witnesses().include_correct(["c", "c2", "unknown"].into_iter()));
        assert!(witnesses().include_correct(["c2", "a"].into_iter()));
    }
}
