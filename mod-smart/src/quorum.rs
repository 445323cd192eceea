//! Views and quorums. No other file compares numbers of votes with thresholds.
//!
//! Flat views give every replica weight 1, `f = floor((n-1)/3)` and `Q = ceil((n+f+1)/2)` (thesis 3.5.6). WHEAT views
//! (thesis 5.3, appendix C) need `n = 3f + 1 + delta` exactly and scale its weights by `f` to stay in integers:
//! `V_max = f + delta` on `2f` replicas, `V_min = f` on the rest, `Q_v = 2f(f + delta) + f`.
//!
//! Where replicas only crash, `f = floor((n-1)/2)` and `Q = floor(n/2) + 1`; with weights `n = 2f + 1 + delta`, `f`
//! replicas are heavy and `Q_v = f(f + delta) + f`.
//!
//! Three thresholds exist. A *quorum* is counted by weight. *Any correct* (`f + 1`: enough that one of them is correct)
//! and *all correct* (`n - f`: the most that a replica may wait for) count replicas. Two more follow from the fault
//! model: how many votes oblige a later leader to propose the same batch, and how many equal copies make a block final.
//! A last threshold is how many replicas must store a request before its client is told so.

mod voters;

pub use self::voters::{REPLICAS_MAX, Voters};
use crate::id::{GroupId, Regency, ReplicaId};

/// Voting power of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Weight(pub u32);

/// What a faulty replica may do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultModel {
    /// A faulty replica may behave arbitrarily.
    #[default]
    Byzantine,
    /// A faulty replica only crashes, and restarts with its disk. One malicious replica breaks the group.
    Crash,
}

/// The membership of one ordering group, fixed for the life of the group: members, weights, fault model, order of
/// leaders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View {
    group: GroupId,
    model: FaultModel,
    weights: Vec<Weight>,
    faults: usize,
    quorum: Weight,
    /// The order in which members take turns as leader. Lists every member once.
    leaders: Vec<ReplicaId>,
    clients_max: usize,
}

/// Why a view cannot be built.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ViewError {
    /// No member, or more than [`REPLICAS_MAX`].
    #[error("an ordering group has 1 to {REPLICAS_MAX} replicas, not {0}")]
    Size(usize),
    /// Weights are defined for at least one fault and exactly `2f` heavy replicas, or `f` where replicas only crash.
    #[error(
        "weights need n = 3f + 1 + delta (2f + 1 + delta for crashes only) with f >= 1 and exactly {heavy_expected} heavy \
         replicas; {heavy} were named"
    )]
    Weights {
        /// How many heavy replicas the view needs: `2f`, or `f` where replicas only crash.
        heavy_expected: usize,
        /// How many distinct members of the view were given the greater voting weight.
        heavy: usize,
    },
    /// A leader was named twice, or is no member.
    #[error("replica {0} is named twice in the order of leaders, or is no member")]
    Leaders(ReplicaId),
}

impl View {
    /// A Byzantine view in which all replicas have equal weight. With `n < 4` no fault is tolerated.
    ///
    /// # Errors
    /// The number of replicas is out of range.
    pub fn flat(group: GroupId, n: usize) -> Result<Self, ViewError> {
        let faults = n.saturating_sub(1) / 3;
        Self::of_equals(group, FaultModel::Byzantine, n, faults, (n + faults + 1).div_ceil(2))
    }

    /// A Byzantine view with weighted votes (WHEAT): `n = 3f + 1 + delta`. The replicas in `heavy` have the greater
    /// weight, `V_max`.
    ///
    /// # Errors
    /// The size is out of range, `f` is zero, or `heavy` does not name exactly `2f` members.
    pub fn weighted(group: GroupId, f: usize, delta: usize, heavy: Voters) -> Result<Self, ViewError> {
        Self::of_two_weights(group, FaultModel::Byzantine, f, delta, heavy)
    }

