//! The advisory locks of sessions, with which tools for migrations exclude each other, and those of transactions.

use nix::sys::signal::Signal;

use crate::support::{Group, PROXY, PROXY_TO_ALL};

#[test]
#[ignore = "long tier: slow"]
fn an_advisory_lock_has_one_holder_among_all_proxies() {
    let Some(mut group) = Group::start() else {
        return skips::missing("steeldb's advisory locks: PostgreSQL 15 or later is not installed");
    };
    they_are_counted_and_have_modes(&group);
    a_driver_gets_the_types_and_formats_of_postgres(&group);
    a_waiter_sees_what_the_last_holder_has_done(&group);
    a_wait_ends_with_a_timeout_or_a_cancellation(&group);
    they_outlast_a_migration_and_a_restart(&mut group);
    a_connection_that_has_lost_its_lock_cannot_write(&group);
}

const TRY: &str = "SELECT pg_try_advisory_lock(1)";
const UNLOCK: &str = "SELECT pg_advisory_unlock(1)";

fn they_are_counted_and_have_modes(group: &Group) {
    let (mut one, mut other) = (group.connect(), group.connect_to(PROXY_TO_ALL));
    assert_eq!(one.ok(&format!("BEGIN; {TRY}; {TRY}; ROLLBACK; {UNLOCK}")), "t t t");
    assert_eq!(other.ok(&format!("{TRY}; {UNLOCK}; SELECT pg_try_advisory_lock(0, 1)")), "f f t");
    assert_eq!([one.ok(UNLOCK), other.ok(TRY)], ["t", "t"]);
    let shared = "SELECT pg_try_advisory_lock_shared(hashtext('a'))";
    assert_eq!([one.ok(shared), other.ok(shared)], ["t", "t"]);
    assert_eq!(one.ok("SELECT pg_try_advisory_lock(hashtext('a')); SELECT pg_try_advisory_lock(NULL)").trim(), "f");
    other.ok("SELECT pg_advisory_unlock_all()");
    assert_eq!(one.ok(&format!("{TRY}; SELECT pg_try_advisory_lock(hashtext('a'))")), "t t");
    one.ok("DISCARD ALL");
    assert_eq!(other.ok(TRY), "t");
    assert_eq!(one.code("SELECT 1, pg_try_advisory_lock(2)"), "42501");
    for sql in ["SELECT 1, pg_advisory_unlock_all()", "DO 'BEGIN PERFORM pg_advisory_unlock_all(); END'"] {
        assert_eq!(one.code(sql), "42501", "{sql}");
    }
    let mut driver = group.driver();
    driver.parse("SELECT pg_catalog.pg_advisory_unlock_all()").bind().send(b'D', "Pp\0");
    assert_eq!(driver.sync(), "1 2 T");
    assert!(driver.last[&b'T'].starts_with(b"\0\x01pg_advisory_unlock_all\0"));
    drop(other);
    group.await_that("the lock ends with its connection", || one.ok(TRY) == "t");
    one.ok(UNLOCK);
}

fn a_driver_gets_the_types_and_formats_of_postgres(group: &Group) {
    let mut driver = group.driver();
    assert_eq!(driver.parse("SELECT pg_try_advisory_lock($1) AS got").describe().sync(), "1 t T");
    assert_eq!(driver.last[&b't'], b"\0\x01\0\0\0\x14");
    assert_eq!(driver.last[&b'T'], b"\0\x01got\0\0\0\0\0\0\0\0\0\0\x10\0\x01\xff\xff\xff\xff\0\0");
    // The key 5 as text, and a binary result.
    driver.send(b'B', "p\0\0\0\0\0\x01\0\0\0\x015\0\x01\0\x01");
    assert_eq!(driver.fetch_one().sync(), "2 D C");
    assert_eq!(driver.last[&b'D'], b"\0\x01\0\0\0\x01\x01");
    assert_eq!(group.connect().ok("SELECT pg_try_advisory_lock(5)"), "f");
}

fn a_waiter_sees_what_the_last_holder_has_done(group: &Group) {
    let (mut one, mut other) = (group.connect(), group.connect_to(PROXY_TO_ALL));
    one.ok("SELECT pg_advisory_lock(1)");
    other.send("BEGIN; SELECT pg_advisory_lock(1); SELECT count(*) FROM versions; COMMIT");
    one.ok("CREATE TABLE versions (k int)");
    one.ok(&format!("INSERT INTO versions VALUES (1); COMMIT; {UNLOCK}"));
    assert_eq!(other.receive().0.trim(), "1");

    // The holder's change of the schema aborts the transaction that the SET has begun.
    let mut waiter = group.driver();
    waiter.send(b'Q', "SET work_mem = '5MB'; SELECT pg_advisory_lock(1)\0");
    let has_asked = "SELECT count(*) FROM pg_stat_activity WHERE state = 'idle in transaction' AND usename = 'client'";
    group.await_that("it waits", || group.behind_the_protocol(group.master(), has_asked).unwrap().trim() != "0");
    assert_eq!(other.ok(&format!("COMMENT ON TABLE versions IS 'a'; {UNLOCK}")), "t");
    assert_eq!([waiter.answers(), waiter.query(UNLOCK)], ["C T D C", "T D C"]);
    assert_eq!(one.ok(&format!("{TRY}; {UNLOCK}")), "t t");
}

