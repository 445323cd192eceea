//! Transactions that mix rows, sequences and changes of the schema.

use crate::support::Group;

pub fn migrations_commit_what_postgres_would(group: &Group) {
    a_migration_does_not_remove_rows_that_it_has_not_seen(group);
    rows_that_only_one_replica_still_keeps_do_not_fail_a_change_of_the_schema(group);
    an_identity_column_leaves_the_rest_of_its_row_alone(group);
    a_sequence_that_was_set_stays_so_when_it_is_altered(group);
    a_deferred_key_may_be_broken_across_a_change_of_the_schema(group);
    an_index_may_be_asked_for_concurrently(group);
    the_statements_of_generated_migrations_run(group);
    no_handler_swallows_a_refusal(group);
    a_change_whose_handler_takes_all_errors_is_made_once(group);
    what_a_copy_would_not_repeat_is_refused(group);
    a_constraint_that_a_deferred_trigger_defers_still_holds(group);
}

fn a_constraint_that_a_deferred_trigger_defers_still_holds(group: &Group) {
    let mut psql = group.connect();
    psql.ok("CREATE TABLE job (k int PRIMARY KEY); CREATE TABLE after_job (k int REFERENCES job DEFERRABLE)");
    let body = "BEGIN SET CONSTRAINTS ALL DEFERRED; INSERT INTO after_job VALUES (abs(new.k)); RETURN NULL; END";
    psql.ok(&format!("CREATE FUNCTION on_job() RETURNS trigger LANGUAGE plpgsql AS '{body}'"));
    psql.ok(
        "CREATE CONSTRAINT TRIGGER j AFTER INSERT ON job INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION on_job()",
    );
    assert_eq!([-1, 1].map(|k| psql.code(&format!("INSERT INTO job VALUES ({k})"))), ["23503", "00000"]);
    psql.ok("DROP TABLE after_job, job; DROP FUNCTION on_job");
}

fn what_a_copy_would_not_repeat_is_refused(group: &Group) {
    let mut psql = group.connect();
    psql.ok(
        "CREATE TYPE shade AS ENUM ('ok'); CREATE TABLE c (b bytea, at timestamptz, due text DEFAULT 'today'::text)",
    );
    psql.ok("CREATE TABLE own (b bytea CHECK (b::text !~ 'x')); CREATE TABLE ev (id int GENERATED ALWAYS AS IDENTITY)");
    let codes = [
        "DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET work_mem = 999', current_database()); END $$",
        "DO $$ BEGIN ALTER ROLE CURRENT_USER SET search_path = app; END $$",
        "DO $$ BEGIN EXECUTE 'EXPLAIN ANALYZE CREATE TABLE unseen AS TABLE c'; END $$",
        "CREATE RULE r AS ON INSERT TO ev DO INSTEAD INSERT INTO own VALUES (new.id::text::bytea)",
        "CREATE FUNCTION f(at timestamptz DEFAULT 'now') RETURNS timestamptz RETURN at",
        "CREATE DOMAIN d AS timestamptz DEFAULT E'now'",
        "CREATE UNIQUE INDEX ON c (b) WHERE at > E'now'",
        "CREATE TABLE h (x shade[]) PARTITION BY HASH (x)",
        "SET bytea_output = escape; ALTER TABLE c ADD h text GENERATED ALWAYS AS (md5(b::text)) STORED",
        "INSERT INTO own VALUES ('a')",
    ]
    .map(|statement| psql.code(statement));
    assert_eq!(codes, ["0A000"; 10]);
    psql.ok("RESET ALL; DROP TABLE c, own, ev; DROP TYPE shade");
}

fn no_handler_swallows_a_refusal(group: &Group) {
    let mut psql = group.connect();
    let handled = |sql: &str, condition: &str| format!("$$ BEGIN {sql}; EXCEPTION WHEN {condition} THEN NULL; END $$");
    let body = handled("EXECUTE 'CREATE TABLE part PARTITION OF whole DEFAULT'", "OTHERS");
    psql.ok("CREATE TABLE whole (v int) PARTITION BY LIST (v); CREATE TABLE filled AS SELECT 1 v");
    psql.ok(&format!("CREATE FUNCTION add_part() RETURNS void LANGUAGE plpgsql AS {body}"));
    assert_eq!(psql.code("SELECT add_part()"), "0A000");
    for (sql, condition, code) in [
        ("EXECUTE 'ALTER TABLE filled ADD w int'", "OTHERS", "0A000"),
        ("TRUNCATE filled", "OTHERS", "0A000"),
        ("ALTER TABLE filled ADD w int", "feature_not_supported", "0A000"),
        ("ALTER TABLE filled ADD w xml", "OTHERS", "0A000"),
        ("PERFORM set_config('default_transaction_isolation', 'serializable', false)", "OTHERS", "0A000"),
        ("PERFORM pg_advisory_lock(1)", "OTHERS", "42501"),
        ("PERFORM pg_try_advisory_xact_lock(1, 2)", "OTHERS", "42501"),
        ("PERFORM txid_current()", "insufficient_privilege", "42501"),
        // These are the application's own.
        ("RAISE feature_not_supported", "OTHERS", "00000"),
        ("ASSERT false", "OTHERS", "P0004"),
    ] {
        assert_eq!(psql.code(&format!("DO {}", handled(sql, condition))), code, "{sql}");
    }
    psql.ok("DROP TABLE whole, filled; DROP FUNCTION add_part");
}

