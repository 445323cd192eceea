//! The answer to whether a node serves a channel.

use std::fmt;

use super::reason::Reason;

/// What a node does for a channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// An envelope that the node acknowledges now will be in a certified block.
    Serving,
    /// The node served the channel until it moved, a moment ago. Envelopes wait for the new group, which has this
    /// obstacle.
    Moving(Obstacle),
    /// The node is no consenter, and has caught up.
    Following,
    /// The node does not do its work. That may pass by itself, or when other nodes return.
    Waiting(Obstacle),
    /// The node does not do its work, and will not until an operator acts.
    Stuck(Obstacle),
}

/// What keeps a node from its work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    pub reason: Reason,
    /// A description for operators.
    pub cause: String,
}

impl Obstacle {
    pub(super) fn new(reason: Reason, cause: impl Into<String>) -> Self {
        Self { reason, cause: cause.into() }
    }

    /// For a takeover that waits for the members at these addresses.
    #[must_use]
    pub fn awaiting(addresses: &[String]) -> Self {
        Self::new(Reason::Takeover, format!("{} ({})", Reason::Takeover.cause(), addresses.join(", ")))
    }

    /// The obstacle for a failing write. `None` if a lack of space explains the failure, which has a remedy of its own.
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
    /// The verdict before there is any evidence.
    #[must_use]
    pub fn starting() -> Self {
        Self::Waiting(Reason::Starting.into())
    }

    /// The verdict during a move. Most obstacles are steps of every move, and are hidden. Those that name members are
    /// kept, because they say whom the move waits for.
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

    /// Why the node does not do its work, if it does not.
    #[must_use]
    pub const fn reason(&self) -> Option<Reason> {
        match self {
            Self::Serving | Self::Following => None,
            Self::Moving(_) => Some(Reason::Moving),
            Self::Waiting(obstacle) | Self::Stuck(obstacle) => Some(obstacle.reason),
        }
    }

    /// Does the node do all that the channel asks of it?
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

    /// Whether Broadcast passes envelopes to the relay although the members ignore its requests. Only an accepted
    /// request can show that they take them again. The relay sends one such probe at a time, and refuses the rest.
    #[must_use]
    pub const fn takes_probes(&self) -> bool {
        matches!(self.reason(), Some(Reason::Blocked))
    }

    /// The description of the obstacle, if there is one.
    #[must_use]
    pub fn cause(&self) -> Option<&str> {
        match self {
            Self::Serving | Self::Following => None,
            Self::Moving(obstacle) | Self::Waiting(obstacle) | Self::Stuck(obstacle) => Some(&obstacle.cause),
        }
    }

    /// What the operator should do about the obstacle, if there is one.
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Serving | Self::Following => None,
            Self::Moving(obstacle) | Self::Waiting(obstacle) => Some(obstacle.reason.remedy()),
            Self::Stuck(obstacle) => Some(obstacle.reason.remedy_when_stuck()),
        }
    }
}

/// The cause with its remedy, or else the state.
impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.cause().zip(self.remedy()) {
            Some((cause, remedy)) => write!(f, "{cause}. {remedy}"),
            None => f.write_str(self.state()),
        }
    }
}
