//! What drivers rely on: descriptions that stay true, the binary format, and reported settings.

use std::thread::sleep;
use std::time::Duration;

use crate::driver::Driver;
use crate::support::Group;

/// The end of a Bind with no parameters, which asks for the binary format.
const BINARY: &str = "\0\0\0\0\0\x01\0\x01";

pub fn drivers_are_told_the_truth(group: &Group) {
    a_prepared_statement_keeps_its_description_or_fails(group);
    a_statement_whose_description_has_failed_can_be_prepared_again(group);
    binary_values_name_the_types_that_the_catalogs_show(group);
    a_held_cursor_keeps_its_format_and_goes_with_its_savepoint(group);
    a_setting_is_reported_before_its_commit(group);
    the_data_of_a_copy_need_not_wait_to_be_asked_for(group);
    a_binary_copy_without_a_list_tells_its_columns(group);
    rows_that_are_fetched_in_parts_are_confirmed_before_the_first(group);
    a_failure_gives_one_error(group);
    the_commit_of_a_lost_transaction_is_an_error(group);
    no_statement_claims_to_have_run_twice(group);
    a_query_is_skipped_until_the_sync(group);
    a_cast_of_an_identifier_is_that_identifier(group);
    a_connection_may_set_the_role_that_it_has(group);
    a_portal_neither_writes_nor_fails_before_its_execute(group);
    a_portal_goes_with_its_savepoint(group);
    no_connection_sees_the_prepared_statements_of_another(group);
    a_cursor_that_a_function_returns_needs_a_name(group);
    a_reset_is_rolled_back_with_its_batch(group);
    a_lock_needs_a_block(group);
    assert_eq!(group.driver().send(b'F', "").answers(), "42501", "large objects");
    group.connect().ok("DROP TABLE d, later; DROP TYPE tagged, tag");
}

fn a_prepared_statement_keeps_its_description_or_fails(group: &Group) {
    let (mut driver, mut other) = (group.driver(), group.connect());
    other.ok("CREATE TABLE d (v int4)");
    for statement in ["put\0INSERT INTO d VALUES ($1)", "get\0TABLE d"] {
        driver.send(b'P', &format!("{statement}\0\0\0")).send(b'D', &format!("S{}", &statement[..4])).sync();
    }
    other.ok("ALTER TABLE d ALTER v TYPE float4");
    let hundred = "p\0put\0\0\x01\0\x01\0\x01\0\0\0\x04\0\0\0\x64\0\0";
    assert_eq!(driver.send(b'B', hundred).fetch_one().sync(), "2 C");
    assert_eq!(other.ok("TABLE d"), "100");
    let get = format!("p\0get\0{BINARY}");
    assert_eq!(driver.send(b'B', &get).fetch_one().sync(), "0A000");
    assert!(driver.error.contains("RevalidateCachedQuery"), "{}", driver.error);
    assert_eq!(driver.send(b'B', &get).send(b'D', "Pp\0").fetch_one().sync(), "2 T D C");
    assert_eq!(driver.send(b'B', &get).fetch_one().sync(), "2 D C");
    let two_formats = "p\0get\0\0\0\0\0\0\x02\0\x01\0\x01";
    assert_eq!(driver.send(b'B', two_formats).fetch_one().sync(), "0A000", "as after a column is dropped");
}

fn a_statement_whose_description_has_failed_can_be_prepared_again(group: &Group) {
    let mut driver = group.driver();
    let mut prepare = |sql: &str| driver.send(b'P', &format!("s\0{sql}\0\0\0")).send(b'D', "Ss\0").sync();
    assert_eq!(prepare("TABLE later"), "1 42P01");
    group.connect().ok("CREATE TABLE later (a int, b int)");
    assert_eq!([prepare("TABLE later"), prepare("TABLE d")], ["1 t T", "42P05"]);
}

