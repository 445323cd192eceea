//! Computes the verdict on every channel ([`channel_life::serving`]), and puts the verdicts in force.
//!
//! A task does that several times a second, for Broadcast and Deliver. Whoever asks for a report gets a new verdict.
//! Neither waits for a disk, so a disk that hangs is noticed too.

use std::collections::BTreeMap;
use std::sync::{MutexGuard, Weak};
use std::time::{Duration, Instant};

use channel_life::serving::{Group, Judge, Need, PeerAhead, PeerBehind, Reason, Verdict};
use fabric_proto::ChannelId;
use frontend_shim::channels::{Channel, Outage};
use mod_smart::GroupId;

use super::{Health, info};
use crate::channel_table::following::Following;
use crate::channel_table::info::ChannelInfo;
use crate::health::evidence::EntrySnapshot;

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

/// One pass over some channels. It collects the evidence about each of their groups only once.
pub(super) struct Round<'a> {
    pub(super) health: &'a Health,
    pub(super) judges: MutexGuard<'a, BTreeMap<ChannelId, Judge>>,
    groups: BTreeMap<GroupId, Option<Group>>,
    now: Duration,
}

impl Health {
    /// What this node does for each of its channels, in the order of their names.
    pub(crate) fn services(&self) -> Vec<Service> {
        Round::new(self).validate_envelopes()
    }

    pub(crate) fn service(&self, id: &ChannelId) -> Option<Service> {
        Round::new(self).judge(id)
    }

    /// Why this node cannot do its work for a channel, and what to do about it.
    pub(crate) fn failure(&self, id: &ChannelId) -> Option<String> {
        let verdict = self.service(id)?.verdict;
        matches!(verdict, Verdict::Waiting(_) | Verdict::Stuck(_)).then(|| verdict.to_string())
    }

    /// Returns whether a channel is waiting.
    fn judge_and_report(&self) -> bool {
        let groups = self.hosting.list();
        groups.iter().for_each(|hosted| self.report_to_members(hosted));
        let mut round = Round::new(self);
        let services = round.validate_envelopes();
        groups.iter().for_each(|hosted| round.report_to_frontends(hosted));
        services.iter().any(|service| matches!(service.verdict, Verdict::Waiting(_)))
    }
}

/// Judges all channels and reports to the others, for as long as the `Health` exists.
pub(crate) async fn watch(weak: Weak<Health>) {
    while let Some(health) = weak.upgrade() {
        let began = Instant::now();
        let is_waiting = health.judge_and_report();
        drop(health);
        // Clients of a channel that opens should not wait for the next look.
        let pause = if is_waiting { (began.elapsed() * IDLE_SHARE).clamp(PAUSE_MIN, PAUSE) } else { PAUSE };
        tokio::time::sleep(pause).await;
    }
}

impl<'a> Round<'a> {
    fn new(health: &'a Health) -> Self {
        let judges = health.judges.lock();
        Self { health, judges, groups: BTreeMap::new(), now: health.judges.epoch.elapsed() }
    }

    fn validate_envelopes(&mut self) -> Vec<Service> {
        self.health.table.joined().iter().filter_map(|id| self.judge(id)).collect()
    }

    fn judge(&mut self, id: &ChannelId) -> Option<Service> {
        let (health, now) = (self.health, self.now);
        // Before the heights, or a request for a block that is cut in between would seem to lie beyond them.
        let requests = health.channels.find(id.as_str()).map(|served| served.take_peer_requests()).unwrap_or_default();
        let (snapshot, mut info) = health
            .table
            .entries()
            .get(id)
            .map(|entry| (EntrySnapshot::of(entry), entry.info(id, health.hosting.collects())))?;
        let evidence = health.evidence(id, &snapshot, info.height, &mut self.groups);
        let judge = self.judges.entry(id.clone()).or_insert_with(|| Judge::joined(now));
        let (before, verdict) = (judge.verdict().clone(), judge.judge(now, &evidence).clone());
        log(id, &before, &verdict);
        for found in judge.look_at_peers(now, &evidence, requests) {
            tracing::warn!(channel = %id, "{found}");
        }
        match &snapshot {
            EntrySnapshot::Consenter { channel, .. } => enforce(&channel.served, judge, now, None),
            EntrySnapshot::HeldBack(_) => {
                health.channels.find(id.as_str()).iter().for_each(|served| enforce(served, judge, now, None))
            }
            EntrySnapshot::Follower(Following { relayed: Some(relayed), progress, .. }) => {
                enforce(&relayed.channel, judge, now, Some(RELAYED_READERS_WAIT_MAX));
                let is_wanted = judge.wants_blocks(now);
                progress.is_wanted.send_if_modified(|known| std::mem::replace(known, is_wanted) != is_wanted);
            }
            EntrySnapshot::Follower(_) | EntrySnapshot::Other(_) => {}
        }
        info.status = info::status(judge, &evidence, &snapshot);
        let (need, peer_ahead) = (judge.need().cloned(), judge.peer_ahead().cloned());
        let peers_behind = judge.peers_behind().to_vec();
        Some(Service { info, verdict, is_returning: judge.is_returning(now), need, peer_ahead, peers_behind })
    }
}

/// Puts the verdict in force for clients. Readers of a stalled channel wait for `wait_max`, or else for the channel's
/// election timeout, or else for the judge's default.
fn enforce(channel: &Channel, judge: &Judge, now: Duration, wait_max: Option<Duration>) {
    channel.set_verdict(judge.verdict());
    let is_stalled = judge.sends_readers_away(now, wait_max.or_else(|| channel.election_timeout()));
    channel.set_outage(Outage::Stalled, is_stalled);
    channel.set_outage(Outage::OtherChain, judge.has_other_chain());
}

/// Logs a change of verdict. Waiting is normal after a start or a join, so there it is no warning.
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

/// The time between two passes over all channels.
const PAUSE: Duration = Duration::from_millis(250);
const PAUSE_MIN: Duration = Duration::from_millis(40);

/// A shorter pause is at least so many times as long as the pass before it.
pub(super) const IDLE_SHARE: u32 = 50;
