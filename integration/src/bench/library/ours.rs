//! Our side of `bench library`. The program starts itself as members and as clients.

use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::ensure;
use replicated_service::{
    At, BadState, Bytes, Client, ClientConfig, LocalGroup, MembershipBuilder, Node, SecretKey, Service, State,
};
use tokio::task::JoinSet;

use super::load::{Load, MEMBERS};
use super::measure::{Clients, now_ms};
use super::row::Row;
use crate::bench::args::{LibraryArgs, LibraryClientsArgs, LibraryMemberArgs};
use crate::bench::console::progress;
use crate::bench::network::FOLDER_PREFIX;
use crate::dev_network::run::measurement_folder;
use crate::process::Process;

pub(super) const NAME: &str = "ours";

pub(super) fn conditions(args: &LibraryArgs) -> String {
    let journal = if args.without_sync { "written, not synced" } else { "synced" };
    format!("clients sign each call, which holds all their waiting operations; journal {journal}; TLS on all links")
}

/// Measures loads of one size, one after the other on the same members.
pub(super) async fn measure(args: &LibraryArgs, loads: &[Load]) -> anyhow::Result<Vec<Row>> {
    // The members and the clients inherit it.
    replica_host::net::descriptors::raise_limit();
    let folder = measurement_folder(FOLDER_PREFIX, args.place.dir.as_deref())?;
    let _ports = LocalGroup::create_with(folder.path(), MEMBERS.into(), MembershipBuilder::any_client)?;
    let mut members = Vec::new();
    for id in 1..=MEMBERS {
        let mut command = itself("library-member", folder.path())?;
        command.arg(id.to_string()).arg(loads[0].bytes.to_string()).args(args.without_sync.then_some("--without-sync"));
        members.push(Process::start(&format!("member {id}"), &mut command, &folder.path().join(format!("{id}.log")))?);
    }
    let mut rows = Vec::new();
    for &load in loads {
        progress(format!("{}: {NAME}", load.name));
        let own = tempfile::tempdir_in(folder.path())?;
        let mut command = itself("library-clients", folder.path())?;
        command.arg(load.name.to_string()).arg(args.clients.to_string()).current_dir(own.path());
        let process = Process::start("the process of the clients", &mut command, &own.path().join("log"))?;
        let mut clients = Clients { process, records: own.path().join(RECORDS), load };
        let figures = clients.measure(&mut members, Duration::from_secs(args.warmup.min(1)), args.seconds).await;
        rows.push(Row { load: load.name, system: NAME, figures });
    }
    Ok(rows)
}

fn itself(subcommand: &str, folder: &Path) -> anyhow::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg(subcommand).arg(std::path::absolute(folder)?);
    Ok(command)
}

/// Has no state, and gives the same reply to everything.
struct Null(Bytes);

impl Service for Null {
    fn execute(&mut self, _: Bytes, _: &At<'_>) -> Bytes {
        self.0.clone()
    }

    fn query(&self, _: Bytes) -> Bytes {
        self.0.clone()
    }

    fn snapshot(&self) -> State {
        State::default()
    }

    fn restore(&mut self, _: State) -> Result<(), BadState> {
        Ok(())
    }

    fn has_quick_queries(&self) -> bool {
        true
    }
}

/// Runs a member until it fails.
pub(in crate::bench) async fn serve(args: &LibraryMemberArgs) -> anyhow::Result<bool> {
    let config = LocalGroup::open(&args.group)?.node(args.id)?;
    let config = if args.without_sync { config.without_sync() } else { config };
    Err(Node::start(config, Null(noise(args.reply_bytes))).await?.failed().await.into())
}

/// Runs the clients, each with a key of its own, until one fails. They record into the working folder.
pub(in crate::bench) async fn load(args: &LibraryClientsArgs) -> anyhow::Result<bool> {
    let (load, group) = (Load::new(args.load, args.clients.into()), LocalGroup::open(&args.group)?);
    let mut clients = Vec::new();
    for _ in 0..load.clients {
        clients.push(Client::connect(ClientConfig::new(group.membership().clone(), SecretKey::generate()?)).await?);
    }
    let (records, mut tasks) = (Arc::new(Mutex::new(BufWriter::new(File::create(RECORDS)?))), JoinSet::new());
    for (number, client) in clients.into_iter().enumerate() {
        for place in 0..load.in_flight {
            tasks.spawn(repeat(client.clone(), load, number, place, Arc::clone(&records)));
        }
    }
    loop {
        tokio::select! {
            Some(ended) = tasks.join_next() => ended??,
            () = tokio::time::sleep(FLUSH_INTERVAL) => records.lock().unwrap_or_else(PoisonError::into_inner).flush()?,
        }
    }
}

/// Keeps one operation in flight. The places of a client take turns at recording.
async fn repeat(
    client: Client,
    load: Load,
    number: usize,
    place: usize,
    records: Arc<Mutex<BufWriter<File>>>,
) -> anyhow::Result<()> {
    let request = noise(load.bytes);
    for turn in place.. {
        let (since, request) = (Instant::now(), request.clone());
        let reply = if load.is_query { client.query(request).await? } else { client.invoke(request).await? };
        ensure!(reply.len() == load.bytes, "a reply of {} bytes", reply.len());
        if turn.is_multiple_of(load.results_per_record()) {
            let mut records = records.lock().unwrap_or_else(PoisonError::into_inner);
            writeln!(records, "{number}\t{}\t{}", now_ms(), since.elapsed().as_nanos())?;
        }
    }
    Ok(())
}

/// The same bytes in every process.
fn noise(bytes: usize) -> Bytes {
    let mut random = fastrand::Rng::with_seed(1);
    std::iter::repeat_with(|| random.u8(..)).take(bytes).collect()
}

const RECORDS: &str = "records";
const FLUSH_INTERVAL: Duration = Duration::from_millis(100);
