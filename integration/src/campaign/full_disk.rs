//! Four nodes survive a shared disk that keeps filling up under load.
//! In each round the disk fills up, gets space, and loses its power.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};

use super::audit::Audit;
use super::figures::Figures;
use super::watch::Watch;
use crate::client::{Load, LoadPlan};
use crate::machine::loop_disk::{Full, LoopDisk};
use crate::material::Cutting;
use crate::network::Network;

/// What to do.
#[derive(Clone, Copy, Debug)]
pub struct FullDiskPlan {
    /// How often the disk is full. Every other time it is the medium below the file system.
    pub rounds: u32,
    /// To each node.
    pub load: LoadPlan,
}

/// Runs it on a disk made for it.
///
/// # Errors
/// What is not as it should be; or no such disk can be had, see [`LoopDisk::make`].
pub async fn full_disk(plan: &FullDiskPlan) -> anyhow::Result<Figures> {
    let cutting = Cutting::default();
    let mut network = Network::prepare(&cutting).await?;
    let disk = LoopDisk::make()?;
    network.store_on(disk.folder())?;
    network.start_all()?;
    network.wait_until_open().await?;
    let mut figures = Figures::under(&cutting);
    let outcome = drive(&mut network, &disk, plan, &mut figures).await;
    network.keep_on_error(outcome)?;
    Ok(figures)
}

async fn drive(
    network: &mut Network,
    disk: &LoopDisk,
    plan: &FullDiskPlan,
    figures: &mut Figures,
) -> anyhow::Result<()> {
    let ids = network.ids();
    figures.note_load(plan.load, ids.len());
    let load = Load::start(network, &ids, plan.load)?;
    let watches = Watch::all(network, &ids)?;
    load.wait_for_more(ENVELOPES_BETWEEN).await?;
    let mut back = Vec::new();
    for number in 0..plan.rounds {
        let full = if number % 2 == 0 { Full::FileSystem } else { Full::Medium };
        let after = round(network, disk, full, &load).await;
        back.push(after.with_context(|| format!("round {} of {}, {full:?} full", number + 1, plan.rounds))?);
        eprintln!(
            "round {} of {}: {full:?} was full, took envelopes again after {:?}",
            number + 1,
            plan.rounds,
            back[number as usize]
        );
    }
    let outcome = load.stop().await?;
    let audit = Audit::of(network, &ids).await?;
    audit.check(&outcome, &watches)?;
    ensure!(network.pending(&ids).await == 0, "requests wait that are never ordered");
    figures.note("full disks", format!("{}, all four nodes on it, each followed by a loss of power", plan.rounds));
    figures.note_times("envelopes taken again after", &back);
    let (acknowledged, blocks) = (outcome.acknowledged.len(), audit.blocks());
    figures.note("acknowledged", format!("{acknowledged} envelopes, none lost, none twice, in {blocks} blocks"));
    Ok(())
}

/// Says how long after there was space envelopes were taken again.
async fn round(network: &mut Network, disk: &LoopDisk, full: Full, load: &Load) -> anyhow::Result<Duration> {
    disk.fill(full)?;
    tokio::time::sleep(FULL_FOR).await;
    disk.make_room(full)?;
    let since = Instant::now();
    if full == Full::Medium {
        // Whoever met an error that does not say "no space" has ended, and is started again as service managers do.
        network.forget_ended()?;
        network.start_all()?;
    }
    network.wait_until_open().await?;
    load.wait_for_more(ENVELOPES_BETWEEN).await?;
    let after = since.elapsed();

    network.kill_all()?;
    disk.lose_power().await?;
    network.start_all()?;
    network.wait_until_open().await?;
    load.wait_for_more(ENVELOPES_BETWEEN).await?;
    Ok(after)
}

const ENVELOPES_BETWEEN: usize = 100;

/// How long there is no space.
const FULL_FOR: Duration = Duration::from_secs(4);
