//! The settings that the members of an ordering group must share, and how connections state them.
//!
//! The rules are those of [`mod_smart::settings`].

pub mod handshake;
#[cfg(test)]
mod tests;

pub use mod_smart::settings::{
    Difference, FaultModel, GroupSettings, Misfit, PLAIN, SettingKey, SettingsFlaw, Settled, WrittenSettings,
};

/// Says where and how to write these lines of [`GroupSettings::lines`], both in `orderer.yaml` and in a TOML file. The
/// text may be read at another process, whose kind of file is not known here.
#[must_use]
pub fn as_written(lines: &[String]) -> String {
    let in_yaml = |line: &String| {
        let (key, value) = line.split_once(" = ").unwrap_or((line.as_str(), ""));
        let words = key.split('_').filter_map(|word| word.split_at_checked(1));
        let key: String = words.map(|(first, rest)| first.to_uppercase() + rest).collect();
        format!("{key}: {value}")
    };
    let yaml: Vec<_> = lines.iter().map(in_yaml).collect();
    format!(
        "under BFT.Ordering in orderer.yaml: {}. In a TOML file, under [ordering]: {}",
        yaml.join("; "),
        lines.join("; ")
    )
}
