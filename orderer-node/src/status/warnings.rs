//! What an operator should correct, although the channels are served.

use std::collections::BTreeMap;
use std::time::Duration;

use fabric_proto::ChannelId;
use frontend_shim::status::StatusReport;
use mod_smart::ReplicaId;
use replica_host::log::panics::Panics;
use replica_host::net::listener::ListenerHandle;
use serde::Deserialize as _;

use super::NodeStatus;
use super::node_report::section;
use crate::execution::resubmission::SPOOLED_BYTES_MAX;
use crate::groups::hosting::HostedGroup;
use crate::operations::health::short;
use crate::warning::{Subject, Warning};

/// Those of a report. Another release may give only lines, which then count for the whole node.
pub(crate) fn all_in(report: &StatusReport) -> Vec<Warning> {
    let details = report.sections.get(DETAILS).and_then(|it| Vec::<Warning>::deserialize(it).ok());
    details.unwrap_or_else(|| {
        let lines = report.sections.get(LINES).and_then(|it| Vec::<String>::deserialize(it).ok());
        lines.into_iter().flatten().map(Warning::of_node).collect()
    })
}

/// The sections are absent while they are empty.
pub(super) fn add_to(sections: &mut BTreeMap<String, serde_json::Value>, warnings: &[Warning]) {
    if !warnings.is_empty() {
        section(sections, LINES, &warnings.iter().map(ToString::to_string).collect::<Vec<_>>());
        section(sections, DETAILS, &warnings);
    }
}

impl NodeStatus {
    /// May read files.
    pub(super) fn warnings<'a>(&self, groups: impl Iterator<Item = &'a HostedGroup>) -> Vec<Warning> {
        let of_group = |hosted: &HostedGroup| {
            let replica = &hosted.group.replica;
            let delivered = replica.status.borrow().delivered.0;
            let decisions = delivered.saturating_sub(replica.checkpoints.stable_instance().unwrap_or_default().0);
            let stalled = stalled_checkpoints(decisions, self.registrar.hosting().checkpoint_interval(hosted));
            let subject = Subject::Group(short(&hosted.id().to_string()).to_owned());
            doubled_nodes(hosted).into_iter().chain(stalled).map(move |text| Warning { subject: subject.clone(), text })
        };
        let of_clients = self.shut_out().into_iter().chain(self.crowded_out());
        self.registrar.warnings().into_iter().chain(groups.flat_map(of_group)).chain(of_clients).collect()
    }

    /// Anyone can open connections, so nothing fails for this.
    fn crowded_out(&self) -> Option<Warning> {
        let last = self.counters.connection_refused_within(REFUSAL_SHOWN_FOR)?;
        Some(Warning { subject: Subject::Reach(None), text: format!("refused a connection {last}") })
    }

    /// Why connections fail, for as long as no peer has shown that the settings suit peers.
    fn shut_out(&self) -> Vec<Warning> {
        let anonymous: u64 = self.listeners.iter().map(ListenerHandle::anonymous_handshakes).sum();
        let (failed, why) = self.counters.failed_handshakes();
        let in_handshake = format!("failed in the TLS handshake, the last with `{why}`: {CHECK_LISTENER}");
        let causes =
            [(self.counters.tls_hellos(), WANT_TLS), (anonymous, LACK_CERTIFICATE), (failed, in_handshake.as_str())];
        let causes =
            causes.into_iter().filter(|(count, _)| *count >= FAILURES_MIN && !self.counters.has_admitted_peer());
        let warning = |(count, cause): (u64, &str)| Warning {
            subject: Subject::Reach(None),
            text: format!("no peer has asked for blocks here since the start, and {count} connections {cause}"),
        };
        causes.map(warning).collect()
    }
}

/// Also of a group that is quiescent. The backlog of a channel that is not `joined` takes nothing further.
pub(super) fn of_backlogs(hosted: &HostedGroup, joined: &[ChannelId]) -> Vec<Warning> {
    let (spool, group, mib) = (&hosted.spool, hosted.id().to_string(), SPOOLED_BYTES_MAX >> 20);
    let full = spool.waiting().into_keys().filter(|id| spool.index.is_full(id) && joined.contains(id));
    let full = full.map(|id| (id, format!("has reached {mib} MiB, {NO_MORE_TAKEN}")));
    let unkept = spool.unkept().into_iter().map(|(id, error)| (id, format!("{UNKEPT}: {error}. {REPAIR}")));
    let stuck = spool.index.faults().into_iter().map(|(id, error)| (id, format!("{STUCK}: {error}. {REPAIR}")));
    let warning = |(id, what): (ChannelId, String)| {
        let group = short(&group);
        let text = format!("its backlog in the former group {group} {what} (docs/troubleshooting.md#other-symptoms)");
        Warning::of_channel(&id, text)
    };
    full.chain(unkept).chain(stuck).map(warning).collect()
}

