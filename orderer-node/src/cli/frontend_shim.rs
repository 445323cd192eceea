//! The program `frontend-shim`: a standalone frontend.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::{Parser, Subcommand};
use frontend_shim::status;
use replica_host::log::panics;
use replica_host::log::printable::in_json;
use replica_host::net::descriptors;
use tokio::signal::unix::{SignalKind, signal};

use super::start::{finish, load_and_log};
use crate::config::{Config, Program};
use crate::operations::{LogSpec, version};
use crate::runtime::block_on;
use crate::standalone::Standalone;
use crate::stop_signals::ignore_other_signals;

/// Fabric's AtomicBroadcast in front of an ordering cluster.
#[derive(Debug, Parser)]
#[command(name = "frontend-shim", version = version::WITH_COMMIT)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start the frontend, configured by orderer.yaml and ORDERER_* variables. The default.
    Start,
    /// Print the status of a running frontend, as JSON.
    Status {
        /// The Unix socket on which the frontend serves its status.
        #[arg(long)]
        socket: PathBuf,
    },
}

/// Runs the command that the arguments of the process name.
pub fn main() -> ExitCode {
    panics::count();
    let command = Arguments::parse().command.unwrap_or(Command::Start);
    let serves = matches!(command, Command::Start);
    let ended = match command {
        Command::Start => load_and_log(Program::Frontend).and_then(|(config, log)| block_on(run(config, log))),
        Command::Status { socket } => block_on(print_status(socket)),
    };
    finish("frontend-shim", serves, ended)
}

async fn print_status(socket: PathBuf) -> anyhow::Result<()> {
    let report = status::fetch(&socket).await?;
    println!("{}", in_json(&serde_json::to_string_pretty(&report)?));
    Ok(())
}

async fn run(config: Config, log: Arc<dyn LogSpec>) -> anyhow::Result<()> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let mut stopped = std::pin::pin!(async {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        tracing::info!("stopping");
    });
    ignore_other_signals()?;
    descriptors::raise_limit();
    let mut running = tokio::select! {
        running = Standalone::start(config, log) => running?,
        () = &mut stopped => return Ok(()),
    };
    tokio::select! {
        // After a fault, exit without the orderly stop, which would wait for the disk that has failed.
        fault = running.fault() => return Err(fault),
        () = stopped => {}
    }
    if tokio::time::timeout(STOP_TIME_MAX, running.stop()).await.is_err() {
        tracing::warn!(
            "the orderly stop is given up after {} s: check the disk and the token",
            STOP_TIME_MAX.as_secs()
        );
    }
    Ok(())
}

/// How long an orderly stop may take. It needs a limit, because a disk or an HSM may hang.
const STOP_TIME_MAX: Duration = Duration::from_secs(15);
