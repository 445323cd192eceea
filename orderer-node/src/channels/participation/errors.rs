//! The errors of a registrar. Those that Fabric's orderer has too keep its texts, because its clients match on them.

/// Why a channel is not joined.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinError {
    /// It is joined already, or being joined.
    #[error("channel already exists")]
    AlreadyExists,
    /// Its data is still being deleted.
    #[error("channel pending removal")]
    PendingRemoval,
    /// Its data could not be deleted.
    #[error("channel removal failure")]
    RemovalFailed,
    /// For another reason, which the text gives.
    #[error("{0}")]
    Refused(String),
    /// The node cannot tell now, or not in time. The same request may succeed later.
    #[error("{0}")]
    Unavailable(String),
}

/// Why a channel is not removed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemoveError {
    /// It is not joined.
    #[error("channel does not exist")]
    NotFound,
    /// It is being removed already.
    #[error("channel pending removal")]
    PendingRemoval,
    /// For another reason, which the text gives.
    #[error("{0}")]
    Failed(String),
    /// The node cannot tell now, or not in time. The same request may succeed later.
    #[error("{0}")]
    Unavailable(String),
}

/// Why an update is not known to be in force.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpdateError {
    /// The channel is not joined.
    #[error("channel does not exist")]
    NotFound,
    /// This node only follows the channel.
    #[error("channel is not ready, he is a follower")]
    Follower,
    /// Its data is being deleted.
    #[error("channel pending removal")]
    PendingRemoval,
    /// Its data could not be deleted.
    #[error("channel removal failure")]
    RemovalFailed,
    /// Broadcast would not take the update, for the reason that the text gives.
    #[error("{0}")]
    Refused(String),
    /// The node cannot tell now, or not in time. The same request may succeed later.
    #[error("{0}")]
    Unavailable(String),
}

/// Why there is no block.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FetchError {
    /// The channel is not joined.
    #[error("channel does not exist")]
    NotFound,
    /// This node only follows the channel and cannot vouch for its blocks.
    #[error("channel is not ready, he is a follower")]
    Follower,
    /// Its data is being deleted.
    #[error("channel pending removal")]
    PendingRemoval,
    /// Its data could not be deleted.
    #[error("channel removal failure")]
    RemovalFailed,
    /// The channel has no such block yet.
    #[error("no such block number [{0}] in index")]
    NoSuchBlock(u64),
    /// The block is there and could not be read.
    #[error("{0}")]
    Unreadable(String),
    /// The node cannot tell now, or not in time. The same request may succeed later.
    #[error("{0}")]
    Unavailable(String),
}

/// The remedy for a join block of a consensus type that is not supported.
pub(crate) const JOIN_LATER: &str = "if the channel has one of them now, join with its newest config block";
