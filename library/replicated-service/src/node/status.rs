//! A node's health for its operator: votes, leader, lag and what is wrong, as fields and as metrics.

use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use prometheus::core::Collector as _;
use prometheus::{Gauge, TextEncoder};

use super::divergence::UNCONFIRMED_MAX;
use super::health::{AddressOwner, HealthReport, LATE, ServiceHealth, Shortages};
use super::shared::Shared;

/// The state of a node at one moment. The other members' reports can add a trouble, but cannot hide one that the node
/// has seen itself.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeStatus {
    /// The node's member id. `None` if the node waits to be added or was removed.
    pub member: Option<u32>,
    /// The number of the newest membership that the node knows.
    pub membership: u64,
    /// Whether the node votes. After the loss of its disk it does not, until the others have readmitted it.
    pub is_voting: bool,
    /// The id of the member that the node takes for the leader.
    pub leader: Option<u32>,
    /// How many decisions of this membership the node has delivered.
    pub decisions: u64,
    /// An upper bound on how far the node's service is behind the present, by the node's own clock. Half a second of
    /// the lag is the pause between two clock readings. `None` until the service has executed a reading.
    pub lag: Option<Duration>,
    /// How many checkpoints the node has taken since the last one that a quorum has signed.
    pub unconfirmed_checkpoints: u64,
    /// Whether the service's [`Storage`](crate::Storage) is being filled from the other members.
    pub is_filling: bool,
    /// The time since the node's last decision. `None` if it has had none since it started.
    pub since_decision: Option<Duration>,
    clock_offset: Duration,
    /// Whether the previous membership names this node.
    was_member: bool,
    is_too_large: bool,
    has_replica: bool,
    /// Whether the node's group had made a decision before this start.
    has_past: bool,
    has_two_histories: bool,
    has_write_fault: bool,
    has_journal_flaw: bool,
    /// Whether the replica needs one state transfer after another. Each transfer resets the measured lag and the time
    /// since the last decision, so those do not show the problem.
    repeats_transfers: bool,
    /// Whether the node must fetch the state with which its membership begins from other nodes, before its replica can
    /// start. A node that is only replaying its journal needs no other node.
    lacks_founding: bool,
    has_failed: bool,
    address_owner: AddressOwner,
    shortages: Shortages,
    service_stall: Option<&'static str>,
    service_trouble: Option<&'static str>,
}

impl NodeStatus {
    pub(super) fn of(shared: &Shared) -> Self {
        let (membership, progress) = (shared.lineage.borrow().newest().clone(), &shared.host.execution.progress);
        let member = membership.members().iter().find(|it| it.key == shared.host.key.public()).map(|it| it.id);
        let was_member =
            shared.lineage.borrow().previous().is_some_and(|it| it.replica_of(shared.host.key.public()).is_some());
        let group = shared.group(membership.number());
        let replica = group.as_ref().map(|group| *group.status.borrow());
        let read = Some(progress.reading.load(Ordering::Relaxed)).filter(|micros| *micros > 0);
        let founded = shared.founding.borrow().as_ref().map_or(0, |founding| founding.membership);
        let own = Self {
            member,
            was_member,
            membership: membership.number(),
            is_voting: replica.is_some_and(|replica| !replica.is_silent),
            leader: group.as_ref().and_then(|group| group.leader()),
            decisions: replica.map_or(0, |replica| replica.delivered.0),
            lag: read.map(|micros| distance(micros, SystemTime::now())),
            clock_offset: Duration::from_micros(progress.clock_offset.load(Ordering::Relaxed)),
            is_too_large: group.as_ref().and_then(|group| group.checkpoints()).is_some_and(|it| it.is_outgrown()),
            has_past: group.as_ref().is_some_and(|group| group.has_past),
            has_two_histories: group.as_ref().is_some_and(|group| group.has_two_histories()),
            has_write_fault: group.as_ref().is_some_and(|group| group.has_write_fault()),
            has_journal_flaw: group.as_ref().is_some_and(|group| group.has_journal_flaw()),
            repeats_transfers: group.as_ref().is_some_and(|group| group.protocol.repeats_transfers()),
            unconfirmed_checkpoints: group.map_or(0, |group| group.unconfirmed_checkpoints()),
            is_filling: *progress.is_filling.borrow(),
            since_decision: replica.and_then(|replica| replica.progressed).map(|at| at.elapsed()),
            has_replica: replica.is_some(),
            lacks_founding: replica.is_none() && founded < membership.number(),
            has_failed: progress.has_ended(),
            address_owner: shared.health_reports.address_owner(),
            shortages: Shortages::default(),
            service_stall: shared.probes.stall.as_ref().and_then(|probe| probe()),
            service_trouble: shared.probes.trouble.as_ref().and_then(|probe| probe()),
        };
        Self { shortages: shared.health_reports.shortages(&membership, shared.host.key.public(), own.health()), ..own }
    }

