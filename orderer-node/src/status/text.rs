//! The status report as text for a terminal.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use frontend_shim::channels::settings::ChannelSettings;
use frontend_shim::links::counters::{FrontendCounters, NodeCounters};
use frontend_shim::status::StatusReport;
use replica_host::log::printable::printable;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::damage::DiskDamage;
use super::levels::LevelReport;
use super::node_report::{LeftOverReport, PrunedReport};
use super::ordering::OrderingReport;
use super::sections::{ADDRESS_OVERRIDES, CertificateEnd, Component, SET_ASIDE, UNMATCHED_OVERRIDES};
use super::service::ServiceReport;
use crate::disk_space::DiskSpace;

/// The part of the status section `block_catch_up` that the text shows.
#[derive(Default, Deserialize)]
#[serde(default)]
struct CatchUp {
    channels: Vec<MissingBlocks>,
    sources: Vec<NodeCounters>,
}

#[derive(Deserialize)]
struct MissingBlocks {
    channel: String,
    from: u64,
    to: u64,
}

/// Formats the status report of a node or a standalone frontend for a terminal.
#[must_use]
pub fn text(report: &StatusReport) -> String {
    let mut out = format!("version {}\n", report.version);
    for complaint in &report.complaints {
        line(&mut out, format_args!("NOT HEALTHY: {complaint}"));
    }
    for warning in super::warnings::all_in(report) {
        line(&mut out, format_args!("WARNING: {warning}"));
    }
    show_surroundings(&mut out, report);
    show_channels(&mut out, report);
    for settings in section::<ChannelSettings>(report, ChannelSettings::SECTION) {
        if settings.config_block.is_some() {
            line(&mut out, format_args!("channel {}: {settings}", settings.channel));
        }
        if let Some(advice) = settings.advice() {
            line(&mut out, format_args!("  {advice}"));
        }
    }
    for damage in section::<DiskDamage>(report, DiskDamage::SECTION) {
        line(&mut out, format_args!("{}", damage.describe()));
    }
    for pruned in section::<PrunedReport>(report, "pruned") {
        line(&mut out, format_args!("channel {}: pruned, first block {}", pruned.channel, pruned.first_block));
    }
    for folder in section::<String>(report, SET_ASIDE) {
        line(&mut out, format_args!("blocks are set aside in {folder}; the command `discard` deletes them"));
    }
    let levels = section::<LevelReport>(report, "levels");
    for ordering in section::<OrderingReport>(report, "ordering") {
        show_group(&mut out, &ordering);
        if let Some(level) = levels.iter().find(|level| level.group == ordering.group) {
            line(&mut out, format_args!("  {level}"));
        }
    }
    for catch_up in section::<CatchUp>(report, "block_catch_up") {
        show_catch_up(&mut out, &catch_up);
    }
    let ended = section::<String>(report, "ended_groups");
    for group in section::<String>(report, "resting_groups") {
        let state = if ended.contains(&group) { "has ended" } else { "is quiescent" };
        line(&mut out, format_args!("group {group} {state}: it orders no channel of this node any more"));
    }
    for waiting in section::<LeftOverReport>(report, "left_over") {
        let LeftOverReport { group, channel, commands } = waiting;
        line(
            &mut out,
            format_args!(
                "channel {channel}: {commands} bundles of envelopes that group {group} has left over wait until enough of the new consenters take them"
            ),
        );
    }
    for frontend in section::<FrontendCounters>(report, "frontends") {
        show_frontend(&mut out, &frontend);
    }
    show_clients(&mut out, report);
    out
}

/// The level of each group, and whom it waits for.
pub(crate) fn levels_text(report: &StatusReport) -> String {
    let (mut out, groups) = (String::new(), section::<OrderingReport>(report, "ordering"));
    for level in section::<LevelReport>(report, "levels") {
        let channels = groups.iter().filter(|group| group.group == level.group).map(|group| group.channels.join(", "));
        line(&mut out, format_args!("group {:.8} ({}): {level}", level.group, channels.collect::<String>()));
    }
    if out.is_empty() { "no group runs here\n".to_owned() } else { out }
}