    /// A crash-only view in which all replicas have equal weight: `f = floor((n-1)/2)`, and a majority is a quorum.
    ///
    /// # Errors
    /// The number of replicas is out of range.
    pub fn crash_only(group: GroupId, n: usize) -> Result<Self, ViewError> {
        Self::of_equals(group, FaultModel::Crash, n, n.saturating_sub(1) / 2, n / 2 + 1)
    }

    /// A crash-only view with weighted votes (WHEAT): `n = 2f + 1 + delta`. The replicas in `heavy` have the greater
    /// weight, `V_max`.
    ///
    /// # Errors
    /// The size is out of range, `f` is zero, or `heavy` does not name exactly `f` members.
    pub fn crash_only_weighted(group: GroupId, f: usize, delta: usize, heavy: Voters) -> Result<Self, ViewError> {
        Self::of_two_weights(group, FaultModel::Crash, f, delta, heavy)
    }

    fn of_equals(group: GroupId, model: FaultModel, n: usize, faults: usize, quorum: usize) -> Result<Self, ViewError> {
        if n == 0 || n > REPLICAS_MAX {
            return Err(ViewError::Size(n));
        }
        Ok(Self::of_weights(group, model, vec![Weight(1); n], faults, quorum))
    }

    fn of_two_weights(
        group: GroupId,
        model: FaultModel,
        f: usize,
        delta: usize,
        heavy: Voters,
    ) -> Result<Self, ViewError> {
        let (n, heavy_expected, quorum) = match model {
            FaultModel::Byzantine => (3 * f + 1 + delta, 2 * f, 2 * f * (f + delta) + f),
            FaultModel::Crash => (2 * f + 1 + delta, f, f * (f + delta) + f),
        };
        if n > REPLICAS_MAX {
            return Err(ViewError::Size(n));
        }
        let is_heavy = |i: usize| heavy.contains(ReplicaId(i as u16));
        let named = (0..n).filter(|&i| is_heavy(i)).count();
        if f == 0 || named != heavy_expected || heavy.len() != heavy_expected {
            return Err(ViewError::Weights { heavy_expected, heavy: named });
        }
        let weights = (0..n).map(|i| Weight(if is_heavy(i) { f + delta } else { f } as u32)).collect();
        Ok(Self::of_weights(group, model, weights, f, quorum))
    }

    fn of_weights(group: GroupId, model: FaultModel, weights: Vec<Weight>, faults: usize, quorum: usize) -> Self {
        let leaders = (0..weights.len() as u16).map(ReplicaId).collect();
        Self {
            group,
            model,
            weights,
            faults,
            quorum: Weight(quorum as u32),
            leaders,
            clients_max: crate::limits::CLIENTS_MAX,
        }
    }

    /// Sets the order of leaders: the replicas in `first`, and then the others in the order of the view.
    ///
    /// # Errors
    /// A replica in `first` is named twice, or is no member.
    pub fn with_leaders(mut self, first: &[ReplicaId]) -> Result<Self, ViewError> {
        let mut named = Voters::NONE;
        for &leader in first {
            if !self.has(leader) || !named.insert(leader) {
                return Err(ViewError::Leaders(leader));
            }
        }
        let rest = self.replicas().filter(|&replica| !named.contains(replica));
        self.leaders = first.iter().copied().chain(rest).collect();
        Ok(self)
    }

    /// Sets how many clients the group keeps sessions for, at least [`CLIENTS_MAX`](crate::limits::CLIENTS_MAX). The
    /// number shapes the replicated state, so it must never change for a group.
    #[must_use]
    pub fn with_clients_max(mut self, clients_max: usize) -> Self {
        self.clients_max = clients_max.max(crate::limits::CLIENTS_MAX);
        self
    }

    pub(crate) const fn clients_max(&self) -> usize {
        self.clients_max
    }

    #[must_use]
    pub const fn group(&self) -> GroupId {
        self.group
    }

    #[must_use]
    pub fn n(&self) -> usize {
        self.weights.len()
    }

