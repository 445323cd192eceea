//! Caches the warnings that the configuration checks ([`channel_life::guard`]) give for a channel that this node
//! orders.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use blockcutter::update_rule::Signers;
use channel_life::guard;
use channel_life::guard::Known;
use fabric_channel::ChannelConfig;
use frontend_shim::channels::Channel;
use mod_smart::settings::GroupSettings;

use crate::warning::{Subject, Warning};

/// Caches the warnings about one channel's configuration. Every health probe asks for them, and computing them verifies
/// certificates.
#[derive(Debug)]
pub(crate) struct FindingsCache {
    pub(crate) channel: Arc<Channel>,
    settings: GroupSettings,
    last: ArcSwapOption<Findings>,
}

#[derive(Debug)]
pub(crate) struct Findings {
    /// The config sequence and the signers from which the findings were computed.
    inputs: (u64, Arc<Signers>),
    pub(crate) warnings: Vec<Warning>,
    /// The only endpoint that the channel's peers can use, if there is just one. See [`guard::sole_endpoint`].
    pub(crate) sole_endpoint: Option<String>,
}

impl FindingsCache {
    pub(crate) fn new(channel: Arc<Channel>, settings: GroupSettings) -> Self {
        Self { channel, settings, last: ArcSwapOption::empty() }
    }

    pub(crate) fn findings(&self) -> Arc<Findings> {
        let (config, signers) = (self.channel.config(), self.channel.signers());
        let inputs = (config.sequence(), Arc::clone(&signers));
        if let Some(last) = self.last.load_full().filter(|last| last.inputs == inputs) {
            return last;
        }
        let warnings = warnings(&config, Known { signers: &signers, settings: &self.settings });
        let found = Arc::new(Findings { inputs, warnings, sole_endpoint: guard::sole_endpoint(&config) });
        self.last.store(Some(Arc::clone(&found)));
        found
    }
}

fn warnings(config: &ChannelConfig, known: Known<'_>) -> Vec<Warning> {
    let id = config.channel_id();
    let of_policy = |text| Warning { subject: Subject::WeakPolicy(id.to_string()), text };
    let others = guard::flaws(config, known).into_iter().chain(guard::warnings(config, known));
    let others = others.map(|text| Warning::of_channel(id, text));
    others.chain(guard::weak_policy_warning(config, known).map(of_policy)).collect()
}
