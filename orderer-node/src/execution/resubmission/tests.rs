//! Passes backlogs on to groups and disks that fail or take long.

use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::BoxFuture;
use replica_host::disk::{Disk, DiskFile, MemDisk};

use super::*;

/// A group that is overloaded at first, and keeps what it takes.
#[derive(Clone, Default)]
struct Elsewhere(Arc<Mutex<(bool, Vec<Bytes>)>>);

impl Submit for Elsewhere {
    fn submit(&self, Submission { order, .. }: Submission<'_>) -> BoxFuture<'static, Result<(), SubmitError>> {
        let mut state = self.0.lock().unwrap();
        let outcome = if std::mem::replace(&mut state.0, true) {
            state.1.push(order.envelope().clone());
            Ok(())
        } else {
            Err(SubmitError::Overloaded)
        };
        Box::pin(std::future::ready(outcome))
    }
}

/// The channel's new group, which is known once the flag is set.
struct Map(Elsewhere, watch::Receiver<bool>);

impl Map {
    fn to(elsewhere: &Elsewhere) -> Arc<Self> {
        Arc::new(Self(elsewhere.clone(), watch::Sender::new(true).subscribe()))
    }
}

impl Destinations for Map {
    async fn after(&self, channel: &ChannelId, _: GroupId) -> Option<Arc<dyn Submit>> {
        drop(self.1.clone().wait_for(|is_so| *is_so).await);
        (channel.as_str() != "not-ours").then(|| Arc::new(self.0.clone()) as Arc<dyn Submit>)
    }

    fn lacks_blocks(&self, channel: &ChannelId) -> bool {
        channel.as_str() == "with-gap"
    }

