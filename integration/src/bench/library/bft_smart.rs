//! BFT-SMaRt's side of `bench library`: the server and the client of its own microbenchmark, on the loopback interface.
//!
//! Its asynchronous benchmark client neither bounds what it has in flight nor times the replies. So `Pipelined.java`
//! makes the pipelined loads.
//!
//! Its folder holds `config`, and its jars in `lib`, as its `gradlew installDist` leaves them. Its settings are those
//! that it ships with, but for a request timeout of 60 s, which keeps cold servers from replacing their leader. The
//! signed servers also have `readonly_requests`. The servers get `--warmup` seconds of their first load, and a fifth of
//! that for later ones. The time of Java's compiler threads is subtracted. Code that is not compiled yet still costs
//! more, so on few processors a close ratio needs `--warmup 60`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};

use super::load::{Load, MEMBERS};
use super::measure::{Clients, TIMEOUT};
use super::row::Row;
use crate::bench::args::LibraryArgs;
use crate::bench::console::progress;
use crate::bench::network::FOLDER_PREFIX;
use crate::dev_network::run::measurement_folder;
use crate::machine::ports::free_ports;
use crate::process::{Process, read_log, wait_until_ready};

/// An installation: a folder with `lib` and `config`. Nothing is written there.
pub(super) struct BftSmart(PathBuf);

/// How its servers are set up.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Configuration {
    /// Which refuses reads without ordering.
    Shipped,
    /// With signed requests, and with such reads.
    Signed,
}

pub(super) const CONDITIONS: &str = "BFT-SMaRt: as shipped, so nothing is signed by clients or written to disk; \
    the time of Java's compiler threads is left out\n\
    BFT-SMaRt, signed: the same, but clients sign each ordered operation, and reads without ordering are allowed";

