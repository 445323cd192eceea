//! Troubles of one replica's machine. The replica says so or stops, and goes on once they are mended.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use replicated_service::Service as _;
use skips::deadline::InTime as _;
use steeldb::{Replica, Server};

use crate::support::{Group, PROXY, PROXY_TO_ALL, STEELDB, await_that, work_folder};

#[test]
#[ignore = "long tier: slow"]
fn a_replica_outlasts_the_troubles_of_its_machine() {
    let Some(mut group) = Group::start() else {
        return skips::missing("steeldb: PostgreSQL 15 or later is not installed");
    };
    group.connect().ok("CREATE TABLE t (k int PRIMARY KEY)");
    for (member, key) in [(4, 1), (group.master(), 2)] {
        a_folder_that_cannot_be_written_is_no_conflict(&mut group, member, key);
    }
    a_replica_whose_socket_is_deleted_stops_and_starts_again(&mut group);
    a_replica_that_has_refused_a_commit_alone_does_not_hide_that_behind_a_checkpoint(&mut group);
    a_replica_that_is_slow_to_stop_is_not_healthy(&mut group);
    a_lock_that_names_another_process_prevents_no_start(&mut group);
    a_replica_whose_identifiers_have_wrapped_stops_and_gets_new_tables(&mut group);
    a_copy_that_breaks_off_leaves_nothing_on_the_disk(&group);
}

#[test]
#[ignore = "long tier: slow"]
fn a_group_that_has_begun_anew_is_not_healthy_and_names_the_remedy() {
    let Some(mut group) = Group::start() else {
        return skips::missing("steeldb: PostgreSQL 15 or later is not installed");
    };
    let start_without = |group: &mut Group, folder: &str| {
        for member in 1..=4 {
            group.wipe(member, folder);
            group.start_replica(member);
        }
    };
    group.connect().ok("CREATE TABLE t (k int)");
    group.await_equal("SELECT count(*) FROM t");
    for process in [PROXY, PROXY_TO_ALL, 1, 2, 3, 4] {
        group.end(process, Signal::SIGTERM);
    }
    start_without(&mut group, "member");
    for member in 1..=4 {
        group.await_that("it says so", || group.http(member, "/healthz").is_some_and(|it| it.contains("begun anew")));
    }
    assert!(group.http(1, "/metrics").unwrap().contains("\nreplicated_service_healthy 0\n"));
    (1..=4).for_each(|member| group.end(member, Signal::SIGTERM));
    start_without(&mut group, "postgres");
    group.await_health();
}

#[test]
#[ignore = "long tier: slow"]
fn a_group_whose_inner_folders_are_both_empty_is_not_healthy() {
    let Some(mut group) = Group::start() else {
        return skips::missing("steeldb: PostgreSQL 15 or later is not installed");
    };
    group.connect().ok("CREATE TABLE t (k int)");
    group.await_equal("SELECT count(*) FROM t");
    for process in [PROXY, PROXY_TO_ALL, 1, 2, 3, 4] {
        group.end(process, Signal::SIGTERM);
    }
    for member in 1..=4 {
        group.empty(member);
        group.wipe(member, "postgres");
    }
    // At the second start the folders are no longer empty.
    for _ in 0..2 {
        (1..=4).for_each(|member| group.start_replica(member));
        let says_so = |member| group.http(member, "/healthz").is_some_and(|it| it.contains("member-MEMBER.history"));
        group.await_that("all say so", || (1..=4).all(says_so));
        (1..=4).for_each(|member| group.end(member, Signal::SIGTERM));
    }
    for member in 1..=4 {
        group.wipe(member, "postgres");
        group.start_replica(member);
    }
    group.await_health();
}

#[test]
#[ignore = "long tier: slow"]
fn a_start_with_wrong_folders_costs_no_tables() {
    let Some(mut group) = Group::start() else {
        return skips::missing("steeldb: PostgreSQL 15 or later is not installed");
    };
    group.connect().ok("CREATE TABLE t (k int); INSERT INTO t VALUES (1)");
    group.await_equal("SELECT count(*) FROM t");
    // Without a checkpoint that needs the tables, the journals alone would bring them back.
    for member in [1, 2, 3, 4, 4] {
        let before = group.stable_checkpoint(member);
        group.await_that("a checkpoint is stable", || group.stable_checkpoint(member) > before);
    }
    for process in [PROXY, PROXY_TO_ALL, 1, 2, 3, 4] {
        group.end(process, Signal::SIGTERM);
    }
    let folder = group.folder();
    let place = |name: &str, member: u32| folder.join(format!("{name}-{member}"));
    for member in 1..=4 {
        fs::rename(place("member", member), place("volume", member)).unwrap();
        group.start_replica(member);
    }
    for member in 1..=4 {
        group.await_that("it says so", || group.http(member, "/healthz").is_some_and(|it| it.contains("begun anew")));
    }
    (1..=4).for_each(|member| group.end(member, Signal::SIGTERM));
    for member in 1..=4 {
        group.wipe(member, "member");
        fs::rename(place("volume", member), place("member", member)).unwrap();
        group.start_replica(member);
    }
    group.await_health();
    (1..=4).for_each(|member| assert_eq!(group.behind_the_protocol(member, "TABLE t").unwrap(), "1\n"));

    tables_of_another_history_are_not_filled(&mut group);
}

