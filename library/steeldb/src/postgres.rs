//! A replica's own PostgreSQL: a cluster on a Unix socket, in a folder that only its user can enter.

mod atomic_write;
mod clusters;
mod connection;

use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt, chown};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
pub use connection::{Connection, EXPORT, Ended, Role};
use nix::unistd::{User, geteuid};
use replica_host::disk::private;
use replicated_service::PublicKey;

use self::atomic_write::write_atomically;
use self::clusters::FORMAT_FILE;
use crate::limits::OPEN_MAX;

/// The database of the clients.
pub const DATABASE: &str = "steeldb";

/// The database of a group that still runs the protocol of release 0.2.0. It is rebuilt from the checkpoint at each
/// start.
pub const FORMER_DATABASE: &str = "steeldb_former";

/// The settings of every replica's PostgreSQL. A commit need not wait for the disk, since the replica's journal has it.
/// The other settings keep replicas alike.
const SETTINGS: &str = "
listen_addresses = ''
synchronous_commit = off
wal_level = minimal
max_wal_senders = 0
restart_after_crash = off
client_connection_check_interval = 1s
default_transaction_isolation = 'repeatable read'
search_path = public
timezone = UTC
datestyle = 'iso, mdy'
max_parallel_workers_per_gather = 0
max_parallel_maintenance_workers = 0
synchronize_seqscans = off
jit = off
max_locks_per_transaction = 512
log_min_messages = fatal
log_min_error_statement = panic
log_checkpoints = off
steeldb.now = 0
steeldb.seed = ''
steeldb.changes = 0
steeldb.catalogs = '{}'
steeldb.hints = ''
steeldb.schema = ''
steeldb.session = '{}'
steeldb.watched = '{}'
steeldb.currvals = '{}'
steeldb.rewritten = '{}'
steeldb.fields = '{}'
steeldb.generated = '{}'
steeldb.names = '{}'
steeldb.read = '{}'
steeldb.locked = '{}'
steeldb.has_rolled_back = off
";

/// The SQL that sets up a new cluster. It runs once, in `template1`.
const SETUP: [&str; 6] = [
    include_str!("postgres/setup/functions.sql"),
    include_str!("postgres/setup/changes.sql"),
    include_str!("postgres/setup/sequences.sql"),
    include_str!("postgres/setup/rows.sql"),
    include_str!("postgres/setup/reads.sql"),
    include_str!("postgres/setup/schema.sql"),
];

/// The version of the setup that this release writes into [`FORMAT_FILE`], and the only one that it opens.
const FORMAT: &str = "11\n";

/// The file that holds the log position at which the tables were found to have commits that the group lacks. It lies
/// inside the cluster, so that a new cluster starts without it.
pub(crate) const OTHER_COMMITS_FILE: &str = "data/steeldb-other-commits";

/// The file that identifies the group history (the sequence of commits since the group first began) to which the tables
/// belong. It lies outside the PostgreSQL cluster, and so survives its replacement.
const HISTORY_FILE: &str = "history";

/// The file extension of a second copy of [`HISTORY_FILE`], which identifies the group history of the tables. The copy
/// lies beside the member's data folder, so it is still there if neither that folder nor PostgreSQL's is mounted.
const NOTE_ENDING: &str = "history";

const BEGUN_ANEW: &str = "this replica has run in another history: the group has begun anew, or its folder \
                          postgres-MEMBER is another group's. If a folder is the wrong one or was not mounted, stop \
                          all replicas and correct that. If both its folders were empty, it goes by the file \
                          member-MEMBER.history, and has no tables of that history. Otherwise dump them as \"Dump one \
                          replica\" in steeldb's README says: they may be in postgres-MEMBER/data.replaced-N. To go on \
                          without them, stop the replica and move only the folder postgres-MEMBER away";

const SILENT: &str = "its PostgreSQL does not answer; see whether its processes are stopped, or its machine lacks \
                      memory or waits for a disk. If that cannot be mended, kill them, and start this replica again";

/// How long the PostgreSQL of a replica that was killed may take to stop.
const STOP_TIME_MAX: Duration = Duration::from_secs(10);