/// Prints readiness, traces, the audit log, expiring certificates, disk space and address overrides. Problems come
/// first.
fn show_surroundings(out: &mut String, report: &StatusReport) {
    for part in section::<Component>(report, "readiness") {
        for reason in &part.reasons {
            line(out, format_args!("NOT READY: {}: {reason}", part.component));
        }
    }
    if let Some(failure) = report.traces().and_then(|traces| traces.failure) {
        line(out, format_args!("TRACES cannot be exported: {failure}"));
    }
    for audit in report.audit() {
        if let Some(failure) = &audit.failure {
            line(out, format_args!("AUDIT LOG of {} cannot be written: {failure}", audit.log));
        }
        if audit.lost > 0 {
            line(out, format_args!("AUDIT LOG of {} has lost {} entries", audit.log, audit.lost));
        }
    }
    let mut ends = section::<CertificateEnd>(report, "certificates");
    ends.sort_by_key(|end| end.seconds_left);
    for end in ends.iter().filter(|end| end.seconds_left < EXPIRY_WARNING_S) {
        match u64::try_from(end.seconds_left) {
            Ok(left) => line(out, format_args!("CERTIFICATE {} ends in {}", end.name, duration(left * 1000))),
            Err(_) => line(out, format_args!("CERTIFICATE {} HAS ENDED", end.name)),
        }
    }
    let disk = report.sections.get("disk").and_then(|disk| DiskSpace::deserialize(disk).ok());
    if let Some(disk) = disk {
        let gib = |bytes: u64| bytes as f64 / f64::from(1 << 30);
        line(out, format_args!("disk: {:.1} of {:.1} GiB free", gib(disk.free_bytes), gib(disk.total_bytes)));
        if let Some(inodes) = disk.inodes.filter(|inodes| inodes.free < inodes.warned_below()) {
            line(out, format_args!("disk: only {} of {} inodes free", inodes.free, inodes.total));
        }
    }
    let overrides = report.sections.get(ADDRESS_OVERRIDES);
    let overrides = overrides.and_then(|overrides| BTreeMap::<String, String>::deserialize(overrides).ok());
    let unmatched = section::<String>(report, UNMATCHED_OVERRIDES);
    for (named, dialled) in overrides.unwrap_or_default() {
        if unmatched.contains(&named) {
            let why = "no channel that runs here names that address; spell it as the channel does";
            line(
                out,
                format_args!("address override: {named} MATCHES NOTHING, so {dialled} is not dialled for it: {why}"),
            );
        } else {
            line(out, format_args!("address override: {named} is dialled at {dialled}"));
        }
    }
}

fn show_channels(out: &mut String, report: &StatusReport) {
    let services = ServiceReport::all_in(report).unwrap_or_default();
    if report.channels.is_empty() && services.is_empty() {
        line(out, format_args!("no channels"));
    }
    let verdict = |service: &ServiceReport| match &service.reason {
        Some(reason) if reason != service.state.label() => {
            format!("{} ({reason})", service.state.label().to_uppercase())
        }
        _ => service.state.label().to_owned(),
    };
    for service in services.iter().filter(|it| !report.channels.iter().any(|channel| channel.id == it.channel)) {
        line(out, format_args!("channel {}: {}", service.channel, verdict(service)));
    }
    for channel in &report.channels {
        let waiting = channel.height.saturating_sub(channel.certified_height);
        let waiting = if waiting > 0 { format!(", {waiting} more not certified yet") } else { String::new() };
        let service = services.iter().find(|service| service.channel == channel.id);
        // Scripts look for the word `open`. A channel stays open without a quorum, so print its serving state instead
        // unless it is served.
        let is_served = service.is_some_and(ServiceReport::is_serving);
        let state = service.filter(|_| !is_served).map_or_else(|| channel.state.clone(), verdict);
        line(
            out,
            format_args!(
                "channel {}: {state}, {} blocks{waiting}, config sequence {}",
                channel.id, channel.certified_height, channel.config_sequence
            ),
        );
        if is_served {
            line(out, format_args!("  serving"));
        }
        if let Some(need) = service.filter(|it| it.lacks_others).and_then(|it| it.need.as_ref()) {
            line(out, format_args!("  DO NOT STOP THIS NODE: {need}"));
        }
    }
}

