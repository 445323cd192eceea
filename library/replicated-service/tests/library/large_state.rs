//! A member with a large state that was away receives only what has changed.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use replicated_service::{At, BadState, Bytes, Client, LocalGroup, Node, PagedMap, Service, State};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::world::{TIMEOUT, until, until_truncated};

/// An operation `FIRST COUNT STEP` gives new values to so many keys, and is answered with the size of the state.
#[derive(Default)]
struct Table {
    map: PagedMap,
    seen: Arc<Seen>,
}

/// What a test sees of a service.
#[derive(Default)]
struct Seen {
    position: AtomicUsize,
    /// For each restore, the bytes of those pages that were not the service's own memory.
    restores: Mutex<Vec<usize>>,
}

impl Service for Table {
    fn execute(&mut self, operation: Bytes, at: &At) -> Bytes {
        let numbers: Vec<u32> = str::from_utf8(&operation).unwrap().split(' ').map(|it| it.parse().unwrap()).collect();
        for key in (0..numbers[1]).map(|count| numbers[0] + count * numbers[2]) {
            self.map.insert(key.to_be_bytes(), at.position().to_be_bytes().repeat(VALUE_BYTES / 8));
        }
        self.seen.position.store(at.position() as usize, Ordering::Relaxed);
        self.query(Bytes::new())
    }

    fn query(&self, _: Bytes) -> Bytes {
        self.map.bytes().to_string().into()
    }

    fn snapshot(&self) -> State {
        self.map.snapshot()
    }

    fn restore(&mut self, state: State) -> Result<(), BadState> {
        let before = self.map.snapshot();
        let own: BTreeSet<_> = before.pages().iter().map(|page| page.as_ptr()).collect();
        let new = state.pages().iter().filter(|page| !own.contains(&page.as_ptr())).map(Bytes::len).sum();
        self.seen.restores.lock().unwrap().push(new);
        self.map.restore(state)
    }
}

const VALUE_BYTES: usize = 1024;

/// The member that goes away.
const LATE: u32 = 4;

/// Three members that stay, and a proxy that counts what the others send to [`LATE`].
struct Group {
    stayers: Vec<Node>,
    local: LocalGroup,
    client: Client,
    behind_proxy: Arc<Mutex<Option<SocketAddr>>>,
    received: Arc<AtomicUsize>,
    folder: TempDir,
}

impl Group {
    async fn new(checkpoint_interval: u64) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let local = LocalGroup::create_with(&folder, 4, |it| it.checkpoint_interval(checkpoint_interval)).unwrap();
        let (behind_proxy, received, mut stayers) = (Arc::default(), Arc::default(), Vec::new());
        let listener = TcpListener::bind(&local.membership().members()[3].address).await.unwrap();
        tokio::spawn(proxy(listener, Arc::clone(&behind_proxy), Arc::clone(&received)));
        for id in 1..LATE {
            stayers.push(Node::start(local.node(id).unwrap(), Table::default()).await.unwrap());
        }
        let client = Client::connect(local.client().unwrap().timeout(Duration::from_secs(120))).await.unwrap();
        Self { stayers, local, client, behind_proxy, received, folder }
    }

    async fn start_late(&self) -> (Node, Arc<Seen>) {
        let (node, seen) = start_late(&self.local).await;
        self.connect(node.address());
        (node, seen)
    }

    fn connect(&self, late: SocketAddr) {
        self.received.store(0, Ordering::Relaxed);
        *self.behind_proxy.lock().unwrap() = Some(late);
    }

    /// Returns the size of the state.
    async fn write(&self, first: u32, count: u32, step: u32) -> usize {
        crate::world::number(&self.client.invoke(format!("{first} {count} {step}")).await.unwrap()) as usize
    }

    /// The instance and the file size of a member's newest checkpoint.
    fn checkpoint(&self, id: u32, membership: u64) -> (u64, u64) {
        let folder = self.local.data_dir(id).join(format!("group-{membership}/checkpoints"));
        let read = |entry: std::fs::DirEntry| {
            let instance = entry.file_name().to_str()?.strip_prefix("checkpoint-")?.parse().ok()?;
            Some((instance, entry.metadata().ok()?.len()))
        };
        std::fs::read_dir(folder).into_iter().flatten().flatten().filter_map(read).max().unwrap_or_default()
    }

    /// Orders empty operations until each of these members has saved `count` more checkpoints.
    async fn pass_checkpoints(&self, count: usize, members: &[u32], membership: u64) {
        for _ in 0..count {
            let before: Vec<_> = members.iter().map(|id| (*id, self.checkpoint(*id, membership).0)).collect();
            let deadline = Instant::now() + Duration::from_secs(120);
            while before.iter().any(|(id, instance)| self.checkpoint(*id, membership).0 <= *instance) {
                assert!(Instant::now() < deadline, "no checkpoint is saved");
                self.write(0, 0, 0).await;
            }
        }
    }

    /// Waits until [`LATE`] executes operations again.
    async fn wait_for(&self, late: &Seen) {
        let (before, deadline) = (late.position.load(Ordering::Relaxed), Instant::now() + Duration::from_secs(120));
        while late.restores.lock().unwrap().len() < 2 || late.position.load(Ordering::Relaxed) == before {
            assert!(Instant::now() < deadline, "it has not taken over a state");
            self.write(0, 0, 0).await;
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }

    async fn end(self) {
        for node in self.stayers {
            node.stop().await;
        }
    }
}

