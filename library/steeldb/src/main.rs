//! The `steeldb` program, which creates a group, changes its members, runs a replica, or runs a proxy.

mod connections;
mod members;
mod monitoring;

use std::cell::RefCell;
use std::fs;
use std::io::IsTerminal;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::Parser;
use replica_host::files::console;
use replica_host::log::{output, panics, stray_signals};
use replica_host::net::unix::NamedSocket;
use replicated_service::{Client, ClientConfig, Error, LocalGroup, Node, SecretKey};
use steeldb::{Masters, Proxy, Replica, Server};
use tokio::net::{TcpListener, UnixStream};
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::EnvFilter;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// How long the proxy waits for the replicas, which may be applying a large commit.
const TIMEOUT: Duration = Duration::from_secs(180);

/// When a proxy that waits for a quorum first logs the reason. It repeats the warning every `WARNING_PAUSE`.
const WARNING_DELAY: Duration = Duration::from_secs(5);
const WARNING_PAUSE: Duration = Duration::from_secs(30);

/// The query that a starting proxy has ordered, to learn that the group can order. No release can decode it. Every
/// release gives the same answer, without converting or reading any table.
const PROBE: &[u8] = &[0xff];

const NO_ORDER: &str = "enough of them answer, but they have ordered nothing for this proxy";

/// Advice to dump the tables first. A replica cannot tell whether it has left the group's history, or the group has
/// left the replica's.
const DUMP_FIRST: &str = "If any replica was restored from a copy, these tables may be the last with some commits: \
                          first stop the group and dump them, as \"Snapshots and backups\" in steeldb's README says";

/// A warning against repairing many replicas at once. All replicas may give the same advice, and the group stops for
/// good if more than `f` lose their folders.
const NOT_ALONE: &str = "If a quorum of the others is not healthy, change nothing, and see \"New tables for one \
                         replica\" there";

/// PostgreSQL replicated against Byzantine faults.
#[derive(Parser)]
#[command(version)]
enum Command {
    /// Writes the keys and the membership of a group on this machine.
    Init {
        /// The folder of the group.
        folder: PathBuf,
        /// Of 3f + 1, f may be faulty.
        #[arg(long, default_value_t = 4)]
        replicas: u32,
        /// The decisions between two checkpoints.
        #[arg(long, default_value_t = 1000)]
        checkpoint_interval: u64,
    },
    /// Runs one replica and its PostgreSQL.
    Replica {
        /// The folder of the group.
        folder: PathBuf,
        /// Its number, from 1.
        member: u32,
        /// Listens here, not at its address in the membership. A replica that is yet to be added needs this.
        #[arg(long, value_name = "IP:PORT")]
        listen: Option<SocketAddr>,
        /// Serves `/healthz` and Prometheus's `/metrics` here, over plain HTTP.
        #[arg(long, value_name = "IP:PORT")]
        metrics: Option<SocketAddr>,
    },
    /// Prints the public key of a member, and first makes its key if the folder has none.
    Key {
        /// The folder of the group.
        folder: PathBuf,
        /// Its number, from 1.
        member: u32,
    },
    /// Adds, removes or replaces replicas of a running group, prints its members, and updates the folder's list of
    /// them.
    Members {
        /// The folder of the group.
        folder: PathBuf,
        /// A new replica, which runs already. KEY is what `steeldb key` prints.
        #[arg(long, value_name = "MEMBER,HOST:PORT,KEY")]
        add: Vec<members::NewMember>,
        /// A replica that leaves. If it runs, stop it only afterwards.
        #[arg(long, value_name = "MEMBER")]
        remove: Vec<u32>,
    },
    /// Serves applications in PostgreSQL's protocol, without a password.
    Proxy {
        /// The folder of the group.
        folder: PathBuf,
        /// The port on the loopback interface, or in the name of the socket.
        #[arg(long, default_value_t = 5432)]
        port: u16,
        /// Listens on a Unix socket in this folder instead, which `psql -h DIR` finds.
        #[arg(long, value_name = "DIR")]
        socket: Option<PathBuf>,
        /// How long a master may be silent before it is replaced.
        #[arg(long, value_name = "SECONDS", default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=60))]
        patience: u64,
        /// Which replicas run statements. `all` is faster if this proxy does nearly all writes and they are near it.
        #[arg(long, value_enum, default_value_t = Masters::One)]
        masters: Masters,
        /// How long a transaction may be open. No replica can vacuum what is written meanwhile.
        #[arg(long, value_name = "SECONDS", default_value_t = Proxy::TRANSACTION_TIMEOUT.as_secs())]
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        transaction_timeout: u64,
    },
}

