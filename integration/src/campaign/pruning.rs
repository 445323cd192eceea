//! Operators prune while clients send. They make mistakes, and their nodes die half-way.
//! Then a node loses its disk and begins at the others' start, and the pruned nodes change their consenters.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use blockcutter::limits::ORDERED_DIGESTS_MAX;
use fastrand::Rng;

use super::figures::Figures;
use super::group::{all_linked, catches_up, takes_part};
use crate::administration::{channel, ready};
use crate::client::{Load, LoadPlan, broadcast};
use crate::material::{self, Cutting, ORDERER_MSP_ID, PEER_MSP_ID};
use crate::network::long_chain::Filler;
use crate::network::pruning::{output_of, verify_archive};
use crate::network::{CHANNEL, Network};
use crate::site::{NodeId, wait_until};

/// What to do.
#[derive(Clone, Copy, Debug)]
pub struct PruningPlan {
    /// How often each node is pruned.
    pub rounds: u32,
    /// Determines the numbers and the moments of the kills.
    pub seed: u64,
    /// To each node that stays a consenter.
    pub load: LoadPlan,
}

/// Runs it.
///
/// # Errors
/// What is not as it should be.
pub async fn pruning(plan: &PruningPlan) -> anyhow::Result<Figures> {
    let cutting = Cutting::default();
    let (mut network, mut figures) = (Network::prepare(&cutting).await?, Figures::under(&cutting));
    let outcome = drive(&mut network, plan, &mut figures).await;
    network.keep_on_error(outcome).with_context(|| format!("seed {}", plan.seed))?;
    Ok(figures)
}

async fn drive(network: &mut Network, plan: &PruningPlan, figures: &mut Figures) -> anyhow::Result<()> {
    let (ids, mut random) = (network.ids(), Rng::with_seed(plan.seed));
    let kept = Filler { blocks: ORDERED_DIGESTS_MAX as u64 / 500 + 1, envelopes: 500, data_bytes: 20 };
    let from = network.lengthen_chain(&[DROPPED, kept])?;
    network.start_all()?;
    network.wait_until_open().await?;
    figures.note_load(plan.load, STAYING.len());
    let load = Load::start(network, &STAYING, plan.load)?;

    let (step, mut undone, mut took) = (DROPPED.blocks / u64::from(plan.rounds), 0, vec![Duration::from_millis(300)]);
    for round in 0..u64::from(plan.rounds) {
        for &id in &ids {
            let below = round * step + random.u64(step / 2..=step);
            let at = || format!("round {}, node {id}, below block {below}", round + 1);
            make_mistakes(network, id, below).await.with_context(at)?;
            let delay = took[took.len() - 1].mul_f64(1.5 * random.f64());
            if let Some(time) = prune_through_a_crash(network, id, below, delay).await.with_context(at)? {
                undone += 1;
                took.push(time);
            }
            load.wait_for_more(1).await?;
        }
        eprintln!("round {} of {}", round + 1, plan.rounds);
    }
    for &id in &ids {
        check_archive(network, id).await.with_context(|| format!("the archive of node {id}"))?;
    }
    let late = fast_forward(network, random.u32(2..=4)).await?;
    remove_consenter(network, from).await?;
    load.wait_for_more(50).await?;
    let outcome = load.stop().await?;
    let height = network.check_ordered_since(from, &STAYING, &outcome).await?;

    figures.note("seed", plan.seed.to_string());
    figures.note("killed while pruning", format!("{} times, {undone} before it took effect", plan.rounds * 4));
    figures.note_times("pruning again took", &took[1..]);
    figures.note_times("late start after a wipe", &[late]);
    let (acknowledged, blocks) = (outcome.acknowledged.len(), height - from);
    figures.note("acknowledged", format!("{acknowledged} envelopes, none lost, none twice, in {blocks} blocks"));
    Ok(())
}

