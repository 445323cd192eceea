//! The version of this release, and the checks of its compatibility with other releases' processes and data folders.

mod notice;
mod stamp;
mod version;

use std::error::Error;
use std::io;

use block_store::ledger::LedgerError;
pub use notice::{Notice, RELEASE_NOTICE};
use replica_host::disk::UnknownFormat;
pub use stamp::Stamp;
pub use version::VERSION;

/// True if this error, or one of its causes, is about a format of a later release.
#[must_use]
pub fn is_unknown_format(error: &(dyn Error + 'static)) -> bool {
    let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
    inner.is_some_and(|inner| inner.is::<UnknownFormat>())
        || matches!(error.downcast_ref(), Some(LedgerError::Version { .. }))
        || error.source().is_some_and(is_unknown_format)
}