/// How long the `initdb` of a replica that was killed may take to finish.
const MAKING_TIME_MAX: Duration = Duration::from_secs(120);

/// A running PostgreSQL server. It stops when this value is dropped or the process is killed.
pub struct Server {
    folder: PathBuf,
    programs: PathBuf,
    /// The user who runs PostgreSQL if this process is root, because PostgreSQL refuses to run as root.
    user: Option<User>,
    /// The open and locked folder of this server. The lock keeps a second replica from stopping the PostgreSQL of a
    /// running one.
    lock: File,
    /// The open folder of the running cluster. An operator may move the folder, so its path is not used to stop the
    /// server.
    data: Option<File>,
    /// A shell that stops the server when its standard input closes, which happens when this process ends.
    watcher: Option<Child>,
    /// The path of `member-N.history`, the outside copy of the file that identifies the tables' group history, and the
    /// member's key. The key is written first in that file, because the file can outlast its group.
    note: Option<(PathBuf, String)>,
    is_dropped: Arc<AtomicBool>,
    /// Whether PostgreSQL's answer to the last health probe is overdue.
    is_silent: Arc<AtomicBool>,
    /// Whether the tables come from the same history of commits as the group's state. Set once the replicated state has
    /// named its history.
    is_same_history: Arc<OnceLock<bool>>,
}

impl Server {
    /// Starts the cluster in `folder`, and first makes one if there is none.
    pub async fn start(folder: &Path) -> Result<Self> {
        Self::start_with(folder, None).await
    }

    /// Starts the PostgreSQL cluster that belongs to the member's data folder `member`. If that folder is empty, a new
    /// cluster starts, and any earlier cluster is set aside.
    pub async fn start_for(folder: &Path, member: &Path, key: PublicKey) -> Result<Self> {
        Self::start_with(folder, Some((std::path::absolute(member)?, key))).await
    }

    async fn start_with(folder: &Path, member: Option<(PathBuf, PublicKey)>) -> Result<Self> {
        let folder = std::path::absolute(folder)?;
        let server = tokio::task::spawn_blocking(move || Self::launch(folder, member.as_ref())).await??;
        if !server.folder.join(FORMAT_FILE).try_exists()? {
            server.set_up().await.context("steeldb needs PostgreSQL 15 or later")?;
        }
        clusters::end_making(&server.folder)?;
        Ok(server)
    }

    async fn set_up(&self) -> Result<()> {
        Connection::open(&self.socket(), Role::Owner, "template1").await?.run(&SETUP.concat()).await?;
        let mut owner = Connection::open(&self.socket(), Role::Owner, "postgres").await?;
        owner.run("SET synchronous_commit = on").await?;
        create_database(&mut owner, DATABASE, "OWNER client").await?;
        write_atomically(&self.folder.join(FORMAT_FILE), FORMAT.as_bytes())
    }

    /// Waits until PostgreSQL stops unexpectedly, and probes it meanwhile. Without this, an idle replica would notice
    /// neither the server's end nor that it [has stopped answering](Self::silence).
    pub fn stopped(&self) -> impl Future<Output = anyhow::Error> + use<> {
        let (socket, log, is_dropped) = (self.socket(), self.folder.join("log"), Arc::clone(&self.is_dropped));
        let is_silent = Arc::clone(&self.is_silent);
        async move {
            // Reconnect when the connection breaks, since an operator may have ended only this connection.
            while let Ok(mut idle) =
                noting_silence(&is_silent, Connection::open(&socket, Role::Owner, "postgres")).await
            {
                // Check the socket's file too. A cleaner of old files may delete it, and an open connection would not
                // notice.
                while socket.exists() && !matches!(tokio::time::timeout(POLL_INTERVAL, idle.next()).await, Ok(Err(_))) {
                    // This probe needs no new connection, and no lock that a client or a state transfer could hold.
                    if noting_silence(&is_silent, idle.run("SELECT")).await.is_err() {
                        break;
                    }
                }
            }
            if is_dropped.load(Ordering::SeqCst) {
                std::future::pending::<()>().await;
            }
            anyhow::anyhow!(
                "its PostgreSQL has stopped, or lost its socket: see {}, and start this replica again",
                log.display()
            )
        }
    }

