//! The status report as JSON, for the status socket and the status page.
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

use std::collections::BTreeMap;

use frontend_shim::status::StatusReport;
use replica_host::stages;
use serde::{Deserialize, Serialize};

use super::damage::DiskDamage;
use super::node_report::NodeReport;
use super::round_trips::RoundTripReport;
use super::service::ServiceReport;
use super::warnings;

/// The readiness of one part of the node. The section `readiness` lists them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Component {
    /// Which part: `disk`, `changes`, `token ...`, `group ...` or `channel ...`.
    pub component: String,
    /// Is the part ready?
    pub ready: bool,
    /// Why it is not ready.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reasons: Vec<String>,
}

impl Component {
    pub(crate) fn new(component: String, reasons: Vec<String>) -> Self {
        Self { component, ready: reasons.is_empty(), reasons }
    }
}

/// When a certificate ends. The section `certificates` lists them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateEnd {
    /// What the certificate is for, and whose it is.
    pub name: String,
    /// Seconds from now; negative if it has ended.
    pub seconds_left: i64,
}

impl NodeReport {
    /// The report that the status socket serves.
    #[must_use]
    pub fn into_status_report(self) -> StatusReport {
        let complaints = self.complaints();
        let mut report = StatusReport::from(self.client_side);
        self.token.iter().for_each(|token| token.add_to(&mut report));
        report.complaints.extend(complaints);

        let mut sections = Sections(&mut report.sections);
        let groups = || self.groups.iter();
        sections.add(ServiceReport::SECTION, &self.services);
        sections.add("ordering", groups().map(|group| &group.ordering).collect::<Vec<_>>());
        sections.add("execution", groups().map(|group| &group.execution).collect::<Vec<_>>());
        sections.add("mesh", groups().map(|group| &group.mesh).collect::<Vec<_>>());
        sections.add("journal", groups().map(|group| &group.journal).collect::<Vec<_>>());
        sections.add("block_catch_up", groups().map(|group| &group.catch_up).collect::<Vec<_>>());
        sections.add("levels", &self.levels);
        sections.add(RoundTripReport::SECTION, &self.round_trips);
        sections.add("resting_groups", &self.resting);
        sections.add("ended_groups", &self.ended_groups);
        sections.add("left_over", &self.left_over);
        sections.add("mesh_door", self.mesh_door);
        sections.add("frontends", &self.frontends);
        sections.add("listeners", &self.listeners);
        sections.add(stages::SECTION, &self.stages);
        sections.add("hashed_bytes", self.hashed_bytes);
        sections.add_unless_empty("omissions", &self.omissions);
        sections.add_unless_empty("refused_by_peers", &self.refused_by_peers);
        sections.add_unless_empty("sole_endpoints", &self.sole_endpoints);
        sections.add_unless_empty("backlogs", &self.backlogs);
        sections.add_unless_empty("refused_connections", &self.refused_connections);
        sections.add_unless_empty(HUNG_DISK, &self.disk_fault);
        sections.add_unless_empty("hold_up", &self.hold_up);
        sections.add_unless_empty("panics", &self.panics);
        sections.add_unless_empty(warnings::LINES, &self.warnings.iter().map(ToString::to_string).collect::<Vec<_>>());
        sections.add_unless_empty(warnings::DETAILS, &self.warnings);
        sections.add_unless_empty("pruned", &self.pruned);
        sections.add_unless_empty(SET_ASIDE, &self.set_aside);
        sections.add_unless_empty(DiskDamage::SECTION, &self.damage);
        sections.add_unless_empty(ADDRESS_OVERRIDES, &self.address_overrides);
        sections.add_unless_empty(UNMATCHED_OVERRIDES, &self.unmatched_overrides);
        report
    }

    /// Is this a standalone frontend that would refuse every client, because it has no channel?
    pub(crate) fn is_frontend_without_channel(&self) -> bool {
        self.is_frontend && self.services.is_empty()
    }

