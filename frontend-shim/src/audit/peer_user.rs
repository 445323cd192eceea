//! The Unix user that has connected to the status socket. It decides whether a command counts as an administrator's.

use nix::unistd::geteuid;
use tokio::net::UnixStream;

/// The user at the other end of a connection to the status socket. Handlers find it among the extensions of a request.
#[derive(Clone, Copy, Debug)]
pub struct PeerUser(
    /// The user's id, if the operating system reports it.
    pub Option<u32>,
);

impl PeerUser {
    pub(crate) fn of(stream: &UnixStream) -> Self {
        Self(stream.peer_cred().ok().map(|credentials| credentials.uid()))
    }

    /// Whether the user at the other end of the socket is root, or the user that runs this process.
    #[must_use]
    pub fn is_owner_or_root(self) -> bool {
        self.0.is_some_and(|user| user == 0 || user == geteuid().as_raw())
    }
}
