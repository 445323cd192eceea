//! Tells whether the signatures of some members certify a block.

use std::sync::Arc;

use blockcutter::update_rule::Signers;
use fabric_channel::ChannelConfig;
use mod_smart::{ReplicaId, View, Voters};

use super::evidence::{Consenter, Group};
use crate::guard;

/// Which members of a group have block signatures that count in one channel.
pub(super) struct Signatures<'a> {
    view: &'a View,
    config: &'a ChannelConfig,
    signers: &'a Signers,
    /// The members whose signatures count, with their consenter ids.
    valid: Vec<(ReplicaId, u32)>,
    /// Why the other members' signatures do not count. Each entry begins with `; `, to be appended to a message.
    pub(super) flaws: String,
}

impl<'a> Signatures<'a> {
    pub(super) fn of(group: &'a Group, Consenter { config, signers, .. }: &'a Consenter<'_>) -> Self {
        let (mut valid, mut flaws) = (Vec::new(), Vec::new());
        for (replica, member) in group.view.replicas().zip(config.consenters()) {
            match guard::signature_counts(config, signers, member) {
                Ok(_) => valid.push((replica, member.id)),
                Err(why) => flaws.push(format!("; node {}: {why}", member.id)),
            }
        }
        Self { view: &group.view, config, signers, valid, flaws: flaws.concat() }
    }

    pub(super) fn counts(&self, member: ReplicaId) -> bool {
        self.valid.iter().any(|(replica, _)| *replica == member)
    }

    pub(super) fn suffice(&self, members: Voters) -> bool {
        let valid = || self.valid.iter().filter(|(replica, _)| members.contains(*replica));
        let ids: Vec<u32> = valid().map(|(_, id)| *id).collect();
        self.view.is_delivery_quorum(valid().map(|(replica, _)| *replica).collect())
            && guard::can_certify(self.config, self.signers, &ids)
    }
}

/// Caches the last result that was computed from the block signers of a set of members. Evaluating BlockValidation is
/// too slow to repeat several times a second for every channel.
#[derive(Debug, Default)]
pub(super) struct SignatureCheckCache<T>(Option<(Arc<ChannelConfig>, Arc<Signers>, Voters, T)>);

impl<T: Clone> SignatureCheckCache<T> {
    pub(super) fn get(&mut self, consenter: &Consenter<'_>, members: Voters, conclude: impl FnOnce() -> T) -> T {
        let Consenter { config, signers, .. } = consenter;
        self.0.take_if(|known| !Arc::ptr_eq(&known.0, config) || !Arc::ptr_eq(&known.1, signers) || known.2 != members);
        self.0.get_or_insert_with(|| (Arc::clone(config), Arc::clone(signers), members, conclude())).3.clone()
    }
}
