//! The status report of a node.
//!
//! The Unix socket serves it as JSON, the `status` command prints it, and the operations endpoint makes metrics and a
//! page of it.
//!
//! The client side of the report is `ordering_frontend`'s, the sections about ordering, mesh, journal and listeners are
//! added here.
//!
//! Scripts read these `sections` of the JSON, so their names stay until a major release:
//!
//! | section | content |
//! |---|---|
//! | `service`, `participation` | each channel's state with reason, cause and remedy, and what `osnadmin` shows of it |
//! | `ordering`, `execution` | regency, leader, waiting requests and misbehaviour; decisions, blocks and envelopes |
//! | `levels` | each group's level, and each member's release, highest level and consent |
//! | `settings` | each channel's shared settings, and in `file_lacks` the lines in which the local file differs |
//! | `round_trips` | the shortest recent round trip to each member, for the planner |
//! | `resting_groups`, `ended_groups` | groups without a channel of this node, and those of them that have ended |
//! | `left_over`, `block_catch_up` | envelopes of moved channels that wait, and blocks that are being fetched |
//! | `backlogs` | by channel, why its backlog needs this node to keep running, if it does |
//! | `set_aside` | the folders of ledgers that only the operator deletes, if there are any |
//! | `mesh`, `mesh_door`, `listeners` | links to each node, refused links, and handshakes |
//! | `refused_connections` | how many connections of clients each limit has refused, if any |
//! | `address_overrides` | what is dialled in place of addresses that channels name, if anything is |
//! | `unmatched_address_overrides` | those of these addresses that no channel or group that runs here names |
//! | `journal`, `disk`, `pruned` | commits and syncs, free space, and the latest statement of each pruning |
//! | `frontends` | pushes and faults by node, and certified blocks by channel |
//! | `readiness`, `warnings`, `certificates` | the content of `/readyz`, the warnings, and the expiry of certificates |
//! | `warning_details` | each warning with its subject: the node, a group, a channel, a weak policy, its reach, or a bug |
//! | `panics` | how many the process has had, and the place of the first, if the program counts them |
//! | `token`, `audit`, `traces` | whether the token, the audit log and the export of traces work |
//! | `stages`, `hashed_bytes` | processor time by stage, and the bytes of envelopes, requests and blocks that were hashed |

mod damage;
mod frontends;
mod journal;
mod levels;
mod node_report;
mod ordering;
mod round_trips;
mod service;
pub(crate) mod socket;
mod text;
pub(crate) mod warnings;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fabric_channel::Consenter;
use frontend_shim::channels::Channels;
use frontend_shim::status::{Counters, StatusReport};
use replica_host::log::panics;
use replica_host::mesh::MeshAcceptor;
use replica_host::net::listener::ListenerHandle;
use replica_host::stages::StageReport;

pub(crate) use self::damage::DiskDamage;
pub(crate) use self::frontends::FrontendHistory;
pub use self::journal::JournalReport;
use self::levels::LevelReport;
pub use self::node_report::{GroupReport, LeftOverReport, NodeReport};
use self::node_report::{PrunedReport, section};
pub use self::ordering::{MemberReport, MisbehaviourReport, OrderingReport, RegencyChangeReport};
pub use self::round_trips::RoundTripReport;
pub(crate) use self::service::ServiceReport;
pub(crate) use self::text::levels_text;
pub use self::text::text;
use crate::channels::registrar::Registrar;
use crate::groups::embedded::EmbeddedFrontend;
use crate::groups::hosting::HostedGroup;
use crate::runtime::hangs::hung_disk;
use crate::warning::{Subject, Warning};

/// Everything that is reported. Holding it keeps listeners and frontends alive.
#[derive(Debug)]
pub struct NodeStatus {
    /// The channels served.
    pub channels: Channels,
    /// What the client side counts.
    pub counters: Arc<Counters>,
    /// The channels joined, and the groups hosted.
    pub registrar: Registrar,
    /// Where links come in.
    pub mesh_door: MeshAcceptor,
    /// Where connections come in.
    pub listeners: Vec<ListenerHandle>,
}

