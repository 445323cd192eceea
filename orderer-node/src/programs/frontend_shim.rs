//! The frontend as a program: `frontend-shim --config FILE`, `frontend-shim status --socket PATH`.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use frontend_shim::process::log::{FRONTEND_TARGETS, TargetTable, adjustable_log, lenient_filter, parse_filter};
use frontend_shim::process::status;
use replica_host::log::printable::in_json;
use replica_host::log::{output, panics};
use replica_host::net::descriptors;
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, reload};

use crate::operations::LogSpec;
use crate::runtime::block_on;
use crate::standalone::StandaloneBuilder;
use crate::stop_signals::ignore_other_signals;

/// Fabric's AtomicBroadcast in front of an ordering cluster.
#[derive(Debug, Parser)]
#[command(version = env!("BUILT_VERSION"), args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    run: Run,
}

#[derive(Debug, Args)]
struct Run {
    /// The configuration file; configs/frontend.toml documents it.
    #[arg(long, required = true)]
    config: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Prints what a running frontend tells about itself, as JSON.
    Status {
        /// Its `status_socket`.
        #[arg(long)]
        socket: PathBuf,
    },
}

/// Runs the command that the arguments of the process name.
pub fn main() -> ExitCode {
    panics::count();
    let arguments = Arguments::parse();
    let outcome = match (arguments.command, arguments.run.config) {
        (Some(Command::Status { socket }), _) => block_on(print_status(socket)),
        (None, Some(config)) => block_on(run(config)),
        (None, None) => unreachable!("clap demands one of them"),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // Every error of ours names what it is about; its causes are in its text already.
            output::finish(&format!("error: {error}\n"));
            crate::exit_status::after(&error)
        }
    }
}

async fn print_status(socket: PathBuf) -> anyhow::Result<()> {
    let report = status::fetch(&socket).await?;
    println!("{}", in_json(&serde_json::to_string_pretty(&report)?));
    Ok(())
}

async fn run(config: PathBuf) -> anyhow::Result<()> {
    let (filter, flaw) = lenient_filter(&std::env::var(EnvFilter::DEFAULT_ENV).unwrap_or_default());
    let spec = Mutex::new(filter.to_string());
    let (log, adjust) = adjustable_log(filter, TARGETS, output::stderr);
    log.init();
    if let Some(flaw) = flaw {
        tracing::warn!(target: TARGET, "RUST_LOG may be misspelt, so the log also has the level info: {flaw}");
    }
    let frontend = StandaloneBuilder::from_toml(&config)?.with_log(Arc::new(Levels { spec, adjust }));
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let mut stopped = std::pin::pin!(async {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        tracing::info!(target: TARGET, "stopping");
    });
    ignore_other_signals()?;
    descriptors::raise_limit();
    let mut running = tokio::select! {
        running = frontend.start() => running?,
        () = &mut stopped => return Ok(()),
    };
    tokio::select! {
        // An orderly stop would wait for the disk that has failed.
        fault = running.fault() => return Err(fault),
        () = stopped => {}
    }
    if tokio::time::timeout(STOP_TIME_MAX, running.stop()).await.is_err() {
        tracing::warn!(target: TARGET,
            "the orderly stop is given up after {} s: check the disk and the token",
            STOP_TIME_MAX.as_secs()
        );
    }
    Ok(())
}

/// A disk or token may hang.
const STOP_TIME_MAX: Duration = Duration::from_secs(15);

/// A filter that names `frontend_shim` covers all that this program says.
const TARGETS: &[TargetTable] = &[FRONTEND_TARGETS, &[("ordering_node", "frontend_shim::node")]];

/// The levels behind `/logspec`, in the syntax of `RUST_LOG`.
struct Levels<F> {
    spec: Mutex<String>,
    adjust: F,
}

impl<F: Fn(EnvFilter) -> Result<(), reload::Error> + Send + Sync + 'static> LogSpec for Levels<F> {
    fn spec(&self) -> String {
        self.spec.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn set(&self, spec: &str) -> Result<(), String> {
        let filter = parse_filter(spec)?;
        let mut in_force = self.spec.lock().unwrap_or_else(PoisonError::into_inner);
        (self.adjust)(filter).map_err(|error| error.to_string())?;
        spec.clone_into(&mut in_force);
        Ok(())
    }
}

/// Operators' log filters name the program, not this module.
const TARGET: &str = "frontend_shim";
