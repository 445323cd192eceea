//! Collects the status report of a running process.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use fabric_channel::Consenter;
use fabric_proto::ChannelId;
use frontend_shim::channels::Channels;
use frontend_shim::status::{ClientSideReport, Counters, TokenReport};
use replica_host::log::panics;
use replica_host::mesh::MeshAcceptor;
use replica_host::net::listener::ListenerHandle;
use replica_host::stages::StageReport;

use super::damage::DiskDamage;
use super::frontends::FrontendHistory;
use super::levels::LevelReport;
use super::node_report::{GroupReport, LeftOverReport, NodeReport, PrunedReport};
use super::round_trips::RoundTripReport;
use super::service::ServiceReport;
use super::warnings;
use crate::groups::embedded::EmbeddedFrontend;
use crate::groups::hosting::HostedGroup;
use crate::health::Health;
use crate::health::serving::Service;
use crate::ledgers::Ledgers;
use crate::runtime::hangs::hung_disk;
use crate::warning::Warning;

/// The parts of a running process from which its status report is collected. Holding this keeps the listeners alive.
pub(crate) struct NodeStatus {
    /// The channels that clients see.
    pub(crate) channels: Channels,
    /// The counters of Broadcast, Deliver and client connections.
    pub(crate) counters: Arc<Counters>,
    pub(crate) health: Arc<Health>,
    pub(crate) ledgers: Arc<Ledgers>,
    /// Accepts the links of other nodes.
    pub(crate) mesh_door: MeshAcceptor,
    pub(crate) listeners: Vec<ListenerHandle>,
    pub(crate) frontend_history: Mutex<FrontendHistory>,
}

impl NodeStatus {
    /// The report at this moment. `services` are the verdicts that [`Health::services`] has just given. May read files.
    pub(crate) fn node_report(&self, services: &[Service]) -> NodeReport {
        let (health, hosting) = (&self.health, &self.health.hosting);
        let groups = hosting.list();
        let (working, quiescent) = groups.iter().partition::<Vec<_>, _>(|group| !group.has_no_channels());
        let ended_groups: Vec<_> = hosting.list_ended().iter().map(ToString::to_string).collect();
        let (omissions, hold_up, panics) = (health.omissions(&self.counters), health.hold_up(), panics::so_far());

        let mut warnings = health.warnings();
        warnings.extend(working.iter().flat_map(|group| warnings::of_group(group, hosting.checkpoint_interval(group))));
        warnings.extend(warnings::of_failed_connections(&self.counters, &self.listeners));
        warnings.extend(warnings::of_refused_connection(&self.counters));
        let joined = health.table.joined();
        warnings.extend(groups.iter().flat_map(|group| warnings::of_backlogs(group, &joined)));
        warnings.extend(replica_host::net::unix::warnings().into_iter().map(Warning::of_node));
        warnings.extend(omissions.iter().map(|(id, omission)| Warning::of_channel(id, omission.text().to_owned())));
        warnings.extend(warnings::of_peers(services));
        warnings.extend(hold_up.clone().map(Warning::of_node));
        warnings.extend(panics.as_ref().and_then(warnings::of_panics));

        // Keep the order of the working groups, so that the status page can pair frontends with groups.
        let embedded = working.iter().chain(&quiescent).filter_map(|group| group.frontend.as_ref());
        let relays = hosting.relays.list();
        NodeReport {
            client_side: ClientSideReport::of(&self.channels, &self.counters),
            is_frontend: !health.keys.may_vote,
            token: health.keys.token().map(TokenReport::of),
            services: services.iter().map(ServiceReport::of).collect(),
            omissions: by_name(omissions),
            refused_by_peers: by_name(health.refusals_by_peers()),
            sole_endpoints: by_name(health.sole_endpoints()),
            backlogs: by_name(health.backlogs.by_channel()),
            warnings,
            disk_fault: hung_disk().or_else(|| self.write_fault()),
            hold_up,
            panics,
            pruned: health.table.ledgers().iter().filter_map(|(id, ledger)| PrunedReport::of(id, ledger)).collect(),
            set_aside: self.ledgers.folders_set_aside(),
            damage: DiskDamage::of_ledgers(&health.table, &self.ledgers)
                .chain(DiskDamage::of_groups(&groups))
                .collect(),
            address_overrides: hosting.address_overrides().clone(),
            unmatched_overrides: self.unmatched_overrides(&groups),
            traffic: self.counters.traffic(&self.channels),
            refused_connections: self.counters.refused_connections(),
            groups: working.iter().map(|group| GroupReport::of(group, &self.channels)).collect(),
            levels: working.iter().map(|group| LevelReport::of(group)).collect(),
            round_trips: working.iter().filter_map(|group| RoundTripReport::of(group)).collect(),
            resting: quiescent.iter().map(|group| group.id().to_string()).chain(ended_groups.clone()).collect(),
            ended_groups,
            left_over: groups.iter().flat_map(|group| LeftOverReport::all_of(group)).collect(),
            mesh_door: self.mesh_door.counters(),
            frontends: embedded.map(EmbeddedFrontend::report).chain(relays.iter().map(|it| it.counters())).collect(),
            frontend_history: self.frontend_history(),
            listeners: self.listeners.iter().map(ListenerHandle::counters).collect(),
            stages: StageReport::now(),
            hashed_bytes: fabric_proto::hashed::bytes() + mod_smart::request::hashed_bytes(),
        }
    }

    /// Updates and returns the counters of all frontends. They are read under the history's lock, or an older reading
    /// could bring back a frontend that has ended.
    fn frontend_history(&self) -> FrontendHistory {
        let mut history = self.frontend_history.lock().unwrap_or_else(PoisonError::into_inner);
        history.note(self.health.hosting.frontends().iter().map(|it| (it.id(), it.counters())).collect());
        history.clone()
    }

    /// Why some ledger cannot be written, unless a lack of space explains it.
    fn write_fault(&self) -> Option<String> {
        self.ledgers.write_fault().filter(|_| self.channels.room().lack().is_none())
    }

    /// The address overrides that match no address in use. Endpoints from which blocks are pulled count as in use, and
    /// so do the members of former groups.
    fn unmatched_overrides(&self, groups: &[Arc<HostedGroup>]) -> Vec<String> {
        let mut unmatched: Vec<_> = self.health.hosting.address_overrides().keys().cloned().collect();
        if unmatched.is_empty() {
            return unmatched;
        }
        let mut named = BTreeSet::new();
        for hosted in groups {
            named.extend(hosted.group.sessions.group.consenters().iter().map(Consenter::address));
        }
        for (config, _) in self.health.table.joined().iter().filter_map(|id| self.health.table.config_and_ledger(id)) {
            named.extend(config.consenters().iter().map(Consenter::address));
            let endpoints = config.orderer_organizations().values().flat_map(|it| &it.endpoints);
            named.extend(endpoints.chain(config.orderer_addresses()).cloned());
        }
        unmatched.retain(|address| !named.contains(address));
        unmatched
    }
}

fn by_name<T>(by_id: BTreeMap<ChannelId, T>) -> BTreeMap<String, T> {
    by_id.into_iter().map(|(id, value)| (id.to_string(), value)).collect()
}
