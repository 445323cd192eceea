//! The facts beyond a configuration that the checks of an update need.

use blockcutter::update_rule::Signers;
use blockcutter::update_rule::consenters::ValidatedConsenters;
use fabric_channel::ChannelConfig;
use mod_smart::settings::GroupSettings;

/// What a node knows of a channel besides its configuration, and needs in order to check an update.
#[derive(Clone, Copy, Debug)]
pub struct Known<'a> {
    /// The identity with which each consenter signs blocks.
    pub signers: &'a Signers,
    /// The shared settings that apply unless the configuration names some.
    pub settings: &'a GroupSettings,
}

impl<'a> Known<'a> {
    pub(super) fn validate(self, config: &'a ChannelConfig) -> ValidatedConsenters<'a> {
        ValidatedConsenters::new(config, self.signers, self.settings)
    }
}