    /// The health report that this node gives the other members.
    pub(super) fn health(&self) -> HealthReport {
        let is_out_of_step = self.shortages.equals || self.repeats_transfers || is_late(self.lag);
        let service = if self.is_filling {
            ServiceHealth::Fills
        } else if self.lacks_founding {
            ServiceHealth::Unfounded
        } else if self.service_stall.is_some() {
            ServiceHealth::Hangs
        } else if self.has_failed || self.service_trouble.is_some() || !self.has_replica || is_out_of_step {
            ServiceHealth::Lags
        } else {
            ServiceHealth::KeepsUp
        };
        HealthReport { membership: self.membership, service, is_silent: self.has_replica && !self.is_voting }
    }

    /// What is wrong, with what to do about it. `None` says that the group orders and executes, and this member votes
    /// and keeps up.
    #[must_use]
    pub fn trouble(&self) -> Option<&'static str> {
        Some(if self.has_failed {
            "it has stopped; its log says why"
        } else if self.member.is_none() && self.was_member {
            "it is no member any more; stop it once the new members are well"
        } else if self.member.is_none() {
            "it is no member; an administrator adds it. If it was added, start it with the newest membership file; if \
             it was removed, stop it"
        } else if self.address_owner == AddressOwner::NodeWithSameKey {
            // The advice names the newest membership because, around a change of address, two nodes with one key may
            // use different memberships, and each may report the other.
            "another node with its key runs at the address of its member, and two with one key count as a faulty \
             member; stop the one that is not at the address in the newest membership"
        } else if self.has_write_fault {
            "it has forgotten votes, and cannot note that in its folder; repair the disk or the permissions. Do not \
             restart it with this journal before that"
        } else if self.has_two_histories {
            "too many members have signed another state than a quorum did, as after their return to copies of their \
             folders. Stop all members, delete nothing, and take the data of one that you trust to a new group"
        } else if self.shortages.equals {
            "its state differs from that of other members after the same decision: its data is of another history, or \
             damaged. Start those that are down, delete nothing, and see \"A member that differs\" in the README"
        } else if self.shortages.voters && (self.has_past || self.decisions > 0) && is_late(self.since_decision) {
            // Report lost data only if the group has decided before, because until the first decision the members of a
            // new group do not vote either.
            "too many members say that they have lost their data, and the rest are no quorum to readmit them. If this \
             lasts a minute, waiting does not help: see \"Too many lost disks\" in the README"
        } else if self.shortages.sources {
            "too many members say that their storage must be filled, and the rest are too few to fill it. Unless the \
             members have just been changed, waiting does not help: see \"Too many lost disks\" in the README"
        } else if self.shortages.founders {
            "too many members say that they lack the state with which this membership begins. If the members are being \
             changed, keep those of the last membership running, or start them. Otherwise waiting does not help: see \
             \"Too many lost disks\" in the README"
        } else if self.has_journal_flaw {
            "a file of its journal is damaged, so it would lose its vote at a restart; keep it running until later \
             checkpoints end this. Restart it only if there are enough other members, and they are all well"
        } else if self.is_too_large {
            "its state is too large for a checkpoint, so its journal grows; shrink the state"
        } else if let Some(stall) = self.service_stall {
            stall
        } else if self.is_filling {
            "its storage is being filled from the other members; keep those running"
        } else if self.address_owner == AddressOwner::Nobody && (!self.is_voting || is_late(self.lag)) {
            "its member has moved to an address at which it does not find itself; stop it, and start it there. If it \
             is there, check that a quorum runs, votes, and can reach each other"
        } else if !self.has_replica {
            "it lacks the state with which its membership begins; keep the members of the last one running, or start them"
        } else if !self.is_voting && self.shortages.answers {
            "it does not vote, and too few members answer; start the others, and check that they can reach each other. \
             If the service has run before, start none that has lost its data"
        } else if self.repeats_transfers && !self.shortages.answers {
            // Blame the group's speed only if enough members answer. A member that is cut off cannot catch up either,
            // but gets one of the messages below.
            "it needs one state transfer after another, because the group is faster; stop no other member meanwhile. \
             If this lasts, look for a slow disk, processor or link, reduce the load, or raise the checkpoint interval"
        } else if !self.is_voting {
            "it does not vote until a quorum of the others has readmitted it; stop no other member meanwhile"
        } else if self.shortages.executors {
            "members that a quorum needs answer, but say that their services hang; see what troubles them, and start \
             those that are down"
        } else if is_late(self.since_decision) && is_late(self.lag) {
            "it has had no decision for five seconds; check that a quorum runs, votes, and can reach each other. If it \
             has missed changes of the members, start it with the newest membership file"
        } else if self.since_decision.is_none() {
            "it has had no decision since it started or the members changed; wait for five seconds"
        } else if is_late(self.lag) || is_late(self.since_decision) {
            "its service is more than five seconds behind; wait until it has caught up"
        } else if self.unconfirmed_checkpoints >= UNCONFIRMED_MAX {
            "no quorum has equal snapshots; its log names the members that differ or are late"
        } else if self.clock_offset > CLOCK_OFFSET_MAX {
            "its clock is over a minute from the agreed time; correct the clocks, and change the members if one was far \
             ahead. If all are right, the agreed time stands still until it is reached"
        } else if let Some(trouble) = self.service_trouble {
            trouble
        } else if self.shortages.services {
            "too few members say that their services keep up, so calls may get no result; start those that are down, \
             and see what troubles the others"
        } else {
            return None;
        })
    }

    /// The status as metrics in Prometheus's text format.
    #[must_use]
    pub fn metrics(&self) -> String {
        let flag = |is_set: bool| Some(f64::from(u8::from(is_set)));
        let mut families = Vec::new();
        for (name, help, value) in [
            ("healthy", "1 if the group orders, and this member votes and keeps up.", flag(self.trouble().is_none())),
            ("voting", "1 if this member votes.", flag(self.is_voting)),
            ("filling", "1 while the storage of its service is filled from the others.", flag(self.is_filling)),
            ("membership", "The number of the newest membership.", Some(self.membership as f64)),
            ("leader", "The id of the leader.", self.leader.map(f64::from)),
            ("decisions", "The decisions of this membership.", Some(self.decisions as f64)),
            ("lag_seconds", "How far the service is behind the present.", self.lag.map(|lag| lag.as_secs_f64())),
            (
                "unconfirmed_checkpoints",
                "Checkpoints since the last one that a quorum has signed.",
                Some(self.unconfirmed_checkpoints as f64),
            ),
        ] {
            let Some(value) = value else { continue };
            let gauge = Gauge::new(format!("replicated_service_{name}"), help).expect("the names above are valid");
            gauge.set(value);
            families.extend(gauge.collect());
        }
        TextEncoder.encode_to_string(&families).expect("each family has a name and a sample")
    }
}

