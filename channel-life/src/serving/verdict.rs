//! The answer to whether a node serves a channel.

use std::fmt;

use super::reason::Reason;

/// Whether a node serves or follows a channel, and if not, why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// An envelope that the node acknowledges now will be in a certified block.
    Serving,
    /// The node served the channel until it moved to another group, a moment ago. Envelopes wait for the new group, and
    /// the value says what that group still lacks.
    Moving(Obstacle),
    /// The node is no consenter, and has caught up.
    Following,
    /// The node does not serve or follow the channel properly. That may pass by itself, or when other nodes return.
    Waiting(Obstacle),
    /// The node does not serve or follow the channel properly, and will not until an operator acts.
    Stuck(Obstacle),
}

/// What keeps a node from serving a channel or, as a follower, from keeping up with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    pub reason: Reason,
    /// A description of the problem for operators.
    pub cause: String,
}

impl Obstacle {
    pub(super) fn new(reason: Reason, cause: impl Into<String>) -> Self {
        Self { reason, cause: cause.into() }
    }

    /// Says that the takeover of a stock orderer's chain waits for the members at these addresses.
    #[must_use]
    pub fn awaiting(addresses: &[String]) -> Self {
        Self::new(Reason::Takeover, format!("{} ({})", Reason::Takeover.cause(), addresses.join(", ")))
    }

    /// Reports a failing write, if there is one. `None` if a lack of disk space explains the failure, because that is
    /// reported with a remedy of its own.
    pub(super) fn unwritable(write_fault: Option<&str>, space_fault: Option<&str>) -> Option<Self> {
        write_fault.filter(|_| space_fault.is_none()).map(|fault| Self::new(Reason::Storage, fault))
    }
}

impl From<Reason> for Obstacle {
    fn from(reason: Reason) -> Self {
        Self::new(reason, reason.cause())
    }
}

impl Verdict {
    /// The verdict on a channel that has not been checked yet: it is waiting for its group to start.
    #[must_use]
    pub fn starting() -> Self {
        Self::Waiting(Reason::Starting.into())
    }

    /// The verdict while the channel moves to another group. Most problems are normal steps of every move, and are
    /// hidden. Those that name members are kept, because they say whom the move waits for.
    pub(super) fn moving(obstacle: Obstacle) -> Self {
        Self::Moving(match obstacle.reason {
            Reason::Moving => obstacle,
            Reason::NoQuorum | Reason::TooFewVote | Reason::TooFewSign | Reason::CutOff => {
                Obstacle::new(obstacle.reason, format!("{}, and {}", Reason::Moving.cause(), obstacle.cause))
            }
            _ => Reason::Moving.into(),
        })
    }

    /// The verdict's name in reports and metric labels.
    #[must_use]
    pub const fn state(&self) -> &'static str {
        match self {
            Self::Serving => "serving",
            Self::Moving(_) => "moving",
            Self::Following => "following",
            Self::Waiting(_) => "waiting",
            Self::Stuck(_) => "stuck",
        }
    }

    /// Why the node neither serves nor follows the channel. `None` if it does.
    #[must_use]
    pub const fn reason(&self) -> Option<Reason> {
        match self {
            Self::Serving | Self::Following => None,
            Self::Moving(_) => Some(Reason::Moving),
            Self::Waiting(obstacle) | Self::Stuck(obstacle) => Some(obstacle.reason),
        }
    }

    /// Whether the node serves the channel or, as a follower, has caught up with it.
    #[must_use]
    pub const fn is_well(&self) -> bool {
        self.reason().is_none()
    }

    /// Does Broadcast take ordinary envelopes?
    #[must_use]
    pub const fn takes_envelopes(&self) -> bool {
        matches!(self, Self::Serving | Self::Moving(_))
    }

    /// Whether Broadcast takes configuration updates. It does on a full disk too, because an update may be what frees
    /// space.
    #[must_use]
    pub const fn takes_updates(&self) -> bool {
        self.takes_envelopes() || matches!(self.reason(), Some(Reason::NoSpace))
    }

    /// Whether Broadcast still passes envelopes on although the members ignore this frontend's requests. Only an
    /// accepted request can show that they take them again. The frontend sends one such probe at a time, and refuses
    /// the rest.
    #[must_use]
    pub const fn takes_probes(&self) -> bool {
        matches!(self.reason(), Some(Reason::Blocked))
    }

    /// A description for operators of why the channel is not served, if it is not.
    #[must_use]
    pub fn cause(&self) -> Option<&str> {
        match self {
            Self::Serving | Self::Following => None,
            Self::Moving(obstacle) | Self::Waiting(obstacle) | Self::Stuck(obstacle) => Some(&obstacle.cause),
        }
    }

    /// What the operator should do if the channel is not served.
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Serving | Self::Following => None,
            Self::Moving(obstacle) | Self::Waiting(obstacle) => Some(obstacle.reason.remedy()),
            Self::Stuck(obstacle) => Some(obstacle.reason.remedy_when_stuck()),
        }
    }
}

/// Prints why the channel is not served and the remedy, or else `serving` or `following`.
impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.cause().zip(self.remedy()) {
            Some((cause, remedy)) => write!(f, "{cause}. {remedy}"),
            None => f.write_str(self.state()),
        }
    }
}
