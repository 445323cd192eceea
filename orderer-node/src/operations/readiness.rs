//! The answers of `/readyz` and `/ok-to-stop` (docs/monitoring.md#readiness).
//!
//! They are views of the verdicts on the node's channels. A load balancer asks whether the node is of any use to
//! clients, so one stuck channel does not fail that question. An operator who has started a node asks for all
//! channels.

use std::collections::{BTreeMap, BTreeSet};

use frontend_shim::status::TokenReport;
use serde::{Deserialize, Serialize};

use super::Snapshot;
use super::health::short;
use crate::channel_table::info::{ChannelStatus, ConsensusRelation};
use crate::status::{
    BACKLOGS, FLAWED_JOURNAL, GroupReport, HOLD_UP, HUNG_DISK, NO_CHANNEL, OMISSIONS, OrderingReport, REFUSED_BY_PEERS,
    REJOINING, SOLE_ENDPOINTS, ServiceReport,
};

/// The readiness of one part of the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Component {
    /// Which part: `disk`, `changes`, `token ...`, `group ...` or `channel ...`.
    pub component: String,
    /// Is it ready?
    pub ready: bool,
    /// Why it is not ready.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reasons: Vec<String>,
}

/// What `/readyz` is asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Question {
    /// May clients be sent here?
    Any,
    /// Does the node do its work in all its channels?
    All,
    /// Does it in these?
    Channels(BTreeSet<String>),
}

impl Component {
    fn new(component: String, reasons: Vec<String>) -> Self {
        Self { component, ready: reasons.is_empty(), reasons }
    }
}

impl Question {
    /// Other parameters are ignored. The name of a channel has nothing to escape.
    pub(super) fn of(query: &str) -> Self {
        let named: BTreeSet<String> =
            pairs(query).filter(|(key, _)| *key == "channel").map(|(_, name)| name.to_owned()).collect();
        match is_set(query, "all") {
            true => Self::All,
            false if named.is_empty() => Self::Any,
            false => Self::Channels(named),
        }
    }

    /// The answer, and the parts that it rests on.
    pub(super) fn answer(&self, snapshot: &Snapshot) -> (bool, Vec<Component>) {
        let are_ready = |parts: &[Component]| parts.iter().all(|part| part.ready);
        let (mut parts, refused) = (common_parts(snapshot), by_channel(snapshot, REFUSED_BY_PEERS));
        // Among all omissions there may be a graver one.
        if *self != Self::All {
            add_to_channels(&mut parts, refused.clone());
        } else {
            parts.extend(changes(snapshot));
        }
        let not_joined = |part: String, why: &str| Component::new(part, vec![why.to_owned()]);
        match (self, ServiceReport::all_in(&snapshot.node.client_side)) {
            // Only a frontend complains so. Released deployments may wait for an empty node before they join it.
            (Self::Any, _) if snapshot.node.client_side.complaints.iter().any(|it| it == NO_CHANNEL) => {
                parts.push(not_joined(CHANNELS.to_owned(), NO_CHANNEL));
            }
            (Self::Any, Some(services)) => {
                return (token(snapshot).is_none_or(|it| it.ready) && is_of_use(&services, &refused), parts);
            }
            // A node that has lost its disk has no channel that could be unready.
            (Self::All, _) if snapshot.channels.is_empty() => {
                parts.push(not_joined(CHANNELS.to_owned(), "no channel is joined"));
            }
            // They keep no client away, but an operator from the next node.
            (Self::All, _) => add_to_channels(&mut parts, by_channel(snapshot, OMISSIONS)),
            (Self::Any, None) => {}
            (Self::Channels(names), _) => {
                let part = |name: String| {
                    let found = parts.iter().find(|part| part.component == name).cloned();
                    found.unwrap_or_else(|| not_joined(name, "it is not joined here"))
                };
                let channels = names.iter().map(|name| part(format!("channel {name}")));
                let needed: Vec<_> = token(snapshot).into_iter().chain(channels).collect();
                return (are_ready(&needed), [disk(snapshot)].into_iter().chain(needed).collect());
            }
        }
        (are_ready(&parts), parts)
    }
}

fn pairs(query: &str) -> impl Iterator<Item = (&str, &str)> {
    query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")))
}

fn is_set(query: &str, flag: &str) -> bool {
    pairs(query).any(|(key, value)| key == flag && !matches!(value, "false" | "0"))
}

/// The readiness of each part of the node, with reasons, as `/readyz` lists it.
#[must_use]
pub fn readiness(snapshot: &Snapshot) -> Vec<Component> {
    Question::Any.answer(snapshot).1
}

