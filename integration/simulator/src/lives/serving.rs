//! Has each channel of a node judged by the real rules, and checks that "serving" is true.

use std::sync::Arc;
use std::time::Duration;

use channel_life::forks;
use channel_life::life::Why;
use channel_life::report::MemberReport;
use channel_life::serving::{
    self, Consenter, Evidence, Follower, Group, Heights, Member, Presence, ServingMonitor, Verdict,
};
use fabric_proto::ChannelId;

use super::follower::witnesses;
use super::state::faulty::Misconduct;
use super::state::memory::Role;
use super::{HostedId, NODES, World};
use crate::checkers::Violation;
use crate::queue::Place;

impl World {
    pub(super) fn verdict(&self, place: Place, id: &ChannelId) -> Option<&Verdict> {
        self.process(place)?.monitors.get(id).map(ServingMonitor::verdict)
    }

    /// Every correct node that says "serving" after so long must get an envelope into a block that it can show to
    /// peers.
    pub(super) fn check_serving(&mut self, after: Duration) -> Result<(), Violation> {
        self.run_until(after, |_| false);
        for id in self.peers.keys().cloned().collect::<Vec<_>>() {
            let serves =
                |place: &Place| !self.is_faulty(*place) && self.verdict(*place, &id) == Some(&Verdict::Serving);
            let serving: Vec<Place> = (0..NODES).filter(serves).collect();
            let Some(&entry) = self.random.choice(&serving) else {
                self.count("channels that no node claimed to serve");
                continue;
            };
            let height = self.peers.get(&id).map_or(0, |peer| peer.newest.tip.number + 1);
            self.route(entry, &id).into_iter().for_each(|route| _ = self.send_envelope(&route, true));
            self.wait_for("serving", "each node that says so has certified an envelope", |world| {
                serving.iter().all(|place| world.ledger(*place, &id).next > height)
            })?;
        }
        Ok(())
    }

    /// A node that cannot work for a channel must say so: silence would leave it ready.
    pub(super) fn check_complaint(&mut self, place: Place, id: &ChannelId) -> Result<(), Violation> {
        self.wait_for("serving", "a node says how it does", |world| world.verdict(place, id).is_some())?;
        if self.run_until(Duration::from_secs(1), |world| world.verdict(place, id).is_some_and(Verdict::is_well)) {
            let what = format!("node {place} cannot work for {id}, and says that all is well");
            return Err(Violation { property: "serving", what });
        }
        Ok(())
    }

    pub(super) fn report_to_members(&mut self, hosted_id: HostedId) -> Option<()> {
        let (hosted, run) = (self.hosted(hosted_id)?, self.run_of(hosted_id)?);
        let has_blocks = |id: &&ChannelId| self.heights(hosted_id, id).is_some_and(|it| it.stored >= it.taken_up);
        let is_unserved = |id: &&ChannelId| has_blocks(id) && self.verdict(hosted_id.0, id) != Some(&Verdict::Serving);
        let others = hosted.members.iter().filter(|other| **other != hosted_id.0);
        let heard: Vec<_> = others.filter_map(|other| self.report_of(hosted_id, *other)).collect();
        let samples = |id| {
            let before = run.report.as_ref().map_or(&[][..], |report| report.samples_of(id));
            forks::samples(&self.ledger(hosted_id.0, id), before, heard.iter().map(|report| report.samples_of(id)))
        };
        let members = || hosted.members.iter().zip(hosted.group.view().replicas());
        let unlinked = members().filter(|(other, _)| self.report_of(hosted_id, **other).is_none());
        let mut report = MemberReport {
            votes: !run.replica.is_silent(),
            delivered: run.replica.delivered(),
            channels: hosted.channels.keys().filter(has_blocks).cloned().collect(),
            samples: hosted.channels.keys().map(|id| (id.clone(), samples(id))).collect(),
            unserved: hosted.channels.keys().filter(is_unserved).cloned().collect(),
            unlinked: unlinked.map(|(_, replica)| replica).collect(),
            ..MemberReport::default()
        };
        if self.does(hosted_id, Misconduct::Boast) {
            (report.votes, report.delivered.0) = (true, u64::MAX);
            report.channels.extend(self.peers.keys().cloned());
            report.unserved.clear();
        } else if self.does(hosted_id, Misconduct::Deny) {
            report = MemberReport { samples: report.samples, ..MemberReport::default() };
            report.samples.values_mut().flatten().for_each(|sample| sample.header_hash[0] ^= 1);
        }
        self.run_mut(hosted_id)?.report = Some(Arc::new(report));
        Some(())
    }

    /// The latest one that has reached this replica.
    fn report_of(&self, (place, group): HostedId, member: Place) -> Option<&Arc<MemberReport>> {
        self.run_of((member, group))?.report.as_ref().filter(|_| !self.is_cut(place, member))
    }

