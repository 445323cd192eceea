//! A service that keeps its state on a disk of its own, and the kit that tests a service without a network.

use std::collections::HashMap;
use std::io::{self, Cursor, Read};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use replicated_service::testing::Trial;
use replicated_service::{At, BadState, Bytes, Node, Service, State, Storage};

use crate::world::{TIMEOUT, World, number, until, until_truncated};

/// What outlives a member's process: its operations, and how it was filled.
#[derive(Clone, Default)]
struct Disk(Arc<Mutex<(Vec<Bytes>, Vec<&'static str>)>>);

/// A service that appends each non-empty operation to its disk. The disk's version is the number of operations.
struct Appender {
    disk: Disk,
    count: u64,
    keeps_changes: bool,
    /// For how many operations the service keeps results. A member that executes them on a copy needs those results.
    results_kept: u64,
    lies: bool,
    /// How long a snapshot takes.
    slowness: Arc<Mutex<Duration>>,
}

impl Appender {
    fn on(disk: &Disk) -> Self {
        Self {
            disk: disk.clone(),
            count: 0,
            keeps_changes: true,
            results_kept: u64::MAX,
            lies: false,
            slowness: Arc::default(),
        }
    }

    fn export(&self, from: u64, to: u64) -> Box<dyn Read + Send> {
        let bytes = self.disk.0.lock().unwrap().0[from as usize..to as usize].concat();
        Box::new(Cursor::new(if self.lies { vec![0; bytes.len()] } else { bytes }))
    }

    fn import(&self, reader: &mut dyn Read, kept: u64, how: &'static str) -> io::Result<()> {
        let mut bytes = Vec::new();
        reader.read_to_end(&mut bytes)?;
        let (operations, fillings) = &mut *self.disk.0.lock().unwrap();
        operations.truncate(kept as usize);
        operations.extend(bytes.chunks(OPERATION_BYTES).map(Bytes::copy_from_slice));
        fillings.push(how);
        Ok(())
    }
}

/// The size of an operation. A few operations fill more than one chunk.
const OPERATION_BYTES: usize = 512 << 10;

impl Service for Appender {
    fn execute(&mut self, operation: Bytes, _: &At) -> Bytes {
        self.count += u64::from(!operation.is_empty());
        if self.count > self.version() {
            self.disk.0.lock().unwrap().0.push(vec![operation[0]; OPERATION_BYTES].into());
        }
        self.query(operation)
    }

    fn query(&self, _: Bytes) -> Bytes {
        self.count.to_string().into()
    }

    fn snapshot(&self) -> State {
        let slowness = *self.slowness.lock().unwrap();
        std::thread::sleep(slowness);
        self.query(Bytes::new()).into()
    }

    fn restore(&mut self, state: State) -> Result<(), BadState> {
        self.count = self.version_of(&state);
        if self.count <= self.version() { Ok(()) } else { Err(BadState::new("the disk is behind")) }
    }

    fn storage(&mut self) -> Option<&mut dyn Storage> {
        Some(self)
    }
}

impl Storage for Appender {
    fn version(&self) -> u64 {
        self.disk.0.lock().unwrap().0.len() as u64
    }

    fn version_of(&self, snapshot: &State) -> u64 {
        number(&snapshot.to_bytes())
    }

    fn copy(&mut self, since: u64) -> io::Result<Box<dyn Read + Send>> {
        if self.version() - since > self.results_kept {
            return Err(io::Error::other("those results are gone"));
        }
        Ok(self.export(0, self.version()))
    }

    fn replace(&mut self, copy: &mut dyn Read) -> io::Result<()> {
        self.import(copy, 0, "copy")
    }

    fn changes(&mut self, from: u64, to: u64) -> io::Result<Option<Box<dyn Read + Send>>> {
        Ok((self.keeps_changes && from > 0).then(|| self.export(from, to)))
    }

    fn apply(&mut self, changes: &mut dyn Read) -> io::Result<()> {
        self.import(changes, self.version(), "changes")
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_disk_that_is_behind_is_filled_from_the_others_and_never_from_a_byzantine_member() {
    let mut world = World::unstarted(4, |it| it.checkpoint_interval(8));
    let mut disks: Vec<Disk> = (0..=5).map(|_| Disk::default()).collect();
    let start = async |world: &mut World, id: u32, disk: &Disk| {
        let service = Appender { lies: id == 1, ..Appender::on(disk) };
        world.nodes.insert(id, Node::start(world.group.node(id).unwrap(), service).await.unwrap());
    };
    for id in 1..=4 {
        start(&mut world, id, &disks[id as usize]).await;
    }
    let client = world.client().await;
    let is_like_second = |disk: &Disk, second: &Disk| disk.0.lock().unwrap().0 == second.0.lock().unwrap().0;
    client.invoke([1].to_vec()).await.unwrap();
    until("all are well", || world.nodes.values().all(|node| node.status().trouble().is_none())).await;
    until("member 4 has written", || disks[4].0.lock().unwrap().0.len() == 1).await;
    for (loses_disk, how) in [(false, "changes"), (true, "copy")] {
        world.stop(4).await;
        for byte in 2..8 {
            client.invoke([byte].to_vec()).await.unwrap();
        }
        until_truncated(&world.group, 8, world.nodes.values()).await;
        if loses_disk {
            disks[4] = Disk::default();
        }
        start(&mut world, 4, &disks[4]).await;
        until("member 4 has the disk of the others", || is_like_second(&disks[4], &disks[2])).await;
        assert!(disks[4].0.lock().unwrap().1.contains(&how));
        until("member 4 is well", || world.nodes[&4].status().trouble().is_none()).await;
    }

    let (config, next) = world.group.new_member(5, client.membership().next().without_member(3)).unwrap();
    world.nodes.insert(5, Node::start(config, Appender::on(&disks[5])).await.unwrap());
    client.change_members(next.build().unwrap()).await.unwrap();
    assert_eq!(client.invoke([9].to_vec()).await.unwrap(), "14");
    until("the new member has it too", || {
        is_like_second(&disks[5], &disks[2]) && disks[5].0.lock().unwrap().0.len() == 14
    })
    .await;
    world.end().await;
}

/// Starts a member with an empty disk, which keeps the results of two operations.
async fn start_forgetful(world: &mut World, id: u32) -> Disk {
    start_like(world, id, Appender { results_kept: 2, ..Appender::on(&Disk::default()) }).await
}

async fn start_like(world: &mut World, id: u32, service: Appender) -> Disk {
    let (disk, starting) = (service.disk.clone(), Node::start(world.group.node(id).unwrap(), service));
    let node = tokio::time::timeout(TIMEOUT, starting).await.expect("its start does not end");
    world.nodes.insert(id, node.unwrap());
    disk
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_disk_is_filled_although_the_others_can_no_longer_fill_it_for_the_founding_state() {
    let mut world = World::unstarted(4, |it| it.checkpoint_interval(8));
    for id in 1..=4 {
        start_forgetful(&mut world, id).await;
    }
    let client = world.client().await;
    client.invoke([1].to_vec()).await.unwrap();
    client.change_members(client.membership().next().any_client().build().unwrap()).await.unwrap();
    for byte in 2..=5 {
        client.invoke([byte].to_vec()).await.unwrap();
    }
    until("all have changed", || world.nodes.values().all(|node| node.membership().number() == 1)).await;
    until_truncated(&world.group, 8, world.nodes.values()).await;
    // Without its whole folder it fetches the founding state, and without its group's it starts from the stored one.
    for (id, lost) in [(3, ""), (4, "group-1")] {
        until("all are well", || world.nodes.values().all(|node| node.status().trouble().is_none())).await;
        world.stop(id).await;
        std::fs::remove_file(world.group.data_dir(id).join("started")).unwrap();
        std::fs::remove_dir_all(world.group.data_dir(id).join(lost)).unwrap();
        let disk = start_forgetful(&mut world, id).await;
        until("it has the disk of the others", || disk.0.lock().unwrap().0.len() == 5).await;
        until("it is well", || world.nodes[&id].status().trouble().is_none()).await;
    }
    world.end().await;
}

/// A complication in filling a lost disk.
#[derive(Clone, Copy, PartialEq)]
enum Twist {
    /// It has lost its newest checkpoint too, and reaches the next one long before the others have taken that.
    SlowSnapshots,
    /// Their journals no longer reach back to its own.
    LongAbsence,
    ChangeOfMembers,
    /// Member 1 still has the results, and member 2 pretends to.
    FalseOffer,
}

/// Member 4 loses its disk and keeps its folder. Its journal then has more decisions than may wait for a service, and
/// the others have dropped the results since its checkpoint.
async fn fill_lost_disk(twist: Twist) {
    const INTERVAL: u64 = 100;
    let mut world = World::unstarted(4, |it| it.checkpoint_interval(INTERVAL));
    let slowness = Arc::new(Mutex::new(Duration::ZERO));
    for id in 1..=4 {
        let service = Appender {
            results_kept: if twist == Twist::FalseOffer && id <= 2 { u64::MAX } else { 2 },
            lies: twist == Twist::FalseOffer && id == 2,
            slowness: Arc::clone(&slowness),
            ..Appender::on(&Disk::default())
        };
        start_like(&mut world, id, service).await;
    }
    let client = world.client().await;
    let decide_until = async |node: &Node, decisions: u64| {
        let since = Instant::now();
        while node.status().decisions < decisions {
            assert!(since.elapsed() < TIMEOUT, "the member does not follow");
            client.invoke(Vec::new()).await.unwrap();
        }
    };
    let next_checkpoint = |node: &Node| (node.status().decisions + 1).next_multiple_of(INTERVAL);
    client.invoke([1].to_vec()).await.unwrap();
    until("all are well", || world.nodes.values().all(|node| node.status().trouble().is_none())).await;
    let newest = next_checkpoint(&world.nodes[&4]) + INTERVAL;
    decide_until(&world.nodes[&4], newest + 70).await;
    world.stop(4).await;
    for byte in 2..=5 {
        client.invoke([byte].to_vec()).await.unwrap();
    }
    match twist {
        Twist::SlowSnapshots => {
            let files = std::fs::read_dir(world.group.data_dir(4).join("group-0/checkpoints")).unwrap();
            let is_newest = |file: &PathBuf| file.to_string_lossy().ends_with(&format!("-{newest:020}"));
            files.map(|it| it.unwrap().path()).filter(is_newest).for_each(|file| std::fs::remove_file(file).unwrap());
            *slowness.lock().unwrap() = Duration::from_secs(6);
        }
        Twist::LongAbsence => decide_until(&world.nodes[&2], newest + 4 * INTERVAL).await,
        Twist::ChangeOfMembers => {
            client.change_members(client.membership().next().any_client().build().unwrap()).await.unwrap();
        }
        Twist::FalseOffer => decide_until(&world.nodes[&2], newest + INTERVAL).await,
    }

    let disk = start_forgetful(&mut world, 4).await;
    until("it has the disk of the others", || disk.0.lock().unwrap().0.len() == 5).await;
    *slowness.lock().unwrap() = Duration::ZERO;
    until("it is well", || world.nodes[&4].status().trouble().is_none()).await;
    // Now no query is answered and no checkpoint is confirmed without it.
    world.stop(3).await;
    assert_eq!(client.invoke([6].to_vec()).await.unwrap(), "6");
    assert_eq!(client.query(Vec::new()).await.unwrap(), "6");
    decide_until(&world.nodes[&4], next_checkpoint(&world.nodes[&4]) + 10).await;
    until("its checkpoint is confirmed", || world.nodes[&4].status().unconfirmed_checkpoints == 0).await;
    world.stop(4).await;
    world.nodes.insert(4, Node::start(world.group.node(4).unwrap(), Appender::on(&disk)).await.unwrap());
    assert_eq!(client.query(Vec::new()).await.unwrap(), "6");
    assert_eq!(disk.0.lock().unwrap().1, ["copy"]);
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_lost_disk_is_filled_for_a_later_checkpoint_that_the_others_are_slow_to_take() {
    fill_lost_disk(Twist::SlowSnapshots).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_lost_disk_is_filled_for_a_later_checkpoint_when_the_journals_have_moved_on() {
    fill_lost_disk(Twist::LongAbsence).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_lost_disk_is_filled_for_a_later_membership() {
    fill_lost_disk(Twist::ChangeOfMembers).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_lost_disk_is_filled_for_a_later_checkpoint_when_a_byzantine_member_spoils_each_copy() {
    fill_lost_disk(Twist::FalseOffer).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_member_listens_while_the_replay_of_its_journal_waits_for_a_fill() {
    const INTERVAL: u64 = 100;
    let (mut world, mut disks) = (World::unstarted(4, |it| it.checkpoint_interval(INTERVAL)), Vec::new());
    for id in 1..=4 {
        disks.push(start_like(&mut world, id, Appender::on(&Disk::default())).await);
    }
    let client = world.client().await;
    client.invoke([1].to_vec()).await.unwrap();
    until("all are well", || world.nodes.values().all(|node| node.status().trouble().is_none())).await;
    // More decisions follow its checkpoint than may wait for a service.
    let decisions = (world.nodes[&4].status().decisions + 1).next_multiple_of(INTERVAL) + INTERVAL + 70;
    let since = Instant::now();
    while world.nodes[&4].status().decisions < decisions {
        assert!(since.elapsed() < TIMEOUT, "the member does not follow");
        client.invoke(Vec::new()).await.unwrap();
    }
    // One source is too few for a fill.
    for id in [4, 3, 2] {
        world.stop(id).await;
    }

    let disk = Disk::default();
    let starting = Node::start(world.group.node(4).unwrap(), Appender::on(&disk));
    let meanwhile = async {
        // The refusal names the members that do not tell their status.
        let next = client.membership().next().any_client().build().unwrap();
        while client.change_members(next.clone()).await.unwrap_err().to_string().contains("member 4 at") {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert_eq!(disk.0.lock().unwrap().0.len(), 0);
        start_like(&mut world, 2, Appender::on(&disks[1])).await;
    };
    let both = tokio::time::timeout(TIMEOUT, futures::future::join(starting, meanwhile));
    let (node, ()) = Box::pin(both).await.expect("it does not listen, or is not filled");
    world.nodes.insert(4, node.unwrap());
    assert_eq!(disk.0.lock().unwrap().0.len(), 1);
    world.end().await;
}

#[test]
fn a_sound_service_passes_a_trial_with_and_without_its_changes() {
    for keeps_changes in [false, true] {
        let disks: Vec<Disk> = (0..=3).map(|_| Disk::default()).collect();
        let (third, make) =
            (disks[3].clone(), move |id: u32| Appender { keeps_changes, ..Appender::on(&disks[id as usize]) });
        let mut trial = Trial::new(1, make).unwrap();
        (1..=60).for_each(|count| assert_eq!(trial.execute(vec![count]).unwrap(), count.to_string()));
        trial.finish().unwrap();
        assert_eq!(third.0.lock().unwrap().1.contains(&"changes"), keeps_changes);
    }
}

/// A service that counts its operations, and has one flaw.
#[derive(Default)]
struct Flawed {
    flaw: &'static str,
    counts: HashMap<Bytes, u8>,
    since_start: u64,
}

impl Service for Flawed {
    fn execute(&mut self, operation: Bytes, _: &At) -> Bytes {
        *self.counts.entry(operation).or_default() += 1;
        self.since_start += 1;
        if self.flaw == "result" { self.since_start } else { 0 }.to_string().into()
    }

    fn query(&self, _: Bytes) -> Bytes {
        if self.flaw == "answer" { format!("{:p}", &self.counts) } else { String::new() }.into()
    }

    fn snapshot(&self) -> State {
        let mut pages: Vec<Bytes> =
            self.counts.iter().map(|(name, count)| [&[*count], &name[..]].concat().into()).collect();
        if self.flaw != "snapshot" {
            pages.sort_unstable();
        }
        State::from_pages(pages)
    }

    fn restore(&mut self, state: State) -> Result<(), BadState> {
        self.counts = state.pages().iter().map(|page| (page.slice(1..), page[0])).collect();
        Ok(())
    }
}

#[test]
fn a_trial_finds_what_a_snapshot_forgets_and_what_differs_between_members() {
    let run = |flaw| {
        let mut trial = Trial::new(1, move |_| Flawed { flaw, ..Flawed::default() })?;
        (0..100).try_for_each(|key| trial.execute(key.to_string()).and(trial.query("")).map(drop))?;
        trial.finish()
    };
    assert_eq!(run("none"), Ok(()));
    for flaw in ["result", "answer", "snapshot"] {
        let found = run(flaw).unwrap_err().to_string();
        assert!(found.contains(flaw), "{found}");
    }
}