fn a_wait_ends_with_a_timeout_or_a_cancellation(group: &Group) {
    let (mut holder, mut waiter) = (group.connect(), group.driver());
    holder.ok(TRY);
    for (setting, code) in [("lock_timeout", "55P03"), ("statement_timeout", "57014")] {
        let wait = format!("SET LOCAL {setting} = '2s'; SELECT pg_advisory_lock(1)");
        assert_eq!(waiter.query(&wait), format!("C {code}"));
    }
    let as_kysely_does = "WITH t AS (SELECT set_config('lock_timeout', '100', true)) SELECT pg_advisory_lock(1) FROM t";
    assert_eq!(waiter.query(as_kysely_does), "55P03");
    // This could be a deadlock.
    waiter.query("SELECT pg_advisory_lock(2)");
    assert_eq!(waiter.query("SELECT pg_advisory_lock(1)"), "55P03");
    waiter.query("SELECT pg_advisory_unlock(2)");
    waiter.send(b'Q', "SELECT pg_advisory_lock(1)\0");
    assert_eq!(waiter.cancel_until_answered(&group.socket()), "57014");
    holder.ok(UNLOCK);
}

fn they_outlast_a_migration_and_a_restart(group: &mut Group) {
    let mut holder = group.connect();
    assert_eq!(holder.ok(&format!("{TRY}; ALTER TABLE versions ADD note text")), "t");
    group.restart_all();
    group.await_health();
    assert_eq!(group.connect_to(PROXY_TO_ALL).ok(TRY), "f");
    assert_eq!(holder.ok(&format!("INSERT INTO versions VALUES (2); {UNLOCK}")), "t");
}

fn a_connection_that_has_lost_its_lock_cannot_write(group: &Group) {
    let (mut former, mut next) = (group.connect_to(PROXY_TO_ALL), group.connect_to(PROXY));
    assert_eq!(former.ok(TRY), "t");
    group.signal(PROXY_TO_ALL, Signal::SIGSTOP);
    next.ok("SELECT pg_advisory_lock(1)");
    group.signal(PROXY_TO_ALL, Signal::SIGCONT);
    let write = "INSERT INTO versions VALUES (3)";
    assert_eq!([former.code(write), former.code(TRY), former.code(write)], ["55000"; 3]);
    assert_eq!(former.code(&format!("BEGIN; {write}; SAVEPOINT s; SELECT pg_advisory_unlock_all()")), "55000");
    assert_eq!(former.code("ROLLBACK TO s; COMMIT"), "55000");
    assert_eq!([next.ok("SELECT count(*) FROM versions"), former.ok(write)], ["2", ""]);
}

const LOCK_AND_WRITE: &str = "BEGIN; SELECT pg_advisory_xact_lock(1); INSERT INTO turns VALUES (1)";

/// Its snapshot is older than the holder's commit.
pub fn a_transaction_that_has_waited_for_a_lock_commits_after_its_holder(group: &Group) {
    let (mut holder, mut waiter) = (group.connect(), group.connect());
    holder.ok("CREATE TABLE turns (k int)");
    holder.ok(LOCK_AND_WRITE);
    waiter.send(&format!("{LOCK_AND_WRITE}; COMMIT"));
    group.await_waiting("Lock");
    holder.ok("COMMIT");
    assert_eq!(waiter.receive().1, "00000");
}

pub fn of_two_transactions_that_have_one_lock_at_once_only_one_commits(group: &Group) {
    // They have different masters.
    let (mut early, mut late) = (group.connect_to(PROXY_TO_ALL), group.connect_to(PROXY_TO_ALL));
    for (first, second, code) in [
        ("lock(1)", "lock(1)", "40001"),
        ("lock_shared(0, 1)", "lock(0, 1)", "40001"),
        ("lock(1)", "lock_shared(1)", "40001"),
        ("lock_shared(1)", "lock_shared(1)", "00000"),
        ("lock(1)", "lock(0, 1)", "00000"),
    ] {
        early.ok(&format!("BEGIN; SELECT pg_advisory_xact_{first}; INSERT INTO turns VALUES (2)"));
        late.ok(&format!("BEGIN; SELECT pg_advisory_xact_{second}; INSERT INTO turns VALUES (3); COMMIT"));
        assert_eq!(early.code("COMMIT"), code, "{first}, {second}");
    }
    early.ok("DROP TABLE turns");
}

pub fn the_locks_of_a_transaction_are_limited(group: &Group) {
    let lock = |keys| format!("SELECT count(pg_advisory_xact_lock(k)) FROM generate_series({keys}) k");
    assert_eq!(group.connect().code(&lock("0, 50000")), "54000");
    assert_eq!(group.connect().code(&format!("BEGIN; {}; {}", lock("1, 50000"), lock("0, 0"))), "54000");
}
