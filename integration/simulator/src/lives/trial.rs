//! The questions to the members of a group, before a join and before a move.

use std::rc::Rc;

use block_store::group::OrderingGroup;
use blockcutter::update_rule::Signers;
use bytes::Bytes;
use channel_life::guard::{Known, Refusal};
use channel_life::notes::Note;
use channel_life::trial::{self, FirstGroup, GroupReplies, MemberState, Outcome, Reply, TRIAL_TIME};
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use mod_smart::settings::GroupSettings;

use super::chain::{Block, Era};
use super::state::faulty::Misconduct;
use super::{HostedId, World};
use crate::queue::Place;

/// A member's part in a trial.
struct Part {
    hosted_id: HostedId,
    process: u64,
    witnessed: u64,
}

impl World {
    pub(super) fn member_state(&self, hosted_id @ (place, group): HostedId) -> MemberState {
        let (disk, replica) = (&self.nodes[place].disk, self.run_of(hosted_id).map(|run| &run.replica));
        // All settings here are plain ones, so the id is the plain id.
        if disk.fenced.contains(&group) {
            return MemberState::FENCED;
        }
        MemberState {
            has_begun: disk.notes.has_begun(group) || replica.is_some_and(|replica| replica.delivered().0 > 0),
            votes: replica.map_or(disk.groups.get(&group).is_some_and(|it| it.has_decided), |it| !it.is_silent()),
            holds_channel: false,
            is_on_call: self.hosted(hosted_id).is_some(),
        }
    }

    pub(super) fn collect_replies(&self, group: &OrderingGroup, id: &ChannelId) -> Vec<Reply> {
        let reply = |place: Place| {
            let member_state = match self.false_claim(place, group) {
                Some(is_well) => {
                    MemberState { has_begun: true, votes: is_well, holds_channel: is_well, is_on_call: is_well }
                }
                None => MemberState {
                    holds_channel: self.kept_up(place, id).is_some(),
                    ..self.member_state((place, group.id()))
                },
            };
            self.process(place).map_or(Reply::None, |_| Reply::MemberState(member_state))
        };
        group.consenters().iter().map(|consenter| reply(consenter.id as Place - 1)).collect()
    }

    /// Whether a member that lies says that all is well, or that nothing is.
    fn false_claim(&self, place: Place, group: &OrderingGroup) -> Option<bool> {
        let boasts = self.would(place, Misconduct::Boast);
        (group.view().f() > 0 && (boasts || self.would(place, Misconduct::Deny))).then_some(boasts)
    }

    /// Refuses a new channel whose group has begun before, and has lost too many journals.
    pub(super) fn check_first_group(&self, place: Place, join: &Rc<Block>) -> Result<(), String> {
        let (group, id) = (&join.era.group, join.era.channel());
        let ours = self.member_state((place, group.id()));
        let has_left = self.nodes[place].disk.left.get(id).is_some_and(|left| left.has_chain(join.tip.header_hash));
        let first = FirstGroup { ours, is_fenced: self.nodes[place].disk.fenced.contains(&group.plain_id()), has_left };
        if join.tip.number > 0 || !first.needs_inquiry(&join.era.config, self.date())? {
            return Ok(());
        }
        GroupReplies { view: group.view(), replies: &self.collect_replies(group, id) }
            .check_join(&join.era.config, ours.votes, self.date())
            .map_err(|refusal| refusal.to_string())
    }

    /// Has the group that an update leads to show that it can decide.
    pub(super) fn try_move(&mut self, current: &Era, next: &ChannelConfig) -> Result<(), String> {
        let (id, group) = (current.channel(), current.group.coming(next).map_err(|error| error.to_string())?);
        let replies = self.collect_replies(&group, id);
        let group_replies = GroupReplies { view: group.view(), replies: &replies };
        group_replies.check_move(&current.config, next, self.date()).map_err(|refusal| refusal.to_string())?;
        let founders = group_replies.may_be_new().then(|| trial::founders(&current.config, next));
        let mut begin = |place: Place| {
            let (hosted_id, process) = ((place, group.id()), self.kept_up(place, id).and(self.process(place))?.number);
            (!self.nodes[place].disk.fenced.contains(&group.plain_id())).then_some(())?;
            self.host(place, &group)?;
            self.start_replica(hosted_id, founders);
            let run = self.run_mut(hosted_id)?;
            run.trials += 1;
            Some(Part { hosted_id, process, witnessed: run.witnessed })
        };
        let parts: Vec<Option<Part>> = group.consenters().iter().map(|it| begin(it.id as Place - 1)).collect();
        let claims = group.consenters().iter().map(|it| self.false_claim(it.id as Place - 1, &group));
        let mut outcomes: Vec<_> = claims
            .map(|is_well| {
                Some(Outcome(is_well?.then_some(()).ok_or_else(|| Refusal::Stops("it will not".to_owned()))))
            })
            .collect();
        let known = Known { signers: &Signers::default(), settings: &GroupSettings::default() };
        self.run_until(TRIAL_TIME, |world| {
            for (part, outcome) in parts.iter().zip(&mut outcomes).filter(|(_, outcome)| outcome.is_none()) {
                *outcome = part.as_ref().and_then(|part| world.take_part(part, id));
            }
            trial::check_outcomes(group.view(), next, known, &outcomes, world.date()).is_ok()
        });
        for part in parts.iter().flatten() {
            self.run_mut(part.hosted_id).into_iter().for_each(|run| run.trials = run.trials.saturating_sub(1));
        }
        trial::check_outcomes(group.view(), next, known, &outcomes, self.date()).map_err(|refusal| refusal.to_string())
    }

    fn take_part(&mut self, &Part { hosted_id, process, witnessed }: &Part, id: &ChannelId) -> Option<Outcome> {
        self.process(hosted_id.0).filter(|it| it.number == process)?;
        let run = self.run_of(hosted_id).filter(|run| !run.replica.is_silent())?;
        if run.witnessed == witnessed {
            self.ask(hosted_id, Bytes::new(), TRIAL_TIME / 4);
            return None;
        }
        if run.state.tip(id).is_some() && !self.hosted(hosted_id)?.channels.contains_key(id) {
            self.vote_on_closing(hosted_id, id, true);
            return None;
        }
        let base = run.state.rules.closings().base(id);
        self.nodes[hosted_id.0].disk.notes.add(Note::Base(hosted_id.1, id.clone(), base));
        Some(Outcome(Ok(())))
    }
}
