//! The errors of a registrar. Errors that Fabric's orderer has too use Fabric's texts, because clients match on them.

/// Why joining a channel failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinError {
    /// The channel is joined already, or being joined.
    #[error("channel already exists")]
    AlreadyExists,
    /// The channel's data is still being deleted.
    #[error("channel pending removal")]
    PendingRemoval,
    /// The channel's data could not be deleted.
    #[error("channel removal failure")]
    RemovalFailed,
    /// The join is refused for the reason in the text.
    #[error("{0}")]
    Refused(String),
    /// The node cannot tell now, or not in time. The same request may succeed later.
    #[error("{0}")]
    Unavailable(String),
}

/// Why removing a channel failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemoveError {
    /// The channel is not joined.
    #[error("channel does not exist")]
    NotFound,
    /// The channel is being removed already.
    #[error("channel pending removal")]
    PendingRemoval,
    /// The removal failed for the reason in the text.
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
    /// The channel's data is being deleted.
    #[error("channel pending removal")]
    PendingRemoval,
    /// The channel's data could not be deleted.
    #[error("channel removal failure")]
    RemovalFailed,
    /// Broadcast has refused the update, for the reason in the text.
    #[error("{0}")]
    Refused(String),
    /// The node cannot tell now, or not in time. The same request may succeed later.
    #[error("{0}")]
    Unavailable(String),
}

/// Why fetching a block failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FetchError {
    /// The channel is not joined.
    #[error("channel does not exist")]
    NotFound,
    /// This node only follows the channel and cannot vouch for its blocks.
    #[error("channel is not ready, he is a follower")]
    Follower,
    /// The channel's data is being deleted.
    #[error("channel pending removal")]
    PendingRemoval,
    /// The channel's data could not be deleted.
    #[error("channel removal failure")]
    RemovalFailed,
    /// The channel has no such block yet.
    #[error("no such block number [{0}] in index")]
    NoSuchBlock(u64),
    /// The block is stored but could not be read.
    #[error("{0}")]
    Unreadable(String),
    /// The node cannot tell now, or not in time. The same request may succeed later.
    #[error("{0}")]
    Unavailable(String),
}

/// The advice to the administrator when a join block has an unsupported consensus type.
pub(crate) const JOIN_LATER: &str = "if the channel has one of them now, join with its newest config block";
