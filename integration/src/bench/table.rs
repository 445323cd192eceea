//! The stored form of the table of targets.

use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use super::machine::MachineFacts;
use super::numbers::Spread;
use super::yardsticks::Yardsticks;

/// Version of the files that `bench` writes. A reader refuses others.
pub const SCHEMA: u32 = 1;

/// All rows of one run of `bench targets`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TargetsTable {
    /// [`SCHEMA`].
    pub schema: u32,
    /// Seconds since 1970 when it began.
    pub taken_at_unix_s: u64,
    /// Version of the programs.
    pub version: String,
    /// Folder of the programs: where cargo built them, the profile that it did so with. Older files do not say.
    #[serde(default)]
    pub profile: Option<String>,
    /// What it ran on.
    pub machine: MachineFacts,
    /// How fast that was meanwhile; older files do not say.
    #[serde(default)]
    pub yardsticks: Option<Yardsticks>,
    /// The level that was asked for, for rows without one of their own; none for the nodes' default.
    #[serde(default)]
    pub level: Option<u16>,
    /// The ratios, then the measured figures.
    pub rows: Vec<Row>,
    /// What was not measured, and why.
    pub skipped: Vec<String>,
}

/// One figure.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Row {
    /// A short name, by which it is compared.
    pub name: String,
    /// What is measured.
    pub what: String,
    /// In which unit.
    pub unit: Unit,
    /// What is promised; none for what is there to be compared with.
    pub goal: Option<Goal>,
    /// The figure of each run.
    pub values: Vec<f64>,
    /// Of the runs; none if none gave a figure.
    pub spread: Option<Spread>,
    /// Under which conditions.
    pub conditions: Conditions,
    /// What the runs were like.
    pub circumstances: Circumstances,
    /// What went wrong.
    pub failures: Vec<String>,
}

/// The unit of a figure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unit {
    /// Microseconds of processor time for each envelope delivered.
    CpuUsPerEnvelope,
    /// Envelopes delivered in a second.
    EnvelopesPerS,
    /// Milliseconds.
    Milliseconds,
    /// Hundredths.
    Percent,
    /// Mebibytes.
    MiB,
    /// Bytes for each envelope delivered.
    BytesPerEnvelope,
    /// One figure divided by another of the same run.
    Ratio,
    /// Processor time for each envelope, in P-256 verifications on the same machine.
    Verifications,
}

/// What is promised of a median.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Goal {
    /// No more than this.
    AtMost(f64),
    /// No less than this.
    AtLeast(f64),
}

/// What was asked for. Figures are comparable if these are equal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conditions {
    /// What orders.
    pub orderer: String,
    /// How many nodes.
    pub nodes: u16,
    /// What an envelope is.
    pub envelope: String,
    /// Envelopes in a block at most.
    pub block_envelopes_max: u32,
    /// How long an envelope waits for its block to fill.
    pub block_timeout_ms: u64,
    /// Who checks the signatures of clients.
    pub verification: String,
    /// What is on the disk when.
    pub durability: String,
    /// Consensus instances open at once (alpha), if known.
    pub instances_open_max: Option<u64>,
    /// The level of the group; none for the nodes' default.
    #[serde(default)]
    pub level: Option<u16>,
    /// Channels that share the load; none for one.
    #[serde(default)]
    pub channels: Option<u16>,
    /// Where the frontends are.
    pub frontends: String,
    /// Deliver streams.
    pub receivers: String,
    /// Open or closed loop.
    pub pace: String,
}

/// What the runs were like.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Circumstances {
    /// Seconds measured in a run; none if a number of envelopes was sent instead.
    pub seconds: Option<u64>,
    /// Bytes of an encoded envelope, on average.
    pub envelope_bytes: f64,
    /// Envelopes in a block, on average.
    pub envelopes_per_block: f64,
    /// The highest load average before a run.
    pub load_average_before: f64,
    /// Processors busy with anything else meanwhile, in the run where it was the most.
    pub processors_used_by_others: f64,
}

impl TargetsTable {
    /// Without rows, as of now.
    pub fn empty() -> Self {
        Self {
            schema: SCHEMA,
            taken_at_unix_s: SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            profile: own_folder(),
            machine: MachineFacts::this(),
            yardsticks: None,
            level: None,
            rows: Vec::new(),
            skipped: Vec::new(),
        }
    }

    /// Does every row that promises something keep it?
    #[must_use]
    pub fn is_met(&self) -> bool {
        self.rows.iter().all(|row| row.failures.is_empty() && row.is_met() != Some(false))
    }
}

fn own_folder() -> Option<String> {
    Some(std::env::current_exe().ok()?.parent()?.file_name()?.to_string_lossy().into_owned())
}

impl Row {
    /// Is the promise kept? None if nothing is promised; what has no figure is not kept.
    #[must_use]
    pub fn is_met(&self) -> Option<bool> {
        let goal = self.goal?;
        Some(self.spread.is_some_and(|spread| goal.is_met_by(spread.median)))
    }
}

impl Goal {
    pub fn is_met_by(self, figure: f64) -> bool {
        match self {
            Self::AtMost(limit) => figure <= limit,
            Self::AtLeast(limit) => figure >= limit,
        }
    }
}

impl fmt::Display for Goal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AtMost(limit) => write!(f, "<= {limit}"),
            Self::AtLeast(limit) => write!(f, ">= {limit}"),
        }
    }
}

impl fmt::Display for Unit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::CpuUsPerEnvelope => "CPU us/envelope",
            Self::EnvelopesPerS => "envelopes/s",
            Self::Milliseconds => "ms",
            Self::Percent => "%",
            Self::MiB => "MiB",
            Self::BytesPerEnvelope => "B/envelope",
            Self::Ratio => "ratio",
            Self::Verifications => "V",
        })
    }
}

impl fmt::Display for Conditions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { orderer, nodes, envelope, block_envelopes_max, block_timeout_ms, .. } = self;
        write!(
            f,
            "{orderer}, n = {nodes}; {envelope}; blocks of {block_envelopes_max} or after {block_timeout_ms} ms; "
        )?;
        let Self { verification, durability, frontends, receivers, pace, .. } = self;
        write!(f, "{verification}; {durability}; ")?;
        if let Some(alpha) = self.instances_open_max {
            write!(f, "window alpha {alpha}; ")?;
        }
        if let Some(level) = self.level {
            write!(f, "level {level}; ")?;
        }
        if let Some(channels) = self.channels {
            write!(f, "{channels} channels; ")?;
        }
        write!(f, "{frontends}; {receivers}; {pace}")
    }
}

impl fmt::Display for Circumstances {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { envelope_bytes, envelopes_per_block, load_average_before, processors_used_by_others, .. } = self;
        write!(f, "{envelope_bytes:.0} B on the wire, {envelopes_per_block:.1} envelopes in a block, ")?;
        if let Some(seconds) = self.seconds {
            write!(f, "{seconds} s a run, ")?;
        }
        write!(f, "load average before {load_average_before:.2}, ")?;
        write!(f, "{processors_used_by_others:.2} processors busy with other things")
    }
}

#[cfg(test)]
pub(super) mod tests;
