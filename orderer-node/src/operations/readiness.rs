//! The answers of `/readyz` and `/ok-to-stop` (docs/monitoring.md#readiness).
//!
//! They are views of the verdicts on the node's channels. A load balancer asks whether the node is of any use to
//! clients, so one stuck channel does not fail that question. An operator who has started a node asks for all
//! channels.

use std::collections::{BTreeMap, BTreeSet};

use super::snapshot::Snapshot;
use crate::status::sections::NO_CHANNEL;
use crate::status::{Component, GroupReport, Omission, OrderingReport, ServiceReport, short};

/// What `/readyz` is asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Question {
    /// May clients be sent here?
    Any,
    /// Does the node do its work in all its channels?
    All,
    /// Does the node do its work in these channels?
    Channels(BTreeSet<String>),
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
        let node = &snapshot.node;
        let are_ready = |parts: &[Component]| parts.iter().all(|part| part.ready);
        let (mut parts, refused) = (common_parts(snapshot), &node.refused_by_peers);
        // The question for all channels lists the omissions, which include these refusals or a graver fault.
        if *self != Self::All {
            add_to_channels(&mut parts, refused.iter().map(|(id, why)| (id, why.as_str())));
        } else {
            parts.extend(changes(snapshot));
        }
        let not_joined = |part: String, why: &str| Component::new(part, vec![why.to_owned()]);
        match self {
            // A node without channels is ready: deployments may wait for an empty node before they join it to any.
            Self::Any if node.is_frontend_without_channel() => {
                parts.push(not_joined(CHANNELS.to_owned(), NO_CHANNEL));
            }
            Self::Any => {
                return (token(snapshot).is_none_or(|it| it.ready) && is_of_use(&node.services, refused), parts);
            }
            // A node that has lost its disk has no channel that could be unready.
            Self::All if snapshot.channels.is_empty() => {
                parts.push(not_joined(CHANNELS.to_owned(), "no channel is joined"));
            }
            // Omissions keep no client away, but they must stop a rolling restart.
            Self::All => add_to_channels(&mut parts, node.omissions.iter().map(|(id, it)| (id, it.text()))),
            Self::Channels(names) => {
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
    let services: BTreeMap<&str, &ServiceReport> =
        snapshot.node.services.iter().map(|it| (it.channel.as_str(), it)).collect();
    let groups = snapshot.node.groups.iter().map(|group| {
        let serves = |name: &String| services.get(name.as_str()).is_some_and(|service| service.is_serving());
        let reasons = if group.ordering.channels.iter().any(serves) { Vec::new() } else { group_reasons(group) };
        Component::new(format!("group {}", short(&group.ordering.group)), reasons)
    });
    let channels = services
        .iter()
        .map(|(name, service)| Component::new(format!("channel {name}"), Vec::from_iter(service.explanation())));
    [disk(snapshot)].into_iter().chain(token(snapshot)).chain(groups).chain(channels).collect()
}

/// For each channel, whether it would go on without this node.
pub(super) fn needs(snapshot: &Snapshot, query: &str) -> Vec<Component> {
    let (node, may_pause) = (&snapshot.node, is_set(query, "may-pause"));
    // The node votes in the group of a channel that it lacks, and cannot tell whether that channel counts on it.
    let mut needs: BTreeMap<_, _> = node.omissions.iter().map(|(id, it)| (id, Some(it.text().to_owned()))).collect();
    for ServiceReport { channel, need, is_always_needed, .. } in &node.services {
        let (flawed, rejoining) = match node.omissions.get(channel) {
            // The node cannot tell whether the others have the same flaw, and then none of them would come back.
            Some(Omission::FlawedJournal(why)) => (Some(why), None),
            Some(Omission::Rejoining(why)) => (None, Some(why)),
            Some(Omission::Other(_)) | None => (None, None),
        };
        let of_peers = node.sole_endpoints.get(channel).filter(|_| !may_pause);
        let need = need.as_ref().filter(|_| !(may_pause && *is_always_needed));
        needs.insert(channel, flawed.or(node.backlogs.get(channel)).or(need).or(rejoining).or(of_peers).cloned());
    }
    needs.into_iter().map(|(id, need)| Component::new(format!("channel {id}"), Vec::from_iter(need))).collect()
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

/// Gives each of these channels its reason, unless the channel is unready already.
fn add_to_channels<'a>(parts: &mut Vec<Component>, reasons: impl Iterator<Item = (&'a String, &'a str)>) {
    for (channel, reason) in reasons {
        let part = Component::new(format!("channel {channel}"), vec![reason.to_owned()]);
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
    Component::new("disk".to_owned(), snapshot.node.disk_fault.clone().into_iter().chain(few).collect())
}

/// The part for joins, removals and moves. It is listed only while they are held up.
/// That keeps no client away: the channels that need no change go on.
fn changes(snapshot: &Snapshot) -> Option<Component> {
    Some(Component::new(CHANGES.to_owned(), vec![snapshot.node.hold_up.clone()?]))
}

fn token(snapshot: &Snapshot) -> Option<Component> {
    let token = snapshot.node.token.as_ref()?;
    Some(Component::new(format!("token {}", token.label), Vec::from_iter(token.failure.clone())))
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

/// The part that stands for the joins, removals and moves.
const CHANGES: &str = "changes";

/// The part that stands for all channels, if there is none to name.
const CHANNELS: &str = "channels";
