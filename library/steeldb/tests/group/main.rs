//! Four replicas with a real PostgreSQL each, used through the proxy with PostgreSQL's own programs.
#![allow(clippy::unwrap_used)]

mod advisory;
mod age;
mod applications;
mod connections;
mod contention;
mod driver;
mod drivers;
mod former;
mod growth;
mod history;
mod machines;
mod migrations;
mod output;
mod released;
mod snapshots;
mod support;

use support::{Group, PROXY, PROXY_TO_ALL};

/// The cases share a group, because starting one takes longer than most of them.
#[test]
fn replicas_keep_equal_tables_through_conflicts_refusals_and_a_change_of_members() {
    let Some(mut group) = Group::start() else {
        return skips::missing("steeldb: PostgreSQL 15 or later is not installed");
    };
    statements_behave_as_on_one_database(&group);
    what_could_differ_or_escape_is_refused(&group);
    drivers_meet_the_rules_of_postgres(&group);
    transactions_have_snapshot_isolation(&group);
    a_connection_is_told_once_that_it_gets_no_weaker_level(&group);
    a_transaction_sees_what_another_proxy_has_just_committed(&group);
    transactions_at_different_masters_exclude_each_other(&group);
    advisory::a_transaction_that_has_waited_for_a_lock_commits_after_its_holder(&group);
    advisory::of_two_transactions_that_have_one_lock_at_once_only_one_commits(&group);
    advisory::the_locks_of_a_transaction_are_limited(&group);
    a_function_that_would_skip_locked_rows_is_refused_unless_a_dump_restores_it(&group);
    a_race_for_a_key_is_a_conflict_and_no_lie(&group);
    the_master_does_not_commit_an_answer_that_has_gone_stale(&group);
    former::a_spare_transaction_is_fresh_until_a_commit(&group);
    former::a_faulty_client_gets_one_verdict_from_all(&group);
    former::the_verdict_on_a_query_stays_out_of_the_ordered_result(&group);
    former::an_error_that_a_statement_asks_for_stops_no_replica(&group);
    former::a_transaction_that_keeps_nothing_stops_no_replica(&group);
    group.await_equal_tables();
    the_master_is_replaced_by_a_new_replica_while_a_proxy_goes_on(&mut group);
}

#[test]
#[ignore = "long tier: slow"]
fn replicas_keep_equal_tables_through_lies_and_crashes() {
    let Some(mut group) = Group::start() else {
        return skips::missing("steeldb: PostgreSQL 15 or later is not installed");
    };
    statements_behave_as_on_one_database(&group);

    // A statement and effects that travel in parts.
    group.connect().ok(&format!("INSERT INTO notes (k, note) VALUES (100, '{}')", "x".repeat(5 << 20)));
    assert_eq!(
        group.connect().ok("UPDATE notes SET note = length(note) WHERE k = 100 RETURNING note"),
        (5 << 20).to_string()
    );
    concurrent_transfers_lose_nothing(&group);

    a_byzantine_member_among_all_masters_is_shunned(&group);
    a_lying_master_is_replaced_and_its_lie_never_commits(&group);
    group.kill(1);
    group.wipe(1, "member");
    group.start_replica(1);
    group.await_health();
    group.await_equal_tables();
    assert!(group.log(1).contains("replaced by a copy"));
    assert!(group.log(1).contains("replica=3 member=4"), "the log names a member by its id");

    // Member 2 is master now. Without it, nothing commits unless member 1 is back.
    let (mut open, mut holder) = (group.connect(), group.connect());
    open.ok("BEGIN; UPDATE accounts SET balance = 6 WHERE k = 1");
    holder.ok("BEGIN; SELECT pg_advisory_xact_lock(1); INSERT INTO notes (k) VALUES (40)");
    group.kill(2);
    assert_eq!(open.ok("UPDATE accounts SET balance = balance + 1 WHERE k = 1 RETURNING balance; COMMIT"), "7");
    open.ok("BEGIN; SELECT pg_advisory_xact_lock(1); INSERT INTO notes (k) VALUES (41); COMMIT");
    assert_eq!(holder.code("COMMIT"), "40001", "its lock has ended with its master");
    let mut to_all = group.connect_to(PROXY_TO_ALL);
    for _ in 0..4 {
        assert_eq!(to_all.ok("BEGIN; SELECT balance FROM accounts WHERE k = 1; COMMIT"), "7");
    }
    let decisions = || {
        group.http(1, "/metrics")?.split("\nreplicated_service_decisions ").nth(1)?.lines().next()?.parse::<u64>().ok()
    };
    let before = decisions().unwrap();
    assert!(group.http(1, "/metrics").unwrap().contains(" counter\nsteeldb_panics 0\n"));
    // Only a checkpoint that a quorum has signed truncates a journal, and busy members may leave out different ones.
    group.await_that("the journals no longer have that commit", || {
        open.ok("UPDATE notes SET note = note WHERE k = 1");
        [1, 3, 4].into_iter().all(|member| group.stable_checkpoint(member) > Some(before + 50))
    });
    assert!(group.postgres(1).join("data.replaced-1").exists(), "tables that were set aside stay");
    group.start_replica(2);
    group.await_equal_tables();
    group
        .await_that("member 2 gets only what it lacks", || group.log(2).contains("caught up with the others' commits"));
    group.await_health();
    assert_eq!(group.master_changes(), 2);
}

