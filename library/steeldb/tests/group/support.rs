//! The processes of a group, and `psql` as a connection that a test can talk to.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use replicated_service::{Client, LocalGroup};
use skips::deadline::{InTime as _, Watchdog};
use tempfile::TempDir;

use crate::driver::Driver;

pub const STEELDB: &str = env!("CARGO_BIN_EXE_steeldb");

/// Enough for a very busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// The proxies, by their numbers among the processes, which are their ports too.
pub const PROXY: u32 = 5432;
pub const PROXY_TO_ALL: u32 = 5433;

pub struct Group {
    /// The members that run, and the proxies.
    processes: BTreeMap<u32, Child>,
    programs: PathBuf,
    work: TempDir,
    /// Keeps the members' ports from other tests.
    _ports: Option<LocalGroup>,
}

impl Group {
    /// `None` without PostgreSQL 15 or later.
    pub fn start() -> Option<Self> {
        Self::start_after(|group| drop(group.command("init", &["--checkpoint-interval=20"]).unwrap()))
    }

    /// Starts a group on the folder in this archive.
    pub fn start_from(mut archive: &[u8]) -> Option<Self> {
        Self::start_after(|group| {
            let mut tar = Vec::new();
            lzma_rs::xz_decompress(&mut archive, &mut tar).unwrap();
            tar::Archive::new(&tar[..]).unpack(&group.work).unwrap();
            fs::rename(group.work.path().join("steeldb"), group.folder()).unwrap();
            // A replica that runs as root starts PostgreSQL as the user `postgres`.
            let clusters = (1..=4).map(|member| group.postgres(member)).filter(|folder| folder.exists());
            for cluster in clusters.filter(|_| nix::unistd::geteuid().is_root()) {
                let chown = Command::new("chown").args(["-R", "postgres:"]).arg(cluster).output_in_time().unwrap();
                assert!(chown.status.success(), "{chown:?}");
            }
        })
    }

    fn start_after(fill: impl FnOnce(&Self)) -> Option<Self> {
        let programs = programs()?;
        // One case fills a proxy with connections, for which the usual 1,024 files are too few.
        let (files, files_max) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
        setrlimit(Resource::RLIMIT_NOFILE, files.max(4096).min(files_max), files_max).unwrap();
        let mut group = Self { processes: BTreeMap::new(), programs, work: work_folder(), _ports: None };
        fill(&group);
        group._ports = Some(claim_ports(&group.folder()));
        (1..=4).for_each(|member| group.start_replica(member));
        group.start_proxy(PROXY, "--masters=one");
        group.start_proxy(PROXY_TO_ALL, "--masters=all");
        group.await_listeners();
        Some(group)
    }

    pub fn start_proxy(&mut self, proxy: u32, option: &str) {
        let (sockets, port) = (self.work.path().display().to_string(), proxy.to_string());
        self.spawn(proxy, "proxy", &["--socket", &sockets, "--port", &port, "--patience=60", option]);
    }

    pub fn await_listeners(&self) {
        self.await_that("all listen", || self.processes.keys().all(|it| self.log(*it).contains("is ready")));
    }

