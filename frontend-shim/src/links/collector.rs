//! Turns the signed headers and bodies that nodes push into certified blocks, with one task for each channel.
//!
//! The collector works on the lowest uncertified block. Once its header is certified ([`frontend_client::tally`]) the
//! block needs a body. If a node of this process orders the channel, the body comes from the ledger, which that node
//! shares with the frontend. Otherwise it must be a pushed body that matches the header's hash
//! ([`frontend_client::body_search`]). A faulty or silent node is logged and counted, and has no other effect. A block
//! is verified under the configuration of the last config block before it.
//!
//! Blocks are stored on a blocking thread. On a busy machine the trip to that thread and back takes longer than the
//! work. So the whole collector moves there, and stays while further blocks are ready. It never waits for a block on
//! that thread.

mod assembly;
mod error;
mod signers;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use block_store::certificate::{PushVerifier, Signed, VerifierError, slot0};
use block_store::consenter_history::{HistoryError, config_of};
use block_store::group::OrderingGroup;
use block_store::ledger::{Heights, Ledger, StoredBlock};
use blockcutter::update_rule::Signers;
use bytes::Bytes;
use fabric_channel::ChannelConfig;
use frontend_client::body_search::{BodySearch, SourceTimings, search};
use frontend_client::limits::{LEDGER_RETRY_AFTER, WINDOW_BLOCKS_MAX, WINDOW_BLOCKS_MIN, WINDOW_BYTES};
use frontend_client::message::{Bodies, Push, body_source};
use frontend_client::misbehaviour::Misbehaviour;
use frontend_client::tally::{Certified, Tally};
use mod_smart::{FrontendId, ReplicaId, Voters};
use replica_host::log::pace::LogPace;
use replica_host::stages::Stage;
use replica_host::work_pool::blocking::spawn_blocking;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::assembly::{assemble, check_body};
pub(crate) use self::error::CollectorError;
use crate::channels::{Channel, ChannelState};
use crate::links::inbox::Inbox;

/// Gathers the nodes' signatures and the body of each block of one channel, and stores the certified block in the
/// ledger.
pub(crate) struct Collector {
    inbox: Arc<Inbox>,
    channel: Arc<Channel>,
    group: Arc<OrderingGroup>,
    frontend: FrontendId,
    bodies: Bodies,
    verifier: PushVerifier,
    number: u64,
    phase: Phase,
    timings: SourceTimings,
    /// The bytes that each node had sent when the collector began to wait for a block's body, or when that wait last
    /// timed out. Growth since then shows that a node is still sending, and not silent.
    received_bytes: Vec<u64>,
    /// An estimate of the size of block bodies, which sets how many blocks the nodes may push ahead. It is the recent
    /// maximum, decaying by an eighth with each pushed body.
    usual_body_bytes: usize,
    /// When the collector next tells the nodes up to which block they may push.
    credit_due: Instant,
    error_pace: LogPace,
    stats: Arc<CollectorStats>,
}

/// Counts of a channel's blocks, for the status page.
#[derive(Debug, Default)]
pub(crate) struct CollectorStats {
    pub(crate) certified: AtomicU64,
    pub(crate) bodies_fetched: AtomicU64,
    pub(crate) stopped: std::sync::OnceLock<String>,
}

/// What the lowest uncertified block is waiting for.
enum Phase {
    /// The block waits for signatures.
    Tallying(Tally<Signed>),
    /// The header has enough signatures, and the block waits for its body.
    Certified(Arc<Certified<Signed>>, Option<BodySearch>),
}

/// The arguments of [`Collector::new`].
pub(crate) struct CollectorSetup {
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) group: Arc<OrderingGroup>,
    pub(crate) frontend: FrontendId,
    pub(crate) bodies: Bodies,
    pub(crate) stats: Arc<CollectorStats>,
}

/// The next block, when it has its signatures and a body.
struct Ready {
    certified: Arc<Certified<Signed>>,
    body: Body,
}

