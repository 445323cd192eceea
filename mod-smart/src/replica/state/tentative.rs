//! The batches that the application has got for speculative execution, and that are not decided yet.

use std::collections::VecDeque;

use crate::id::{Digest, InstanceId};
use crate::sessions::Sessions;

/// The batches that are delivered tentatively but not decided yet.
#[derive(Debug, Default)]
pub(crate) struct Ahead {
    /// The digests of the tentatively delivered batches, in instance order, the first one right after the last
    /// delivered instance.
    pub(crate) batches: VecDeque<(InstanceId, Digest)>,
    /// The client sessions after the last tentative batch. `None` before the first such batch, and after a rollback.
    pub(crate) sessions: Option<Sessions>,
}
