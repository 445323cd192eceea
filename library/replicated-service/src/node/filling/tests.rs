//! Whom a fill waits for, and for how long.
#![allow(clippy::unwrap_used)]

use std::time::Duration;

use mod_smart::GroupId;
use mod_smart::checkpoint::{Chunking, Snapshot};
use replica_host::checkpoint::SharedCheckpoint;
use replica_host::disk::MemDisk;
use tokio::time::timeout;

use super::*;

const DEADLINE: Duration = Duration::from_secs(60);

/// A time limit on the paused clock, longer than the slowest download in these tests.
const PAUSED_DEADLINE: Duration = Duration::from_secs(24 * 3600);

type Answering = mpsc::Sender<(PublicKey, Question, Option<Bytes>)>;

/// The sources of one of four members, and the way to answer for them.
fn unanswered() -> (Sources, Answering) {
    let keys: Vec<_> = (0..4).map(|_| SecretKey::generate().unwrap().public()).collect();
    let mut builder = Membership::builder("test");
    for (id, key) in (1..).zip(&keys) {
        builder = builder.member(id, format!("127.0.0.1:{id}"), *key);
    }
    let (memberships, keys) = (vec![builder.build().unwrap()], keys[1..].to_vec());
    let (question, (sender, answers)) = (watch::Sender::new(Question::Close), mpsc::channel(keys.len()));
    (Sources { memberships, keys, question, answers, reserve: Duration::MAX, _tasks: JoinSet::new() }, sender)
}

/// How a member treats a question that comes at this millisecond: how many milliseconds it takes, and what it answers.
type Conduct = fn(Question, u64) -> (u64, Option<Bytes>);

fn sources_of(others: [Conduct; 3]) -> Sources {
    let ((sources, sender), start) = (unanswered(), Instant::now());
    for (key, conduct) in sources.keys.iter().copied().zip(others) {
        let (mut questions, sender) = (sources.question.subscribe(), sender.clone());
        tokio::spawn(async move {
            while questions.changed().await.is_ok() {
                let question = *questions.borrow_and_update();
                let (millis, answer) = conduct(question, start.elapsed().as_millis() as u64);
                sleep(Duration::from_millis(millis)).await;
                _ = sender.send((key, question, answer)).await;
            }
        });
    }
    sources
}

fn named(version: u64) -> Option<Bytes> {
    Some(Bytes::copy_from_slice(&version.to_be_bytes()))
}

/// A member that keeps no changes, and whose version rises with each millisecond.
fn busy(question: Question, version: u64) -> (u64, Option<Bytes>) {
    match question {
        Question::Open(_, Export::Copy { at, .. }) => {
            let wait = at.saturating_sub(version).min(2000);
            (wait, named(version + wait))
        }
        Question::Open(_, Export::Checkpoint(_)) => (0, named(1)),
        _ => (0, None),
    }
}

const AHEAD: Conduct = |question, now| busy(question, now + 7);
const WANTED: DownloadGoal = DownloadGoal { from: 0, needed: 0, position: (0, InstanceId(0)), breaks: 0, stalls: 0 };

/// Whether the copy is one that both [`AHEAD`] and [`busy`] have opened.
async fn is_copy_shared(others: [Conduct; 3]) -> bool {
    let opened = timeout(PAUSED_DEADLINE, sources_of(others).open(WANTED)).await.unwrap();
    matches!(opened, Some((_, Export::Copy { at, .. }, version)) if at == version)
}

#[tokio::test(start_paused = true)]
async fn busy_members_copy_one_version_although_the_third_hangs() {
    assert!(is_copy_shared([AHEAD, busy, |_, _| (1 << 30, None)]).await);
}

#[tokio::test(start_paused = true)]
async fn busy_members_copy_one_version_although_the_third_repeats_what_one_of_them_says() {
    assert!(is_copy_shared([AHEAD, busy, AHEAD]).await);
}

#[tokio::test(start_paused = true)]
async fn busy_members_copy_one_version_although_one_is_slow_and_the_third_always_offers_another() {
    let slow: Conduct = |question, now| {
        let (millis, answer) = busy(question, now);
        (millis + 1000, answer)
    };
    assert!(is_copy_shared([AHEAD, slow, |_, _| (0, named(u64::MAX))]).await);
}

/// A member that has 20 full chunks of version 0, and takes `seconds` for each.
fn taking(seconds: u64, question: Question) -> (u64, Option<Bytes>) {
    match question {
        Question::Chunk(_, 0..20) => (seconds * 1000, Some(vec![0; size_of::<u64>() + CHUNK_BYTES].into())),
        _ => (0, named(0)),
    }
}

/// Whether a download succeeds if one member declines, so that the download depends on the member `needed`.
async fn is_downloaded(stalls: u32, needed: Conduct) -> bool {
    let mut sources = sources_of([|question, _| taking(0, question), |_, _| (0, None), needed]);
    let (parts, _unread) = mpsc::channel(32);
    timeout(PAUSED_DEADLINE, sources.download(DownloadGoal { stalls, ..WANTED }, &parts)).await.unwrap().is_some()
}

