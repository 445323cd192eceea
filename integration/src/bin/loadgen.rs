//! `loadgen`: measures an ordering service under load. See [`integration::loadgen`].
#![forbid(unsafe_code)]

use std::process::ExitCode;

use clap::Parser as _;
use input_files::console::progress;
use integration::loadgen::CommandLine;
use mimalloc::MiMalloc;

/// The load generator shares processors with what it measures, so it should take little.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// Exits with 1 when envelopes were lost or delivered twice, or when the load could not be made; with 2 when the
/// arguments make no sense.
#[tokio::main]
async fn main() -> ExitCode {
    let failures = CommandLine::parse().run().await.unwrap_or_else(|error| vec![format!("{error:#}")]);
    for failure in &failures {
        progress(format!("loadgen: {failure}"));
    }
    if failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