/// What every answer begins with.
fn common_parts(snapshot: &Snapshot) -> Vec<Component> {
    let services = ServiceReport::all_in(&snapshot.node.client_side).unwrap_or_default();
    let services: BTreeMap<&str, &ServiceReport> = services.iter().map(|it| (it.channel.as_str(), it)).collect();
    let groups = snapshot.node.groups.iter().map(|group| {
        let serves = |name: &String| services.get(name.as_str()).is_some_and(|service| service.is_serving());
        let reasons = if group.ordering.channels.iter().any(serves) { Vec::new() } else { group_reasons(group) };
        Component::new(format!("group {}", short(&group.ordering.group)), reasons)
    });
    let joined = snapshot.channels.iter().map(|channel| channel.id.as_str());
    let names: BTreeSet<&str> =
        joined.chain(snapshot.node.client_side.channels.iter().map(|it| it.id.as_str())).collect();
    let channels = names.into_iter().map(|name| {
        let reason = services.get(name).map_or_else(|| unjudged(snapshot, name), |service| service.explanation());
        Component::new(format!("channel {name}"), Vec::from_iter(reason))
    });
    [disk(snapshot)].into_iter().chain(token(snapshot)).chain(groups).chain(channels).collect()
}

/// For each channel, whether it would go on without this node.
pub(super) fn needs(snapshot: &Snapshot, query: &str) -> Vec<Component> {
    let Some(services) = ServiceReport::all_in(&snapshot.node.client_side) else {
        return vec![Component::new(CHANNELS.to_owned(), vec!["this program does not judge them".to_owned()])];
    };
    // The node votes in the group of a channel that it lacks, and cannot tell whether that counts on it.
    let omissions = by_channel(snapshot, OMISSIONS);
    let mut needs: BTreeMap<_, _> = omissions.into_iter().map(|(id, why)| (id, Some(why))).collect();
    let may_pause = is_set(query, "may-pause");
    let mut sole_endpoints = by_channel(snapshot, SOLE_ENDPOINTS);
    let mut backlogs = by_channel(snapshot, BACKLOGS);
    for ServiceReport { channel, need, is_always_needed, .. } in services {
        let omission = needs.remove(&channel).flatten();
        // The node cannot tell whether the others have the same flaw, and then none of them would come back.
        let flawed = omission.clone().filter(|omission| omission.starts_with(FLAWED_JOURNAL));
        let rejoining = omission.filter(|omission| omission.starts_with(REJOINING));
        let of_peers = sole_endpoints.remove(&channel).filter(|_| !may_pause);
        let need = need.filter(|_| !(may_pause && is_always_needed));
        let backlog = backlogs.remove(&channel);
        needs.insert(channel, flawed.or(backlog).or(need).or(rejoining).or(of_peers));
    }
    needs.into_iter().map(|(id, need)| Component::new(format!("channel {id}"), Vec::from_iter(need))).collect()
}

fn by_channel(snapshot: &Snapshot, section: &str) -> BTreeMap<String, String> {
    let section = snapshot.node.client_side.sections.get(section);
    section.and_then(|it| BTreeMap::deserialize(it).ok()).unwrap_or_default()
}

/// The parts as `/readyz?all` finds them, and those that it lists only while they are unready. A StatsD server would
/// otherwise keep their last value beyond the restart that has cured them.
pub(super) fn full_readiness(snapshot: &Snapshot) -> Vec<Component> {
    let (_, mut parts) = Question::All.answer(snapshot);
    for name in [CHANGES, CHANNELS] {
        if parts.iter().all(|part| part.component != name) {
            parts.push(Component::new(name.to_owned(), Vec::new()));
        }
    }
    parts
}

fn add_to_channels(parts: &mut Vec<Component>, reasons: BTreeMap<String, String>) {
    for (channel, reason) in reasons {
        let part = Component::new(format!("channel {channel}"), vec![reason]);
        match parts.iter_mut().find(|known| known.component == part.component) {
            Some(known) if known.ready => *known = part,
            Some(_) => {}
            None => parts.push(part),
        }
    }
}

/// A node that is still returning is kept from clients, so that a rolling restart waits for it. The restart also ends at
/// a node that peers have `refused`, although it orders: after the last such node, they would get no blocks.
fn is_of_use(services: &[ServiceReport], refused: &BTreeMap<String, String>) -> bool {
    let has_clients = |service: &ServiceReport| service.takes_envelopes() && !refused.contains_key(&service.channel);
    let has_work = services.iter().any(has_clients) || services.iter().all(ServiceReport::is_of_plain_follower);
    has_work && !services.iter().any(|service| service.is_returning)
}