    /// A health check that reports a problem while PostgreSQL does not answer the probe of [`Self::stopped`].
    pub fn silence(&self) -> impl Fn() -> Option<&'static str> + use<> {
        let is_silent = Arc::clone(&self.is_silent);
        move || is_silent.load(Ordering::Relaxed).then_some(SILENT)
    }

    pub(crate) fn silence_flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.is_silent)
    }

    /// Fails if the tables come from another history of commits than the group's, which `history` identifies. Otherwise
    /// records that id. Members that have all lost their folders begin a new history, and would serve an empty database
    /// as if all were well.
    pub(crate) fn check_history(&self, history: &[u8]) -> Result<()> {
        let path = self.folder.join(HISTORY_FILE);
        match fs::read(&path) {
            Ok(known) if !known.is_empty() => {
                self.is_same_history.get_or_init(|| known == history);
                ensure!(known == history, "{BEGUN_ANEW}");
            }
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(error).with_context(|| format!("cannot read {}", path.display()));
            }
            _ => write_atomically(&path, history)?,
        }
        // Keep a copy of the history's id outside the replica's folders. Only warn if it cannot be written, because the
        // group's folder may be read-only.
        if let Some((note, key)) = &self.note
            && let content = [key.as_bytes(), history].concat()
            && !fs::read(note).is_ok_and(|noted| noted == content)
            && let Err(error) = write_atomically(note, &content)
        {
            tracing::warn!("a start with neither of this replica's folders mounted would not be noticed: {error:#}");
        }
        clusters::end_trial(&self.folder)
    }

    /// Restores the id of the tables' group history from `member-N.history` if both of the replica's folders are empty,
    /// so that the replica expects the history in which it last ran. Nothing is restored for a replica that lacks only
    /// its tables: its journal names the history, and that is how an operator accepts a new history.
    fn recall_history(&self, member: &Path) -> Result<()> {
        let Some((note, key)) = &self.note else { return Ok(()) };
        let path = self.folder.join(HISTORY_FILE);
        if path.try_exists()? || !replicated_service::is_empty_folder(member)? {
            return Ok(());
        }
        let noted = match fs::read(note) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            noted => noted.with_context(|| format!("cannot read {}", note.display()))?,
        };
        noted.strip_prefix(key.as_bytes()).map_or(Ok(()), |history| write_atomically(&path, history))
    }

    /// Whether the tables are known to come from another history of commits than the one that `history` identifies.
    pub(crate) fn has_other_history(&self, history: &[u8]) -> bool {
        fs::read(self.folder.join(HISTORY_FILE)).is_ok_and(|known| !known.is_empty() && known != history)
    }

    /// Records that the tables at `version` have commits that the group lacks. A later start may be unable to find that
    /// out, since the other members prune their logs.
    pub(crate) fn note_other_commits(&self, version: u64) -> Result<()> {
        write_atomically(&self.folder.join(OTHER_COMMITS_FILE), version.to_string().as_bytes())
    }

    /// The log position at which the tables were last found to have commits that the group lacks, if they ever were.
    pub(crate) fn other_commits(&self) -> Result<Option<u64>> {
        let path = self.folder.join(OTHER_COMMITS_FILE);
        let noted = match fs::read_to_string(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            noted => noted.with_context(|| format!("cannot read {}", path.display()))?,
        };
        noted.parse::<u64>().map(Some).with_context(|| format!("{} is damaged", path.display()))
    }

    /// A health check that reports a problem while the tables come from some history of commits, and the group's state
    /// has not named that same history. It is meaningful only for a replica that keeps up: its group has then begun
    /// anew and executed nothing yet, and the first operation will stop the replica.
    pub fn missing_history(&self) -> impl Fn() -> Option<&'static str> + use<> {
        let has_history = fs::metadata(self.folder.join(HISTORY_FILE)).is_ok_and(|file| file.len() > 0);
        let is_same = Arc::clone(&self.is_same_history);
        move || (has_history && is_same.get() != Some(&true)).then_some(BEGUN_ANEW)
    }

    /// A check that returns the cause and the remedy once the group's state has named another history of commits than
    /// the one that the tables come from.
    pub fn other_history(&self) -> impl Fn() -> Option<&'static str> + use<> {
        let is_same = Arc::clone(&self.is_same_history);
        move || (is_same.get() == Some(&false)).then_some(BEGUN_ANEW)
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.folder.join(SOCKET_FILE)
    }

    fn launch(folder: PathBuf, member: Option<&(PathBuf, PublicKey)>) -> Result<Self> {
        let note = member.map(|(member, key)| (member.with_extension(NOTE_ENDING), key.to_string()));
        let member = member.map(|(member, _)| member.as_path());
        let (path, major) =
            (std::env::var_os("PATH").unwrap_or_default(), fs::read_to_string(folder.join("data/PG_VERSION")));
        let programs = find_programs(&path, Path::new(DEBIAN_RELEASES), major.ok().as_deref());
        let programs = programs.context("PostgreSQL is not installed: put the folder of `postgres` on the PATH")?;
        let user = || ["postgres", "nobody"].iter().find_map(|name| User::from_name(name).ok()?);
        let user = geteuid().is_root().then(|| user().context("PostgreSQL refuses root: add a user `postgres`"));
        let user = user.transpose()?;
        private::create_searchable_folder(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
        let lock = File::open(&folder)?;
        let deadline = Instant::now() + if clusters::is_unfinished(&folder) { MAKING_TIME_MAX } else { STOP_TIME_MAX };
        while lock.try_lock().is_err() {
            ensure!(
                Instant::now() < deadline,
                "another replica uses {}; stop it first. If it was killed, wait for its initdb or PostgreSQL to end",
                folder.display()
            );
            std::thread::sleep(Duration::from_millis(50));
        }
        clusters::check_origin(&folder)?;
        if let Some(user) = &user {
            clusters::check_owner(&folder, user.uid.as_raw())?;
        }
        let mut server = Self {
            folder,
            programs,
            user,
            lock,
            data: None,
            watcher: None,
            note,
            is_dropped: Arc::default(),
            is_silent: Arc::default(),
            is_same_history: Arc::default(),
        };
        let (folder, data) = (&server.folder, server.folder.join("data"));
        ensure!(server.socket().as_os_str().len() < 104, "{} is too long for a socket: move it", folder.display());
        if let Ok(earlier) = File::open(&data) {
            server.stop(earlier);
        }
        fs::set_permissions(folder, fs::Permissions::from_mode(0o700))?;
        if let Some(user) = &server.user {
            chown(folder, Some(user.uid.as_raw()), Some(user.gid.as_raw()))?;
        }
        if let Some(member) = member {
            clusters::undo_other_trial(folder, member)?;
            server.recall_history(member)?;
        }
        // Remove stale lock files. After a crash of the machine, the process id in them may belong to another process.
        let _ = fs::remove_file(folder.join(".s.PGSQL.5432.lock"));
        if is_served(&data) == Some(false) {
            fs::remove_file(data.join(LOCK_FILE))?;
        }
        let format = match fs::read_to_string(folder.join(FORMAT_FILE)) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
            format => Some(format?),
        };
        ensure!(
            format.as_ref().is_none_or(|it| it == FORMAT),
            "{} has another format; run the release that has made it",
            data.display()
        );
        let entries = fs::read_dir(folder)?.flatten();
        for left in entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(clusters::REPLACED)) {
            tracing::warn!(
                "{} has tables that an earlier start set aside. They may be the last with some commits, so see \
                 \"Dump one replica\" in steeldb's README before you delete it",
                left.path().display()
            );
        }
        // If the member's data folder is empty, set the tables aside and start with new ones. Deleting or emptying that
        // folder is how an operator has the tables replaced.
        let mut has_cluster = format.is_some();
        if let Some(member) = member.filter(|_| has_cluster)
            && replicated_service::is_empty_folder(member)?
        {
            clusters::begin_trial(folder, member)?;
            has_cluster = false;
        }
        if !has_cluster {
            clusters::begin_making(folder)?;
            // `initdb` outlives a replica that is killed. It inherits the lock on the cluster's folder as its standard
            // input, so that the next start waits for it.
            let arguments = ["--username=owner", "--auth=trust", "--locale=C", "--encoding=UTF8"];
            server.call("initdb", &arguments, server.lock.try_clone()?.into())?;
            clusters::mark_if_on_trial(folder)?;
        }
        // Allow two PostgreSQL connections for each open transaction, which may hold a snapshot on one and run on
        // another.
        let connections = 2 * OPEN_MAX + 32;
        let sockets = folder.display().to_string().replace('\'', "''");
        let settings =
            format!("{SETTINGS}max_connections = {connections}\nunix_socket_directories = '\"{sockets}\"'\n");
        fs::write(data.join("postgresql.auto.conf"), settings)?;
        let log = folder.join("log").display().to_string();
        let data = File::open(&data).with_context(|| format!("cannot read {}", data.display()))?;
        server.watcher = Some(server.watch(&data).context("cannot run /bin/sh")?);
        server.data = Some(data);
        server
            .call("pg_ctl", &["start", "--wait", "--timeout=3600", "--log", &log], Stdio::null())
            .with_context(|| format!("see {log}"))?;
        Ok(server)
    }

    /// Starts the shell that stops the server when this process ends. The shell inherits the lock on the server's
    /// folder as its standard output, so it cannot stop the server of a later start. It holds `data` as its standard
    /// error, and ignores the stray signals that a service manager sends to all processes of a replica.
    fn watch(&self, data: &File) -> std::io::Result<Child> {
        let mut command = self.command(Path::new("/bin/sh"));
        command.args(["-c", r#"trap '' HUP USR1 USR2; read -r _; exec "$0" stop --silent --wait --mode=immediate"#]);
        command.arg(self.programs.join("pg_ctl")).env("PGDATA", "/proc/self/fd/2").process_group(0);
        command.stdin(Stdio::piped()).stdout(self.lock.try_clone()?).stderr(data.try_clone()?).spawn()
    }

    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.env_clear().env("PGDATA", self.folder.join("data")).current_dir("/");
        if let Some(user) = &self.user {
            command.uid(user.uid.as_raw()).gid(user.gid.as_raw());
        }
        command
    }

    fn call(&self, program: &str, arguments: &[&str], input: Stdio) -> Result<()> {
        let hint =
            |user: &User| format!(" (as the user {}, who must be able to reach {})", user.name, self.folder.display());
        let hint = self.user.as_ref().map(hint).unwrap_or_default();
        let output = self.command(&self.programs.join(program)).args(arguments).stdin(input).output();
        let output = output.with_context(|| format!("cannot run {program}{hint}"))?;
        ensure!(output.status.success(), "{program} failed{hint}: {}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(())
    }

    /// Stops the server of the cluster `data`, but only if it is known to run. The process id in an old lock file may
    /// belong to another process.
    fn stop(&self, data: File) {
        let path = |folder: &File| PathBuf::from(format!("/proc/self/fd/{}", folder.as_raw_fd()));
        let arguments = ["stop", "--wait", "--mode=fast", "--pgdata=/proc/self/fd/0"];
        if (UnixStream::connect(path(&self.lock).join(SOCKET_FILE)).is_ok() || is_served(&path(&data)) == Some(true))
            && let Err(error) = self.call("pg_ctl", &arguments, data.into())
        {
            tracing::warn!("PostgreSQL does not stop: {error:#}");
        }
    }
}

/// Awaits `answer`, and sets `is_silent` while it is overdue. Polls are counted instead of time, so that a pause of
/// this process is not blamed on PostgreSQL.
async fn noting_silence<T>(is_silent: &AtomicBool, answer: impl Future<Output = T>) -> T {
    let (mut answer, mut polls) = (std::pin::pin!(answer), 0_u32);
    loop {
        if let Ok(answer) = tokio::time::timeout(POLL_INTERVAL, &mut answer).await {
            is_silent.store(false, Ordering::Relaxed);
            return answer;
        }
        polls = polls.saturating_add(1);
        is_silent.store(polls >= POLLS_UNTIL_SILENT, Ordering::Relaxed);
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.is_dropped.store(true, Ordering::SeqCst);
        if let Some(data) = self.data.take() {
            self.stop(data);
        }
        if let Some(mut watcher) = self.watcher.take() {
            let _ = watcher.kill().and_then(|()| watcher.wait());
        }
    }
}

/// Makes an empty database, in place of any earlier one of this name.
pub async fn create_database(owner: &mut Connection, name: &str, options: &str) -> Result<()> {
    drop_database(owner, name).await?;
    owner.run(&format!("CREATE DATABASE {name} {options}")).await?;
    owner.run(&format!("REVOKE TEMPORARY ON DATABASE {name} FROM PUBLIC, client")).await.map(drop)
}

pub async fn drop_database(owner: &mut Connection, name: &str) -> Result<()> {
    owner.run(&format!("DROP DATABASE IF EXISTS {name} WITH (FORCE)")).await.map(drop)
}

/// Whether the process named in the cluster's lock file serves that cluster. `None` if that is unknown. A server that
/// was killed stays a zombie until it is reaped, which a container's first process may never do. After a reboot, its id
/// belongs to another process.
fn is_served(data: &Path) -> Option<bool> {
    let process = fs::read_to_string(data.join(LOCK_FILE)).ok()?.lines().next()?.parse().ok()?;
    let identity = |folder: &Path| fs::metadata(folder).ok().map(|it| (it.dev(), it.ino()));
    Some(
        process_state(process) != Some('Z') && identity(Path::new(&format!("/proc/{process}/cwd")))? == identity(data)?,
    )
}

const SOCKET_FILE: &str = ".s.PGSQL.5432";
const LOCK_FILE: &str = "postmaster.pid";

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// After this many polls without an answer, PostgreSQL counts as silent. That is as long as `replicated-service` lets a
/// service lag before it reports trouble.
const POLLS_UNTIL_SILENT: u32 = 5;

/// The state letter of a process in `/proc/PID/stat`, such as `R` or `Z`.
pub fn process_state(process: u32) -> Option<char> {
    fs::read_to_string(format!("/proc/{process}/stat")).ok()?.rsplit_once(") ")?.1.chars().next()
}

/// The folder of PostgreSQL's programs: that of `postgres` on the PATH, or else the newest where Debian keeps them.
pub fn programs() -> Option<PathBuf> {
    find_programs(&std::env::var_os("PATH").unwrap_or_default(), Path::new(DEBIAN_RELEASES), None)
}

/// Finds the folder of PostgreSQL's programs, on `path` or else below `releases`. There it prefers the cluster's
/// `major` release, even if an upgrade of the system has installed a newer one.
fn find_programs(path: &OsStr, releases: &Path, major: Option<&str>) -> Option<PathBuf> {
    let newest = fs::read_dir(releases).into_iter().flatten().flatten().map(|release| release.path()).max();
    let debian = major.map(|major| releases.join(major.trim())).into_iter().chain(newest).map(|it| it.join("bin"));
    let found = std::env::split_paths(path).chain(debian).filter_map(|it| it.join("postgres").canonicalize().ok());
    found.filter_map(|postgres| Some(postgres.parent()?.to_owned())).find(|folder| folder.join("initdb").exists())
}

const DEBIAN_RELEASES: &str = "/usr/lib/postgresql";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_keeps_its_release_when_a_newer_one_is_installed() {
        let releases = tempfile::tempdir().unwrap();
        let bin = |major: &str| releases.path().canonicalize().unwrap().join(major).join("bin");
        for major in ["15", "17"] {
            fs::create_dir_all(bin(major)).unwrap();
            ["postgres", "initdb"].iter().for_each(|program| fs::write(bin(major).join(program), "").unwrap());
        }
        let found = [Some("15\n"), Some("16\n"), None].map(|it| find_programs("/none".as_ref(), releases.path(), it));
        assert_eq!(found, ["15", "17", "17"].map(|major| Some(bin(major))));
    }
}
