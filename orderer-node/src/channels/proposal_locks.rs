//! Bounds how many proposed config updates a node reads at once for trials of a new group.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use fabric_channel::{Certificate, ChannelConfig};
use replica_host::tls::Spki;

use crate::sessions::rights::Right;
use crate::sessions::{Caller, rights};

/// One lock for each sender of proposed updates: a consenter, or all standalone frontends of one organisation. So a
/// faulty sender delays only its own proposals, and the channels' configurations bound how many are in memory.
#[derive(Debug, Default)]
pub(crate) struct ProposalLocks(Mutex<BTreeMap<Proposer, Arc<tokio::sync::Mutex<()>>>>);

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Proposer {
    Own,
    Consenter(Option<Spki>),
    /// Frontends, identified by the organisations that have issued their certificate. An organisation can make any
    /// number of keys.
    Frontends(Vec<String>),
}

impl ProposalLocks {
    /// The lock that this caller's proposals take. `None` if the caller has no right in this channel.
    pub(super) fn of(&self, caller: &Caller, config: &ChannelConfig) -> Option<Arc<tokio::sync::Mutex<()>>> {
        let proposer = match (caller, rights::right_of(caller, config)?) {
            (Caller::Embedded, _) => Proposer::Own,
            (Caller::Tls(certificate), Right::Consenter) => Proposer::Consenter(Spki::of_owner(certificate).ok()),
            (Caller::Tls(certificate), _) => {
                let certificate = Certificate::from_der(certificate).ok();
                Proposer::Frontends(rights::issuers(certificate.as_ref(), config).map(str::to_owned).collect())
            }
        };
        let mut proposal_locks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        proposal_locks.retain(|_, proposal_lock| Arc::strong_count(proposal_lock) > 1);
        Some(Arc::clone(proposal_locks.entry(proposer).or_default()))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::execution::catch_up::tests::world::World;

    #[tokio::test]
    async fn a_frontend_holds_up_only_the_proposals_of_its_own_organisation() {
        let (world, proposal_locks) = (World::of_two_organizations(&[]), ProposalLocks::default());
        let turn_of_new_key = |organisation| {
            let caller = Caller::Tls(world.tls_of(organisation).certificate().clone());
            proposal_locks.of(&caller, &world.config).unwrap().try_lock_owned()
        };
        let _silent = turn_of_new_key(0).unwrap();
        assert!(turn_of_new_key(1).is_ok());
        assert!(turn_of_new_key(0).is_err(), "more keys take no more memory");
    }
}
