//! Finds what keeps a process without a vote from serving a channel, and says when it pulls blocks.
//!
//! Such a process serves while enough members for a certificate have its chain, and it keeps up with the height that
//! they claim. `f` members can neither raise that height nor hide one that the others have.

#[cfg(test)]
mod tests;

use std::time::Duration;

use mod_smart::Voters;

use super::evidence::{Claim, Relay};
use super::lag::{Lag, OVERDUE};
use super::reason::Reason;
use super::verdict::Obstacle;

/// What a process without a vote, which relays a channel's envelopes, remembers between two checks of whether it serves
/// the channel.
#[derive(Debug, Default)]
pub(super) struct RelayProgress {
    lag: Lag,
    /// When this process last had sessions with enough members that have its chain to acknowledge an envelope and
    /// certify a block.
    linked_at: Option<Duration>,
    /// Since when the channel has been unserved for a reason that pulling blocks might remove.
    hindered_since: Option<Duration>,
    /// Our height while the members claim a greater one, and since when we have been at that height.
    passed: Option<(u64, Duration)>,
    /// The ledger's height when this channel was first checked. Any other height means that a block has arrived since.
    first_height: Option<u64>,
}

impl RelayProgress {
    pub(super) const fn on_new_group(&mut self) {
        self.linked_at = None;
    }

    /// Since when the members have reported a block that this process lacks.
    pub(super) fn behind_since(&self) -> Option<Duration> {
        self.lag.since()
    }

    /// Whether to pull blocks from the orderers. Blocks that the members push cost less, so pulling begins only when a
    /// problem has lasted for [`PULLED_AFTER`].
    pub(super) fn wants_blocks(&self, now: Duration) -> bool {
        let mut since = self.hindered_since.into_iter().chain(self.passed.map(|(_, since)| since));
        since.any(|since| now.saturating_sub(since) >= PULLED_AFTER)
    }

    /// What keeps this process from serving the channel, if anything. `quiet_for` is how long the ledger has been at
    /// `height`.
    pub(super) fn obstacle(
        &mut self,
        now: Duration,
        height: u64,
        quiet_for: Duration,
        relay: &Relay,
    ) -> Option<Obstacle> {
        let claimed = relay.claimed_height();
        self.passed = (claimed > height).then(|| self.passed.filter(|(at, _)| *at == height).unwrap_or((height, now)));
        // Do not count a member whose height stays below ours. It signs no next block, and may have another chain with
        // the same genesis block.
        let stays_behind = |claim| quiet_for > OVERDUE && matches!(claim, Claim::Has(theirs) if theirs < height);
        if relay.are_enough(relay.members_claiming(|claim| claim.height().is_some() && !stays_behind(claim))) {
            self.linked_at = Some(now);
        }
        // Forget greater heights that members reported in sessions that have ended, but only if a quorum shows that no
        // later block can be certified.
        if claimed <= height
            && relay.view.is_quorum(relay.members_claiming(|it| matches!(it, Claim::Has(theirs) if theirs <= height)))
        {
            self.lag = Lag::default();
        }
        // Members may report a lower height merely because our newest block has just arrived. Take that as a sign of
        // another chain only if no block has arrived lately.
        let is_settled = *self.first_height.get_or_insert(height) == height || quiet_for > OVERDUE;
        let obstacle = match self.of_group(now, height, is_settled, relay) {
            Some(obstacle) => {
                // After a problem with its group, this process must show again that it reaches enough members and is
                // near their height.
                (self.linked_at, self.lag) = Default::default();
                Some(obstacle)
            }
            None => {
                let is_behind = self.lag.is_behind(now, claimed, height);
                relay.unwritable().or_else(|| is_behind.then(|| relay.behind(height, claimed.max(height + 1))))
            }
        };
        let is_hindered = obstacle.is_some() && !relay.has_storage_failed;
        self.hindered_since = is_hindered.then(|| self.hindered_since.unwrap_or(now));
        // Check last whether the members ignore this frontend's requests. In that state single envelopes are still
        // passed on as probes, which any other problem must prevent.
        let blocked = || relay.is_blocked.then(|| Obstacle::from(Reason::Blocked));
        obstacle
            .or_else(|| relay.space_fault.as_ref().map(|fault| Obstacle::new(Reason::NoSpace, fault)))
            .or_else(blocked)
    }

