//! A second application on the host: a counter, replicated with real I/O.
#![allow(clippy::unwrap_used)]

use std::assert_matches;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use mod_smart::{Answer, Client, Decision, Digest, GroupId, Request, RequestId, Sealed, Sequence, SessionId};
use tempfile::TempDir;

use super::*;
use crate::application::Rejection;
use crate::disk::{DirDisk, DiskError};
use crate::journal::JournalError;
use crate::keys::VoteBinding;
use crate::keys::frontend::FrontendKey;
use crate::mesh::tests::world::{GROUP, Node, World, until};

/// Adds the one byte of each request. The test reads the sum through the same cell, and stalls it by the lock.
struct Counter(Arc<AtomicU64>, Arc<tokio::sync::Mutex<()>>);

impl Application for Counter {
    type Fault = HostFault;
    type Control = ();

    const WATCHES_ACCEPTS: bool = false;

    async fn deliver(&mut self, decision: Decision) -> Result<(), HostFault> {
        drop(self.1.lock().await);
        let bytes = decision.requests.iter().flat_map(|request| &request.value().body);
        assert!(bytes.clone().all(|byte| *byte != FATAL), "a bug");
        self.0.fetch_add(bytes.map(|byte| u64::from(*byte)).sum(), Ordering::SeqCst);
        Ok(())
    }

    fn snapshot(&self) -> Bytes {
        self.0.load(Ordering::SeqCst).to_be_bytes().to_vec().into()
    }

    fn restore(&mut self, snapshot: Bytes) -> Result<(), HostFault> {
        self.0.store(u64::from_be_bytes(snapshot[..].try_into().unwrap()), Ordering::SeqCst);
        Ok(())
    }
}

const FATAL: u8 = 255;

struct OneByteAtMost;

impl Validator for OneByteAtMost {
    fn validate(&self, requests: &[Sealed<Request>]) -> Result<(), Rejection> {
        let fits = requests.iter().all(|request| request.value().body.len() <= 1);
        if fits { Ok(()) } else { Err(Rejection::Malformed("more than one byte".to_owned())) }
    }
}

#[derive(Debug, Default)]
struct Held(Mutex<Vec<RequestId>>);

impl Clients for Held {
    fn answer(&self, id: RequestId, _: Digest, answer: Answer) {
        self.0.lock().unwrap().extend((answer == Answer::Held).then_some(id));
    }
}

struct Member {
    replica: ReplicaHandle<()>,
    sum: Arc<AtomicU64>,
    gate: Arc<tokio::sync::Mutex<()>>,
    held: Arc<Held>,
    faults: mpsc::Receiver<HostFault>,
    node: Node,
}

async fn setup(world: &World, me: u16, dir: &TempDir) -> (ReplicaSetup<HostFault>, Arc<Held>, Node) {
    let mut node = world.start(me).await;
    let events = std::mem::replace(&mut node.events, mpsc::channel(1).1);
    let (held, pool) = (Arc::new(Held::default()), WorkPool::start("test", 1, 64).unwrap());
    let setup = ReplicaSetup {
        me: ReplicaId(me),
        view: View::flat(GROUP, 4).unwrap(),
        limits: Limits { checkpoint_interval: 4, ..Limits::default() },
        dir: dir.path().to_owned(),
        journal_dir: dir.path().join("journal"),
        durability: Durability::None,
        vote_key: Arc::new(VoteKey::derive(&world.members[usize::from(me)].pinned)),
        mesh: (node.mesh.clone(), events),
        validator: Arc::new(OneByteAtMost),
        clients: held.clone(),
        client_pool: pool.clone(),
        member_pool: pool,
        faults: Faults::channel().0,
    };
    (setup, held, node)
}

impl Member {
    async fn start(world: &World, me: u16, dir: &TempDir) -> Self {
        let (setup, held, node) = setup(world, me, dir).await;
        Self::start_with(setup, held, node).await
    }

    async fn start_with(setup: ReplicaSetup<HostFault>, held: Arc<Held>, node: Node) -> Self {
        let (sum, gate) = (Arc::new(AtomicU64::new(0)), Arc::default());
        let make = |snapshot: Option<Bytes>| {
            let mut counter = Counter(Arc::clone(&sum), Arc::clone(&gate));
            counter.restore(snapshot.unwrap_or(Bytes::from_static(&[0; 8])))?;
            Ok::<_, HostFault>(counter)
        };
        let (reports, faults) = Faults::channel();
        let replica = ReplicaBuilder::new(ReplicaSetup { faults: reports, ..setup }).start(make).await.unwrap();
        Self { replica, sum, gate, held, faults, node }
    }

