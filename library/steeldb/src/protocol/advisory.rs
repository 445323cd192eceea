//! The advisory locks of connections, as proxies ask for them.

use prost::Message;

use super::report::Report;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Message)]
pub struct AdvisoryLock {
    #[prost(sint64, tag = "1")]
    pub key: i64,
    /// Whether the key was given as two 32-bit halves. PostgreSQL treats such a lock as distinct from one with a 64-bit
    /// key.
    #[prost(bool, tag = "2")]
    pub is_pair: bool,
    #[prost(bool, tag = "3")]
    pub is_shared: bool,
}

/// The complete set of advisory locks that a connection is to hold.
#[derive(Clone, PartialEq, Message)]
pub struct Holding {
    /// The number under which the connection holds its locks, or `None` if it has no locks yet. Lock holders and
    /// transactions never share a number.
    #[prost(uint64, optional, tag = "1")]
    pub holder: Option<u64>,
    #[prost(message, repeated, tag = "2")]
    pub locks: Vec<AdvisoryLock>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockRefusal {
    Held,
    /// The lock is held only by connections whose proxies have stopped renewing it. Within seconds it is either renewed
    /// or released.
    Expiring,
    TooMany,
    /// The locks that the connection had have expired.
    Lost,
}

impl LockRefusal {
    pub const fn code(self) -> &'static str {
        match self {
            Self::Held => "55P03",
            Self::Expiring => "55006",
            Self::TooMany => "53400",
            Self::Lost => "55000",
        }
    }

    pub fn of(code: &str) -> Self {
        [Self::Held, Self::Expiring, Self::TooMany].into_iter().find(|it| it.code() == code).unwrap_or(Self::Lost)
    }

    pub fn report(self) -> Report {
        let (message, hint) = match self {
            Self::Held | Self::Expiring => ("another connection has this advisory lock", "Try again."),
            Self::TooMany => ("too many advisory locks are held", "Release some."),
            Self::Lost => (
                "this connection has lost its advisory locks, because its proxy did not reach the replicas",
                "Connect again or call pg_advisory_unlock_all(), and take them anew.",
            ),
        };
        Report::new(self.code(), message).with_hint(hint)
    }
}
