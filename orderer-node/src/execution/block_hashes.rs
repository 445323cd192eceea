//! Hashes the data of a decision's blocks on several threads.

use blockcutter::ordering::Execution;
use bytes::Bytes;
use fabric_proto::block::data_hash;
use replica_host::stages::Stage;

use crate::tasks::spawn_blocking;

/// Starts hashing the blocks that lack a data hash. Yields no hashes if the work is too small for other threads.
pub(super) fn start(execution: &Execution<'_>) -> impl Future<Output = Vec<[u8; 32]>> + use<> {
    let sizes = Vec::from_iter(execution.unhashed().map(|data| data.iter().map(Bytes::len).sum()));
    let mut blocks = execution.unhashed();
    let start = |(at, count)| {
        // The blocks are split into parts that are hashed in parallel. The executor waits about as long as one part
        // takes, so the first part's processor time is booked to the executor's stage.
        let stage = if at == 0 { Stage::Cut } else { Stage::SignBlock };
        let part = Vec::from_iter(blocks.by_ref().take(count).map(<[Bytes]>::to_vec));
        spawn_blocking(move || stage.within(|| Vec::from_iter(part.into_iter().map(data_hash))))
    };
    let jobs = Vec::from_iter(parts(&sizes, *PROCESSORS).into_iter().enumerate().map(start));
    // If a hashing thread panics, yield no hashes. `Execution::finish` then computes them itself.
    async move { futures::future::try_join_all(jobs).await.unwrap_or_default().concat() }
}

/// Splits blocks of these sizes among hashing threads. Returns how many consecutive blocks each thread gets, or nothing
/// if the caller should hash them all itself.
fn parts(sizes: &[usize], processors: usize) -> Vec<usize> {
    let total: usize = sizes.iter().sum();
    let threads = (total / PART_BYTES_MIN).min(processors).min(sizes.len()).max(1);
    if threads == 1 && total <= IN_TASK_BYTES_MAX {
        return Vec::new();
    }
    let (mut parts, mut before) = (vec![0; threads], 0);
    for size in sizes {
        parts[((before + size / 2) * threads / total).min(threads - 1)] += 1;
        before += size;
    }
    parts.retain(|count| *count > 0);
    parts
}

static PROCESSORS: std::sync::LazyLock<usize> =
    std::sync::LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));

/// The least data that is worth a hashing thread. Less is hashed faster than another thread wakes up.
const PART_BYTES_MIN: usize = 96 << 10;

/// The most data that the calling task hashes itself. More would hold up the other tasks of its runtime thread.
const IN_TASK_BYTES_MAX: usize = 512 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_get_equal_parts_that_are_worth_the_trip() {
        const KIB: usize = 1 << 10;
        assert!(parts(&[], 16).is_empty() && parts(&[13 * KIB; 10], 16).is_empty());
        assert!(parts(&[400 * KIB], 16).is_empty(), "one block cannot be shared");
        assert_eq!(parts(&[4096 * KIB], 16), [1]);
        assert_eq!(parts(&[440 * KIB; 8], 4), [2; 4]);
        assert_eq!(parts(&[4096 * KIB, KIB, KIB, 4096 * KIB], 2), [2, 2]);
    }
}
