//! `campaign`: runs a fault campaign on real nodes. See [`integration::campaign`].
#![forbid(unsafe_code)]

use std::process::ExitCode;
use std::time::Instant;

use anyhow::bail;
use clap::Parser as _;
use integration::campaign::CampaignArgs;
use replica_host::files::console::{print, progress};
use tokio::signal::unix::{SignalKind, signal};

/// Exits with 1 when something is not as it should be; then the nodes' files are kept, and their place is printed. Exits
/// with 2 when the arguments make no sense.
#[tokio::main]
async fn main() -> ExitCode {
    let args = CampaignArgs::parse();
    let since = Instant::now();
    // Ended by a signal, it still ends its nodes.
    let outcome = tokio::select! {
        outcome = args.run() => outcome,
        signal = stop_signal() => signal.and_then(|()| bail!("interrupted")),
    };
    let seconds = since.elapsed().as_secs_f64();
    match outcome.and_then(|figures| Ok(print(format!("{figures}passed in {seconds:.0} s\n"))?)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            progress(format!("campaign: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

async fn stop_signal() -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        _ = terminate.recv() => Ok(()),
        interrupted = tokio::signal::ctrl_c() => Ok(interrupted?),
    }
}
