//! Decides on which channels blocks may be signed before they are decided, as in WHEAT (Sousa's thesis, section 5.3.2).

use std::collections::BTreeMap;

use block_store::group::policy::check_only_quorums_satisfy_policy;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use mod_smart::View;

/// Caches, per configuration, whether peers require a quorum's signatures. Only then may blocks be signed before they
/// are decided.
#[derive(Debug, Default)]
pub struct TentativePermissions(BTreeMap<ChannelId, (u64, bool)>);

impl TentativePermissions {
    /// May blocks of a channel with this configuration be signed before their decision?
    pub fn may_sign(&mut self, view: &View, config: &ChannelConfig) -> bool {
        let sequence = config.sequence();
        match self.0.get(config.channel_id()) {
            Some((looked_at, may_sign)) if *looked_at == sequence => *may_sign,
            _ => {
                let may_sign = check_only_quorums_satisfy_policy(view, config).is_ok();
                self.0.insert(config.channel_id().clone(), (sequence, may_sign));
                may_sign
            }
        }
    }
}
