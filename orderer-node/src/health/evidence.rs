//! Collects the facts about a channel, its group and its ledger from which the health check decides whether this node
//! serves the channel.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use blockcutter::Level;
use channel_life::serving::{Consenter, Evidence, Follower, Group, Member, Presence, Relay, Role};
use fabric_proto::ChannelId;
use frontend_shim::channels::{Channel, ChannelState, Outage};
use mod_smart::GroupId;

use super::Health;
use crate::channel_table::entry::{Awaited, Entry};
use crate::channel_table::following::Following;
use crate::execution::joined::JoinedChannel;
use crate::groups::embedded::EmbeddedFrontend;
use crate::groups::hosting::HostedGroup;

/// A copy of a channel's entry in the channel table, which can be examined without holding the table's lock.
pub(super) enum EntrySnapshot {
    Consenter { group: GroupId, channel: Arc<JoinedChannel>, takeover: Option<Awaited>, is_contradicted: bool },
    Follower(Following),
    HeldBack(GroupId),
    Other(Role<'static>),
}

impl EntrySnapshot {
    pub(super) fn of(entry: &Entry) -> Self {
        match entry {
            Entry::Consenter { group, channel, takeover, is_contradicted, .. } => Self::Consenter {
                group: *group,
                channel: Arc::clone(channel),
                takeover: takeover.clone(),
                is_contradicted: is_contradicted.load(Ordering::Relaxed),
            },
            Entry::Follower { following, .. } => Self::Follower(following.clone()),
            Entry::HeldBack { group, .. } => Self::HeldBack(*group),
            Entry::Changing { .. } => Self::Other(Role::Changing),
            Entry::Failed { why, .. } => Self::Other(Role::Failed(why.clone())),
            Entry::Removing => Self::Other(Role::Removing),
        }
    }
}

impl Health {
    /// Collects the facts for one channel's health check. `groups` caches the facts about each group for its other
    /// channels.
    pub(super) fn evidence<'a>(
        &self,
        channel: &ChannelId,
        snapshot: &EntrySnapshot,
        height: u64,
        groups: &'a mut BTreeMap<GroupId, Option<Group>>,
    ) -> Evidence<'a> {
        let role = match snapshot {
            EntrySnapshot::Consenter { group: id, channel, takeover, is_contradicted } => {
                let hosted = self.hosting.find(*id);
                let group = groups
                    .entry(*id)
                    .or_insert_with(|| {
                        hosted
                            .as_deref()
                            .map(|it| group_evidence(it, self.store.notes().has_begun(*id), self.hosting.collects()))
                    })
                    .as_ref();
                if let Some((hosted, group)) = hosted.as_deref().zip(group) {
                    learn_signers(&channel.served, hosted, group);
                }
                let evidence = self.consenter_evidence(
                    *id,
                    hosted.as_deref(),
                    group,
                    channel,
                    takeover.as_ref(),
                    *is_contradicted,
                );
                Role::Consenter(Box::new(evidence))
            }
            EntrySnapshot::Follower(Following { relayed: Some(relayed), progress, .. }) => Role::Relay(Relay {
                view: relayed.group.view().clone(),
                claims: relayed.frontend.claims(channel),
                has_moved: !relayed.group.is_of(&relayed.channel.config()),
                is_unserved: relayed.channel.has_outage(Outage::Unserved),
                is_blocked: relayed.frontend.is_blocked(channel),
                has_storage_failed: relayed.channel.state() == ChannelState::Errored,
                space_fault: relayed.channel.room().lack().map(|lack| lack.reason.clone()),
                write_fault: relayed.channel.ledger().write_fault(),
                pull_fault: progress.fault.load().as_deref().cloned(),
                votes: self.votes_for(channel),
            }),
            EntrySnapshot::Follower(following) => Role::Follower(self.follower_evidence(channel, following, height)),
            EntrySnapshot::HeldBack(group) => Role::HeldBack(
                self.hosting.find(*group).map(|hosted| closing_awaits(&hosted, channel)).unwrap_or_default(),
            ),
            EntrySnapshot::Other(role) => role.clone(),
        };
        Evidence { height, role }
    }

    fn consenter_evidence<'a>(
        &self,
        group_id: GroupId,
        hosted: Option<&HostedGroup>,
        group: Option<&'a Group>,
        channel: &JoinedChannel,
        takeover: Option<&Awaited>,
        is_contradicted: bool,
    ) -> Consenter<'a> {
        let (served, collects) = (&channel.served, self.hosting.collects());
        let (config, mut heights, is_opened) = (served.config(), served.heights(), *channel.open.borrow());
        if !collects {
            heights.certified = heights.stored;
        }
        let catch_up = hosted.map(|hosted| &hosted.group.catch_up);
        let is_starved = heights.stored < heights.cut
            && catch_up.is_some_and(|it| it.is_starved(served.id()) || it.is_refused(served.id()));
        let has_moved = channel.moved.borrow().is_some()
            || hosted.is_some_and(|hosted| !hosted.group.sessions.group.is_of(&config));
        // Blame this node's TLS keys only if a member is not linked. Open links outlast a change of keys, and any
        // channel of the group may name the new ones.
        let is_cut_off = |group: &&Group| {
            !has_moved && group.members.iter().any(|member| matches!(member.presence, Presence::Away(_)))
        };
        let us = group.filter(is_cut_off).and_then(|group| config.consenters().get(group.me.index()));
        Consenter {
            group_id,
            group,
            signers: served.signers(),
            heights,
            is_open: is_opened && (!collects || served.is_reported_open()),
            has_blocks_of_group: heights.stored > channel.opened_at.number + 1 && (is_opened || takeover.is_none()),
            takeover_awaits: takeover.filter(|_| !is_opened).map(|it| it.load().to_vec()).unwrap_or_default(),
            has_moved,
            has_heartbeats: !served.has_outage(Outage::NoQuorum),
            is_starved,
            is_contradicted,
            is_blocked: hosted.and_then(|it| it.frontend.as_ref()).is_some_and(|it| it.is_blocked(served.id())),
            has_storage_failed: served.state() == ChannelState::Errored,
            identity_fault: served.has_outage(Outage::RejectedIdentity).then(|| self.fitness.identity_fault(&config)),
            link_fault: us.and_then(|us| self.fitness.link_fault(us)),
            token_fault: self.token_fault(),
            space_fault: served.room().lack().map(|lack| lack.reason.clone()),
            write_fault: hosted
                .and_then(|it| it.group.replica.damage.write_fault())
                .or_else(|| channel.ledger.write_fault()),
            config,
        }
    }

    fn follower_evidence(&self, id: &ChannelId, following: &Following, height: u64) -> Follower {
        let progress = &following.progress;
        Follower {
            is_member: following.is_member.load(Ordering::Relaxed),
            votes: self.votes_for(id),
            is_fenced: progress.is_fenced,
            is_onboarding: height <= following.join_number,
            is_starved: progress.is_starved.load(Ordering::Relaxed),
            sources: progress.sources(),
            fault: self.fitness.follower_fault(following),
            space_fault: progress.space_fault.load().as_deref().cloned(),
            write_fault: following.ledger.write_fault(),
            pull_fault: progress.fault.load().as_deref().cloned(),
        }
    }

    fn votes_for(&self, id: &ChannelId) -> bool {
        self.hosting.list().iter().any(|hosted| hosted.orders_for_others(id))
    }

    pub(super) fn token_fault(&self) -> Option<String> {
        let token = self.keys.token()?;
        token.failure().map(|failure| format!("the token does not sign: {failure}"))
    }
}