/// Where the body of the next block comes from. The body has not been compared with the certified header yet.
enum Body {
    /// The block is in the ledger already, stored by the node that shares the ledger or before a restart.
    Stored,
    /// The node in this process has built and signed the block ahead of the consensus decision, and has not stored it
    /// yet.
    Tentative(Bytes),
    /// A node has pushed the body.
    Pushed { replica: ReplicaId, body: Bytes, found: Instant },
}

impl Collector {
    /// A collector for a channel whose ledger holds at least the genesis block.
    pub(crate) fn new(setup: CollectorSetup) -> Result<Self, CollectorError> {
        let CollectorSetup { inbox, group, frontend, bodies, stats } = setup;
        let channel = inbox.channel().clone();
        let number = channel.ledger().certified_height();
        let (verifier, config, tally) = start_at(channel.ledger(), number, &group)?;
        // Put the ledger's newest configuration in force, because the channel may have been added with an older one,
        // that of its first block.
        on_config(&channel, bodies, config);
        channel.change_signers(Signers::listen);
        let timings = SourceTimings::new(inbox.nodes().len());
        let (phase, received_bytes) = (Phase::Tallying(tally), vec![0; inbox.nodes().len()]);
        let (usual_body_bytes, credit_due) = (0, Instant::now());
        Ok(Self {
            inbox,
            channel,
            group,
            frontend,
            bodies,
            verifier,
            number,
            phase,
            timings,
            received_bytes,
            usual_body_bytes,
            credit_due,
            error_pace: LogPace::default(),
            stats,
        })
    }

    /// Collects blocks until `stop`. A lasting failure ends the collector, and marks the channel as errored.
    pub(crate) async fn run(self, stop: CancellationToken) {
        let (channel, stats) = (self.channel.clone(), self.stats.clone());
        tokio::select! {
            () = stop.cancelled() => {}
            ended = self.collect(&stop) => if let Err(error) = ended {
                tracing::error!("channel {}: no more blocks are collected: {error}", channel.id());
                channel.enter_state(ChannelState::Errored);
                // Keep the first error as the reason why the collector stopped.
                let _ = stats.stopped.set(error.to_string());
            }
        }
    }

    /// Collects and stores blocks until the channel moves to another group.
    async fn collect(mut self, stop: &CancellationToken) -> Result<(), CollectorError> {
        let mut heights = self.channel.ledger().watch();
        let last = loop {
            let outcome = match self.next_ready() {
                Ok(Some(ready)) => {
                    let stop = stop.clone();
                    let store_blocks = move || {
                        let stored = Stage::Collect.within(|| self.store_while_ready(ready, &stop));
                        (self, stored)
                    };
                    let (collector, stored) = spawn_blocking(store_blocks).await.map_err(|_| CollectorError::Ended)?;
                    self = collector;
                    self.inbox.extend_credit();
                    stored
                }
                Ok(None) => {
                    self.wait(&mut heights).await;
                    Ok(())
                }
                Err(error) => Err(error),
            };
            match outcome {
                Ok(()) => {}
                Err(CollectorError::PushVerifier(VerifierError::Moved(number))) => break number,
                Err(error) => self.pause_if_transient(error).await?,
            }
        };
        tracing::info!("channel {}: other nodes order it after block {last}", self.channel.id());
        // The channel has moved to other consenters. Put the configuration of its last block here in force, because the
        // rest of the process learns of the move only from that configuration.
        let config = loop {
            match config_of(self.channel.ledger(), last) {
                Ok(config) => break config,
                Err(error) => self.pause_if_transient(error.into()).await?,
            }
        };
        on_config(&self.channel, self.bodies, config);
        Ok(())
    }

    /// Logs a transient error and pauses. Returns any other error.
    async fn pause_if_transient(&mut self, error: CollectorError) -> Result<(), CollectorError> {
        if !error.is_transient() {
            return Err(error);
        }
        replica_host::paced!(self.error_pace, error!("channel {}: {error}; trying again", self.channel.id()));
        tokio::time::sleep(LEDGER_RETRY_AFTER).await;
        Ok(())
    }

