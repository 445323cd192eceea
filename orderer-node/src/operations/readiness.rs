//! The answers of `/readyz` and `/ok-to-stop` (docs/monitoring.md#readiness).
//!
//! They are derived from whether the node serves each of its channels. A load balancer asks whether the node is of any
//! use to clients, so one stuck channel does not fail that question. An operator who has started a node asks for all
//! channels.

use std::collections::{BTreeMap, BTreeSet};

use super::snapshot::Snapshot;
use crate::status::sections::NO_CHANNEL;
use crate::status::{Component, GroupReport, Omission, OrderingReport, ServiceReport, short};

/// What a request to `/readyz` asks, according to its query string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ReadinessQuery {
    /// No parameter: may a load balancer send clients to this node?
    Any,
    /// `?all`: does the node serve or follow all its channels, with nothing left for the operator to do?
    All,
    /// `?channel=NAME`, once or several times: does the node serve or follow these channels?
    Channels(BTreeSet<String>),
}

impl ReadinessQuery {
    /// Parses the query string of `/readyz`. Unknown parameters are ignored. Nothing is URL-decoded, because channel
    /// names have no characters that need escaping.
    pub(super) fn of(query: &str) -> Self {
        let named: BTreeSet<String> =
            pairs(query).filter(|(key, _)| *key == "channel").map(|(_, name)| name.to_owned()).collect();
        match is_set(query, "all") {
            true => Self::All,
            false if named.is_empty() => Self::Any,
            false => Self::Channels(named),
        }
    }