    /// The application is dropped when the last task that writes has ended. Other threads may hold the folders longer.
    async fn stop(self, dir: &TempDir) {
        self.node.mesh.close();
        until(|| Arc::strong_count(&self.sum) == 1).await;
        drop(self);
        until(|| ["journal", CHECKPOINTS].iter().all(|folder| DirDisk::open(dir.path().join(folder)).is_ok())).await;
    }

    fn sum(&self) -> u64 {
        self.sum.load(Ordering::SeqCst)
    }
}

fn request(key: &FrontendKey, sequence: u64, body: &'static [u8]) -> Sealed<Request> {
    let id = RequestId { client: Client::Frontend(key.id()), session: SessionId(1), sequence: Sequence(sequence) };
    Request { id, body: Bytes::from_static(body) }.seal(GROUP, key)
}

/// Adds 1 for each of these sequence numbers, each in an instance of its own.
async fn count(members: &[Member], key: &FrontendKey, sequences: std::ops::RangeInclusive<u64>) {
    for sequence in sequences {
        for member in members {
            member.replica.inbox.send(Event::Request(request(key, sequence, &[1]))).await.unwrap();
        }
        until(|| members.iter().all(|member| member.sum() == sequence)).await;
    }
}

async fn group(world: &World) -> (Vec<Member>, Vec<TempDir>) {
    let (mut members, dirs) = (Vec::new(), Vec::from_iter((0..4).map(|_| TempDir::new().unwrap())));
    for (me, dir) in (0..).zip(&dirs) {
        members.push(Member::start(world, me, dir).await);
    }
    until(|| members.iter().all(|member| !member.replica.status.borrow().is_silent)).await;
    (members, dirs)
}

#[tokio::test]
async fn a_counter_recovers_from_its_own_disk_and_from_the_state_of_others() {
    let (world, key) = (World::new(4), FrontendKey::generate().unwrap());
    let (mut members, dirs) = group(&world).await;
    count(&members, &key, 1..=10).await;
    assert!(members.iter().all(|member| !member.held.0.lock().unwrap().is_empty()));

    members.pop().unwrap().stop(&dirs[3]).await;
    let restarted = Member::start(&world, 3, &dirs[3]).await;
    assert_eq!(restarted.sum(), 10, "from checkpoint and journal, before any link stands");
    restarted.stop(&dirs[3]).await;

    // The others truncate their journals meanwhile, so only a snapshot helps the member with the empty disk.
    count(&members, &key, 11..=30).await;
    let empty = TempDir::new().unwrap();
    members.push(Member::start(&world, 3, &empty).await);
    until(|| members[3].sum() == 30).await;
    count(&members, &key, 31..=32).await;
    assert!(members.iter().all(|member| member.replica.misbehaviour.read().is_empty()));
}

#[tokio::test]
async fn a_member_keeps_its_vote_though_its_open_segment_is_deleted_while_the_group_is_idle() {
    let (world, key) = (World::new(4), FrontendKey::generate().unwrap());
    let (mut members, dirs) = group(&world).await;
    count(&members, &key, 1..=2).await;
    let segment = dirs[3].path().join("journal/journal-000000.log");
    std::fs::remove_file(&segment).unwrap();
    until(|| segment.exists()).await;
    count(&members, &key, 3..=10).await;
    members.pop().unwrap().stop(&dirs[3]).await;
    let restarted = Member::start(&world, 3, &dirs[3]).await;
    assert!(!restarted.replica.status.borrow().is_silent);
    assert_eq!(restarted.replica.damage.read(), (0, None));
}

/// Starts a member that loses all messages of the others while the flag is set.
async fn start_lossy(world: &World, me: u16, dir: &TempDir, is_deaf: Arc<AtomicBool>) -> Member {
    let ((mut setup, held, node), (heard, passed)) = (setup(world, me, dir).await, mpsc::channel(64));
    let mut events = std::mem::replace(&mut setup.mesh.1, passed);
    tokio::spawn(async move {
        while let Some(event) = events.recv().await {
            let is_lost = matches!(event, MeshEvent::Frame { .. }) && is_deaf.load(Ordering::SeqCst);
            if !is_lost && heard.send(event).await.is_err() {
                return;
            }
        }
    });
    Member::start_with(setup, held, node).await
}

