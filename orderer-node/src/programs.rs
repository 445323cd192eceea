//! The programs, and what they run as boxed futures.
//!
//! The body of an `async fn` is compiled in the crate that polls it. Without these, a program of another crate would
//! compile it a second time.

#[doc(hidden)]
pub mod orderer;
#[doc(hidden)]
pub mod orderer_node;

use std::sync::Arc;

use frontend_shim::extras::Extras;
use futures::future::LocalBoxFuture;

use crate::config::Resolved;
use crate::dev::DevArgs;
use crate::node::NodeBuilder;
use crate::operations::LogSpec;

/// [`crate::dev::run`].
#[inline(never)]
pub fn dev(arguments: DevArgs) -> LocalBoxFuture<'static, anyhow::Result<()>> {
    Box::pin(crate::dev::run(arguments))
}

#[doc(hidden)]
#[deprecated(since = "0.3.0", note = "use `NodeBuilder::run`")]
pub fn node(config: Resolved, log: Arc<dyn LogSpec>) -> LocalBoxFuture<'static, anyhow::Result<()>> {
    NodeBuilder::new(config).with_log(log).run()
}

#[doc(hidden)]
#[deprecated(since = "0.3.0", note = "use `NodeBuilder::run`")]
pub fn node_with_extras(
    config: Resolved,
    extras: Extras,
    log: Arc<dyn LogSpec>,
) -> LocalBoxFuture<'static, anyhow::Result<()>> {
    NodeBuilder::new(config).with_extras(extras).with_log(log).run()
}
