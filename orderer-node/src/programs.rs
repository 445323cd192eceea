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
