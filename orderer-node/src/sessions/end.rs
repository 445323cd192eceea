//! Why a session ends.

use frontend_shim::links::frame::ToNode;
use replica_host::net::framing::{Frame, FrameError};

/// Why a session ended.
#[derive(Debug, thiserror::Error)]
pub enum SessionEnd {
    /// The frontend did not send its first message, the hello, in time or at all.
    #[error("no hello")]
    NoHello,
    /// This node refused the caller, for the given reason.
    #[error("refused: {0}")]
    Refused(String),
    /// The caller sent bytes that are no frame of the protocol.
    #[error("garbage: {0}")]
    Garbage(String),
    #[error("connection: {0}")]
    Connection(#[from] std::io::Error),
}

impl From<FrameError> for SessionEnd {
    fn from(error: FrameError) -> Self {
        match error {
            FrameError::Io(error) => Self::Connection(error),
            garbage => Self::Garbage(garbage.to_string()),
        }
    }
}

pub(super) fn decode(frame: Frame) -> Result<ToNode, SessionEnd> {
    ToNode::decode(frame).map_err(|error| SessionEnd::Garbage(error.to_string()))
}