    async fn wait(&mut self, heights: &mut watch::Receiver<Heights>) {
        let deadline = match &self.phase {
            Phase::Certified(_, Some(search)) => search.deadline().min(self.credit_due),
            _ => self.credit_due,
        };
        tokio::select! {
            () = self.inbox.changed() => {}
            _ = heights.changed() => {}
            () = tokio::time::sleep_until(deadline.into()) => {}
        }
        // Tell the nodes again at regular times up to which block they may push, however often the collector is woken.
        // A node that lags may have missed the last such message.
        let now = Instant::now();
        if now >= self.credit_due {
            self.inbox.extend_credit();
            self.credit_due = now + CREDIT_INTERVAL;
        }
    }

    /// Skips the blocks that are certified already. A node that fetches blocks into the shared ledger stores their
    /// certificates too.
    fn skip_certified(&mut self) -> Result<(), CollectorError> {
        let number = self.channel.ledger().certified_height();
        if number <= self.number {
            return Ok(());
        }
        let (verifier, config, tally) = start_at(self.channel.ledger(), number, &self.group)?;
        self.verifier = verifier;
        on_config(&self.channel, self.bodies, config);
        self.inbox.skip_to(number, self.window_blocks());
        self.number = number;
        self.phase = Phase::Tallying(tally);
        // Tell the nodes the new range at once, because no node pushes blocks that it has not been allowed to.
        self.inbox.extend_credit();
        Ok(())
    }

    /// Counts the signatures of the next block, and looks for its body. Returns the block once it has both.
    fn next_ready(&mut self) -> Result<Option<Ready>, CollectorError> {
        self.skip_certified()?;
        let pushes = self.inbox.of_next();
        if let Phase::Tallying(tally) = &mut self.phase {
            if self.group.view().is_any_correct(pushes.iter().map(|(replica, _)| *replica).collect()) {
                self.channel.trace_decided(self.number);
            }
            let report =
                |replica, misbehaviour, what: &str| report(&self.inbox, self.number, replica, misbehaviour, what);
            let pushed = pushes.iter().map(|(replica, push)| (*replica, push));
            let Some(certified) = tally.count(pushed, &self.verifier, report) else { return Ok(None) };
            self.phase = Phase::Certified(Arc::new(certified), None);
            signers::learn(&self.channel, &self.group, &self.verifier, self.number, &pushes);
        }
        let Phase::Certified(certified, _) = &self.phase else { return Ok(None) };
        let certified = certified.clone();
        let body = if self.channel.ledger().height() > self.number {
            Some(Body::Stored)
        } else if self.bodies == Bodies::SharedLedger {
            self.tentative_body(&certified)
        } else {
            self.pushed_body(&certified, &pushes)
        };
        Ok(body.map(|body| Ready { certified, body }))
    }

    /// The body of the next block, if the node in this process has built it ahead of the consensus decision and its
    /// header is the certified one. This is needed only if the block is certified before that node has decided and
    /// stored it.
    fn tentative_body(&self, certified: &Certified<Signed>) -> Option<Body> {
        let hash = certified.header_hash(self.number);
        let blocks = self.channel.tentative().from(self.number);
        let block = blocks.first().filter(|it| it.header.number == self.number && it.header_hash == hash)?;
        Some(Body::Tentative(block.data.clone()))
    }

    /// Finds a pushed body whose push names the data hash of the certified header. If there is none, asks a node for
    /// the body.
    fn pushed_body(&mut self, certified: &Certified<Signed>, pushes: &[(ReplicaId, Push)]) -> Option<Body> {
        let (now, source) = (Instant::now(), body_source(self.frontend, self.number, self.group.view()));
        if let Phase::Certified(_, seeking @ None) = &mut self.phase {
            *seeking = Some(search(source, &self.timings, now));
            busy_nodes(&self.inbox, &mut self.received_bytes);
        }
        let mut matching = pushes.iter().filter(|(_, push)| push.data_hash == certified.data_hash);
        let body = matching
            .find_map(|(replica, push)| Some(Body::Pushed { replica: *replica, body: push.body.clone()?, found: now }));
        if body.is_none() {
            self.seek_body(certified, pushes.iter().map(|(replica, _)| *replica).collect(), Instant::now());
        }
        body
    }

