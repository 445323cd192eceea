//! A load that survives node failures, recording the outcome of every envelope.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use bytes::Bytes;
use fabric_proto::common::Status;
use orderer_node::client::{BroadcastClient, Endpoint, EnvelopeFactory, Pending};
use tokio::sync::broadcast;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Interval, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use super::chain::occurrences;
use super::key::{Key, key_of};
use crate::site::{NodeId, Site, wait_until};
use crate::verifier::VerifiedBlock;

/// One stream to each of the endpoints, opened again when it ends.
#[derive(Debug, Default)]
pub struct Load {
    record: Arc<Mutex<Record>>,
    is_paused: Arc<AtomicBool>,
    stop: CancellationToken,
    lanes: Vec<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Record {
    sent: BTreeSet<Key>,
    /// With the time of the first SUCCESS.
    acknowledged: BTreeMap<Key, Instant>,
    refused: Vec<String>,
    unavailable: BTreeMap<NodeId, u64>,
}

/// What load to make.
#[derive(Clone, Copy, Debug)]
pub struct LoadPlan {
    /// Envelopes per second to each endpoint. What falls due while a stream is not open is left out.
    pub rate_per_s: u32,
    /// Bytes of data in an envelope.
    pub data_bytes: usize,
}

impl Load {
    /// Starts it.
    ///
    /// # Errors
    /// An endpoint has no name.
    pub fn start(site: &Site, ids: &[NodeId], plan: LoadPlan) -> anyhow::Result<Self> {
        let mut load = Self::default();
        let supply = load.supply(site, plan);
        load.add_lanes(site, ids, &supply)?;
        Ok(load)
    }

    /// Adds a client that sends each of its envelopes to all of these endpoints, as a peer's gateway does. One SUCCESS
    /// counts as an acknowledgement.
    ///
    /// # Errors
    /// An endpoint has no name.
    pub fn with_gateway(mut self, site: &Site, ids: &[NodeId], plan: LoadPlan) -> anyhow::Result<Self> {
        let copies = broadcast::Sender::new(COPIES_WAITING_MAX);
        self.add_lanes(site, ids, &Supply::Copies(copies.clone()))?;
        let (mut feed, stop) = (self.supply(site, plan).feed(), self.stop.clone());
        self.lanes.push(tokio::spawn(async move {
            while let Some(envelope) = stop.run_until_cancelled(feed.next()).await.flatten() {
                // No stream may be open.
                drop(copies.send(envelope));
            }
        }));
        Ok(self)
    }

    fn supply(&self, site: &Site, plan: LoadPlan) -> Supply {
        Supply::Own(site.user().clone(), plan, Arc::clone(&self.is_paused))
    }

    fn add_lanes(&mut self, site: &Site, ids: &[NodeId], supply: &Supply) -> anyhow::Result<()> {
        for &id in ids {
            let (record, stop) = (Arc::clone(&self.record), self.stop.clone());
            let lane = Lane { id, endpoint: site.endpoint(id)?, supply: supply.clone(), record, stop };
            self.lanes.push(tokio::spawn(lane.run()));
        }
        Ok(())
    }

    /// Leaves out the envelopes that fall due during this work. The streams stay open.
    pub async fn paused<T>(&self, work: impl Future<Output = T>) -> T {
        self.is_paused.store(true, Ordering::Relaxed);
        let result = work.await;
        self.is_paused.store(false, Ordering::Relaxed);
        result
    }

    /// An envelope for the caller to send, which the outcome counts as sent.
    pub(crate) fn extra_envelope(&self, site: &Site, data_bytes: usize) -> Bytes {
        let envelope = site.user().transaction_of_size(data_bytes);
        lock(&self.record).sent.insert(key_of(&envelope));
        envelope
    }

    /// How many envelopes were answered with SUCCESS so far.
    #[must_use]
    pub fn acknowledged(&self) -> usize {
        lock(&self.record).acknowledged.len()
    }

    /// How many envelopes a node has answered with SERVICE_UNAVAILABLE so far.
    #[must_use]
    pub fn unavailable(&self, id: NodeId) -> u64 {
        lock(&self.record).unavailable.get(&id).copied().unwrap_or_default()
    }

    /// Waits until so many more envelopes have been answered with SUCCESS.
    ///
    /// # Errors
    /// It takes too long.
    pub async fn wait_for_more(&self, count: usize) -> anyhow::Result<()> {
        let wanted = self.acknowledged() + count;
        wait_until("envelopes are acknowledged", async || Ok(self.acknowledged() >= wanted)).await
    }

    /// Sends no more, and waits for the answers that come soon.
    ///
    /// # Errors
    /// Envelopes were refused for good, which no correct node does here.
    pub async fn stop(self) -> anyhow::Result<Outcome> {
        Ok(self.stop_with_times().await?.0)
    }

    /// The same, and says when each envelope was acknowledged.
    pub(crate) async fn stop_with_times(self) -> anyhow::Result<(Outcome, BTreeMap<Key, Instant>)> {
        self.stop.cancel();
        for lane in self.lanes {
            lane.await?;
        }
        let mut record = lock(&self.record);
        if let Some(refusal) = record.refused.first() {
            bail!("{} envelopes were refused, the first with {refusal}", record.refused.len());
        }
        let times = std::mem::take(&mut record.acknowledged);
        Ok((Outcome { sent: std::mem::take(&mut record.sent), acknowledged: times.keys().copied().collect() }, times))
    }
}

/// What became of a load.
#[derive(Debug)]
pub struct Outcome {
    /// Every envelope that was given to a stream.
    pub sent: BTreeSet<Key>,
    /// Those that were answered with SUCCESS.
    pub acknowledged: BTreeSet<Key>,
}

impl Outcome {
    /// Everything acknowledged must be in the chain, nothing twice, and nothing that was not sent.
    ///
    /// # Errors
    /// What is wrong with the chain.
    pub fn check(&self, chain: &[VerifiedBlock]) -> anyhow::Result<()> {
        self.check_occurrences(&occurrences(chain))
    }