#[tokio::test(start_paused = true)]
async fn a_member_that_a_download_needs_cannot_hold_up_every_chunk() {
    let start = Instant::now();
    assert!(!is_downloaded(0, |question, _| taking(590, question)).await);
    assert!(start.elapsed() < 2 * LEASE);
}

#[tokio::test(start_paused = true)]
async fn a_slow_member_that_a_download_needs_gets_more_time_after_each_stall() {
    assert!(is_downloaded(0, |question, _| taking(30, question)).await);
    assert!(is_downloaded(1, |question, _| taking(60, question)).await);
    assert!(is_downloaded(5, |question, _| taking(590, question)).await);
}

/// How long one of four members waits for a chunk if the others give these answers, and then no more.
async fn time_to_give_up(given: &[Option<Bytes>]) -> Duration {
    let ((mut sources, sender), start) = (unanswered(), Instant::now());
    for (key, answer) in sources.keys.iter().zip(given) {
        sender.try_send((*key, Question::Chunk(1, 0), answer.clone())).unwrap();
    }
    assert_eq!(timeout(PAUSED_DEADLINE, sources.chunk(1, 7, 0, CHUNK_TIMEOUT)).await.unwrap(), None);
    start.elapsed()
}

#[tokio::test(start_paused = true)]
async fn a_chunk_is_awaited_only_while_the_download_can_go_on() {
    for (given, time) in [
        (vec![None, None], Duration::ZERO),
        (vec![None, named(8)], Duration::ZERO),
        (vec![None, named(7)], LEASE),
        (vec![named(7)], CHUNK_TIMEOUT),
    ] {
        assert_eq!(time_to_give_up(&given).await.as_secs(), time.as_secs(), "{given:?}");
    }
}

#[tokio::test]
async fn a_failed_dial_does_not_decline_a_chunk() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, key) = (listener.local_addr().unwrap().to_string(), SecretKey::generate().unwrap().public());
    let membership = Membership::builder("test").member(1, address, key).build().unwrap();
    let mut sources = Sources::new(vec![membership], &SecretKey::generate().unwrap());
    sources.question.send_replace(Question::Chunk(1, 0));
    drop(timeout(DEADLINE, listener.accept()).await.unwrap().unwrap());
    let dials_again = tokio::select! {
        biased;
        dialled = timeout(DEADLINE, listener.accept()) => dialled.unwrap().is_ok(),
        _ = sources.answers.recv() => false,
    };
    assert!(dials_again);
}

#[test]
fn a_fill_does_not_wait_for_a_checkpoint_that_was_left_out() {
    let (saved, start) = (CheckpointSaves::default(), Instant::now());
    saved.on_offered(InstanceId(10));
    saved.on_decision();
    saved.on_offered(InstanceId(20));
    saved.on_taken();
    saved.on_decision();
    assert_eq!(saved.left_out.load(Ordering::SeqCst), 10);
    assert!(!saved.wait_for(InstanceId(10), SAVE_TIMEOUT, &CancellationToken::new()));
    assert!(start.elapsed() < SAVE_TIMEOUT);
}

#[test]
fn a_fill_does_not_wait_for_a_checkpoint_that_is_too_large() {
    let store = Arc::new(CheckpointStore::open_shared(Arc::new(MemDisk::default()), GroupId([4; 32])).unwrap().0);
    let saved = CheckpointSaves::default();
    saved.on_started(&store);
    let application = Snapshot { pieces: vec![vec![0; 1 << 20].into(); 4097], chunking: Chunking::ByPiece };
    let checkpoint = SharedCheckpoint { instance: InstanceId(10), sessions: Bytes::new(), application };
    assert!(store.save_shared(&checkpoint).is_err());
    let start = Instant::now();
    assert!(!saved.wait_for(InstanceId(10), SAVE_TIMEOUT, &CancellationToken::new()));
    assert!(start.elapsed() < SAVE_TIMEOUT);
}

#[test]
fn a_fill_waits_until_its_checkpoint_is_durable_or_the_replica_has_ended() {
    let (saved, stop) = (CheckpointSaves::default(), CancellationToken::new());
    let may_begin = |time_limit| saved.wait_for(InstanceId(20), time_limit, &stop);
    assert!(!may_begin(Duration::ZERO));
    let store = Arc::new(CheckpointStore::open_shared(Arc::new(MemDisk::default()), GroupId([4; 32])).unwrap().0);
    let save = |instance| {
        let application = Bytes::from_static(b"state").into();
        let checkpoint = SharedCheckpoint { instance: InstanceId(instance), sessions: Bytes::new(), application };
        store.save_shared(&checkpoint).unwrap();
    };
    saved.on_started(&store);
    save(10);
    assert!(!may_begin(Duration::ZERO));
    std::thread::scope(|scope| {
        scope.spawn(|| save(20));
        assert!(may_begin(SAVE_TIMEOUT));
    });
    drop(store);
    let start = Instant::now();
    assert!(!may_begin(SAVE_TIMEOUT) && start.elapsed() < SAVE_TIMEOUT);
}
