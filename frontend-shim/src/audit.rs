//! The audit log: who administered this process and its channels, and what the answer was (docs/audit.md).
//!
//! ```text
//! Entry -> one line of JSON -> bounded queue -> a thread -> rotated files
//! ```
//!
//! There are two logs, each with its own queue, thread and share of the disk. So entries that any client can cause
//! never displace those of administrators. Recording never waits: an entry that finds its queue full is lost, and
//! counted.
//!
//! `administrators.log` has eight files and `others.log` two, each with a tenth of the size limit. `administrators.log`
//! gets calls of `osnadmin` that come with a certificate or whose change succeeded, commands of root and the process's
//! user on the status socket, configurations that come into force, and the process's own events. It gets a Broadcast
//! update only if the answer is SUCCESS or this is the first submission of a valid update since the start, because
//! anybody can replay other updates.
//!
//! Nothing is recorded of an update that is refused unread, or whose stream ends before it is validated. A process
//! records `in-force` only for channels that it orders or serves. A `start` without a `stop` before it marks a crash.

mod entry;
mod files;
pub mod http;
mod peer_user;
mod replays;
#[cfg(test)]
mod tests;
mod text;
mod update;
mod writer;

use std::fs::{DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use replica_host::disk::private::AUDIT_FOLDER_MODE;
use tokio_util::sync::CancellationToken;

pub use self::entry::{Answer, Caller, Entry, EventSource};
use self::files::Files;
pub use self::peer_user::PeerUser;
use self::replays::Replays;
pub use self::text::Text;
pub use self::update::{SignatureScope, Update};
pub use self::writer::AuditReport;
use self::writer::Writer;

/// Where the audit log is kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditSettings {
    /// The folder of the log's files.
    pub dir: PathBuf,
    /// The most bytes of all files together.
    pub bytes_max: u32,
}

impl AuditSettings {
    /// The default bound on all files together.
    pub const BYTES_MAX: u32 = 100 << 20;

    /// Checks the size limit that an operator has configured.
    ///
    /// # Errors
    /// The limit is too low. The text is meant to follow the name of the setting.
    pub fn check_size(bytes_max: u32) -> Result<u32, &'static str> {
        if bytes_max < BYTES_MIN { Err("must be at least 10 MiB (10485760)") } else { Ok(bytes_max) }
    }
}

/// Selects the log that gets an entry: `administrators.log` or `others.log`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditLogKind {
    /// Only an administrator can have caused the event.
    Administrator,
    /// Anybody may have caused the event, any number of times.
    Other,
}

/// The audit log of a process. Clones share it.
#[derive(Clone, Debug)]
pub struct AuditLog(Arc<Logs>);

#[derive(Debug)]
struct Logs {
    administrators: Writer,
    others: Writer,
    replays: Replays,
    closed: CancellationToken,
}

/// Closes the audit log on drop, and waits up to a second for the last entries to be written.
#[derive(Debug)]
pub struct AuditGuard {
    log: AuditLog,
    _lock: Option<File>,
}

impl AuditLog {
    /// Opens the log and records the start of the process. A full disk is no error: entries wait until there is space.
    ///
    /// # Errors
    /// The folder cannot be written, or another process uses it. The text names the folder.
    pub fn open(settings: &AuditSettings) -> io::Result<(Self, AuditGuard)> {
        let AuditSettings { dir, bytes_max } = settings;
        let file_bytes_max = u64::from(bytes_max / (ADMINISTRATORS_FILES + OTHERS_FILES));
        let administrators = Files::new(dir, "administrators", ADMINISTRATORS_FILES, file_bytes_max).synced();
        let others = Files::new(dir, "others", OTHERS_FILES, file_bytes_max);
        let lock = match lock(dir).and_then(|lock| administrators.check().and(others.check()).map(|()| lock)) {
            Ok(lock) => Some(lock),
            Err(error) if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => lock(dir).ok(),
            Err(error) => {
                return Err(io::Error::other(format!("cannot use {} for the audit log: {error}", dir.display())));
            }
        };
        let log = Self(Arc::new(Logs {
            administrators: Writer::start(administrators, ADMINISTRATORS_QUEUE_BYTES_MAX, Duration::ZERO)?,
            others: Writer::start(others, OTHERS_QUEUE_BYTES_MAX, OTHERS_PAUSE)?,
            replays: Replays::default(),
            closed: CancellationToken::new(),
        }));
        log.record(AuditLogKind::Administrator, &Entry::new(EventSource::Process, "start"));
        Ok((log.clone(), AuditGuard { log, _lock: lock }))
    }