fn is_late(time: Option<Duration>) -> bool {
    time.is_none_or(|time| time > LATE)
}

/// How far a member's clock may be from the agreed time before that counts as trouble. A reading that was far ahead
/// counts until the members change, and `f + 1` such readings stop the agreed time.
const CLOCK_OFFSET_MAX: Duration = Duration::from_secs(60);

/// The time between a clock reading and now, in either direction. A reading from the future was taken before the clock
/// was set back, so it proves no more than an old reading does.
fn distance(reading_micros: u64, now: SystemTime) -> Duration {
    let reading = SystemTime::UNIX_EPOCH + Duration::from_micros(reading_micros);
    now.duration_since(reading).unwrap_or_else(|ahead| ahead.duration())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn well() -> NodeStatus {
        NodeStatus {
            member: Some(1),
            membership: 0,
            is_voting: true,
            leader: Some(1),
            decisions: 9,
            lag: Some(Duration::ZERO),
            unconfirmed_checkpoints: 0,
            is_filling: false,
            since_decision: Some(Duration::ZERO),
            clock_offset: Duration::ZERO,
            was_member: false,
            is_too_large: false,
            has_replica: true,
            has_past: false,
            has_two_histories: false,
            has_write_fault: false,
            has_journal_flaw: false,
            repeats_transfers: false,
            lacks_founding: false,
            has_failed: false,
            address_owner: AddressOwner::Itself,
            shortages: Shortages::default(),
            service_stall: None,
            service_trouble: None,
        }
    }

    fn says(status: &NodeStatus, words: &str) -> bool {
        status.trouble().is_some_and(|trouble| trouble.contains(words))
    }

    #[test]
    fn a_group_that_orders_and_does_not_execute_is_a_trouble() {
        let mut status = well();
        assert_eq!(status.health().service, ServiceHealth::KeepsUp);
        status.shortages.services = true;
        assert!(says(&status, "too few members"));
        assert_eq!(NodeStatus { is_filling: true, ..well() }.health().service, ServiceHealth::Fills);
        assert_eq!(NodeStatus { lag: Some(2 * LATE), ..well() }.health().service, ServiceHealth::Lags);
    }

    #[test]
    fn members_that_do_not_vote_are_lost_only_in_a_group_that_has_begun_and_stalls() {
        let shortages = Shortages { voters: true, ..Shortages::default() };
        let stalled = NodeStatus { is_voting: false, since_decision: None, shortages, ..well() };
        assert!(says(&stalled, "Too many lost disks"));
        assert!(says(&NodeStatus { decisions: 0, has_past: true, ..stalled.clone() }, "Too many lost disks"));
        assert!(says(&NodeStatus { decisions: 0, ..stalled.clone() }, "does not vote until"));
        assert!(says(&NodeStatus { since_decision: Some(Duration::ZERO), ..stalled }, "does not vote until"));
    }

    #[test]
    fn the_troubles_of_a_service_reach_the_others_and_only_a_stall_is_named_before_a_lag() {
        let shortages = Shortages { services: true, ..Shortages::default() };
        let stalled = NodeStatus { service_stall: Some("stall"), shortages, ..well() };
        let troubled = NodeStatus { service_trouble: Some("trouble"), shortages, ..well() };
        assert_eq!([stalled.health().service, troubled.health().service], [ServiceHealth::Hangs, ServiceHealth::Lags]);
        assert_eq!([stalled.trouble(), troubled.trouble()], [Some("stall"), Some("trouble")]);
        assert_eq!(NodeStatus { lag: None, since_decision: None, ..stalled }.trouble(), Some("stall"));
        assert!(says(&NodeStatus { lag: None, ..troubled }, "behind"));
    }

    #[test]
    fn a_new_membership_without_a_decision_does_not_blame_the_service() {
        assert!(says(&NodeStatus { since_decision: None, ..well() }, "the members changed"));
    }

    #[test]
    fn services_that_hang_elsewhere_are_named_in_the_place_of_the_network() {
        let mut status = NodeStatus { lag: None, since_decision: None, ..well() };
        assert!(says(&status, "reach each other"));
        status.shortages.executors = true;
        assert!(says(&status, "their services hang"));
    }

    #[test]
    fn a_member_that_repeats_state_transfers_does_not_keep_up_however_recent_its_state_is() {
        let repeating = NodeStatus { repeats_transfers: true, ..well() };
        assert_eq!(repeating.health().service, ServiceHealth::Lags);
        assert!(says(&repeating, "one state transfer after another"));
        let mut late = NodeStatus { lag: None, since_decision: None, ..repeating };
        assert!(says(&late, "one state transfer after another"));
        assert!(says(&NodeStatus { is_voting: false, ..late.clone() }, "one state transfer after another"));
        late.shortages.answers = true;
        assert!(says(&late, "reach each other"));
    }

    #[test]
    fn a_node_that_was_removed_is_not_told_to_wait_for_an_administrator() {
        assert!(says(&NodeStatus { member: None, was_member: true, ..well() }, "no member any more"));
        assert!(says(&NodeStatus { member: None, ..well() }, "newest membership file"));
    }

    #[test]
    fn a_member_that_keeps_up_is_not_healthy_beside_a_second_history() {
        assert!(says(&NodeStatus { has_two_histories: true, ..well() }, "delete nothing"));
    }

    #[test]
    fn a_move_to_an_address_where_nobody_answers_explains_a_lag_and_is_no_trouble_by_itself() {
        let moved = NodeStatus { address_owner: AddressOwner::Nobody, ..well() };
        assert_eq!(moved.trouble(), None);
        assert!(says(&NodeStatus { lag: None, ..moved }, "has moved"));
    }

    #[test]
    fn a_member_that_cannot_note_its_lost_votes_awaits_no_readmission() {
        assert!(says(&NodeStatus { is_voting: false, has_write_fault: true, ..well() }, "repair the disk"));
    }

    #[test]
    fn a_member_that_would_lose_its_vote_at_a_restart_is_not_healthy_and_still_counts_for_the_others() {
        let status = NodeStatus { has_journal_flaw: true, ..well() };
        assert!(says(&status, "keep it running"));
        assert_eq!(status.health().service, ServiceHealth::KeepsUp);
    }

    #[test]
    fn a_fill_does_not_hide_that_the_state_is_too_large_for_it() {
        assert!(says(&NodeStatus { is_filling: true, is_too_large: true, ..well() }, "too large"));
    }

    #[test]
    fn a_clock_far_from_the_agreed_time_is_a_trouble() {
        let with_offset = |seconds| NodeStatus { clock_offset: Duration::from_secs(seconds), ..well() };
        assert_eq!(with_offset(59).trouble(), None);
        assert!(with_offset(61).trouble().is_some_and(|trouble| trouble.contains("agreed time")));
    }

    #[test]
    fn a_clock_that_was_set_back_hides_no_lag() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(100);
        assert_eq!([40_000_000, 160_000_000].map(|reading| distance(reading, now).as_secs()), [60, 60]);
    }
}