/// An early warning, which keeps no client away: the disks of all nodes fill alike. Once a full or hung disk keeps a node
/// from its work, its verdicts say so.
fn disk(snapshot: &Snapshot) -> Component {
    let least = snapshot.disk_free_min_bytes;
    let disks = [(snapshot.disk, ""), (snapshot.journal_disk, " for the journals")];
    let free = disks.into_iter().filter_map(|(disk, what)| Some((disk?.free_bytes, what)));
    let few = free.filter(|(free, _)| *free < least);
    let few = few.map(|(free, what)| format!("{free} bytes are free{what}, fewer than {least}"));
    let inodes = disks.into_iter().filter_map(|(disk, what)| Some((disk?.inodes?, what)));
    let few_inodes = inodes.filter(|(inodes, _)| inodes.free < inodes.warned_below());
    let few = few.chain(
        few_inodes.map(|(it, what)| format!("{} inodes are free{what}, fewer than {}", it.free, it.warned_below())),
    );
    let hang = snapshot.node.client_side.sections.get(HUNG_DISK).and_then(|it| String::deserialize(it).ok());
    Component::new("disk".to_owned(), hang.into_iter().chain(few).collect())
}

/// Listed only while they are held up. That keeps no client away: the channels that need no change go on.
fn changes(snapshot: &Snapshot) -> Option<Component> {
    let hold_up = String::deserialize(snapshot.node.client_side.sections.get(HOLD_UP)?).ok()?;
    Some(Component::new(CHANGES.to_owned(), vec![hold_up]))
}

fn token(snapshot: &Snapshot) -> Option<Component> {
    let token = TokenReport::find_in(&snapshot.node.client_side)?;
    Some(Component::new(format!("token {}", token.label), token.failure.into_iter().collect()))
}

/// The state of the replica of a group that serves no channel.
fn group_reasons(group: &GroupReport) -> Vec<String> {
    let ordering = &group.ordering;
    let mut reasons = Vec::new();
    if !ordering.has_quorum {
        let linked = group.mesh.iter().filter(|peer| peer.is_linked()).count();
        reasons.push(format!("no quorum: linked with {linked} of {} other nodes", ordering.replicas.saturating_sub(1)));
        let refusals = group.mesh.iter().filter_map(|peer| Some((&peer.address, peer.refused.as_ref()?)));
        reasons.extend(refusals.map(|(address, why)| format!("the node at {address} refuses the link: {why}")));
    }
    // Nobody can readmit a lone member, or needs it for a channel that has left. Its other channels say so themselves.
    if ordering.is_silent && ordering.replicas > 1 {
        reasons.push("it does not vote yet: it is new to the group, or has no journal of it".to_owned());
    }
    if ordering.is_transferring {
        reasons.push("it is taking over the state of the others".to_owned());
    }
    if !ordering.is_synced {
        reasons.push(format!("regency {} has not begun", ordering.regency));
    }
    reasons.extend(standstill(ordering));
    reasons.extend(group.catch_up.channels.iter().map(|missing| {
        format!("blocks {} to {} of channel {} are being fetched", missing.from, missing.to, missing.channel)
    }));
    reasons
}

/// A group without requests is idle and well.
fn standstill(ordering: &OrderingReport) -> Option<String> {
    let still_ms = ordering.pending_age_ms?.min(ordering.progress_age_ms.unwrap_or(u64::MAX));
    let is_overdue = u128::from(still_ms) > channel_life::serving::OVERDUE.as_millis();
    is_overdue.then(|| format!("nothing was ordered for {} s while requests wait", still_ms / 1000))
}

/// What is wrong with a channel in a snapshot that another program has made, which has no verdicts.
fn unjudged(snapshot: &Snapshot, name: &str) -> Option<String> {
    let info = snapshot.channels.iter().find(|channel| channel.id.as_str() == name);
    let served = snapshot.node.client_side.channels.iter().find(|channel| channel.id == name);
    let is_ordered_here = info.is_none_or(|info| info.relation == ConsensusRelation::Consenter);
    let why = match (info.map(|info| info.status), served.map(|channel| channel.state.as_str())) {
        (Some(ChannelStatus::Onboarding), _) => Some("the blocks up to the one it was joined with are being fetched"),
        (Some(ChannelStatus::Failed), _) => Some("the last operation on it failed"),
        (Some(ChannelStatus::Inactive), _) => Some("it is not active"),
        (_, Some("opening")) if is_ordered_here => Some("it is not open: too few of its consenters have joined it"),
        (_, Some("errored")) => Some("its blocks can no longer be stored or collected"),
        (_, Some("closed")) => Some("it is closed"),
        _ => None,
    };
    info.and_then(|info| snapshot.failures.get(&info.id)).cloned().or_else(|| why.map(str::to_owned))
}

/// The part that stands for the joins, removals and moves.
const CHANGES: &str = "changes";

/// The part that stands for all channels, if there is none to name.
const CHANNELS: &str = "channels";
