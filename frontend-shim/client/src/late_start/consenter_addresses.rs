//! Maps the addresses of a channel's orderers to its consenters, to tell whether a correct one has answered.

use std::collections::BTreeSet;

use mod_smart::{ReplicaId, View, Voters};

/// A channel's consenters, and the addresses at which its orderers serve blocks.
///
/// Several addresses may lead to one node, as those of a load balancer do. So an address stands for a consenter on its
/// own host. An organisation's other addresses prove only that one of its nodes has answered.
#[derive(Clone, Debug)]
pub struct ConsenterAddresses {
    view: View,
    consenters: Vec<(String, Option<String>)>,
    addresses: Vec<(String, Option<String>)>,
}

impl ConsenterAddresses {
    /// `consenters` has the host of each replica of the view, with its MSP if that is known. `addresses` has each
    /// address, with the MSP that lists it, if one does. If an address is listed twice, the first entry counts.
    #[must_use]
    pub const fn new(
        view: View,
        consenters: Vec<(String, Option<String>)>,
        addresses: Vec<(String, Option<String>)>,
    ) -> Self {
        Self { view, consenters, addresses }
    }

    /// How many consenters may be faulty.
    pub(super) fn faults(&self) -> usize {
        self.view.f()
    }

    /// Whether these distinct addresses certainly lead to more than `f` consenters, and so to a correct one.
    pub fn include_correct<'a>(&self, addresses: impl IntoIterator<Item = &'a str>) -> bool {
        let (mut counted, mut owners) = (Voters::NONE, BTreeSet::new());
        let consenters = || self.view.replicas().zip(&self.consenters);
        for (host, owner) in addresses.into_iter().filter_map(|address| self.host_and_owner(address)) {
            let behind = consenters().find(|(replica, (its_host, msp))| {
                may_be_same(msp, owner) && its_host.eq_ignore_ascii_case(host) && !counted.contains(*replica)
            });
            match behind {
                Some((replica, _)) => _ = counted.insert(replica),
                None => owners.extend(owner),
            }
        }
        for owner in owners {
            let own: Vec<ReplicaId> =
                consenters().filter(|(_, (_, msp))| msp.as_ref() == Some(owner)).map(|(replica, _)| replica).collect();
            if let Some(one) = own.first().filter(|_| !own.iter().any(|replica| counted.contains(*replica))) {
                counted.insert(*one);
            }
        }
        self.view.is_any_correct(counted)
    }

    /// A weaker test than [`Self::include_correct`]: also true if more than `f` of the addresses are on no consenter's
    /// host. An organisation counts for no more such addresses than it has consenters.
    ///
    /// Such addresses may all lead to one node. But if an organisation lists only frontends, or its nodes under other
    /// names, a follower has nobody else to learn from that it is behind, misled or locked out. Nothing may be stored
    /// on the strength of this test.
    #[must_use]
    pub fn seem_to_include_correct(&self, addresses: &[&str]) -> bool {
        let is_elsewhere = |host: &str| !self.consenters.iter().any(|(its, _)| its.eq_ignore_ascii_case(host));
        let listed = addresses.iter().filter_map(|address| self.host_and_owner(address));
        let mut counted = Voters::NONE;
        for (_, owner) in listed.filter(|(host, _)| is_elsewhere(host)) {
            let mut consenters = self.view.replicas().zip(&self.consenters);
            let behind = consenters.find(|(replica, (_, msp))| may_be_same(msp, owner) && !counted.contains(*replica));
            if let Some((replica, _)) = behind {
                counted.insert(replica);
            }
        }
        self.view.is_any_correct(counted) || self.include_correct(addresses.iter().copied())
    }

    fn host_and_owner(&self, address: &str) -> Option<(&str, &Option<String>)> {
        let (address, owner) = self.addresses.iter().find(|(listed, _)| listed == address)?;
        Some((address.rsplit_once(':').map_or("", |(host, _)| host), owner))
    }
}

fn may_be_same(msp: &Option<String>, other: &Option<String>) -> bool {
    msp.is_none() || other.is_none() || msp == other
}
