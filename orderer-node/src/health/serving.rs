//! Decides for every channel whether this node serves it ([`channel_life::serving`]), and applies that verdict to its
//! clients.
//!
//! A task does that several times a second, for Broadcast and Deliver. Whoever asks for a report gets a new verdict.
//! Neither waits for a disk, so a disk that hangs is noticed too.

use std::collections::BTreeMap;
use std::sync::{MutexGuard, Weak};
use std::time::{Duration, Instant};

use channel_life::serving::{Group, Need, PeerAhead, PeerBehind, Reason, ServingMonitor, Verdict};
use fabric_proto::ChannelId;
use frontend_shim::channels::{Channel, Outage};
use mod_smart::GroupId;

use super::{Health, info};
use crate::channel_table::following::Following;
use crate::channel_table::info::ChannelInfo;
use crate::health::evidence::EntrySnapshot;

/// Whether this node serves one channel at this moment, and what it has noticed about the channel's peers.
#[derive(Clone, Debug)]
pub(crate) struct Service {
    pub(crate) info: ChannelInfo,
    pub(crate) verdict: Verdict,
    /// Is the node still on its way back into the channel after its start? See [`ServingMonitor::is_returning`].
    pub(crate) is_returning: bool,
    /// Why the channel would not go on without this node. See [`ServingMonitor::need`].
    pub(crate) need: Option<Need>,
    /// A peer that claims blocks which the consenters lack. See [`ServingMonitor::peer_ahead`].
    pub(crate) peer_ahead: Option<PeerAhead>,
    /// The peers that ask for blocks which are pruned here. See [`ServingMonitor::peers_behind`].
    pub(crate) peers_behind: Vec<PeerBehind>,
}

/// One health check of some channels. It collects the facts about each of their groups only once.
pub(super) struct Round<'a> {
    pub(super) health: &'a Health,
    pub(super) verdicts: MutexGuard<'a, BTreeMap<ChannelId, ServingMonitor>>,
    groups: BTreeMap<GroupId, Option<Group>>,
    now: Duration,
}

impl Health {
    /// Checks now whether this node serves each of its channels. The results are in the order of the channels' names.
    pub(crate) fn services(&self) -> Vec<Service> {
        Round::new(self).check_all()
    }

    pub(crate) fn service(&self, id: &ChannelId) -> Option<Service> {
        Round::new(self).judge(id)
    }

    /// Why this node cannot do its work for a channel, and what to do about it.
    pub(crate) fn failure(&self, id: &ChannelId) -> Option<String> {
        let verdict = self.service(id)?.verdict;
        matches!(verdict, Verdict::Waiting(_) | Verdict::Stuck(_)).then(|| verdict.to_string())
    }

    /// Checks all channels, and updates the reports for the other members and for frontends. Returns whether any
    /// channel is waiting to be served.
    fn judge_and_report(&self) -> bool {
        let groups = self.hosting.list();
        groups.iter().for_each(|hosted| self.report_to_members(hosted));
        let mut round = Round::new(self);
        let services = round.check_all();
        groups.iter().for_each(|hosted| round.report_to_frontends(hosted));
        services.iter().any(|service| matches!(service.verdict, Verdict::Waiting(_)))
    }
}

/// Checks all channels several times a second and reports the results to the other members, for as long as the `Health`
/// exists.
pub(crate) async fn watch(weak: Weak<Health>) {
    while let Some(health) = weak.upgrade() {
        let began = Instant::now();
        let is_waiting = health.judge_and_report();
        drop(health);
        // Check more often while a channel is waiting, so that its clients are served soon after it opens.
        let pause = if is_waiting { (began.elapsed() * IDLE_SHARE).clamp(PAUSE_MIN, PAUSE) } else { PAUSE };
        tokio::time::sleep(pause).await;
    }
}

impl<'a> Round<'a> {
    fn new(health: &'a Health) -> Self {
        let verdicts = health.verdicts.lock();
        Self { health, verdicts, groups: BTreeMap::new(), now: health.verdicts.epoch.elapsed() }
    }

    fn check_all(&mut self) -> Vec<Service> {
        self.health.table.joined().iter().filter_map(|id| self.judge(id)).collect()
    }

    fn judge(&mut self, id: &ChannelId) -> Option<Service> {
        let (health, now) = (self.health, self.now);
        // Take the peers' requests before reading the heights. Otherwise a request for a block that is cut in between
        // would look like a peer that is ahead.
        let requests = health.channels.find(id.as_str()).map(|served| served.take_peer_requests()).unwrap_or_default();
        let (snapshot, mut info) = health
            .table
            .entries()
            .get(id)
            .map(|entry| (EntrySnapshot::of(entry), entry.info(id, health.hosting.collects())))?;
        let evidence = health.evidence(id, &snapshot, info.height, &mut self.groups);
        let monitor = self.verdicts.entry(id.clone()).or_insert_with(|| ServingMonitor::joined(now));
        let (before, verdict) = (monitor.verdict().clone(), monitor.judge(now, &evidence).clone());
        log(id, &before, &verdict);
        for found in monitor.look_at_peers(now, &evidence, requests) {
            tracing::warn!(channel = %id, "{found}");
        }
        match &snapshot {
            EntrySnapshot::Consenter { channel, .. } => enforce(&channel.served, monitor, now, None),
            EntrySnapshot::HeldBack(_) => {
                health.channels.find(id.as_str()).iter().for_each(|served| enforce(served, monitor, now, None))
            }
            EntrySnapshot::Follower(Following { relayed: Some(relayed), progress, .. }) => {
                enforce(&relayed.channel, monitor, now, Some(RELAYED_READERS_WAIT_MAX));
                let is_wanted = monitor.wants_blocks(now);
                progress.is_wanted.send_if_modified(|known| std::mem::replace(known, is_wanted) != is_wanted);
            }
            EntrySnapshot::Follower(_) | EntrySnapshot::Other(_) => {}
        }
        info.status = info::status(monitor, &evidence, &snapshot);
        let (need, peer_ahead) = (monitor.need().cloned(), monitor.peer_ahead().cloned());
        let peers_behind = monitor.peers_behind().to_vec();
        Some(Service { info, verdict, is_returning: monitor.is_returning(now), need, peer_ahead, peers_behind })
    }
}

/// Applies a channel's serving state to its clients. Readers of a stalled channel are sent away after `wait_max`, or
/// else after the channel's election timeout, or else after a default.
fn enforce(channel: &Channel, monitor: &ServingMonitor, now: Duration, wait_max: Option<Duration>) {
    channel.set_verdict(monitor.verdict());
    let is_stalled = monitor.sends_readers_away(now, wait_max.or_else(|| channel.election_timeout()));
    channel.set_outage(Outage::Stalled, is_stalled);
    channel.set_outage(Outage::OtherChain, monitor.has_other_chain());
}

/// Logs a change of a channel's serving state. Waiting is a warning only if the channel was served before, because it
/// is normal after a start or a join.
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

/// How long the readers of a stalled channel that is served without a vote wait before they are sent away. It applies
/// to every consensus type, because a peer that compares orderers by itself takes half a minute to switch.
const RELAYED_READERS_WAIT_MAX: Duration = Duration::from_secs(5);

/// The usual time between two health checks of all channels.
const PAUSE: Duration = Duration::from_millis(250);
const PAUSE_MIN: Duration = Duration::from_millis(40);

/// The pause after a health check or a sampling pass lasts this many times as long as the pass, within fixed bounds.
/// That limits their share of the processor.
pub(super) const IDLE_SHARE: u32 = 50;
