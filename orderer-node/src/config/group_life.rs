//! The keys of `BFT.Ordering` that may differ between the members of a group: level, pruning, scrubbing and takeover.

use std::time::Duration;

use block_store::limits::SCRUB_BYTES_PER_SECOND;
use blockcutter::Level;

/// The keys of `BFT.Ordering` that concern this node's groups and ledgers, and may differ between members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupLife {
    /// The highest level (version of the replicated rules) to which this node lets its groups rise. The node still
    /// executes any level that a group has already reached.
    pub level: Level,
    /// Whether `level` was set explicitly in the settings.
    pub(crate) is_level_written: bool,
    /// How long a group that has no channels left must be idle before this node stops its replica.
    pub rest_time: Duration,
    /// The size above which the ledger of a channel is pruned.
    pub ledger_bytes_max: Option<u64>,
    /// The rate of the scrub, which reads all ledgers in the background to find damage. 0 switches it off.
    pub(crate) scrub_bytes_per_second: u64,
    /// Whether the node also serves the clients of channels that it follows without being a consenter.
    pub(crate) serves_followed: bool,
    /// The addresses of consenters that this node does not wait for when it takes over a chain from Fabric's orderer.
    pub(crate) take_over_without: Vec<String>,
}

impl Default for GroupLife {
    fn default() -> Self {
        Self {
            level: Level::HIGHEST,
            is_level_written: false,
            rest_time: Duration::from_secs(300),
            ledger_bytes_max: None,
            scrub_bytes_per_second: SCRUB_BYTES_PER_SECOND,
            serves_followed: false,
            take_over_without: Vec::new(),
        }
    }
}

impl GroupLife {
    /// Validates `BFT.Ordering.Level`, the highest version of the replicated rules to which this node consents. The
    /// default is the highest that this release has.
    pub fn level(written: Option<u16>) -> Result<Level, String> {
        let (level, first, highest) = (written.map_or(Level::HIGHEST, Level), Level::FIRST, Level::HIGHEST);
        let known = Some(level).filter(|level| (first..=highest).contains(level));
        known.ok_or_else(|| format!("this release has levels {first} to {highest}, not {level}"))
    }

    /// Validates `BFT.Ordering.RestTime`, the idle time after which a group without channels is stopped. It has a
    /// minimum, because a group that is started again needs some time to be of use.
    pub(crate) fn rest_time(written: Duration) -> Result<Duration, &'static str> {
        if written < Duration::from_secs(3) { Err("must be at least 3 s") } else { Ok(written) }
    }

    /// Validates `BFT.Ordering.TakeOverWithout`, the consenters not to wait for when taking over from Fabric's orderer.
    /// They are named by address, because an id would mean a different node in each `etcdraft` channel.
    pub(crate) fn take_over_without(written: &[String]) -> Result<Vec<String>, String> {
        let is_address = |name: &str| {
            name.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
        };
        match written.iter().find(|name| !is_address(name)) {
            Some(name) => Err(format!("{name:?} is not HOST:PORT: name each consenter by its address in the channel")),
            None => Ok(written.to_vec()),
        }
    }

    /// Converts `BFT.Ordering.ScrubMiBPerSecond`, the rate at which ledgers are read to find damage, to bytes.
    pub(crate) fn scrub_bytes_per_second(written: Option<u32>) -> u64 {
        written.map_or(SCRUB_BYTES_PER_SECOND, |mib| u64::from(mib) << 20)
    }

    /// Validates the configured limit on a ledger's size, and converts it from MiB to bytes. 0 means no limit.
    pub(crate) fn ledger_bytes_max(written: Option<u32>) -> Result<Option<u64>, &'static str> {
        match written {
            None | Some(0) => Ok(None),
            Some(1..128) => Err("must be 0 for no bound, or at least 128: a ledger is pruned in files of 64 MiB"),
            Some(mib) => Ok(Some(u64::from(mib) << 20)),
        }
    }
}