#[tokio::test]
async fn a_member_that_lives_on_state_transfers_says_so_until_it_has_caught_up_with_an_idle_group() {
    let (world, key, is_deaf) = (World::new(4), FrontendKey::generate().unwrap(), Arc::new(AtomicBool::new(false)));
    let (mut others, dirs) = (Vec::new(), Vec::from_iter((0..4).map(|_| TempDir::new().unwrap())));
    for (me, dir) in (0..3).zip(&dirs) {
        others.push(Member::start(&world, me, dir).await);
    }
    let slow = start_lossy(&world, 3, &dirs[3], Arc::clone(&is_deaf)).await;
    until(|| others.iter().chain([&slow]).all(|member| !member.replica.status.borrow().is_silent)).await;

    // Two rounds suffice, unless the others leave a checkpoint out or the machine stalls.
    let mut sum = 0;
    while !slow.replica.protocol.repeats_transfers() {
        assert!(sum < 1000, "it never says so");
        is_deaf.store(true, Ordering::SeqCst);
        count(&others, &key, sum + 1..=sum + 17).await;
        sum += 17;
        is_deaf.store(false, Ordering::SeqCst);
        until(|| slow.sum() == sum).await;
    }
    assert!(others.iter().all(|member| !member.replica.protocol.repeats_transfers()));
    until(|| !slow.replica.protocol.repeats_transfers()).await;
}

#[tokio::test]
async fn a_group_decides_and_acknowledges_while_no_member_executes() {
    let (world, key) = (World::new(4), FrontendKey::generate().unwrap());
    let (members, _dirs) = group(&world).await;
    let stalls = futures::future::join_all(members.iter().map(|member| member.gate.lock())).await;
    for sequence in 1..=3 {
        let before = members.iter().map(|member| member.replica.status.borrow().delivered).max().unwrap();
        for member in &members {
            member.replica.inbox.send(Event::Request(request(&key, sequence, &[1]))).await.unwrap();
        }
        let is_held = |member: &Member| member.held.0.lock().unwrap().iter().any(|id| id.sequence.0 == sequence);
        until(|| members.iter().all(|member| is_held(member) && member.replica.status.borrow().delivered > before))
            .await;
    }
    assert!(members.iter().all(|member| member.sum() == 0));
    drop(stalls);
    until(|| members.iter().all(|member| member.sum() == 3)).await;
}

#[tokio::test]
async fn a_member_that_passes_on_an_invalid_request_is_reported() {
    let (world, key) = (World::new(4), FrontendKey::generate().unwrap());
    let (members, _dirs) = group(&world).await;
    let invalid = mod_smart::Message::Bodies(vec![request(&key, 1, &[100, 100])]);
    members[1].node.mesh.send(ReplicaId(0), &invalid.encode());
    until(|| !members[0].replica.misbehaviour.read().is_empty()).await;
    let what = "request body that no correct replica passes on: more than one byte".to_owned();
    assert_eq!(members[0].replica.misbehaviour.read(), [(ReplicaId(1), what, 1)]);
    count(&members, &key, 1..=2).await;
}

#[tokio::test]
async fn a_replica_that_reads_nothing_leaves_the_pool_to_other_groups() {
    let (world, key, dir) = (World::new(4), FrontendKey::generate().unwrap(), TempDir::new().unwrap());
    let ((setup, _, _node), peer) = (setup(&world, 0, &dir).await, world.start(1).await);
    let ReplicaSetup { view, mesh: (mesh, events), validator, member_pool: pool, faults, .. } = setup;
    let vote_keys = Arc::new(VoteKeyStore::open(dir.path(), Arc::clone(mesh.keyring())).unwrap());
    let ((inbox, unread), seen) = (mpsc::channel(4), Arc::<MisbehaviourCounts>::default());
    let (misbehaviour, vote_arrivals) = (Arc::clone(&seen), Arc::default());
    let inbound = Inbound { view, mesh, validator, pool, inbox, misbehaviour, vote_arrivals, vote_keys, faults };
    tokio::spawn(Arc::new(inbound).run(events));
    let send = |body| peer.mesh.send(ReplicaId(0), &Message::Bodies(vec![request(&key, 1, body)]).encode());
    until(|| {
        send(&[1]);
        unread.capacity() == 0
    })
    .await;
    // More than the pool has permits. The last one shows that it has been checked.
    for _ in 0..100 {
        send(&[1]);
    }
    send(&[1, 1]);
    until(|| !seen.read().is_empty()).await;
}

/// Counts the checks of [`COSTLY`] requests, which last for as long as the test holds the gate.
#[derive(Default)]
struct Gated {
    begun: AtomicU64,
    gate: tokio::sync::Mutex<()>,
}

const COSTLY: &[u8] = &[7; 1000];

impl Validator for Gated {
    fn validate(&self, requests: &[Sealed<Request>]) -> Result<(), Rejection> {
        if requests.iter().any(|request| request.value().body == COSTLY) {
            self.begun.fetch_add(1, Ordering::SeqCst);
            drop(self.gate.blocking_lock());
        }
        Ok(())
    }
}

