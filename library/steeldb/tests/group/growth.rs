//! A group that has committed more than its log keeps.

use crate::support::Group;

#[test]
#[ignore = "long tier: slow"]
fn a_group_goes_on_when_its_log_is_full_and_a_replica_that_was_away_or_emptied_gets_a_copy() {
    let Some(mut group) = Group::start() else {
        return skips::missing("steeldb: PostgreSQL 15 or later is not installed");
    };
    let mut psql = group.connect();
    psql.ok("CREATE TABLE notes (k int PRIMARY KEY, note text)");
    psql.ok("INSERT INTO notes VALUES (0, '')");
    // An emptied replica will begin with the state at this change of members, which the log outgrows.
    let members = group.command("members", &[]).unwrap();
    group.command("members", &["--remove", "1", "--add", members.lines().next().unwrap()]).unwrap();
    group.await_health();
    let mut outgrow = |group: &mut Group, away| {
        group.kill(away);
        // With the old row, each adds 8 MiB to the log, which keeps 256.
        for round in 0..36 {
            psql.ok(&format!("UPDATE notes SET note = repeat('{}', 4 << 20) WHERE k = 0", round % 10));
        }
        let is_pruned = "SELECT max(bytes) - min(bytes) < 268 << 20 FROM steeldb.log";
        group.await_that("the log is pruned", || {
            group.connect().ok("INSERT INTO notes SELECT max(k) + 1, '' FROM notes");
            let is_pruned = |member| group.behind_the_protocol(member, is_pruned);
            (1..=4).filter(|member| *member != away).all(|member| is_pruned(member).is_some_and(|it| it.trim() == "t"))
        });
    };
    let gets_a_copy = |group: &mut Group, member| {
        group.start_replica(member);
        group.await_health();
        group.await_equal("SELECT md5(string_agg(k || note, '' ORDER BY k)) FROM notes");
        assert!(group.log(member).contains("replaced by a copy"), "{}", group.log(member));
    };
    outgrow(&mut group, 4);
    gets_a_copy(&mut group, 4);
    group.kill(3);
    group.empty(3);
    gets_a_copy(&mut group, 3);
    // Nobody has the commits since its checkpoint any more.
    outgrow(&mut group, 2);
    group.wipe(2, "postgres");
    gets_a_copy(&mut group, 2);
    assert!(group.log(2).contains("will be filled for a later checkpoint"), "{}", group.log(2));
}