impl NodeStatus {
    /// Everything, at this moment.
    #[must_use]
    pub fn node_report(&self) -> NodeReport {
        let groups = self.registrar.hosting().list();
        let (working, quiescent) = groups.iter().partition::<Vec<_>, _>(|group| !group.is_resting());
        let ended: Vec<_> = self.registrar.hosting().list_ended().iter().map(ToString::to_string).collect();
        let levels: Vec<_> = working.iter().map(|group| LevelReport::of(group)).collect();
        let mut client_side = StatusReport::of(&self.channels, &self.counters);
        if let Some(key) = self.registrar.token() {
            frontend_shim::status::TokenReport::add_to(&mut client_side, key);
        }
        let judged = self.registrar.services();
        let services: Vec<_> = judged.iter().map(ServiceReport::of).collect();
        section(&mut client_side.sections, ServiceReport::SECTION, &services);
        let refusals = self.registrar.refusals_by_peers();
        if self.registrar.is_frontend() {
            // Probes of its status socket have only the complaints to go by.
            let unserved = services.iter().filter(|it| !it.takes_envelopes());
            let unserved =
                unserved.filter_map(|it| Some(format!("channel {} is not served: {}", it.channel, it.explanation()?)));
            let damage = client_side
                .channels
                .iter()
                .filter_map(|it| Some(format!("channel {}: {}", it.id, it.damage.as_ref()?)));
            let refused = refusals.iter().map(|(id, why)| format!("channel {id}: {why}"));
            client_side.complaints.extend(unserved.chain(damage).chain(refused));
            client_side.complaints.extend(services.is_empty().then(|| NO_CHANNEL.to_owned()));
        }
        let omissions = self.registrar.omissions(&self.counters);
        let mut warnings = self.warnings(working.iter().map(|group| &***group));
        let joined = self.registrar.list();
        warnings.extend(groups.iter().flat_map(|group| warnings::of_backlogs(group, &joined)));
        let lost_sockets = replica_host::net::unix::warnings();
        warnings.extend(lost_sockets.into_iter().map(|text| Warning { subject: Subject::Node, text }));
        warnings.extend(omissions.iter().map(|(id, omission)| Warning::of_channel(id, omission.clone())));
        warnings.extend(
            services
                .into_iter()
                .filter_map(|it| Some(Warning { subject: Subject::Channel(it.channel), text: it.peer_ahead?.warning })),
        );
        for service in &judged {
            // Another orderer may have kept the blocks, and one organisation must not fail the checks of all.
            let subject = Subject::Reach(Some(service.info.id.to_string()));
            warnings.extend(
                service.peers_behind.iter().map(|it| Warning { subject: subject.clone(), text: it.to_string() }),
            );
        }
        let sole_endpoints = self.registrar.sole_endpoints();
        let backlogs = self.registrar.backlogs();
        for (name, texts) in [
            (OMISSIONS, omissions),
            (REFUSED_BY_PEERS, refusals),
            (SOLE_ENDPOINTS, sole_endpoints),
            (BACKLOGS, backlogs),
        ] {
            let texts: BTreeMap<_, _> = texts.into_iter().map(|(id, it)| (id.to_string(), it)).collect();
            if !texts.is_empty() {
                section(&mut client_side.sections, name, &texts);
            }
        }
        let refused_connections = self.counters.refused_connections();
        if !refused_connections.is_empty() {
            section(&mut client_side.sections, REFUSED_CONNECTIONS, &refused_connections);
        }
        if let Some(fault) = hung_disk().or_else(|| self.write_fault()) {
            section(&mut client_side.sections, HUNG_DISK, &fault);
        }
        if let Some(hold_up) = self.registrar.hold_up() {
            section(&mut client_side.sections, HOLD_UP, &hold_up);
            warnings.push(Warning::of_node(hold_up));
        }
        if let Some(panics) = panics::so_far() {
            section(&mut client_side.sections, warnings::PANICS, &panics);
            warnings.extend(warnings::of_panics(&panics));
        }
        warnings::add_to(&mut client_side.sections, &warnings);
        let pruned: Vec<_> = self.registrar.pruned().into_iter().map(PrunedReport::of).collect();
        if !pruned.is_empty() {
            section(&mut client_side.sections, "pruned", &pruned);
        }
        let set_aside = self.registrar.ledgers_aside();
        if !set_aside.is_empty() {
            section(&mut client_side.sections, SET_ASIDE, &set_aside);
        }
        let damage = DiskDamage::all_of(&self.registrar);
        if !damage.is_empty() {
            section(&mut client_side.sections, DiskDamage::SECTION, &damage);
        }
        let overrides = self.registrar.hosting().address_overrides();
        if !overrides.is_empty() {
            section(&mut client_side.sections, ADDRESS_OVERRIDES, overrides);
        }
        let unmatched = self.unmatched_overrides(&groups);
        if !unmatched.is_empty() {
            section(&mut client_side.sections, UNMATCHED_OVERRIDES, &unmatched);
        }
        let round_trips: Vec<_> = working.iter().filter_map(|group| RoundTripReport::of(group)).collect();
        section(&mut client_side.sections, RoundTripReport::SECTION, &round_trips);
        let hashed_bytes = fabric_proto::hashed::bytes() + mod_smart::request::hashed_bytes();
        section(&mut client_side.sections, "hashed_bytes", &hashed_bytes);
        section(&mut client_side.sections, "levels", &levels);
        section(&mut client_side.sections, "ended_groups", &ended);
        // In the order of the groups at work, so that the status page can pair them.
        let frontends = working.iter().chain(&quiescent).filter_map(|group| group.frontend.as_ref());
        let relays = self.registrar.relays();
        let frontends = frontends.map(EmbeddedFrontend::report).chain(relays.iter().map(|it| it.counters())).collect();
        let (working, quiescent) = (working.into_iter(), quiescent.into_iter());
        NodeReport {
            client_side,
            traffic: self.counters.traffic(&self.channels),
            groups: working.map(|group| GroupReport::of(group, &self.channels)).collect(),
            resting: quiescent.map(|group| group.id().to_string()).chain(ended).collect(),
            left_over: groups.iter().flat_map(|group| LeftOverReport::all_of(group)).collect(),
            mesh_door: self.mesh_door.counters(),
            frontends,
            listeners: self.listeners.iter().map(ListenerHandle::counters).collect(),
            stages: StageReport::now(),
        }
    }

