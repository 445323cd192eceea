//! The examples, with each member of the map in a process of its own.

use std::fs::{self, File};
use std::process::{Child, Command};

use replicated_service::LocalGroup;

use crate::world::until;
use crate::{counter, map};

#[test]
fn the_counter_goes_on_without_its_leader() {
    counter::main().unwrap();
}

#[test]
fn the_readme_shows_the_counter_as_it_is() {
    let (_, code) = include_str!("../../examples/counter.rs").split_once("\n\n").unwrap();
    assert!(include_str!("../../README.md").contains(code));
}

#[test]
fn the_map_has_fewer_than_150_lines() {
    assert!(include_str!("../../examples/map.rs").lines().count() < 150);
}

#[tokio::test]
async fn the_map_answers_rightly_with_a_member_that_lies_and_one_that_is_killed() {
    if let Ok(arguments) = std::env::var(ARGUMENTS) {
        panic!("the member has ended: {:?}", map::run(&arguments.split('\n').collect::<Vec<_>>()).await);
    }
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().to_str().unwrap();
    let run = async |command: &str| {
        map::run(&[folder].into_iter().chain(command.split(' ')).collect::<Vec<_>>()).await.unwrap()
    };
    assert_eq!(run("init").await, "4 members");
    let _ports = claim_ports(folder).await;
    let mut members = vec![Member::start(folder, "serve", 1), Member::start(folder, "lie", 2)];
    members.extend([3, 4].map(|id| Member::start(folder, "serve", id)));
    assert_eq!(run("put colour red").await, "null");
    assert_eq!(run("get colour").await, "\"red\"");

    for id in 1..=4 {
        until("it votes", || fs::read_to_string(Member::output(folder, id)).unwrap().contains("votes")).await;
    }
    // The leader. Two correct answers are no quorum, so reads are ordered from here on.
    drop(members.remove(0));
    assert_eq!(run("put colour blue").await, "\"red\"");
    assert_eq!(run("put shape round").await, "null");
    assert_eq!(run("keys").await, r#"["colour","shape"]"#);

    members.push(Member::start(folder, "serve", 1));
    drop(members.remove(1));
    assert_eq!(run("remove colour").await, "\"blue\"", "one of the two equal results is the restarted member's");
    assert_eq!(run("size").await, "1");
}

#[tokio::test]
async fn the_map_goes_on_from_the_folders_of_the_releases() {
    go_on_from(include_bytes!("../data/released/map.tar.xz")).await;
    go_on_from(include_bytes!("../data/released/map-ea2e13d8.tar.xz")).await;
}

/// The release stored 40 keys, and its members were killed.
async fn go_on_from(mut archive: &[u8]) {
    let (folder, mut tar) = (tempfile::tempdir().unwrap(), Vec::new());
    lzma_rs::xz_decompress(&mut archive, &mut tar).unwrap();
    tar::Archive::new(&tar[..]).unpack(folder.path()).unwrap();
    let folder = folder.path().join("map");
    let folder = folder.to_str().unwrap();
    let _ports = claim_ports(folder).await;
    let _members = [1, 2, 3, 4].map(|id| Member::start(folder, "serve", id));
    assert_eq!(map::run(&[folder, "put", "key41", "value41"]).await.unwrap(), "null");
    for number in 1..=41 {
        assert_eq!(map::run(&[folder, "get", &format!("key{number}")]).await.unwrap(), format!("\"value{number}\""));
    }
    assert_eq!(map::run(&[folder, "size"]).await.unwrap(), "41");
}

/// Nothing has claimed the ports of a stored membership, so another test may have one of them until it ends.
async fn claim_ports(folder: &str) -> LocalGroup {
    let mut group = None;
    until("no other test has one of its ports", || {
        group = LocalGroup::open_with_ports(folder).ok();
        group.is_some()
    })
    .await;
    group.unwrap()
}

/// A child process that runs this test program as a member. Dropping the value kills the process.
struct Member(Child);

impl Member {
    fn start(folder: &str, role: &str, id: u32) -> Self {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["the_map_answers_rightly", "--nocapture"]).env(ARGUMENTS, format!("{folder}\n{role}\n{id}"));
        Self(command.stdout(File::create(Self::output(folder, id)).unwrap()).spawn().unwrap())
    }

    fn output(folder: &str, id: u32) -> String {
        format!("{folder}/output-{id}")
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}

const ARGUMENTS: &str = "MAP_MEMBER_ARGUMENTS";
