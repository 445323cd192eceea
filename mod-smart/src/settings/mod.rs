//! The settings that the members of an ordering group must share.
//!
//! These settings are the fault model, the weights, the order of leaders, the number of instances open at once, and
//! tentative execution.
//!
//! The application decides where operators write them. The settings in force are a function of the written ones and of
//! the group's members ([`GroupSettings::settle`]): weights are made for a certain number of members, and a group that
//! they do not fit has none. Whatever differs from the [`PLAIN`] settings is part of the group's id, so no proof,
//! signature or session is valid under other settings.

mod settling;
mod wire;

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::limits::{INSTANCES_OPEN_MAX, Limits};

/// What a faulty member may do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FaultModel {
    /// A faulty member may do anything. Needs at least `n = 3f + 1` members.
    #[default]
    Byzantine,
    /// A faulty member only crashes. Needs at least `n = 2f + 1` members, and one malicious member breaks the group.
    Crash,
}

/// The group settings as a user writes them. An omitted setting keeps its default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WrittenSettings {
    /// What a faulty member may do; Byzantine if omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fault_model: Option<FaultModel>,
    /// How many members the group has beyond the minimum for its `f`, which allows weighted votes (thesis, chapter 5).
    /// If omitted, 0: all members have equal weight.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delta: Option<usize>,
    /// Ids of the members whose votes weigh more.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub heavy: Option<Vec<u32>>,
    /// Ids of the members that lead first, in that order. The others follow by id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leaders: Option<Vec<u32>>,
    /// How many consensus instances may be in progress at once (alpha in the thesis).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub window: Option<u64>,
    /// Whether batches are executed before they are decided, where the application allows it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tentative: Option<bool>,
}

/// Group settings that have been checked for contradictions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "WrittenSettings", into = "WrittenSettings")]
pub struct GroupSettings {
    fault_model: FaultModel,
    delta: usize,
    heavy: BTreeSet<u32>,
    leaders: Vec<u32>,
    window: u64,
    tentative: bool,
}

/// Names one setting in an error message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingKey {
    Heavy,
    Leaders,
    Window,
    Tentative,
}

/// Why settings contradict themselves. The text says what is wrong with [`SettingsFlaw::key`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingsFlaw {
    /// The number of instances that may be in progress at once is zero, or more than a STOPDATA message can report.
    #[error("must be from 1 to {INSTANCES_OPEN_MAX}")]
    Window,
    /// `delta`, the number of spare members, is above zero, but no member is given the greater voting weight.
    #[error("is empty, and delta is {0}: name the consenters that weigh more")]
    NobodyHeavy(usize),
    /// Members are given the greater voting weight, but `delta`, the number of spare members, is zero.
    #[error("names consenters, and delta is 0: without a spare member all weigh the same")]
    NoSpare,
    /// The number of members with the greater voting weight is odd, but the Byzantine model has `2f` of them.
    #[error("names {0} consenters: 2f of them are heavy, an even number")]
    OddHeavy(usize),
    /// A member is named twice in `heavy`, the list of those with the greater voting weight.
    #[error("names consenter {0} twice")]
    HeavyTwice(u32),
    /// A leader is named twice.
    #[error("names consenter {0} twice")]
    LeaderTwice(u32),
    /// The order of leaders names more ids than a group can have members.
    #[error("names more than {IDS_MAX} consenters")]
    TooManyLeaders,
    /// The members with the greater voting weight and the `delta` spare ones are together more than a group can have.
    #[error("with delta there are more than {IDS_MAX} consenters, which is the most a group can have")]
    TooManyHeavy,
    /// Tentative execution, which runs a batch before its decision, is on in the crash model. There a single reply is
    /// trusted, so the reply must be of a decided batch.
    #[error(
        "is for members that may lie: with fault_model crash a block is believed from one node, which must have decided it"
    )]
    TentativeCrash,
}

/// The first setting in which two groups differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    key: &'static str,
    here: String,
    there: String,
}

/// The settings of groups that were created before settings existed. Only values that differ from these are hashed into
/// a group's id, so those groups keep their ids.
pub const PLAIN: GroupSettings = GroupSettings {
    fault_model: FaultModel::Byzantine,
    delta: 0,
    heavy: BTreeSet::new(),
    leaders: Vec::new(),
    window: 1,
    tentative: false,
};

