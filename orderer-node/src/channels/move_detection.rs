//! Detects that a channel has moved when no member of its old group can say so.
//!
//! That happens if the group's folders were lost, or this node was restored from an old backup.
//!
//! When the group has not worked on the channel for a while, this node asks the channel's
//! orderers for the config blocks after its own. It trusts none of them: each block must be signed as the configuration
//! before it requires, and the one that names other consenters must be linked to our newest block, header by header.
//! Where one node could sign such blocks, a correct consenter must be among those that show the same one.
//! That block is the last that the group ordered, so the node leaves the group and follows the channel to its new
//! consenters.
//!
//! If no move follows our chain because the others have another one, the node stays in the group, and reports the fork
//! in its status.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use block_store::consenter_history::{consenter_spans, last_config};
use block_store::verified_chain::VerifiedChain;
use channel_life::life::Event;
use channel_life::missed_move;
use channel_life::missed_move::{MoveEvidence, MoveReports, MoveVerifier, Searches};
use channel_life::notes::Mark;
use fabric_proto::ChannelId;
use fabric_proto::block::Tip;
use fabric_proto::common::BlockHeader;
use fabric_proto::metadata::last_config_index;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use mod_smart::{GroupId, ReplicaId, View};
use tokio::time::{Instant, timeout};

use super::reporter::Reporter;
use crate::channels::registrar::Registrar;
use crate::client::{Content, DeliverClient, Position, Seek};
use crate::data_folder::join_block::group_of;
use crate::error_text::describe;
use crate::execution::joined::JoinedChannel;
use crate::health::sampling::Headers;
use crate::ledgers::queries::{ANSWER_TIMEOUT, BLOCK_TIMEOUT, single_block};
use crate::ledgers::sources::Source;
use crate::tasks::spawn_blocking;

/// Looks for a move of the channel that this node has missed, for as long as the node orders the channel in `group`.
pub(crate) async fn watch_for_move(
    reporter: Reporter,
    group: GroupId,
    channel: Arc<JoinedChannel>,
    is_contradicted: Arc<AtomicBool>,
) {
    let (id, began) = (&reporter.id, Instant::now());
    let mut searches = Searches::new(Duration::ZERO, channel.ledger.first());
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let Some(registrar) = reporter.registrar.upgrade() else { return };
        // A group that is not running yet is about to start, so it does not count as stalled.
        let is_at_work = registrar.hosting.find(group).is_none() || registrar.is_at_work(&channel);
        let compares = missed_move::compares_chains(&registrar.health.verdicts.last_verdict(id));
        is_contradicted.fetch_and(compares, Ordering::Relaxed);
        if !searches.is_due(began.elapsed(), is_at_work, channel.ledger.first()) {
            continue;
        }
        match registrar.has_ended(id, &channel, group).await {
            Ok(false) => {}
            Ok(true) => {
                tracing::info!(channel = %id, %group, height = channel.ledger.height(),
                    "the channel has moved to other consenters, and its old group does not bring this node there: its blocks are fetched from those who have them");
                return reporter.report(Event::Ended);
            }
            Err(error) => {
                tracing::warn!(channel = %id, error = describe(&error), "cannot look where the channel is ordered")
            }
        }
        if compares && let Some(found) = registrar.is_contradicted(&channel, group).await {
            is_contradicted.store(found, Ordering::Relaxed);
        }
    }
}

impl Registrar {
    pub(crate) fn is_at_work(&self, channel: &JoinedChannel) -> bool {
        let orders = *channel.open.borrow() && channel.moved.borrow().is_none();
        missed_move::is_at_work(&self.health.verdicts.last_verdict(channel.served.id()), orders)
    }

    /// Do the members have other blocks than this node? `None` if their answers leave that open.
    async fn is_contradicted(&self, channel: &JoinedChannel, group: GroupId) -> Option<bool> {
        let (config, ledger) = (channel.served.config(), Arc::clone(&channel.ledger));
        let tip = ledger.tip()?;
        let (me, view, sources) = {
            let hosted = self.hosting.find(group)?;
            let host = &hosted.group.sessions;
            // Take the members' addresses from the channel's configuration, which has the newest ones, unless it
            // already describes the next group.
            let configured = group_of(&config).ok().filter(|_| host.group.is_of(&config));
            let members = configured.as_ref().unwrap_or(&host.group);
            let of_member = |source: Source| {
                let member = members.replica_of(missed_move::consenter_at(members.consenters(), source.name())?)?;
                Some((member, source))
            };
            let sources: Vec<_> =
                self.puller.endpoints_and_consenters(&config).into_iter().filter_map(of_member).collect();
            (hosted.me, View::clone(&host.view), sources)
        };
        let asked = sources.into_iter().map(|(member, source)| async move {
            let theirs = timeout(BLOCK_TIMEOUT, newest_up_to(&source, tip.number)).await.ok()?.ok()?;
            Some((member, theirs))
        });
        let evidence: Vec<(ReplicaId, Tip)> = join_all(asked).await.into_iter().flatten().collect();
        let comparing = spawn_blocking(move || missed_move::is_contradicted(&Headers(&ledger), me, &evidence, &view));
        comparing.await.ok()?
    }

