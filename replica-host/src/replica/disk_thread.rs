//! The thread that makes records durable before it releases the actions that depend on them.
//!
//! Batches arrive over a bounded queue. The thread makes those that are waiting durable with one sync (group
//! commit), and releases them, in the order of its [`CommitQueue`]. More batches queue up during the sync, so a slower
//! disk has larger commits. A commit of request bodies alone is delayed briefly, so that it can share a sync with the
//! vote that needs them: at a thousand small requests a second that saves most syncs.
//!
//! A failed write ends the thread. The batches of that commit and all later ones are never released;
//! [`DiskThread::stopped`] returns the reason.

mod batch;
pub mod commit_queue;
pub(crate) mod queue;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

pub use self::batch::Batch;
use self::commit_queue::CommitQueue;
pub use crate::fault::DiskFault;
use crate::histogram::{Distribution, Histogram};
use crate::journal::limits::{
    BODIES_WAIT_MAX, COMMIT_BATCHES_MAX, COMMIT_BYTES_MAX, COMMIT_REQUESTS_BYTES_MAX, RESTORE_PAUSE_MAX, WATCH_INTERVAL,
};
use crate::journal::{Commit, Durability, Journal, JournalError};
use crate::replica::clock::Clock;
use crate::stages::Stage;

/// A running disk thread. It ends when all senders of batches are dropped, the disk fails, or its output is closed.
#[derive(Debug)]
pub struct DiskThread {
    metrics: Arc<DiskMetrics>,
    stopped: oneshot::Receiver<Result<(), DiskFault>>,
}

/// Counters of the disk thread since its start.
#[derive(Debug, Default)]
pub struct DiskMetrics {
    commits: AtomicU64,
    syncs: AtomicU64,
    records: AtomicU64,
    bytes: AtomicU64,
    sync_last_ns: AtomicU64,
    sync_total_ns: AtomicU64,
    sync_time: Histogram,
    segments: AtomicU64,
}

/// A reading of [`DiskMetrics`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskFigures {
    /// Commits that wrote something.
    pub commits: u64,
    /// Syncs: one per commit, unless durability is off.
    pub syncs: u64,
    /// Records written.
    pub records: u64,
    /// Bytes written, frames included.
    pub bytes: u64,
    /// How long the last sync took.
    pub sync_last: Duration,
    /// How long all syncs took together.
    pub sync_total: Duration,
    /// The distribution of the sync times.
    pub sync_time: Distribution,
    /// How many segment files the journal had at the last commit.
    pub segments: u64,
}

impl DiskThread {
    /// Starts the thread that writes `journal`, and returns it with its input queue of at most `queue_max` batches.
    /// Once a batch's records are durable, the thread sends the batch's actions to `durable`, and it takes no further
    /// batch while that queue is full. `clock` pauses during a slow commit.
    pub fn start<T: Send + 'static>(
        journal: Journal,
        queue_max: usize,
        durable: mpsc::Sender<T>,
        clock: Clock,
    ) -> Result<(Self, mpsc::Sender<Batch<T>>), DiskFault> {
        Self::start_with(journal, CommitQueue::in_order(COMMIT_REQUESTS_BYTES_MAX), queue_max, durable, clock)
    }

    pub(super) fn start_with<T: Send + 'static>(
        journal: Journal,
        queue: CommitQueue<T>,
        queue_max: usize,
        durable: mpsc::Sender<T>,
        clock: Clock,
    ) -> Result<(Self, mpsc::Sender<Batch<T>>), DiskFault> {
        if journal.durability() == Durability::None {
            tracing::warn!("durability is off: a loss of power can make this replica break its word");
        }
        let (batches, input) = mpsc::channel(queue_max.max(1));
        let (reason, stopped) = oneshot::channel();
        let metrics = Arc::new(DiskMetrics::default());
        metrics.count_segments(&journal);
        let mut worker = Worker { journal, input, queue, output: durable, metrics: Arc::clone(&metrics), clock };
        let running = Arc::clone(&*RUNNING);
        let run = move || {
            let timer = Builder::new_current_thread().enable_time().build().map_err(DiskFault::Start);
            let ended = timer.and_then(|timer| worker.run(&timer).map_err(DiskFault::Journal));
            // Close the thread's queues before reporting its end, so that whoever learns of the end finds them closed.
            drop((worker, running));
            // Nobody may be waiting for the thread's result any more, which is no error.
            reason.send(ended).unwrap_or_default();
        };
        std::thread::Builder::new().name("journal".to_owned()).spawn(run).map_err(DiskFault::Start)?;
        Ok((Self { metrics, stopped }, batches))
    }

    /// The thread's counters, which stay readable after it has ended.
    #[must_use]
    pub fn metrics(&self) -> Arc<DiskMetrics> {
        Arc::clone(&self.metrics)
    }

    /// Waits until the thread ends.
    ///
    /// # Errors
    /// The thread ended by a fault, not because its queues were closed.
    pub async fn stopped(self) -> Result<(), DiskFault> {
        self.stopped.await.unwrap_or(Err(DiskFault::Panicked))
    }
}