impl BftSmart {
    /// The installation, or why it is skipped.
    ///
    /// # Errors
    /// The folder holds none.
    pub(super) fn find(folder: Option<&Path>) -> anyhow::Result<Result<Self, &'static str>> {
        let Some(folder) = folder else { return Ok(Err("--bft-smart does not name its folder")) };
        ensure!(
            folder.join("lib").is_dir() && folder.join("config/system.config").is_file(),
            "{} has no lib and config/system.config: name the folder that BFT-SMaRt's `gradlew installDist` makes",
            folder.display()
        );
        let (has_java, folder) = (Command::new("java").arg("-version").output().is_ok(), folder.canonicalize()?);
        Ok(if has_java { Ok(Self(folder)) } else { Err("there is no java on PATH") })
    }

    /// Measures loads of one size, one after the other on the same servers.
    pub(super) async fn measure(
        &self,
        args: &LibraryArgs,
        configuration: Configuration,
        loads: &[Load],
    ) -> anyhow::Result<Vec<Row>> {
        let is_signed = configuration == Configuration::Signed;
        let loads: Vec<Load> = loads.iter().copied().filter(|load| is_signed || !load.is_query).collect();
        let Some(first) = loads.first() else { return Ok(Vec::new()) };
        let (folder, port) = (measurement_folder(FOLDER_PREFIX, args.place.dir.as_deref())?, free_ports(2 * MEMBERS)?);
        self.configure(folder.path(), port, is_signed, is_signed)?;
        let mut servers = self.start_servers(folder.path(), first.bytes).await?;
        let (mut rows, mut warmup) = (Vec::new(), Duration::from_secs(args.warmup));
        let mut finished = Vec::new();
        for (first_client, load) in (1001..).step_by(usize::from(args.clients).max(1000)).zip(loads) {
            // Our reads are not signed either.
            let signs = is_signed && !load.is_query;
            let system = if signs { "BFT-SMaRt, signed" } else { "BFT-SMaRt" };
            progress(format!("{}: {system}", load.name));
            let own = folder.path().join(load.name.to_string());
            self.configure(&own, port, signs, is_signed)?;
            let mut clients = self.start_clients(&own, load, first_client)?;
            let figures = clients.measure(&mut servers, warmup, args.seconds).await;
            rows.push(Row { load: load.name, system, figures });
            // A server starts a thread for each reply to a client that is gone, which would burden the next load.
            drop(clients.process.pause());
            finished.push(clients);
            warmup = Duration::from_secs(args.warmup) / LATER_WARMUP_DIVISOR;
        }
        Ok(rows)
    }

    /// Makes the folder `config` that a process reads in its working folder.
    fn configure(&self, folder: &Path, port: u16, signs: bool, has_reads: bool) -> anyhow::Result<()> {
        let (shipped, config) = (self.0.join("config"), folder.join("config"));
        fs::create_dir_all(&config)?;
        for entry in fs::read_dir(&shipped)? {
            let name = entry?.file_name();
            // A view that an earlier run has saved would override the addresses.
            if !["system.config", "hosts.config", "currentView"].iter().any(|own| name == *own) {
                std::os::unix::fs::symlink(shipped.join(&name), config.join(&name))?;
            }
        }
        let hosts = (0..MEMBERS).map(|id| format!("{id} 127.0.0.1 {} {}\n", port + 2 * id, port + 2 * id + 1));
        fs::write(config.join("hosts.config"), hosts.collect::<String>())?;
        // The last line for a key counts. With the shipped timeout, cold servers would keep replacing their leader.
        let settings = format!(
            "{}\nsystem.communication.useSignatures = {}\nsystem.optimizations.readonly_requests = {has_reads}\n\
             system.totalordermulticast.timeout = 60000\n",
            read_log(&shipped.join("system.config")),
            u8::from(signs)
        );
        Ok(fs::write(config.join("system.config"), settings)?)
    }

    async fn start_servers(&self, folder: &Path, reply_bytes: usize) -> anyhow::Result<Vec<Process>> {
        let logs: Vec<PathBuf> = (0..MEMBERS).map(|id| folder.join(format!("{id}.log"))).collect();
        let mut servers = Vec::new();
        for (id, log) in logs.iter().enumerate() {
            let mut command = self.java(folder);
            // A compiler thread that ends would take the record of its time along.
            command.args(["-XX:-UseDynamicNumberOfCompilerThreads", &format!("{PACKAGE}.ThroughputLatencyServer")]);
            command.args([id, OPERATIONS_PER_REPORT, reply_bytes, 0].map(|it| it.to_string())).args(["false", "nosig"]);
            servers.push(Process::start(&format!("BFT-SMaRt's server {id}"), &mut command, log)?);
        }
        let are_ready = || std::future::ready(logs.iter().all(|log| read_log(log).contains(READY)));
        let is_ready = wait_until_ready(&mut servers, Instant::now() + TIMEOUT, are_ready).await?;
        ensure!(is_ready, "BFT-SMaRt's servers do not get ready\n{}", servers[0].log_tail());
        Ok(servers)
    }

    fn start_clients(&self, folder: &Path, load: Load, first_client: usize) -> anyhow::Result<Clients> {
        // The name that its own client chooses.
        let records = format!("latencies_{first_client}.txt");
        let mut command = self.java(folder);
        if load.in_flight > 1 {
            fs::write(folder.join("Pipelined.java"), include_str!("Pipelined.java")).context("Pipelined.java")?;
            let numbers = [first_client, load.clients, load.in_flight, load.bytes, load.results_per_record()];
            command.args(["Pipelined.java", &records]).args(numbers.map(|it| it.to_string()));
        } else {
            let numbers = [first_client, load.clients, i32::MAX as usize, load.bytes, 0];
            command.arg(format!("{PACKAGE}.ThroughputLatencyClient")).args(numbers.map(|it| it.to_string()));
            command.args([&load.is_query.to_string(), "false", "nosig"]);
        }
        let process = Process::start("the process of BFT-SMaRt's clients", &mut command, &folder.join("clients.log"))?;
        Ok(Clients { process, records: folder.join(records), load })
    }

    /// As its `smartrun.sh` starts it.
    fn java(&self, folder: &Path) -> Command {
        let mut command = Command::new("java");
        command.args([
            "-Djava.security.properties=config/java.security",
            "-Dlogback.configurationFile=config/logback.xml",
        ]);
        command.arg("-cp").arg(self.0.join("lib/*")).current_dir(folder);
        command
    }
}

const PACKAGE: &str = "bftsmart.demo.microbenchmarks";
const READY: &str = "Ready to process operations";

/// How often its server prints statistics, which nobody reads.
const OPERATIONS_PER_REPORT: usize = 100_000;

/// The servers have compiled most of their code under the first load.
const LATER_WARMUP_DIVISOR: u32 = 5;