/// Why the voting weights in the settings cannot be used with a group's members.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Misfit {
    /// The voting weights are made for a different number of members.
    #[error(
        "delta {delta} with {heavy} heavy consenters is for {expected} consenters (f = {faults}), and there are {actual}"
    )]
    Size {
        /// The setting `delta`: how many members there should be beyond the minimum for `f`.
        delta: usize,
        /// The number of members that are given the greater voting weight.
        heavy: usize,
        /// The number of faults, `f`, that the voting weights imply.
        faults: usize,
        /// The number of members that the voting weights require.
        expected: usize,
        /// The number of members that the group has.
        actual: usize,
    },
    /// An id that is given the greater voting weight belongs to no member.
    #[error("heavy names consenter {0}, which is none of them")]
    NoMember(u32),
}

/// The result of fitting the written settings to a group's members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settled {
    /// The settings in force, in their canonical form for these members.
    pub in_force: GroupSettings,
    /// Why the configured voting weights were dropped, if they were. All members then weigh the same.
    pub misfit: Option<Misfit>,
}

impl Default for GroupSettings {
    fn default() -> Self {
        Self { window: Limits::default().instances_open_max, ..PLAIN }
    }
}

impl TryFrom<WrittenSettings> for GroupSettings {
    type Error = SettingsFlaw;

    fn try_from(written: WrittenSettings) -> Result<Self, SettingsFlaw> {
        let usual = Self::default();
        let heavy = written.heavy.unwrap_or_default();
        let settings = Self {
            fault_model: written.fault_model.unwrap_or_default(),
            delta: written.delta.unwrap_or(usual.delta),
            leaders: written.leaders.unwrap_or_default(),
            window: written.window.unwrap_or(usual.window),
            tentative: written.tentative.unwrap_or(usual.tentative),
            heavy: heavy.iter().copied().collect(),
        };
        if let Some(twice) = first_repeated(&heavy) {
            return Err(SettingsFlaw::HeavyTwice(twice));
        }
        settings.check()?;
        Ok(settings)
    }
}

impl From<GroupSettings> for WrittenSettings {
    fn from(settings: GroupSettings) -> Self {
        Self {
            fault_model: Some(settings.fault_model),
            delta: Some(settings.delta),
            heavy: Some(settings.heavy.into_iter().collect()),
            leaders: Some(settings.leaders),
            window: Some(settings.window),
            tentative: Some(settings.tentative),
        }
    }
}

impl SettingsFlaw {
    /// The setting that the error message is about.
    #[must_use]
    pub const fn key(self) -> SettingKey {
        match self {
            Self::Window => SettingKey::Window,
            Self::NobodyHeavy(_) | Self::NoSpare | Self::OddHeavy(_) | Self::HeavyTwice(_) | Self::TooManyHeavy => {
                SettingKey::Heavy
            }
            Self::LeaderTwice(_) | Self::TooManyLeaders => SettingKey::Leaders,
            Self::TentativeCrash => SettingKey::Tentative,
        }
    }
}

impl GroupSettings {
    /// The settings of groups that were created before settings existed: see [`PLAIN`].
    #[must_use]
    pub const fn plain() -> Self {
        PLAIN
    }

    #[must_use]
    pub const fn fault_model(&self) -> FaultModel {
        self.fault_model
    }

    /// How many members the group has beyond the minimum for its `f`. With 0, all votes have equal weight.
    #[must_use]
    pub const fn delta(&self) -> usize {
        self.delta
    }

    /// Ids of the members whose votes weigh more.
    #[must_use]
    pub const fn heavy(&self) -> &BTreeSet<u32> {
        &self.heavy
    }

    /// Ids of the members that lead first.
    #[must_use]
    pub fn leaders(&self) -> &[u32] {
        &self.leaders
    }

    /// How many consensus instances may be in progress at once.
    #[must_use]
    pub const fn window(&self) -> u64 {
        self.window
    }

    /// Whether batches are executed before they are decided, where the application allows it.
    #[must_use]
    pub const fn is_tentative(&self) -> bool {
        self.tentative
    }

    /// Whether these settings change the size of quorums, or release results before a quorum has decided. An
    /// application's own signature policies may assume otherwise, and should then be checked.
    #[must_use]
    pub fn concern_policies(&self) -> bool {
        self.tentative || !self.heavy.is_empty() || self.fault_model == FaultModel::Crash
    }

