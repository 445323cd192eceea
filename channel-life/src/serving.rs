//! Decides whether a node serves a channel (docs/monitoring.md#serving).
//!
//! A node serves a channel when all of this is shown:
//!
//! 1. It votes in the channel's present group, and has caught up with it.
//! 2. The linked members that vote are a quorum, and those that sign blocks of its own chain can certify one.
//! 3. No request, block or certificate has waited longer than [`OVERDUE`].
//! 4. Its own frontend, if it has one, has sessions with enough members to acknowledge an envelope.
//!
//! Condition 2 rests on what members [report](crate::report). False reports by `f` members cannot take a working
//! channel out of service, because the others suffice. If they keep a stopped channel in service, condition 3 ends
//! that.
//!
//! The module `relay` has the conditions for a process without a vote.
//!
//! Every signal that a node gives about a channel is derived from the [`Verdict`]. No vote depends on it.

mod consenter;
mod evidence;
mod lag;
mod need;
mod peer_ahead;
mod peer_behind;
mod reason;
mod relay;
mod signatures;
#[cfg(test)]
mod tests;
mod verdict;

use std::time::Duration;

use mod_smart::GroupId;

use self::consenter::Progress;
pub use self::evidence::{
    Claim, Consenter, Evidence, Follower, Group, Heights, Member, Presence, Relay, Role, Sources,
};
use self::lag::Lag;
pub use self::lag::OVERDUE;
pub use self::need::Need;
use self::need::OtherMembers;
pub use self::peer_ahead::{PeerAhead, PeerRequest};
use self::peer_ahead::{PeerWatch, ServingRole};
use self::peer_behind::BehindWatch;
pub use self::peer_behind::PeerBehind;
pub use self::reason::Reason;
use self::relay::RelayProgress;
pub use self::verdict::{Obstacle, Verdict};

/// Frontends are told that this node does not serve a channel only once the cause has lasted this long. A shorter one
/// is a normal step in opening a channel.
const WARN_FRONTENDS_AFTER: Duration = Duration::from_millis(500);

/// How long Deliver clients wait at a lagging node before they are sent to another orderer, if the channel sets no
/// limit. A peer that compares orderers has left by then, but one with `deliveryclient.policy: simple` would stay for
/// ever.
const LATE_READERS_WAIT_MAX: Duration = Duration::from_secs(30);

/// Decides repeatedly whether this node serves one channel, from the channel's join to its removal.
#[derive(Debug)]
pub struct ServingMonitor {
    /// Whether the channel was on disk at the node's start, and the node has neither served nor followed it since.
    is_returning: bool,
    has_served: bool,
    progress: Option<Progress>,
    others: OtherMembers,
    need: Option<Need>,
    relay_progress: RelayProgress,
    /// Tracks whether this node, as a follower, keeps up with the newest block that the orderers report.
    lag: Lag,
    group: Option<GroupId>,
    /// When the channel began to move to another group, while clients' envelopes are waiting for that move.
    moving_since: Option<Duration>,
    height: u64,
    advanced_at: Duration,
    /// When the reason for not serving the channel last changed.
    reason_since: Duration,
    /// Since when the node has accepted neither envelopes nor config updates for the channel.
    unserved_since: Option<Duration>,
    warns_frontends: bool,
    has_other_chain: bool,
    peers: PeerWatch,
    behind: BehindWatch,
    verdict: Verdict,
}

impl ServingMonitor {
    /// Starts tracking a channel that the administrator has just joined.
    #[must_use]
    pub fn joined(now: Duration) -> Self {
        Self {
            is_returning: false,
            has_served: false,
            progress: None,
            others: OtherMembers::default(),
            need: Some(Need::Unknown),
            relay_progress: RelayProgress::default(),
            lag: Lag::default(),
            group: None,
            moving_since: None,
            height: 0,
            advanced_at: now,
            reason_since: now,
            unserved_since: Some(now),
            warns_frontends: false,
            has_other_chain: false,
            peers: PeerWatch::default(),
            behind: BehindWatch::default(),
            verdict: Verdict::starting(),
        }
    }

    /// Starts tracking a channel that the node finds on its disk at its start.
    #[must_use]
    pub fn resumed(now: Duration) -> Self {
        Self { is_returning: true, ..Self::joined(now) }
    }