    /// That of any ledger, unless a lack of space explains it.
    fn write_fault(&self) -> Option<String> {
        self.registrar.write_fault().filter(|_| self.channels.room().lack().is_none())
    }

    /// Overrides also apply to the endpoints from which blocks are pulled, and to the members of former groups.
    fn unmatched_overrides(&self, groups: &[Arc<HostedGroup>]) -> Vec<String> {
        let mut unmatched: Vec<_> = self.registrar.hosting().address_overrides().keys().cloned().collect();
        if unmatched.is_empty() {
            return unmatched;
        }
        let mut named = BTreeSet::new();
        for hosted in groups {
            named.extend(hosted.group.sessions.group.consenters().iter().map(Consenter::address));
        }
        for (config, _) in self.registrar.list().iter().filter_map(|id| self.registrar.held(id)) {
            named.extend(config.consenters().iter().map(Consenter::address));
            let endpoints = config.orderer_organizations().values().flat_map(|it| &it.endpoints);
            named.extend(endpoints.chain(config.orderer_addresses()).cloned());
        }
        unmatched.retain(|address| !named.contains(address));
        unmatched
    }
}

impl GroupReport {
    fn of(hosted: &HostedGroup, channels: &Channels) -> Self {
        Self {
            ordering: OrderingReport::of(hosted, channels),
            execution: *hosted.group.counts.borrow(),
            mesh: hosted.mesh.counters(),
            journal: JournalReport::of(&hosted.group),
            catch_up: hosted.group.catch_up.report(),
        }
    }
}

/// The section that names a file that hangs or cannot be written, or a folder that the process cannot look at.
pub(crate) const HUNG_DISK: &str = "hung_disk";

/// The section that counts the refused connections of clients, by limit.
pub(crate) const REFUSED_CONNECTIONS: &str = "refused_connections";

/// The section that names the work for which all joins, removals and moves have had to wait too long.
pub(crate) const HOLD_UP: &str = "hold_up";

/// The section that maps addresses in channels to those that are dialled.
const ADDRESS_OVERRIDES: &str = "address_overrides";

/// The section that lists the overrides without effect. They are no warnings: one may be meant for a consenter to come.
const UNMATCHED_OVERRIDES: &str = "unmatched_address_overrides";

/// The section that says, by channel, what an operator has still to do.
pub(crate) const OMISSIONS: &str = "omissions";

/// The section that says, by channel, why its peers refuse the node's TLS certificate.
pub(crate) const REFUSED_BY_PEERS: &str = "refused_by_peers";

/// The section that says, by channel, that its peers can use no other endpoint than this node.
pub(crate) const SOLE_ENDPOINTS: &str = "sole_endpoints";

/// The section that says, by channel, why its backlog needs this node to keep running.
pub(crate) const BACKLOGS: &str = "backlogs";

/// The section that lists the folders of ledgers that were set aside. They are no warnings: every removal leaves one.
const SET_ASIDE: &str = "set_aside";

/// The complaint of a standalone frontend that would refuse every client.
pub(crate) const NO_CHANNEL: &str =
    "no channel is joined. Join one with osnadmin; if there were some, check data_dir and its volume";

/// How the one omission begins that a stop would prolong.
pub(crate) const REJOINING: &str = "this node does not vote yet";

/// How the omission begins that tells of a missing or damaged file of a running journal.
pub(crate) const FLAWED_JOURNAL: &str = "this node would lose its vote at a restart";