    /// The number of faulty replicas that the group tolerates.
    #[must_use]
    pub const fn f(&self) -> usize {
        self.faults
    }

    /// The kind of faults that the group tolerates.
    #[must_use]
    pub const fn fault_model(&self) -> FaultModel {
        self.model
    }

    /// The weight a quorum must reach.
    #[must_use]
    pub const fn quorum_weight(&self) -> Weight {
        self.quorum
    }

    /// The voting weight of a replica; zero if it is no member.
    #[must_use]
    pub fn weight(&self, replica: ReplicaId) -> Weight {
        self.weights.get(replica.index()).copied().unwrap_or_default()
    }

    /// All members, in order.
    pub fn replicas(&self) -> impl Iterator<Item = ReplicaId> + use<> {
        (0..self.weights.len() as u16).map(ReplicaId)
    }

    #[must_use]
    pub fn has(&self, replica: ReplicaId) -> bool {
        replica.index() < self.weights.len()
    }

    /// The leader of a regency: members take turns in the order of leaders.
    #[must_use]
    pub fn leader(&self, regency: Regency) -> ReplicaId {
        self.leaders[(regency.0 % self.leaders.len() as u64) as usize]
    }

    /// The lowest regency above `after` that `leader` leads. `None` if `leader` is no member, or on overflow.
    #[must_use]
    pub fn next_led_by(&self, leader: ReplicaId, after: Regency) -> Option<Regency> {
        let mut later = (1..=self.n() as u64).map_while(|more| after.0.checked_add(more)).map(Regency);
        later.find(|&regency| self.leader(regency) == leader)
    }

    /// Whether these voters carry the weight of a quorum. Two quorums share a correct replica.
    #[must_use]
    pub fn is_quorum(&self, voters: Voters) -> bool {
        self.weight_of(voters) >= self.quorum
    }

    /// Whether the protocol has a WRITE phase. In crash-only mode the leader's proposal is enough.
    #[must_use]
    pub fn has_writes(&self) -> bool {
        self.model == FaultModel::Byzantine
    }

    /// Whether the WRITEs of these voters form a certificate, which obliges later leaders to propose the same batch. In
    /// crash-only mode no vote is needed, because a replica that reports a proposal is trusted.
    #[must_use]
    pub fn is_certificate(&self, voters: Voters) -> bool {
        match self.model {
            FaultModel::Byzantine => self.is_quorum(voters),
            FaultModel::Crash => true,
        }
    }

    /// Whether enough replicas have sent a frontend the same decided block for the frontend to treat it as final. In
    /// crash-only mode one is enough. The signatures that peers require are a separate matter.
    #[must_use]
    pub fn is_delivery_quorum(&self, voters: Voters) -> bool {
        match self.model {
            FaultModel::Byzantine => self.is_quorum(voters),
            FaultModel::Crash => self.heads(voters) > 0,
        }
    }

    /// Whether these members are enough for a new group to begin. A Byzantine view with `f > 0` needs `n - f`, which
    /// may be more than a quorum: a group that lacks a member begins with a leader change. Any other view needs all
    /// members, because a late member cannot be distinguished from one that lost its votes.
    #[must_use]
    pub fn is_founding_quorum(&self, voters: Voters) -> bool {
        match self.model {
            FaultModel::Byzantine => self.is_readmission_quorum(voters) && self.is_all_correct(voters),
            FaultModel::Crash => self.heads(voters) == self.n(),
        }
    }

    /// Whether `founders`, who all come from one earlier group, may start this group while the other members are away.
    /// Only a Byzantine view with `f = 0`, which would otherwise need every member, allows that
    /// (docs/internals/recovery.md#a-new-group).
    #[must_use]
    pub fn may_be_founded_by(&self, founders: Voters) -> bool {
        self.model == FaultModel::Byzantine && self.faults == 0 && self.is_quorum(founders)
    }

    /// Whether `voters` contains every member of the view.
    #[must_use]
    pub fn is_everybody(&self, voters: Voters) -> bool {
        self.heads(voters) == self.n()
    }