fn binary_values_name_the_types_that_the_catalogs_show(group: &Group) {
    let (mut driver, mut psql) = (group.driver(), group.connect());
    psql.ok("CREATE TYPE tag AS ENUM ('a'); CREATE TYPE tagged AS (n int, t tag)");
    assert_eq!(psql.ok("SELECT tableoid FROM d"), psql.ok("SELECT 'd'::regclass::oid"));
    let tag = psql.ok("SELECT to_regtype('tag')::oid").parse::<u32>().unwrap().to_be_bytes();
    assert_eq!(psql.ok("SELECT 'tag'::regtype::oid"), u32::from_be_bytes(tag).to_string());
    for (value, count) in [("(NULL, 'a')::tagged", 1), ("ROW('{a}'::tag[], ARRAY[NULL, (1, 'a')::tagged])", 2)] {
        driver.parse(&format!("SELECT {value}")).send(b'B', &format!("p\0\0{BINARY}")).fetch_one().sync();
        assert_eq!(driver.last[&b'D'].windows(4).filter(|word| *word == tag).count(), count, "{value}");
    }
}

fn a_held_cursor_keeps_its_format_and_goes_with_its_savepoint(group: &Group) {
    let mut driver = group.driver();
    let declare = |name| format!("DECLARE {name} CURSOR WITH HOLD FOR SELECT 1234");
    let (kept, undone) = (declare("kept"), declare("undone"));
    driver.query(&format!("BEGIN; SAVEPOINT a; {kept}; RELEASE a; SAVEPOINT b; {undone}; ROLLBACK TO b; COMMIT"));
    assert_eq!(driver.query("FETCH undone"), "34000");
    assert_eq!(driver.parse("FETCH kept").send(b'B', &format!("p\0\0{BINARY}")).fetch_one().sync(), "1 2 0A000");
    assert_eq!(driver.bind().fetch_one().sync(), "2 D C");
}

fn a_setting_is_reported_before_its_commit(group: &Group) {
    let mut driver = group.driver();
    for (sql, style) in [
        ("BEGIN; SET datestyle = sql, dmy; SAVEPOINT s", "SQL, DMY"),
        ("SET LOCAL datestyle = german", "German, DMY"),
        ("ROLLBACK TO s", "SQL, DMY"),
        ("ROLLBACK", "ISO, MDY"),
    ] {
        driver.query(sql);
        assert_eq!(String::from_utf8_lossy(&driver.last[&b'S']), format!("DateStyle\0{style}\0"), "{sql}");
    }
}

fn the_data_of_a_copy_need_not_wait_to_be_asked_for(group: &Group) {
    let mut driver = group.driver();
    driver.parse("COPY later (b, a) FROM STDIN").bind().fetch_one();
    // So that the proxy is likely to read the data apart from the Execute.
    sleep(Duration::from_millis(300));
    assert_eq!(driver.send(b'd', "1\t2\n").send(b'c', "").sync(), "1 2 G C");
    assert_eq!(driver.last[&b'G'], [0, 0, 2, 0, 0, 0, 0]);
}

fn a_binary_copy_without_a_list_tells_its_columns(group: &Group) {
    let mut driver = group.driver();
    driver.query("ALTER TABLE later DROP a, ADD c int, ADD twice int GENERATED ALWAYS AS (2 * b) STORED");
    driver.send(b'Q', "COPY public . \"later\" FROM STDIN (FORMAT binary)\0");
    assert_eq!(driver.send(b'f', "enough\0").answers(), "G 57014");
    assert_eq!(driver.last[&b'G'], [1, 0, 2, 0, 1, 0, 1]);
    assert_eq!(driver.query("COPY BINARY absent FROM STDIN"), "42P01");
}

fn rows_that_are_fetched_in_parts_are_confirmed_before_the_first(group: &Group) {
    let mut driver = group.driver();
    let read = "SELECT set_config('app.part', n::text, false) FROM generate_series(1, 2) n";
    assert_eq!(driver.parse(read).bind().fetch_one().flush(b's'), "1 2 D s");
    group.connect().ok("TRUNCATE later");
    assert_eq!(driver.fetch_one().sync(), "D C");
    driver.query("SHOW app.part");
    assert!(driver.last[&b'D'].ends_with(b"2"));
    // The transaction can still go on.
    driver.parse("TABLE d").bind().fetch_one().flush(b'C');
    assert_eq!(driver.parse("INSERT INTO later VALUES (1)").bind().fetch_one().sync(), "1 2 C");
    assert_eq!(group.connect().ok("SELECT b FROM later"), "1");
}

