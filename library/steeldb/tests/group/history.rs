//! Generated transactions through kills, restarts, lost disks and a lying master. `STEELDB_SEED` chooses another run.
//!
//! Each transaction reads which others have committed, which is its snapshot, reads and appends to lists, and does
//! things that SQL leaves open. Afterwards the history must be snapshot-isolated, and all four databases must hold what
//! was acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Instant;

use fastrand::Rng;

use crate::support::{Group, PROXY, PROXY_TO_ALL, Psql};

const LISTS: u64 = 6;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    RestartAll,
    LoseDisk,
    LoseDatabase,
    Lie,
}

struct Transaction {
    id: u64,
    began: Instant,
    ended: Instant,
    /// `None` if its COMMIT had no outcome.
    is_committed: Option<bool>,
    snapshot: BTreeSet<u64>,
    reads: Vec<(u64, Vec<u64>)>,
    appends: Vec<u64>,
    /// Queries for after the run, and what they must give.
    promises: Vec<(String, String)>,
}

#[test]
#[ignore = "long tier: slow"]
fn a_history_with_faults_is_snapshot_isolated_and_every_database_has_what_was_acknowledged() {
    let Some(mut group) = Group::start() else {
        return skips::missing("steeldb's history: PostgreSQL 15 or later is not installed");
    };
    let seed = std::env::var("STEELDB_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut random = Rng::with_seed(seed);
    group.connect().ok(&format!(
        "CREATE TABLE done (id int8 PRIMARY KEY); CREATE TABLE truth (v int); INSERT INTO truth VALUES (1); \
         CREATE TABLE lists (k int PRIMARY KEY, ids int8[]); INSERT INTO lists SELECT generate_series(0, {LISTS}), '{{}}'; \
         CREATE TABLE noise (n serial, by int8, u uuid DEFAULT gen_random_uuid(), at timestamptz DEFAULT now(), taken int8, r float8)"
    ));
    let (ids, commits, is_over) = (AtomicU64::new(0), AtomicU64::new(0), AtomicBool::new(false));
    let history: Vec<Transaction> = std::thread::scope(|scope| {
        let work = |(mut psql, mut random): (Psql, Rng)| {
            let (ids, commits, is_over) = (&ids, &commits, &is_over);
            scope.spawn(move || {
                let attempts = std::iter::from_fn(|| {
                    (!is_over.load(SeqCst)).then(|| attempt(&mut psql, ids.fetch_add(1, SeqCst), &mut random))
                });
                attempts
                    .inspect(|it| _ = commits.fetch_add((it.is_committed == Some(true)).into(), SeqCst))
                    .collect::<Vec<_>>()
            })
        };
        let workers = [PROXY, PROXY, PROXY_TO_ALL].map(|proxy| (group.connect_to(proxy), random.fork())).map(work);
        let mut faults = [Fault::Kill, Fault::RestartAll, Fault::LoseDisk, Fault::LoseDatabase, Fault::Lie];
        random.shuffle(&mut faults);
        let _ending = Ending(&is_over);
        faults.into_iter().for_each(|fault| cause(&mut group, fault, random.u32(1..=4), &commits));
        is_over.store(true, SeqCst);
        workers.into_iter().flat_map(|worker| worker.join().unwrap()).collect()
    });
    println!("seed {seed}: {} of {} transactions have committed", commits.into_inner(), history.len());
    check(&mut group.connect(), &history);
    for table in ["done", "truth", "lists", "noise"] {
        group.await_equal(&format!("SELECT md5(string_agg(t::text, '' ORDER BY t::text)) FROM {table} t"));
    }
}

/// Stops the workers also if the test fails.
struct Ending<'a>(&'a AtomicBool);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

fn cause(group: &mut Group, fault: Fault, mut member: u32, commits: &AtomicU64) {
    let await_commits = |group: &Group| {
        let before = commits.load(SeqCst);
        group.await_that(&format!("transactions commit through {fault:?}"), || commits.load(SeqCst) >= before + 10);
    };
    group.await_health();
    await_commits(group);
    match fault {
        Fault::RestartAll => group.restart_all(),
        Fault::Lie => {
            member = group.master();
            group.behind_the_protocol(member, "UPDATE truth SET v = 2").unwrap();
            let complaint = format!("member {member}, gave answers");
            group.await_that("the Byzantine member is found", || {
                [PROXY, PROXY_TO_ALL].iter().any(|proxy| group.log(*proxy).contains(&complaint))
            });
        }
        _ => {}
    }
    if !matches!(fault, Fault::RestartAll) {
        group.kill(member);
        await_commits(group);
        let lost = [
            (matches!(fault, Fault::LoseDisk | Fault::Lie), "member"),
            (matches!(fault, Fault::LoseDisk | Fault::LoseDatabase), "postgres"),
        ];
        lost.into_iter().filter(|(is_lost, _)| *is_lost).for_each(|(_, folder)| group.wipe(member, folder));
        group.start_replica(member);
    }
    group.await_health();
    await_commits(group);
}

