//! Weighs what the orderers behind a channel's addresses say about their first blocks. It does no I/O.

use std::collections::BTreeSet;

use anyhow::ensure;
use fabric_channel::ChannelConfig;

use crate::channels::registrar::join_block::group_of;

/// Counts the consenters behind addresses.
///
/// Several addresses may lead to one node, as those of a load balancer do. So an address stands for a consenter on its
/// own host. An organisation's other addresses prove only that one of its nodes has answered.
pub(super) struct Witnesses {
    faults: usize,
    /// Each address with the MSP that lists it, if one does. The first entry of an address counts.
    addresses: Vec<(String, Option<String>)>,
    /// The host of each consenter, and its MSP if that is known.
    consenters: Vec<(String, Option<String>)>,
}

impl Witnesses {
    pub(super) fn of(config: &ChannelConfig) -> anyhow::Result<Self> {
        let faults = group_of(config).map_err(anyhow::Error::msg)?.view().f();
        let mut addresses = Vec::new();
        for organization in config.orderer_organizations().values() {
            addresses.extend(organization.endpoints.iter().map(|it| (it.clone(), Some(organization.msp_id.clone()))));
        }
        addresses.extend(config.orderer_addresses().iter().map(|it| (it.clone(), None)));
        let consenters = config.consenters().iter().map(|it| (it.host.clone(), it.msp_id.clone())).collect();
        Ok(Self { faults, addresses, consenters })
    }

    /// Is a correct orderer behind one of these distinct addresses?
    pub(super) fn include_correct<'a>(&self, addresses: impl Iterator<Item = &'a str>) -> bool {
        let (mut counted, mut owners) = (BTreeSet::new(), BTreeSet::new());
        for (address, owner) in addresses.filter_map(|address| self.addresses.iter().find(|it| it.0 == address)) {
            let host = address.rsplit_once(':').map_or("", |(host, _)| host);
            let behind = self.consenters.iter().enumerate().position(|(at, (its_host, msp))| {
                let may_be_theirs = owner.is_none() || msp.is_none() || msp == owner;
                may_be_theirs && its_host.eq_ignore_ascii_case(host) && !counted.contains(&at)
            });
            match behind {
                Some(at) => _ = counted.insert(at),
                None => owners.extend(owner),
            }
        }
        for owner in owners {
            let mut own = (0..self.consenters.len()).filter(|at| self.consenters[*at].1.as_ref() == Some(owner));
            if !own.clone().any(|at| counted.contains(&at)) {
                counted.extend(own.next());
            }
        }
        counted.len() > self.faults
    }
}

/// The starts to try, lowest first, each with its source. `claims` has the first block of each source that answered.
pub(super) fn candidates<'a>(
    claims: &[(&'a str, Option<u64>)],
    next: u64,
    witnesses: &Witnesses,
    is_overdue: bool,
) -> anyhow::Result<Vec<(u64, &'a str)>> {
    let mut pruned: Vec<_> =
        claims.iter().filter_map(|(name, first)| Some((first.filter(|it| *it > next)?, *name))).collect();
    pruned.sort_unstable();
    let Some(&(lowest, _)) = pruned.first() else { return Ok(pruned) };
    let others: Vec<_> =
        claims.iter().filter(|(_, first)| first.is_none_or(|it| it <= next)).map(|(name, _)| *name).collect();
    let is_reached = |first: u64| witnesses.include_correct(pruned.iter().filter(|it| it.0 >= first).map(|it| it.1));
    ensure!(is_reached(lowest), "they count for at most {} consenters, who may be faulty", witnesses.faults);
    ensure!(is_overdue || others.is_empty(), "it waits for {}, which may have the block", others.join(", "));
    Ok(pruned.iter().copied().filter(|(first, _)| is_reached(*first) && (is_overdue || *first == lowest)).collect())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::channels::catch_up::tests::world::World;

    /// Consenters on the hosts a to d, of which those in `of_second` are of a second organisation, and the addresses of
    /// both organisations.
    fn witnesses(of_second: &[u16], first: &[&str], second: &[&str]) -> Witnesses {
        let (config, _) = World::of_two_organizations(of_second).changed(1, |profile| {
            for (consenter, host) in profile.consenters.iter_mut().zip(["a", "b", "c", "d"]) {
                consenter.host = host.to_owned();
            }
            for (organization, addresses) in profile.orderer_organizations.iter_mut().zip([first, second]) {
                if !addresses.is_empty() {
                    organization.endpoints = addresses.iter().map(ToString::to_string).collect();
                }
            }
        });
        Witnesses::of(&config).unwrap()
    }

    /// For a ledger that waits for block 10.
    fn tried(firsts: [Option<u64>; 3], is_overdue: bool) -> Result<Vec<u64>, String> {
        let claims: Vec<_> = ["a:1", "b:1", "c:1"].into_iter().zip(firsts).collect();
        let found = candidates(&claims, 10, &witnesses(&[], &["a:1", "b:1", "c:1"], &[]), is_overdue)
            .map_err(|error| error.to_string())?;
        Ok(found.into_iter().map(|(first, _)| first).collect())
    }

    #[test]
    fn one_source_cannot_make_a_node_skip_blocks_that_another_has() {
        assert_eq!(tried([Some(50), Some(20), Some(900)], false), Ok(vec![20]));
        assert_eq!(tried([Some(0), Some(10), None], true), Ok(vec![]));
        assert!(tried([Some(0), None, Some(900)], true).unwrap_err().contains("at most 1 consenters"));
        for may_have_it in [None, Some(10)] {
            assert!(tried([Some(50), may_have_it, Some(60)], false).unwrap_err().contains("waits for b"));
        }
    }

    #[test]
    fn one_source_cannot_hold_a_node_back_for_good_or_push_it_beyond_a_correct_start() {
        assert_eq!(tried([Some(50), Some(60), Some(11)], true), Ok(vec![11, 50]));
        assert_eq!(tried([Some(50), Some(60), Some(900)], true), Ok(vec![50, 60]));
        assert_eq!(tried([Some(50), Some(60), Some(0)], true), Ok(vec![50]));
    }

    #[test]
    fn one_node_behind_several_addresses_is_one_witness() {
        let witnesses = witnesses(&[], &["a:1", "a:2", "b:1", "balancer:1", "outside:1"], &["stranger:1"]);
        let suffice = |addresses: &[&str]| witnesses.include_correct(addresses.iter().copied());
        assert!(!suffice(&["balancer:1", "a:1", "a:2", "outside:1", "stranger:1", "unlisted:1"]));
        assert!(suffice(&["a:2", "b:1"]));
    }

    #[test]
    fn an_organisation_counts_for_no_more_than_its_consenters_and_for_one_under_any_name() {
        let witnesses = witnesses(&[4], &["outside:1"], &["d:1", "c:1", "other:1"]);
        assert!(!witnesses.include_correct(["d:1", "c:1", "other:1"].into_iter()));
        assert!(witnesses.include_correct(["outside:1", "other:1"].into_iter()));
    }

    #[test]
    fn the_consenters_of_one_host_count_each() {
        let (config, _) = World::new().changed(1, |profile| {
            profile.orderer_organizations[0].endpoints = vec!["127.0.0.1:1".to_owned(), "127.0.0.1:2".to_owned()];
        });
        assert!(Witnesses::of(&config).unwrap().include_correct(["127.0.0.1:1", "127.0.0.1:2"].into_iter()));
    }
}