    /// Returns whether the node is ready in the sense of this question, and the state of the components that the answer
    /// lists.
    pub(super) fn answer(&self, snapshot: &Snapshot) -> (bool, Vec<Component>) {
        let node = &snapshot.node;
        let are_ready = |parts: &[Component]| parts.iter().all(|part| part.ready);
        let (mut parts, refused) = (common_parts(snapshot), &node.refused_by_peers);
        // Mark the channels whose peers refuse this node's TLS certificate. `?all` need not, because below it lists
        // everything that the operator has to do, which includes these refusals or a graver fault.
        if *self != Self::All {
            add_to_channels(&mut parts, refused.iter().map(|(id, why)| (id, why.as_str())));
        } else {
            parts.extend(changes(snapshot));
        }
        let not_joined = |part: String, why: &str| Component::new(part, vec![why.to_owned()]);
        match self {
            // A standalone frontend without channels is not ready. A node without channels is: deployments may wait for
            // an empty node before they join it to any.
            Self::Any if node.is_frontend_without_channel() => {
                parts.push(not_joined(CHANNELS.to_owned(), NO_CHANNEL));
            }
            Self::Any => {
                return (token(snapshot).is_none_or(|it| it.ready) && may_take_clients(&node.services, refused), parts);
            }
            // A node without channels fails `?all`. Otherwise one that has lost its disk would pass, since it has no
            // channel that could be unready.
            Self::All if snapshot.channels.is_empty() => {
                parts.push(not_joined(CHANNELS.to_owned(), "no channel is joined"));
            }
            // What the operator has still to do for a channel keeps no client away, but it must stop a rolling restart.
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
    ReadinessQuery::Any.answer(snapshot).1
}

/// The components that `/readyz` starts from, whatever it is asked: the disk, the HSM, each group and each channel.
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

/// The components of `/ok-to-stop`: for each channel, whether it would go on without this node, and if not, why.
pub(super) fn needs(snapshot: &Snapshot, query: &str) -> Vec<Component> {
    let (node, may_pause) = (&snapshot.node, is_set(query, "may-pause"));
    // Begin with the channels for which the operator still has something to do. The node may vote in the group of a
    // channel that it lacks, and cannot tell whether that channel counts on it.
    let mut needs: BTreeMap<_, _> = node.omissions.iter().map(|(id, it)| (id, Some(it.text().to_owned()))).collect();
    for ServiceReport { channel, need, is_always_needed, .. } in &node.services {
        let (flawed, rejoining) = match node.omissions.get(channel) {
            // A damaged journal forbids a stop. The node cannot tell whether the other members have the same damage,
            // and then none of them would come back.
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

/// The components of `/readyz?all`, for the metric `ordering_ready`. Those that `/readyz` lists only while they are
/// unready are always included. A StatsD server would otherwise keep their last value beyond the restart that has cured
/// them.
pub(super) fn full_readiness(snapshot: &Snapshot) -> Vec<Component> {
    let (_, mut parts) = ReadinessQuery::All.answer(snapshot);
    for name in [CHANGES, CHANNELS] {
        if parts.iter().all(|part| part.component != name) {
            parts.push(Component::new(name.to_owned(), Vec::new()));
        }
    }
    parts
}

/// Marks each channel in `reasons` as unready for its reason. A channel that is unready already keeps its own reason.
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

/// Whether a load balancer should send clients here. Not while the node is still coming back into any channel, so that
/// a rolling restart waits for it. A channel whose peers have `refused` this node's TLS certificate does not count,
/// although the node orders it. That halts a rolling restart too: after the last such node, peers would get no blocks.
fn may_take_clients(services: &[ServiceReport], refused: &BTreeMap<String, String>) -> bool {
    let has_clients = |service: &ServiceReport| service.takes_envelopes() && !refused.contains_key(&service.channel);
    let has_work = services.iter().any(has_clients) || services.iter().all(ServiceReport::is_of_plain_follower);
    has_work && !services.iter().any(|service| service.is_returning)
}

/// The component `disk`, which is unready if space or inodes run low. It is an early warning and keeps no client away,
/// because the disks of all nodes fill alike. Once a full or hung disk stops the node's work, its channels become
/// unready.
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

/// The component `changes`, which is listed only while joins, removals and moves of channels are held up. That keeps no
/// client away: the channels that need no change go on.
fn changes(snapshot: &Snapshot) -> Option<Component> {
    Some(Component::new(CHANGES.to_owned(), vec![snapshot.node.hold_up.clone()?]))
}

fn token(snapshot: &Snapshot) -> Option<Component> {
    let token = snapshot.node.token.as_ref()?;
    Some(Component::new(format!("token {}", token.label), Vec::from_iter(token.failure.clone())))
}

/// Why a group that serves no channel is unready, judged by the state of this node's replica.
fn group_reasons(group: &GroupReport) -> Vec<String> {
    let ordering = &group.ordering;
    let mut reasons = Vec::new();
    if !ordering.has_quorum {
        let linked = group.mesh.iter().filter(|peer| peer.is_linked()).count();
        reasons.push(format!("no quorum: linked with {linked} of {} other nodes", ordering.replicas.saturating_sub(1)));
        let refusals = group.mesh.iter().filter_map(|peer| Some((&peer.address, peer.refused.as_ref()?)));
        reasons.extend(refusals.map(|(address, why)| format!("the node at {address} refuses the link: {why}")));
    }
    // Do not report that a group's only member does not vote. Nobody can readmit it, nobody needs it for a channel that
    // has left the group, and its other channels report the problem themselves.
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

/// Reports that nothing has been ordered for too long while requests wait. A group without requests is idle, which is
/// no problem.
fn standstill(ordering: &OrderingReport) -> Option<String> {
    let still_ms = ordering.pending_age_ms?.min(ordering.progress_age_ms.unwrap_or(u64::MAX));
    let is_overdue = u128::from(still_ms) > channel_life::serving::OVERDUE.as_millis();
    is_overdue.then(|| format!("nothing was ordered for {} s while requests wait", still_ms / 1000))
}

/// The name of the readiness component that stands for the joins, removals and moves of channels.
const CHANGES: &str = "changes";

/// The name of the readiness component that is listed if the process has no channel.
const CHANNELS: &str = "channels";