/// Runs a node's inbound task without a replica. Returns the events that a replica would get, and the misbehaviour that
/// is reported.
fn start_inbound(
    node: &mut Node,
    dir: &TempDir,
    pool: WorkPool,
    validator: Arc<dyn Validator>,
) -> (mpsc::Receiver<Event>, Arc<MisbehaviourCounts>) {
    let events = std::mem::replace(&mut node.events, mpsc::channel(1).1);
    let (view, mesh) = (View::flat(node.mesh.group(), 4).unwrap(), node.mesh.clone());
    let vote_keys = Arc::new(VoteKeyStore::open(dir.path(), Arc::clone(mesh.keyring())).unwrap());
    let ((inbox, heard), seen) = (mpsc::channel(256), Arc::<MisbehaviourCounts>::default());
    let (misbehaviour, vote_arrivals, faults) = (Arc::clone(&seen), Arc::default(), Faults::<HostFault>::channel().0);
    let inbound = Inbound { view, mesh, validator, pool, inbox, misbehaviour, vote_arrivals, vote_keys, faults };
    tokio::spawn(Arc::new(inbound).run(events));
    (heard, seen)
}

async fn next_sender(heard: &mut mpsc::Receiver<Event>) -> u16 {
    loop {
        let event = tokio::time::timeout(std::time::Duration::from_secs(30), heard.recv()).await;
        if let Event::Message(message) = event.expect("a message in time").unwrap() {
            return message.sender().0;
        }
    }
}

#[tokio::test]
async fn a_member_with_costly_messages_takes_all_threads_but_one_and_holds_up_no_other() {
    let (world, key, dir) = (World::new(4), FrontendKey::generate().unwrap(), TempDir::new().unwrap());
    let (mut nodes, validator) = (world.all().await, Arc::new(Gated::default()));
    let pool = WorkPool::start("test", 3, 8).unwrap();
    let (mut heard, _) = start_inbound(&mut nodes[0], &dir, pool.clone(), validator.clone());
    let send = |from: usize, body| {
        nodes[from].mesh.send(ReplicaId(0), &Message::Bodies(vec![request(&key, 1, body)]).encode());
    };
    let shut = validator.gate.lock().await;
    for _ in 0..100 {
        send(1, COSTLY);
    }
    until(|| nodes[0].counters(1).frames_in >= 100 && validator.begun.load(Ordering::SeqCst) >= 2).await;

    // One that is checked at once, and one that needs the pool.
    for body in [&[1_u8; 1][..], &[1; 1000][..]] {
        send(2, body);
        assert_eq!(next_sender(&mut heard).await, 2);
    }
    assert_eq!(validator.begun.load(Ordering::SeqCst), 2);

    // The member may be a correct leader, so the replica's clock must know that its messages are late.
    let late = pool.time_overloaded();
    until(|| pool.time_overloaded() > late).await;
    drop(shut);
    for _ in 0..100 {
        assert_eq!(next_sender(&mut heard).await, 1);
    }
}

#[tokio::test]
async fn the_messages_of_a_member_with_two_vote_keys_are_not_checked() {
    let (world, key, dir) = (World::new(4), FrontendKey::generate().unwrap(), TempDir::new().unwrap());
    let (mut nodes, validator) = (world.all().await, Arc::new(Gated::default()));
    let (_heard, seen) = start_inbound(&mut nodes[0], &dir, WorkPool::start("test", 1, 8).unwrap(), validator.clone());
    let other_key = VoteKey::derive(&world.members[2].pinned);
    let second = VoteBinding::sign(GROUP, ReplicaId(1), &other_key, &world.members[1].pinned);
    nodes[0].keyring.bind(&world.binding(1)).unwrap();
    nodes[0].keyring.bind(&second).unwrap_err();
    nodes[1].mesh.send(ReplicaId(0), &Message::Bodies(vec![request(&key, 1, COSTLY)]).encode());
    until(|| !seen.read().is_empty()).await;
    assert_eq!(seen.read(), [(ReplicaId(1), "two vote keys".to_owned(), 1)]);
    assert_eq!(validator.begun.load(Ordering::SeqCst), 0);
}

/// A validator with a bug that [`COSTLY`] requests trigger.
struct Flawed;

impl Validator for Flawed {
    fn validate(&self, requests: &[Sealed<Request>]) -> Result<(), Rejection> {
        assert!(requests.iter().all(|request| request.value().body != COSTLY), "a bug");
        Ok(())
    }
}

