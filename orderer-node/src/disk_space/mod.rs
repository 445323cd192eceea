//! Handles a disk that fills up.
//!
//! While there is still space for a clean stop, the node refuses envelopes. When none is left it ends, waits for space,
//! and restarts by itself. Bytes and inodes each have a minimum, and the scarcer decides.
//!
//! | free space | what the node does |
//! |---|---|
//! | below the minimum | refuses its clients' envelopes, until five quarters of the minimum are free |
//! | below half of it | drops the requests of other frontends too, and pulls no blocks as a follower |
//! | none | ends, and restarts once the minimum is free |

mod capacity;

use std::convert::Infallible;
use std::ffi::{CString, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use frontend_shim::channels::room::{AdmissionSwitch, DiskShortage};
use replica_host::HostFault;
use tokio::sync::watch;

pub use self::capacity::{DiskSpace, Inodes};
use crate::config::Config;
use crate::disk_space::capacity::{says_full, try_to_take, unnamed_file};
use crate::fault::Fault;

/// The folders whose disks a node writes to.
#[derive(Clone, Debug)]
pub struct Disks(pub(crate) Vec<PathBuf>);

impl Disks {
    /// The data folder and the journals' folder of these settings.
    #[must_use]
    pub fn of(config: &Config) -> Self {
        Self([Some(config.data_dir.clone()), config.journal_dir.clone()].into_iter().flatten().collect())
    }

    /// Refuses envelopes while a disk is nearly full. Never ends.
    pub async fn watch(self, room: AdmissionSwitch) {
        loop {
            let factor = if room.lack().is_some() { REOPENED_AT } else { CLOSED_AT };
            match (self.lack(factor), room.lack()) {
                (Some(reason), before) => {
                    if before.is_none() {
                        tracing::error!("{reason}: this node takes no more envelopes until there is");
                    }
                    room.close(DiskShortage { reason, is_urgent: self.lack(SHUT_AT).is_some() });
                }
                (None, Some(_)) if self.0.iter().all(|dir| DiskSpace::of(existing(dir)).is_some()) => {
                    room.open();
                    tracing::info!("there is space on the disk again: this node takes envelopes");
                }
                (None, _) => {}
            }
            tokio::time::sleep(WATCH_INTERVAL).await;
        }
    }

    /// Describes the lack of disk space that keeps the process from starting, if any. After a stop on a full disk the
    /// process needs more space, or the next stop would follow at once.
    pub(crate) fn lack_at_start(&self) -> Option<String> {
        if has_ended_full() { self.lack_after_full() } else { self.lack(STARTED_AT) }
    }

    /// Waits for enough space to start, and keeps `reason` current meanwhile.
    pub(crate) async fn wait_for_room(&self, reason: &watch::Sender<String>) {
        for turn in 0_u64.. {
            let Some(lack) = self.lack_at_start() else { break };
            let lack = format!("{lack}: this node waits, and begins by itself once there is");
            if turn.is_multiple_of(SAID_EVERY) {
                tracing::error!("{lack}");
            }
            reason.send_replace(lack);
            tokio::time::sleep(WATCH_INTERVAL).await;
        }
    }

    /// Replaces this process with a new one, if a restart helps. Otherwise returns.
    ///
    /// It helps after a full disk or quota, because the node can see when there is space again; a file size limit
    /// cannot be waited out. It also helps when a replica has lost its own votes, because the next start repairs that.
    pub fn begin_again_after(&self, error: &anyhow::Error) {
        let ended_full = is_lack_of_room(error);
        let has_forgotten = matches!(error.downcast_ref::<Fault>(), Some(Fault::Host(HostFault::Forgotten(_))));
        // Restart after a full disk only if space is still lacking, so that the new process has something to wait for.
        // Space that the failed write released does not count.
        let has_reason = has_forgotten || ended_full && self.lack_after_full().is_some();
        if !has_reason {
            return;
        }
        // Fall back to `/proc/self/exe`, because an upgrade may have replaced the program's file.
        let program =
            std::env::current_exe().ok().filter(|path| path.exists()).unwrap_or_else(|| "/proc/self/exe".into());
        let mut variables: Vec<_> = std::env::vars_os().filter(|(name, _)| name != ENDED_FULL).collect();
        variables.extend(ended_full.then(|| (ENDED_FULL.into(), "1".into())));
        replica_host::log::output::finish("");
        let Err(error) = execute(&program, &variables);
        tracing::error!(%error, "this node cannot begin again by itself");
    }

    /// The shortfall on the first disk with less than `quarters` quarters of the minimum free.
    fn lack(&self, quarters: u64) -> Option<String> {
        self.0.iter().find_map(|dir| {
            let missing = missing(DiskSpace::of(existing(dir))?, quarters)?;
            // Quote the error of creating a file: when inodes run out, `df` still shows free bytes, which would confuse
            // the operator.
            let refusal = unnamed_file(existing(dir)).err().filter(says_full);
            let refusal = refusal.map_or_else(String::new, |error| format!(" (a new file fails with: {error})"));
            Some(format!("there is no space on the disk with {}{refusal}: {missing} are missing", dir.display()))
        })
    }

    /// Describes the lack of space that still blocks a node which has stopped on a full disk. It also tries an
    /// allocation, because the disk's statistics may not show a quota.
    fn lack_after_full(&self) -> Option<String> {
        self.lack(CLOSED_AT).or_else(|| {
            self.0.iter().find_map(|dir| {
                let bytes = least(DiskSpace::of(existing(dir))?.total_bytes).min(PROBED_BYTES_MAX);
                let refusal = try_to_take(existing(dir), bytes).err().filter(says_full)?;
                Some(format!("there is no space in the quota of {} ({refusal})", dir.display()))
            })
        })
    }
}

/// How many bytes or inodes a disk lacks to have `quarters` quarters of the minimum free.
fn missing(space: DiskSpace, quarters: u64) -> Option<String> {
    let short = |least: u64, free: u64| (least / 4 * quarters).checked_sub(free).filter(|missing| *missing > 0);
    let bytes = short(least(space.total_bytes), space.free_bytes).map(|bytes| format!("{} MiB", bytes.div_ceil(MIB)));
    let inodes = space.inodes.and_then(|inodes| short(inodes.least(), inodes.free));
    bytes.or(inodes.map(|inodes| format!("{inodes} inodes")))
}

/// Replaces this process by a program with the same arguments. `Command::exec` would first stop ignoring SIGPIPE, and
/// another thread that wrote to a closed connection meanwhile would end the node.
fn execute(program: &Path, variables: &[(OsString, OsString)]) -> io::Result<Infallible> {
    let arguments: Result<Vec<_>, _> = std::env::args_os().map(|it| CString::new(it.as_bytes())).collect();
    let assign = |(name, value): &(OsString, OsString)| CString::new([name.as_bytes(), value.as_bytes()].join(&b'='));
    let variables: Result<Vec<_>, _> = variables.iter().map(assign).collect();
    nix::unistd::execve(&CString::new(program.as_os_str().as_bytes())?, &arguments?, &variables?).map_err(Into::into)
}

/// Did something fail because the disk or a quota is full?
#[must_use]
pub fn is_lack_of_room(error: &anyhow::Error) -> bool {
    is_full(error.as_ref())
}

/// Is a full disk or quota among the causes of this error?
pub(crate) fn is_full(error: &(dyn std::error::Error + 'static)) -> bool {
    let mut causes = std::iter::successors(Some(error), |error| error.source());
    causes.any(|cause| cause.downcast_ref::<io::Error>().is_some_and(says_full))
}

/// Has this process replaced one that had no space?
pub(crate) fn has_ended_full() -> bool {
    std::env::var_os(ENDED_FULL).is_some()
}

/// The nearest ancestor of `dir` that exists. The folder itself may not have been created yet.
fn existing(dir: &Path) -> &Path {
    dir.ancestors().find(|dir| dir.exists()).unwrap_or(dir)
}

/// The minimum of free space: enough for the pending envelopes, their blocks and two checkpoints, but only a small part
/// of a small disk.
fn least(total_bytes: u64) -> u64 {
    (total_bytes / 20).min(512 * MIB)
}

const MIB: u64 = 1024 * 1024;

/// The most bytes that must fit into a disk quota before a node that had run out of space goes on: a few journal files.
const PROBED_BYTES_MAX: u64 = 64 * MIB;

/// Below this free space the node refuses envelopes. This and the next three thresholds are in quarters of the minimum
/// free space.
const CLOSED_AT: u64 = 4;
const REOPENED_AT: u64 = 5;
const SHUT_AT: u64 = 2;
const STARTED_AT: u64 = 1;

/// The environment variable that tells a restarted process that its predecessor ran out of disk space.
const ENDED_FULL: &str = "BFT_ORDERER_ENDED_FULL";

const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// While the node waits for disk space, it logs one line in this many checks.
const SAID_EVERY: u64 = 60;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_is_a_small_part_of_any_disk() {
        assert_eq!(least(100 * MIB), 5 * MIB);
        assert_eq!(least(1 << 40), 512 * MIB);
    }

    #[test]
    fn a_disk_that_lacks_space_is_named_with_how_much() {
        let here = Disks(vec![std::env::temp_dir().join("not made yet")]);
        let DiskSpace { free_bytes, total_bytes, .. } = DiskSpace::of(&std::env::temp_dir()).expect("a disk");
        let lack = here.lack(free_bytes / (least(total_bytes) / 4) + 2).expect("more is wanted than there is");
        assert!(lack.contains("not made yet") && lack.ends_with("MiB are missing"), "{lack}");
        assert_eq!(here.lack(0), None);
    }

    #[test]
    fn inodes_are_missed_like_bytes() {
        let with = |inodes| DiskSpace { free_bytes: 1 << 40, total_bytes: 1 << 40, inodes };
        let of = |free, total, quarters| missing(with(Some(crate::disk_space::Inodes { free, total })), quarters);
        assert_eq!(of(400, 10_000, CLOSED_AT).as_deref(), Some("100 inodes"));
        assert_eq!((of(400, 10_000, SHUT_AT), of(4096, 1 << 30, CLOSED_AT)), (None, None));
        assert!(of(0, 40, STARTED_AT).is_some(), "a twentieth of so few is no minimum");
        assert_eq!(missing(with(None), CLOSED_AT), None);
    }

    #[test]
    fn a_used_up_quota_is_a_full_disk() {
        assert!(is_full(&io::Error::from(nix::errno::Errno::EDQUOT)));
        assert!(!is_full(&io::Error::from(nix::errno::Errno::EFBIG)));
    }
}
