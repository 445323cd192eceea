//! Gives a replica the round-trip times to the other members, and tells it when it may propose large batches.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use mod_smart::replica::LargeBatches;
use mod_smart::{Replica, Time, View};

use crate::mesh::MeshHandle;

/// Updates a replica's round-trip times periodically. The default value does nothing.
#[derive(Default)]
pub(crate) struct RoundTripUpdater {
    source: Option<(MeshHandle, View)>,
    may_enlarge: Option<Arc<AtomicBool>>,
    due: Time,
}

impl RoundTripUpdater {
    pub(crate) fn of(mesh: &MeshHandle, view: &View, may_enlarge: Option<Arc<AtomicBool>>) -> Self {
        Self { source: Some((mesh.clone(), view.clone())), may_enlarge, due: Time(0) }
    }

    pub(super) fn update(&mut self, replica: &mut Replica, now: Time) {
        let Some((mesh, view)) = self.source.as_ref().filter(|_| now >= self.due) else { return };
        self.due = now.after(INTERVAL);
        replica.set_round_trips(view.replicas().filter_map(|peer| Some((peer, mesh.round_trip(peer)?))));
        if self.may_enlarge.as_ref().is_some_and(|flag| flag.load(Ordering::Relaxed)) {
            replica.allow_large_batches(LargeBatches::Proposed);
        }
    }
}

/// How often the round-trip times are updated. Well below the first timeout of a replica that has just connected.
const INTERVAL: Duration = Duration::from_millis(100);
