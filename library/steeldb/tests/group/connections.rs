//! Cancellations at moments when no statement runs, and the connections that a proxy refuses.

use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use replicated_service::LocalGroup;

use crate::driver::Driver;
use crate::support::{Group, STEELDB, await_that, work_folder};

#[test]
fn a_proxy_without_a_quorum_tells_its_clients_why_and_can_be_stopped() {
    let work = work_folder();
    let (folder, socket) = (work.path().join("group"), work.path().join(".s.PGSQL.5432"));
    let _ports = LocalGroup::create_with(&folder, 4, |membership| membership).unwrap();
    let mut command = Command::new(STEELDB);
    let mut proxy =
        command.arg("proxy").arg(&folder).arg("--socket").arg(work.path()).stderr(Stdio::null()).spawn().unwrap();
    await_that("it listens", || UnixStream::connect(&socket).is_ok());
    let driver = Driver::connect(&socket, "");
    kill(Pid::from_raw(proxy.id() as i32), Signal::SIGTERM).unwrap();
    await_that("it ends", || proxy.try_wait().unwrap().is_some());
    assert!(proxy.wait().unwrap().success() && !socket.exists());
    assert_eq!(driver.greeting, "57P03");
    assert!(driver.error.starts_with("SFATAL") && driver.error.contains("member 4 at"), "{}", driver.error);
}

pub fn connections_can_be_cancelled_and_are_bounded(group: &Group) {
    group.connect().ok("CREATE TABLE cancelled (k int)");
    a_write_that_is_cancelled_before_its_commit_is_sent_does_not_commit(group);
    a_cancellation_reaches_a_statement_that_the_master_has_not_begun(group);
    a_full_proxy_refuses_connections_and_takes_cancellations(group);
    group.connect().ok("DROP TABLE cancelled");
}

/// Cancels the query while these members stand still, and gives its answers.
fn cancel_without(group: &Group, members: &[u32], driver: &mut Driver, sql: &str) -> String {
    members.iter().for_each(|member| group.signal(*member, Signal::SIGSTOP));
    driver.send(b'Q', &format!("{sql}\0"));
    // The proxy has one thread, so it greets a new connection only after it has read what was sent before.
    group.driver();
    driver.cancel(&group.socket());
    group.driver();
    members.iter().for_each(|member| group.signal(*member, Signal::SIGCONT));
    driver.answers()
}

fn a_write_that_is_cancelled_before_its_commit_is_sent_does_not_commit(group: &Group) {
    let mut driver = group.driver();
    assert_eq!(cancel_without(group, &[3, 4], &mut driver, "INSERT INTO cancelled VALUES (1)"), "57014");
    assert_eq!(driver.query("BEGIN; INSERT INTO cancelled VALUES (2)"), "C C");
    assert_eq!(cancel_without(group, &[3, 4], &mut driver, "COMMIT"), "57014");
    // One that comes between two statements is for neither, also after what is left of a COPY.
    assert_eq!(driver.send(b'Q', "SELECT\0").send(b'c', "").answers(), "T D C");
    group.driver();
    driver.cancel(&group.socket());
    group.driver();
    assert_eq!(driver.query("TABLE cancelled"), "T C");
}

fn a_cancellation_reaches_a_statement_that_the_master_has_not_begun(group: &Group) {
    let mut driver = group.driver();
    driver.query("BEGIN; INSERT INTO cancelled VALUES (3); SAVEPOINT s");
    for sql in ["SELECT pg_sleep(40)", "SELECT; SELECT pg_sleep(40)"] {
        let answers = cancel_without(group, &[1], &mut driver, sql);
        assert!(answers.ends_with("57014"), "{sql}: {answers}");
        assert_eq!(driver.query("ROLLBACK TO s"), "C");
    }
    assert_eq!(driver.query("COMMIT"), "C");
    assert_eq!(group.connect().ok("SELECT k FROM cancelled WHERE k = 3"), "3");
}

fn a_full_proxy_refuses_connections_and_takes_cancellations(group: &Group) {
    let mut sleeper = group.driver();
    let admitted = std::iter::repeat_with(|| group.driver()).take_while(|driver| driver.greeting != "53300");
    let others: Vec<Driver> = admitted.take(1000).inspect(|driver| assert_ne!(driver.greeting, "")).collect();
    assert!((900..1000).contains(&others.len()), "{}", others.len());
    sleeper.send(b'Q', "SELECT pg_sleep(50)\0");
    assert_eq!(sleeper.cancel_until_answered(&group.socket()), "57014");
    drop(others);
    group.await_that("the proxy has room again", || group.driver().greeting != "53300");
}