fn the_master_is_replaced_by_a_new_replica_while_a_proxy_goes_on(group: &mut Group) {
    assert_eq!(group.master_changes(), 0, "member 1 is master");
    group.connect().ok("UPDATE accounts SET balance = 7 WHERE k = 1");
    let newcomer = group.start_newcomer(5);
    for (arguments, complaint) in [
        (["--remove", "9"], "no member 9"),
        (["--remove", "1"], "tolerate no fault"),
        (["--add", &format!("4{}", &newcomer[1..])], "has a member 4"),
        (["--add", "5,127.0.0.1:1"], "with commas"),
    ] {
        assert!(group.command("members", &arguments).unwrap_err().contains(complaint), "{arguments:?}");
    }
    let (mut open, mut writer, mut written) = (group.connect(), group.connect(), 0);
    open.ok("BEGIN; DELETE FROM notes");
    let listed = std::thread::scope(|scope| {
        let change = scope.spawn(|| group.command("members", &["--remove", "1", "--add", &newcomer]));
        while !change.is_finished() {
            writer.ok("UPDATE accounts SET balance = balance + 1 WHERE k = 1");
            written += 1;
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
        change.join().unwrap().unwrap()
    });
    assert!(listed.contains(&newcomer));
    assert_eq!(group.command("members", &["--remove", "1", "--add", &newcomer]), Ok(listed), "a script may repeat it");
    assert_eq!(group.members(), [2, 3, 4, 5]);
    assert_eq!(writer.ok("SELECT balance - 7 FROM accounts WHERE k = 1"), written.to_string());
    group.await_equal_tables();
    let changes = group.master_changes();
    assert!(["00000", "40001"].contains(&&open.code("SELECT 1")[..]));
    open.ok("ROLLBACK");
    assert_eq!(group.master_changes(), changes, "the next master is not blamed");
    group.kill(1);
    writer.ok("UPDATE notes SET note = 'after the change'");
    group.await_equal_tables();
}

fn drivers_meet_the_rules_of_postgres(group: &Group) {
    let (mut driver, mut other) = (group.driver(), group.connect());
    // A portal gives no rows in a failed transaction, or in the next one.
    for (between, code) in [("SELECT 1 / 0", "25P02"), ("ROLLBACK; BEGIN", "34000")] {
        driver.query("BEGIN");
        assert_eq!(driver.parse("TABLE accounts").bind().fetch_one().sync(), "1 2 D s");
        driver.query(between);
        assert_eq!(driver.fetch_one().sync(), code);
        assert_eq!(driver.query("ROLLBACK"), "C");
    }
    // A missing parameter is the application's error, and no failure of the master.
    driver.query("BEGIN; SAVEPOINT s");
    assert_eq!(driver.parse("SELECT $1::int").bind().fetch_one().sync(), "1 2 08P01");
    assert_eq!(driver.query("ROLLBACK TO s; COMMIT"), "C C");
    // To describe a change of the schema is not to make it.
    other.ok("BEGIN; SELECT 1");
    assert_eq!(driver.parse("DROP TABLE notes").describe().sync(), "1 t n");
    other.ok("COMMIT");
}

fn a_transaction_sees_what_another_proxy_has_just_committed(group: &Group) {
    let (mut reader, mut writer) = (group.connect(), group.connect_to(PROXY_TO_ALL));
    let mut write = || writer.ok("UPDATE accounts SET balance = balance + 1 WHERE k = 4 RETURNING balance");
    for _ in 0..3 {
        // These leave spare transactions, if the machine is quick.
        reader.ok("SELECT 1; SELECT 2");
        let written = write();
        assert_eq!(reader.ok("SELECT balance FROM accounts WHERE k = 4"), written);
    }
}

fn transactions_at_different_masters_exclude_each_other(group: &Group) {
    let (mut early, mut late) = (group.connect_to(PROXY_TO_ALL), group.connect_to(PROXY_TO_ALL));
    early.ok("BEGIN; UPDATE accounts SET balance = 1 WHERE k = 4");
    // The proxy cannot tell that this is the same row, and at one master it would wait.
    late.ok("BEGIN; UPDATE accounts SET balance = 2 WHERE k > 3; COMMIT");
    assert_eq!(early.code("COMMIT"), "40001");

    // This one waits for the row, in vain for a second, and then loses at the COMMIT.
    early.ok("BEGIN; SELECT FROM accounts WHERE k = 4 FOR UPDATE");
    let start = std::time::Instant::now();
    late.ok("BEGIN; UPDATE accounts SET balance = 3 WHERE k = 4");
    assert!(start.elapsed().as_secs() >= 1);
    early.ok("UPDATE accounts SET balance = balance + 2 WHERE k = 4; COMMIT");
    assert_eq!(late.code("COMMIT"), "40001");
    assert_eq!(late.ok("SELECT balance FROM accounts WHERE k = 4"), "4");
}

/// Constraints see rows that are newer than the snapshot, so a correct master's answer can be untrue at the end.
fn a_race_for_a_key_is_a_conflict_and_no_lie(group: &Group) {
    let (mut early, mut late) = (group.connect_to(PROXY_TO_ALL), group.connect_to(PROXY_TO_ALL));
    let insert = "INSERT INTO accounts VALUES (5, 0)";
    early.ok(&format!("BEGIN; {insert}"));
    late.ok(insert);
    assert_eq!(early.code("COMMIT"), "40001");
    assert_eq!(early.code(&format!("BEGIN; {insert}")), "23505");
    late.ok("DELETE FROM accounts WHERE k = 5");
    early.ok("ROLLBACK");
    assert!(!group.log(PROXY_TO_ALL).contains("gave answers"));
}

/// Sets a balance at one member. The write after it keeps later transactions from sharing an older snapshot.
fn tamper(group: &Group, member: u32, balance: &str) {
    group.behind_the_protocol(member, &format!("UPDATE accounts SET balance = {balance} WHERE k = 3")).unwrap();
    group.connect().ok("UPDATE notes SET note = note WHERE k = 1");
}

/// The Byzantine members only read meanwhile, so their checkpoints stay those of the others, and the later cases need
/// them.
fn a_byzantine_member_among_all_masters_is_shunned(group: &Group) {
    let read = "SELECT balance FROM accounts WHERE k = 3";
    let truth = group.connect().ok(read);
    // The first lie is told to a connection that ends without a ROLLBACK.
    for (byzantine, begin) in [(4, "BEGIN;"), (3, "")] {
        group.await_equal_tables();
        tamper(group, byzantine, "2000000");
        group.await_that("the Byzantine member is found out", || {
            let shown = group.connect_to(PROXY_TO_ALL).ok(&format!("{begin} {read}"));
            assert!(shown == truth || !begin.is_empty());
            group.log(PROXY_TO_ALL).contains(&format!("member {byzantine}, gave answers"))
        });
        let mut psql = group.connect_to(PROXY_TO_ALL);
        for _ in 0..4 {
            assert_eq!(psql.ok(&format!("BEGIN; {read}; COMMIT")), truth);
        }
        tamper(group, byzantine, &truth);
    }
}

fn statements_behave_as_on_one_database(group: &Group) {
    let mut psql = group.connect();
    psql.ok("CREATE TABLE accounts (k int PRIMARY KEY, balance int NOT NULL CHECK (balance >= 0))");
    psql.ok("CREATE TABLE notes (k int PRIMARY KEY, account int REFERENCES accounts DEFERRABLE INITIALLY DEFERRED, \
             note text, at timestamptz DEFAULT CURRENT_TIMESTAMP, twice int GENERATED ALWAYS AS (2 * k) STORED)");
    psql.ok("INSERT INTO accounts SELECT k, 100 FROM generate_series(1, 4) k");
    let year = "INSERT INTO notes VALUES (1, 1, E'a;\\tb') RETURNING at = now(), at > '2020-01-01'";
    assert_eq!(psql.ok(year), "t|t");
    assert_eq!(psql.code("INSERT INTO accounts VALUES (1, 0)"), "23505");
    assert_eq!(psql.code("INSERT INTO notes VALUES (2, 99)"), "23503");
    // psql sends these two in one message, which makes them one transaction.
    assert_eq!(psql.code("DELETE FROM notes \\; SELECT 1 / 0"), "22012");
    assert_eq!(psql.code("DELETE FROM notes \\; SELECT FROM FROM"), "42601");

    psql.ok("BEGIN; INSERT INTO notes VALUES (2, 2); SAVEPOINT s; CREATE TABLE undone ()");
    assert_eq!(psql.code("UPDATE accounts SET balance = -1"), "23514");
    assert_eq!(psql.code("SELECT 1"), "25P02");
    psql.ok("ROLLBACK TO s; COMMIT");
    psql.ok("BEGIN; DELETE FROM notes; ROLLBACK");
    assert_eq!(psql.ok("SELECT k FROM notes ORDER BY k DESC"), "2 1");

    // A connection that ends takes its locks with it.
    group.connect().ok("BEGIN; DELETE FROM notes");
    assert_eq!(psql.ok("SELECT k FROM notes WHERE k = 1 FOR UPDATE"), "1");
}

fn what_could_differ_or_escape_is_refused(group: &Group) {
    let mut psql = group.connect();
    for (sql, code) in [
        ("SELECT txid_current()", "42501"),
        ("SELECT a.xmin = b.xmin FROM accounts a, accounts b WHERE a.k = 1 AND b.k = 1", "0A000"),
        ("UPDATE accounts SET balance = 0 WHERE k = 1 AND \"xmin\" = '1'", "0A000"),
        ("SELECT count(*) FROM accounts WHERE xmax = 0", "0A000"),
        ("INSERT INTO accounts VALUES (1, 0) ON CONFLICT DO NOTHING RETURNING xmax = 0", "00000"),
        ("SELECT min(k) AS xmin, 'xmin' FROM accounts", "00000"),
        ("SELECT xmin FROM pg_class WHERE relname = 'accounts'", "00000"),
        ("SELECT 'now'::timestamp", "0A000"),
        ("INSERT INTO notes (k, at) VALUES (7, 'now')", "0A000"),
        ("ALTER TABLE notes ADD later text DEFAULT ('no' || 'w')::timestamp", "0A000"),
        ("ALTER TABLE notes ALTER note TYPE text USING ('no' || 'w')::timestamp", "0A000"),
        ("ALTER TABLE notes ADD later uuid DEFAULT gen_random_uuid()", "0A000"),
        ("ALTER TABLE notes ADD later int GENERATED ALWAYS AS IDENTITY", "0A000"),
        ("ALTER TABLE notes ADD later serial", "0A000"),
        ("CREATE TABLE pg_temp.t ()", "42501"),
        ("ALTER TABLE accounts ADD CHECK (k < 0) NOT VALID", "0A000"),
        ("ALTER TABLE accounts ADD CHECK (now() IS NOT NULL)", "0A000"),
        ("ALTER TABLE notes SET UNLOGGED", "0A000"),
        ("DROP TRIGGER \" steeldb rows\" ON notes", "0A000"),
        ("SELECT 1 INTO t", "0A000"),
        ("LISTEN here", "0A000"),
        ("LISTEN here and there", "42601"),
        ("DO 'BEGIN TRUNCATE notes; END'", "0A000"),
        ("DO 'BEGIN COMMIT; END'", "2D000"),
        ("BEGIN ISOLATION LEVEL SERIALIZABLE", "0A000"),
        ("SET default_transaction_isolation = serializable", "0A000"),
        ("SELECT set_config('standard_conforming_strings', 'off', true)", "0A000"),
        ("BEGIN READ ONLY; DELETE FROM notes", "25006"),
    ] {
        assert_eq!(psql.code(sql), code, "{sql}");
    }
}

fn a_function_that_would_skip_locked_rows_is_refused_unless_a_dump_restores_it(group: &Group) {
    let mut driver = group.driver();
    let create = |body| format!("CREATE OR REPLACE FUNCTION job() RETURNS int LANGUAGE sql AS $${body}$$");
    let skipping = create("SELECT k FROM accounts ORDER BY k LIMIT 1 FOR UPDATE SKIP LOCKED");
    assert_eq!(driver.query(&skipping), "0A000");
    assert_eq!(driver.query("DO 'BEGIN PERFORM FROM accounts FOR UPDATE NOWAIT; END'"), "0A000");
    assert_eq!(driver.query(&create("SELECT length('FOR UPDATE NOWAIT') /* FOR UPDATE SKIP LOCKED */")), "C");
    driver.query("SET check_function_bodies = false");
    assert_eq!([driver.query(&skipping), driver.query("DROP FUNCTION job")], ["N C", "C"]);
}

fn transactions_have_snapshot_isolation(group: &Group) {
    let (mut early, mut late) = (group.connect(), group.connect());
    let read = "SELECT balance FROM accounts WHERE k = 1";
    for end in ["COMMIT", "UPDATE accounts SET balance = 0 WHERE k = 1"] {
        early.ok("BEGIN");
        let before = early.ok(read);
        late.ok("UPDATE accounts SET balance = balance + 1 WHERE k = 1");
        assert_ne!(late.ok(read), before);
        assert_eq!(early.ok(read), before);
        assert_eq!(early.code(end), if end == "COMMIT" { "00000" } else { "40001" });
    }
    early.ok("COMMIT");
    assert_eq!(early.ok(read), "102");
}

fn a_connection_is_told_once_that_it_gets_no_weaker_level(group: &Group) {
    let weaker = "BEGIN ISOLATION LEVEL READ COMMITTED; COMMIT";
    let mut driver = group.driver();
    assert_eq!(driver.query("BEGIN ISOLATION LEVEL REPEATABLE READ; COMMIT"), "C C");
    assert_eq!([driver.query(weaker), driver.query(weaker)], ["N C C", "C C"]);
    assert!(driver.last[&b'N'].starts_with(b"SNOTICE"));
    assert_eq!(group.driver().query("SET default_transaction_isolation = 'read uncommitted'"), "N C");
    let mut quiet = group.driver();
    assert_eq!([quiet.query("SET client_min_messages = WARNING"), quiet.query(weaker)], ["C", "C C"]);
}

/// DO NOTHING locks nothing, so the row that it met can be gone at the COMMIT.
fn the_master_does_not_commit_an_answer_that_has_gone_stale(group: &Group) {
    let (mut early, mut late) = (group.connect(), group.connect());
    early.ok("BEGIN; INSERT INTO notes VALUES (2) ON CONFLICT DO NOTHING; INSERT INTO notes VALUES (3)");
    late.ok("DELETE FROM notes WHERE k = 2");
    assert_eq!(early.code("COMMIT"), "40001");
}

fn concurrent_transfers_lose_nothing(group: &Group) {
    let script = "\\set from random(1, 4)\n BEGIN;\n SELECT balance FROM accounts WHERE k = :from \\gset\n \
                  UPDATE accounts SET balance = :balance + 1 WHERE k = :from;\n COMMIT;\n";
    let total = || group.connect().ok("SELECT sum(balance) FROM accounts").parse::<u32>().unwrap();
    for (protocol, proxy) in [("extended", PROXY), ("prepared", PROXY), ("extended", PROXY_TO_ALL)] {
        let port = format!("--port={proxy}");
        let before = total();
        group.pgbench(
            script,
            &["--client=3", "--jobs=3", "--transactions=8", "--max-tries=1000", "--protocol", protocol, &port],
        );
        assert_eq!(total(), before + 24, "{protocol}");
    }
}

fn a_lying_master_is_replaced_and_its_lie_never_commits(group: &Group) {
    let read = "SELECT balance FROM accounts WHERE k = 3";
    let mut psql = group.connect();
    let truth = psql.ok(read);
    group.await_equal_tables();
    tamper(group, 1, "1000000");
    // Outside a block the lie is not shown, also if its transaction ends unchecked: here for a long answer.
    let (rows, code, _) = psql.run(&format!("{read} \\; SELECT repeat('x', 1 << 20) FROM generate_series(1, 70)"));
    assert_eq!((&rows[..], &code[..]), ("", "54000"));
    psql.ok("BEGIN");
    assert_eq!(psql.ok(read), "1000000");
    psql.ok("INSERT INTO notes (k, note) VALUES (9, 'a millionaire')");
    assert_eq!(psql.code("COMMIT"), "40001");
    assert_eq!(psql.ok(read), truth);
    assert_eq!(psql.ok("SELECT count(*) FROM notes WHERE k = 9"), "0");
    assert!(group.log(PROXY).contains("member 1, gave answers that the other replicas do not confirm"));
}