#[tokio::test]
async fn a_check_that_panics_blames_nobody_and_gives_the_members_share_back() {
    let (mut world, key, dir) = (World::new(4), FrontendKey::generate().unwrap(), TempDir::new().unwrap());
    world.limits.inflight_frames_max = 4;
    let mut nodes = world.all().await;
    let (mut heard, seen) =
        start_inbound(&mut nodes[0], &dir, WorkPool::start("test", 1, 8).unwrap(), Arc::new(Flawed));
    let send = |body| nodes[1].mesh.send(ReplicaId(0), &Message::Bodies(vec![request(&key, 1, body)]).encode());
    // More than the member has credit or threads.
    for _ in 0..20 {
        send(COSTLY);
    }
    send(&[1; 1000]);
    assert_eq!(next_sender(&mut heard).await, 1);
    assert!(seen.read().is_empty(), "{:?}", seen.read());
}

#[tokio::test]
async fn a_panic_of_the_application_is_a_fault() {
    let (world, key) = (World::new(4), FrontendKey::generate().unwrap());
    let (mut members, _dirs) = group(&world).await;
    for member in &members {
        drop(member.replica.inbox.send(Event::Request(request(&key, 1, &[FATAL]))).await);
    }
    until(|| !members[0].faults.is_empty()).await;
    assert_matches!(members[0].faults.try_recv(), Ok(HostFault::Ended("execution")));
}

#[tokio::test]
async fn a_replica_does_not_start_on_the_folder_of_another() {
    let (world, key) = (World::new(4), FrontendKey::generate().unwrap());
    let (mut members, dirs) = group(&world).await;
    // The record of a decision is durable before the next delivery.
    count(&members, &key, 1..=2).await;
    members.pop().unwrap().stop(&dirs[3]).await;
    let dir = &dirs[2];
    members.pop().unwrap().stop(dir).await;
    let make = |_: Option<Bytes>| Ok::<_, HostFault>(Counter(Arc::default(), Arc::default()));
    let (setup, _, _node) = setup(&world, 3, dir).await;
    let error = ReplicaBuilder::new(setup).start(make).await.unwrap_err();
    assert_matches!(error, StartError::OtherMember { owner: ReplicaId(2), .. }, "{error}");
    Member::start(&world, 2, dir).await;
}

#[tokio::test]
async fn a_start_with_the_keys_of_another_member_does_not_lock_the_owner_out() {
    let (world, dir) = (World::new(4), TempDir::new().unwrap());
    Member::start(&world, 3, &dir).await.stop(&dir).await;
    Member::start(&world, 2, &dir).await;
}

/// Why no replica starts on what `prepare` leaves: the typed error of member 0, and the bare cause of member 1.
async fn refusals<T>(prepare: impl Fn(PathBuf) -> T) -> (StartError<HostFault>, anyhow::Error) {
    let (world, dirs) = (World::new(4), [TempDir::new().unwrap(), TempDir::new().unwrap()]);
    let _prepared = dirs.each_ref().map(|dir| prepare(dir.path().join("journal")));
    let make = |_: Option<Bytes>| Err::<Counter, _>(HostFault::Ended("making"));
    let typed = ReplicaBuilder::new(setup(&world, 0, &dirs[0]).await.0).start(make).await;
    let untyped = ReplicaBuilder::new(setup(&world, 1, &dirs[1]).await.0)
        .start(|snapshot| anyhow::Ok(make(snapshot)?))
        .await
        .map_err(StartError::into_cause);
    (typed.unwrap_err(), untyped.unwrap_err())
}

#[tokio::test]
async fn a_failed_start_names_its_cause_by_type() {
    let (typed, untyped) = refusals(drop).await;
    assert_matches!(typed, StartError::Application(HostFault::Ended("making")), "{typed}");
    assert!(untyped.is::<HostFault>(), "{untyped}");

    let (typed, untyped) = refusals(|journal| DirDisk::open(journal).unwrap()).await;
    assert_matches!(&typed, StartError::Folder { path, .. } if path.ends_with("journal"), "{typed}");
    assert!(untyped.is::<DiskError>() && untyped.to_string().starts_with("cannot use folder"), "{untyped}");

    let of_other_group = |journal| {
        let disk: Arc<dyn crate::disk::Disk> = Arc::new(DirDisk::open(journal).unwrap());
        past::begin_as_new(&disk, GroupId([0xee; 32]), JournalOptions::default()).unwrap();
    };
    let (typed, untyped) = refusals(of_other_group).await;
    assert_matches!(typed, StartError::Journal(JournalError::OtherGroup { .. }), "{typed}");
    assert!(untyped.is::<JournalError>(), "{untyped}");
}
