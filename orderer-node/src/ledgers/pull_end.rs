//! The reasons for which pulling blocks from a source ends.

use std::time::Duration;

use block_store::ledger::LedgerError;
use channel_life::following::End;

use super::sources::OpenError;
use crate::client::ClientError;

/// Why pulling from a source ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PullEnd {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("{0}")]
    Unreachable(String),
    #[error("no block for {} s", .0.as_secs())]
    Silent(Duration),
    #[error("it ended a range without end")]
    Ended,
    #[error("block {number}: {why}")]
    Refused { number: u64, why: String },
    #[error("block {0} is signed by the consenters and does not follow the one that is here")]
    Contradicted(u64),
    #[error("block {0}: too few consenters have signed it, and too few orderers show the same block")]
    Unconfirmed(u64),
    #[error("the ledger: {0}")]
    Ledger(#[from] LedgerError),
    #[error("{0}")]
    NoSpace(String),
    #[error("the ledger goes on at a later block")]
    Overtaken,
    #[error("this node is stopping")]
    Stopping,
    #[error("another chain")]
    OtherChain,
}

impl PullEnd {
    /// Has the source said that it does not have what was asked for?
    pub(crate) fn is_lack(&self) -> bool {
        matches!(self.kind(), End::Lacks)
    }

    pub(crate) fn kind(&self) -> End {
        match self {
            Self::Client(ClientError::Status { status, .. }) if status == "FORBIDDEN" => End::Forbidden,
            Self::Client(ClientError::Status { status, .. }) if status == "NOT_FOUND" => End::Lacks,
            Self::Silent(_) => End::Silent,
            Self::Refused { .. } => End::Unfit,
            Self::Contradicted(_) => End::Contradicts,
            Self::OtherChain => End::OtherJoinBlock,
            _ => End::Failed,
        }
    }
}

impl From<OpenError> for PullEnd {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Silent(waited) => Self::Silent(waited),
            OpenError::Failed(why) => Self::Unreachable(why),
        }
    }
}