    async fn not_ordered(&self, channel: &ChannelId, _: GroupId, mut envelopes: Vec<Bytes>) -> Vec<Bytes> {
        if channel.as_str() == "long-chain" {
            tokio::time::sleep(2 * SPOOL_AFTER).await;
        }
        envelopes.retain(|envelope| envelope != "ordered");
        envelopes
    }
}

fn spool(disk: &MemDisk, after: Duration) -> Arc<Spool> {
    Arc::new(Spool::open(Arc::new(disk.clone()), after).unwrap())
}

#[tokio::test(start_paused = true)]
async fn everything_is_passed_on_and_only_then_a_checkpoint_may_pass() {
    let (resubmissions, queue) = resubmissions();
    let envelope = |number: u8| Bytes::copy_from_slice(&[number]);
    resubmissions.take(ChannelId::new("ch").unwrap(), 0, vec![envelope(1), envelope(2)]);
    resubmissions.take(ChannelId::new("not-ours").unwrap(), 0, vec![envelope(3)]);
    resubmissions.take(ChannelId::new("ch").unwrap(), 0, vec![Bytes::from_static(b"ordered"), envelope(4)]);
    assert_eq!(resubmissions.taken(), 3);
    let elsewhere = Elsewhere::default();
    let waiting = tokio::time::timeout(Duration::from_millis(20), resubmissions.wait_until_passed_on(1)).await;
    assert!(waiting.is_err());
    tokio::spawn(pass_on(queue, GroupId([1; 32]), Map::to(&elsewhere), spool(&MemDisk::default(), SPOOL_AFTER)));
    resubmissions.wait_until_passed_on(3).await;
    let mut taken = elsewhere.0.lock().unwrap().1.clone();
    taken.sort();
    assert_eq!(taken, [envelope(1), envelope(2), envelope(4)]);
}

#[tokio::test(start_paused = true)]
async fn a_group_waits_for_a_disk_that_fails_for_long_and_then_passes_all_its_backlog_on() {
    let ((resubmissions, queue), elsewhere) = (resubmissions(), Elsewhere::default());
    let (disk, has_moved) = (MemDisk::default(), watch::Sender::new(false));
    let map = Arc::new(Map(elsewhere.clone(), has_moved.subscribe()));
    let spool = spool(&disk, SPOOL_AFTER);
    tokio::spawn(pass_on(queue, GroupId([1; 32]), map, Arc::clone(&spool)));
    // One byte fills the queue.
    assert_eq!(resubmissions.quota.forget_permits(QUEUED_BYTES_MAX - 1), QUEUED_BYTES_MAX - 1);
    disk.fail_after(0, ErrorKind::StorageFull);
    let of_group = resubmissions.clone();
    tokio::spawn(async move {
        for envelope in ["a", "b", "c"] {
            let envelopes = vec![Bytes::from_static(envelope.as_bytes())];
            of_group.wait_for_capacity(&envelopes).await;
            of_group.take(ChannelId::new("ch").unwrap(), 0, envelopes);
        }
    });
    assert!(timeout(30 * SPOOL_AFTER, resubmissions.wait_until_passed_on(1)).await.is_err());
    assert_eq!((resubmissions.taken(), spool.unkept().len()), (1, 1));

    disk.heal();
    timeout(5 * SPOOL_AFTER, resubmissions.wait_until_passed_on(3)).await.unwrap();
    assert!(spool.unkept().is_empty());
    has_moved.send_replace(true);
    tokio::time::sleep(5 * SPOOL_AFTER).await;
    assert_eq!(elsewhere.0.lock().unwrap().1, ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn a_backlog_beyond_the_bound_is_passed_on_if_its_group_waits_for_capacity() {
    let ((resubmissions, queue), elsewhere) = (resubmissions(), Elsewhere::default());
    tokio::spawn(pass_on(queue, GroupId([1; 32]), Map::to(&elsewhere), spool(&MemDisk::default(), SPOOL_AFTER)));
    let envelopes = vec![Bytes::from(vec![0; QUEUED_BYTES_MAX / 16]); 10];
    for _ in 0..3 {
        resubmissions.wait_for_capacity(&envelopes).await;
        resubmissions.take(ChannelId::new("ch").unwrap(), 0, envelopes.clone());
    }
    timeout(SPOOL_AFTER, resubmissions.wait_until_passed_on(3)).await.unwrap();
    assert_eq!(elsewhere.0.lock().unwrap().1.len(), 30);
}

#[tokio::test(start_paused = true)]
async fn a_channel_that_lacks_blocks_holds_back_neither_checkpoints_nor_other_channels() {
    let ((resubmissions, queue), elsewhere) = (resubmissions(), Elsewhere::default());
    let spool = spool(&MemDisk::default(), SPOOL_AFTER);
    tokio::spawn(pass_on(queue, GroupId([1; 32]), Map::to(&elsewhere), Arc::clone(&spool)));
    for name in ["with-gap", "ch"] {
        resubmissions.take(ChannelId::new(name).unwrap(), 0, vec![Bytes::from_static(name.as_bytes())]);
    }
    timeout(2 * SPOOL_AFTER, resubmissions.wait_until_passed_on(2)).await.unwrap();
    assert_eq!(elsewhere.0.lock().unwrap().1, ["ch"]);
    assert!(spool.waiting().contains_key(&ChannelId::new("with-gap").unwrap()));
}

#[tokio::test(start_paused = true)]
async fn long_searches_for_many_commands_hold_back_no_checkpoint_and_lose_nothing() {
    let ((resubmissions, queue), elsewhere) = (resubmissions(), Elsewhere::default());
    let spool = spool(&MemDisk::default(), SPOOL_AFTER);
    tokio::spawn(pass_on(queue, GroupId([1; 32]), Map::to(&elsewhere), Arc::clone(&spool)));
    let envelopes: Vec<Bytes> = (0..100).map(|number: u8| Bytes::copy_from_slice(&[number])).collect();
    for envelope in &envelopes {
        resubmissions.take(ChannelId::new("long-chain").unwrap(), 0, vec![envelope.clone()]);
    }
    timeout(2 * SPOOL_AFTER, resubmissions.wait_until_passed_on(100)).await.unwrap();
    let deadline = Instant::now() + 1000 * SPOOL_AFTER;
    while !spool.waiting().is_empty() {
        assert!(Instant::now() < deadline, "{:?} still wait", spool.waiting());
        tokio::time::sleep(SPOOL_AFTER).await;
    }
    let mut taken = elsewhere.0.lock().unwrap().1.clone();
    taken.sort();
    assert_eq!(taken, envelopes);
}

#[tokio::test(start_paused = true)]
async fn a_discarded_backlog_reaches_no_later_chain_of_its_name() {
    // In memory, and in the spool during an attempt and between two.
    for age in [SOON, SPOOL_AFTER * 3 / 2, SPOOL_AFTER * 5 / 2] {
        let ((resubmissions, queue), elsewhere) = (resubmissions(), Elsewhere::default());
        let (has_moved, channel) = (watch::Sender::new(false), ChannelId::new("ch").unwrap());
        let spool = spool(&MemDisk::default(), SPOOL_AFTER);
        let map = Arc::new(Map(elsewhere.clone(), has_moved.subscribe()));
        tokio::spawn(pass_on(queue, GroupId([1; 32]), map, Arc::clone(&spool)));
        resubmissions.take(channel.clone(), 0, vec![Bytes::from_static(b"old")]);
        tokio::time::sleep(age).await;
        resubmissions.discard(&channel, &spool).unwrap();
        resubmissions.take(channel, 0, vec![Bytes::from_static(b"new")]);
        has_moved.send_replace(true);
        tokio::time::sleep(5 * SPOOL_AFTER).await;
        assert_eq!(elsewhere.0.lock().unwrap().1, ["new"], "after {age:?}");
        assert!(!resubmissions.is_in_progress() && spool.waiting().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn what_a_new_group_cannot_take_yet_holds_back_no_checkpoint_and_survives_a_loss_of_power() {
    let (disk, elsewhere, channel) = (MemDisk::default(), Elsewhere::default(), ChannelId::new("ch").unwrap());
    let envelopes: Vec<Bytes> = (0..3).map(|number: u8| Bytes::copy_from_slice(&[number])).collect();
    let never = watch::Sender::new(false);
    let (first, queue) = resubmissions();
    first.take(channel.clone(), 7, envelopes[..2].to_vec());
    first.take(channel.clone(), 7, envelopes[2..].to_vec());
    let attempt =
        pass_on(queue, GroupId([1; 32]), Arc::new(Map(elsewhere.clone(), never.subscribe())), spool(&disk, SOON));
    let attempt = tokio::spawn(attempt);
    tokio::time::timeout(Duration::from_secs(10), first.wait_until_passed_on(2)).await.unwrap();
    attempt.abort();
    assert!(elsewhere.0.lock().unwrap().1.is_empty());

    disk.crash();
    disk.run_out_of_descriptors();
    assert!(Spool::open(Arc::new(disk.clone()), SOON).is_err(), "it would seem empty");
    disk.heal();
    let spool = spool(&disk, SOON);
    assert_eq!(spool.waiting(), [(channel, 2)].into());
    let (_second, queue) = resubmissions();
    tokio::spawn(pass_on(queue, GroupId([1; 32]), Map::to(&elsewhere), Arc::clone(&spool)));
    let deadline = Instant::now() + Duration::from_secs(60);
    while !spool.waiting().is_empty() {
        assert!(Instant::now() < deadline, "{:?} still wait", spool.waiting());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    // Compare as a set, because a real group drops duplicates.
    let taken: BTreeSet<Bytes> = elsewhere.0.lock().unwrap().1.iter().cloned().collect();
    assert!(taken.iter().eq(&envelopes));
}

#[tokio::test(start_paused = true)]
async fn a_file_that_is_damaged_while_it_waits_holds_back_no_later_one() {
    let (disk, elsewhere) = (MemDisk::default(), Elsewhere::default());
    let spool = spool(&disk, SPOOL_AFTER);
    for envelope in ["damaged", "intact"] {
        let what = Envelopes { channel: ChannelId::new("ch").unwrap(), sequence: 0, envelopes: vec![envelope.into()] };
        spool.keep(&what, &CancellationToken::new()).unwrap();
    }
    disk.plant(&format!("{:020}.left-over", 0), b"other bytes");
    let (_resubmissions, queue) = resubmissions();
    tokio::spawn(pass_on(queue, GroupId([1; 32]), Map::to(&elsewhere), Arc::clone(&spool)));
    let deadline = Instant::now() + 10 * SPOOL_AFTER;
    while !spool.waiting().is_empty() {
        assert!(Instant::now() < deadline, "{:?} still wait", spool.waiting());
        tokio::time::sleep(SPOOL_AFTER).await;
    }
    assert_eq!(elsewhere.0.lock().unwrap().1, ["intact"]);
}

#[tokio::test(start_paused = true)]
async fn a_backlog_waits_for_days_without_being_read_and_is_passed_on_as_soon_as_its_channel_is_back() {
    let (disk, elsewhere, is_back) = (MemDisk::default(), Elsewhere::default(), watch::Sender::new(false));
    let spool = spool(&disk, SPOOL_AFTER);
    let what = Envelopes { channel: ChannelId::new("ch").unwrap(), sequence: 0, envelopes: vec!["kept".into()] };
    spool.keep(&what, &CancellationToken::new()).unwrap();
    let ((_resubmissions, queue), map) = (resubmissions(), Map(elsewhere.clone(), is_back.subscribe()));
    tokio::spawn(pass_on(queue, GroupId([1; 32]), Arc::new(map), Arc::clone(&spool)));
    tokio::time::sleep(Duration::from_hours(48) + SOON).await;
    assert!(!spool.waiting().is_empty());
    // A read would fail, and be noted.
    disk.run_out_of_descriptors();
    tokio::time::sleep(5 * SPOOL_AFTER).await;
    assert!(spool.index.faults().is_empty());
    disk.heal();
    is_back.send_replace(true);
    tokio::time::sleep(SPOOL_AFTER / 2).await;
    assert_eq!(elsewhere.0.lock().unwrap().1, ["kept"]);
}

/// Answers the first attempt to open a file with EIO.
#[derive(Debug, Default)]
struct FailsOnce {
    disk: MemDisk,
    has_failed: AtomicBool,
}

impl Disk for FailsOnce {
    fn list(&self) -> Result<Vec<String>, DiskError> {
        self.disk.list()
    }

    fn create(&self, name: &str) -> Result<Arc<dyn DiskFile>, DiskError> {
        self.disk.create(name)
    }

    fn open(&self, name: &str) -> Result<Arc<dyn DiskFile>, DiskError> {
        const EIO: i32 = 5;
        if self.has_failed.swap(true, Ordering::Relaxed) {
            return self.disk.open(name);
        }
        Err(DiskError { operation: "open", path: name.into(), source: io::Error::from_raw_os_error(EIO) })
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

#[tokio::test(start_paused = true)]
async fn a_file_that_the_disk_fails_to_read_is_tried_again() {
    let (disk, elsewhere) = (Arc::new(FailsOnce::default()), Elsewhere::default());
    let spool = Arc::new(Spool::open(disk.clone(), SPOOL_AFTER).unwrap());
    let what = Envelopes { channel: ChannelId::new("ch").unwrap(), sequence: 0, envelopes: vec!["kept".into()] };
    spool.keep(&what, &CancellationToken::new()).unwrap();
    let (_resubmissions, queue) = resubmissions();
    tokio::spawn(pass_on(queue, GroupId([1; 32]), Map::to(&elsewhere), Arc::clone(&spool)));
    let deadline = Instant::now() + 10 * SPOOL_AFTER;
    while !spool.waiting().is_empty() {
        assert!(Instant::now() < deadline, "{:?} still wait", spool.waiting());
        tokio::time::sleep(SPOOL_AFTER).await;
    }
    assert!(disk.has_failed.load(Ordering::Relaxed));
    assert_eq!(elsewhere.0.lock().unwrap().1, ["kept"]);
}

#[tokio::test(start_paused = true)]
async fn a_file_that_cannot_be_read_is_told_until_it_can() {
    let (disk, channel) = (MemDisk::default(), ChannelId::new("with-gap").unwrap());
    let spool = spool(&disk, SPOOL_AFTER);
    let what = Envelopes { channel, sequence: 0, envelopes: vec!["kept".into()] };
    spool.keep(&what, &CancellationToken::new()).unwrap();
    disk.run_out_of_descriptors();
    let (_resubmissions, queue) = resubmissions();
    tokio::spawn(pass_on(queue, GroupId([1; 32]), Map::to(&Elsewhere::default()), Arc::clone(&spool)));
    tokio::time::sleep(5 * SPOOL_AFTER).await;
    assert!(spool.index.faults()[&what.channel].contains(".left-over"));
    disk.heal();
    tokio::time::sleep(5 * SPOOL_AFTER).await;
    assert!(spool.index.faults().is_empty() && !spool.waiting().is_empty());
}

const SOON: Duration = Duration::from_millis(20);
