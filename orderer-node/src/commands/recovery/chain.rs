//! One channel in a recovery: its ledger at the stopped node, and its part of the operators' shared folder.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context as _;
use block_store::consenter_history::{config_of, consenter_spans, last_config, span_of};
use block_store::group::{OrderingGroup, ordering_group_after};
use block_store::ledger::{Ledger, Scrub, Tip};
use channel_life::recovery::is_by_recovery;
use fabric_channel::recovery::{ChainEnd, Proposal};
use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use prost::Message as _;
use replica_host::settings::GroupSettings;

use super::exchange::Exchange;
use super::request::Step;
use super::stopped_node::StoppedNode;
use crate::commands::stopped::say;
use crate::data_folder::join_block::JoinBlock;

pub(super) struct Chain {
    pub(super) join: JoinBlock,
    pub(super) ledger: Ledger,
    /// Where the ledger is.
    pub(super) dir: PathBuf,
    pub(super) exchange: Exchange,
    settings: GroupSettings,
    said_once: Mutex<BTreeSet<String>>,
}

impl Chain {
    pub(super) fn open(node: &StoppedNode, id: &ChannelId, step: Step) -> anyhow::Result<Self> {
        // Lock the operators' shared folder before opening the ledger, because another operator may hold that lock.
        let exchange = Exchange::open(&node.request.folder, id)?;
        let join = JoinBlock::decode(node.store.read(id)?).map_err(anyhow::Error::msg)?;
        let dir = node.config.data_dir.join("ledger").join(id.as_str());
        let ledger = Ledger::open_mending(&dir)?;
        // Scan the whole ledger during `gather`, so that damage is found while the sources that can repair it are at
        // hand.
        let mut scrub = Scrub::begin();
        while step == Step::Gather && ledger.scrub(&mut scrub, u64::MAX)?.is_some() {}
        if join.number == 0 {
            ledger.append(0, join.encoded.clone()).context("the ledger does not begin with the join block")?;
            if ledger.lost().first().is_some_and(|run| run.start == 0) {
                ledger.mend(std::slice::from_ref(&join.encoded))?;
            }
        }
        let settings = node.config.group_settings.clone();
        let chain = Self { join, ledger, dir, exchange, settings, said_once: Mutex::default() };
        if let Some(damage) = chain.ledger.damage_report().damage {
            chain.say(format!("this node's ledger is damaged: {damage}"));
        }
        Ok(chain)
    }

    /// Fails if damage has hit a config block or one of the newest blocks. A recovery can do without any other block.
    pub(super) fn check_damage(&self) -> anyhow::Result<()> {
        let Some(damage) = self.ledger.damage_report().damage else { return Ok(()) };
        let mut newest = self.ledger.certified_height().saturating_sub(1)..self.ledger.height();
        anyhow::ensure!(
            newest.all(|number| self.block(number).is_ok()) && consenter_spans(&self.ledger).is_ok(),
            "this node's ledger lacks a configuration or one of its newest blocks ({damage}): name a source that has \
             them (docs/disaster-recovery.md#when-something-goes-wrong)"
        );
        Ok(())
    }

    pub(super) fn id(&self) -> &ChannelId {
        self.join.config.channel_id()
    }

    pub(super) fn say(&self, line: impl Display) {
        say(self.id(), line);
    }

    /// Prints a line only the first time. A finding recurs when a source is read again.
    pub(super) fn say_once(&self, line: &str) {
        if self.said_once.lock().unwrap_or_else(PoisonError::into_inner).insert(line.to_owned()) {
            self.say(line);
        }
    }

    pub(super) fn block(&self, number: u64) -> anyhow::Result<Block> {
        let stored = self.ledger.read(number)?.with_context(|| format!("block {number} is not in the ledger"))?;
        Ok(Block::decode(stored.encoded())?)
    }

    /// The end of the chain before block `next`.
    pub(super) fn end_before(&self, next: u64) -> anyhow::Result<ChainEnd> {
        let newest = next.checked_sub(1).context("no block comes before block 0")?;
        let previous_hash = self.block(newest)?.header.unwrap_or_default().hash();
        let last_config = last_config(&self.ledger, newest)?;
        Ok(ChainEnd { next, previous_hash, last_config, config: Arc::new(config_of(&self.ledger, last_config)?) })
    }

    /// The proposed recovery blocks in the operators' shared folder, checked against this node's certified chain.
    pub(super) fn proposal(&self) -> anyhow::Result<Proposal> {
        let blocks = self.exchange.proposal()?.context("the folder holds no proposal: run `propose` first")?;
        let first = blocks.first().and_then(|block| block.header.as_ref()).context("the proposal is empty")?.number;
        let height = self.ledger.certified_height();
        anyhow::ensure!(first <= height, "the proposal begins at block {first}, and no source has block {height}");
        let proposal = Proposal::check(self.end_before(first)?, blocks).context("the proposal is not valid")?;
        // If the last proposed block is certified already, it must be a recovery block. Otherwise any earlier change of
        // consenters would pass for a proposal.
        let last = tip_of(proposal.end());
        let is_stored =
            last.number < height && self.block(last.number)?.header.is_some_and(|it| it.hash() == last.header_hash);
        anyhow::ensure!(
            !is_stored || self.recovered()?.is_some(),
            "the proposal is not valid: block {} is no recovery block",
            last.number
        );
        Ok(proposal)
    }

    /// The proposed recovery block, if this node has stored it with its certificate.
    pub(super) fn recovered(&self) -> anyhow::Result<Option<Tip>> {
        // Ignore an unreadable proposal here. The step that needs it reports what is wrong with the file.
        let blocks = self.exchange.proposal().ok().flatten();
        let Some(header) = blocks.and_then(|mut blocks| blocks.pop()?.header) else { return Ok(None) };
        let stored = self.ledger.read(header.number)?.filter(|stored| stored.certified && stored.header == header);
        let is_recovered = stored.is_some() && is_by_recovery(&self.block(header.number)?);
        Ok(is_recovered.then(|| Tip { number: header.number, header_hash: header.hash() }))
    }

    /// The group whose members sign each block of a proposal, and last the group that goes on after it.
    pub(super) fn groups(&self, proposal: &Proposal) -> anyhow::Result<Vec<OrderingGroup>> {
        let first = proposal.blocks().first().context("the proposal is empty")?;
        let spans = consenter_spans(&self.ledger)?;
        let moves = span_of(&spans, first.header.number).map_or(0, |span| span.moves);
        let mut group = ordering_group_after(&first.config, moves, &self.settings)?;
        let mut groups = Vec::new();
        for config in proposal.blocks().iter().map(|it| &it.config).chain([&proposal.end().config]) {
            if !group.is_of(config) {
                group = group.coming(config)?;
            }
            groups.push(group.clone());
        }
        Ok(groups)
    }
}

/// The newest block of a chain with this end.
pub(super) const fn tip_of(end: &ChainEnd) -> Tip {
    Tip { number: end.next.saturating_sub(1), header_hash: end.previous_hash }
}
