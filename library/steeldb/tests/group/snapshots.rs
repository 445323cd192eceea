//! Folders that are put back from copies. Tables with commits that the group lacks are noticed, and stay as they are.

use std::fs;
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::Signal;
use replicated_service::{Client, LocalGroup};

use crate::support::{Group, PROXY, PROXY_TO_ALL};

#[test]
#[ignore = "long tier: slow"]
fn tables_of_an_abandoned_line_get_no_commits_of_the_group() {
    let Some(mut group) = start_and_copy() else {
        return skips::missing("steeldb: PostgreSQL 15 or later is not installed");
    };
    group.connect().ok("INSERT INTO t VALUES (1)");
    group.await_equal("SELECT count(*) FROM t");
    // That makes the row durable.
    pass_checkpoints(&group, 4);
    let version = last_position(&group, 4);
    stop(&mut group);

    for member in 1..=3 {
        put_back(&group, "member", member);
        put_back(&group, "postgres", member);
        group.start_replica(member);
    }
    group.start_proxy(PROXY, "--masters=one");
    group.await_listeners();
    group.await_that("the group has used that position again", || {
        group.connect().code("INSERT INTO t VALUES (2)");
        last_position(&group, 1) > version
    });
    let abandoned = group.stable_checkpoint(4).unwrap();
    group.await_that("no journal has those commits", || {
        (1..=3).all(|member| group.stable_checkpoint(member) > Some(abandoned + 100))
    });
    (1..=3).for_each(|member| pass_checkpoints(&group, member));
    for _ in 0..2 {
        group.start_replica(4);
        group.await_failure(4);
        let log = group.log(4);
        assert!(log.contains("other commits than the group's") && !log.contains("storage is filled"), "{log}");
        assert!(log.contains("first stop the group and dump them"), "{log}");
        assert!(log.contains("If a quorum of the others is not healthy, change nothing"), "{log}");
    }
    assert_eq!(rows_of_stopped(&group, 4), "1\n");
    no_copy_replaces_tables_that_are_known_to_have_other_commits(&mut group, version);
}

/// A supervisor starts member 4 again and again, until the others have pruned the entry that it could compare.
fn no_copy_replaces_tables_that_are_known_to_have_other_commits(group: &mut Group, version: u64) {
    let prune =
        format!("DELETE FROM steeldb.log WHERE position <= {version}; UPDATE steeldb.pruned SET position = {version}");
    for member in 1..=3 {
        group.behind_the_protocol(member, &prune).unwrap();
        group.end(member, Signal::SIGTERM);
        group.start_replica(member);
    }
    group.await_listeners();
    group.start_replica(4);
    group.await_failure(4);
    let log = group.log(4);
    assert!(log.contains("other commits than the group's") && !log.contains("storage is filled"), "{log}");
    assert_eq!(rows_of_stopped(group, 4), "1\n");
}

#[test]
#[ignore = "long tier: slow"]
fn replicas_whose_journals_are_older_than_their_tables_are_not_healthy_and_stop() {
    let Some(mut group) = start_and_copy() else {
        return skips::missing("steeldb: PostgreSQL 15 or later is not installed");
    };
    group.connect().ok("INSERT INTO t VALUES (1)");
    group.await_equal("SELECT count(*) FROM t");
    (1..=4).for_each(|member| pass_checkpoints(&group, member));
    let version = last_position(&group, 1);
    stop(&mut group);

    (1..=4).for_each(|member| put_back(&group, "member", member));
    (1..=4).for_each(|member| group.start_replica(member));
    let cause = "commits that the group has not ordered";
    let says_so = |member| {
        group.http(member, "/healthz").is_some_and(|it| it.contains(cause)) && group.log(member).contains(cause)
    };
    // The log names only a trouble that lasts.
    group.await_that("all say so", || (1..=4).all(says_so));
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let config = LocalGroup::open(group.folder()).unwrap().client().unwrap();
        let client = Client::connect(config.timeout(Duration::from_secs(30))).await.unwrap();
        for _ in 0..=version {
            if client.invoke(Vec::new()).await.is_err() {
                break;
            }
        }
    });
    // One that has not learnt the last decision before the others stop goes on waiting.
    let has_stopped =
        |member: &u32| group.log(*member).lines().any(|it| it.starts_with("steeldb: ") && it.contains(cause));
    group.await_that("a replica stops", || (1..=4).any(|member| has_stopped(&member)));
    let member = (1..=4).find(has_stopped).unwrap();
    group.await_failure(member);
    assert!(!group.log(member).contains("for new tables"), "{}", group.log(member));
    assert_eq!(rows_of_stopped(&group, member), "1\n");
}