    /// Whether the node serves the channel, and if not why, as last decided.
    #[must_use]
    pub const fn verdict(&self) -> &Verdict {
        &self.verdict
    }

    /// Decides from `evidence` whether the node serves the channel, and returns that verdict. `now` is from any
    /// monotonic clock. Call this several times a second, or overdue work goes unnoticed.
    pub fn judge(&mut self, now: Duration, evidence: &Evidence<'_>) -> &Verdict {
        if std::mem::replace(&mut self.height, evidence.height) != evidence.height {
            (self.advanced_at, self.has_other_chain) = (now, false);
        }
        self.note_move(now, &evidence.role);
        let obstacle = self.obstacle(now, &evidence.role);
        if obstacle.as_ref().map(|obstacle| obstacle.reason) != self.verdict.reason() {
            self.reason_since = now;
        }
        let is_moving = self.moving_since.is_some_and(|since| now.saturating_sub(since) <= OVERDUE);
        self.verdict = match obstacle {
            None if matches!(evidence.role, Role::Follower(_)) => Verdict::Following,
            None => Verdict::Serving,
            Some(obstacle) if self.is_stuck(now, obstacle.reason) => Verdict::Stuck(obstacle),
            Some(obstacle) if is_moving => Verdict::moving(obstacle),
            Some(obstacle) => Verdict::Waiting(obstacle),
        };
        if !matches!(self.verdict, Verdict::Moving(_)) {
            self.moving_since = None;
        }
        self.unserved_since = self.unserved_since.or(Some(now)).filter(|_| !self.verdict.takes_updates());
        let concerns_frontends =
            !matches!(self.verdict.reason(), Some(Reason::NotOpen | Reason::Takeover | Reason::CutOff));
        let is_lasting = now.saturating_sub(self.reason_since) >= WARN_FRONTENDS_AFTER && concerns_frontends;
        let is_unserved = self.unserved_since.is_some() && !self.verdict.takes_probes();
        self.warns_frontends = is_unserved && (self.warns_frontends || is_lasting);
        self.has_other_chain |= self.verdict.reason() == Some(Reason::OtherChain);
        self.has_other_chain |= self.verdict.reason() == Some(Reason::Forked)
            && matches!(&evidence.role, Role::Consenter(it) if it.is_contradicted);
        self.has_other_chain &= !self.verdict.takes_updates();
        self.has_served |= self.verdict == Verdict::Serving;
        self.is_returning &= !self.verdict.is_well();
        self.note_need(now, &evidence.role);
        &self.verdict
    }

    /// Looks for peers that are ahead of this node or need pruned blocks. `requests` are the peers' Deliver requests
    /// since the last call, and `evidence` is that of the last verdict, which must be newer than the requests. Returns
    /// new findings as log lines.
    pub fn look_at_peers(&mut self, now: Duration, evidence: &Evidence<'_>, requests: Vec<PeerRequest>) -> Vec<String> {
        let (is_alone, height) = match &evidence.role {
            // Compare peers with the blocks that this node has cut or stored, and not only the certified ones. A
            // standalone frontend may deliver a block before it is certified here.
            Role::Consenter(it) => {
                (it.group.is_some_and(|group| group.view.n() == 1), it.heights.cut.max(it.heights.stored))
            }
            _ => (false, evidence.height),
        };
        let part = match self.verdict {
            Verdict::Serving if is_alone => ServingRole::OnlyConsenter,
            Verdict::Serving => ServingRole::OneOfSeveral,
            _ => ServingRole::NotServing,
        };
        let behind = self.behind.look(now, &requests).map(ToString::to_string);
        let ahead = self.peers.look(now, part, height, requests).map(ToString::to_string);
        ahead.into_iter().chain(behind).collect()
    }

    /// The current warning of [`Self::look_at_peers`] about a peer with more blocks than this node.
    #[must_use]
    pub const fn peer_ahead(&self) -> Option<&PeerAhead> {
        self.peers.found()
    }

    /// The peers whose next block is pruned here, as far as [`Self::look_at_peers`] knows.
    #[must_use]
    pub fn peers_behind(&self) -> &[PeerBehind] {
        self.behind.found()
    }

    /// Why the channel may stall if this node is stopped, as of the last verdict.
    #[must_use]
    pub const fn need(&self) -> Option<&Need> {
        self.need.as_ref()
    }

