//! What commit 23865a62 stored opens, and what its `--help` listed is still offered.

use std::process::Command;

use crate::support::{Group, STEELDB};

/// The replicas were stopped by SIGTERM. The archive lacks PostgreSQL's folders, which a start makes anew.
#[test]
fn replicas_go_on_from_the_folder_of_a_release() {
    let Some(group) = Group::start_from(include_bytes!("../data/released/steeldb.tar.xz")) else {
        return skips::missing("steeldb's released data: PostgreSQL 15 or later is not installed");
    };
    let keys = "SELECT count(DISTINCT k), min(k), max(k) FROM t AS t(k)";
    assert_eq!(group.connect().ok(keys), "60|1|60");
    group.connect().ok("INSERT INTO t VALUES (61)");
    for member in 1..=4 {
        let has_all = || group.behind_the_protocol(member, keys).is_some_and(|found| found.trim() == "61|1|61");
        group.await_that(&format!("member {member} has every row"), has_all);
    }
}

#[test]
fn every_released_command_and_flag_stands() {
    for section in include_str!("../data/released/help.txt").split("== steeldb").skip(1) {
        let (command, released) = section.split_once('\n').unwrap();
        let output = Command::new(STEELDB).args(command.split_whitespace()).arg("--help").output().unwrap();
        let today = String::from_utf8(output.stdout).unwrap();
        let today = flags(&today);
        assert!(today.contains(&"--help"), "steeldb{command} is gone");
        flags(released).iter().for_each(|flag| assert!(today.contains(flag), "steeldb{command} {flag} is gone"));
    }
}

fn flags(help: &str) -> Vec<&str> {
    help.split_whitespace().filter(|word| word.starts_with('-')).collect()
}