#[test]
#[ignore = "long tier: slow"]
fn journals_from_before_the_upgrade_do_not_replace_converted_tables() {
    let Some(mut group) = Group::start_from(include_bytes!("../data/released/steeldb.tar.xz")) else {
        return skips::missing("steeldb: PostgreSQL 15 or later is not installed");
    };
    copy_folders(&mut group);
    group.connect().ok("INSERT INTO t VALUES (61)");
    group.await_equal("SELECT count(*) FROM t");
    let version = last_position(&group, 1);
    stop(&mut group);

    (1..=4).for_each(|member| put_back(&group, "member", member));
    (1..=4).for_each(|member| group.start_replica(member));
    // Operations of that release, so that the second conversion comes after all that the tables have.
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = group.connect_directly().await;
        for _ in 0..version {
            client.invoke(Vec::new()).await.unwrap();
        }
    });
    group.start_proxy(PROXY, "--masters=one");
    group.await_listeners();
    let mut psql = group.connect();
    psql.send("SELECT 1");
    let has_stopped = |member: &u32| group.log(*member).lines().any(|it| it.starts_with("steeldb: "));
    group.await_that("a replica stops", || (1..=4).any(|member| has_stopped(&member)));
    let member = (1..=4).find(has_stopped).unwrap();
    group.await_failure(member);
    let log = group.log(member);
    assert!(log.contains("its tables are another group's, or newer than its journal"), "{log}");
    assert!(rows_of_stopped(&group, member).lines().any(|row| row.starts_with("61")));
}

/// A group with an empty table, whose folders were copied while it was stopped.
fn start_and_copy() -> Option<Group> {
    let mut group = Group::start()?;
    group.connect().ok("CREATE TABLE t (k int)");
    group.await_equal("SELECT count(*) FROM t");
    (1..=4).for_each(|member| pass_checkpoints(&group, member));
    copy_folders(&mut group);
    Some(group)
}

fn copy_folders(group: &mut Group) {
    stop(group);
    let copy = Command::new("cp").arg("-a").arg(group.folder()).arg(group.folder().with_file_name("copy")).status();
    assert!(copy.unwrap().success());
    (1..=4).for_each(|member| group.start_replica(member));
    group.start_proxy(PROXY, "--masters=one");
    group.start_proxy(PROXY_TO_ALL, "--masters=all");
    group.await_listeners();
    group.await_health();
}

fn stop(group: &mut Group) {
    for process in [PROXY, PROXY_TO_ALL, 1, 2, 3, 4] {
        group.end(process, Signal::SIGTERM);
    }
}

fn put_back(group: &Group, folder: &str, member: u32) {
    let name = format!("{folder}-{member}");
    group.wipe(member, folder);
    fs::rename(group.folder().with_file_name("copy").join(&name), group.folder().join(&name)).unwrap();
}

/// The first may have been taken before the call.
fn pass_checkpoints(group: &Group, member: u32) {
    for _ in 0..2 {
        let before = group.stable_checkpoint(member);
        group.await_that("a checkpoint is stable", || group.stable_checkpoint(member) > before);
    }
}

fn last_position(group: &Group, member: u32) -> u64 {
    group.behind_the_protocol(member, "SELECT max(position) FROM steeldb.log").unwrap().trim().parse().unwrap()
}

/// Starts the cluster as the README says.
fn rows_of_stopped(group: &Group, member: u32) -> String {
    group.await_that("PostgreSQL stops", || !group.postgres(member).join("data/postmaster.pid").exists());
    group.on_cluster(member, "pg_ctl", &["start", "-D", "DATA", "-l", "DATA/../log"], "");
    let rows = group.behind_the_protocol(member, "TABLE t");
    group.on_cluster(member, "pg_ctl", &["stop", "-D", "DATA"], "");
    rows.unwrap()
}