    /// Runs one of PostgreSQL's programs on the cluster of a member that is stopped. `DATA` stands for its folder.
    pub fn on_cluster(&self, member: u32, program: &str, arguments: &[&str], input: &str) {
        let (data, file) = (self.postgres(member).join("data"), self.work.path().join("input"));
        fs::write(&file, input).unwrap();
        let (owner, mut command) = (fs::metadata(&data).unwrap(), Command::new(self.programs.join(program)));
        command.uid(owner.uid()).gid(owner.gid()).current_dir("/");
        command.args(arguments.iter().map(|it| it.replace("DATA", data.to_str().unwrap())));
        let output = command.answer_in_time(File::open(file).unwrap().into()).unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    pub fn folder(&self) -> PathBuf {
        self.work.path().join("group")
    }

    pub fn start_replica(&mut self, member: u32) {
        self.spawn(member, "replica", &[&member.to_string(), "--metrics=127.0.0.1:0"]);
    }

    /// The answer of a replica's HTTP server, with its head.
    pub fn http(&self, member: u32, path: &str) -> Option<String> {
        let log = self.log(member);
        let mut stream = TcpStream::connect(log.split("metrics are on ").nth(1)?.lines().next()?).ok()?;
        write!(stream, "GET {path} HTTP/1.0\r\n\r\n").ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok().map(|_| answer)
    }

    pub fn await_health(&self) {
        for member in self.members() {
            let is_healthy = || self.http(member, "/healthz").is_some_and(|answer| answer.ends_with("\nok\n"));
            self.await_that(&format!("member {member} is healthy"), is_healthy);
        }
    }

    /// Starts a replica that waits to be added, and gives the argument that adds it.
    pub fn start_newcomer(&mut self, member: u32) -> String {
        let key = self.command("key", &[&member.to_string()]).unwrap();
        // Below the ports that the system gives out.
        let ports = 20_000 + (std::process::id() % 10_000) as u16..32_000;
        let mut addresses = ports.map(|port| format!("127.0.0.1:{port}"));
        let address = addresses.find(|address| TcpListener::bind(address).is_ok()).unwrap();
        self.spawn(member, "replica", &[&member.to_string(), "--listen", &address, "--metrics=127.0.0.1:0"]);
        self.await_that("the newcomer listens", || self.log(member).contains("is ready"));
        format!("{member},{address},{}", key.trim())
    }

    /// Runs the program to its end, and gives its output or its complaint.
    pub fn command(&self, command: &str, arguments: &[&str]) -> Result<String, String> {
        let output = Command::new(STEELDB).arg(command).arg(self.folder()).args(arguments).output_in_time().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    }

    /// As the folder lists them.
    pub fn members(&self) -> Vec<u32> {
        LocalGroup::open(self.folder()).unwrap().membership().members().iter().map(|member| member.id).collect()
    }

    fn spawn(&mut self, process: u32, command: &str, arguments: &[&str]) {
        let log = File::create(self.work.path().join(format!("{process}.log"))).unwrap();
        let mut steeldb = Command::new(STEELDB);
        steeldb.arg(command).arg(self.folder()).args(arguments).env("RUST_LOG", "info").stderr(log);
        self.processes.insert(process, steeldb.spawn().unwrap());
    }

    /// Its PostgreSQL must follow by itself.
    pub fn kill(&mut self, member: u32) {
        self.end(member, Signal::SIGKILL);
    }

    /// Its replica must follow by itself.
    pub fn kill_postgresql(&mut self, member: u32) {
        kill(self.postmaster(member), Signal::SIGKILL).unwrap();
        self.await_failure(member);
    }

    pub fn postmaster(&self, member: u32) -> Pid {
        let lock = fs::read_to_string(self.postgres(member).join("data/postmaster.pid")).unwrap();
        Pid::from_raw(lock.lines().next().unwrap().parse().unwrap())
    }

    pub fn await_failure(&mut self, member: u32) {
        let replica = self.processes.get_mut(&member).unwrap();
        await_that("the replica ends", || replica.try_wait().unwrap().is_some());
        assert!(!self.processes.remove(&member).unwrap().wait().unwrap().success());
    }

    pub fn restart_all(&mut self) {
        self.members().into_iter().for_each(|member| self.end(member, Signal::SIGTERM));
        self.members().into_iter().for_each(|member| self.start_replica(member));
    }

    pub fn signal(&self, process: u32, signal: Signal) {
        kill(Pid::from_raw(self.processes[&process].id() as i32), signal).unwrap();
    }

    pub fn end(&mut self, member: u32, signal: Signal) {
        let mut child = self.processes.remove(&member).unwrap();
        kill(Pid::from_raw(child.id() as i32), signal).unwrap();
        let _watchdog = Watchdog::of(&child);
        child.wait().unwrap();
        self.await_that("PostgreSQL stops", || !self.postgres(member).join("data/postmaster.pid").exists());
    }

    /// Deletes a member's folder `member` or `postgres`.
    pub fn wipe(&self, member: u32, folder: &str) {
        fs::remove_dir_all(self.folder().join(format!("{folder}-{member}"))).unwrap();
    }

    /// Deletes what is in a member's folder, as one must where that is a mount point.
    pub fn empty(&self, member: u32) {
        self.wipe(member, "member");
        fs::create_dir_all(self.folder().join(format!("member-{member}/lost+found"))).unwrap();
    }

    pub fn stable_checkpoint(&self, member: u32) -> Option<u64> {
        let files = std::fs::read_dir(self.folder().join(format!("member-{member}/group-0/checkpoints"))).unwrap();
        files.flatten().filter_map(|file| file.file_name().to_str()?.strip_prefix("stable-")?.parse().ok()).max()
    }

    pub fn postgres(&self, member: u32) -> PathBuf {
        self.folder().join(format!("postgres-{member}"))
    }

    pub fn log(&self, process: u32) -> String {
        fs::read_to_string(self.work.path().join(format!("{process}.log"))).unwrap_or_default()
    }

    /// Waits until a statement waits for this kind of event at the first master.
    pub fn await_waiting(&self, event: &str) {
        let sql =
            format!("SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = '{event}' AND usename = 'client'");
        self.await_that("a statement waits", || {
            self.behind_the_protocol(1, &sql).is_some_and(|count| count.trim() != "0")
        });
    }

    /// The master, by the outcome of an empty operation.
    pub fn master(&self) -> u32 {
        let ask = async { self.connect_directly().await.invoke(Vec::new()).await.unwrap() };
        <steeldb::messages::Outcome as prost::Message>::decode(tokio::runtime::Runtime::new().unwrap().block_on(ask))
            .unwrap()
            .master
    }

    pub fn master_changes(&self) -> usize {
        self.log(4).matches("is master now").count()
    }

    fn client(&self, program: &str, sockets: &Path) -> Command {
        let mut command = Command::new(self.programs.join(program));
        command.env_clear().env("PGHOST", sockets).env("PGUSER", "owner").env("PGDATABASE", "steeldb");
        command
    }

    pub fn connect(&self) -> Psql {
        self.connect_to(PROXY)
    }

    pub fn driver(&self) -> Driver {
        Driver::connect(&self.socket(), "")
    }

    pub fn socket(&self) -> PathBuf {
        self.work.path().join(format!(".s.PGSQL.{PROXY}"))
    }

    pub fn connect_to(&self, proxy: u32) -> Psql {
        Psql::start(self.client("psql", self.work.path()).env("PGPORT", proxy.to_string()))
    }

    /// To one member's PostgreSQL, as its operator could.
    pub fn connect_behind_the_protocol(&self, member: u32) -> Psql {
        Psql::start(&mut self.client("psql", &self.postgres(member)))
    }

    /// A client beside the proxy.
    pub async fn connect_directly(&self) -> Client {
        let config = LocalGroup::open(self.folder()).unwrap().client().unwrap();
        let client = Client::connect(config.timeout(TIMEOUT)).await.unwrap();
        // It waits for the members beyond a quorum.
        steeldb::Proxy::start(client.clone(), TIMEOUT, steeldb::Masters::One).await;
        client
    }

    /// Runs one of PostgreSQL's programs through the proxy, and gives its output or its complaint.
    pub fn tool(&self, program: &str, arguments: &[&str], input: &str) -> Result<String, String> {
        let file = self.work.path().join("input");
        fs::write(&file, input).unwrap();
        let output = self
            .client(program, self.work.path())
            .args(arguments)
            .answer_in_time(File::open(file).unwrap().into())
            .unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    }

    pub fn pgbench(&self, script: &str, arguments: &[&str]) {
        let file = self.work.path().join("script.sql");
        fs::write(&file, script).unwrap();
        let output =
            self.client("pgbench", self.work.path()).arg("-nf").arg(file).args(arguments).output_in_time().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// Runs SQL in one member's PostgreSQL, as its operator could.
    pub fn behind_the_protocol(&self, member: u32, sql: &str) -> Option<String> {
        let output = self.client("psql", &self.postgres(member)).args(["-XAtc", sql]).output_in_time().unwrap();
        output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
    }

    pub fn await_equal_tables(&self) {
        let sql = "SELECT md5((SELECT string_agg(a::text, '' ORDER BY k) FROM accounts a) \
                   || (SELECT string_agg(n::text, '' ORDER BY k) FROM notes n) || (to_regclass('undone') IS NULL))";
        self.await_equal(sql);
    }

    /// Waits until each member's own PostgreSQL gives the value that the group gives.
    pub fn await_equal(&self, sql: &str) {
        let expected = self.connect().ok(sql);
        for member in self.members() {
            let is_equal = || self.behind_the_protocol(member, sql).is_some_and(|found| found.trim() == expected);
            self.await_that(&format!("member {member} has the tables of the group"), is_equal);
        }
    }

    pub fn await_that(&self, what: &str, holds: impl FnMut() -> bool) {
        await_that(what, holds);
    }
}

/// A new folder that the user who runs PostgreSQL can enter, with a path that is short enough for a socket.
pub fn work_folder() -> TempDir {
    let is_open = |folder: &Path| fs::metadata(folder).is_ok_and(|it| it.mode() & 0o001 != 0);
    let usual = std::env::temp_dir();
    let suits = usual.is_absolute() && usual.as_os_str().len() <= 10 && usual.ancestors().all(is_open);
    let work = tempfile::tempdir_in(if suits { &usual } else { Path::new("/tmp") }).unwrap();
    fs::set_permissions(&work, fs::Permissions::from_mode(0o755)).unwrap();
    work
}

/// The folder of PostgreSQL's programs, if they are of version 15 or later.
pub fn programs() -> Option<PathBuf> {
    let programs =
        steeldb::programs().filter(|folder| ["psql", "pgbench"].iter().all(|it| folder.join(it).exists()))?;
    (major_version(&programs)? >= 15).then_some(programs)
}

/// The major version of the PostgreSQL in this folder of programs.
pub fn major_version(programs: &Path) -> Option<u32> {
    let version = Command::new(programs.join("postgres")).arg("--version").output_in_time().ok()?.stdout;
    String::from_utf8_lossy(&version).split(|it: char| !it.is_ascii_digit()).find_map(|it| it.parse().ok())
}

/// The claims of `init` end with it, and an archive has none. So another test may have one of the ports until it ends.
fn claim_ports(folder: &Path) -> LocalGroup {
    let deadline = Instant::now() + 10 * TIMEOUT;
    loop {
        match LocalGroup::open_with_ports(folder) {
            Ok(group) => return group,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        std::thread::sleep(Duration::from_millis(250));
    }
}

pub fn await_that(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "not in time: {what}");
        std::thread::sleep(Duration::from_millis(250));
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        while let Some(&process) = self.processes.keys().next() {
            self.kill(process);
        }
        if std::thread::panicking() {
            (1..=5)
                .chain([PROXY, PROXY_TO_ALL])
                .for_each(|process| eprintln!("== log of {process}\n{}", self.log(process)));
        }
    }
}

pub struct Psql(Child);

impl Psql {
    fn start(psql: &mut Command) -> Self {
        Self(psql.arg("-XAtq").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap())
    }

