//! A network as a client sees it: the endpoints of its nodes, with their status reports.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use block_store::ledger::Heights;
use bytes::Bytes;
use frontend_shim::links::counters::FrontendCounters;
use frontend_shim::status::StatusReport;
use orderer_node::client::{Endpoint, EnvelopeFactory};
use orderer_node::status::OrderingReport;

use crate::process::POLL;
use crate::verifier::Verifier;

/// A node, by its id in the channel.
pub type NodeId = u32;

/// A network with one channel.
#[derive(Clone, Debug)]
pub struct Site {
    pub(crate) genesis: Bytes,
    pub(crate) user: EnvelopeFactory,
    pub(crate) access: BTreeMap<NodeId, NodeAccess>,
}

/// The address and the sockets of one node or standalone frontend.
#[derive(Clone, Debug)]
pub(crate) struct NodeAccess {
    /// `host:port`.
    pub(crate) address: String,
    /// The authority of its server certificate, PEM.
    pub(crate) authority: PathBuf,
    pub(crate) broadcast_socket: PathBuf,
    pub(crate) status_socket: PathBuf,
}

impl Site {
    /// All ids.
    #[must_use]
    pub fn ids(&self) -> Vec<NodeId> {
        self.access.keys().copied().collect()
    }

    /// Where a node listens, `host:port`.
    #[must_use]
    pub fn address(&self, id: NodeId) -> String {
        self.access.get(&id).map(|access| access.address.clone()).unwrap_or_default()
    }

    /// How clients reach a node.
    ///
    /// # Errors
    /// There is no such node, or the authority's certificate cannot be read.
    pub fn endpoint(&self, id: NodeId) -> anyhow::Result<Endpoint> {
        let access = self.access(id)?;
        Ok(Endpoint::tls(&access.address, &access.authority, None)?)
    }

    /// How programs on the same machine reach a node.
    ///
    /// # Errors
    /// There is no such node.
    pub fn unix_endpoint(&self, id: NodeId) -> anyhow::Result<Endpoint> {
        Ok(Endpoint::unix(&self.access(id)?.broadcast_socket))
    }

    /// The Unix socket of a node's status.
    ///
    /// # Errors
    /// There is no such node.
    pub fn status_socket(&self, id: NodeId) -> anyhow::Result<&Path> {
        Ok(&self.access(id)?.status_socket)
    }

    /// Somebody whom the channel knows.
    #[must_use]
    pub const fn user(&self) -> &EnvelopeFactory {
        &self.user
    }

    /// The genesis block's bytes.
    #[must_use]
    pub const fn genesis(&self) -> &Bytes {
        &self.genesis
    }

    /// A verifier that expects block 1.
    ///
    /// # Errors
    /// The genesis block is none.
    pub fn verifier(&self) -> anyhow::Result<Verifier> {
        Ok(Verifier::from_genesis(&self.genesis)?)
    }

    /// What a node says about itself.
    ///
    /// # Errors
    /// It does not answer in time.
    pub async fn status(&self, id: NodeId) -> anyhow::Result<StatusReport> {
        let socket = self.status_socket(id)?;
        let answer = tokio::time::timeout(Duration::from_secs(15), frontend_shim::status::fetch(socket)).await;
        Ok(answer.with_context(|| format!("node {id} does not answer on {}", socket.display()))??)
    }

    /// What a node says about its ordering group.
    ///
    /// # Errors
    /// It does not answer, or says nothing about it.
    pub async fn ordering(&self, id: NodeId) -> anyhow::Result<OrderingReport> {
        let report = self.status(id).await?;
        let groups: Vec<OrderingReport> = serde_json::from_value(section(&report, "ordering")?.clone())?;
        groups.into_iter().next().context("no ordering group")
    }

    /// What the frontend inside a node has counted since the node started.
    ///
    /// # Errors
    /// It does not answer, or has no frontend.
    pub async fn frontend(&self, id: NodeId) -> anyhow::Result<FrontendCounters> {
        let report = self.status(id).await?;
        let frontends: Vec<FrontendCounters> = serde_json::from_value(section(&report, "frontends")?.clone())?;
        frontends.into_iter().next().context("no frontend")
    }

    /// How many blocks clients of a node can see.
    ///
    /// # Errors
    /// It does not answer.
    pub async fn height(&self, id: NodeId) -> anyhow::Result<u64> {
        Ok(self.heights(id).await?.certified)
    }

    /// How many blocks a node has stored, and how many of them its clients can see.
    ///
    /// # Errors
    /// It does not answer.
    pub async fn heights(&self, id: NodeId) -> anyhow::Result<Heights> {
        let report = self.status(id).await?;
        let channel = report.channels.iter().find(|channel| channel.id == self.user.channel().as_str());
        let channel = channel.context("the channel is not joined")?;
        Ok(Heights { height: channel.height, certified: channel.certified_height })
    }

