//! The progress that each peer has reported, and the state of fetching missing decisions from the peers.

use std::time::Duration;

use crate::allowance::Allowance;
use crate::id::{InstanceId, ReplicaId, Time};
use crate::quorum::Voters;

/// A peer's last reported progress, with the rate limits on what it is sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PeerState {
    pub(crate) delivered: InstanceId,
    pub(crate) served: Option<(InstanceId, Time)>,
    /// The first instance in the last request for decisions to this peer, and when that request was first sent.
    pub(crate) asked: Option<(InstanceId, Time)>,
    /// Rate limit on the replies to the probes that this peer sends after it lost its disk.
    pub(crate) probes: Allowance,
    /// Rate limit on the state chunks sent to this peer.
    pub(crate) chunks: Allowance,
    /// Rate limit on the bytes of bodies, batches and manifests sent to this peer.
    pub(crate) bodies: Allowance,
    /// Rate limit on the retransmissions to this peer.
    pub(crate) repairs: Allowance,
}

/// The state of the current catch-up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CatchUp {
    /// When to ask the next peer for the missing decisions.
    pub(crate) due: Option<Time>,
    /// The peer whose turn it is to supply decisions.
    pub(crate) source: Option<ReplicaId>,
    /// The peers that have been asked for decisions in this catch-up. A reply may arrive after the next peer was asked.
    pub(crate) asked: Voters,
    /// How long the last reply with decisions took, capped in proportion to its size. Determines how long a peer is
    /// waited for.
    pub(crate) reply_time: Duration,
}

impl CatchUp {
    pub(crate) const fn deadline(&self) -> Option<Time> {
        self.due
    }

    /// Whether this peer has been asked for decisions in the current catch-up.
    pub(crate) fn has_asked(&self, peer: ReplicaId) -> bool {
        self.asked.contains(peer)
    }

    /// Called after an instance was delivered normally. Cancels a catch-up that has not started yet, until there is new
    /// evidence of lag.
    pub(crate) const fn advanced(&mut self) {
        if self.source.is_none() {
            self.due = None;
        }
    }

    /// Whether the time allowed to the peer that is supplying decisions would run out before a further reply could
    /// arrive.
    pub(crate) fn is_ending(&self, now: Time) -> bool {
        self.due.is_some_and(|due| Duration::from_nanos(due.0.saturating_sub(now.0)) < self.reply_time)
    }
}
