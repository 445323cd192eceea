//! A replica's regency, and the STOP, STOPDATA and SYNC messages that it knows.

use std::collections::BTreeMap;

use crate::certificate::SignedVote;
use crate::id::{Regency, ReplicaId, Time};
use crate::quorum::Voters;
use crate::replica::stop_reason::StopReason;
use crate::synchronization::{SignedStopData, Sync};

/// This replica's state in leader changes: its regency, and the STOP, STOPDATA and SYNC messages that it knows.
#[derive(Debug, Default)]
pub(crate) struct Regencies {
    /// The regency this replica is in.
    pub(crate) current: Regency,
    /// The SYNC message of the last leader change that completed here. `None` in the first regency, which needs no
    /// SYNC.
    pub(crate) sync: Option<Sync>,
    /// Whether the SYNC came from the leader. A faulty replica that forwards a SYNC can replace a STOPDATA in it by its
    /// own, and so change which batches seem to be carried over.
    pub(crate) is_leaders: bool,
    /// The regency that each replica, including this one, asks to change to.
    pub(crate) stops: BTreeMap<ReplicaId, Regency>,
    /// The highest regency this replica ever asked for, whether or not it still does.
    pub(crate) asked: Regency,
    /// Since when this replica has been asking for a regency that was not entered.
    pub(crate) asking_since: Option<Time>,
    /// The newest STOPDATA of every replica, for regencies that this replica leads.
    pub(crate) collects: BTreeMap<ReplicaId, SignedStopData>,
    /// Buffered votes for regencies that have not begun here. For each sender, only the votes of one regency are kept.
    pub(crate) early: BTreeMap<ReplicaId, Vec<SignedVote>>,
    /// Why this replica last asked for a leader change.
    pub(crate) reason: Option<StopReason>,
}

impl Regencies {
    /// Restores the state from the journal.
    pub(crate) fn recover(asked: Asked, entered: Regency, sync: Option<Sync>, me: ReplicaId) -> Self {
        let begun = sync.as_ref().map_or(Regency(0), |sync| sync.regency);
        let current = entered.max(begun);
        let stops = BTreeMap::from([(me, asked.last.max(current))]);
        Self { current, sync, stops, asked: asked.highest, ..Self::default() }
    }

    /// Whether the change to the current leader has completed here, with its SYNC message.
    pub(crate) fn is_synced(&self) -> bool {
        self.begun() == self.current
    }

    /// Starts the time after which a request for a leader change (STOP) expires, if it was sent before a restart.
    pub(crate) fn start_clock(&mut self, now: Time) {
        self.asking_since.get_or_insert(now);
    }

    /// The highest regency that this replica may have helped others to enter.
    pub(crate) fn highest_asked(&self) -> Regency {
        self.asked.max(self.current)
    }

    /// The regency that a replica asks for, as far as it is known here.
    pub(crate) fn wants(&self, replica: ReplicaId) -> Regency {
        self.stops.get(&replica).copied().unwrap_or_default()
    }

    /// Discards the STOP of a replica that lost its disk.
    pub(crate) fn forget_stop(&mut self, replica: ReplicaId) {
        self.stops.remove(&replica);
    }

    pub(crate) fn begun(&self) -> Regency {
        self.sync.as_ref().map_or(Regency(0), |sync| sync.regency)
    }

    pub(crate) fn collects(&self) -> &[SignedStopData] {
        self.sync.as_ref().map_or(&[], |sync| &sync.collects)
    }

    /// The replicas that ask for this regency or a later one.
    fn wanting(&self, regency: Regency) -> Voters {
        self.stops.iter().filter(|(_, wanted)| **wanted >= regency).map(|(replica, _)| *replica).collect()
    }

    /// The highest regency for which the replicas that ask for it, or for a later one, satisfy `enough`.
    pub(crate) fn highest_wanted(&self, enough: impl Fn(Voters) -> bool) -> Regency {
        let wanted = self.stops.values().copied().filter(|wanted| enough(self.wanting(*wanted)));
        wanted.max().unwrap_or_default()
    }
}

/// The highest and the last regency that this replica asked for, according to the journal's STOP records.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Asked {
    pub(crate) highest: Regency,
    pub(crate) last: Regency,
}

impl Asked {
    /// Replays one STOP record.
    pub(crate) fn read(&mut self, regency: Regency) {
        *self = Self { highest: self.highest.max(regency), last: regency };
    }
}
