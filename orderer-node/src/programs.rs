//! What the programs run, as boxed futures.
//!
//! The body of an `async fn` is compiled in the crate that polls it. Without these, each program would compile much of
//! the node a second time.

use std::sync::Arc;

use frontend_shim::extras::Extras;
use futures::future::LocalBoxFuture;

use crate::config::Resolved;
use crate::dev::DevArgs;
use crate::operations::LogSpec;

/// [`crate::node::run`].
#[inline(never)]
pub fn node(config: Resolved, log: Arc<dyn LogSpec>) -> LocalBoxFuture<'static, anyhow::Result<()>> {
    node_with_extras(config, Extras::default(), log)
}

/// The same with these extras, which the functions `load_with_extras` give.
#[inline(never)]
pub fn node_with_extras(
    config: Resolved,
    extras: Extras,
    log: Arc<dyn LogSpec>,
) -> LocalBoxFuture<'static, anyhow::Result<()>> {
    Box::pin(crate::node::run_with_extras(config, extras, log))
}

/// [`crate::dev::run`].
#[inline(never)]
pub fn dev(arguments: DevArgs) -> LocalBoxFuture<'static, anyhow::Result<()>> {
    Box::pin(crate::dev::run(arguments))
}
