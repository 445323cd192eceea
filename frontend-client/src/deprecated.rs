//! The old names of renamed public items.

use std::time::Instant;

use mod_smart::ReplicaId;

use crate::body_search::Silence;

impl Silence {
    /// The old name of [`Self::skip`].
    #[deprecated(since = "0.2.0", note = "use `skip`")]
    pub fn blame(&mut self, replica: ReplicaId, now: Instant) {
        self.skip(replica, now);
    }
}
