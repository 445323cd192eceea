//! This release among others: what it notes in a data folder, what it says on a link, and what it leaves to a later one.

mod notice;
mod stamp;

use std::error::Error;
use std::io;

use block_store::ledger::LedgerError;
use replica_host::disk::UnknownFormat;

pub use notice::{Notice, RELEASE_NOTICE};
pub use stamp::Stamp;

/// The version of the workspace.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Is this error, or one of its causes, that a later release has written something?
#[must_use]
pub fn is_unknown_format(error: &(dyn Error + 'static)) -> bool {
    let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
    inner.is_some_and(|inner| inner.is::<UnknownFormat>())
        || matches!(error.downcast_ref(), Some(LedgerError::Version { .. }))
        || error.source().is_some_and(is_unknown_format)
}
