//! What commit 23865a62 stored opens, and what its `--help` listed is still offered.

use std::process::Command;

use skips::deadline::InTime as _;

use crate::former::{self, transact};
use crate::support::{Group, STEELDB, major_version, programs};

/// The replicas were stopped by SIGTERM. The archive lacks PostgreSQL's folders, which a start makes anew.
#[test]
fn replicas_go_on_from_the_folder_of_a_release() {
    let Some(mut group) = Group::start_from(include_bytes!("../data/released/steeldb.tar.xz")) else {
        return skips::missing("steeldb's released data: PostgreSQL 15 or later is not installed");
    };
    let keys = "SELECT count(DISTINCT k), min(k), max(k) FROM t AS t(k)";
    // Before the first statement of today's proxy, the group is one of that release.
    let undone =
        ["SAVEPOINT s", "CREATE TABLE u (k no_type)", "ROLLBACK TO s", "CREATE TABLE u (at timestamptz DEFAULT now())"];
    transact(&group, &undone);
    transact(&group, &["ALTER TABLE u DISABLE TRIGGER ALL, SET UNLOGGED"]);
    transact(&group, &["INSERT INTO t VALUES (61)", "INSERT INTO u DEFAULT VALUES"]);
    assert_eq!(group.connect().ok(keys), "61|1|61");
    group.connect().ok("INSERT INTO t VALUES (62); INSERT INTO u DEFAULT VALUES");
    let times = "SELECT count(DISTINCT at) FROM u WHERE at > '2020-01-01'";
    assert_eq!(transact(&group, &["INSERT INTO t VALUES (63)", times]), "2");
    former::what_a_query_writes_is_committed_or_refused(&group);
    group.connect().ok("CREATE TABLE v ()");
    group.restart_all();
    assert_eq!(group.connect().ok(keys), "63|1|63");
    group.await_equal(keys);
}

/// The archive of ea2e13d8 has the replicas' clusters, which only PostgreSQL 15 can open.
#[test]
#[ignore = "long tier: slow"]
fn replicas_go_on_from_the_tables_and_effects_of_a_release() {
    if programs().and_then(|folder| major_version(&folder)) != Some(15) {
        return skips::missing("steeldb's released tables: PostgreSQL 15 is not the installed version");
    }
    let mut group = Group::start_from(include_bytes!("../data/released/steeldb-ea2e13d8.tar.xz")).unwrap();
    let keys = "SELECT count(DISTINCT k), min(k), max(k) FROM t AS t(k)";
    assert_eq!(group.connect().ok(keys), "60|1|60");
    group.connect().ok("INSERT INTO t VALUES (61)");
    group.restart_all();
    assert_eq!(group.connect().ok(keys), "61|1|61");
    group.await_equal(keys);
}

/// A group keeps the rules of that release until today's proxy sends its first statement.
#[test]
#[ignore = "long tier: slow"]
fn a_group_of_that_release_makes_a_base_and_starts_from_it() {
    let Some(mut group) = Group::start() else {
        return skips::missing("steeldb's former base: PostgreSQL 15 or later is not installed");
    };
    transact(&group, &["CREATE TABLE t (k int PRIMARY KEY, note text)"]);
    for key in 0..5 {
        transact(&group, &[&format!("INSERT INTO t VALUES ({key}, '{}')", "x".repeat(1 << 20))]);
    }
    group.await_that("all make a base", || (1..=4).all(|member| group.log(member).contains("a new base")));
    // The next one may have been taken before the base.
    let next = group.stable_checkpoint(1).unwrap_or(0) + 20;
    group.await_that("a stable checkpoint holds the base", || {
        transact(&group, &["UPDATE t SET note = 'short' WHERE k = 0"]);
        (1..=4).all(|member| group.stable_checkpoint(member) > Some(next))
    });
    group.restart_all();
    let (sizes, expected) = ("SELECT sum(length(note)) FROM t", ((4 << 20) + "short".len()).to_string());
    assert_eq!(transact(&group, &[sizes]), expected);
    assert_eq!(group.connect().ok(sizes), expected);
    group.await_equal(sizes);
}

#[test]
fn every_released_command_and_flag_stands() {
    for section in include_str!("../data/released/help.txt").split("== steeldb").skip(1) {
        let (command, released) = section.split_once('\n').unwrap();
        let output = Command::new(STEELDB).args(command.split_whitespace()).arg("--help").output_in_time().unwrap();
        let today = String::from_utf8(output.stdout).unwrap();
        let today = flags(&today);
        assert!(today.contains(&"--help"), "steeldb{command} is gone");
        flags(released).iter().for_each(|flag| assert!(today.contains(flag), "steeldb{command} {flag} is gone"));
    }
}

fn flags(help: &str) -> Vec<&str> {
    help.split_whitespace().filter(|word| word.starts_with('-')).collect()
}
