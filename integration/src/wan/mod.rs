//! `wan`: real processes at the sites of a round-trip matrix, on one machine.
//!
//! `wan latency` measures the client latency at each site, beside the lower bound from message delays. `wan faults`
//! kills the node at the leader's site and then another one under load, and plots what clients observed.
//!
//! `orderer dev --wan` emulates the links. Each site has its own `loadgen` process, which reaches the site's
//! frontend without delay.

mod args;
mod faults;
mod latency;
mod layout;
mod load;
mod network;
mod outcome;
mod page;
mod regencies;

pub use args::{Command, FaultsArgs, LatencyArgs, SettingArgs, WanArgs};
pub use outcome::{Fault, FaultsOutcome, LatencyOutcome, LeaderChange, SiteCourse, SiteLatency};

/// Does what is asked for. Gives what should not be.
///
/// # Errors
/// It cannot be done.
pub async fn run(args: &WanArgs) -> anyhow::Result<Vec<String>> {
    match &args.command {
        Command::Latency(args) => latency::run(args).await,
        Command::Faults(args) => faults::run(args).await,
    }
}