    /// Whether the node is still catching up with the channel after its start. A rolling restart waits for that. A
    /// channel that does not advance is not waited for, so that it keeps no other channel from its clients.
    #[must_use]
    pub fn is_returning(&self, now: Duration) -> bool {
        let Verdict::Waiting(Obstacle { reason, .. }) = &self.verdict else { return false };
        let ends_by_itself = matches!(reason, Reason::NotVoting | Reason::Behind | Reason::Fetching);
        let advances = *reason != Reason::NoSource && now.saturating_sub(self.advanced_at) <= OVERDUE;
        self.is_returning && (ends_by_itself || advances)
    }

    /// Has the node served the channel at some time since its start or the join?
    #[must_use]
    pub const fn has_served(&self) -> bool {
        self.has_served
    }

    /// How long Deliver clients have waited here for blocks that another orderer may have. `None` while the channel is
    /// served. Also `None` after a lost quorum, for which the frontend follows Fabric's own rule, and while the members
    /// merely ignore this frontend's requests, which does not stop blocks.
    #[must_use]
    pub fn keeps_readers_waiting_for(&self, now: Duration) -> Option<Duration> {
        let is_left_out = matches!(self.verdict.reason(), Some(Reason::NoQuorum | Reason::Blocked));
        let since = self.unserved_since.filter(|_| !is_left_out)?;
        Some(now.saturating_sub(since))
    }

    /// Whether Deliver clients that wait for a block are sent to another orderer. `wait_max` is the channel's limit for
    /// [`Self::keeps_readers_waiting_for`]. Without a limit, readers are sent away only if serving members are ahead,
    /// because a peer that is refused everywhere waits ever longer between its attempts.
    #[must_use]
    pub fn sends_readers_away(&self, now: Duration, wait_max: Option<Duration>) -> bool {
        let is_late = self.progress.as_ref().is_some_and(Progress::is_late);
        let wait_max = wait_max.or(is_late.then_some(LATE_READERS_WAIT_MAX));
        self.keeps_readers_waiting_for(now).zip(wait_max).is_some_and(|(time, most)| time >= most)
    }

    /// Whether standalone frontends are told that the node does not serve the channel. They learn of a recovery a
    /// little late, so brief problems are not reported. Nor is a channel that is not open yet, of which they learn in
    /// another way, or the embedded frontend's lack of sessions, since they have their own.
    #[must_use]
    pub const fn warns_frontends(&self) -> bool {
        self.warns_frontends
    }

    /// Whether the other nodes have shown that this node's blocks are not theirs. This stays true until a block fits or
    /// the channel is served, even if those nodes stop answering or their chain outgrows ours.
    #[must_use]
    pub const fn has_other_chain(&self) -> bool {
        self.has_other_chain
    }

    /// Whether a process that only relays envelopes should pull blocks, because those that the consenters push do not
    /// arrive or are far behind.
    #[must_use]
    pub fn wants_blocks(&self, now: Duration) -> bool {
        self.relay_progress.wants_blocks(now)
    }

    fn note_need(&mut self, now: Duration, role: &Role<'_>) {
        self.need = match role {
            Role::Consenter(consenter) if self.verdict == Verdict::Serving => {
                consenter.group.and_then(|group| self.others.need(now, group, consenter))
            }
            Role::Relay(Relay { votes: false, .. })
            | Role::Follower(Follower { is_member: false, votes: false, .. }) => None,
            _ => {
                self.others = OtherMembers::default();
                Some(Need::Unknown)
            }
        };
    }

    fn note_move(&mut self, now: Duration, role: &Role<'_>) {
        let (has_left, has_arrived) = match role {
            Role::Consenter(consenter) => {
                let has_arrived = self.group.replace(consenter.group_id) != Some(consenter.group_id);
                (consenter.has_moved, has_arrived)
            }
            Role::Relay(relay) => (relay.has_moved, self.group.replace(relay.view.group()) != Some(relay.view.group())),
            Role::Changing => (true, false),
            Role::Follower(_) | Role::HeldBack(_) | Role::Failed(_) | Role::Removing => {
                (self.group, self.progress, self.moving_since) = (None, None, None);
                return;
            }
        };
        if has_arrived {
            self.others = OtherMembers::default();
            self.relay_progress.on_new_group();
            self.progress.iter_mut().for_each(Progress::on_new_group);
        }
        if self.verdict == Verdict::Serving && has_left || self.verdict.takes_envelopes() && has_arrived {
            // A process that only relays envelopes may learn of a move long after it was made. Date the move from when
            // that process fell behind, because its Deliver clients have waited since then.
            let earlier = self
                .moving_since
                .or_else(|| self.relay_progress.behind_since())
                .filter(|_| matches!(role, Role::Relay(_)));
            self.moving_since = earlier.or(Some(now));
        }
    }

