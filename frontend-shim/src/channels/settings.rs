//! The consensus settings that all consenters of a channel share, and whether they come from a config block or the
//! local file.

use std::fmt;

use block_store::group::OrderingGroup;
use replica_host::settings::{GroupSettings, as_written};
use serde::{Deserialize, Serialize};

/// One channel's entry in the section [`Self::SECTION`] of the status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelSettings {
    pub channel: String,
    /// The settings as the channel's configuration or the local settings file gives them. They may include voting
    /// weights that are not in force, see `lapsed`.
    pub settings: GroupSettings,
    /// The number of consensus decisions between two checkpoints. A standalone frontend knows it only if the channel's
    /// configuration sets it.
    pub checkpoint_interval: Option<u64>,
    /// The number of the config block that set the shared settings. `None` if they come from this process's settings
    /// file.
    pub config_block: Option<u64>,
    /// Why the configured voting weights are not in force, if they are not.
    pub lapsed: Option<String>,
    /// The settings, as `key = value`, that the local settings file would need in order to match the channel's
    /// configuration.
    pub file_lacks: Vec<String>,
}

/// The shared settings in the configuration file of this process.
#[derive(Clone, Copy, Debug)]
pub struct FileSettings<'a> {
    /// All shared settings but the checkpoint interval.
    pub settings: &'a GroupSettings,
    /// The number of consensus decisions between two checkpoints. `None` in a standalone frontend.
    pub checkpoint_interval: Option<u64>,
}

impl ChannelSettings {
    /// The name of the section in the status.
    pub const SECTION: &'static str = "settings";

    pub(super) fn new(
        channel: String,
        group: &OrderingGroup,
        config_block: Option<u64>,
        file: FileSettings<'_>,
    ) -> Self {
        let (settings, checkpoint_interval) = match group.named_settings() {
            Some(named) => (named.group().clone(), Some(named.checkpoint_interval())),
            None => (file.settings.clone(), file.checkpoint_interval),
        };
        let in_file = lines(file.settings, file.checkpoint_interval);
        let mut file_lacks = lines(&settings, file.checkpoint_interval.and(checkpoint_interval));
        file_lacks.retain(|line| !in_file.contains(line));
        let lapsed = group.misfit().map(ToString::to_string);
        Self { channel, settings, checkpoint_interval, config_block, lapsed, file_lacks }
    }

    /// Every setting as `key = value`.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        lines(&self.settings, self.checkpoint_interval)
    }

    /// Where the settings come from, in words.
    #[must_use]
    pub fn source(&self) -> String {
        let named = |number| format!("named in config block {number}");
        self.config_block.map_or_else(|| "from the local file".to_owned(), named)
    }

    /// Advice for an operator whose local file differs from the channel's settings. `None` if they agree.
    #[must_use]
    pub fn advice(&self) -> Option<String> {
        (!self.file_lacks.is_empty()).then(|| {
            format!(
                "the channel's settings override the local file. Leave the file as it is: it still counts for new channels \
                 that name none. It lacks {}",
                as_written(&self.file_lacks)
            )
        })
    }
}

impl fmt::Display for ChannelSettings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "settings {}: {}", self.source(), self.settings)?;
        self.checkpoint_interval
            .iter()
            .try_for_each(|interval| write!(formatter, "; checkpoint interval {interval}"))?;
        self.lapsed.iter().try_for_each(|why| write!(formatter, "; the weights have lapsed: {why}"))
    }
}

fn lines(settings: &GroupSettings, checkpoint_interval: Option<u64>) -> Vec<String> {
    let interval = checkpoint_interval.map(|interval| format!("checkpoint_interval = {interval}"));
    settings.lines().into_iter().chain(interval).collect()
}