fn attempt(psql: &mut Psql, id: u64, random: &mut Rng) -> Transaction {
    let (began, (snapshot, reads, appends, promises)) = (Instant::now(), Default::default());
    let mut it = Transaction { id, began, ended: began, is_committed: Some(false), snapshot, reads, appends, promises };
    psql.ok("BEGIN");
    if generate(psql, &mut it, random).is_some() {
        let code = psql.code("COMMIT");
        it.is_committed = (code != "08007").then_some(code == "00000");
    } else {
        psql.ok("ROLLBACK");
    }
    // A busy loop would starve the replicas that catch up.
    std::thread::sleep(std::time::Duration::from_millis(50));
    Transaction { ended: Instant::now(), ..it }
}

/// `None` after an error.
fn generate(psql: &mut Psql, it: &mut Transaction, random: &mut Rng) -> Option<()> {
    let (id, mut run) =
        (it.id, |sql: &str| Some(psql.run(sql)).filter(|(_, code, _)| code == "00000").map(|(rows, ..)| rows));
    it.snapshot = numbers(&run("TABLE done")?).into_iter().collect();
    it.promises.push(("TABLE truth".to_owned(), run("TABLE truth")?));
    for _ in 0..random.usize(1..4) {
        let key = random.u64(..LISTS);
        match random.u32(..12) {
            0..4 => it
                .reads
                .push((key, numbers(&run(&format!("SELECT array_remove(ids, {id}) FROM lists WHERE k = {key}"))?))),
            4..7 if !it.appends.contains(&key) => {
                run(&format!("UPDATE lists SET ids = ids || {id}::int8 WHERE k = {key}"))?;
                it.appends.push(key);
            }
            4..9 => {
                let row = run(&format!("INSERT INTO noise (by) VALUES ({id}) RETURNING n, by, u, at"))?;
                it.promises.push((format!("SELECT n, by, u, at FROM noise WHERE n = {}", row.split('|').next()?), row));
            }
            9 => {
                let any = "SELECT n FROM noise WHERE taken IS NULL LIMIT 1";
                for n in numbers(&run(&format!("UPDATE noise SET taken = {id} WHERE n = ({any}) RETURNING n"))?) {
                    it.promises.push((format!("SELECT taken FROM noise WHERE n = {n}"), id.to_string()));
                }
            }
            10 => {
                for row in run("UPDATE noise SET r = random() WHERE r IS NULL RETURNING n, r")?.split_whitespace() {
                    it.promises
                        .push((format!("SELECT n, r FROM noise WHERE n = {}", row.split('|').next()?), row.to_owned()));
                }
            }
            _ => {
                run("INSERT INTO noise (at) VALUES ('now')")?;
                it.promises.push(("SELECT 'nothing with the clock of one machine commits'".to_owned(), String::new()));
            }
        }
    }
    run(&format!("INSERT INTO done VALUES ({id})")).map(drop)
}

fn numbers(text: &str) -> Vec<u64> {
    text.split(|it: char| !it.is_ascii_digit()).filter_map(|number| number.parse().ok()).collect()
}

fn check(psql: &mut Psql, history: &[Transaction]) {
    let done: BTreeSet<u64> = numbers(&psql.ok("TABLE done")).into_iter().collect();
    let lists: Vec<_> =
        (0..LISTS).map(|key| numbers(&psql.ok(&format!("SELECT ids FROM lists WHERE k = {key}")))).collect();
    for it in history {
        assert!(
            it.is_committed.is_none_or(|is_committed| is_committed == done.contains(&it.id)),
            "the outcome of {}",
            it.id
        );
    }
    let committed: BTreeMap<u64, &Transaction> =
        history.iter().filter(|it| done.contains(&it.id)).map(|it| (it.id, it)).collect();
    for (id, it) in &committed {
        assert!(it.snapshot.is_subset(&done), "{id} has seen what did not commit");
        for other in committed.values() {
            assert!(
                it.snapshot.is_subset(&other.snapshot) || other.snapshot.is_subset(&it.snapshot),
                "{id} and {} fork",
                other.id
            );
            let is_before = other.is_committed.is_some() && other.ended < it.began;
            assert!(!is_before || it.snapshot.contains(&other.id), "{id} has missed {}", other.id);
        }
        let seen = |key: u64| {
            lists[key as usize].iter().copied().filter(|other| it.snapshot.contains(other)).collect::<Vec<_>>()
        };
        it.reads.iter().for_each(|(key, read)| assert_eq!(*read, seen(*key), "{id} reads list {key}"));
        for key in &it.appends {
            let expected = [seen(*key), vec![*id]].concat();
            assert!(
                lists[*key as usize].starts_with(&expected),
                "{id} was concurrent with another writer of list {key}"
            );
        }
    }
    assert_eq!(lists.concat().len(), committed.values().map(|it| it.appends.len()).sum::<usize>());
    let promises: BTreeSet<_> = committed.values().flat_map(|it| &it.promises).collect();
    psql.ok("BEGIN");
    promises.into_iter().for_each(|(sql, expected)| assert_eq!(psql.ok(sql), *expected, "{sql}"));
    psql.ok("COMMIT");
}