/// Waits up to `time_max` for all disk threads to end, so that they can check their journals' files a last time before
/// the process exits.
pub fn wait_for_all(time_max: Duration) {
    let began = std::time::Instant::now();
    while Arc::strong_count(&*RUNNING) > 1 && began.elapsed() < time_max {
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Counts the running disk threads: each holds a clone.
static RUNNING: LazyLock<Arc<()>> = LazyLock::new(Arc::default);

impl DiskMetrics {
    /// Reads all counters. They are not one atomic snapshot.
    #[must_use]
    pub fn read(&self) -> DiskFigures {
        let figure = |value: &AtomicU64| value.load(Ordering::Relaxed);
        DiskFigures {
            commits: figure(&self.commits),
            syncs: figure(&self.syncs),
            records: figure(&self.records),
            bytes: figure(&self.bytes),
            sync_last: Duration::from_nanos(figure(&self.sync_last_ns)),
            sync_total: Duration::from_nanos(figure(&self.sync_total_ns)),
            sync_time: self.sync_time.read(),
            segments: figure(&self.segments),
        }
    }

    fn count_segments(&self, journal: &Journal) {
        self.segments.store(journal.reader().segments().into(), Ordering::Relaxed);
    }

    fn on_commit(&self, commit: Commit) {
        if commit.records == 0 {
            return;
        }
        self.commits.fetch_add(1, Ordering::Relaxed);
        self.records.fetch_add(commit.records, Ordering::Relaxed);
        self.bytes.fetch_add(commit.bytes, Ordering::Relaxed);
        if let Some(sync) = commit.sync {
            let nanoseconds = u64::try_from(sync.as_nanos()).unwrap_or(u64::MAX);
            self.syncs.fetch_add(1, Ordering::Relaxed);
            self.sync_time.observe(sync);
            self.sync_last_ns.store(nanoseconds, Ordering::Relaxed);
            self.sync_total_ns.fetch_add(nanoseconds, Ordering::Relaxed);
        }
    }
}

#[derive(Debug)]
struct Worker<T> {
    journal: Journal,
    input: mpsc::Receiver<Batch<T>>,
    queue: CommitQueue<T>,
    output: mpsc::Sender<T>,
    metrics: Arc<DiskMetrics>,
    clock: Clock,
}

impl<T> Worker<T> {
    /// Commits batches until the queues close or the disk fails. `timer` is a runtime that only provides timeouts to
    /// this blocking thread.
    fn run(&mut self, timer: &Runtime) -> Result<(), JournalError> {
        self.serve(timer)?;
        // Check the journal's files a last time, because a deleted segment cannot be restored once its descriptor is
        // closed. Pass a future time, so that the pause after a failed restoration does not prevent this attempt.
        self.journal.watch_files(Instant::now().into_std() + RESTORE_PAUSE_MAX)
    }

    fn serve(&mut self, timer: &Runtime) -> Result<(), JournalError> {
        let mut watch_at = Instant::now() + WATCH_INTERVAL;
        loop {
            if Instant::now() >= watch_at || self.journal.has_rolled() {
                self.clock.commit_begins();
                let watched = self.journal.watch_files(Instant::now().into_std());
                self.clock.commit_ends();
                watched?;
                watch_at = Instant::now() + WATCH_INTERVAL;
            }
            if self.queue.size().0 == 0 {
                match timer.block_on(async { timeout_at(watch_at, self.input.recv()).await }) {
                    Ok(Some(first)) => self.queue.push(first),
                    Ok(None) => return Ok(()),
                    Err(_) => continue,
                }
            }
            let _entered = Stage::Journal.enter();
            let Some(batches) = self.gather(timer) else { return Ok(()) };
            if batches.is_empty() {
                continue;
            }
            // Pause the clock for the appends too: they wait for the disk when they begin a segment or fill the buffer.
            self.clock.commit_begins();
            let mut records = batches.iter().flat_map(|batch| &batch.records);
            let appended = records.try_for_each(|record| self.journal.append(record));
            let commit = appended.and_then(|()| self.journal.commit());
            self.clock.commit_ends();
            self.metrics.on_commit(commit?);
            self.metrics.count_segments(&self.journal);
            if batches.into_iter().any(|batch| self.output.blocking_send(batch.then).is_err()) {
                return Ok(());
            }
        }
    }

    /// Collects the batches of the next commit; `None` if the output is closed. While only client requests are queued,
    /// waits briefly for more records. Batches without records that reach the front are passed on meanwhile.
    fn gather(&mut self, timer: &Runtime) -> Option<Vec<Batch<T>>> {
        let until = Instant::now() + BODIES_WAIT_MAX;
        loop {
            while self.has_room()
                && let Ok(batch) = self.input.try_recv()
            {
                self.queue.push(batch);
            }
            while let Some(then) = self.queue.pop_free() {
                self.output.blocking_send(then).ok()?;
            }
            if !self.has_room() {
                // The queue is full, so commit all of it: a vote may wait unseen in the input, and small commits would
                // only add syncs to its wait.
                self.queue.make_all_due();
                return Some(self.queue.take_commit());
            }
            let waits = self.queue.size().0 > 0 && self.queue.can_wait() && Instant::now() < until;
            // Wait for a further batch only until the deadline, because none may ever come.
            match waits.then(|| timer.block_on(async { timeout_at(until, self.input.recv()).await })) {
                Some(Ok(Some(batch))) => self.queue.push(batch),
                _ => return Some(self.queue.take_commit()),
            }
        }
    }

    fn has_room(&self) -> bool {
        let (batches, bytes) = self.queue.size();
        batches < COMMIT_BATCHES_MAX && (bytes as u64) < COMMIT_BYTES_MAX
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::io;
    use std::sync::atomic::AtomicBool;

    use mod_smart::certificate::{Vote, VoteKind};
    use mod_smart::{Digest, Epoch, GroupId, InstanceId, Record};
    use tokio::time::timeout;

    use super::*;
    use crate::disk::{Disk, DiskError, DiskFile, MemDisk};
    use crate::journal::JournalOptions;

    const DEADLINE: Duration = Duration::from_secs(60);

    /// A disk that syncs only while its gate is open.
    #[derive(Clone, Debug, Default)]
    struct GatedDisk {
        disk: MemDisk,
        is_shut: Arc<AtomicBool>,
    }

    #[derive(Debug)]
    struct GatedFile {
        file: Arc<dyn DiskFile>,
        is_shut: Arc<AtomicBool>,
    }

    impl GatedDisk {
        fn gated(&self, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
            Arc::new(GatedFile { file, is_shut: Arc::clone(&self.is_shut) })
        }
    }

    impl Disk for GatedDisk {
        fn list(&self) -> Result<Vec<String>, DiskError> {
            self.disk.list()
        }
        fn create(&self, name: &str) -> Result<Arc<dyn DiskFile>, DiskError> {
            self.disk.create(name).map(|file| self.gated(file))
        }
        fn open(&self, name: &str) -> Result<Arc<dyn DiskFile>, DiskError> {
            self.disk.open(name).map(|file| self.gated(file))
        }
        fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
            self.disk.rename(from, to)
        }
        fn remove(&self, name: &str) -> Result<(), DiskError> {
            self.disk.remove(name)
        }
        fn sync_names(&self) -> Result<(), DiskError> {
            self.disk.sync_names()
        }
    }

    impl DiskFile for GatedFile {
        fn len(&self) -> Result<u64, DiskError> {
            self.file.len()
        }
        fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<(), DiskError> {
            self.file.read_at(offset, buffer)
        }
        fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
            self.file.write_at(offset, bytes)
        }
        fn truncate(&self, bytes: u64) -> Result<(), DiskError> {
            self.file.truncate(bytes)
        }
        fn sync(&self) -> Result<(), DiskError> {
            while self.is_shut.load(Ordering::SeqCst) {
                std::thread::sleep(Duration::from_millis(1));
            }
            self.file.sync()
        }
    }

    fn journal(disk: impl Disk + 'static, durability: Durability) -> Journal {
        let options = JournalOptions { durability, ..JournalOptions::default() };
        Journal::open(Arc::new(disk), GroupId([1; 32]), options, InstanceId(0)).unwrap().0
    }

    fn start(journal: Journal, queue_max: usize) -> (DiskThread, mpsc::Sender<Batch<u64>>, mpsc::Receiver<u64>) {
        let (output, durable) = mpsc::channel(queue_max);
        let (thread, batches) = DiskThread::start(journal, queue_max, output, Clock::start()).unwrap();
        (thread, batches, durable)
    }

    fn vote(instance: u64) -> Record {
        let digest = Digest::of_batch(&[]);
        Record::Voted(Vote { kind: VoteKind::Accept, instance: InstanceId(instance), epoch: Epoch(0), digest })
    }

    struct NoKey;

    impl mod_smart::Signer for NoKey {
        fn sign(&self, _: &[u8]) -> mod_smart::Signature {
            mod_smart::Signature([0; 64])
        }
    }

    fn body_record() -> Record {
        let client = mod_smart::Client::Replica(mod_smart::ReplicaId(0));
        let id = mod_smart::RequestId { client, session: mod_smart::SessionId(1), sequence: mod_smart::Sequence(1) };
        let request = mod_smart::Request { id, body: bytes::Bytes::from_static(b"a body") };
        Record::Body(request.seal(GroupId([1; 32]), &NoKey))
    }

    fn body(number: u64) -> Batch<u64> {
        Batch { records: vec![body_record()], then: number }
    }

    fn batch(number: u64) -> Batch<u64> {
        Batch { records: vec![vote(number + 1), vote(number + 1)], then: number }
    }

    async fn next(durable: &mut mpsc::Receiver<u64>) -> Option<u64> {
        tokio::time::timeout(Duration::from_secs(120), durable.recv()).await.expect("the thread goes on")
    }

    fn journalled(disk: &MemDisk) -> Vec<Record> {
        let group = GroupId([1; 32]);
        let options = JournalOptions::default();
        let (_, replay) = Journal::open(Arc::new(disk.duplicate()), group, options, InstanceId(0)).unwrap();
        replay.map(Result::unwrap).collect()
    }

    #[tokio::test]
    async fn batches_that_wait_are_made_durable_by_one_sync_and_passed_on_in_order() {
        let disk = GatedDisk::default();
        let (thread, batches, mut durable) = start(journal(disk.clone(), Durability::Full), 600);
        let metrics = thread.metrics();
        let before = disk.disk.syncs();
        disk.is_shut.store(true, Ordering::SeqCst);
        for number in 0..500 {
            batches.send(batch(number)).await.unwrap();
        }
        batches.send(Batch { records: Vec::new(), then: 500 }).await.unwrap();
        tokio::time::sleep(Duration::from_millis(20)).await;
        assert!(durable.try_recv().is_err(), "nothing is passed on before the sync");
        disk.is_shut.store(false, Ordering::SeqCst);
        for number in 0..=500 {
            assert_eq!(next(&mut durable).await, Some(number));
        }
        drop(batches);
        assert_eq!(next(&mut durable).await, None);
        timeout(DEADLINE, thread.stopped()).await.unwrap().unwrap();
        let figures = metrics.read();
        assert!(figures.syncs <= 3, "the first commit may have taken a part, the rest is one: {figures:?}");
        assert_eq!((figures.syncs, figures.commits), (disk.disk.syncs() - before, figures.syncs));
        assert_eq!((figures.records, figures.sync_time.count(), figures.segments), (1000, figures.syncs, 1));
        assert!(figures.bytes > 0 && figures.sync_last > Duration::ZERO && figures.sync_total >= figures.sync_last);
        assert_eq!(
            journalled(&disk.disk),
            (1..=500).flat_map(|number| [vote(number), vote(number)]).collect::<Vec<_>>()
        );
    }

    #[tokio::test]
    async fn the_clock_pauses_while_a_slow_disk_begins_a_segment() {
        let (disk, clock) = (GatedDisk::default(), Clock::start());
        let options = JournalOptions { segment_bytes: 1, ..JournalOptions::default() };
        let (journal, _) = Journal::open(Arc::new(disk.clone()), GroupId([1; 32]), options, InstanceId(0)).unwrap();
        let (output, mut durable) = mpsc::channel(1);
        let (_thread, batches) = DiskThread::start(journal, 1, output, clock.clone()).unwrap();
        disk.is_shut.store(true, Ordering::SeqCst);
        batches.send(batch(1)).await.unwrap();
        let began = std::time::Instant::now();
        while disk.disk.content("journal-000001.log").is_none() {
            assert!(began.elapsed() < DEADLINE, "no segment is begun");
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        // Longer than a usual commit.
        tokio::time::sleep(Duration::from_millis(100)).await;
        let paused_at = clock.now();
        tokio::time::sleep(Duration::from_millis(5)).await;
        assert_eq!(clock.now(), paused_at);
        disk.is_shut.store(false, Ordering::SeqCst);
        assert_eq!(next(&mut durable).await, Some(1));
    }

    #[test]
    fn a_commit_of_bodies_is_delayed_until_a_vote_or_a_timeout() {
        let timer = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let _entered = timer.enter();
        let (batches, input) = mpsc::channel(16);
        let (journal, output) = (journal(MemDisk::default(), Durability::Full), mpsc::channel(1).0);
        let queue = CommitQueue::in_order(COMMIT_REQUESTS_BYTES_MAX);
        let mut worker = Worker { journal, input, queue, output, metrics: Arc::default(), clock: Clock::start() };
        let mut gather = |first| {
            let began = Instant::now();
            worker.queue.push(body(first));
            let commit = Vec::from_iter(worker.gather(&timer).unwrap().into_iter().map(|batch| batch.then));
            (commit, began.elapsed() >= BODIES_WAIT_MAX)
        };
        assert_eq!(gather(0), (vec![0], true));
        // This task runs only while the worker waits.
        let later = batches.clone();
        timer.spawn(async move {
            later.send(body(2)).await.unwrap();
            later.send(batch(3)).await.unwrap();
        });
        assert_eq!(gather(1), (vec![1, 2, 3], false));
        drop(batches);
        assert_eq!(gather(4), (vec![4], false), "nothing can come any more");
    }

    #[test]
    fn requests_share_small_commits_until_they_fill_the_queue() {
        let timer = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let (journal, output) = (journal(MemDisk::default(), Durability::Full), mpsc::channel(1).0);
        let (input, queue) = (mpsc::channel(1).1, CommitQueue::in_order(0));
        let mut worker = Worker { journal, input, queue, output, metrics: Arc::default(), clock: Clock::start() };
        let request = body(0);
        for (waiting, taken) in [(2, 1), (COMMIT_BATCHES_MAX - 1, COMMIT_BATCHES_MAX)] {
            (0..waiting).for_each(|_| worker.queue.push(request.clone()));
            assert_eq!(worker.gather(&timer).unwrap().len(), taken);
        }
    }

    #[tokio::test]
    async fn a_body_is_made_durable_though_no_vote_follows() {
        let (thread, batches, mut durable) = start(journal(MemDisk::default(), Durability::Full), 16);
        batches.send(body(4)).await.unwrap();
        assert_eq!(next(&mut durable).await, Some(4), "alone it is made durable too");
        batches.send(body(5)).await.unwrap();
        drop(batches);
        assert_eq!(next(&mut durable).await, Some(5), "and when nothing can come any more");
        timeout(DEADLINE, thread.stopped()).await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn a_failing_disk_passes_nothing_on_and_gives_the_reason() {
        let disk = MemDisk::default();
        let (thread, batches, mut durable) = start(journal(disk.clone(), Durability::Full), 8);
        batches.send(batch(1)).await.unwrap();
        assert_eq!(next(&mut durable).await, Some(1));
        // The write succeeds, the sync fails.
        disk.fail_after(1, io::ErrorKind::StorageFull);
        batches.send(batch(2)).await.unwrap();
        assert_eq!(next(&mut durable).await, None, "a batch was passed on that is not durable");
        assert!(batches.send(batch(3)).await.is_err(), "a batch was taken after the fault");
        let fault = timeout(DEADLINE, thread.stopped()).await.unwrap().unwrap_err();
        let text = fault.to_string();
        assert!(
            text.starts_with("the journal could not be written, so this replica must stop: cannot sync journal-"),
            "{text}"
        );
        disk.crash();
        assert_eq!(journalled(&disk), [vote(2), vote(2)]);
    }

    #[tokio::test]
    async fn when_the_senders_are_gone_what_waits_is_still_made_durable() {
        let disk = MemDisk::default();
        let (thread, batches, mut durable) = start(journal(disk.clone(), Durability::Full), 64);
        for number in 0..50 {
            batches.send(batch(number)).await.unwrap();
        }
        drop(batches);
        for number in 0..50 {
            assert_eq!(next(&mut durable).await, Some(number));
        }
        assert_eq!(next(&mut durable).await, None);
        timeout(DEADLINE, thread.stopped()).await.unwrap().unwrap();
        disk.crash();
        assert_eq!(journalled(&disk).len(), 100);
    }

    #[tokio::test]
    async fn a_segment_that_was_deleted_just_before_the_end_is_restored() {
        let disk = MemDisk::default();
        let (thread, batches, mut durable) = start(journal(disk.clone(), Durability::Full), 8);
        batches.send(batch(1)).await.unwrap();
        assert_eq!(next(&mut durable).await, Some(1));
        disk.remove("journal-000000.log").unwrap();
        drop(batches);
        timeout(DEADLINE, thread.stopped()).await.unwrap().unwrap();
        assert_eq!(journalled(&disk), [vote(2), vote(2)]);
    }

    #[tokio::test]
    async fn a_full_output_holds_the_input_back_and_a_dropped_one_ends_the_thread() {
        let (thread, batches, mut durable) = start(journal(MemDisk::default(), Durability::None), 4);
        let metrics = thread.metrics();
        // This many batches always fit, and leave the thread something to pass on when its output is dropped.
        let mut sent = 4 + 4;
        for number in 0..sent {
            batches.send(batch(number)).await.unwrap();
        }
        while tokio::time::timeout(Duration::from_millis(50), batches.send(batch(sent))).await.is_ok() {
            sent += 1;
        }
        // A commit also takes the batches that arrive while it is gathered.
        let most = 4 + 4 + COMMIT_BATCHES_MAX as u64;
        assert!(sent <= most, "more than both queues and a commit were taken: {sent}");
        assert_eq!(next(&mut durable).await, Some(0));
        drop(durable);
        timeout(DEADLINE, thread.stopped()).await.unwrap().unwrap();
        assert!(batches.send(batch(99)).await.is_err());
        assert_eq!((metrics.read().syncs, metrics.read().sync_last), (0, Duration::ZERO), "no durability, no sync");
    }
}