/// Each is refused with its reason, and drops nothing.
async fn make_mistakes(network: &Network, id: NodeId, below: u64) -> anyhow::Result<()> {
    let (first, height) = (network.first_block(id).await?, network.height(id).await?);
    let archive = |path: &str| network.prune_command(id, below, Some(&network.file(id, path)));
    for (command, reason) in [
        (network.prune_command(id, height - 1, None)?, "envelopes of certified blocks must stay"),
        (network.prune_command(id, first, None)?, "already"),
        (network.command(id, &["prune", "--channel", "other", "--below", "1"])?, "neither orders nor follows"),
        (archive("orderer.yaml/archive")?, "cannot create"),
        (archive(&format!("data/ledger/{CHANNEL}"))?, "the archive must lie below"),
    ] {
        let line = format!("{command:?}");
        let refusal = output_of(command).err().with_context(|| format!("{line} is not refused"))?.to_string();
        ensure!(refusal.contains(reason), "{line}: {refusal}");
    }
    ensure!(network.first_block(id).await? == first, "a refused command has dropped blocks");
    Ok(())
}

/// Kills the node during the command, and repeats the command after its restart. Returns how long that took, unless
/// the first one had taken effect.
async fn prune_through_a_crash(
    network: &mut Network,
    id: NodeId,
    below: u64,
    delay: Duration,
) -> anyhow::Result<Option<Duration>> {
    let (before, archive) = (network.first_block(id).await?, network.file(id, ARCHIVE));
    all_linked(network).await?;
    let mut command = network.prune_command(id, below, Some(&archive))?;
    let mut command = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    tokio::time::sleep(delay).await;
    let killed = network.kill(id);
    let is_answered = command.wait()?.success();
    killed?;
    network.start_node(id)?;
    catches_up(network, id, id % 4 + 1).await?;
    let (first, since) = (network.first_block(id).await?, Instant::now());
    let again = network.prune(id, below, Some(&archive));
    let took = since.elapsed();
    if first == below {
        ensure!(again.is_err_and(|refusal| refusal.to_string().contains("already")), "it is pruned twice");
        return Ok(None);
    }
    ensure!(first == before && !is_answered, "it began at block {before}, and now begins at block {first}");
    verify_archive(&again?)?;
    Ok(Some(took))
}

/// Whenever the node died, its archive holds all that it has dropped.
async fn check_archive(network: &Network, id: NodeId) -> anyhow::Result<()> {
    let (first, archive) = (network.first_block(id).await?, network.file(id, ARCHIVE));
    let text = |path: &Path| path.display().to_string();
    let report = channel(&["verify", &text(&archive), "--genesis", &text(&network.file(id, "../genesis.block"))])?;
    ensure!(report.contains(&format!(" {first} good")), "the ledger begins at block {first}: {report}");
    Ok(())
}

/// Wipes a node, which must begin at the lowest start of the others, and vote again.
async fn fast_forward(network: &mut Network, id: NodeId) -> anyhow::Result<Duration> {
    let mut lowest = u64::MAX;
    for other in network.ids().into_iter().filter(|other| *other != id) {
        lowest = lowest.min(network.first_block(other).await?);
    }
    all_linked(network).await?;
    network.kill(id)?;
    network.wipe(id)?;
    let since = Instant::now();
    network.start_node(id)?;
    catches_up(network, id, 1).await?;
    let (took, first) = (since.elapsed(), network.first_block(id).await?);
    ensure!(first == lowest, "node {id} begins at block {first}, and another node at block {lowest}");
    takes_part(network, id).await?;
    Ok(took)
}

/// The three that stay are pruned as far as they allow, and the new group needs the vote of each. They keep the blocks
/// of the load, which begin at `from` and are checked in the end.
async fn remove_consenter(network: &Network, from: u64) -> anyhow::Result<()> {
    for id in STAYING {
        network.prune(id, network.highest_first_block(id)?.min(from), None)?;
    }
    let (administrator, sender) = ((material::orderer_administrator_msp(), ORDERER_MSP_ID), material::user_msp());
    let update =
        ready(network.genesis(), &["consenter", "remove", "--id", "4"], &[administrator], &sender, PEER_MSP_ID)?;
    broadcast(&network.endpoint(1)?, [update]).await?;
    let has_moved = async || {
        let refusal = network.prune(1, u64::MAX, None).err().context("node 1 has dropped all blocks")?;
        Ok(refusal.to_string().contains("its former group"))
    };
    wait_until("node 1 keeps the blocks around the change", has_moved).await?;
    network.wait_for_height(1, network.height(1).await? + 3).await
}

/// The nodes that stay consenters.
const STAYING: [NodeId; 3] = [1, 2, 3];

/// More than two block files.
const DROPPED: Filler = Filler { blocks: 600, envelopes: 1, data_bytes: 256 << 10 };

/// Beside the data folder, so that it outlasts a wipe.
const ARCHIVE: &str = "archive";
