//! The ways in which fetching missing blocks from another node, the *source*, can fail.

use block_store::ledger::LedgerError;
use frontend_client::misbehaviour::Misbehaviour;

use super::reading::ReadingError;
use crate::fault::Fault;

/// Why fetching blocks from a source (another member of the group) has stopped.
pub(super) enum Failure {
    /// The source did something that no correct node does.
    Misbehaved(Complaint),
    /// The source sent nothing in time.
    Silent,
    /// The source sent only part of an answer in time.
    Slow,
    /// The source does not have the requested blocks.
    Lacks,
    /// The connection failed, or the source refused it.
    Away(ReadingError),
    /// The next blocks have no certificate, so it is unclear which metadata value this node must sign. More members
    /// must be asked for theirs first.
    Unclear,
    /// A fault of this node, not of the source.
    Ours(Fault),
}

/// A source's misbehaviour, with a description for the log.
pub(super) type Complaint = (Misbehaviour, String);

impl From<LedgerError> for Failure {
    fn from(error: LedgerError) -> Self {
        Self::Ours(error.into())
    }
}
