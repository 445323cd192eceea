//! The reasons for which a collector stops.

use block_store::certificate::VerifierError;
use block_store::consenter_history::HistoryError;
use block_store::ledger::LedgerError;

/// Why a block cannot be collected: a local failure, a wrong body, or the channel's move to another group of
/// consenters.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CollectorError {
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    #[error(transparent)]
    History(#[from] HistoryError),
    #[error(transparent)]
    PushVerifier(#[from] VerifierError),
    #[error("the ledger here holds another block {0} than the nodes have certified")]
    Diverged(u64),
    #[error("the certified block {0} has a metadata value without a last config block")]
    Metadata(u64),
    #[error("the ledger's task was ended")]
    Ended,
    #[error("{0}")]
    Body(String),
}

impl CollectorError {
    /// Whether the error is a failed or damaged ledger file, which may become readable again or be repaired.
    pub(super) const fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Ledger(error)
            | Self::History(HistoryError::Ledger(error))
            | Self::PushVerifier(VerifierError::History(HistoryError::Ledger(error)))
            if matches!(error, LedgerError::Io { .. } | LedgerError::Damaged { .. })
        )
    }
}
