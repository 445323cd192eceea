//! Why blocks from a source do not reach the ledger.

use block_store::ledger::LedgerError;
use frontend_client::misbehaviour::Misbehaviour;

use super::reading::ReadingError;
use crate::fault::Fault;

/// Why a source has to be left for another.
pub(super) enum Failure {
    /// It does what no correct node does.
    Misbehaved(Complaint),
    /// It gave nothing in time.
    Silent,
    /// It gave something, and not all of it in time.
    Slow,
    /// It does not have what is wanted.
    Lacks,
    /// The connection failed, or it refused.
    Away(ReadingError),
    /// Nobody has certified the next blocks, and others must say first what they are signed over.
    Unclear,
    /// Not its fault.
    Ours(Fault),
}

/// Something that no correct node sends.
pub(super) type Complaint = (Misbehaviour, String);

impl From<LedgerError> for Failure {
    fn from(error: LedgerError) -> Self {
        Self::Ours(error.into())
    }
}