#[test]
#[ignore = "long tier: slow"]
fn a_postgresql_that_does_not_answer_shows_in_an_idle_group() {
    let Some(group) = Group::start() else {
        return skips::missing("steeldb: PostgreSQL 15 or later is not installed");
    };
    group.connect().ok("CREATE TABLE t (k int)");
    group.await_equal("SELECT count(*) FROM t");
    group.await_health();
    let says = |member, words: &str| group.http(member, "/healthz").is_some_and(|it| it.contains(words));
    let frozen = [3, 4].map(|member| Frozen::postgresql(&group, member));
    group.await_that("they say so", || [3, 4].iter().all(|it| says(*it, "its PostgreSQL does not answer")));
    group.await_that("the others name the cause", || [1, 2].iter().all(|it| says(*it, "their services hang")));
    drop(frozen);
    group.await_health();
}

#[test]
#[ignore = "long tier: slow"]
fn a_proxy_is_not_ready_while_the_replicas_answer_and_cannot_order() {
    let Some(mut group) = Group::start() else {
        return skips::missing("steeldb: PostgreSQL 15 or later is not installed");
    };
    group.connect().ok("CREATE TABLE t (k int)");
    group.await_equal("SELECT count(*) FROM t");
    group.await_health();
    for process in [PROXY, PROXY_TO_ALL, 1, 2] {
        group.end(process, Signal::SIGTERM);
    }
    for member in [1, 2] {
        group.wipe(member, "member");
        group.start_replica(member);
    }
    let is_lost = |member| group.http(member, "/healthz").is_some_and(|it| it.contains("Too many lost disks"));
    group.await_that("all say so", || (1..=4).all(is_lost));
    group.start_proxy(PROXY, "--masters=one");
    group.await_that("the proxy warns", || group.log(PROXY).contains("waits for a quorum"));
    let driver = group.driver();
    assert_eq!(driver.greeting, "57P03");
    assert!(driver.error.contains("/healthz") && !group.log(PROXY).contains("is ready"), "{}", driver.error);
}

#[test]
fn the_initdb_of_a_killed_replica_keeps_the_folder_locked_until_it_ends() {
    let work = work_folder();
    let [group, postgres, initdb] = ["group", "postgres", "initdb"].map(|name| work.path().join(name));
    fs::write(postgres, "").unwrap();
    fs::write(&initdb, "#!/bin/sh\n: >$PGDATA.runs\nwhile [ -e $PGDATA.runs ]; do /bin/sleep 0.1; done\n").unwrap();
    assert!(Command::new(STEELDB).arg("init").arg(&group).output_in_time().unwrap().status.success());
    fs::set_permissions(&initdb, Permissions::from_mode(0o755)).unwrap();
    let mut replica =
        Command::new(STEELDB).arg("replica").arg(&group).arg("1").env("PATH", work.path()).spawn().unwrap();
    let (folder, sign) = (group.join("postgres-1"), group.join("postgres-1/data.runs"));
    await_that("initdb runs", || sign.exists());
    replica.kill().unwrap();
    replica.wait().unwrap();
    let lock = File::open(folder).unwrap();
    assert!(lock.try_lock().is_err());
    fs::remove_file(sign).unwrap();
    await_that("the folder is free", || lock.try_lock().is_ok());
}

/// The processes of a PostgreSQL, which stand still until this is dropped.
struct Frozen(Vec<Pid>);

impl Frozen {
    fn postgresql(group: &Group, member: u32) -> Self {
        let children = group.behind_the_protocol(member, "SELECT pid FROM pg_stat_activity").unwrap();
        let children = children.lines().map(|it| Pid::from_raw(it.parse().unwrap()));
        let processes = std::iter::once(group.postmaster(member)).chain(children);
        // That of the query has ended.
        Self(processes.filter(|it| kill(*it, Signal::SIGSTOP).is_ok()).collect())
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        for process in &self.0 {
            let _ = kill(*process, Signal::SIGCONT);
        }
    }
}

fn tables_of_another_history_are_not_filled(group: &mut Group) {
    group.end(4, Signal::SIGTERM);
    fs::remove_dir_all(group.postgres(4).join("data")).unwrap();
    fs::write(group.postgres(4).join("history"), "another").unwrap();
    group.start_replica(4);
    group.await_failure(4);
    let log = group.log(4);
    assert!(log.contains("begun anew") && !log.contains("filling the storage"), "{log}");
}