/// `None` if the program does not count them.
pub(crate) fn panics_in(report: &StatusReport) -> Option<Panics> {
    Panics::deserialize(report.sections.get(PANICS)?).ok()
}

pub(super) fn of_panics(panics: &Panics) -> Option<Warning> {
    let text = format!(
        "this process has met a bug of its own at {}, and has gone on (panics since its start: {}). Keep the log and \
         report it (docs/troubleshooting.md#other-symptoms)",
        panics.first_place.as_ref()?,
        panics.count
    );
    Some(Warning { subject: Subject::Bug, text })
}

fn doubled_nodes(hosted: &HostedGroup) -> Vec<String> {
    let line = |(replica, sign): (ReplicaId, String)| {
        let id = hosted.group.sessions.group.consenter(replica)?.id;
        let node = if replica == hosted.me { "this node".to_owned() } else { format!("node {id}") };
        Some(format!("{node} may run twice: {sign} (docs/troubleshooting.md#a-node-runs-twice)"))
    };
    hosted.mesh.doubled().into_iter().filter_map(line).collect()
}

fn stalled_checkpoints(decisions: u64, interval: u64) -> Option<String> {
    (decisions >= interval.saturating_mul(INTERVALS_MAX).min(DECISIONS_MAX)).then(|| {
        format!(
            "no checkpoint has become stable for {decisions} decisions, at an interval of {interval}. The journal grows, \
             and a restored node cannot vote (docs/troubleshooting.md#other-symptoms)"
        )
    })
}

const NO_MORE_TAKEN: &str = "so this node takes no more of its envelopes there. Get the channel served here";
const UNKEPT: &str = "cannot be stored, so that group may have to wait, with its other channels";
const STUCK: &str = "is stuck on the disk, so this node does not pass acknowledged envelopes on";
const REPAIR: &str = "Repair the disk or the permissions, and it goes on by itself";

const WANT_TLS: &str = "began with TLS at a port without it: if peers use TLS, set General.TLS.Enabled";
const CHECK_LISTENER: &str = "if they are from peers, check that the TLS certificate is valid for the address that they \
                              dial, that they use TLS, and that they have what ClientAuthRequired demands";
const LACK_CERTIFICATE: &str = "showed no TLS client certificate: if they are from peers, set peer.tls.clientAuthRequired \
                                there, or switch General.TLS.ClientAuthRequired off";

/// A peer that is shut out tries again.
const FAILURES_MIN: u64 = 3;

/// Longer than the two minutes that gRPC clients wait at most before they try again.
const REFUSAL_SHOWN_FOR: Duration = Duration::from_secs(5 * 60);

pub(super) const PANICS: &str = "panics";
const LINES: &str = "warnings";
const DETAILS: &str = "warning_details";

/// Twice as many as replicas leave between two checkpoints when they back off.
const INTERVALS_MAX: u64 = 64;

/// An interval may have been chosen to turn checkpoints off.
const DECISIONS_MAX: u64 = 1_000_000;

#[cfg(test)]
mod tests {
    use frontend_shim::status::CountersReport;

    use super::*;

    #[test]
    fn a_report_keeps_the_subject_of_a_warning_whatever_its_text_and_loses_none_without_it() {
        let of_policy = Warning { subject: Subject::WeakPolicy("a".to_owned()), text: "weak".to_owned() };
        let warnings = [Warning::of_node("channel b: no subject".to_owned()), of_policy];
        let mut report = StatusReport {
            version: String::new(),
            complaints: Vec::new(),
            channels: Vec::new(),
            counters: CountersReport::default(),
            sections: BTreeMap::new(),
        };
        add_to(&mut report.sections, &warnings);
        assert_eq!(all_in(&report), warnings);
        report.sections.remove(DETAILS);
        let lines = ["channel b: no subject", "channel a: weak"];
        assert_eq!(all_in(&report), lines.map(|line| Warning::of_node(line.to_owned())));
    }

    #[test]
    fn checkpoints_count_as_stalled_beyond_a_back_off_and_at_an_interval_that_never_ends() {
        let is_stalled = |(decisions, interval)| stalled_checkpoints(decisions, interval).is_some();
        assert_eq!([(33 * 150, 150), (200_000, 100_000)].map(is_stalled), [false; 2]);
        assert_eq!([(64 * 150, 150), (1_000_000, u64::MAX)].map(is_stalled), [true; 2]);
    }
}
