//! The evidence that a replica keeps for its last deliveries.
//!
//! The proof of one instance says nothing about the instances that were open at the same time: they may be undecided.
//! So a replica keeps the proofs of as many deliveries as instances may be open at once, and presents them together.
//! After a state transfer it has no proofs for earlier instances; the stable checkpoint replaces them until enough
//! decisions have followed.

use std::collections::BTreeMap;

use crate::certificate::Proof;
use crate::checkpoint::StableCheckpoint;
use crate::id::{Epoch, InstanceId};
use crate::synchronization::{Claim, Evidence};

/// The proofs of the newest deliveries, which this replica presents at a leader change.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// Proofs of the newest deliveries, one for each instance that may be open at a time.
    proofs: BTreeMap<InstanceId, Proof>,
    /// The newest stable checkpoint at or before the last delivery.
    ground: Option<StableCheckpoint>,
}

impl History {
    /// Records a delivery, new or replayed.
    pub(crate) fn deliver(&mut self, proof: Proof, window: u64) {
        self.proofs.insert(proof.instance(), proof);
        while self.proofs.len() as u64 > window {
            self.proofs.pop_first();
        }
    }

    /// Records a stable checkpoint of a state that this replica has reached or installed.
    pub(crate) fn note_stable_checkpoint(&mut self, checkpoint: &StableCheckpoint) {
        if self.ground.as_ref().is_none_or(|known| known.instance() < checkpoint.instance()) {
            self.ground = Some(checkpoint.clone());
        }
    }

    /// The stable checkpoint, if this replica has proofs for fewer than its last `window` deliveries, as after a state
    /// transfer. The journal must then keep that checkpoint.
    pub(crate) fn needed_checkpoint(&self, delivered: InstanceId, window: u64) -> Option<&StableCheckpoint> {
        self.ground.as_ref().filter(|_| (self.unbroken(delivered).count() as u64) < window)
    }

    /// The proof of the last delivery, or else the stable checkpoint that replaces the proof.
    pub(crate) fn last(&self, delivered: InstanceId) -> Evidence {
        match (self.proofs.get(&delivered), &self.ground) {
            (Some(proof), _) => Evidence::Decision(proof.clone()),
            (None, Some(ground)) => Evidence::Checkpoint(ground.clone()),
            (None, None) => Evidence::Start,
        }
    }

    /// The evidence that this replica presents in STOPDATA at a leader change: the proofs of its last `window`
    /// deliveries, or else the stable checkpoint and the proofs of the deliveries after it.
    pub(crate) fn shown(&self, delivered: InstanceId, window: u64) -> (Evidence, Vec<Claim>) {
        let is_whole = self.unbroken(delivered).count() as u64 >= window;
        let evidence = match &self.ground {
            _ if is_whole => self.last(delivered),
            Some(ground) => Evidence::Checkpoint(ground.clone()),
            None => Evidence::Start,
        };
        let mut beside: Vec<&Proof> = self.unbroken(delivered).collect();
        beside.retain(|proof| {
            proof.instance() != evidence.instance() && (is_whole || proof.instance() > evidence.instance())
        });
        beside.reverse();
        (evidence, beside.into_iter().cloned().map(Claim::Decided).collect())
    }

    /// Whether the stored proofs show that the last `window - 1` deliveries, which may have been in progress together
    /// with the next instance, were decided in this epoch or before.
    pub(crate) fn is_of(&self, epoch: Epoch, delivered: InstanceId, window: u64) -> bool {
        let beside = delivered.0.min(window.saturating_sub(1));
        self.unbroken(delivered).take_while(|proof| proof.epoch() <= epoch).count() as u64 >= beside
    }

    /// The proofs from the last delivery downwards, until one is missing.
    fn unbroken(&self, delivered: InstanceId) -> impl Iterator<Item = &Proof> {
        (1..=delivered.0).rev().map_while(|id| self.proofs.get(&InstanceId(id)))
    }
}
