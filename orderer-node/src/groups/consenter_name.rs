//! The consenters that an operator names on the command line.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use anyhow::ensure;
use fabric_channel::{ChannelConfig, Consenter};

/// A consenter as an operator names it. On type etcdraft an id is only a position in one channel's list, so only an
/// address means the same node in all channels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ConsenterName {
    Id(u32),
    Address(String),
}

impl ConsenterName {
    pub(crate) fn means(&self, consenter: &Consenter) -> bool {
        match self {
            Self::Id(id) => consenter.id == *id,
            Self::Address(address) => consenter.address().replace(['[', ']'], "").eq_ignore_ascii_case(address),
        }
    }

    /// Refuses an id that means several nodes, and an address that means none.
    pub(crate) fn check<'a>(&self, configs: impl Iterator<Item = &'a ChannelConfig>) -> anyhow::Result<()> {
        let meant = |config: &'a ChannelConfig| {
            let consenter = config.consenters().iter().find(|it| self.means(it))?;
            Some((consenter.address().to_ascii_lowercase(), config.channel_id()))
        };
        let meant: BTreeMap<_, _> = configs.filter_map(meant).collect();
        let places: Vec<_> = meant.iter().map(|(address, channel)| format!("{address} in channel {channel}")).collect();
        ensure!(places.len() < 2, "it means {}: give the node's HOST:PORT in place of the id", places.join(", and "));
        ensure!(!places.is_empty() || matches!(self, Self::Id(_)), "no channel has a consenter at this address");
        Ok(())
    }
}

impl FromStr for ConsenterName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.contains(':') {
            true => Ok(Self::Address(text.replace(['[', ']'], ""))),
            false => text.parse().map(Self::Id).map_err(|_| "give a consenter's id or its HOST:PORT"),
        }
    }
}

impl fmt::Display for ConsenterName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => id.fmt(f),
            Self::Address(address) => address.fmt(f),
        }
    }
}