    /// The same, of a chain of which only is known how often each envelope is in it.
    ///
    /// # Errors
    /// What is wrong with the chain.
    pub fn check_occurrences(&self, found: &BTreeMap<Key, usize>) -> anyhow::Result<()> {
        let lost = self.acknowledged.iter().filter(|key| !found.contains_key(*key)).count();
        ensure!(lost == 0, "{lost} of {} acknowledged envelopes are in no block", self.acknowledged.len());
        let repeated = found.values().filter(|count| **count > 1).count();
        ensure!(repeated == 0, "{repeated} envelopes are in the chain more than once");
        let strange =
            found.keys().filter(|key| !self.sent.contains(*key) && !super::serving::is_key_of_probe(key)).count();
        ensure!(strange == 0, "{strange} envelopes in the chain were never sent");
        Ok(())
    }
}

/// Where a lane's envelopes come from.
#[derive(Clone)]
enum Supply {
    /// With whether the load is paused.
    Own(EnvelopeFactory, LoadPlan, Arc<AtomicBool>),
    Copies(broadcast::Sender<Bytes>),
}

/// The envelopes of one stream.
enum Feed {
    Own {
        user: Box<EnvelopeFactory>,
        plan: LoadPlan,
        is_paused: Arc<AtomicBool>,
        tick: Interval,
        since: Instant,
        made: u64,
    },
    Copies(broadcast::Receiver<Bytes>),
}

impl Supply {
    fn feed(&self) -> Feed {
        match self {
            Self::Own(user, plan, is_paused) => {
                let mut tick = tokio::time::interval(TICK);
                tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
                let (user, is_paused) = (Box::new(user.clone()), Arc::clone(is_paused));
                Feed::Own { user, plan: *plan, is_paused, tick, since: Instant::now(), made: 0 }
            }
            Self::Copies(copies) => Feed::Copies(copies.subscribe()),
        }
    }
}

impl Feed {
    /// Waits until an envelope is due. Cancelling it loses none. `None` if the stream has fallen too far behind.
    async fn next(&mut self) -> Option<Bytes> {
        match self {
            Self::Own { user, plan, is_paused, tick, since, made } => loop {
                tick.tick().await;
                if *made < (since.elapsed().as_secs_f64() * f64::from(plan.rate_per_s)) as u64 {
                    *made += 1;
                    tick.reset_immediately();
                    if !is_paused.load(Ordering::Relaxed) {
                        return Some(user.transaction_of_size(plan.data_bytes));
                    }
                }
            },
            Self::Copies(copies) => copies.recv().await.ok(),
        }
    }
}

struct Lane {
    id: NodeId,
    endpoint: Endpoint,
    supply: Supply,
    record: Arc<Mutex<Record>>,
    stop: CancellationToken,
}

impl Lane {
    async fn run(self) {
        while !self.stop.is_cancelled() {
            if let Ok(connection) = self.endpoint.connect().await {
                self.drive(&BroadcastClient::open(&connection)).await;
            }
            tokio::time::sleep(RECONNECT_PAUSE).await;
        }
    }

    /// Until the stream ends, or the load.
    async fn drive(&self, client: &BroadcastClient) {
        let (mut answers, mut feed) = (JoinSet::new(), self.supply.feed());
        loop {
            tokio::select! {
                () = self.stop.cancelled() => break,
                Some(answered) = answers.join_next() => if !matches!(answered, Ok(true)) { break },
                // One at a time: what has been answered meanwhile must be taken, and the end noticed.
                envelope = feed.next() => {
                    let Some(envelope) = envelope else { break };
                    let Some(answer) = self.submit(client, envelope).await else { break };
                    answers.spawn(answer);
                }
            }
        }
        let rest = async { while answers.join_next().await.is_some() {} };
        // A node that was stopped never answers.
        drop(tokio::time::timeout(ANSWERS_AWAITED, rest).await);
    }

    /// Sends one envelope. None when the stream or the load has ended.
    async fn submit(
        &self,
        client: &BroadcastClient,
        envelope: Bytes,
    ) -> Option<impl Future<Output = bool> + Send + 'static> {
        let key = key_of(&envelope);
        lock(&self.record).sent.insert(key);
        // A node that does not answer leaves no capacity for more.
        let pending = tokio::select! {
            () = self.stop.cancelled() => None,
            pending = client.submit(envelope) => pending.ok(),
        };
        pending.map(|pending| note(pending, key, self.id, Arc::clone(&self.record)))
    }
}

/// Notes what became of an envelope; says whether the stream goes on.
async fn note(pending: Pending, key: Key, id: NodeId, record: Arc<Mutex<Record>>) -> bool {
    let Ok(answer) = pending.answer().await else { return false };
    let mut record = lock(&record);
    match answer.status {
        Status::Success => {
            record.acknowledged.entry(key).or_insert_with(Instant::now);
            return true;
        }
        Status::ServiceUnavailable => *record.unavailable.entry(id).or_default() += 1,
        other => record.refused.push(format!("{}: {}", other.as_str_name(), answer.info)),
    }
    false
}

fn lock(record: &Mutex<Record>) -> MutexGuard<'_, Record> {
    record.lock().unwrap_or_else(PoisonError::into_inner)
}

/// How finely the rate is kept.
const TICK: Duration = Duration::from_millis(5);
const COPIES_WAITING_MAX: usize = 1024;
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);
const ANSWERS_AWAITED: Duration = Duration::from_secs(2);