    pub(super) fn judge(&mut self, place: Place, id: &ChannelId) -> Option<()> {
        let (now, group) = (Duration::from_nanos(self.now.0), &mut None);
        let role = match *self.role(place, id)? {
            Role::Ordering { group: group_id, .. } => {
                *group = self.group_evidence((place, group_id));
                let evidence = self.consenter_evidence((place, group_id), id, group.as_ref());
                evidence.map(Box::new).map_or(serving::Role::Changing, serving::Role::Consenter)
            }
            Role::Following { .. } => serving::Role::Follower(self.follower_evidence(place, id)?),
            Role::Relaying { span, .. } => serving::Role::Relay(self.relay_evidence(place, id, span)?),
            Role::Waiting => serving::Role::Changing,
            Role::Failed => serving::Role::Failed(String::new()),
        };
        let evidence = Evidence { height: self.ledger(place, id).next, role };
        let monitor =
            self.process_mut(place)?.monitors.entry(id.clone()).or_insert_with(|| ServingMonitor::joined(now));
        let before = (monitor.verdict().state(), monitor.verdict().reason());
        let verdict = monitor.judge(now, &evidence);
        let (state, reason) = (verdict.state(), verdict.reason());
        if (state, reason) != before {
            self.note(|| format!("{place} {id}: {state} {reason:?}"));
        }
        Some(())
    }

    fn heights(&self, hosted_id: HostedId, id: &ChannelId) -> Option<Heights> {
        let (channel, ledger) = (self.hosted(hosted_id)?.channels.get(id)?, self.ledger(hosted_id.0, id));
        let tip = self.state(hosted_id).and_then(|state| state.tip(id)).filter(|_| channel.is_open);
        let cut = tip.unwrap_or(channel.era.founded_at).number + 1;
        // A block is stored as it is cut, so whatever is missing has to come from others.
        Some(Heights { taken_up: cut, cut, stored: ledger.height(), certified: ledger.next })
    }

    fn consenter_evidence<'a>(
        &self,
        hosted_id: HostedId,
        id: &ChannelId,
        group: Option<&'a Group>,
    ) -> Option<Consenter<'a>> {
        let (channel, heights) = (self.hosted(hosted_id)?.channels.get(id)?, self.heights(hosted_id, id)?);
        let newest = self.ledger(hosted_id.0, id).newest?;
        Some(Consenter {
            group_id: hosted_id.1,
            group,
            config: Arc::clone(&newest.era.config),
            signers: Arc::clone(&self.process(hosted_id.0)?.signers),
            heights,
            is_open: channel.is_open,
            has_blocks_of_group: heights.stored > channel.era.founded_at.number + 1
                && (channel.is_open || channel.takeover.is_none()),
            takeover_awaits: if channel.is_open { Vec::new() } else { channel.takeover_awaits.clone() },
            has_moved: channel.has_moved || newest.era.group.id() != hosted_id.1,
            has_heartbeats: true,
            is_starved: heights.stored < heights.cut,
            is_blocked: false,
            is_contradicted: false,
            has_storage_failed: false,
            identity_fault: None,
            link_fault: None,
            token_fault: None,
            space_fault: None,
            write_fault: None,
        })
    }

    fn group_evidence(&self, hosted_id @ (place, group): HostedId) -> Option<Group> {
        let (hosted, run) = (self.hosted(hosted_id)?, self.run_of(hosted_id)?);
        let member = |other: &Place| {
            let report = self.report_of(hosted_id, *other).cloned();
            Member { id: *other as u32 + 1, presence: report.map_or(Presence::Away(None), Presence::Reporting) }
        };
        let members = hosted.members.iter().zip(hosted.group.view().replicas());
        let sessions = members.filter(|(other, _)| self.reaches(place, **other)).map(|(_, replica)| replica).collect();
        Some(Group {
            view: hosted.group.view().clone(),
            me: run.me,
            members: hosted.members.iter().map(member).collect(),
            has_begun: self.nodes[place].disk.notes.has_begun(group),
            is_transferring: run.replica.is_transferring(),
            repeats_transfers: false,
            delivered: run.replica.delivered(),
            believed: run.replica.highest_believed(),
            executed: run.replica.delivered(),
            has_pending: run.replica.pending().0 > 0,
            sessions: Some(sessions),
        })
    }

    fn follower_evidence(&self, place: Place, id: &ChannelId) -> Option<Follower> {
        let (join, ledger) = (self.nodes[place].disk.joined.get(id)?, self.ledger(place, id));
        let is_onboarding = ledger.next <= join.tip.number;
        let era = &ledger.newest.as_ref().filter(|_| !is_onboarding).unwrap_or(join).era;
        Some(Follower {
            is_member: era.replica_at(place).is_some(),
            is_onboarding,
            is_fenced: self.process(place)?.followers.get(id)?.why == Why::Fenced,
            sources: self.newest_at(era.members().filter(|it| *it != place), id, &witnesses(era)),
            ..Follower::default()
        })
    }
}