async fn start_late(local: &LocalGroup) -> (Node, Arc<Seen>) {
    let (table, config) = (Table::default(), local.node(LATE).unwrap().listen(([127, 0, 0, 1], 0).into()));
    let seen = Arc::clone(&table.seen);
    (Node::start(config, table).await.unwrap(), seen)
}

async fn proxy(listener: TcpListener, target: Arc<Mutex<Option<SocketAddr>>>, count: Arc<AtomicUsize>) {
    while let Ok((mut outer, _)) = listener.accept().await {
        let (Some(target), count) = (*target.lock().unwrap(), Arc::clone(&count)) else { continue };
        tokio::spawn(async move {
            let Ok(mut inner) = TcpStream::connect(target).await else { return };
            _ = (outer.set_nodelay(true), inner.set_nodelay(true));
            let ((mut from_outer, mut to_outer), (mut from_inner, mut to_inner)) = (outer.split(), inner.split());
            let inward = async {
                let mut buffer = vec![0; 64 << 10];
                while let Ok(bytes @ 1..) = from_outer.read(&mut buffer).await
                    && to_inner.write_all(&buffer[..bytes]).await.is_ok()
                {
                    count.fetch_add(bytes, Ordering::Relaxed);
                }
            };
            tokio::select! {
                () = inward => {}
                _ = tokio::io::copy(&mut from_inner, &mut to_outer) => {}
            }
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_away_receives_a_fraction_of_the_state_also_across_a_change_of_members() {
    let group = Group::new(4).await;
    let (late, seen) = group.start_late().await;
    let bytes = group.write(0, 8192, 1).await;
    let since = Instant::now();
    while seen.position.load(Ordering::Relaxed) == 0 {
        assert!(since.elapsed() < TIMEOUT, "the member does not follow");
        group.pass_checkpoints(1, &[LATE], 0).await;
    }
    group.pass_checkpoints(2, &[LATE], 0).await;
    let only_the_difference_is_new = |seen: &Seen| {
        let restores = seen.restores.lock().unwrap();
        assert!(restores[0] == bytes && (1..bytes / 10).contains(&restores[1..].iter().sum()), "{restores:?}");
    };

    *group.behind_proxy.lock().unwrap() = None;
    late.stop().await;
    group.write(100, 5, 1500).await;
    until_truncated(&group.local, 4, &group.stayers).await;
    let (late, seen) = group.start_late().await;
    group.wait_for(&seen).await;
    only_the_difference_is_new(&seen);
    let received = group.received.load(Ordering::Relaxed);
    assert!(received < bytes / 4, "it has received {received} bytes for a state of {bytes}");

    group.pass_checkpoints(1, &[LATE], 0).await;
    *group.behind_proxy.lock().unwrap() = None;
    late.stop().await;
    group.write(700, 5, 1500).await;
    group.client.change_members(group.client.membership().next().any_client().build().unwrap()).await.unwrap();
    until("the old group is gone", || (1..LATE).all(|id| !group.local.data_dir(id).join("group-0").exists())).await;
    // The new group's log no longer begins at its founding state, so a checkpoint must follow that.
    until_truncated(&group.local, 4, &group.stayers).await;
    let (late, seen) = group.start_late().await;
    until("it serves the new membership", || late.membership().number() == 1 && late.is_serving()).await;
    assert!(seen.restores.lock().unwrap().len() >= 3, "it has taken over no checkpoint of the new group");
    only_the_difference_is_new(&seen);
    late.stop().await;
    group.end().await;
}

/// Prints the figures of `docs/internals/recovery.md`. [`LATE`] is a process of its own, which runs this test too.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: optimised"]
async fn costs_of_a_large_state() {
    const FOLDER: &str = "LARGE_STATE_FOLDER";
    const KEYS: u32 = 256 << 10;
    if let Some(folder) = std::env::var_os(FOLDER) {
        let (node, _) = start_late(&LocalGroup::open(&folder).unwrap()).await;
        std::fs::write(std::path::Path::new(&folder).join("address"), node.address().to_string()).unwrap();
        // Its input ends with the parent.
        tokio::task::spawn_blocking(|| std::io::read_to_string(std::io::stdin())).await.unwrap().unwrap();
        return node.stop().await;
    }
    let group = Group::new(50).await;
    let start = async || {
        let address = group.folder.path().join("address");
        _ = std::fs::remove_file(&address);
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--ignored", "costs_of_a_large_state"]).env(FOLDER, group.folder.path());
        let child = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
        let read = || std::fs::read_to_string(&address).ok()?.parse().ok();
        until("it listens", || read().is_some()).await;
        group.connect(read().unwrap());
        child
    };
    let end = |mut child: std::process::Child, what: &str| {
        let status = std::fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap_or_default();
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap_or("unknown").trim();
        println!("{what}: received {} bytes, peak memory {peak}", group.received.swap(0, Ordering::Relaxed));
        *group.behind_proxy.lock().unwrap() = None;
        drop(child.stdin.take());
        let since = Instant::now();
        while child.try_wait().unwrap().is_none() {
            assert!(since.elapsed() < TIMEOUT, "{what}: the member does not end");
            tokio::task::block_in_place(|| std::thread::sleep(Duration::from_millis(20)));
        }
        assert!(child.wait().unwrap().success());
    };
    let catch_up = async || {
        let newest = group.checkpoint(1, 0).0;
        until("it has a new state", || group.checkpoint(LATE, 0).0 + 50 >= newest).await;
        group.pass_checkpoints(2, &[LATE], 0).await;
    };

    let late = start().await;
    for first in (0..KEYS).step_by(8192) {
        group.write(first, 8192, 1).await;
    }
    group.pass_checkpoints(4, &[LATE], 0).await;
    let bytes = group.write(0, 20, KEYS / 20).await;
    let mut written = Vec::new();
    for _ in 0..4 {
        group.pass_checkpoints(1, &[LATE], 0).await;
        written.push(group.checkpoint(LATE, 0).1);
    }
    println!("a state of {bytes} bytes; files of the checkpoints after 20 writes: {written:?}");
    end(late, "filling");

    group.write(5000, 20, KEYS / 20).await;
    group.pass_checkpoints(5, &[1, 2, 3], 0).await;
    let late = start().await;
    catch_up().await;
    end(late, "back after 20 writes");

    std::fs::remove_dir_all(group.local.data_dir(LATE)).unwrap();
    let late = start().await;
    catch_up().await;
    end(late, "back without a disk");
    group.end().await;
}