fn a_failure_gives_one_error(group: &Group) {
    let mut driver = group.driver();
    driver.parse("TABLE d").describe().flush(b'T');
    group.connect().ok("TRUNCATE later");
    assert_eq!(driver.bind().fetch_one().flush(b'E'), "2 40001");
    assert_eq!(driver.sync(), "N");
    driver.parse("DECLARE c CURSOR WITH HOLD FOR SELECT 'now'::timestamptz").bind().fetch_one().flush(b'E');
    driver.sync();
    assert_eq!(driver.query("FETCH c"), "34000", "its rows were not confirmed");
}

/// Django swallows an error at the end of a savepoint, and does not look at the tag of a COMMIT.
fn the_commit_of_a_lost_transaction_is_an_error(group: &Group) {
    let (mut psql, mut other) = (group.connect(), group.connect());
    for (first, code) in
        [("SAVEPOINT t", "40001"), ("ROLLBACK TO s", "00000"), ("RELEASE s", "00000"), ("TABLE d", "40001")]
    {
        psql.ok("BEGIN; DELETE FROM d; SAVEPOINT s");
        other.ok("CREATE TABLE applied ()");
        group.await_equal("SELECT count(*) FROM applied");
        assert_eq!([psql.code(first), psql.code("COMMIT")], [code, "40001"], "{first}");
        other.ok("DROP TABLE applied");
    }
}

fn no_statement_claims_to_have_run_twice(group: &Group) {
    let mut driver = group.driver();
    driver.query("BEGIN");
    assert_eq!(driver.parse("DELETE FROM d").bind().fetch_one().fetch_one().sync(), "1 2 C 55000");
    driver.query("ROLLBACK");
}

fn a_query_is_skipped_until_the_sync(group: &Group) {
    let (mut driver, rows) = (group.driver(), || group.connect().ok("SELECT count(*) FROM d"));
    let before = rows();
    driver.parse("TABLE nobody").describe().send(b'Q', "SELECT\0").send(b'Q', "INSERT INTO d DEFAULT VALUES\0");
    assert!(driver.sync().ends_with("42P01"));
    assert_eq!((driver.query("SELECT"), rows()), ("T D C".to_owned(), before));
}

fn a_connection_may_set_the_role_that_it_has(group: &Group) {
    let mut psql = group.connect();
    assert_eq!(psql.ok("SET ROLE 'client'; SET SESSION ROLE TO NONE; SELECT current_user"), "client");
    assert_eq!(psql.code("SET ROLE owner"), "42501");
}

fn a_cast_of_an_identifier_is_that_identifier(group: &Group) {
    let (mut driver, mut psql) = (group.driver(), group.connect());
    let (tag, of_tags) = (psql.ok("SELECT 'tag'::regtype::oid"), "FROM pg_type t WHERE typname = '_tag'");
    assert_eq!(
        psql.ok(&format!("SELECT typlen::int, typelem::int, t.typelem::text AS e {of_tags}")),
        format!("-1|{tag}|{tag}")
    );
    driver.parse(&format!("SELECT typelem::int8 {of_tags}")).send(b'B', &format!("p\0\0{BINARY}")).fetch_one().sync();
    assert!(driver.last[&b'D'].ends_with(&tag.parse::<u64>().unwrap().to_be_bytes()));
}

