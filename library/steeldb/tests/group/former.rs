//! Programs that speak the messages of release 23865a62.

use bytes::Bytes;
use prost::Message;
use steeldb::messages::{
    Action, Answer, Finish, IsFresh, Operation, Outcome, Question, RowOrder, Step, Transcript, Verdict,
};

use crate::support::{Group, PROXY};

/// Runs a transaction as a proxy of that release does, and gives the first value of its last answer.
pub fn transact(group: &Group, script: &[&str]) -> String {
    let (last, verdict) = attempt(group, script);
    assert_eq!((last.failure, verdict), (None, Verdict::Done), "{script:?}");
    last.rows.first().map(|row| String::from_utf8(row[6..].to_vec()).unwrap()).unwrap_or_default()
}

/// Gives the last answer, and the verdict of a replica that has checked it. After an error there, it rolls back.
fn attempt(group: &Group, script: &[&str]) -> (Answer, Verdict) {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = group.connect_directly().await;
        let order =
            async |action: Action| Outcome::decode(client.invoke(action.into_operation()).await.unwrap()).unwrap();
        let Outcome { transaction, master, .. } = order(Action::Begin(())).await;
        let (script, mut transcript, mut last) =
            (script.iter().copied().map(Step::run).collect::<Vec<_>>(), Transcript::default(), Answer::default());
        for step in &script {
            let question = Question { transaction, step: Some(step.clone()), ..Question::default() };
            last = Answer::decode(client.ask(master, question.encode_to_vec()).await.unwrap()).unwrap();
            transcript.add(&last, RowOrder::Any);
        }
        let finish = Finish { transaction, script, digest: transcript.digest(), commit: last.failure.is_none() };
        let mut outcome = order(Action::Finish(finish)).await;
        if outcome.verdict() == Verdict::Checked {
            let question = Question { check: outcome.check, ..Question::default() }.encode_to_vec();
            outcome = Outcome::decode(client.ask(2, question).await.unwrap()).unwrap();
        }
        (last, outcome.verdict())
    })
}

/// The others must confirm each refusal, or the proxy would replace the master.
pub fn what_a_query_writes_is_committed_or_refused(group: &Group) {
    let mut psql = group.connect();
    psql.ok("BEGIN; CREATE TABLE w (k int); INSERT INTO w VALUES (1); CREATE SEQUENCE s; \
         CREATE FUNCTION put() RETURNS int LANGUAGE sql AS 'INSERT INTO w VALUES (2) RETURNING k'; \
         CREATE VIEW putting AS SELECT put(); \
         CREATE FUNCTION run(sql text) RETURNS void LANGUAGE plpgsql AS 'BEGIN EXECUTE sql; END'; COMMIT");
    let outcome = |script: &[&str]| {
        let (last, verdict) = attempt(group, script);
        (last.failure.map(|failure| failure.code).unwrap_or_default(), verdict)
    };
    let writing = [
        "SELECT put()",
        "TABLE putting",
        "VALUES (nextval('s'))",
        "SELECT setval('s', 7)",
        "SELECT 1 INTO made",
        "SELECT run('ALTER ROLE client SET work_mem = 100')",
        "SELECT put(), run('RESET ALL')",
        "WITH RECURSIVE r (n) AS (SELECT 1 UNION SELECT n FROM r) SEARCH DEPTH FIRST BY n SET key UPDATE w SET k = 0",
    ];
    let refused = ("0A000".to_owned(), Verdict::Done);
    assert_eq!(writing.map(|sql| (sql, outcome(&[sql]))), writing.map(|sql| (sql, refused.clone())));
    let failure = attempt(group, &["SELECT 1", "SELECT put()"]).0.failure.unwrap();
    assert!(failure.message.contains("upgrade the proxy"), "{}", failure.message);

    // Locks, and a write that a handler has undone, leave nothing to commit.
    let undone = "SELECT run('DO $$ BEGIN PERFORM put(); RAISE no_data_found; EXCEPTION WHEN OTHERS THEN END $$')";
    assert_eq!(transact(group, &["LOCK w", undone, "SELECT k FROM w FOR UPDATE"]), "1");
    // A refused query leaves nothing in a transaction that goes on, and one that follows a write commits.
    transact(group, &["SAVEPOINT a", "SELECT put()", "ROLLBACK TO a", "INSERT INTO w VALUES (3)"]);
    assert_eq!(transact(group, &["DELETE FROM w WHERE false", "SELECT put()", "SELECT nextval('s')"]), "1");
    transact(group, &["WITH added AS (INSERT INTO w VALUES (4) RETURNING k) SELECT k FROM added"]);
    assert_eq!(psql.ok("SELECT array_agg(k ORDER BY k), nextval('s') > 1 FROM w"), "{1,2,3,4}|t");
}

pub fn a_spare_transaction_is_fresh_until_a_commit(group: &Group) {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = group.connect_directly().await;
        let order = async |it: Operation| Outcome::decode(client.invoke(it.encode_to_vec()).await.unwrap()).unwrap();
        let Outcome { spares, term, .. } = order(Operation { wants_spares: true, ..Operation::default() }).await;
        let query = IsFresh { transaction: spares[0], term }.encode_to_vec();
        let is_fresh = async || bool::decode(client.query(query.clone()).await.unwrap()).unwrap();
        assert!(is_fresh().await);
        group.connect().ok("UPDATE accounts SET balance = balance + 1 WHERE k = 4");
        assert!(!is_fresh().await);
        order(Operation { aborted: spares, ..Operation::default() }).await;
    });
}

