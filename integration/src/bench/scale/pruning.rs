//! `bench pruning`: what a long chain costs a node, before and after `orderer prune`.
//!
//! The chain is not ordered but written into the four ledgers, and the nodes go on after its last block. Each block is
//! linked, is signed by three consenters, and holds unsigned envelopes. The ledgers lie in the system's temporary
//! folder.

use std::time::{Duration, Instant};

use anyhow::ensure;
use blockcutter::limits::ORDERED_DIGESTS_MAX;
use nix::sys::signal::Signal;

use crate::bench::args::PruningArgs;
use crate::bench::console::{number, print, progress};
use crate::bench::machine::MachineFacts;
use crate::client::{Load, LoadPlan};
use crate::loadgen::usage::{Usage, mib};
use crate::material::Cutting;
use crate::network::Network;
use crate::network::long_chain::Filler;
use crate::site::{NodeId, STEP_TIMEOUT};

/// What a ledger of one length costs a node that starts.
struct Costs {
    blocks: u64,
    start: Duration,
    resident_bytes: u64,
    ledger_bytes: u64,
}

/// Prints the table.
///
/// # Errors
/// The chain is too short to be pruned, or the network fails.
pub(in crate::bench) async fn run(args: &PruningArgs) -> anyhow::Result<bool> {
    let needed = (ORDERED_DIGESTS_MAX as u64).div_ceil(args.block_envelopes);
    ensure!(
        args.blocks > needed,
        "the last {ORDERED_DIGESTS_MAX} envelopes must stay: raise --blocks above {needed}, or raise --block-envelopes"
    );
    let mut network = Network::prepare(&Cutting { message_count_max: 100, ..Cutting::default() }).await?;
    let table = measure(&mut network, args).await;
    print(network.keep_on_error(table)?)?;
    Ok(true)
}

async fn measure(network: &mut Network, args: &PruningArgs) -> anyhow::Result<String> {
    let PruningArgs { blocks, block_envelopes, seconds, rate } = *args;
    let since = Instant::now();
    network.lengthen_chain(&[Filler { blocks, envelopes: block_envelopes, data_bytes: DATA_BYTES }])?;
    progress(format!("the chain is written after {:.1} s", since.elapsed().as_secs_f64()));
    network.start_all()?;
    network.wait_until_open().await?;
    // No load comes between the two series of starts, so both replay the same journal.
    let cpu_before = cpu_per_envelope(network, args).await?;
    let before = costs(network).await?;
    let (first, since) = (network.highest_first_block(MEASURED)?, Instant::now());
    network.prune(MEASURED, first, None)?;
    let pruning = since.elapsed();
    let after = costs(network).await?;
    let cpu_after = cpu_per_envelope(network, args).await?;

    let row =
        |name: &str, value: fn(&Costs) -> String| format!("| {name} | {} | {} |\n", value(&before), value(&after));
    let micros = |time: Duration| number(time.as_secs_f64() * 1e6);
    let lines = [
        format!("machine: {}\n", MachineFacts::this()),
        format!("chain: {blocks} blocks, envelopes in each: {block_envelopes}, with {DATA_BYTES} B of data; "),
        format!("load: {rate} envelopes/s for {seconds} s; median of {STARTS} starts\n\n"),
        "| one node of four | before pruning | after |\n|---|---|---|\n".to_owned(),
        row("blocks in its ledger", |costs| costs.blocks.to_string()),
        row("from start to ready, ms", |costs| number(costs.start.as_secs_f64() * 1e3)),
        row("resident memory when ready, MiB", |costs| number(mib(costs.resident_bytes))),
        format!("| processor time per envelope, µs | {} | {} |\n", micros(cpu_before), micros(cpu_after)),
        row("ledger on disk, MiB", |costs| number(mib(costs.ledger_bytes))),
        format!("\n`orderer prune --below {first}` took {} ms.\n", number(pruning.as_secs_f64() * 1e3)),
    ];
    Ok(lines.concat())
}

async fn costs(network: &mut Network) -> anyhow::Result<Costs> {
    let (mut times, mut memory) = (Vec::new(), Vec::new());
    for _ in 0..STARTS {
        times.push(restart(network).await?);
        memory.push(network.node(MEASURED)?.resident_bytes()?);
    }
    progress(format!("the starts took {times:.0?}"));
    times.sort_unstable();
    memory.sort_unstable();
    Ok(Costs {
        blocks: network.height(MEASURED).await? - network.first_block(MEASURED).await?,
        start: times[STARTS / 2],
        resident_bytes: memory[STARTS / 2],
        ledger_bytes: network.ledger_bytes(MEASURED),
    })
}

async fn cpu_per_envelope(network: &Network, args: &PruningArgs) -> anyhow::Result<Duration> {
    let load = Load::start(network, &[MEASURED], LoadPlan { rate_per_s: args.rate, data_bytes: DATA_BYTES })?;
    let sample = || anyhow::Ok((Usage::of(network.node(MEASURED)?.id())?.cpu, load.acknowledged()));
    load.wait_for_more(args.rate as usize * WARM_UP_SECONDS).await?;
    let (cpu_before, acknowledged_before) = sample()?;
    tokio::time::sleep(Duration::from_secs(args.seconds)).await;
    let (cpu, acknowledged) = sample()?;
    load.stop().await?;
    network.wait_until_quiet(&network.ids()).await?;
    ensure!(acknowledged > acknowledged_before, "no envelope was acknowledged in {} s", args.seconds);
    Ok((cpu - cpu_before).total().div_f64((acknowledged - acknowledged_before) as f64))
}

/// The time from the start of the process until it takes envelopes.
async fn restart(network: &mut Network) -> anyhow::Result<Duration> {
    tokio::time::sleep(STARTS_APART).await;
    network.take(MEASURED)?.stop(Signal::SIGTERM, STEP_TIMEOUT)?;
    let since = Instant::now();
    network.start_node(MEASURED)?;
    while !network.is_open(MEASURED).await {
        ensure!(since.elapsed() < STEP_TIMEOUT, "node {MEASURED} does not open the channel");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Ok(since.elapsed())
}

/// It is the last to lead, so its restarts change no regency.
const MEASURED: NodeId = 4;

const DATA_BYTES: usize = 200;
const STARTS: usize = 5;
/// The other nodes store the id of each new frontend, and after several in a row only once a second.
const STARTS_APART: Duration = Duration::from_millis(2500);
const WARM_UP_SECONDS: usize = 2;
