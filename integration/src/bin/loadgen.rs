//! `loadgen`: measures an ordering service under load. See [`integration::loadgen`].
#![forbid(unsafe_code)]

use std::process::ExitCode;

use clap::Parser as _;
use integration::loadgen::Cli;
use mimalloc::MiMalloc;
use replica_host::log::output;

/// The load generator shares processors with what it measures, so it should take little.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// Exits with 1 when envelopes were lost or delivered twice, or when the load could not be made; with 2 when the
/// arguments make no sense.
#[tokio::main]
async fn main() -> ExitCode {
    let failures = Cli::parse().run().await.unwrap_or_else(|error| vec![format!("{error:#}")]);
    if failures.is_empty() {
        return ExitCode::SUCCESS;
    }
    output::finish(&format!("loadgen: {}\n", failures.join("\nloadgen: ")));
    ExitCode::FAILURE
}