fn a_change_whose_handler_takes_all_errors_is_made_once(group: &Group) {
    let mut psql = group.connect();
    psql.ok("CREATE TABLE once (k int, v int)");
    for change in ["ADD CONSTRAINT once_v UNIQUE (v)", "ADD PRIMARY KEY (k)"] {
        let block = format!("DO $$ BEGIN ALTER TABLE once {change}; EXCEPTION WHEN OTHERS THEN NULL; END $$");
        assert_eq!([psql.code(&block), psql.code(&block)], ["00000"; 2], "{change}");
    }
    let codes = ["(1, 1), (2, 1)", "(1, 1), (1, 2)"].map(|rows| psql.code(&format!("INSERT INTO once VALUES {rows}")));
    assert_eq!(codes, ["23505"; 2]);
    psql.ok("DROP TABLE once");
}

fn the_statements_of_generated_migrations_run(group: &Group) {
    let mut psql = group.connect();
    let unless_done = |sql| format!("DO $$ BEGIN {sql}; EXCEPTION WHEN duplicate_object THEN null; END $$");
    let create = unless_done("CREATE TYPE colour AS ENUM ('red')");
    psql.ok(&format!("CREATE EXTENSION IF NOT EXISTS \"plpgsql\"; {create}; {create}"));
    psql.ok(&unless_done("CREATE TABLE g (undone int); CREATE TYPE colour AS ENUM ()"));
    let table = unless_done("CREATE TABLE g (c colour, day date DEFAULT ('now'::text)::date)");
    assert_eq!([psql.code(&table), psql.code(&table)], ["00000", "42P07"]);
    assert_eq!(psql.ok("INSERT INTO g VALUES ('red') RETURNING day = current_date"), "t");
    group.await_equal("TABLE g");
    assert_eq!([psql.code("SAVEPOINT s"), psql.code("CREATE EXTENSION IF NOT EXISTS pgcrypto")], ["25P01", "0A000"]);
    psql.ok("DROP TABLE g; DROP TYPE colour");
}

fn an_identity_column_leaves_the_rest_of_its_row_alone(group: &Group) {
    let mut psql = group.connect();
    psql.ok("CREATE TABLE i (k int GENERATED BY DEFAULT AS IDENTITY PRIMARY KEY, n int UNIQUE, a text)");
    // The master's counter is then ahead of the others, so their rows must be given its values.
    psql.ok("INSERT INTO i (n) VALUES (0)");
    group.await_equal("SELECT count(*) FROM i");
    group.behind_the_protocol(1, "SELECT local_nextval('i_k_seq')").unwrap();
    psql.ok("BEGIN; INSERT INTO i (n) VALUES (1); ALTER TABLE i ADD b int, ALTER n TYPE int8");
    psql.ok("INSERT INTO i (n, a, b) VALUES (5000000000, 'x', 5); COMMIT");
    assert_eq!(psql.ok("SELECT * FROM i WHERE n > 1"), "4|5000000000|x|5");
    let upsert =
        "DO 'BEGIN INSERT INTO i (n) VALUES (0); EXCEPTION WHEN unique_violation THEN UPDATE i SET b = 1; END'";
    // The counters now give 5, which a row has already.
    psql.ok(&format!("BEGIN; INSERT INTO i (k) VALUES (5); SELECT setval('i_k_seq', 5); {upsert}; COMMIT"));
    assert_eq!(psql.ok("SELECT k FROM i ORDER BY k"), "1 3 4 5");
    psql.ok("DELETE FROM i WHERE k > 1; ALTER TABLE i ALTER k RESTART; UPDATE i SET k = DEFAULT");
    assert_eq!(psql.ok("SELECT last_value, is_called FROM i_k_seq"), "1|t");
    psql.ok("WITH u AS (UPDATE i SET b = 2 RETURNING b) INSERT INTO i (n) VALUES ((SELECT max(b) FROM u))");
    assert_eq!(psql.ok("SELECT last_value, (SELECT max(k) FROM i) FROM i_k_seq"), "2|2");
    assert_eq!(psql.code("INSERT INTO i (n) VALUES (currval('i_k_seq'))"), "0A000");
    assert_eq!(psql.code("CREATE TABLE h (k int GENERATED ALWAYS AS IDENTITY) PARTITION BY HASH (k)"), "0A000");
    psql.ok("DROP TABLE i");
}

