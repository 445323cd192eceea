//! The *settings mark*: a capability or policy name by which a channel's configuration fixes the consensus settings
//! that all its nodes must share.
//!
//! ```text
//! MOD_SMART_SETTINGS_FAULTS_BYZANTINE_DELTA_1_HEAVY_1_2_LEADERS_NONE_WINDOW_4_TENTATIVE_OFF_CHECKPOINT_150
//! ```
//!
//! Every setting is named, so no default can change what a mark means. The mark is hashed into the group's id, so one
//! set of settings has one spelling. It has only capitals, digits and `_`, which no tool takes for syntax.

use std::fmt;
use std::str::FromStr;

use mod_smart::settings::{FaultModel, GroupSettings, SettingsFlaw, WrittenSettings};
use thiserror::Error;

/// The consensus settings that a channel's configuration can fix for all its nodes, by a name (*mark*)
/// `MOD_SMART_SETTINGS_…`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedSettings {
    group: GroupSettings,
    checkpoint_interval: u64,
}

/// Why a name `MOD_SMART_SETTINGS_…` (a *mark*) does not encode valid settings.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SettingsMarkError {
    /// The mark is too long.
    #[error("the mark of the settings has {0} bytes, more than {MARK_BYTES_MAX}")]
    TooLong(usize),
    /// One of the `_`-separated words of the mark is missing or wrong.
    #[error("the mark of the settings has {found} where {expected} belongs; `orderer settings --propose` writes one")]
    Word {
        /// The word that belongs at this place in the mark.
        expected: &'static str,
        /// The word that the mark has there.
        found: String,
    },
    /// The settings are valid, but the mark is not their canonical spelling, which this variant holds.
    #[error("the mark of these settings must be spelt {0}")]
    Spelling(String),
    /// The settings contradict themselves.
    #[error("the setting {key} {0}", key = .0.key())]
    Flaw(SettingsFlaw),
    /// The checkpoint interval is out of range.
    #[error("the setting checkpoint_interval must be from 1 to {CHECKPOINT_INTERVAL_MAX}")]
    CheckpointInterval,
    /// The configuration has more than one mark of settings.
    #[error("there is more than one mark of settings: remove the old one in the same update")]
    Several,
}

impl NamedSettings {
    /// The prefix of every capability name that encodes settings.
    pub const PREFIX: &'static str = "MOD_SMART_SETTINGS_";

    /// The longest checkpoint interval, in decisions, that a channel's configuration may fix.
    pub const LONGEST_INTERVAL: u64 = CHECKPOINT_INTERVAL_MAX;

    /// # Errors
    ///
    /// The settings are invalid, or their mark would be too long.
    pub fn new(written: WrittenSettings, checkpoint_interval: u64) -> Result<Self, SettingsMarkError> {
        let group = GroupSettings::try_from(written).map_err(SettingsMarkError::Flaw)?;
        if !(1..=CHECKPOINT_INTERVAL_MAX).contains(&checkpoint_interval) {
            return Err(SettingsMarkError::CheckpointInterval);
        }
        let named = Self { group, checkpoint_interval };
        check_length(&named.mark())?;
        Ok(named)
    }

    /// Parses a name `MOD_SMART_SETTINGS_…`. Fails unless `mark` is exactly what [`Self::mark`] writes for some
    /// settings.
    pub fn from_mark(mark: &str) -> Result<Self, SettingsMarkError> {
        check_length(mark)?;
        let mut words = Words(mark.split('_').peekable());
        ["MOD", "SMART", "SETTINGS"].into_iter().try_for_each(|word| words.key(word))?;
        let models = [("BYZANTINE", FaultModel::Byzantine), ("CRASH", FaultModel::Crash)];
        let written = WrittenSettings {
            fault_model: Some(words.choice("FAULTS", "BYZANTINE or CRASH", models)?),
            // Read a `u16`, so that the platform's width of `usize` does not decide whether a mark is valid.
            delta: Some(usize::from(words.number::<u16>("DELTA")?)),
            heavy: Some(words.ids("HEAVY")?),
            leaders: Some(words.ids("LEADERS")?),
            window: Some(words.number("WINDOW")?),
            tentative: Some(words.choice("TENTATIVE", "ON or OFF", [("ON", true), ("OFF", false)])?),
        };
        let named = Self::new(written, words.number("CHECKPOINT")?)?;
        let canonical = named.mark();
        if canonical == mark { Ok(named) } else { Err(SettingsMarkError::Spelling(canonical)) }
    }

    /// Encodes these settings as the name of an orderer capability, `MOD_SMART_SETTINGS_…`.
    #[must_use]
    pub fn mark(&self) -> String {
        let group = &self.group;
        let faults = match group.fault_model() {
            FaultModel::Byzantine => "BYZANTINE",
            FaultModel::Crash => "CRASH",
        };
        format!(
            "{}FAULTS_{faults}_DELTA_{}_HEAVY_{}_LEADERS_{}_WINDOW_{}_TENTATIVE_{}_CHECKPOINT_{}",
            Self::PREFIX,
            group.delta(),
            spell(group.heavy()),
            spell(group.leaders()),
            group.window(),
            if group.is_tentative() { "ON" } else { "OFF" },
            self.checkpoint_interval
        )
    }

    /// All settings but the checkpoint interval.
    #[must_use]
    pub const fn group(&self) -> &GroupSettings {
        &self.group
    }

    /// Decisions between checkpoints.
    #[must_use]
    pub const fn checkpoint_interval(&self) -> u64 {
        self.checkpoint_interval
    }
}

/// The settings in words, for a log line or a table.
impl fmt::Display for NamedSettings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}; checkpoint interval {}", self.group, self.checkpoint_interval)
    }
}

