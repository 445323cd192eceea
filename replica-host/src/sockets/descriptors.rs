//! Reserves the last file descriptors for this program's own files.
//!
//! A node that cannot open the next file of its journal has to stop, and no number of clients may cause that.

use std::io;
use std::os::fd::{AsFd, AsRawFd as _};

use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// Raises the process's soft limit of open files to the hard limit. Most shells and service managers set it to 1,024,
/// for programs that predate `poll`.
pub fn raise_limit() {
    let raised = getrlimit(Resource::RLIMIT_NOFILE)
        .and_then(|(soft, hard)| if soft < hard { setrlimit(Resource::RLIMIT_NOFILE, hard, hard) } else { Ok(()) });
    if let Err(error) = raised {
        tracing::warn!(%error, "the limit of open files cannot be raised");
    }
}

/// How many client connections to allow: half of the process's limit of open files, but at most `max`.
#[must_use]
pub fn connections(max: usize) -> usize {
    usize::try_from(limit() / 2).map_or(max, |half| half.min(max))
}

/// Closes a newly accepted connection if it took one of the last file descriptors, which are reserved for files. The
/// descriptor's number shows that, because the system always gives the lowest free one.
///
/// # Errors
/// Accepting failed, or no descriptors are left for connections.
pub fn admit<S: AsFd, A>(accepted: io::Result<(S, A)>) -> io::Result<(S, A)> {
    let (socket, address) = accepted?;
    let number = u64::try_from(socket.as_fd().as_raw_fd()).unwrap_or(0);
    if number < limit().saturating_sub(RESERVE) {
        return Ok((socket, address));
    }
    Err(io::Error::other(format!(
        "too many files and connections are open; the last {RESERVE} file descriptors are kept for this program's own files"
    )))
}

fn limit() -> u64 {
    getrlimit(Resource::RLIMIT_NOFILE).map_or(u64::MAX, |(soft, _)| soft)
}

/// How many file descriptors connections may not use. Enough to open the next file of a journal, of a checkpoint and of
/// several stores of the application.
const RESERVE: u64 = 128;