    /// The problems that make `/healthz` on the status socket fail. Probes of a standalone frontend have nothing else
    /// to go by, so a frontend also lists each channel that it does not serve.
    fn complaints(&self) -> Vec<String> {
        let mut complaints = Vec::new();
        if self.is_frontend {
            let unserved = self.services.iter().filter(|it| !it.takes_envelopes());
            complaints.extend(
                unserved.filter_map(|it| Some(format!("channel {} is not served: {}", it.channel, it.explanation()?))),
            );
            let served = self.client_side.channels.iter();
            complaints.extend(served.filter_map(|it| Some(format!("channel {}: {}", it.id, it.damage.as_ref()?))));
            complaints.extend(self.refused_by_peers.iter().map(|(id, why)| format!("channel {id}: {why}")));
        }
        complaints.extend(self.is_frontend_without_channel().then(|| NO_CHANNEL.to_owned()));
        for channel in self.frontends.iter().flat_map(|frontend| &frontend.channels) {
            if let Some(reason) = &channel.stopped {
                complaints.push(format!("channel {}: no more blocks are collected: {reason}", channel.channel));
            }
        }
        complaints
    }
}

struct Sections<'a>(&'a mut BTreeMap<String, serde_json::Value>);

impl Sections<'_> {
    /// Adds a section to the status report. One that cannot be written as JSON is left out, so that one part does not
    /// fail the whole report.
    fn add(&mut self, name: &str, value: impl Serialize) {
        if let Ok(value) = serde_json::to_value(value) {
            self.0.insert(name.to_owned(), value);
        }
    }

    /// Adds a list, a map or an option that has at least one element.
    fn add_unless_empty<T: IntoIterator + Serialize + Copy>(&mut self, name: &str, value: T) {
        if value.into_iter().next().is_some() {
            self.add(name, value);
        }
    }
}

// The names of the sections that commands read back.
pub(crate) const HUNG_DISK: &str = "hung_disk";
pub(super) const SET_ASIDE: &str = "set_aside";
pub(super) const ADDRESS_OVERRIDES: &str = "address_overrides";
pub(super) const UNMATCHED_OVERRIDES: &str = "unmatched_address_overrides";

/// The complaint of a standalone frontend that would refuse every client.
pub(crate) const NO_CHANNEL: &str =
    "no channel is joined. Join one with osnadmin; if there were some, check data_dir and its volume";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::omissions::Omission;
    use crate::warning::{Subject, Warning};

    #[test]
    fn a_report_keeps_the_subject_of_a_warning_whatever_its_text_and_loses_none_without_it() {
        let of_policy = Warning { subject: Subject::WeakPolicy("a".to_owned()), text: "weak".to_owned() };
        let given = vec![Warning::of_node("channel b: no subject".to_owned()), of_policy];
        let mut report = NodeReport { warnings: given.clone(), ..NodeReport::default() }.into_status_report();
        assert_eq!(warnings::all_in(&report), given);
        report.sections.remove(warnings::DETAILS);
        let lines = ["channel b: no subject", "channel a: weak"];
        assert_eq!(warnings::all_in(&report), lines.map(|line| Warning::of_node(line.to_owned())));
    }

    #[test]
    fn an_omission_is_shown_as_its_text_and_optional_sections_are_absent_while_empty() {
        let omissions = [("a".to_owned(), Omission::Rejoining("wait".to_owned()))].into();
        let sections = NodeReport { omissions, ..NodeReport::default() }.into_status_report().sections;
        assert_eq!(sections["omissions"], serde_json::json!({ "a": "wait" }));
        let names: Vec<_> = sections.keys().map(String::as_str).collect();
        let expected = "block_catch_up ended_groups execution frontends hashed_bytes journal left_over levels listeners \
                        mesh mesh_door omissions ordering resting_groups round_trips service stages";
        assert_eq!(names.join(" "), expected);
    }
}