    fn of_group(&self, now: Duration, height: u64, is_settled: bool, relay: &Relay) -> Option<Obstacle> {
        let shorter = relay.members_claiming(|claim| matches!(claim, Claim::Has(theirs) if theirs < height));
        let is_ahead = is_settled && relay.view.is_quorum(shorter);
        let is_linked = self.linked_at.is_some_and(|at| now.saturating_sub(at) <= RECONNECTED_WITHIN);
        let is_other = relay.view.is_any_correct(relay.members_claiming(|claim| claim == Claim::OtherChain));
        let reason = match () {
            () if relay.has_storage_failed => Reason::Storage,
            () if relay.has_moved => Reason::Moving,
            () if is_other || is_ahead => Reason::OtherChain,
            () if relay.is_unserved => return Some(relay.unserved()),
            () if is_linked => return None,
            () if relay.are_enough(relay.members_claiming(|claim| claim != Claim::Away)) => {
                return Some(relay.unserved());
            }
            () => return Some(relay.cut_off()),
        };
        Some(reason.into())
    }
}

impl Relay {
    fn members_claiming(&self, counts: impl Fn(Claim) -> bool) -> Voters {
        self.view.replicas().zip(&self.claims).filter(|(_, (_, claim))| counts(*claim)).map(|(it, _)| it).collect()
    }

    /// Whether `members` are enough to acknowledge an envelope and to certify its block.
    fn are_enough(&self, members: Voters) -> bool {
        self.view.can_acknowledge(members) && self.view.is_delivery_quorum(members)
    }

    fn claimed_height(&self) -> u64 {
        let claims = self.view.replicas().zip(&self.claims);
        self.view.highest_believable(claims.filter_map(|(it, (_, claim))| Some((it, claim.height()?)))).unwrap_or(0)
    }

    fn cut_off(&self) -> Obstacle {
        self.explained(Reason::CutOff, self.naming_absent(Reason::CutOff))
    }

    /// Says that too few members serve the channel. Names the unreachable ones too, because the reachable ones may
    /// refuse only because they miss them as well.
    fn unserved(&self) -> Obstacle {
        Obstacle::new(Reason::Unserved, self.naming_absent(Reason::Unserved))
    }

    fn naming_absent(&self, reason: Reason) -> String {
        let away = self.claims.iter().filter(|(_, claim)| *claim == Claim::Away);
        let away: Vec<_> = away.map(|(id, _)| format!("node {id}")).collect();
        let cause = reason.cause();
        if away.is_empty() { cause.to_owned() } else { format!("{cause}: no session with {}", away.join(", ")) }
    }

    fn unwritable(&self) -> Option<Obstacle> {
        Obstacle::unwritable(self.write_fault.as_deref(), self.space_fault.as_deref())
    }

    fn behind(&self, height: u64, claimed: u64) -> Obstacle {
        self.explained(Reason::CatchingUp, format!("{height} blocks are here, and its nodes have {claimed}"))
    }

    fn explained(&self, reason: Reason, cause: String) -> Obstacle {
        match self.space_fault.as_ref().or(self.pull_fault.as_ref()) {
            Some(fault) => Obstacle::new(reason, format!("{cause}; {fault}")),
            None => Obstacle::new(reason, cause),
        }
    }
}

impl Claim {
    const fn height(self) -> Option<u64> {
        match self {
            Self::Has(height) | Self::Had(height) => Some(height),
            Self::Away | Self::Lacks | Self::OtherChain => None,
        }
    }
}

const PULLED_AFTER: Duration = Duration::from_secs(1);

/// How long a frontend keeps serving after it has lost its sessions with too many members. An operator may stop a node
/// as soon as the previous one is ready, which is before every frontend has dialled that one again.
const RECONNECTED_WITHIN: Duration = Duration::from_secs(4);
