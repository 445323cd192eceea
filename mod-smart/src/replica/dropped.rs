//! The reasons for which a replica drops an authenticated message.
//!
//! The replica keeps the last reason for its host, and never reads it again. Most drops are normal. A quorum decides
//! before the last votes arrive, and a STATUS makes peers resend messages that are still in flight.

use std::fmt;

use crate::action::Answer;
use crate::id::ReplicaId;

/// A message that a replica did not use, or a request of a peer that it did not serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Dropped {
    pub sender: ReplicaId,
    pub kind: &'static str,
    /// The first check that the message failed.
    pub reason: DropReason,
}

/// Why a message was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DropReason {
    /// The message is about an instance or a request that is already delivered here.
    Delivered,
    /// The message is about an instance or a request too far ahead to be kept.
    OutsideWindow,
    /// The message belongs to an earlier regency.
    StaleRegency,
    /// The message belongs to a regency that this replica has not entered, and cannot be kept until then.
    FutureRegency,
    /// Only the leader may send such a message.
    NotLeader,
    /// The message is for the leader of a regency that this replica does not lead.
    WrongRecipient,
    /// An equal message was received before.
    Duplicate,
    /// Something newer has replaced the message: a later statement of its sender, a later state, or a later session.
    Superseded,
    /// The message contradicts an earlier one of its sender, who is reported for misbehaviour.
    Conflicting,
    /// The message is a reply that this replica is not waiting for.
    Unsolicited,
    /// The message asks for something that this replica does not hold.
    Unavailable,
    /// The sender has used up its rate limit for the current interval.
    RateLimited,
    /// The request pool is full.
    PoolFull,
    /// This replica is non-voting after a disk loss.
    NonVoting,
    /// This replica is installing a transferred state.
    Installing,
    /// A STOPDATA or SYNC proves a last delivery, but not the earlier instances that were in progress together with it:
    /// see [`crate::StopData::is_grounded`].
    Ungrounded,
    /// The message's content is wrong, or impossible under this group's settings.
    Invalid,
    /// This replica sent the message itself, and such messages are meant for others only.
    OwnMessage,
}

/// The result of a message handler.
pub(super) type Handled = Result<(), DropReason>;

impl DropReason {
    /// The drop reason for a fetched request that the pool of pending requests refused with this answer.
    pub(super) const fn of_refused_body(answer: Answer) -> Self {
        match answer {
            Answer::Held => Self::Delivered,
            Answer::Overloaded => Self::PoolFull,
            Answer::Window => Self::OutsideWindow,
            Answer::Stale => Self::Superseded,
        }
    }
}

impl fmt::Display for DropReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Delivered => "already delivered",
            Self::OutsideWindow => "outside the window",
            Self::StaleRegency => "stale regency",
            Self::FutureRegency => "regency not entered yet",
            Self::NotLeader => "the sender is not the leader",
            Self::WrongRecipient => "this replica is not the leader",
            Self::Duplicate => "duplicate",
            Self::Superseded => "superseded",
            Self::Conflicting => "contradicts an earlier message",
            Self::Unsolicited => "not requested",
            Self::Unavailable => "the requested data is not here",
            Self::RateLimited => "rate limit",
            Self::PoolFull => "the request pool is full",
            Self::NonVoting => "this replica is non-voting",
            Self::Installing => "a state is being installed",
            Self::Ungrounded => "proofs of the last deliveries are missing",
            Self::Invalid => "invalid content",
            Self::OwnMessage => "sent by this replica",
        })
    }
}

/// Drops the message for `reason` if the condition holds.
pub(super) const fn drop_if(condition: bool, reason: DropReason) -> Handled {
    if condition { Err(reason) } else { Ok(()) }
}
