//! The rules for changing a channel's group marks: the names `MOD_SMART_…` that fix its consensus settings and its
//! incarnation, and so select its ordering group (docs/internals/membership.md#group-marks).
//!
//! These rules are part of an update's validity, so they depend on the two configurations alone.

use std::num::NonZeroU32;

use mod_smart::quorum::ViewError;
use mod_smart::settings::Misfit;
use mod_smart::{GroupId, Voters};
use thiserror::Error;

use crate::block::policy_fit::{PolicyFitError, name_consenters, ordered_fit};
use crate::config::channel_config::ChannelConfig;
use crate::config::named_settings::NamedSettings;

/// Why the group marks (`MOD_SMART_…`) of a configuration cannot follow the present ones.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum MarkError {
    /// The update removes the mark that fixes the shared consensus settings. The nodes would fall back on their local
    /// settings files, which need not agree.
    #[error("the channel names its shared settings: they can be changed, but their mark cannot be removed")]
    SettingsRemoved,
    /// The update removes or lowers the incarnation number. The variant holds the present number.
    #[error("the mark of incarnation {0} cannot be removed or lowered")]
    IncarnationLowered(NonZeroU32),
    /// The voting weights in the new settings do not fit the channel's consenters.
    #[error("the weights do not fit the consenters: {0}")]
    Weights(#[from] Misfit),
    /// The new settings name a leader that is not a consenter.
    #[error("leaders names consenter {0}, which the channel does not have")]
    Leader(u32),
    /// The consenters cannot form a group.
    #[error(transparent)]
    View(#[from] ViewError),
    /// The new settings let nodes sign blocks before they are decided. That is unsafe, because these consenters satisfy
    /// BlockValidation and are no quorum.
    #[error(
        "tentative blocks would be unsafe: the signatures of {} satisfy the policy BlockValidation, and they are no quorum \
         under these settings; turn tentative off, or change the policy or the weights", name_consenters(.0)
    )]
    Tentative(Vec<u32>),
    /// The new settings let nodes sign blocks before they are decided, and it cannot be determined whether only quorums
    /// satisfy BlockValidation.
    #[error("tentative blocks need a policy BlockValidation that only quorums satisfy, and {0}; turn tentative off")]
    TentativeUnknown(#[from] PolicyFitError),
}

/// Checks that the group marks (`MOD_SMART_…`) of `next` may follow those of `current`: the incarnation does not fall,
/// settings are not removed, and new settings fit the consenters.
pub fn check(current: &ChannelConfig, next: &ChannelConfig) -> Result<(), MarkError> {
    if let Some(present) = current.orderer_capabilities().incarnation()
        && next.orderer_capabilities().incarnation() < Some(present)
    {
        return Err(MarkError::IncarnationLowered(present));
    }
    match (current.named_settings(), next.named_settings()) {
        (Some(_), None) => Err(MarkError::SettingsRemoved),
        (present, Some(named)) if present != Some(named) => check_fit(named, next),
        // Unchanged settings are not checked against the consenters, so that they never block a change of consenters. A
        // setting that does not fit the new consenters has no effect.
        _ => Ok(()),
    }
}

/// Whether `next` adds a group mark (`MOD_SMART_…`) to a channel that has none. Releases whose replicated rules end
/// below level 4 refuse such a configuration.
#[must_use]
pub fn is_first(current: &ChannelConfig, next: &ChannelConfig) -> bool {
    next.has_group_marks() && !current.has_group_marks()
}

/// Whether `next` adds a group mark in the form of a policy to a channel that has none in that form. Releases whose
/// replicated rules end below level 5 do not see such a mark.
#[must_use]
pub fn is_first_portable(current: &ChannelConfig, next: &ChannelConfig) -> bool {
    next.orderer_capabilities().has_portable_marks() && !current.orderer_capabilities().has_portable_marks()
}

fn check_fit(named: &NamedSettings, config: &ChannelConfig) -> Result<(), MarkError> {
    let ids: Vec<u32> = config.consenters().iter().map(|consenter| consenter.id).collect();
    let settings = named.group();
    if let Some(misfit) = settings.settle(&ids).misfit {
        return Err(misfit.into());
    }
    if let Some(leader) = settings.leaders().iter().find(|leader| !ids.contains(leader)) {
        return Err(MarkError::Leader(*leader));
    }
    // Any group id will do, because quorums do not depend on it.
    let view = settings.view(GroupId([0; 32]), &ids)?;
    if !settings.is_tentative() {
        return Ok(());
    }
    let fit = ordered_fit(config, |set| view.is_quorum(Voters::from_bits(u128::from(set))))?;
    fit.lighter.map_or(Ok(()), |lighter| Err(MarkError::Tentative(lighter)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use fabric_proto::common::Block;
    use mod_smart::settings::WrittenSettings;
    use prost::Message as _;

    use super::*;

    #[test]
    fn tentative_blocks_are_refused_where_less_than_a_quorum_satisfies_the_policy() {
        let tentative = WrittenSettings { tentative: Some(true), ..WrittenSettings::default() };
        let named = NamedSettings::new(tentative, 150).unwrap();
        let fit = |block: &[u8]| check_fit(&named, &ChannelConfig::from_block(&Block::decode(block).unwrap()).unwrap());
        assert_eq!(fit(include_bytes!("../../tests/data/bft/genesis.block")), Ok(()));
        assert_eq!(fit(include_bytes!("../../tests/data/raft/genesis.block")), Err(MarkError::Tentative(vec![1])));
    }
}