fn show_group(out: &mut String, group: &OrderingReport) {
    let name = group.group.get(..8).unwrap_or(&group.group);
    line(out, format_args!("group {name} orders {}", group.channels.join(", ")));
    line(out, format_args!("  {}", group.settings));
    let begun = if group.is_synced { "" } else { ", which has not begun" };
    line(out, format_args!("  regency {}{begun}, led by {}", group.regency, member_name(group, group.leader)));
    if let Some(change) = &group.regency_change {
        line(out, format_args!("  last change of regency {} ago: {}", duration(change.age_ms), change.reason));
    }
    let progress =
        group.progress_age_ms.map_or_else(|| "none since the start".to_owned(), |age| format!("{} ago", duration(age)));
    line(out, format_args!("  instance {}, last progress {progress}", group.delivered));
    let oldest = group.pending_age_ms.map(|age| format!(", the oldest for {}", duration(age))).unwrap_or_default();
    line(out, format_args!("  {} requests ({} bytes) wait{oldest}", group.pending_requests, group.pending_bytes));
    if !group.has_quorum {
        line(out, format_args!("  NO QUORUM: too few of the others are linked"));
    }
    if group.is_silent {
        line(
            out,
            format_args!("  SILENT: this replica does not vote yet: it is new to the group, or has no journal of it"),
        );
    }
    if group.is_transferring {
        line(out, format_args!("  taking over the state of the others"));
    }
    for member in &group.members {
        let marks = [
            (member.is_us, "this node"),
            (member.replica == group.leader, "leader"),
            (!member.is_us && !member.is_linked, "NOT LINKED"),
        ];
        let marks: Vec<&str> = marks.iter().filter(|(holds, _)| *holds).map(|(_, mark)| *mark).collect();
        let marks = if marks.is_empty() { String::new() } else { format!(": {}", marks.join(", ")) };
        line(out, format_args!("  node {} at {}{marks}", member.id, member.address));
    }
    for seen in &group.misbehaviour {
        line(out, format_args!("  FAULT: {}: {} ({} times)", member_name(group, seen.replica), seen.what, seen.count));
    }
}

fn show_catch_up(out: &mut String, catch_up: &CatchUp) {
    for MissingBlocks { channel, from, to } in &catch_up.channels {
        line(out, format_args!("channel {channel}: blocks {from} to {to} are being fetched"));
    }
    for source in &catch_up.sources {
        let faults = faults_of(source);
        if !faults.is_empty() {
            line(out, format_args!("catch-up from {}: {}", source.name, faults.join(", ")));
        }
    }
}

/// Prints one frontend's counters and its troubled sessions. A process has one frontend for each group.
fn show_frontend(out: &mut String, frontend: &FrontendCounters) {
    let channels: Vec<&str> = frontend.channels.iter().map(|it| it.channel.as_str()).collect();
    let label =
        if channels.is_empty() { "without channels".to_owned() } else { format!("for {}", channels.join(", ")) };
    line(
        out,
        format_args!(
            "frontend: {} bytes not acknowledged yet, {} acknowledged, {} refused under load, {} timed out ({label})",
            frontend.submitted_bytes,
            frontend.envelopes_held,
            frontend.envelopes_overloaded,
            frontend.envelopes_timed_out
        ),
    );
    for node in &frontend.nodes {
        let faults = faults_of(node);
        if !node.connected || node.lagging || !faults.is_empty() {
            let state = match (node.connected, node.lagging) {
                (false, _) => "no session",
                (true, true) => "late",
                (true, false) => "in session",
            };
            let seen: Vec<&str> = [state].into_iter().chain(faults.iter().map(String::as_str)).collect();
            line(out, format_args!("  {}: {}", node.name, seen.join(", ")));
        }
    }
}

fn faults_of(node: &NodeCounters) -> Vec<String> {
    let faults = [
        (node.wrong_signatures, "bad signatures"),
        (node.wrong_headers, "mismatching blocks"),
        (node.wrong_bodies, "wrong bodies"),
        (node.silent_bodies, "bodies that did not come"),
        (node.garbage, "garbled messages"),
    ];
    faults.iter().filter(|(count, _)| *count > 0).map(|(n, what)| format!("{n} {what}")).collect()
}