    /// The number of faults, `f`, that follows from the number of members with the greater voting weight.
    #[must_use]
    pub fn weighted_faults(&self) -> usize {
        match self.fault_model {
            FaultModel::Byzantine => self.heavy.len() / 2,
            FaultModel::Crash => self.heavy.len(),
        }
    }

    /// The first setting in which `self`, the local settings, differs from `there`.
    #[must_use]
    pub fn difference(&self, there: &Self) -> Option<Difference> {
        self.shown()
            .into_iter()
            .zip(there.shown())
            .find_map(|((key, here), (_, there))| (here != there).then_some(Difference { key, here, there }))
    }

    /// All settings as TOML writes them: `key = value`.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let line = |(key, value): (&str, String)| match key {
            "fault_model" => format!("{key} = \"{value}\""),
            "heavy" => format!("{key} = {:?}", Vec::from_iter(&self.heavy)),
            "leaders" => format!("{key} = {:?}", self.leaders),
            _ => format!("{key} = {value}"),
        };
        self.shown().map(line).into()
    }

    /// The name and the printed value of every setting.
    fn shown(&self) -> [(&'static str, String); 6] {
        let fault_model = match self.fault_model {
            FaultModel::Byzantine => "byzantine",
            FaultModel::Crash => "crash",
        };
        [
            ("fault_model", fault_model.to_owned()),
            ("delta", self.delta.to_string()),
            ("heavy", list(&self.heavy)),
            ("leaders", list(&self.leaders)),
            ("window", self.window.to_string()),
            ("tentative", self.tentative.to_string()),
        ]
    }

    fn check(&self) -> Result<(), SettingsFlaw> {
        if !(1..=INSTANCES_OPEN_MAX as u64).contains(&self.window) {
            return Err(SettingsFlaw::Window);
        }
        match (self.delta, self.heavy.len()) {
            (0, 0) => {}
            (0, _) => return Err(SettingsFlaw::NoSpare),
            (delta, 0) => return Err(SettingsFlaw::NobodyHeavy(delta)),
            (_, odd) if self.fault_model == FaultModel::Byzantine && odd % 2 == 1 => {
                return Err(SettingsFlaw::OddHeavy(odd));
            }
            _ => {}
        }
        if self.heavy.len().saturating_add(self.delta) > IDS_MAX {
            return Err(SettingsFlaw::TooManyHeavy);
        }
        if self.leaders.len() > IDS_MAX {
            return Err(SettingsFlaw::TooManyLeaders);
        }
        if let Some(twice) = first_repeated(&self.leaders) {
            return Err(SettingsFlaw::LeaderTwice(twice));
        }
        if self.tentative && self.fault_model == FaultModel::Crash {
            return Err(SettingsFlaw::TentativeCrash);
        }
        Ok(())
    }
}

/// Prints the key as a settings file spells it.
impl fmt::Display for SettingKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Heavy => "heavy",
            Self::Leaders => "leaders",
            Self::Window => "window",
            Self::Tentative => "tentative",
        })
    }
}

/// For a log line or a table. Settings with their plain values are omitted.
impl fmt::Display for GroupSettings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "window {}", self.window)?;
        if !self.heavy.is_empty() {
            write!(formatter, "; delta {}, heavy {}", self.delta, list(&self.heavy))?;
        }
        if !self.leaders.is_empty() {
            write!(formatter, "; led first by {}", list(&self.leaders))?;
        }
        if self.tentative {
            formatter.write_str("; tentative")?;
        }
        if self.fault_model == FaultModel::Crash {
            formatter.write_str("; crash faults only")?;
        }
        Ok(())
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.between("here", "there"))
    }
}

impl Difference {
    /// Describes the difference, with `here` and `there` as the names of the two sides.
    #[must_use]
    pub fn between(&self, here: &str, there: &str) -> String {
        format!("`{}` is {} {here} and {} {there}", self.key, self.here, self.there)
    }
}

fn list<'a>(ids: impl IntoIterator<Item = &'a u32>) -> String {
    let ids: Vec<String> = ids.into_iter().map(u32::to_string).collect();
    if ids.is_empty() { "nobody".to_owned() } else { ids.join(", ") }
}

fn first_repeated(ids: &[u32]) -> Option<u32> {
    let mut seen = BTreeSet::new();
    ids.iter().copied().find(|id| !seen.insert(*id))
}

/// The most members that a group can have.
const IDS_MAX: usize = crate::quorum::REPLICAS_MAX;
