//! Tells whether a channel would go on without this node (docs/monitoring.md#before-you-stop-a-node).
//!
//! A node that does no work for its group may not know it: it has other keys, or has forgotten the channel. The other
//! members see the effect, whatever the cause. So the operator asks the node that he is about to stop about the others.

use std::fmt;
use std::time::Duration;

use mod_smart::{ReplicaId, Voters};

use super::evidence::{Consenter, Group, Presence};
use super::lag::Lag;
use super::signatures::{SignatureCheckCache, Signatures};

/// Why a node should not be stopped, as far as one channel is concerned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Need {
    /// The other consenters would be too few even if all were well.
    Always,
    /// The other consenters are too few, because the named ones do no work.
    Without(String),
    /// The node does not serve the channel, so what it hears of the others shows too little.
    Unknown,
}

/// Tracks which other members of a channel's group do their work.
#[derive(Debug, Default)]
pub(super) struct OtherMembers {
    /// The lag of each member's decisions behind the group's, in the order of the view.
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
                // A member that returns has to show again that it keeps up.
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

/// A subset of `members` in which all have links with each other, because this node may be what holds the others
/// together. Members with fewer missing links are picked first, and a member that is reported as unlinked before the
/// reporter, so that a false report excludes only its sender.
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
        // With weights, a quorum can be fewer members than it takes to replace this node as the leader.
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
