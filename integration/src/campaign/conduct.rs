//! Starts the network of a campaign and runs the campaign on it.

use std::time::Duration;

use replica_host::settings::WrittenSettings;

use super::figures::Figures;
use crate::material::Cutting;
use crate::network::Network;

/// What a campaign chooses about its network.
#[derive(Default)]
pub(super) struct NetworkPlan {
    pub(super) cutting: Cutting,
    pub(super) settings: WrittenSettings,
    /// `BFT.Ordering.DecisionTime`. With the default, nodes on a busy machine replace leaders as too slow.
    pub(super) decision_time: Option<Duration>,
}

/// Runs a campaign on a network of its own. If the campaign fails, the network reports what it saw.
pub(super) async fn conduct(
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
    network.keep_on_error(outcome)?;
    Ok(figures)
}
