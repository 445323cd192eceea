//! The reasons for which a replica asks for a leader change.

/// Why a replica asked to leave a regency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StopReason {
    /// Requests waited and nothing was delivered, or the regency did not begin.
    Stalled,
    /// The leader left out requests that members had announced as overdue while it ordered others, or evicted real
    /// clients from the session table by making up client ids.
    Overtaken,
    /// The leader's instances took far longer than the voting rounds explain.
    Slow,
    /// `f + 1` other replicas asked to leave the regency, so one of them is correct.
    Joined,
    /// A replica that lost its disk has caught up and can vote again from the next regency on.
    Readmission,
    /// A SYNC message proved that the group had already changed to a later leader.
    Shown,
    /// The leader handed over to another replica.
    HandedOver,
    /// The leader restarted and may have forgotten proposals that it had sent.
    Resigned,
    /// The new leader was skipped before it took over, because a quorum heard nothing from it, or because it was
    /// non-voting.
    Absent,
}

impl std::fmt::Display for StopReason {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Stalled => "nothing was delivered in time",
            Self::Overtaken => "a request was left behind",
            Self::Slow => "the leader was too slow",
            Self::Joined => "others asked for it",
            Self::Readmission => "a non-voting replica is admitted",
            Self::Shown => "a later regency had begun",
            Self::HandedOver => "the leader handed over",
            Self::Resigned => "the leader restarted and resigned",
            Self::Absent => "an absent leader was passed over",
        })
    }
}
