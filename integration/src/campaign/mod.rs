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

use std::time::Duration;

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

/// What a campaign chooses about its network.
#[derive(Default)]
struct NetworkPlan {
    cutting: Cutting,
    settings: WrittenSettings,
    /// `BFT.Ordering.DecisionTime`. With the default, nodes on a busy machine replace leaders as too slow.
    decision_time: Option<Duration>,
}

/// Runs a campaign on a network of its own. If the campaign fails, the network reports what it saw.
async fn conduct(
    plan: NetworkPlan,
    drive: impl AsyncFnOnce(&mut Network, &mut Figures) -> anyhow::Result<()>,
) -> anyhow::Result<Figures> {
    let mut network = Network::prepare_with(&plan.cutting, &plan.settings).await?;
    if let Some(time) = plan.decision_time {
        network.set("BFT.Ordering.DecisionTime", format!("{}ms", time.as_millis()))?;
    }
    network.start_all()?;
    network.wait_until_open().await?;
    let mut figures = Figures::under(&plan.cutting);
    let outcome = drive(&mut network, &mut figures).await;
    network.judged(outcome)?;
    Ok(figures)
}
