//! The orderers of a channel other than this node, as sources of blocks.

use std::collections::BTreeMap;

use fabric_channel::ChannelConfig;

use super::sources::{Puller, Source};
use crate::data_folder::join_block::{OurKeys, group_of};

#[derive(Debug)]
pub(crate) struct OtherOrderers {
    pub(crate) puller: Puller,
    /// This node's keys, which show which consenter to leave out as a source.
    pub(crate) keys: OurKeys,
}

impl OtherOrderers {
    /// The sources that are asked first: the endpoints, and the consenters too if this process relays channels.
    pub(crate) fn usual(&self, config: &ChannelConfig) -> Vec<Source> {
        self.without_us(config, self.puller.sources(config))
    }

    pub(crate) fn consenters(&self, config: &ChannelConfig) -> Vec<Source> {
        self.without_us(config, self.puller.consenters(config))
    }

    /// Endpoints and consenters, for answers that can be verified alone. Several addresses may lead to one orderer, so
    /// these sources must not be counted towards `f + 1`.
    pub(crate) fn all_addresses(&self, config: &ChannelConfig) -> Vec<Source> {
        self.without_us(config, self.puller.endpoints_and_consenters(config))
    }

    /// Is there a consenter that is not usually asked at its own address?
    pub(crate) fn has_more_addresses(&self, config: &ChannelConfig) -> bool {
        self.all_addresses(config).len() > self.usual(config).len()
    }

    /// Each address once, without the address of this node as a consenter.
    fn without_us(&self, config: &ChannelConfig, all: Vec<Source>) -> Vec<Source> {
        let own = group_of(config).ok().and_then(|group| {
            let consenter = group.consenter(self.keys.membership(&group)?.me)?;
            Some(format!("{}:{}", consenter.host, consenter.port))
        });
        let sources = all.into_iter().filter(|source| Some(source.name()) != own.as_deref());
        let by_name: BTreeMap<_, _> = sources.rev().map(|source| (source.name().to_owned(), source)).collect();
        by_name.into_values().collect()
    }
}
