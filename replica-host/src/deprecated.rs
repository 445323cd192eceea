//! The old names of renamed public items, and what only programs for earlier releases need.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use mod_smart::{Limits, Regency, ReplicaId};

use crate::checkpoint::CheckpointStore;
use crate::journal::JournalReader;
use crate::mesh::MeshHandle;
use crate::replica::clock::Clock;
use crate::replica::decision_budget::DecisionBudget;
use crate::replica::misbehaviour::MisbehaviourCounts;
use crate::replica::progress::Progress;
use crate::replica::serving::{DamageSeen, Serving};
use crate::work_pool::WorkPool;

/// The old name of [`crate::net::listener::Classifier`].
#[deprecated(since = "0.2.0", note = "use `Classifier`")]
pub type Judge = crate::net::listener::Classifier;

impl Clock {
    /// A clock that runs slowly while these pools are overloaded.
    #[deprecated(since = "0.3.0", note = "`ReplicaBuilder` makes the replica's clock")]
    #[must_use]
    pub fn forgiving(pools: Vec<WorkPool>) -> Self {
        Self::slowed_by(pools)
    }
}

impl Progress {
    #[deprecated(since = "0.3.0", note = "read `ReplicaHandle::status`")]
    #[must_use]
    pub fn leader(&self) -> (ReplicaId, Regency) {
        let status = self.status();
        (status.leader, status.regency)
    }
}

impl Serving {
    #[deprecated(since = "0.3.0", note = "a replica of `ReplicaBuilder` answers the other members itself")]
    #[must_use]
    pub fn new(
        mesh: MeshHandle,
        decisions: JournalReader,
        checkpoints: Arc<CheckpointStore>,
        damage: Arc<DamageSeen>,
    ) -> Self {
        let budget = DecisionBudget::new(Limits::default().fetch_interval);
        Self::with_budget(mesh, decisions, checkpoints, damage, Clock::start(), budget)
    }
}

// A panic can at worst lose a count or a proof.
impl UnwindSafe for MisbehaviourCounts {}
impl RefUnwindSafe for MisbehaviourCounts {}