fn a_copy_that_breaks_off_leaves_nothing_on_the_disk(group: &Group) {
    let (outsider, runtime) = (9, tokio::runtime::Runtime::new().unwrap());
    let mut replica = Replica::new(runtime.block_on(Server::start(&group.postgres(outsider))).unwrap()).unwrap();
    replica.storage().unwrap().replace(&mut std::io::empty()).unwrap_err();
    let databases = group.behind_the_protocol(outsider, "SELECT datname FROM pg_database WHERE datname ~ 'steeldb'");
    assert_eq!(databases.unwrap(), "steeldb\n");
}

fn a_folder_that_cannot_be_written_is_no_conflict(group: &mut Group, member: u32, key: u32) {
    group.await_equal("SELECT to_regclass('t') IS NULL");
    group.await_health();
    let database = group.behind_the_protocol(member, "SELECT oid FROM pg_database WHERE datname = 'steeldb'").unwrap();
    let folder = group.postgres(member).join("data/base").join(database.trim());
    fs::set_permissions(&folder, Permissions::from_mode(0o500)).unwrap();
    group.connect().ok(&format!("CREATE TABLE written{key} (k int)"));
    // A replica that went on would take this one, and never try the first again.
    group.connect().ok(&format!("INSERT INTO t VALUES ({key})"));
    group.await_failure(member);
    fs::set_permissions(&folder, Permissions::from_mode(0o700)).unwrap();
    group.start_replica(member);
    group.await_equal(&format!("SELECT (SELECT count(*) FROM written{key}) + count(*) FROM t"));
}

fn a_replica_whose_socket_is_deleted_stops_and_starts_again(group: &mut Group) {
    group.await_health();
    if fs::metadata(format!("/proc/{}/cwd", group.postmaster(4))).is_err() {
        return skips::missing("steeldb: this system does not show the folders of processes");
    }
    fs::remove_file(group.postgres(4).join(".s.PGSQL.5432")).unwrap();
    group.await_failure(4);
    group.start_replica(4);
}

fn a_replica_that_has_refused_a_commit_alone_does_not_hide_that_behind_a_checkpoint(group: &mut Group) {
    let mut client = group.connect();
    let mut pass_checkpoint = |group: &Group| {
        let before = group.stable_checkpoint(1);
        group.await_that("a checkpoint is stable", || {
            client.ok("UPDATE t SET k = k WHERE k = 2");
            group.stable_checkpoint(1) > before
        });
    };
    group.await_health();
    pass_checkpoint(group);
    group.behind_the_protocol(4, "DELETE FROM t WHERE k = 1").unwrap();
    group.connect().ok("UPDATE t SET k = 10 WHERE k = 1");
    group.connect().ok("INSERT INTO t VALUES (11)");
    // It stops by itself if the next checkpoint comes first.
    let count = "SELECT count(*) FROM t WHERE k = 11";
    group.await_that("it has gone on", || group.behind_the_protocol(4, count).is_none_or(|it| it.trim() == "1"));
    group.end(4, Signal::SIGTERM);
    (0..4).for_each(|_| pass_checkpoint(group));
    for _ in 0..2 {
        group.start_replica(4);
        group.await_failure(4);
    }
    let log = group.log(4);
    assert!(log.contains("other commits than the group's") || log.contains("snapshot differs"), "{log}");
    group.wipe(4, "member");
    group.start_replica(4);
    group.await_equal("SELECT sum(k) FROM t");
}

fn a_replica_that_is_slow_to_stop_is_not_healthy(group: &mut Group) {
    group.await_health();
    let postmaster = group.postmaster(4);
    kill(postmaster, Signal::SIGSTOP).unwrap();
    group.signal(4, Signal::SIGTERM);
    group.await_that("it says so", || group.http(4, "/healthz").is_some_and(|it| it.ends_with("it is stopping\n")));
    kill(postmaster, Signal::SIGCONT).unwrap();
    group.end(4, Signal::SIGTERM);
}

fn a_lock_that_names_another_process_prevents_no_start(group: &mut Group) {
    let data = group.postgres(4).join("data");
    if fs::metadata(format!("/proc/{}/cwd", group.postmaster(3))).is_ok() {
        fs::write(data.join("postmaster.pid"), format!("{}\n{}\n", group.postmaster(3), data.display())).unwrap();
    } else {
        skips::missing("steeldb: this system does not show the folders of processes");
    }
    group.start_replica(4);
    group.await_health();
}

fn a_replica_whose_identifiers_have_wrapped_stops_and_gets_new_tables(group: &mut Group) {
    for (next, table) in [("4000000000", "late"), ("100000", "wrapped")] {
        group.await_health();
        group.end(4, Signal::SIGTERM);
        group.on_cluster(4, "pg_resetwal", &["-o", next, "DATA"], "");
        group.start_replica(4);
        group.await_health();
        group.connect().ok(&format!("CREATE TABLE {table} (k int)"));
        if table == "late" {
            group.await_equal("SELECT count(*) FROM late");
        }
    }
    group.await_failure(4);
    assert!(group.log(4).contains("used up its object identifiers"));
    group.wipe(4, "member");
    group.start_replica(4);
    group.connect().ok("INSERT INTO wrapped VALUES (1)");
    group.await_equal("SELECT count(*) FROM wrapped");
}