fn a_sequence_that_was_set_stays_so_when_it_is_altered(group: &Group) {
    let mut psql = group.connect();
    psql.ok("BEGIN; CREATE TABLE i (k int GENERATED BY DEFAULT AS IDENTITY); SELECT setval('i_k_seq', 2)");
    assert_eq!(psql.ok("ALTER TABLE i ALTER k TYPE int8; INSERT INTO i DEFAULT VALUES RETURNING k; COMMIT"), "3");
    psql.ok("BEGIN; SELECT setval('i_k_seq', 500); ALTER SEQUENCE i_k_seq MINVALUE 100 START 100 INCREMENT 10; COMMIT");
    psql.ok("BEGIN; SELECT setval('i_k_seq', 9223372036854775807); ALTER TABLE i ADD a int; ROLLBACK");
    assert_eq!(psql.ok("SELECT nextval('i_k_seq')"), "510");
    for (change, code) in [
        ("ALTER TABLE i ALTER k TYPE int4", "00000"),
        ("ALTER SEQUENCE i_k_seq RENAME TO other; SELECT nextval('other')", "40001"),
        ("DROP TABLE i", "00000"),
    ] {
        psql.ok("BEGIN; SELECT 1");
        group.connect().ok("INSERT INTO i DEFAULT VALUES");
        group.await_equal("SELECT count(*) FROM i");
        assert_eq!(psql.code(change), code, "{change}");
        psql.ok("COMMIT");
    }
}

fn a_deferred_key_may_be_broken_across_a_change_of_the_schema(group: &Group) {
    let mut psql = group.connect();
    psql.ok("CREATE TABLE places (k int PRIMARY KEY, n int UNIQUE INITIALLY DEFERRED); INSERT INTO places VALUES (1, 1), (2, 2)");
    psql.ok("BEGIN; UPDATE places SET n = 2 WHERE k = 1; CREATE TABLE other (); UPDATE places SET n = 1 WHERE k = 2; COMMIT");
    assert_eq!(psql.ok("SELECT n FROM places ORDER BY k; DROP TABLE other"), "2 1");
    psql.ok(
        "BEGIN; UPDATE places SET n = 1; CREATE TABLE other (); UPDATE places SET n = k; SET CONSTRAINTS ALL IMMEDIATE",
    );
    psql.ok("ALTER TABLE places ADD note text; DROP TABLE other; COMMIT");
}

fn an_index_may_be_asked_for_concurrently(group: &Group) {
    let (mut driver, create) = (group.driver(), "CREATE UNIQUE INDEX CONCURRENTLY twice ON places (k)");
    assert_eq!([driver.query(&format!("SELECT; {create}")), driver.query(create)], ["T D C 25001", "N C"]);
    assert_eq!([driver.query("DROP INDEX CONCURRENTLY twice"), driver.query("DROP TABLE places")], ["N C", "C"]);
}