    /// Has `group` stopped ordering the channel? True if our own ledger or the other orderers prove a move to other
    /// consenters.
    async fn has_ended(&self, id: &ChannelId, channel: &JoinedChannel, group: GroupId) -> anyhow::Result<bool> {
        // During a takeover from Fabric's orderers, a group with a quorum supplies the later blocks itself, so no
        // search is needed.
        if Mark::is_asking(self.store.marked(id)?) && self.hosting.find(group).is_some_and(|hosted| hosted.has_quorum())
        {
            return Ok(false);
        }
        let (ledger, opened, collects) =
            (Arc::clone(&channel.ledger), channel.opened_at.number, self.hosting.collects());
        let reading = spawn_blocking(move || {
            let next = if collects { ledger.certified_height() } else { ledger.height() };
            let is_configured_since = last_config(&ledger, ledger.height().saturating_sub(1))? > opened;
            let spans = if is_configured_since { consenter_spans(&ledger)? } else { Vec::new() };
            let moves = spans.iter().map(|span| span.founded_at.number);
            anyhow::Ok((missed_move::by_own_ledger(opened, next, moves), VerifiedChain::below(&ledger, next.max(1))?))
        });
        let (has_ended, known) = reading.await.context("reading the ledger")??;
        if let Some(has_ended) = has_ended {
            return Ok(has_ended);
        }
        let config = known.config().context("the ledger is empty")?;
        let (sources, old) =
            (self.puller.endpoints_and_consenters(config), group_of(config).map_err(anyhow::Error::msg)?);
        let member_at = |address| old.replica_of(missed_move::consenter_at(old.consenters(), address)?);
        let asked = sources.iter().map(|source| move_behind(source, &known).map(|answer| (source.name(), answer)));
        let (mut asked, mut reports) = (asked.collect::<FuturesUnordered<_>>(), MoveReports::default());
        let any = async {
            while let Some((address, answer)) = asked.next().await {
                match answer {
                    Ok(Some(evidence)) if reports.hear(member_at(address), evidence, old.view()) => return true,
                    Ok(_) => {}
                    Err(error) => tracing::debug!(error = format!("{error:#}"), "asked where a channel is ordered"),
                }
            }
            false
        };
        timeout(SEARCH_TIMEOUT, any).await.context(
            "the orderers' headers take too long. If the channel has moved, remove it here and join it with its newest \
             config block",
        )
    }
}

/// This orderer's block with that number, or its newest if it has fewer.
async fn newest_up_to(source: &Source, number: u64) -> anyhow::Result<Tip> {
    let newest = Seek { from: Position::Newest, to: Position::Newest, content: Content::HeadersWithSignatures };
    let mut blocks = source.open(newest, ANSWER_TIMEOUT).await?;
    let mut header = single_block(&mut blocks).await?.header.context("a block without a header")?;
    if header.number > number {
        blocks.seek(Seek::range(number, number).with_content(Content::HeadersWithSignatures)).await?;
        header = single_block(&mut blocks).await?.header.context("a block without a header")?;
    }
    Ok(Tip { number: header.number, header_hash: header.hash() })
}

/// Asks an orderer for its first config block after the `known` chain that changes the consenters, and verifies that
/// block.
async fn move_behind(source: &Source, known: &VerifiedChain) -> anyhow::Result<Option<MoveEvidence>> {
    let (next, known_config) = (known.next(), known.config().context("the ledger is empty")?);
    let newest = Seek { from: Position::Newest, to: Position::Newest, content: Content::HeadersWithSignatures };
    let mut blocks = source.open(newest, ANSWER_TIMEOUT).await?;
    let mut numbers: Vec<u64> = Vec::new();
    let mut at = last_config_index(&single_block(&mut blocks).await?)?;
    while at >= next {
        anyhow::ensure!(numbers.last().is_none_or(|later| at < *later), "config blocks in no order");
        numbers.push(at);
        let Some(before) = at.checked_sub(1) else { break };
        blocks.seek(Seek::range(before, before).with_content(Content::HeadersWithSignatures)).await?;
        at = last_config_index(&single_block(&mut blocks).await?)?;
    }
    let mut showing = MoveVerifier::new(known_config.clone());
    for number in numbers.into_iter().rev() {
        blocks.seek(Seek::range(number, number)).await?;
        let block = single_block(&mut blocks).await?;
        if let Some(evidence) = showing.advance(number, &block).map_err(anyhow::Error::msg)? {
            follows(&mut blocks, known, &block.header.unwrap_or_default()).await?;
            return Ok(Some(evidence));
        }
    }
    Ok(None)
}

/// Checks, header by header, that the block with header `last` descends from the `known` chain.
async fn follows(blocks: &mut DeliverClient, known: &VerifiedChain, last: &BlockHeader) -> anyhow::Result<()> {
    let (mut previous, mut next) = (known.previous_hash(), known.next());
    blocks.seek(Seek::range(next, last.number).with_content(Content::HeadersWithSignatures)).await?;
    while let Some(block) = timeout(ANSWER_TIMEOUT, blocks.next()).await?? {
        let header = block.header.context("a block without a header")?;
        let is_linked = previous.is_none_or(|hash| header.previous_hash == hash[..]);
        anyhow::ensure!(header.number == next && is_linked, "block {next} does not follow the chain that is here");
        (previous, next) = (Some(header.hash()), next + 1);
    }
    anyhow::ensure!(next == last.number + 1 && previous == Some(last.hash()), "the config block does not follow");
    Ok(())
}

/// How often a consenter checks whether its group still works on the channel.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// How long one search for a missed move may take, over all orderers.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(600);