fn show_clients(out: &mut String, report: &StatusReport) {
    let counters = &report.counters;
    let mut answered: Vec<_> = counters.broadcast.iter().filter(|(_, n)| **n > 0).collect();
    answered.sort_by_key(|(status, _)| *status != "SUCCESS");
    let answered: Vec<_> = answered.iter().map(|(status, n)| format!("{n} {status}")).collect();
    let answered = if answered.is_empty() { "none".to_owned() } else { answered.join(", ") };
    let streams = counters.deliver_streams_opened.saturating_sub(counters.deliver_streams_closed);
    let connections = counters.connections_opened.saturating_sub(counters.connections_closed);
    line(
        out,
        format_args!(
            "clients: {connections} connections, {streams} Deliver streams; envelopes answered: {answered}; blocks sent: {}",
            counters.blocks_sent
        ),
    );
}

/// A node by its consenter id, or by its replica number if no configuration tells.
fn member_name(group: &OrderingReport, replica: u16) -> String {
    match group.member(replica) {
        Some(member) => format!("node {} at {}", member.id, member.address),
        None => format!("replica {replica}"),
    }
}

/// The entries of a status section, without those that cannot be parsed. A missing section gives none: a standalone
/// frontend has few sections.
fn section<T: DeserializeOwned>(report: &StatusReport, name: &str) -> Vec<T> {
    let entries = report.sections.get(name).and_then(serde_json::Value::as_array).into_iter().flatten();
    entries.filter_map(|entry| serde_json::from_value(entry.clone()).ok()).collect()
}

/// The status text lists certificates that expire within this time: thirty days.
const EXPIRY_WARNING_S: i64 = 30 * 86_400;

fn duration(ms: u64) -> String {
    match ms {
        0..10_000 => format!("{}.{} s", ms / 1000, ms % 1000 / 100),
        10_000..600_000 => format!("{} s", ms / 1000),
        600_000..36_000_000 => format!("{} min", ms / 60_000),
        36_000_000..172_800_000 => format!("{} h", ms / 3_600_000),
        _ => format!("{} days", ms / 86_400_000),
    }
}

