//! Frontends inside this process, as in the thesis: the load generator itself is a client of Mod-SMaRt.
//!
//! They are those of `frontend-shim`, used as a library: they dial the nodes, submit envelopes without verifying
//! signatures, and collect certified blocks into their own ledgers. The ledgers are in a temporary folder that is
//! removed after the load.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use block_store::group::{OrderingGroup, ordering_group_after};
use block_store::ledger::{Ledger, LedgerOptions};
use fabric_channel::ChannelConfig;
use fabric_proto::common::Block;
use frontend_client::message::Bodies;
use frontend_shim::channels::{Channel, Channels};
use frontend_shim::links::frontend::{Frontend, FrontendHandle, FrontendSetup, NodeAddress, NodeEndpoint};
use futures::future::join_all;
use mod_smart::Limits;
use prost::Message as _;
use replica_host::net::directory::Directory;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::loadgen::chain::Cutting;
use crate::loadgen::limits::{CAUGHT_UP_AFTER, DIRECT_LEDGER_CACHE_BYTES_MAX, OPENING_TIMEOUT, WATCH_INTERVAL};
use crate::loadgen::target::Inside;

/// Some frontends, which serve the same channels.
pub(crate) struct DirectFrontends {
    pub(crate) frontends: Vec<DirectFrontend>,
    /// Removed when this is dropped.
    _folder: TempDir,
}

/// One of them.
pub(crate) struct DirectFrontend {
    pub(crate) handle: FrontendHandle,
    /// In the order in which they were given.
    pub(crate) channels: Vec<Arc<Channel>>,
    /// Where their chains ended before the load: number of the next block, and hash of the last one's header.
    pub(crate) ends: Vec<(u64, [u8; 32])>,
    _registry: Channels,
}

impl DirectFrontends {
    /// Starts so many for channels that begin with these blocks, and waits until they take envelopes and have all
    /// blocks.
    ///
    /// # Errors
    /// A genesis block is none, channels have other consenters than the first, or the nodes are not in reach.
    pub(crate) async fn start(count: usize, inside: &Inside) -> anyhow::Result<Self> {
        let folder = tempfile::Builder::new().prefix("loadgen-").tempdir().context("no temporary folder")?;
        let start = |index: usize| start(&folder.path().join(format!("f{index}")), inside);
        let mut frontends = (0..count).map(start).collect::<anyhow::Result<Vec<_>>>()?;
        for frontend in &mut frontends {
            frontend.wait_until_ready().await?;
        }
        Ok(Self { frontends, _folder: folder })
    }

    /// How blocks of the first channel are cut now.
    pub(crate) fn cutting(&self) -> Option<Cutting> {
        let config = self.frontends.first()?.channels.first()?.config();
        Some(Cutting::of(&config))
    }

    /// Ends all of them.
    pub(crate) async fn stop(&self) {
        for frontend in &self.frontends {
            frontend.handle.stop().await;
        }
    }
}

impl DirectFrontend {
    async fn wait_until_ready(&mut self) -> anyhow::Result<()> {
        for channel in &self.channels {
            let id = channel.id();
            let opened = timeout(OPENING_TIMEOUT, self.handle.wait_until_taking(id)).await;
            opened.with_context(|| {
                let seconds = OPENING_TIMEOUT.as_secs();
                format!("channel {id}: not enough nodes let a frontend of this process in within {seconds} s")
            })?;
        }
        // Together, because each takes a while even if it has nothing to collect.
        join_all(self.channels.iter().map(|channel| wait_until_caught_up(channel))).await;
        for channel in &self.channels {
            let id = channel.id();
            let last = channel.ledger().certified_height() - 1;
            let block =
                channel.ledger().read(last)?.with_context(|| format!("channel {id}: block {last} is missing"))?;
            self.ends.push((last + 1, block.header.hash()));
        }
        Ok(())
    }
}

/// A chain that does not grow has been collected to its end. If others load it meanwhile, it is looked at from
/// anywhere.
async fn wait_until_caught_up(channel: &Channel) {
    let (since, mut last) = (Instant::now(), (0, Instant::now()));
    while last.1.elapsed() < CAUGHT_UP_AFTER && since.elapsed() < CATCH_UP_MAX {
        let height = channel.ledger().certified_height();
        if height != last.0 {
            last = (height, Instant::now());
        }
        sleep(WATCH_INTERVAL).await;
    }
}

fn start(folder: &Path, Inside { genesis, identity, enrolment, settings }: &Inside) -> anyhow::Result<DirectFrontend> {
    let registry = Channels::new()?;
    let mut group: Option<OrderingGroup> = None;
    let mut channels = Vec::new();
    for (index, block) in genesis.iter().enumerate() {
        let config = ChannelConfig::from_block(&Block::decode(block.clone()).context("not a block")?)?;
        let of_channel = ordering_group_after(&config, 0, settings)?;
        let first = group.get_or_insert_with(|| of_channel.clone());
        ensure!(first.id() == of_channel.id(), "channel {} has other consenters", config.channel_id());
        let options = LedgerOptions { cache_bytes_max: DIRECT_LEDGER_CACHE_BYTES_MAX, ..LedgerOptions::default() };
        let ledger = Ledger::open_with(&folder.join(index.to_string()), options)?;
        ledger.append(0, block.clone())?;
        channels.push(registry.add(config, Arc::new(ledger))?);
    }
    let group = group.context("no channel")?;
    let followed = registry.clone();
    let in_force = move || followed.list().iter().map(|channel| channel.config()).collect();
    let directory = Arc::new(Directory::following(&group, BTreeMap::new(), in_force));
    let node = |replica| NodeEndpoint { replica, address: NodeAddress::Dial(Arc::clone(&directory)) };
    let handle = Frontend::start(FrontendSetup {
        nodes: group.view().replicas().map(node).collect(),
        group,
        identity: identity.clone(),
        enrolment: enrolment.clone(),
        bodies: Bodies::Pushed,
        session_window: Limits::default().session_window,
    })?;
    for channel in &channels {
        handle.add_channel(Arc::clone(channel))?;
    }
    Ok(DirectFrontend { handle, channels, ends: Vec::new(), _registry: registry })
}

/// A longer chain than this takes is followed while the load runs.
const CATCH_UP_MAX: Duration = Duration::from_secs(600);
