//! A snapshot of the node, from which the operations endpoint answers.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use fabric_channel::Certificate;
use nix::sys::resource::{Resource, getrlimit};
use replica_host::disk::presence;

use crate::channel_table::info::ChannelInfo;
use crate::disk_space::DiskSpace;
use crate::logging::LogCounts;
use crate::operations::measurements::Measurements;
use crate::status::{NodeReport, NodeStatus, WatchedCertificate};

/// The state of a node at one moment.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// When the snapshot was taken.
    pub time: SystemTime,
    /// When the node started.
    pub started: SystemTime,
    /// The node's status report.
    pub node: NodeReport,
    /// The figures that appear in the metrics but not in the status report.
    pub measurements: Measurements,
    /// The node's role and status in each channel. The metrics' channel labels come only from here and from `node`,
    /// never from what clients send.
    pub channels: Vec<ChannelInfo>,
    /// The certificates of this process.
    pub certificates: Vec<WatchedCertificate>,
    /// The certificates of the consenters of the node's channels.
    pub consenter_certificates: Vec<ConsenterCertificate>,
    /// The space on the disk with the data folder, if the system reports it.
    pub disk: Option<DiskSpace>,
    /// The space on the disk with the journals, if that is not the data folder's disk.
    pub journal_disk: Option<DiskSpace>,
    /// The memory and the open files of the process, if the system reports them.
    pub process: Option<ProcessFigures>,
    /// The counts of the node's log entries.
    pub log: LogCounts,
    /// With fewer free bytes than this, the component `disk` of `/readyz` is unready.
    pub disk_free_min_bytes: u64,
}

/// A certificate in the configuration of a channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsenterCertificate {
    /// The channel's name.
    pub channel: String,
    /// The consenter's id.
    pub consenter: u32,
    /// Which of the consenter's certificates it is: `identity`, `client_tls` or `server_tls`.
    pub kind: &'static str,
    /// When the certificate expires, in seconds since 1970.
    pub not_after_unix_s: i64,
}

/// The memory and the file descriptors that a process uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcessFigures {
    /// Bytes of resident memory.
    pub resident_bytes: u64,
    /// Files and sockets open.
    pub open_files: u64,
    /// The limit on open files and sockets.
    pub open_files_max: u64,
    /// Bytes of address space in use.
    pub virtual_bytes: u64,
}

impl ProcessFigures {
    /// The figures of this process, as Linux reports them.
    #[must_use]
    pub fn own() -> Option<Self> {
        let status = std::fs::read_to_string("/proc/self/status").ok()?;
        let bytes = |key: &str| {
            let value = status.lines().find_map(|line| line.strip_prefix(key))?;
            Some(value.trim().strip_suffix(" kB")?.trim().parse::<u64>().ok()? * 1024)
        };
        let (open_files_max, _) = getrlimit(Resource::RLIMIT_NOFILE).ok()?;
        let open_files = std::fs::read_dir("/proc/self/fd").ok()?.count() as u64;
        Some(Self { resident_bytes: bytes("VmRSS:")?, open_files, open_files_max, virtual_bytes: bytes("VmSize:")? })
    }
}

/// A source of snapshots.
pub trait Observed: Send + Sync + 'static {
    /// Takes a snapshot now.
    fn snapshot(&self) -> Snapshot;
}

/// The folders and certificates of a node that the operations endpoint monitors.
#[derive(Clone, Debug)]
pub struct MonitoredResources {
    /// The data folder, which holds the ledgers.
    pub data_dir: PathBuf,
    /// The folder of the journals, if they are not in `data_dir`.
    pub journal_dir: Option<PathBuf>,
    /// See [`Snapshot::disk_free_min_bytes`].
    pub disk_free_min_bytes: u64,
    /// The node's certificates.
    pub certificates: Vec<WatchedCertificate>,
}

/// Takes the snapshots of a running node.
pub(crate) struct NodeObserver {
    status: NodeStatus,
    resources: MonitoredResources,
    started: SystemTime,
}

impl MonitoredResources {
    /// The value of `disk_free_min_bytes` with which nodes and frontends run. No setting changes it.
    pub const DISK_FREE_MIN_BYTES: u64 = 1 << 30;

    fn disk(&self) -> Option<DiskSpace> {
        DiskSpace::of(&self.data_dir)
    }

    /// An error text if the free space of the data folder or of the journals cannot be determined. Unknown space must
    /// not pass for enough.
    fn disk_fault(&self) -> Option<String> {
        let journal_dir = self.journal_dir.iter().filter(|dir| presence::may_exist(dir));
        std::iter::once(&self.data_dir).chain(journal_dir).find_map(|dir| {
            let error = nix::sys::statvfs::statvfs(dir.as_path()).err()?;
            Some(format!("the free space of {} is unknown ({error}): check its disk", dir.display()))
        })
    }