    /// The rows, joined by spaces, of statements that must all succeed.
    #[track_caller]
    pub fn ok(&mut self, sql: &str) -> String {
        let (rows, code, message) = self.run(sql);
        assert_eq!((&code[..], message.trim()), ("00000", ""), "{sql:.200}");
        rows
    }

    /// The SQLSTATE of the last statement.
    pub fn code(&mut self, sql: &str) -> String {
        self.run(sql).1
    }

    /// The rows, the SQLSTATE and the last error.
    pub fn run(&mut self, sql: &str) -> (String, String, String) {
        self.send(sql);
        self.receive()
    }

    pub fn send(&mut self, sql: &str) {
        writeln!(
            self.0.stdin.as_mut().unwrap(),
            "\\set LAST_ERROR_MESSAGE ''\n{sql};\n\\echo @:SQLSTATE :LAST_ERROR_MESSAGE"
        )
        .unwrap();
    }

    pub fn receive(&mut self) -> (String, String, String) {
        let (mut rows, _watchdog) = (Vec::new(), Watchdog::of(&self.0));
        for line in BufReader::new(self.0.stdout.as_mut().unwrap()).lines().map(Result::unwrap) {
            match line.strip_prefix('@') {
                Some(end) => return (rows.join(" "), end[..5].to_owned(), end[5..].to_owned()),
                None => rows.push(line),
            }
        }
        panic!("psql has ended");
    }
}

impl Drop for Psql {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
