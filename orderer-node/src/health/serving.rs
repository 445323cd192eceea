//! Has every channel of this node judged ([`channel_life::serving`]), and puts the verdicts in force.
//!
//! A task does that several times a second, for Broadcast and Deliver. Whoever asks for a report gets a new verdict.
//! Neither waits for a disk, so a disk that hangs is noticed too.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use channel_life::serving::{Group, Judge, Need, PeerAhead, PeerBehind, Reason, Verdict};
use fabric_proto::ChannelId;
use frontend_shim::channels::{Channel, Outage};
use mod_smart::GroupId;

use crate::channel_table::info::ChannelInfo;
use crate::channels::registrar::{Following, Inner, Registrar};
use crate::health::evidence::Standing;
pub(crate) use crate::health::rollback::guard_rollback;
use crate::health::sampling::Samples;
pub(crate) use crate::health::sampling::{Headers, sample_chains};

/// The judges of all channels. The lock is held from the first look at the evidence until the verdict is in force, so
/// that no verdict replaces a newer one.
#[derive(Debug)]
pub(crate) struct Judges {
    epoch: Instant,
    by_channel: Mutex<BTreeMap<ChannelId, Judge>>,
    pub(super) samples: Samples,
}

/// What this node does for one channel at this moment.
#[derive(Clone, Debug)]
pub(crate) struct Service {
    pub(crate) info: ChannelInfo,
    pub(crate) verdict: Verdict,
    /// See [`Judge::is_returning`].
    pub(crate) is_returning: bool,
    /// See [`Judge::need`].
    pub(crate) need: Option<Need>,
    /// See [`Judge::peer_ahead`].
    pub(crate) peer_ahead: Option<PeerAhead>,
    /// See [`Judge::peers_behind`].
    pub(crate) peers_behind: Vec<PeerBehind>,
}

/// One look at some channels, which asks each of their groups once.
pub(super) struct Round<'a> {
    pub(super) inner: &'a Inner,
    pub(super) judges: MutexGuard<'a, BTreeMap<ChannelId, Judge>>,
    groups: BTreeMap<GroupId, Option<Group>>,
    now: Duration,
}

impl Judges {
    pub(crate) fn new() -> Self {
        Self { epoch: Instant::now(), by_channel: Mutex::default(), samples: Samples::default() }
    }

    /// Notes the channels that the node has at its start.
    pub(crate) fn resume(&self, channels: Vec<ChannelId>) {
        let now = self.epoch.elapsed();
        self.lock().extend(channels.into_iter().map(|id| (id, Judge::resumed(now))));
    }

    /// A channel that is joined again starts with no history.
    pub(crate) fn forget(&self, id: &ChannelId) {
        self.lock().remove(id);
    }