    /// Stores `ready`, and further blocks for as long as they have their signatures and bodies. Runs on a blocking
    /// thread. Clients see each block as soon as it is stored. After an error, the collector resumes at the block that
    /// has failed.
    fn store_while_ready(&mut self, mut ready: Ready, stop: &CancellationToken) -> Result<(), CollectorError> {
        let (until, mut bytes) = (self.number + STORED_AT_ONCE_BLOCKS_MAX, 0);
        while self.store(&ready)? {
            let Some(stored) = self.advance(&ready.certified)? else { break };
            bytes += stored.encoded_len();
            if stored.config || self.number >= until || bytes >= STORED_AT_ONCE_BYTES || stop.is_cancelled() {
                break;
            }
            let Some(next) = self.next_ready()? else { break };
            ready = next;
        }
        Ok(())
    }

    /// Stores a block's signatures in the ledger, and the block if the ledger lacks it. False if a node has pushed a
    /// wrong body.
    fn store(&mut self, ready: &Ready) -> Result<bool, CollectorError> {
        let certified = &*ready.certified;
        match &ready.body {
            Body::Stored => self.certify_stored(certified)?,
            Body::Tentative(body) => self.append(certified, body)?,
            Body::Pushed { replica, body, found } => match self.append(certified, body) {
                Ok(()) => self.accept_body(*replica, body.len(), *found),
                Err(CollectorError::Body(what)) => {
                    self.reject_body(*replica, &what);
                    return Ok(false);
                }
                Err(error) => return Err(error),
            },
        }
        Ok(true)
    }

    fn certify_stored(&self, certified: &Certified<Signed>) -> Result<(), CollectorError> {
        let (ledger, number) = (self.channel.ledger(), self.number);
        // Compare the stored block with the certified header, unless the block is gone. The node in this process may
        // just have skipped it, because the other nodes have pruned it.
        if ledger.read_unless_pruned(number)?.is_some_and(|it| it.header.hash() != certified.header_hash(number)) {
            return Err(CollectorError::Diverged(number));
        }
        Ok(ledger.certify(number, slot0(certified))?)
    }

    fn append(&self, certified: &Certified<Signed>, body: &Bytes) -> Result<(), CollectorError> {
        let (ledger, number) = (self.channel.ledger(), self.number);
        let data = check_body(body, &certified.data_hash).map_err(CollectorError::Body)?;
        ledger.append(number, assemble(number, certified, data)?)?;
        Ok(ledger.certify(number, slot0(certified))?)
    }

    fn accept_body(&mut self, replica: ReplicaId, bytes: usize, found: Instant) {
        self.usual_body_bytes = (self.usual_body_bytes * 7 / 8).max(bytes);
        if let Phase::Certified(_, Some(search)) = &self.phase
            && let Some(late) = search.end(replica, &mut self.timings, found)
        {
            report(&self.inbox, self.number, late, Misbehaviour::SilentBody, "it was its turn");
        }
    }

    fn reject_body(&mut self, replica: ReplicaId, what: &str) {
        let now = Instant::now();
        report(&self.inbox, self.number, replica, Misbehaviour::WrongBody, what);
        self.inbox.drop_body(replica);
        self.timings.skip(replica, now);
        if let Phase::Certified(_, Some(search)) = &mut self.phase {
            search.on_wrong(replica, now);
        }
    }

    fn seek_body(&mut self, certified: &Certified<Signed>, pushed: Voters, now: Instant) {
        let Phase::Certified(_, Some(seeking)) = &mut self.phase else { return };
        let (inbox, stats) = (&self.inbox, &self.stats);
        inbox.nodes().iter().filter(|node| !node.is_connected()).for_each(|node| seeking.on_wrong(node.replica, now));
        seeking.on_traffic(self.group.view(), pushed, now, || busy_nodes(inbox, &mut self.received_bytes));
        let fetch = |source| {
            let is_asked = inbox.fetch(source);
            stats.bodies_fetched.fetch_add(u64::from(is_asked), Ordering::Relaxed);
            is_asked
        };
        if let Some(late) = seeking.go_on(certified.voters, &mut self.timings, now, fetch) {
            report(inbox, self.number, late, Misbehaviour::SilentBody, "it was its turn");
        }
    }