    /// Records an entry with the present time.
    pub fn record(&self, kind: AuditLogKind, entry: &Entry) {
        match kind {
            AuditLogKind::Administrator => self.0.administrators.push(entry.line()),
            AuditLogKind::Other => self.0.others.push(entry.line()),
        }
    }

    /// Begins the audit entry of a call that is not answered yet. The entry is recorded when the result is dropped.
    #[must_use]
    pub fn begin(&self, kind: AuditLogKind, entry: Entry) -> Call {
        Call { log: self.clone(), kind, is_caller_known: false, entry }
    }

    /// Begins the audit entry of a config update that came by Broadcast. Anybody who has seen an update can send it
    /// again, and a valid one stays valid for as long as it is not ordered. So only its first submission goes into the
    /// administrators' log.
    pub(crate) fn begin_update(&self, is_valid: bool, entry: Entry) -> Call {
        let is_first = is_valid && entry.update.as_ref().is_none_or(|update| self.0.replays.is_first(update.content));
        self.begin(if is_first { AuditLogKind::Administrator } else { AuditLogKind::Other }, entry)
    }

    /// The state of `administrators.log` and of `others.log`, for the status report.
    #[must_use]
    pub fn report(&self) -> [AuditReport; 2] {
        [self.0.administrators.report(), self.0.others.report()]
    }

    /// Cancelled when the log takes no more entries.
    pub(crate) fn closed(&self) -> &CancellationToken {
        &self.0.closed
    }
}

/// The audit entry of a call in progress. The entry is recorded on drop, so a caller cannot avoid it by hanging up.
#[derive(Debug)]
pub struct Call {
    log: AuditLog,
    /// Whether the entry goes into `administrators.log` or `others.log`.
    pub kind: AuditLogKind,
    /// Whether the operating system has identified the caller's user, as it does on the status socket. If so, the user
    /// alone decides which log gets the entry, whatever the answer is.
    is_caller_known: bool,
    /// The entry, as far as it is filled in.
    pub entry: Entry,
}

impl Call {
    /// Puts the answer into the audit entry. A call that has changed something goes into `administrators.log`, unless
    /// the caller's Unix user has already decided on the log.
    pub(crate) fn answered(&mut self, answer: Answer, has_changed: bool) {
        self.entry.answer = Some(answer);
        if has_changed && !self.is_caller_known {
            self.kind = AuditLogKind::Administrator;
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.entry.answer.get_or_insert_with(|| Answer::new("NONE", "the call ended before its answer"));
        self.log.record(self.kind, &self.entry);
    }
}

impl Drop for AuditGuard {
    fn drop(&mut self) {
        self.log.record(AuditLogKind::Administrator, &Entry::new(EventSource::Process, "stop"));
        let Logs { administrators, others, closed, .. } = &*self.log.0;
        closed.cancel();
        let deadline = Instant::now() + CLOSE_TIME_MAX;
        administrators.close(deadline);
        others.close(deadline);
    }
}

/// Creates the folder of the audit log and locks it, because two processes in one folder would rotate each other's
/// files away.
fn lock(dir: &Path) -> io::Result<File> {
    DirBuilder::new().recursive(true).mode(AUDIT_FOLDER_MODE).create(dir)?;
    let folder = File::open(dir)?;
    match folder.try_lock() {
        Err(TryLockError::WouldBlock) => Err(io::Error::other("another process holds this folder")),
        // Go on without the lock after any other error, because some network file systems cannot lock a folder.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(folder),
    }
}

/// The lowest size limit that an operator may set. One file gets a tenth of it, which holds several audit entries of
/// the greatest length.
const BYTES_MIN: u32 = 10 << 20;
const ADMINISTRATORS_FILES: u32 = 8;
const OTHERS_FILES: u32 = 2;
const ADMINISTRATORS_QUEUE_BYTES_MAX: usize = 4 << 20;
const OTHERS_QUEUE_BYTES_MAX: usize = 256 << 10;
/// The pause between writes to `others.log`. Together with the bound on that log's queue, it limits a flood of requests
/// to 1 MiB of writes a second. This matters because the consensus journal may be on the same disk.
const OTHERS_PAUSE: Duration = Duration::from_millis(250);
/// How long closing waits for the last entries. A disk that hangs must not keep the process from ending.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(1);
