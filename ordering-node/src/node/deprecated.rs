//! The functions with which programs of earlier releases start a node.

use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use super::NodeBuilder;
use crate::channels::registrar::Registrar;
use crate::config::Resolved;
use crate::fault::Faults;
use crate::operations::LogSpec;

#[doc(hidden)]
#[deprecated(since = "0.3.0", note = "use `NodeBuilder::run`")]
pub async fn run(config: Resolved, log: Arc<dyn LogSpec>) -> anyhow::Result<()> {
    NodeBuilder::new(config).with_log(log).run().await
}

#[doc(hidden)]
#[deprecated(since = "0.3.0", note = "use `NodeBuilder::start`")]
pub async fn start(
    config: &Resolved,
    log: Arc<dyn LogSpec>,
    faults: Faults,
    shutdown: CancellationToken,
) -> anyhow::Result<Registrar> {
    NodeBuilder::new(config.clone()).with_log(log).start(faults, shutdown).await
}