fn a_migration_does_not_remove_rows_that_it_has_not_seen(group: &Group) {
    let (mut migration, mut other) = (group.connect(), group.connect());
    other.ok("CREATE TABLE m (a int, at timestamptz DEFAULT '2030-01-01'); CREATE TABLE n (LIKE m)");
    other.ok("CREATE SCHEMA app; CREATE TABLE app.parent (a int); CREATE TABLE app.child () INHERITS (app.parent)");
    other.ok("CREATE TABLE app.owner (k int PRIMARY KEY); CREATE TABLE app.pet (a int, k int REFERENCES app.owner)");
    other.ok("CREATE DOMAIN app.small AS int");
    other.ok("CREATE TABLE app.typed (a app.small); CREATE TABLE app.signal (a int)");
    other.ok("CREATE FUNCTION app.save() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO n TABLE m; RETURN NULL; END'");
    other.ok("CREATE TRIGGER save AFTER INSERT ON app.signal EXECUTE FUNCTION app.save()");
    migration.ok("SET quote_all_identifiers = on");
    for (written, statements, code) in [
        ("m", "INSERT INTO n TABLE m; TRUNCATE m", "40001"),
        ("m", "ALTER TABLE m ADD b int; UPDATE m SET b = a; ALTER TABLE m DROP a", "40001"),
        ("m", "ALTER TABLE m RENAME TO old; CREATE TABLE m AS TABLE old; DROP TABLE old", "40001"),
        ("m", "INSERT INTO n TABLE m; ALTER TABLE m ALTER a TYPE int8; TRUNCATE m", "40001"),
        ("m", "CREATE VIEW v AS TABLE m; INSERT INTO n TABLE v; TRUNCATE m", "40001"),
        ("m", "ALTER TABLE m ALTER a TYPE int8; INSERT INTO n TABLE m; TRUNCATE m", "40001"),
        ("m", "INSERT INTO app.signal VALUES (1); TRUNCATE m", "40001"),
        ("m", "DO 'BEGIN EXECUTE ''INSERT INTO n TABLE '' || chr(109); END'; DROP TABLE m", "40001"),
        ("m", "ALTER TABLE m RENAME TO old; CREATE TABLE m AS TABLE old", "40001"),
        ("m", "ALTER TABLE m ADD b int; UPDATE m SET b = a; ALTER TABLE m RENAME a TO c", "40001"),
        ("app.child", "ALTER TABLE app.child NO INHERIT app.parent; TABLE app.child", "40001"),
        ("m", "CREATE TRIGGER save AFTER INSERT ON m EXECUTE FUNCTION app.save(); INSERT INTO n TABLE m", "40001"),
        ("m", "SAVEPOINT s; TABLE m; ROLLBACK TO s; TRUNCATE m", "40001"),
        ("m", "LOCK m IN SHARE MODE; INSERT INTO n SELECT count(*) FROM m", "40001"),
        ("app.typed", "TABLE app.typed; DROP DOMAIN app.small CASCADE", "40001"),
        ("app.child", "SELECT FROM app.parent; DROP TABLE app.child", "40001"),
        ("app.pet", "SELECT FROM app.pet; TRUNCATE app.owner CASCADE", "40001"),
        ("app.pet", "SELECT FROM app.pet; DROP SCHEMA app CASCADE", "40001"),
        ("app.pet", "SELECT FROM app.parent; DROP SCHEMA app CASCADE", "00000"),
        // Other tables may be busy, and so may one that it has not read.
        ("n", "ALTER TABLE m ADD b int; UPDATE m SET b = a; ALTER TABLE m DROP a", "00000"),
        ("n", "SELECT count(*) FROM m; ALTER TABLE n DROP at", "00000"),
        ("n", "LOCK n; ALTER TABLE n ALTER a TYPE int8; ALTER TABLE n ALTER a TYPE numeric", "00000"),
        ("n", "LOCK n; TABLE n", "00000"),
    ] {
        migration.ok("BEGIN; SELECT 1");
        other.ok(&format!("INSERT INTO {written} VALUES (1)"));
        migration.ok(statements);
        assert_eq!(migration.code("COMMIT"), code, "{statements}");
    }
    assert_eq!(other.ok("SELECT sum(b) FROM m"), "13");
    // Only a replica that has not planned it before locks the table.
    other.ok("CREATE FUNCTION total() RETURNS int8 LANGUAGE sql STABLE AS 'SELECT count(*) FROM m'");
    other.ok(
        "CREATE FUNCTION f(x int) RETURNS int8 LANGUAGE plpgsql AS 'BEGIN RETURN CASE x WHEN 1 THEN total() END; END'",
    );
    migration.ok("SELECT f(0); BEGIN; SELECT f(0); TRUNCATE m; COMMIT");
    other.ok("DROP TABLE m, n; DROP FUNCTION total, f");
}

/// PostgreSQL also indexes the deleted rows that some snapshot still sees.
fn rows_that_only_one_replica_still_keeps_do_not_fail_a_change_of_the_schema(group: &Group) {
    let mut psql = group.connect();
    psql.ok("CREATE TABLE texts (v text); INSERT INTO texts VALUES ('1'), ('x')");
    group.await_equal("SELECT count(*) FROM texts");
    let mut operators = [3, 4].map(|member| group.connect_behind_the_protocol(member));
    operators.iter_mut().for_each(|operator| drop(operator.ok("BEGIN; SELECT 1")));
    psql.ok("DELETE FROM texts WHERE v = 'x'");
    // Two replicas contradict the master, which is right all the same.
    group.await_that("the master makes the index", || {
        group.connect().code("BEGIN; CREATE INDEX ON texts ((v::int)); COMMIT") == "40001"
    });
    assert_eq!(group.master_changes(), 0);
    operators[0].ok("ROLLBACK");
    // The other replicas keep the row as long as the proxies have spare transactions.
    group.await_that("the index is made", || {
        group.connect().code("CREATE INDEX numbers ON texts ((v::int))") == "00000"
    });
    group.await_equal("SELECT count(*) FROM pg_class WHERE relname = 'numbers'");
    psql.ok("DROP TABLE texts");
}
