//! The reasons for which a Deliver request is refused, or ended between two blocks.

use fabric_proto::EnvelopeError;
use fabric_proto::common::Status;

use crate::api::read_permit::ReadDenied;
use crate::api::stream_limits::PoolFull;

#[derive(Debug, thiserror::Error)]
pub(super) enum RequestReject {
    #[error("{0}")]
    Unreadable(EnvelopeError),
    #[error("the channel header has no timestamp")]
    NoTimestamp,
    #[error("the timestamp is too far from the clock here")]
    Timestamp,
    #[error("tls_cert_hash is not that of the client's certificate")]
    Binding,
    #[error("unknown channel")]
    UnknownChannel,
    #[error("the seek info does not parse: {0}")]
    SeekInfo(prost::DecodeError),
    #[error("the channel is out of service here")]
    Unavailable,
    #[error(transparent)]
    Full(#[from] PoolFull),
    #[error("{0} bytes are too many")]
    TooLarge(usize),
    #[error(transparent)]
    Reader(#[from] ReadDenied),
    #[error("the request could not be judged")]
    Panicked,
    #[error("the range begins or ends nowhere: {}", .0.as_str_name())]
    Position(Status),
}

impl RequestReject {
    /// The status that answers the rejected request, and ends its Deliver stream.
    pub fn status(&self) -> Status {
        match self {
            Self::UnknownChannel => Status::NotFound,
            Self::Reader(_) => Status::Forbidden,
            Self::Unavailable | Self::Full(_) => Status::ServiceUnavailable,
            Self::Panicked => Status::InternalServerError,
            Self::Position(status) => *status,
            _ => Status::BadRequest,
        }
    }
}