    /// Whether the replies of `voters` are enough to readmit one of them after it lost its disk. They must overlap
    /// every quorum in a replica with an intact journal. The replica that lost its disk counts towards `f`, so a quorum
    /// is enough in a Byzantine view. In crash-only mode two quorums may share only that replica, so it must not form a
    /// quorum with the replicas outside `voters`. With `f = 0` all replicas are needed.
    #[must_use]
    pub fn is_readmission_quorum(&self, voters: Voters) -> bool {
        if self.faults == 0 {
            return self.heads(voters) == self.n();
        }
        match self.model {
            FaultModel::Byzantine => self.is_quorum(voters),
            FaultModel::Crash => {
                let without = |forgetful| {
                    let unheard = |&replica: &ReplicaId| replica == forgetful || !voters.contains(replica);
                    self.replicas().filter(unheard).collect()
                };
                self.heads(voters) > 0 && self.members(voters).all(|forgetful| !self.is_quorum(without(forgetful)))
            }
        }
    }

    /// Whether these are at least `f + 1` replicas, so that one of them is correct.
    #[must_use]
    pub fn is_any_correct(&self, voters: Voters) -> bool {
        self.heads(voters) > self.faults
    }

    /// How many replicas must have a request on their disks before its client is answered with SUCCESS: `f + 1`, so
    /// that one holder is correct. A group of two or three has `f = 0`, but orders nothing without two members, so it
    /// can wait for a second disk at no cost in availability.
    #[must_use]
    pub fn holders_needed(&self) -> usize {
        (self.faults + 1).max(self.n().min(2))
    }

    /// Whether these replicas are [enough](Self::holders_needed) to acknowledge a request.
    #[must_use]
    pub fn can_acknowledge(&self, holders: Voters) -> bool {
        self.heads(holders) >= self.holders_needed()
    }

    /// Whether a claim that all of `voters` make must be true. That takes `f + 1` replicas, or one in crash-only mode.
    #[must_use]
    pub fn is_believable(&self, voters: Voters) -> bool {
        match self.model {
            FaultModel::Byzantine => self.is_any_correct(voters),
            FaultModel::Crash => self.heads(voters) > 0,
        }
    }

    /// The highest value that enough replicas claim to have reached for the claim to be true: see
    /// [`Self::is_believable`].
    pub fn highest_believable<T: Ord>(&self, claims: impl IntoIterator<Item = (ReplicaId, T)>) -> Option<T> {
        let mut claims: Vec<_> = claims.into_iter().collect();
        claims.sort_by(|(_, one), (_, other)| other.cmp(one));
        let mut voters = Voters::NONE;
        claims.into_iter().find_map(|(replica, value)| {
            voters.insert(replica);
            self.is_believable(voters).then_some(value)
        })
    }

    /// Whether these are at least `n - f` replicas, the most that one may wait for. With `f = 0` a quorum is enough.
    #[must_use]
    pub fn is_all_correct(&self, voters: Voters) -> bool {
        if self.faults == 0 { self.is_quorum(voters) } else { self.heads(voters) >= self.n() - self.faults }
    }

    /// Whether any decision proves that `n - f` replicas are voting, enough to change the leader too. True only for
    /// crash-only views with equal weights: a Byzantine replica's vote proves nothing, and a weighted quorum can be
    /// smaller.
    pub(crate) fn is_decided_by_all_correct(&self) -> bool {
        self.model == FaultModel::Crash && self.weights.iter().all(|weight| *weight == self.weights[0])
    }

    fn weight_of(&self, voters: Voters) -> Weight {
        Weight(self.members(voters).map(|r| self.weights[r.index()].0).sum())
    }

    fn heads(&self, voters: Voters) -> usize {
        self.members(voters).count()
    }

    fn members(&self, voters: Voters) -> impl Iterator<Item = ReplicaId> {
        self.replicas().filter(move |&r| voters.contains(r))
    }
}

#[cfg(test)]
mod tests;
