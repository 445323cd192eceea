//! Programs whose output has lost its reader, or has one that does not read, that get stray signals, or whose
//! folder is moved.

use std::fs;
use std::io::{self, PipeWriter};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use replicated_service::LocalGroup;

use crate::driver::Driver;
use crate::support::{STEELDB, await_that, programs, work_folder};

#[test]
fn a_closed_output_changes_no_exit_code() {
    let (work, (_, closed)) = (tempfile::tempdir().unwrap(), io::pipe().unwrap());
    assert_eq!(Process::start(work.path(), "key", &["1"], &closed).code(), Some(0));
    assert_eq!(Process::start(work.path(), "replica", &["1"], &closed).code(), Some(1), "there is no group");
}

#[test]
fn a_replica_and_a_proxy_serve_and_stop_despite_stray_signals_and_an_output_that_is_closed_or_full() {
    if programs().is_none() {
        return skips::missing("steeldb: PostgreSQL 15 or later is not installed");
    }
    let work = work_folder();
    let (folder, socket) = (work.path().join("group"), work.path().join(".s.PGSQL.5432"));
    let _ports = LocalGroup::create(&folder, 1).unwrap();
    let ((_, closed), (_unread, full)) = (io::pipe().unwrap(), io::pipe().unwrap());
    let mut filling = full.try_clone().unwrap();
    std::thread::spawn(move || io::copy(&mut io::repeat(b'\n'), &mut filling));
    for output in [closed, full] {
        let replica = Process::start(&folder, "replica", &["1"], &output);
        let proxy = Process::start_proxy(&folder, &socket, &output);
        let hang_up = fs::File::open("/dev/tty").is_err().then_some(Signal::SIGHUP);
        for stray in [Signal::SIGUSR1, Signal::SIGUSR2, Signal::SIGXFSZ].into_iter().chain(hang_up) {
            proxy.signal(stray);
            replica.signal(stray);
        }
        assert_eq!(Driver::connect(&socket, "").query("SELECT 1"), "T D C");
        for process in [proxy, replica] {
            process.signal(Signal::SIGTERM);
            assert_eq!(process.code(), Some(0));
        }
        await_that("PostgreSQL stops", || !folder.join("postgres-1/data/postmaster.pid").exists());
    }
}

#[test]
fn postgresql_stops_with_its_replica_after_the_folder_was_moved() {
    if programs().is_none() {
        return skips::missing("steeldb: PostgreSQL 15 or later is not installed");
    }
    let (work, (_, closed)) = (work_folder(), io::pipe().unwrap());
    let (folder, moved) = (work.path().join("group"), work.path().join("moved"));
    let _ports = LocalGroup::create(&folder, 1).unwrap();
    let (socket, lock) = (work.path().join(".s.PGSQL.5432"), moved.join("postgres-1/data/postmaster.pid"));
    let start = || {
        let replica = Process::start(&folder, "replica", &["1"], &closed);
        let _proxy = Process::start_proxy(&folder, &socket, &closed);
        replica
    };

    let replica = start();
    fs::rename(&folder, &moved).unwrap();
    assert_eq!(replica.code(), Some(1));
    await_that("the replica stops PostgreSQL", || !lock.exists());

    fs::rename(&moved, &folder).unwrap();
    let replica = start();
    replica.signal(Signal::SIGSTOP);
    fs::rename(&folder, &moved).unwrap();
    drop(replica);
    await_that("PostgreSQL stops when the replica is killed", || !lock.exists());
}

/// It is killed when this is dropped.
struct Process(Child);

impl Process {
    fn start(folder: &Path, command: &str, arguments: &[&str], output: &PipeWriter) -> Self {
        let mut steeldb = Command::new(STEELDB);
        steeldb.arg(command).arg(folder).args(arguments).env("RUST_LOG", "info");
        Self(steeldb.stdout(output.try_clone().unwrap()).stderr(output.try_clone().unwrap()).spawn().unwrap())
    }

    /// Waits until it serves.
    fn start_proxy(folder: &Path, socket: &Path, output: &PipeWriter) -> Self {
        let options = ["--socket", socket.parent().unwrap().to_str().unwrap(), "--patience=60"];
        let proxy = Self::start(folder, "proxy", &options, output);
        await_that("the proxy listens", || UnixStream::connect(socket).is_ok());
        await_that("the proxy has started", || Driver::connect(socket, "").greeting != "57P03");
        proxy
    }

    fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.0.id() as i32), signal).unwrap();
    }

    fn code(mut self) -> Option<i32> {
        await_that("it ends", || self.0.try_wait().unwrap().is_some());
        self.0.wait().unwrap().code()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}