    fn obstacle(&mut self, now: Duration, role: &Role<'_>) -> Option<Obstacle> {
        match role {
            Role::Consenter(consenter) => {
                let quiet_for = now.saturating_sub(self.advanced_at);
                let obstacle = self.progress.get_or_insert_default().obstacle(now, quiet_for, consenter)?;
                let is_awaiting = obstacle.reason == Reason::NotOpen && !consenter.takeover_awaits.is_empty();
                Some(if is_awaiting { Obstacle::awaiting(&consenter.takeover_awaits) } else { obstacle })
            }
            Role::Follower(follower) => {
                let was_well = self.verdict == Verdict::Following;
                let is_slow = matches!(follower.sources, Sources::Have(newest)
                    if self.lag.is_below(now, newest.saturating_add(1), self.height));
                of_follower(follower, self.height, was_well, !is_slow)
            }
            Role::Relay(relay) => {
                self.relay_progress.obstacle(now, self.height, now.saturating_sub(self.advanced_at), relay)
            }
            Role::Changing => Some(Reason::Moving.into()),
            Role::HeldBack(progress) => {
                Some(Obstacle::new(Reason::NameInUse, format!("{} ({progress})", Reason::NameInUse.cause())))
            }
            Role::Failed(why) => Some(Obstacle::new(Reason::Failed, why)),
            Role::Removing => Some(Reason::Removing.into()),
        }
    }

    fn is_stuck(&self, now: Duration, reason: Reason) -> bool {
        // A new block normally shows that the node is not stuck, and restarts the grace period. That does not hold for
        // a node that does not vote, which gets blocks all the same.
        let since =
            if reason == Reason::NotVoting { self.reason_since } else { self.reason_since.max(self.advanced_at) };
        reason.grace_period().is_some_and(|grace_period| now.saturating_sub(since) >= grace_period)
    }
}

/// What keeps a follower from being healthy, if anything. It is healthy once it has all blocks that the orderers have
/// reported. Until then, a missing block may make it a consenter.
fn of_follower(follower: &Follower, height: u64, was_well: bool, keeps_up: bool) -> Option<Obstacle> {
    if let Some(fault) = &follower.fault {
        return Some(Obstacle::new(Reason::Identity, fault));
    }
    if follower.is_member && follower.is_fenced {
        return Some(Reason::Fenced.into());
    }
    // Report a failed block write at once. The orderers are asked for their height only now and then, and would reveal
    // the missing block later.
    if let Some(obstacle) = Obstacle::unwritable(follower.write_fault.as_deref(), follower.space_fault.as_deref()) {
        return Some(obstacle);
    }
    let needs_blocks = follower.is_member || follower.is_onboarding;
    let reason = match follower.sources {
        _ if needs_blocks && follower.is_starved => Reason::BlocksUnavailable,
        _ if needs_blocks => Reason::Onboarding,
        Sources::Refuse => return None,
        Sources::Contradict => Reason::Forked,
        Sources::Have(newest) if height > newest || was_well && keeps_up => return None,
        // Report blocks as unavailable only if the orderers have reported a later one. On an idle channel nobody has
        // the next block either.
        Sources::Have(_) if follower.is_starved => Reason::BlocksUnavailable,
        Sources::Have(_) | Sources::Unasked => Reason::Pulling,
        Sources::Silent if was_well => return None,
        Sources::Silent => Reason::NoSource,
    };
    Some(match (&follower.space_fault, &follower.pull_fault) {
        _ if !matches!(reason, Reason::Onboarding | Reason::Pulling) => reason.into(),
        (Some(fault), _) => Obstacle::new(Reason::NoSpace, fault),
        (None, Some(fault)) => Obstacle::new(reason, format!("{}; {fault}", reason.cause())),
        (None, None) => reason.into(),
    })
}