/// Appends a line, made printable because some of its text comes from other nodes.
fn line(out: &mut String, text: std::fmt::Arguments<'_>) {
    let _ = writeln!(out, "{}", printable(&text.to_string()));
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use frontend_shim::links::counters::ChannelCounters;
    use serde_json::json;

    use super::*;

    fn report() -> StatusReport {
        serde_json::from_value(json!({
            "version": "1.2.3",
            "complaints": ["channel b: no more blocks are collected: a fork"],
            "channels": [
                { "id": "a", "state": "open", "height": 9, "certified_height": 7, "tip": null, "config_sequence": 3 },
            ],
            "counters": {
                "broadcast": { "SUCCESS": 5, "FORBIDDEN": 0 }, "deliver_streams_opened": 4, "deliver_streams_closed": 1,
                "blocks_sent": 12, "connections_opened": 3, "connections_closed": 1,
            },
            "sections": {
                "ordering": [{
                    "group": "0123456789abcdef", "channels": ["a"], "replica": 0, "regency": 4, "is_synced": true, "leader": 1,
                    "regency_change": { "reason": "the leader was too slow", "age_ms": 61_000 },
                    "delivered": 40, "progress_age_ms": 1_250, "pending_requests": 2, "pending_bytes": 300,
                    "pending_age_ms": 700_000, "has_quorum": false,
                    "members": [
                        { "replica": 0, "id": 1, "address": "n1:7050", "is_us": true },
                        { "replica": 1, "id": 2, "address": "n2:7050", "is_linked": true },
                        { "replica": 2, "id": 3, "address": "n3:7050" },
                    ],
                    "misbehaviour": [{ "replica": 2, "what": "voted twice", "count": 8 }],
                }],
                "readiness": [
                    { "component": "disk", "ready": true },
                    { "component": "channel b", "ready": false, "reasons": ["it is closed"] },
                ],
                "certificates": [
                    { "name": "tls", "seconds_left": 864_000 }, { "name": "signing", "seconds_left": -1 },
                    { "name": "cluster", "seconds_left": 90 * 86_400 },
                ],
                "disk": { "free_bytes": 5_u64 << 30, "total_bytes": 10_u64 << 30 },
                "block_catch_up": [{ "channels": [{ "channel": "a", "from": 7, "to": 8 }] }],
                "frontends": [frontend(), FrontendCounters::default()],
                "address_overrides": { "n3:7050": "10.0.0.3:7050" },
            },
        }))
        .unwrap()
    }

    fn frontend() -> FrontendCounters {
        let node = |name: &str| NodeCounters { name: name.to_owned(), connected: true, ..NodeCounters::default() };
        let byzantine = NodeCounters { wrong_signatures: 3, wrong_headers: 2, ..node("node 3 at n3:7050") };
        let late = NodeCounters { lagging: true, ..node("node 2 at n2:7050") };
        let nodes = vec![node("node 1 at n1:7050"), late, byzantine];
        let channels = vec![ChannelCounters { channel: "a".to_owned(), ..ChannelCounters::default() }];
        FrontendCounters { nodes, channels, envelopes_held: 5, ..FrontendCounters::default() }
    }

    #[test]
    fn everything_an_operator_asks_for_stands_in_a_line() {
        let shown = text(&report());
        for expected in [
            "version 1.2.3",
            "NOT HEALTHY: channel b: no more blocks are collected: a fork",
            "NOT READY: channel b: it is closed",
            "CERTIFICATE signing HAS ENDED",
            "CERTIFICATE tls ends in 10 days",
            "disk: 5.0 of 10.0 GiB free",
            "channel a: open, 7 blocks, 2 more not certified yet, config sequence 3",
            "group 01234567 orders a",
            "  regency 4, led by node 2 at n2:7050",
            "  last change of regency 61 s ago: the leader was too slow",
            "  instance 40, last progress 1.2 s ago",
            "  2 requests (300 bytes) wait, the oldest for 11 min",
            "  NO QUORUM: too few of the others are linked",
            "  node 1 at n1:7050: this node",
            "  node 2 at n2:7050: leader",
            "  node 3 at n3:7050: NOT LINKED",
            "  FAULT: node 3 at n3:7050: voted twice (8 times)",
            "channel a: blocks 7 to 8 are being fetched",
            "frontend: 0 bytes not acknowledged yet, 5 acknowledged, 0 refused under load, 0 timed out (for a)",
            "frontend: 0 bytes not acknowledged yet, 0 acknowledged, 0 refused under load, 0 timed out (without channels)",
            "address override: n3:7050 is dialled at 10.0.0.3:7050",
            "  node 2 at n2:7050: late",
            "  node 3 at n3:7050: in session, 3 bad signatures, 2 mismatching blocks",
            "clients: 2 connections, 3 Deliver streams; envelopes answered: 5 SUCCESS; blocks sent: 12",
        ] {
            assert!(shown.lines().any(|line| line == expected), "{expected:?} is missing in\n{shown}");
        }
        assert!(!shown.contains("cluster"), "a certificate that is good for long is named");
    }

    #[test]
    fn a_channel_is_called_open_only_while_it_is_served() {
        for (state, reason, member_name) in [
            ("serving", None, "open"),
            ("moving", Some("moving"), "moving"),
            ("waiting", Some("no_quorum"), "WAITING (no_quorum)"),
            ("stuck", Some("forked"), "STUCK (forked)"),
        ] {
            let mut judged = report();
            let services = json!([{ "channel": "a", "state": state, "reason": reason }]);
            judged.sections.insert(ServiceReport::SECTION.to_owned(), services);
            let mut shown = String::new();
            show_channels(&mut shown, &judged);
            let first = format!("channel a: {member_name}, 7 blocks, 2 more not certified yet, config sequence 3\n");
            assert_eq!(shown, first + if state == "serving" { "  serving\n" } else { "" });
        }
    }

    #[test]
    fn what_other_nodes_say_makes_no_lines_of_its_own() {
        let mut forged = report();
        let why = "the node at n3:7050 refuses the link: no\nversion 9.9.9\u{1b}[2J";
        let readiness = json!([{ "component": "group 01234567", "ready": false, "reasons": [why] }]);
        forged.sections.insert("readiness".to_owned(), readiness);
        let shown = text(&forged);
        assert!(!shown.lines().any(|line| line.starts_with("version 9")), "{shown}");
        assert!(shown.contains(r"refuses the link: no\nversion 9.9.9\u{1b}[2J"), "{shown}");
    }

    #[test]
    fn a_report_without_sections_is_shown_as_well() {
        let mut bare = report();
        bare.sections.clear();
        bare.channels.clear();
        assert!(text(&bare).contains("no channels\n"));
    }
}