    /// The space on the journals' disk, if that is not the data folder's disk. `None` also while the journals' folder
    /// does not exist, which may last until the first channel is joined.
    fn journal_disk(&self) -> Option<DiskSpace> {
        let journal_dir = self.journal_dir.as_ref()?;
        let device = |path: &Path| Some(std::fs::metadata(path).ok()?.dev());
        let is_another = device(journal_dir)? != device(&self.data_dir)?;
        if is_another { DiskSpace::of(journal_dir) } else { None }
    }
}

impl NodeObserver {
    /// Creates the observer. The time of this call counts as the node's start.
    pub(crate) fn new(status: NodeStatus, resources: MonitoredResources) -> Self {
        Self { status, resources, started: SystemTime::now() }
    }

    /// The certificates that the node uses at present, after any renewals.
    pub(crate) fn certificates(&self) -> Vec<WatchedCertificate> {
        self.status.health.renewals.renewed(&self.resources.certificates)
    }

    fn consenter_certificates(&self) -> Vec<ConsenterCertificate> {
        let mut found = Vec::new();
        for channel in self.status.channels.list() {
            for consenter in channel.config().consenters() {
                let mut add = |kind, certificate: &Certificate| {
                    let not_after_unix_s = certificate.not_after_unix_s();
                    let channel = channel.id().to_string();
                    found.push(ConsenterCertificate { channel, consenter: consenter.id, kind, not_after_unix_s });
                };
                if let Some(identity) = &consenter.identity {
                    add("identity", &identity.certificate);
                }
                add("client_tls", &consenter.client_tls_cert);
                add("server_tls", &consenter.server_tls_cert);
            }
        }
        found
    }
}

impl Observed for NodeObserver {
    fn snapshot(&self) -> Snapshot {
        let services = self.status.health.services();
        let mut node = self.status.node_report(&services);
        node.disk_fault = node.disk_fault.or_else(|| self.resources.disk_fault());
        Snapshot {
            time: SystemTime::now(),
            started: self.started,
            channels: services.into_iter().map(|service| service.info).collect(),
            consenter_certificates: self.consenter_certificates(),
            node,
            measurements: Measurements::of(&self.status),
            certificates: self.certificates(),
            disk: self.resources.disk(),
            journal_disk: self.resources.journal_disk(),
            process: ProcessFigures::own(),
            // `Operations::reporter` fills in the log's counts.
            log: LogCounts::default(),
            disk_free_min_bytes: self.resources.disk_free_min_bytes,
        }
    }
}

impl Snapshot {
    /// Seconds from the time of the snapshot until a certificate expires. Negative if it has expired.
    #[must_use]
    pub fn seconds_until(&self, not_after_unix_s: i64) -> i64 {
        let now = self.time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
        not_after_unix_s.saturating_sub(i64::try_from(now).unwrap_or(i64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_data_folder_that_is_gone_is_a_fault_and_a_journal_folder_that_is_not_made_yet_is_none() {
        let fault = |data_dir: &str, journal_dir: &str| {
            let (data_dir, journal_dir) = (data_dir.into(), Some(journal_dir.into()));
            MonitoredResources { data_dir, journal_dir, disk_free_min_bytes: 0, certificates: Vec::new() }.disk_fault()
        };
        assert!(fault("gone", ".").is_some() && fault(".", "gone").is_none());
    }

    #[test]
    fn the_system_tells_what_this_process_takes_and_what_the_disk_has() {
        assert!(ProcessFigures::own().is_some_and(|own| own.resident_bytes > 1 << 20 && own.open_files > 2));
        let has_space =
            |own: ProcessFigures| own.open_files < own.open_files_max && own.resident_bytes < own.virtual_bytes;
        assert!(ProcessFigures::own().is_some_and(has_space));
        let certificates = Vec::new();
        let here = MonitoredResources { data_dir: ".".into(), journal_dir: None, disk_free_min_bytes: 0, certificates };
        assert!(here.disk().is_some_and(|disk| disk.total_bytes > disk.free_bytes && disk.total_bytes > 1 << 20));
        let journal_at =
            |dir: &str| MonitoredResources { journal_dir: Some(dir.into()), ..here.clone() }.journal_disk();
        assert_eq!((here.journal_disk(), journal_at("."), journal_at("no such folder")), (None, None, None));
        assert!(journal_at("/proc").is_some(), "another file system");
        let nowhere = MonitoredResources { data_dir: "no such folder".into(), ..here };
        assert_eq!(nowhere.disk(), None);
    }
}