fn group_evidence(hosted: &HostedGroup, has_begun: bool, serves_clients: bool) -> Group {
    let (host, status) = (&hosted.group.sessions, *hosted.group.replica.status.borrow());
    let members = hosted.presences().into_iter().zip(host.group.consenters());
    Group {
        view: host.view.clone(),
        me: hosted.me,
        members: members.map(|((_, presence), consenter)| Member { id: consenter.id, presence }).collect(),
        has_begun,
        is_transferring: status.is_transferring,
        repeats_transfers: hosted.group.replica.protocol.repeats_transfers(),
        delivered: status.delivered,
        believed: hosted.group.replica.protocol.highest_believed(),
        executed: host.keyring.reports().executed(status.delivered),
        has_pending: status.pending_requests > 0,
        sessions: hosted.frontend.as_ref().filter(|_| serves_clients).map(EmbeddedFrontend::sessions),
    }
}

fn learn_signers(channel: &Channel, hosted: &HostedGroup, group: &Group) {
    for (consenter, member) in hosted.group.sessions.group.consenters().iter().zip(&group.members) {
        if let Presence::Reporting(report) = &member.presence {
            channel.note_reported_signer(consenter, &report.signer);
        }
    }
}

/// Describes what keeps the group from closing the earlier chain of this channel name: its level, or the members that
/// have not voted for it.
fn closing_awaits(hosted: &HostedGroup, id: &ChannelId) -> String {
    let host = &hosted.group.sessions;
    let (rules, members) = (host.validator.rules(), host.view.replicas().zip(host.group.consenters()));
    if rules.level() < Level::GUARDED {
        return format!("the group is at level {}", rules.level());
    }
    let voters = rules.closings().voters(id);
    let missing = members.filter(|(member, _)| !voters.contains(*member)).map(|(_, it)| format!("node {}", it.id));
    format!("not agreed yet: {}", missing.collect::<Vec<_>>().join(", "))
}
