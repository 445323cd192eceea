//! What a group meets only after months: numbers that wrap, and a transaction that was forgotten.

use nix::sys::signal::Signal;

use crate::support::Group;

#[test]
#[ignore = "long tier: slow"]
fn the_schema_can_be_changed_after_the_numbers_of_transactions_have_wrapped() {
    let Some(mut group) = Group::start() else {
        return skips::missing("steeldb: PostgreSQL 15 or later is not installed");
    };
    group.connect().ok("CREATE TABLE t (k int); CREATE VIEW old AS SELECT k + 1 AS k FROM t");
    group.await_equal("SELECT count(*) FROM pg_views WHERE viewname = 'old'");
    // Replicas count at their own rates, so two have wrapped and two have not.
    for member in [3, 4] {
        group.await_health();
        group.end(member, Signal::SIGTERM);
        group.on_cluster(member, "postgres", &["--single", "-D", "DATA", "steeldb"], "VACUUM FREEZE\n");
        group.on_cluster(member, "pg_resetwal", &["-e", "1", "-x", "3", "-u", "3", "DATA"], "");
        group.start_replica(member);
    }
    group.await_health();
    group.connect().ok("CREATE VIEW new AS TABLE old; ALTER TABLE t ADD v int DEFAULT 7; INSERT INTO t VALUES (1)");
    group.await_equal("SELECT (TABLE new) + v FROM t");
    assert_eq!(group.master_changes(), 0);
}

#[test]
#[ignore = "long tier: slow"]
fn a_forgotten_transaction_is_aborted_and_frees_its_snapshot_at_every_replica() {
    let Some(mut group) = Group::start() else {
        return skips::missing("steeldb: PostgreSQL 15 or later is not installed");
    };
    group.connect().ok("CREATE TABLE t (k int)");
    group.start_proxy(IMPATIENT, "--transaction-timeout=20");
    group.await_listeners();
    let (mut reader, mut writer) = (group.connect_to(IMPATIENT), group.connect_to(IMPATIENT));
    reader.ok("SELECT pg_advisory_lock(1)");
    reader.ok("BEGIN; TABLE t");
    writer.ok("BEGIN; INSERT INTO t VALUES (1)");
    group.connect().ok("INSERT INTO t VALUES (2)");
    let snapshots = "SELECT count(*) FROM pg_stat_activity WHERE backend_xmin IS NOT NULL AND state <> 'active'";
    assert_ne!(group.behind_the_protocol(1, snapshots).unwrap().trim(), "0");
    for member in 1..=4 {
        let is_free = || group.behind_the_protocol(member, snapshots).is_some_and(|count| count.trim() == "0");
        group.await_that("it holds no snapshot", is_free);
    }
    assert_eq!([reader.code("TABLE t"), writer.code("COMMIT")], ["25P04"; 2]);
    assert_eq!(reader.ok("ROLLBACK; TABLE t"), "2");
    assert_eq!(group.connect().ok("SELECT pg_try_advisory_lock(1)"), "f", "the locks of a session have no such limit");
    assert_eq!(group.master_changes(), 0);
}

const IMPATIENT: u32 = 5434;
