//! Tells whether a channel would go on without this node (docs/monitoring.md#before-you-stop-a-node).
//!
//! A node that neither votes nor signs for its group may not know it: it has other keys, or has forgotten the channel.
//! The other members see the effect, whatever the cause. So the operator asks the node that he is about to stop about
//! the others.

use std::fmt;
use std::time::Duration;

use mod_smart::{ReplicaId, Voters};

use super::evidence::{Consenter, Group, Presence};
use super::lag::Lag;
use super::signatures::{SignatureCheckCache, Signatures};

/// Why a node should not be stopped, as far as one channel is concerned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Need {
    /// The other consenters would be too few to order and certify blocks, even if all were healthy.
    Always,
    /// The other consenters are too few, because the named ones do not vote, sign or keep up.
    Without(String),
    /// This node does not serve the channel, so it cannot tell whether the others would go on without it.
    Unknown,
}

/// Tracks which other members vote, sign this channel's blocks and keep up, to tell whether this node can be stopped.
#[derive(Debug, Default)]
pub(super) struct OtherMembers {
    /// The lag of each member's decisions behind the group's, in the order of their replica ids.
    lags: Vec<Lag>,
    need: SignatureCheckCache<Option<Need>>,
}

impl OtherMembers {
    pub(super) fn need(&mut self, now: Duration, group: &Group, consenter: &Consenter<'_>) -> Option<Need> {
        let id = consenter.config.channel_id();
        let goal = group.delivered.max(group.believed);
        self.lags.resize_with(group.members.len(), Lag::default);
        let mut working = Voters::NONE;
        for ((replica, member), lag) in group.view.replicas().zip(&group.members).zip(&mut self.lags) {
            let works = match &member.presence {
                Presence::Reporting(report)
                    if report.votes && group.signs(report, id) && !report.unserved.contains(id) =>
                {
                    !lag.is_behind(now, goal.0, report.delivered.0)
                }
                // This member is away, or does not vote, sign or serve. Reset its lag, so that after its return it has
                // to show again that it keeps up.
                _ => {
                    *lag = Lag::default();
                    false
                }
            };
            if works && replica != group.me {
                working.insert(replica);
            }
        }
        let mut working = linked_among(group, working);
        working.insert(group.me);
        self.need.get(consenter, working, || need(group, &Signatures::of(group, consenter), working))
    }
}

/// A subset of `members` that are all connected to each other, because being connected to this node is of no use once
/// it stops. Members with fewer missing links are picked first. If one member reports another as unlinked, the reporter
/// is picked later, so that a false report excludes only its sender.
fn linked_among(group: &Group, members: Voters) -> Voters {
    let lacks = |one, other| group.report(one).is_some_and(|report| report.unlinked.contains(&other));
    let gaps = |one, others: Voters| others.iter().filter(|other| lacks(one, *other) || lacks(*other, one)).count();
    let mut candidates: Vec<ReplicaId> = members.iter().collect();
    let accusations = |one| members.iter().filter(|other| lacks(one, *other)).count();
    candidates.sort_by_cached_key(|member| (gaps(*member, members), accusations(*member)));
    let mut linked = Voters::NONE;
    for member in candidates {
        if gaps(member, linked) == 0 {
            linked.insert(member);
        }
    }
    linked
}

fn need(group: &Group, signatures: &Signatures<'_>, working: Voters) -> Option<Need> {
    let suffice = |is_among: &dyn Fn(ReplicaId) -> bool| {
        let rest = group.view.replicas().filter(|replica| *replica != group.me && is_among(*replica)).collect();
        // The remaining members must be a quorum, able to certify blocks, and able to replace this node as the leader.
        // With weights, a leader change can take more members than a quorum.
        group.view.is_quorum(rest) && group.view.is_all_correct(rest) && signatures.suffice(rest)
    };
    if suffice(&|replica| working.contains(replica)) {
        return None;
    }
    let counts = |replica: ReplicaId| replica == group.me || signatures.counts(replica);
    if !suffice(&|_| true) && group.view.replicas().all(counts) {
        return Some(Need::Always);
    }
    Some(Need::Without(group.names_outside(working.iter().filter(|replica| counts(*replica)).collect())))
}

impl fmt::Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Always => f.write_str(
                "it pauses whenever this node is away, since the other consenters are too few to order or certify \
                 its blocks: plan for that pause, or add consenters",
            ),
            Self::Without(names) => write!(
                f,
                "the channel could stall without this node, since others do no work for it ({names}): start them, or see their \
                 status"
            ),
            Self::Unknown => f.write_str("this node does not serve it, and cannot tell whether the others would"),
        }
    }
}
