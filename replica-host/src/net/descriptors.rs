//! File descriptors: as many as the system grants, and the last of them for this program's own files. A node that cannot open the next file
//! of its journal has to end, and neither clients nor their number may bring that about.

use std::io;
use std::os::fd::{AsFd, AsRawFd as _};

use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// Takes as many as the system lets this process have. Most shells and service managers begin with 1,024, for the sake of programs from
/// before `poll`.
pub fn raise_limit() {
    let raised = getrlimit(Resource::RLIMIT_NOFILE)
        .and_then(|(soft, hard)| if soft < hard { setrlimit(Resource::RLIMIT_NOFILE, hard, hard) } else { Ok(()) });
    if let Err(error) = raised {
        tracing::warn!(%error, "the limit of open files cannot be raised");
    }
}

/// How many connections of clients there may be: half of what the process can have open, or fewer.
#[must_use]
pub fn connections(max: usize) -> usize {
    usize::try_from(limit() / 2).map_or(max, |half| half.min(max))
}

/// Refuses a connection that took one of the last descriptors. The system always gives the lowest number that is free.
///
/// # Errors
/// The error of accepting it, or that none are left for connections.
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

/// Enough for each file of a journal, a checkpoint and some ledgers to be followed by the next.
const RESERVE: u64 = 128;