/// Runs on one thread: a statement passes through several tasks that each do little, and none of them then has to wake
/// another thread.
#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    panics::count();
    // Start from `warn`, because a misspelt level is read as a target and would silence the log. A valid level in the
    // variable replaces `warn`.
    let wanted = std::env::var(EnvFilter::DEFAULT_ENV).ok().filter(|it| !it.is_empty());
    let filter = wanted.and_then(|it| EnvFilter::try_new(format!("warn,{it}")).ok());
    let filter = filter.unwrap_or_else(|| EnvFilter::new("warn,steeldb=info"));
    let is_terminal = std::io::stderr().is_terminal();
    // The subscriber would report a failed write with `eprintln!`, which panics when stderr cannot be written.
    let log = tracing_subscriber::fmt().log_internal_errors(false);
    log.with_env_filter(filter).with_writer(output::stderr).with_ansi(is_terminal).init();
    let result = match Command::parse() {
        Command::Init { folder, replicas, checkpoint_interval } => init(&folder, replicas, checkpoint_interval),
        Command::Replica { folder, member, listen, metrics } => replica(&folder, member, listen, metrics).await,
        Command::Key { folder, member } => members::key(&folder, member),
        Command::Members { folder, add, remove } => members::change(&folder, &add, &remove).await,
        Command::Proxy { folder, port, socket, patience, masters, transaction_timeout } => {
            let (patience, limit) = (Duration::from_secs(patience), Duration::from_secs(transaction_timeout));
            proxy(&folder, port, socket, async |client| Proxy::start_limited(client, patience, masters, limit).await)
                .await
        }
    };
    result.map_or_else(
        |error| {
            output::finish(&format!("steeldb: {error:#}\n"));
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

fn init(folder: &Path, replicas: u32, checkpoint_interval: u64) -> Result<()> {
    LocalGroup::create_with(folder, replicas, |membership| membership.checkpoint_interval(checkpoint_interval))?;
    console::print(format!(
        "Start each member from 1 to {replicas} with: steeldb replica {} MEMBER\n",
        folder.display()
    ))?;
    Ok(())
}

async fn replica(folder: &Path, member: u32, listen: Option<SocketAddr>, metrics: Option<SocketAddr>) -> Result<()> {
    let group = LocalGroup::open(folder)?;
    let (mut config, mut stopped) = (group.node(member)?, std::pin::pin!(stop_signal()?));
    if let Some(address) = listen {
        config = config.listen(address);
    }
    let monitor = monitoring::Monitor::bind(metrics).await?;
    let (cluster, past) = (folder.join(format!("postgres-{member}")), folder.join(format!("member-{member}")));
    let key = SecretKey::load(folder.join(format!("member-{member}.key")))?.public();
    let server = Server::start_for(&cluster, &past, key).await?;
    let (silence, missing_history, other_history) =
        (server.silence(), server.missing_history(), server.other_history());
    let (server_stopped, replica) = (server.stopped(), Replica::new(server)?);
    let unordered_commits = replica.unordered_commits();
    let config = config.service_troubles(silence, move || missing_history().or_else(&unordered_commits));
    let needs_copy = replica.needs_copy();
    let repair = |error: &Error, node: Option<&Node>| match other_history() {
        Some(cause) => Some(anyhow!("{cause}. That folder is {}", cluster.display())),
        None => (needs_copy() || node.is_some_and(Node::has_diverged)).then(|| {
            anyhow!(
                "{error}. {DUMP_FIRST}. {NOT_ALONE}. Otherwise move {} away, and start it again for new tables",
                past.display()
            )
        }),
    };
    let node = tokio::select! {
        node = Node::start(config.direct(replica.master()), replica) => {
            node.map_err(|error| repair(&error, None).unwrap_or_else(|| error.into()))?
        }
        () = &mut stopped => return Ok(()),
    };
    tracing::info!("member {member} is ready");
    let result = tokio::select! {
        error = node.failed() => {
            let repair = repair(&error, Some(&node));
            Err(repair.unwrap_or_else(|| anyhow!("{error}. Correct the cause, and start it again")))
        }
        error = server_stopped => Err(error),
        never = monitor.watch(&node) => match never {},
        () = stopped => Ok(()),
    };
    node.stop().await;
    result
}

async fn proxy(
    folder: &Path,
    port: u16,
    sockets: Option<PathBuf>,
    start: impl AsyncFnOnce(Client) -> Proxy,
) -> Result<()> {
    let stopped = stop_signal()?;
    let (config, delay) = (LocalGroup::open(folder)?.client()?.timeout(TIMEOUT), RefCell::new(String::new()));
    let starting = async {
        let client = connect(config, &delay).await?;
        delay.replace("the proxy has a quorum, and waits a moment for the other replicas".to_owned());
        anyhow::Ok(start(client).await)
    };
    let why_delayed = || delay.borrow().clone();
    let Some(sockets) = sockets else {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
        let listener = listener.with_context(|| format!("cannot listen on port {port}; choose another with --port"))?;
        let accept = async || listener.accept().await.and_then(|(stream, _)| stream.set_nodelay(true).map(|()| stream));
        return connections::serve(starting, why_delayed, listener.local_addr()?, accept, stopped).await;
    };
    let path = sockets.join(format!(".s.PGSQL.{port}"));
    if fs::symlink_metadata(&path).is_ok_and(|found| found.file_type().is_socket()) {
        ensure!(UnixStream::connect(&path).await.is_err(), "{} is in use; choose another --port", path.display());
        fs::remove_file(&path)?;
    }
    let socket = NamedSocket::bind(&path, Some(0o660));
    let mut socket = socket.with_context(|| format!("cannot listen on {}", path.display()))?.removed_at_end();
    let accept = async || socket.accept().await;
    connections::serve(starting, why_delayed, path.display(), accept, stopped).await
}

/// Waits until the group has ordered something for this client. Meanwhile `delay` holds a text that says what the proxy
/// waits for.
async fn connect(config: ClientConfig, delay: &RefCell<String>) -> Result<Client> {
    let mut warning_due = Instant::now() + WARNING_DELAY;
    let mut tell = move |detail: String| {
        let why = format!("the proxy waits for a quorum of the replicas, whose logs or /healthz say more; {detail}");
        if Instant::now() >= warning_due {
            warning_due = Instant::now() + WARNING_PAUSE;
            tracing::warn!("{why}");
        }
        delay.replace(why);
    };
    let client = Client::connect_telling(config, &mut tell).await?;
    let telling = async {
        loop {
            tell(NO_ORDER.to_owned());
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    };
    let outcome = tokio::select! {
        outcome = client.query_in_order(PROBE) => outcome,
        never = telling => never,
    };
    // Only a timeout is a failure. Any other outcome shows that the group has ordered the test query.
    if let Err(Error::Timeout(why)) = outcome {
        bail!("see the logs or /healthz of the replicas; {NO_ORDER}: {why}");
    }
    Ok(client)
}

fn stop_signal() -> Result<impl Future<Output = ()>> {
    stray_signals::ignore().context("cannot listen for signals")?;
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}