    /// Does a node take envelopes?
    pub async fn is_open(&self, id: NodeId) -> bool {
        let Ok(report) = self.status(id).await else { return false };
        report.channels.iter().any(|channel| channel.id == self.user.channel().as_str() && channel.state == "open")
    }

    /// Waits until a node's clients see so many blocks.
    ///
    /// # Errors
    /// It takes too long.
    pub async fn wait_for_height(&self, id: NodeId, height: u64) -> anyhow::Result<()> {
        wait_until(&format!("node {id} reaches height {height}"), async || {
            Ok(self.height(id).await.is_ok_and(|found| found >= height))
        })
        .await
    }

    /// Waits until all nodes are equally high and stay so, and nothing waits to be ordered or certified; says how high.
    /// What still waits after a long time without a new block is not waited for: see [`Site::pending`].
    ///
    /// # Errors
    /// The heights stay different, or do not settle.
    pub async fn wait_until_quiet(&self, ids: &[NodeId]) -> anyhow::Result<u64> {
        let (mut since, mut least_lag) = (Instant::now(), u64::MAX);
        let (mut last, mut unchanged_since, mut idle_since) = (BTreeMap::new(), since, since);
        while since.elapsed() < STEP_TIMEOUT {
            // Only the time before the heights are read counts: on a busy machine the answers themselves take long.
            let (pending, asked) = (self.pending(ids).await, Instant::now());
            let mut heights = BTreeMap::new();
            for &id in ids {
                heights.insert(id, self.heights(id).await.ok());
            }
            if heights != last {
                (last, unchanged_since) = (heights, Instant::now());
            }
            let first = last.values().next().copied().flatten().context("nobody answers")?;
            // A node that gains on the others is waited for: on a busy machine, catching up may take minutes.
            let certified = || last.values().map(|it| it.map_or(0, |it| it.certified));
            let lag = certified().max().unwrap_or(0) - certified().min().unwrap_or(0);
            if lag < least_lag {
                (since, least_lag) = (asked, lag);
            }
            let is_equal = last.values().all(|it| it.is_some_and(|it| it.certified == first.certified));
            let is_certified = last.values().flatten().all(|it| it.certified == it.height);
            // A request that has just been ordered lies in an open cut, however long the heights have stood before.
            if pending > 0 || !is_certified {
                idle_since = Instant::now();
            }
            let is_quiet = asked >= idle_since.max(unchanged_since) + QUIET_AFTER;
            if is_equal && (is_quiet || asked >= unchanged_since + STUCK_AFTER) {
                return Ok(first.certified);
            }
            tokio::time::sleep(POLL).await;
        }
        bail!("the nodes do not settle at one height: {last:?}")
    }

    /// How many requests wait to be ordered, at all of these nodes together.
    pub async fn pending(&self, ids: &[NodeId]) -> usize {
        let mut pending = 0;
        for &id in ids {
            pending += self.ordering(id).await.map_or(0, |ordering| ordering.pending_requests);
        }
        pending
    }

    fn access(&self, id: NodeId) -> anyhow::Result<&NodeAccess> {
        self.access.get(&id).with_context(|| format!("there is no node {id}"))
    }
}

/// A section of a report.
///
/// # Errors
/// There is none of that name.
pub fn section<'a>(report: &'a StatusReport, name: &str) -> anyhow::Result<&'a serde_json::Value> {
    report.sections.get(name).with_context(|| format!("the report has no section {name}"))
}

/// Asks again and again until the answer is yes.
///
/// # Errors
/// It stays no for too long, or asking fails.
pub async fn wait_until(what: &str, mut is_so: impl AsyncFnMut() -> anyhow::Result<bool>) -> anyhow::Result<()> {
    let since = Instant::now();
    while !is_so().await? {
        if since.elapsed() > STEP_TIMEOUT {
            bail!("after {} s it is not so that {what}", STEP_TIMEOUT.as_secs());
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

/// Bounds a whole loop. A deadline for each turn does not: a node that keeps sending something else would hold the test
/// for ever.
///
/// # Panics
/// It takes several times the [`STEP_TIMEOUT`].
pub async fn in_time<T>(what: &str, waiting: impl Future<Output = T>) -> T {
    let limit = 5 * STEP_TIMEOUT;
    let ended = tokio::time::timeout(limit, waiting).await;
    ended.unwrap_or_else(|_| panic!("after {} s it is not so that {what}", limit.as_secs()))
}

/// How long a test waits for what should take a second or two.
pub const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// Longer than a decision waits for a slow disk, and its open cut to be cut by time.
const QUIET_AFTER: Duration = Duration::from_millis(1_500);
/// Longer than anything that a node does again and again when it waits for something.
const STUCK_AFTER: Duration = Duration::from_secs(15);
