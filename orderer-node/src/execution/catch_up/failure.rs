//! Why blocks from a source do not reach the ledger.

use block_store::ledger::LedgerError;
use frontend_client::misbehaviour::Misbehaviour;

use super::reading::ReadingError;
use crate::fault::Fault;

/// Why fetching from a source stops.
pub(super) enum Failure {
    /// It did what no correct node does.
    Misbehaved(Complaint),
    /// It sent nothing in time.
    Silent,
    /// It sent only part of an answer in time.
    Slow,
    /// It does not have what is wanted.
    Lacks,
    /// The connection failed, or it refused.
    Away(ReadingError),
    /// The next blocks have no certificate, and more sources must report their metadata values first.
    Unclear,
    /// A fault of this node, not of the source.
    Ours(Fault),
}

/// Something that no correct node sends.
pub(super) type Complaint = (Misbehaviour, String);

impl From<LedgerError> for Failure {
    fn from(error: LedgerError) -> Self {
        Self::Ours(error.into())
    }
}
