//! Many writers of one row.

use crate::support::Group;

/// A new process has cold caches, and the commit would wait for the old one's end.
#[test]
#[ignore = "long tier: idle-machine"]
fn statements_that_queue_for_a_row_give_way_to_its_commit_and_keep_their_processes() {
    let Some(group) = Group::start() else {
        return skips::missing("steeldb's contention: PostgreSQL 15 or later is not installed");
    };
    let (mut holder, mut waiters) = (group.connect(), [(); 3].map(|()| group.connect()));
    holder.ok("CREATE TABLE hot (v int); INSERT INTO hot VALUES (0)");
    let ask = |sql| group.behind_the_protocol(1, sql).unwrap().trim().to_owned();
    for _ in 0..10 {
        holder.ok("BEGIN; UPDATE hot SET v = v + 1");
        waiters.iter_mut().for_each(|waiter| waiter.send("BEGIN; UPDATE hot SET v = 0"));
        let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'";
        group.await_that("all wait", || ask(waiting) == "3");
        holder.ok("COMMIT");
        for waiter in &mut waiters {
            assert_eq!(waiter.receive().1, "40001");
            waiter.ok("ROLLBACK");
        }
    }
    assert_eq!(holder.ok("TABLE hot"), "10");
    assert_eq!(ask("SELECT sum(sessions_killed) FROM pg_stat_database"), "0");
}
