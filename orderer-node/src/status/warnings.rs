//! What an operator should correct, although the channels are served.

use std::time::Duration;

use fabric_proto::ChannelId;
use frontend_shim::status::{Counters, StatusReport};
use mod_smart::ReplicaId;
use replica_host::log::panics::Panics;
use replica_host::net::listener::ListenerHandle;
use serde::Deserialize as _;

use super::ordering::short;
use crate::execution::resubmission::SPOOLED_BYTES_MAX;
use crate::groups::hosting::HostedGroup;
use crate::health::serving::Service;
use crate::warning::{Subject, Warning};

/// The warnings in the JSON of a report. An earlier release gives only lines, which then count for the whole node.
pub(crate) fn all_in(report: &StatusReport) -> Vec<Warning> {
    let details = report.sections.get(DETAILS).and_then(|it| Vec::<Warning>::deserialize(it).ok());
    details.unwrap_or_else(|| {
        let lines = report.sections.get(LINES).and_then(|it| Vec::<String>::deserialize(it).ok());
        lines.into_iter().flatten().map(Warning::of_node).collect()
    })
}

/// Warns of members that seem to run twice, and of checkpoints that do not become stable.
pub(super) fn of_group(hosted: &HostedGroup, checkpoint_interval: u64) -> Vec<Warning> {
    let replica = &hosted.group.replica;
    let delivered = replica.status.borrow().delivered.0;
    let decisions = delivered.saturating_sub(replica.checkpoints.stable_instance().unwrap_or_default().0);
    let texts = doubled_nodes(hosted).into_iter().chain(stalled_checkpoints(decisions, checkpoint_interval));
    let subject = Subject::Group(short(&hosted.id().to_string()).to_owned());
    texts.map(|text| Warning { subject: subject.clone(), text }).collect()
}

/// Names the last connection that a limit has refused. Anyone can open connections, so no check fails for this.
pub(super) fn of_refused_connection(counters: &Counters) -> Option<Warning> {
    let last = counters.connection_refused_within(REFUSAL_SHOWN_FOR)?;
    Some(Warning { subject: Subject::Reach(None), text: format!("refused a connection {last}") })
}

/// Warns of repeated TLS failures of incoming connections, as long as no peer has been admitted. An admitted peer shows
/// that the settings suit peers.
pub(super) fn of_failed_connections(counters: &Counters, listeners: &[ListenerHandle]) -> Vec<Warning> {
    let anonymous: u64 = listeners.iter().map(ListenerHandle::anonymous_handshakes).sum();
    let (failed, why) = counters.failed_handshakes();
    let in_handshake = format!("failed in the TLS handshake, the last with `{why}`: {CHECK_LISTENER}");
    let causes = [(counters.tls_hellos(), WANT_TLS), (anonymous, LACK_CERTIFICATE), (failed, in_handshake.as_str())];
    let causes = causes.into_iter().filter(|(count, _)| *count >= FAILURES_MIN && !counters.has_admitted_peer());
    let warning = |(count, cause): (u64, &str)| Warning {
        subject: Subject::Reach(None),
        text: format!("no peer has asked for blocks here since the start, and {count} connections {cause}"),
    };
    causes.map(warning).collect()
}

/// Warns of peers that claim blocks which the consenters lack, and of peers that ask for blocks which are pruned here.
pub(super) fn of_peers(services: &[Service]) -> Vec<Warning> {
    let ahead = |it: &Service| Some(Warning::of_channel(&it.info.id, it.peer_ahead.as_ref()?.to_string()));
    let mut warnings: Vec<_> = services.iter().filter_map(ahead).collect();
    for service in services {
        // Give these warnings the subject `Reach`, which does not fail `orderer check`. Another orderer may have kept
        // the blocks, and one organisation must not fail the checks of all.
        let subject = Subject::Reach(Some(service.info.id.to_string()));
        warnings
            .extend(service.peers_behind.iter().map(|it| Warning { subject: subject.clone(), text: it.to_string() }));
    }
    warnings
}

/// Warns of the backlogs that a group, running or quiescent, cannot pass on. A full backlog does no harm if its channel
/// is not `joined`, because no more envelopes come for such a channel.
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

/// How many connections must have failed before the node warns. A peer that is shut out retries, so it soon reaches
/// this number.
const FAILURES_MIN: u64 = 3;

/// How long a refused connection stays among the warnings. This is longer than the two minutes that gRPC clients wait
/// at most before they try again.
const REFUSAL_SHOWN_FOR: Duration = Duration::from_secs(5 * 60);

pub(super) const LINES: &str = "warnings";
pub(super) const DETAILS: &str = "warning_details";

/// After this many checkpoint intervals without a stable checkpoint, the node warns. It is twice as many as replicas
/// leave between two checkpoints when they back off.
const INTERVALS_MAX: u64 = 64;

/// After this many decisions without a stable checkpoint the node warns in any case, because a huge interval may have
/// been chosen to turn checkpoints off.
const DECISIONS_MAX: u64 = 1_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checkpoints_count_as_stalled_beyond_a_back_off_and_at_an_interval_that_never_ends() {
        let is_stalled = |(decisions, interval)| stalled_checkpoints(decisions, interval).is_some();
        assert_eq!([(33 * 150, 150), (200_000, 100_000)].map(is_stalled), [false; 2]);
        assert_eq!([(64 * 150, 150), (1_000_000, u64::MAX)].map(is_stalled), [true; 2]);
    }
}