    /// Moves on to the next block. Returns the block that was just certified, unless it is pruned.
    fn advance(&mut self, certified: &Certified<Signed>) -> Result<Option<Arc<StoredBlock>>, CollectorError> {
        let stored = self.channel.ledger().read_unless_pruned(self.number)?;
        if stored.as_ref().is_some_and(|stored| stored.config) {
            self.enter_config(self.number)?;
        }
        let hash = certified.header_hash(self.number);
        self.inbox.advance(self.window_blocks());
        self.number += 1;
        self.phase = Phase::Tallying(Tally::new(self.number, hash));
        self.stats.certified.fetch_add(1, Ordering::Relaxed);
        Ok(stored)
    }

    /// Switches to the configuration of config block `number`, which governs the blocks after it.
    fn enter_config(&mut self, number: u64) -> Result<(), CollectorError> {
        let (verifier, config) = PushVerifier::after(self.channel.ledger(), number, &self.group)?;
        self.verifier = verifier;
        on_config(&self.channel, self.bodies, config);
        Ok(())
    }

    fn window_blocks(&self) -> u64 {
        let by_bytes = (WINDOW_BYTES / self.usual_body_bytes.max(1)) as u64;
        by_bytes.clamp(WINDOW_BLOCKS_MIN, WINDOW_BLOCKS_MAX)
    }
}

/// Puts the configuration of a certified block in force. Does nothing in a frontend inside a node, where the node puts
/// configurations in force.
fn on_config(channel: &Channel, bodies: Bodies, config: ChannelConfig) {
    if bodies == Bodies::Pushed {
        channel.install_config(config);
    }
}

/// Prepares the collection of block `number`, which is not 0. Returns the verifier of its signatures, the configuration
/// that governs it, and an empty tally of signatures.
fn start_at(
    ledger: &Ledger,
    number: u64,
    group: &Arc<OrderingGroup>,
) -> Result<(PushVerifier, ChannelConfig, Tally<Signed>), CollectorError> {
    let last = number.checked_sub(1).ok_or(HistoryError::Missing(0))?;
    let (verifier, config) = PushVerifier::after(ledger, last, group)?;
    let before = ledger.read(last)?.ok_or(HistoryError::Missing(last))?;
    Ok((verifier, config, Tally::new(number, before.header.hash())))
}

fn report(inbox: &Inbox, number: u64, replica: ReplicaId, misbehaviour: Misbehaviour, what: &str) {
    inbox.complain(&inbox.nodes()[replica.index()], number, misbehaviour, what);
}

/// The nodes that are busy sending, and so may be in the middle of a large body. These have sent at least
/// `BUSY_BYTES_MIN` since the counts in `received_bytes` were taken. Updates those counts.
fn busy_nodes(inbox: &Inbox, received_bytes: &mut [u64]) -> Voters {
    let counted = inbox.nodes().iter().zip(received_bytes).filter_map(|(node, bytes)| {
        let before = std::mem::replace(bytes, node.received_bytes());
        (*bytes >= before + BUSY_BYTES_MIN).then_some(node.replica)
    });
    counted.collect()
}

/// A node counts as busy sending, and not as silent, if this many bytes have come from it while a block's body was
/// awaited. The slowest usable link carries this much within the shortest timeout for a body.
const BUSY_BYTES_MIN: u64 = 16 << 10;

/// The collector leaves the blocking thread after storing `STORED_AT_ONCE_BLOCKS_MAX` blocks, or the block that reaches
/// `STORED_AT_ONCE_BYTES`. Only then does it allow the nodes to push further blocks, so both limits are a small part of
/// what the nodes may push ahead.
const STORED_AT_ONCE_BLOCKS_MAX: u64 = WINDOW_BLOCKS_MAX / 4;
const STORED_AT_ONCE_BYTES: usize = WINDOW_BYTES / 8;

const CREDIT_INTERVAL: Duration = Duration::from_secs(1);
