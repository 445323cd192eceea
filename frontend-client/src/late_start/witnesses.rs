//! Tells which consenters stand behind the addresses of a channel's orderers.

use std::collections::BTreeSet;

use mod_smart::{ReplicaId, View, Voters};

/// A channel's consenters, and the addresses at which its orderers serve blocks.
///
/// Several addresses may lead to one node, as those of a load balancer do. So an address stands for a consenter on its
/// own host. An organisation's other addresses prove only that one of its nodes has answered.
#[derive(Debug)]
pub struct Witnesses {
    view: View,
    consenters: Vec<(String, Option<String>)>,
    addresses: Vec<(String, Option<String>)>,
}

impl Witnesses {
    /// Takes the host of each replica of the view, with its MSP if that is known, and each address, with the MSP that
    /// lists it if one does. The first entry of an address counts.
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

    /// Is a correct orderer behind one of these distinct addresses?
    #[doc(hidden)]
    pub fn include_correct<'a>(&self, addresses: impl IntoIterator<Item = &'a str>) -> bool {
        let (mut counted, mut owners) = (Voters::NONE, BTreeSet::new());
        let consenters = || self.view.replicas().zip(&self.consenters);
        let listed = |address| self.addresses.iter().find(|(listed, _)| listed == address);
        for (address, owner) in addresses.into_iter().filter_map(listed) {
            let host = address.rsplit_once(':').map_or("", |(host, _)| host);
            let behind = consenters().find(|(replica, (its_host, msp))| {
                let may_be_theirs = owner.is_none() || msp.is_none() || msp == owner;
                may_be_theirs && its_host.eq_ignore_ascii_case(host) && !counted.contains(*replica)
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
}