pub fn a_faulty_client_gets_one_verdict_from_all(group: &Group) {
    let mut holder = group.connect();
    holder.ok("BEGIN; UPDATE accounts SET balance = 0 WHERE k = 2");
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = group.connect_directly().await;
        let order =
            async |action: Action| Outcome::decode(client.invoke(action.into_operation()).await.unwrap()).unwrap();
        let update = "UPDATE accounts SET balance = 55 WHERE k = 2";
        let mut transcript = Transcript::default();
        transcript.add(&Answer { tag: "UPDATE 1".into(), ..Answer::default() }, RowOrder::Any);
        // The master has run none of these, and another transaction has locked the row there.
        for (script, digest, verdict) in [
            (&["DELETE FROM notes; COMMIT"][..], Bytes::new(), Verdict::Refuted),
            (&["DELETE FROM notes", "COMMIT"], Bytes::new(), Verdict::Failed),
            (&["DELETE FROM notes WHERE k < 0"], transcript.digest(), Verdict::Refuted),
            (&[update], transcript.digest(), Verdict::Done),
        ] {
            let transaction = order(Action::Begin(())).await.transaction;
            // Nor does the master commit when it is asked to directly.
            if verdict != Verdict::Done {
                for sql in ["DELETE FROM notes; COMMIT", "COMMIT"] {
                    let question =
                        Question { transaction, step: Some(Step::run(sql)), ..Question::default() }.encode_to_vec();
                    assert!(Answer::decode(client.ask(1, question).await.unwrap()).unwrap().failure.is_some());
                }
            }
            let finish =
                Finish { transaction, script: script.iter().copied().map(Step::run).collect(), digest, commit: true };
            let foreign = Finish { transaction: transaction - 1, ..finish.clone() };
            assert_eq!(order(Action::Finish(foreign)).await.verdict(), Verdict::Conflict);
            assert_eq!(order(Action::Finish(finish)).await.verdict(), verdict, "{script:?}");
        }
    });
    assert_eq!(holder.code("COMMIT"), "40001");
    assert_eq!(holder.ok("SELECT balance, (SELECT count(*) FROM notes) FROM accounts WHERE k = 2"), "55|1");
}

pub fn an_error_that_a_statement_asks_for_stops_no_replica(group: &Group) {
    let mut psql = group.connect();
    psql.ok("CREATE FUNCTION fail() RETURNS int LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END'");
    for (sql, code, verdict) in
        [("SELECT fail()", "53100", Verdict::Refuted), ("SELECT pg_tablespace_location(1)", "58P01", Verdict::Conflict)]
    {
        assert_eq!(psql.code(sql), code);
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let client = group.connect_directly().await;
            let order =
                async |action: Action| Outcome::decode(client.invoke(action.into_operation()).await.unwrap()).unwrap();
            let transaction = order(Action::Begin(())).await.transaction;
            let script = vec![Step::run("DELETE FROM notes WHERE k < 0"), Step::run(sql)];
            let finish = Finish { transaction, script, digest: Bytes::new(), commit: true };
            assert_eq!(order(Action::Finish(finish)).await.verdict(), verdict, "{sql}");
        });
    }
    assert!(!group.log(PROXY).contains("trouble with its disk"));
    psql.ok("DROP FUNCTION fail");
}

pub fn a_transaction_that_keeps_nothing_stops_no_replica(group: &Group) {
    let mut psql = group.connect();
    psql.ok("CREATE FUNCTION plug() RETURNS void LANGUAGE plpgsql AS $f$ BEGIN LOAD '$libdir/plugins/none'; END $f$");
    let timeout = "SELECT set_config('statement_timeout', '100', true)";
    let endless = "SELECT count(*) FROM generate_series(1, 100000) a, generate_series(1, 100000) b";
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = group.connect_directly().await;
        let order =
            async |action: Action| Outcome::decode(client.invoke(action.into_operation()).await.unwrap()).unwrap();
        for (statements, commit) in [
            ([timeout, endless], true),
            (["SELECT 1", "SELECT plug()"], true),
            (["DELETE FROM notes WHERE k < 0", "SELECT plug()"], false),
        ] {
            let transaction = order(Action::Begin(())).await.transaction;
            let script = statements.into_iter().map(Step::run).collect();
            let outcome = order(Action::Finish(Finish { transaction, script, digest: Bytes::new(), commit })).await;
            assert_eq!(outcome.verdict(), Verdict::Checked, "{statements:?}");
            let question = Question { check: outcome.check, ..Question::default() }.encode_to_vec();
            let verdict = Outcome::decode(client.ask(2, question).await.unwrap()).unwrap().verdict();
            assert_eq!(verdict, Verdict::Conflict, "{statements:?}");
        }
    });
    psql.ok("DROP FUNCTION plug");
}

/// Results are in checkpoints, so a replica whose result differs would stop.
pub fn the_verdict_on_a_query_stays_out_of_the_ordered_result(group: &Group) {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = group.connect_directly().await;
        let order =
            async |action: Action| Outcome::decode(client.invoke(action.into_operation()).await.unwrap()).unwrap();
        let transaction = order(Action::Begin(())).await.transaction;
        let finish = Finish { transaction, script: vec![Step::run("SELECT 1")], digest: Bytes::new(), commit: true };
        let outcome = order(Action::Finish(finish)).await;
        assert_eq!(outcome.verdict(), Verdict::Checked);
        let question = Question { check: outcome.check, ..Question::default() }.encode_to_vec();
        assert_eq!(Outcome::decode(client.ask(2, question).await.unwrap()).unwrap().verdict(), Verdict::Refuted);
    });
}