/// The unread `_`-separated words of a name `MOD_SMART_SETTINGS_…`. Its methods read one key with its value.
struct Words<'a>(std::iter::Peekable<std::str::Split<'a, char>>);

impl Words<'_> {
    fn key(&mut self, key: &'static str) -> Result<(), SettingsMarkError> {
        self.read(key, |word| (word == key).then_some(()))
    }

    fn number<N: FromStr>(&mut self, key: &'static str) -> Result<N, SettingsMarkError> {
        self.key(key)?;
        self.read("a number", |word| word.parse().ok())
    }

    fn choice<T>(
        &mut self,
        key: &'static str,
        expected: &'static str,
        choices: [(&str, T); 2],
    ) -> Result<T, SettingsMarkError> {
        self.key(key)?;
        self.read(expected, |word| choices.into_iter().find(|(name, _)| *name == word).map(|(_, value)| value))
    }

    fn ids(&mut self, key: &'static str) -> Result<Vec<u32>, SettingsMarkError> {
        self.key(key)?;
        let mut ids = Vec::new();
        while let Some(id) = self.0.peek().and_then(|word| word.parse().ok()) {
            ids.push(id);
            self.0.next();
        }
        if ids.is_empty() {
            self.read("a consenter's id or NONE", |word| (word == NONE).then_some(()))?;
        }
        Ok(ids)
    }

    fn read<T>(
        &mut self,
        expected: &'static str,
        read: impl FnOnce(&str) -> Option<T>,
    ) -> Result<T, SettingsMarkError> {
        let word = self.0.next();
        let found = || word.map_or_else(|| "nothing".to_owned(), |word| format!("{word:?}"));
        word.and_then(read).ok_or_else(|| SettingsMarkError::Word { expected, found: found() })
    }
}

fn spell<'a>(ids: impl IntoIterator<Item = &'a u32>) -> String {
    let ids: Vec<String> = ids.into_iter().map(u32::to_string).collect();
    if ids.is_empty() { NONE.to_owned() } else { ids.join("_") }
}

fn check_length(mark: &str) -> Result<(), SettingsMarkError> {
    if mark.len() > MARK_BYTES_MAX { Err(SettingsMarkError::TooLong(mark.len())) } else { Ok(()) }
}

const NONE: &str = "NONE";

/// The longest capability name that may encode settings. YAML, and so `configtx.yaml`, allows 1,024 characters in a
/// plain key.
const MARK_BYTES_MAX: usize = 1000;

/// The longest checkpoint interval that a channel's configuration may fix. A node's journal is truncated only at a
/// checkpoint, and no single operator can lower an interval that the configuration fixes.
const CHECKPOINT_INTERVAL_MAX: u64 = 100_000;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const MARK: &str =
        "MOD_SMART_SETTINGS_FAULTS_BYZANTINE_DELTA_1_HEAVY_1_2_LEADERS_3_1_WINDOW_4_TENTATIVE_ON_CHECKPOINT_150";

    #[test]
    fn a_mark_names_every_setting() {
        let named = NamedSettings::from_mark(MARK).unwrap();
        let shown = "window 4; delta 1, heavy 1, 2; led first by 3, 1; tentative; checkpoint interval 150";
        assert_eq!((named.to_string().as_str(), named.mark().as_str()), (shown, MARK));
    }

    #[test]
    fn a_refusal_says_what_is_wrong() {
        let many: Vec<u32> = (1_000_000..1_000_120).collect();
        for (from, to, why) in [
            ("_CHECKPOINT_150", "", "has nothing where CHECKPOINT belongs"),
            ("_DELTA_1", "", "has \"HEAVY\" where DELTA belongs"),
            ("BYZANTINE", "byzantine", "where BYZANTINE or CRASH belongs"),
            ("HEAVY_1_2", "HEAVY", "where a consenter's id or NONE belongs"),
            ("HEAVY_1_2", "HEAVY_1_1", "heavy names consenter 1 twice"),
            ("WINDOW_4", "WINDOW_33", "window must be from 1 to 32"),
            ("WINDOW_4", "WINDOW_99999999999999999999", "where a number belongs"),
            ("150", "0", "checkpoint_interval must be from 1"),
            ("BYZANTINE", "CRASH", "tentative is for members that may lie"),
            ("LEADERS_3_1", &format!("LEADERS_{}", spell(&many)), "more than 1000"),
            ("HEAVY_1_2", "HEAVY_2_1", MARK),
            ("WINDOW_4", "WINDOW_04", MARK),
            ("WINDOW_4", "WINDOW_+4", MARK),
            ("150", "150_MORE", MARK),
        ] {
            let refusal = NamedSettings::from_mark(&MARK.replace(from, to)).unwrap_err().to_string();
            assert!(refusal.contains(why), "{to}: {refusal}");
        }
    }

    #[test]
    fn no_two_marks_name_the_same_settings() {
        let mut read = Vec::new();
        for at in 0..=MARK.len() {
            for (skipped, put) in
                [0, 1, 2].into_iter().flat_map(|n| ["", "_", "0", "7", "_7", "+", "é"].map(|it| (n, it)))
            {
                let mark = [&MARK[..at], put, MARK.get(at + skipped..).unwrap_or_default()].concat();
                read.extend(NamedSettings::from_mark(&mark).map(|named| (named, mark)));
            }
        }
        assert!(read.iter().filter(|(_, mark)| mark != MARK).count() > 20);
        for (one, mark) in &read {
            assert!(read.iter().all(|(other, its_mark)| (one == other) == (mark == its_mark)), "{mark}");
        }
    }
}