    pub(crate) fn last_verdict(&self, id: &ChannelId) -> Verdict {
        self.lock().get(id).map_or_else(Verdict::starting, |judge| judge.verdict().clone())
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<ChannelId, Judge>> {
        self.by_channel.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Registrar {
    /// What this node does for each of its channels, in the order of their names.
    pub(crate) fn services(&self) -> Vec<Service> {
        Round::new(&self.0).judge_all()
    }
}

impl Inner {
    pub(crate) fn service(&self, id: &ChannelId) -> Option<Service> {
        Round::new(self).judge(id)
    }

    /// Returns whether a channel is waiting.
    fn judge_and_report(&self) -> bool {
        let groups = self.hosting.list();
        groups.iter().for_each(|hosted| self.report_to_members(hosted));
        let mut round = Round::new(self);
        let services = round.judge_all();
        groups.iter().for_each(|hosted| round.report_to_frontends(hosted));
        services.iter().any(|service| matches!(service.verdict, Verdict::Waiting(_)))
    }
}

/// Judges all channels and reports to the others, for as long as there is the registrar.
pub(crate) async fn watch(registrar: Weak<Inner>) {
    while let Some(inner) = registrar.upgrade() {
        let began = Instant::now();
        let is_waiting = inner.judge_and_report();
        drop(inner);
        // Clients of a channel that opens should not wait for the next look.
        let pause = if is_waiting { (began.elapsed() * IDLE_SHARE).clamp(PAUSE_MIN, PAUSE) } else { PAUSE };
        tokio::time::sleep(pause).await;
    }
}

impl<'a> Round<'a> {
    fn new(inner: &'a Inner) -> Self {
        let judges = inner.judges.lock();
        Self { inner, judges, groups: BTreeMap::new(), now: inner.judges.epoch.elapsed() }
    }

    fn judge_all(&mut self) -> Vec<Service> {
        self.inner.joined().iter().filter_map(|id| self.judge(id)).collect()
    }

    fn judge(&mut self, id: &ChannelId) -> Option<Service> {
        let (inner, now) = (self.inner, self.now);
        // Before the heights, or a request for a block that is cut in between would seem to lie beyond them.
        let requests = inner.channels.find(id.as_str()).map(|served| served.take_peer_requests()).unwrap_or_default();
        let (standing, mut info) =
            inner.entries().get(id).map(|entry| (Standing::of(entry), entry.info(id, inner.hosting.collects())))?;
        let evidence = inner.evidence((id, &standing), info.height, &mut self.groups);
        let judge = self.judges.entry(id.clone()).or_insert_with(|| Judge::joined(now));
        let (before, verdict) = (judge.verdict().clone(), judge.judge(now, &evidence).clone());
        log(id, &before, &verdict);
        for found in judge.look_at_peers(now, &evidence, requests) {
            tracing::warn!(channel = %id, "{found}");
        }
        match &standing {
            Standing::Consenter { channel, .. } => enforce(&channel.served, judge, now, None),
            Standing::HeldBack(_) => {
                inner.channels.find(id.as_str()).iter().for_each(|served| enforce(served, judge, now, None))
            }
            Standing::Follower(Following { relayed: Some(relayed), progress, .. }) => {
                enforce(&relayed.channel, judge, now, Some(RELAYED_READERS_WAIT_MAX));
                let is_wanted = judge.wants_blocks(now);
                progress.is_wanted.send_if_modified(|known| std::mem::replace(known, is_wanted) != is_wanted);
            }
            Standing::Follower(_) | Standing::Other(_) => {}
        }
        info.status = info::status(judge, &evidence, &standing);
        let (need, peer_ahead) = (judge.need().cloned(), judge.peer_ahead().cloned());
        let peers_behind = judge.peers_behind().to_vec();
        Some(Service { info, verdict, is_returning: judge.is_returning(now), need, peer_ahead, peers_behind })
    }
}

/// Readers wait for so long, or else for the channel's election timeout, or else as the judge sees fit.
fn enforce(channel: &Channel, judge: &Judge, now: Duration, wait_max: Option<Duration>) {
    channel.set_verdict(judge.verdict());
    let is_stalled = judge.sends_readers_away(now, wait_max.or_else(|| channel.election_timeout()));
    channel.set_outage(Outage::Stalled, is_stalled);
    channel.set_outage(Outage::OtherChain, judge.has_other_chain());
}

/// Waiting is no news at a start or a join.
fn log(id: &ChannelId, before: &Verdict, now: &Verdict) {
    if (before.state(), before.reason()) == (now.state(), now.reason()) {
        return;
    }
    let reason = now.reason().map(Reason::label);
    match now {
        Verdict::Stuck(_) => tracing::error!(channel = %id, reason, "the channel is stuck at this node: {now}"),
        Verdict::Waiting(_) if before.takes_envelopes() => {
            tracing::warn!(channel = %id, reason, "this node does not serve the channel: {now}");
        }
        Verdict::Waiting(_) => tracing::info!(channel = %id, reason, "this node does not serve the channel: {now}"),
        Verdict::Serving => tracing::info!(channel = %id, "this node serves the channel"),
        Verdict::Following => tracing::info!(channel = %id, "this node follows the channel, and keeps up"),
        Verdict::Moving(_) => {}
    }
}

/// On channels of every type: a peer that compares orderers by itself takes half a minute for that.
const RELAYED_READERS_WAIT_MAX: Duration = Duration::from_secs(5);

/// The time between two looks at all channels.
const PAUSE: Duration = Duration::from_millis(250);
const PAUSE_MIN: Duration = Duration::from_millis(40);

/// A shorter pause is at least so many times as long as the look before it.
pub(super) const IDLE_SHARE: u32 = 50;
