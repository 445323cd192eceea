//! A replica's own PostgreSQL: a new cluster at each start, on a Unix socket in a folder that only its user can enter.

mod connection;

use std::fs::{self, File};
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
pub use connection::{Connection, Role};
use nix::unistd::{User, geteuid};

use crate::limits::OPEN_MAX;

/// The journal of the replica is what lasts, so the database need not. The rest keeps replicas alike.
const SETTINGS: &str = "
listen_addresses = ''
fsync = off
full_page_writes = off
synchronous_commit = off
wal_level = minimal
max_wal_senders = 0
restart_after_crash = off
default_transaction_isolation = 'repeatable read'
search_path = public
timezone = UTC
datestyle = 'iso, mdy'
max_parallel_workers_per_gather = 0
synchronize_seqscans = off
jit = off
client_min_messages = error
log_min_messages = fatal
log_min_error_statement = panic
log_checkpoints = off
";

/// How long the PostgreSQL of a replica that was killed may take to stop.
const STOP_TIME_MAX: Duration = Duration::from_secs(10);

/// A running PostgreSQL. It stops when this is dropped, or the process is killed.
pub struct Server {
    folder: PathBuf,
    programs: PathBuf,
    /// Who runs it, if we are root, which PostgreSQL refuses.
    user: Option<User>,
    /// Keeps a second replica from deleting the cluster of a running one.
    lock: File,
    /// A shell that stops the server when its input ends, which it does with this process.
    watcher: Option<Child>,
}

impl Server {
    /// Makes a cluster in `folder` and starts it. An earlier cluster there is stopped and deleted.
    pub async fn start(folder: &Path) -> Result<Self> {
        let folder = std::path::absolute(folder)?;
        let server = tokio::task::spawn_blocking(|| Self::launch(folder)).await??;
        let mut connection = Connection::open(&server.socket(), Role::Owner, "template1").await?;
        connection.run(include_str!("postgres/setup.sql")).await.context("steeldb needs PostgreSQL 15 or later")?;
        Ok(server)
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.folder.join(".s.PGSQL.5432")
    }

    fn launch(folder: PathBuf) -> Result<Self> {
        let programs = programs().context("PostgreSQL is not installed: put the folder of `postgres` on the PATH")?;
        let user = || ["postgres", "nobody"].iter().find_map(|name| User::from_name(name).ok()?);
        let user = geteuid().is_root().then(|| user().context("PostgreSQL refuses root: add a user `postgres`"));
        let user = user.transpose()?;
        fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
        let lock = File::open(&folder)?;
        let deadline = Instant::now() + STOP_TIME_MAX;
        while lock.try_lock().is_err() {
            ensure!(Instant::now() < deadline, "another replica uses {}; stop it first", folder.display());
            std::thread::sleep(Duration::from_millis(50));
        }
        let mut server = Self { folder, programs, user, lock, watcher: None };
        let (folder, data) = (&server.folder, server.folder.join("data"));
        ensure!(server.socket().as_os_str().len() < 104, "{} is too long for a socket: move it", folder.display());
        server.stop();
        fs::set_permissions(folder, fs::Permissions::from_mode(0o700))?;
        if let Some(user) = &server.user {
            chown(folder, Some(user.uid.as_raw()), Some(user.gid.as_raw()))?;
        }
        if data.exists() {
            fs::remove_dir_all(&data).with_context(|| format!("cannot delete {}", data.display()))?;
        }
        // The lock of a server that died with its machine could name a process of today.
        let _ = fs::remove_file(folder.join(".s.PGSQL.5432.lock"));
        server.call("initdb", &["--username=owner", "--auth=trust", "--locale=C", "--encoding=UTF8", "--no-sync"])?;
        // Each open transaction may hold a snapshot on one connection and run on another.
        let connections = 2 * OPEN_MAX + 32;
        let sockets = folder.display().to_string().replace('\'', "''");
        let settings =
            format!("{SETTINGS}max_connections = {connections}\nunix_socket_directories = '\"{sockets}\"'\n");
        fs::write(data.join("postgresql.auto.conf"), settings)?;
        let log = folder.join("log").display().to_string();
        server.watcher = Some(server.watch().context("cannot run /bin/sh")?);
        server.call("pg_ctl", &["start", "--wait", "--log", &log]).with_context(|| format!("see {log}"))?;
        Ok(server)
    }

    /// The watcher shares the lock, as its output, so it cannot stop the server of a later start.
    fn watch(&self) -> std::io::Result<Child> {
        let mut command = self.command(Path::new("/bin/sh"));
        command.args(["-c", r#"read -r _; exec "$0" stop --silent --wait --mode=immediate"#]);
        command.arg(self.programs.join("pg_ctl")).process_group(0);
        command.stdin(Stdio::piped()).stdout(self.lock.try_clone()?).stderr(Stdio::null()).spawn()
    }

    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.env_clear().env("PGDATA", self.folder.join("data")).current_dir("/");
        if let Some(user) = &self.user {
            command.uid(user.uid.as_raw()).gid(user.gid.as_raw());
        }
        command
    }

    fn call(&self, program: &str, arguments: &[&str]) -> Result<()> {
        let hint =
            |user: &User| format!(" (as the user {}, who must be able to reach {})", user.name, self.folder.display());
        let hint = self.user.as_ref().map(hint).unwrap_or_default();
        let output = self.command(&self.programs.join(program)).args(arguments).stdin(Stdio::null()).output();
        let output = output.with_context(|| format!("cannot run {program}{hint}"))?;
        ensure!(output.status.success(), "{program} failed{hint}: {}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(())
    }

    /// Only a server that listens is signalled: the process number in an old file may be another's by now.
    fn stop(&self) {
        if UnixStream::connect(self.socket()).is_ok()
            && let Err(error) = self.call("pg_ctl", &["stop", "--wait", "--mode=immediate"])
        {
            tracing::warn!("PostgreSQL does not stop: {error:#}");
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
        if let Some(mut watcher) = self.watcher.take() {
            let _ = watcher.kill().and_then(|()| watcher.wait());
        }
    }
}

/// The folder of PostgreSQL's programs: that of `postgres` on the PATH, or else the newest where Debian keeps them.
pub fn programs() -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let debian = versions.map(|version| version.path().join("bin")).max();
    let found = std::env::split_paths(&path).chain(debian).filter_map(|it| it.join("postgres").canonicalize().ok());
    found.filter_map(|postgres| Some(postgres.parent()?.to_owned())).find(|folder| folder.join("initdb").exists())
}
