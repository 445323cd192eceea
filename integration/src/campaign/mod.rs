//! Fault campaigns on four real nodes, checked from a client's view.
//!
//! Nodes are killed, stopped, wiped or starved, or one is malicious. Each campaign is one function with a plan: the
//! tests run most with a small plan, the `campaign` program with a large one, and both print their measurements. At the
//! end of every campaign all correct nodes must have one chain of verified blocks. It must hold every acknowledged
//! envelope, none twice, and every block that a client received.

mod absent;
mod args;
mod audit;
mod faulty_member;
mod figures;
mod full_disk;
mod group;
mod hand_over;
mod killings;
mod leader;
mod pruning;
mod quiet;
mod trace;
mod upgrade;
mod watch;
mod wiped;

pub use absent::{AbsentPlan, absent};
pub use args::CampaignArgs;
pub(crate) use audit::Audit;
pub use figures::Figures;
pub use full_disk::{FullDiskPlan, full_disk};
pub use hand_over::{HandOverPlan, hand_over};
pub use killings::{KillingsPlan, killings};
pub use leader::{LeaderFault, LeaderPlan, leader};
pub use pruning::{PruningPlan, pruning};
pub use quiet::{QuietPlan, quiet};
use replica_host::settings::WrittenSettings;
pub use upgrade::{UpgradePlan, upgrade};
pub(crate) use watch::Watch;
pub use wiped::{WipedPlan, wiped};

use crate::material::Cutting;
use crate::network::Network;

/// Runs a campaign on a network of its own, which says what it saw if something is not as it should be.
async fn conduct(
    cutting: &Cutting,
    drive: impl AsyncFnOnce(&mut Network, &mut Figures) -> anyhow::Result<()>,
) -> anyhow::Result<Figures> {
    conduct_with(cutting, &WrittenSettings::default(), drive).await
}

/// Runs a campaign with nodes that put up with decisions of this length. On a busy machine they would replace leaders
/// as too slow. It holds for the campaigns that start their network with the default timeouts.
pub async fn with_decision_time<T>(decision_time_ms: i64, campaign: impl Future<Output = T>) -> T {
    DECISION_TIME_MS.scope(decision_time_ms, campaign).await
}

tokio::task_local! {
    /// No field of the plans, because programs write those out.
    static DECISION_TIME_MS: i64;
}

/// Like [`conduct`], with these settings of the group.
async fn conduct_with(
    cutting: &Cutting,
    settings: &WrittenSettings,
    drive: impl AsyncFnOnce(&mut Network, &mut Figures) -> anyhow::Result<()>,
) -> anyhow::Result<Figures> {
    let mut network = Network::prepare_with(cutting, settings).await?;
    if let Ok(time) = DECISION_TIME_MS.try_with(|time| *time) {
        network.set("BFT.Ordering.DecisionTime", format!("{time}ms"))?;
    }
    network.start_all()?;
    network.wait_until_open().await?;
    let mut figures = Figures::under(cutting);
    let outcome = drive(&mut network, &mut figures).await;
    network.judged(outcome)?;
    Ok(figures)
}