fn a_portal_neither_writes_nor_fails_before_its_execute(group: &Group) {
    let mut driver = group.driver();
    driver.query("BEGIN; CREATE TABLE bound AS VALUES (0)");
    driver.query("CREATE FUNCTION put() RETURNS int LANGUAGE sql AS 'INSERT INTO bound VALUES (1) RETURNING 1'");
    driver.parse("SELECT put()").bind().sync();
    assert_eq!(driver.query("TABLE bound"), "T D C");
    assert_eq!(driver.fetch_one().sync(), "D C");
    assert_eq!(driver.query("TABLE bound"), "T D D C");
    driver.parse("SELECT 1 / column1 FROM bound").bind().sync();
    assert_eq!(driver.query("SELECT"), "T D C");
    assert_eq!(driver.fetch_one().sync(), "22012");
    assert_eq!(driver.query("ROLLBACK"), "C");
}

fn a_portal_goes_with_its_savepoint(group: &Group) {
    let mut driver = group.driver();
    driver.query("BEGIN; SAVEPOINT a");
    driver.parse("VALUES (1), (2)").bind().sync();
    driver.query("RELEASE a; SAVEPOINT b; ROLLBACK TO b");
    assert_eq!(driver.fetch_one().sync(), "D s", "it is older than that savepoint");
    assert_eq!(driver.send(b'C', "Pp\0").bind().fetch_one().sync(), "3 2 D s");
    driver.query("ROLLBACK TO b");
    assert_eq!(driver.fetch_one().sync(), "34000");
}

fn no_connection_sees_the_prepared_statements_of_another(group: &Group) {
    let (mut one, mut other) = (group.connect(), group.connect());
    one.ok("PREPARE private AS SELECT 1");
    other.ok("DO 'BEGIN ASSERT NOT EXISTS (TABLE pg_prepared_statements); END'");
    assert_eq!(one.code("SELECT name FROM pg_catalog.pg_prepared_statements"), "0A000", "it would lack its own");
    assert_eq!(one.ok("SELECT count(*) FROM pg_class WHERE relname = 'pg_prepared_statements'"), "1");
}

fn a_cursor_that_a_function_returns_needs_a_name(group: &Group) {
    let (mut driver, mut psql) = (group.driver(), group.connect());
    psql.ok("CREATE FUNCTION opened(c refcursor) RETURNS refcursor LANGUAGE plpgsql \
             AS 'BEGIN OPEN c FOR SELECT 7; RETURN c; END'");
    for sql in ["SELECT 1, opened(NULL)", "SELECT ARRAY[opened('c'), opened(NULL)]"] {
        assert_eq!(driver.query(&format!("BEGIN; {sql}")), "C 0A000");
        assert!(driver.error.contains("Name the cursor"), "{}", driver.error);
        assert_eq!(driver.query("ROLLBACK"), "C", "the replicas confirm the refusal");
    }
    assert_eq!(psql.ok("BEGIN; SELECT opened('c'), '<unnamed portal 1>'; FETCH c; COMMIT"), "c|<unnamed portal 1> 7");
    psql.ok("DROP FUNCTION opened");
}

fn a_reset_is_rolled_back_with_its_batch(group: &Group) {
    let mut driver = group.driver();
    let is_set = |driver: &mut Driver| driver.query("SELECT WHERE current_setting('work_mem') = '5MB'") == "T D C";
    driver.query("SET work_mem = '5MB'");
    assert_eq!(driver.query("RESET ALL; SELECT 1 / 0"), "C 22012");
    assert!(is_set(&mut driver));
    driver.parse("RESET ALL").bind().fetch_one().send(b'C', "Pp\0");
    assert_eq!(driver.parse("SELECT 1 / 0").bind().fetch_one().sync(), "1 2 C 3 1 2 22012");
    assert!(is_set(&mut driver));
    for reset in ["RESET ALL", "RESET ALL; SELECT 1"] {
        driver.query("SET work_mem = '5MB'");
        driver.query(reset);
        assert!(!is_set(&mut driver), "{reset}");
    }
}

fn a_lock_needs_a_block(group: &Group) {
    let mut driver = group.driver();
    assert_eq!(driver.query("LOCK TABLE d"), "25P01");
    assert_eq!(driver.parse("LOCK d").describe().bind().fetch_one().sync(), "1 t n 2 25P01");
    assert_eq!(driver.query("SELECT; LOCK d"), "T D C C");
}
