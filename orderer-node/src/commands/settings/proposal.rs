//! Makes the configuration update that names new shared settings.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::Context as _;
use blockcutter::Level;
use clap::Args;
use clap::builder::BoolishValueParser;
use fabric_channel::authoring::edit::set_settings;
use fabric_channel::config_tree::ConfigTree;
use fabric_channel::{Bundle, ChannelConfig, NamedSettings};
use frontend_shim::channels::Channel;
use frontend_shim::channels::settings::ChannelSettings;
use replica_host::settings::{FaultModel, WrittenSettings};
use serde::{Deserialize, Serialize};

/// A channel's configuration, level and shared settings, as a node sends them to `orderer settings --propose`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct InForce {
    /// The `Config` message, hexadecimal.
    config: String,
    level: u16,
    settings: ChannelSettings,
}

/// The settings that are to change.
#[derive(Debug, Args)]
#[group(requires = "propose")]
pub(super) struct Changes {
    /// What faulty nodes may do: byzantine or crash.
    #[arg(long, value_name = "MODEL", value_parser = parse_fault_model)]
    fault_model: Option<FaultModel>,
    /// Spare consenters, for weights. 0 takes the weights away.
    #[arg(long, value_name = "N")]
    delta: Option<u16>,
    /// Ids of the consenters that weigh more, as 1,2, or none.
    #[arg(long, value_name = "IDS", value_parser = parse_ids)]
    heavy: Option<Ids>,
    /// Ids of the consenters that lead first, in this order, as 3,1, or none.
    #[arg(long, value_name = "IDS", value_parser = parse_ids)]
    leaders: Option<Ids>,
    /// How many decisions may be in flight at once.
    #[arg(long, value_name = "N")]
    window: Option<u64>,
    /// Whether blocks leave before they are decided: true or false.
    #[arg(long, value_name = "BOOL", value_parser = BoolishValueParser::new(), num_args = 0..=1, default_missing_value = "true")]
    tentative: Option<bool>,
    /// Decisions between checkpoints.
    #[arg(long, value_name = "N")]
    checkpoint_interval: Option<u64>,
}

#[derive(Clone, Debug)]
struct Ids(Vec<u32>);

impl InForce {
    pub(super) fn of(channel: &Channel) -> Option<Self> {
        let settings = ChannelSettings::clone(&*channel.settings()?);
        let config = hex::encode(channel.config().bundle().tree().encode());
        Some(Self { config, level: channel.level().in_force().0, settings })
    }

    pub(super) fn config(&self) -> anyhow::Result<ChannelConfig> {
        let tree = ConfigTree::decode(&hex::decode(&self.config)?.into())?;
        Ok(ChannelConfig::from_bundle(Bundle::from_stored(&self.settings.channel, tree)?)?)
    }
}

impl Changes {
    /// Writes the config update to `out`, and appends the old and the new settings to `report`.
    pub(super) fn propose(self, in_force: &InForce, out: &Path, report: &mut String) -> anyhow::Result<()> {
        let config = in_force.config().context("the configuration that the node has sent")?;
        let channel = config.channel_id();
        // Prefer the settings that the configuration names. While the channel moves, they are newer than those of the
        // running group.
        let (present, interval) = match config.named_settings() {
            Some(named) => (named.group(), Some(named.checkpoint_interval())),
            None => (&in_force.settings.settings, in_force.settings.checkpoint_interval),
        };
        let ids: Vec<u32> = config.consenters().iter().map(|consenter| consenter.id).collect();
        // Drop the settings that do not fit the present consenters. They are not in force, and an update that kept them
        // would be refused.
        let mut kept = WrittenSettings::from(present.settle(&ids).in_force);
        kept.leaders = Some(present.leaders().iter().copied().filter(|id| ids.contains(id)).collect());
        let new_interval = self.checkpoint_interval.or(interval).context("name --checkpoint-interval")?;
        let named = NamedSettings::new(self.over(kept), new_interval)?;
        anyhow::ensure!(config.named_settings() != Some(&named), "channel {channel} names these settings already");

        let interval = interval.map(|interval| format!("; checkpoint interval {interval}")).unwrap_or_default();
        writeln!(report, "settings of channel {channel}\n  now:      {present}{interval}\n  proposed: {named}")?;
        writeln!(report, "  mark:     {}", named.mark())?;
        channel_tool::report::write_update(config.bundle(), out, report, |tree| Ok(set_settings(tree, &named)?))?;
        if !config.has_group_marks() && Level(in_force.level) < Level::GROUP_MARKS {
            let (level, needed) = (in_force.level, Level::GROUP_MARKS);
            writeln!(
                report,
                "WARNING: the channel is at level {level}: raise it to level {needed} before you send this"
            )?;
        }
        Ok(())
    }

    fn over(self, kept: WrittenSettings) -> WrittenSettings {
        let heavy = self.heavy.map(|ids| ids.0);
        // `--delta 0` or `--heavy none` alone removes the weights, so the other of the two is not kept.
        let is_flat = self.delta == Some(0) || heavy.as_ref().is_some_and(Vec::is_empty);
        WrittenSettings {
            fault_model: self.fault_model.or(kept.fault_model),
            delta: self.delta.map(usize::from).or(kept.delta.filter(|_| !is_flat)),
            heavy: heavy.or(kept.heavy.filter(|_| !is_flat)),
            leaders: self.leaders.map(|ids| ids.0).or(kept.leaders),
            window: self.window.or(kept.window),
            tentative: self.tentative.or(kept.tentative),
        }
    }
}

fn parse_fault_model(text: &str) -> Result<FaultModel, serde::de::value::Error> {
    FaultModel::deserialize(serde::de::value::StrDeserializer::new(text))
}

fn parse_ids(text: &str) -> Result<Ids, String> {
    if text == "none" {
        return Ok(Ids(Vec::new()));
    }
    let ids = text.split(',').map(|id| id.trim().parse()).collect::<Result<_, _>>();
    ids.map(Ids).map_err(|_| "consenter ids such as 1,2 are expected, or none".to_owned())
}
