//! The unit of the disk thread's work.

use mod_smart::Record;

/// Journal records, with the actions that must wait until they are durable.
#[derive(Clone, Debug)]
pub struct Batch<T> {
    /// The records to append, in order. A batch without records only waits for its turn among the other batches.
    pub records: Vec<Record>,
    /// The actions that the disk thread passes on once `records` and all earlier records are durable.
    pub then: T,
}
