//! The state machine itself: [`Life`] passes each input to the channel or the group that it concerns.

use std::collections::BTreeMap;
use std::time::Duration;

use fabric_proto::ChannelId;

use super::channel::{Channel, Phase, Transition, finish_removal};
use super::group_timers::GroupTimers;
use super::input::{Found, Input};
use super::scope::Scope;
use super::step::{ChannelStep, Occasion, Refusal, Step};

/// The state machine that decides a node's role in each channel. One serves all channels, because they share groups.
#[derive(Debug)]
pub struct Life {
    /// How long a group without channels must be idle before its replica is stopped.
    pub(super) quiescence_time: Duration,
    scope: Scope,
    pub(super) channels: BTreeMap<ChannelId, Channel>,
    pub(super) groups: GroupTimers,
    roles_entered: u64,
}

impl Life {
    #[must_use]
    pub fn new(quiescence_time: Duration, scope: Scope) -> Self {
        Self { quiescence_time, scope, channels: BTreeMap::new(), groups: GroupTimers::default(), roles_entered: 0 }
    }

    /// Checks that the channel name is free for a join. A name whose takeover from a stock orderer's files has failed
    /// counts as free.
    pub fn may_join(&self, id: &ChannelId) -> Result<(), Refusal> {
        match self.channels.get(id) {
            None | Some(Channel { phase: Phase::Failed, not_taken_over: Some(_), .. }) => Ok(()),
            Some(Channel { phase: Phase::Removing, .. }) => Err(Refusal::Removing),
            Some(_) => Err(Refusal::Exists),
        }
    }

    /// Refuses a join with a genesis block if a stock orderer had this channel here and its takeover has not succeeded.
    /// A takeover tends to fail at all consenters alike, and from a genesis block they would order new blocks in place
    /// of those that peers have. `lone_log` describes a stock orderer's write-ahead log that is [all that this node
    /// knows](crate::takeover::knows_only_the_log) of the channel.
    ///
    /// # Errors
    /// Fabric's orderer had a chain of this name here, and it has not been taken over.
    pub fn may_join_at_genesis(&self, id: &ChannelId, lone_log: Option<&str>) -> Result<(), Refusal> {
        let failure = self.channels.get(id).and_then(|channel| channel.not_taken_over.as_deref());
        failure.or(lone_log).map_or(Ok(()), |why| {
            Err(Refusal::Failed(format!("a genesis block could begin the channel again and fork it, because {why}")))
        })
    }

    /// Handles an input, and returns the steps that the host must perform.
    #[must_use]
    pub fn on(&mut self, input: Input) -> Vec<Step> {
        let mut steps = Vec::new();
        match input {
            Input::ResumeRemoval(id) => {
                steps.extend(finish_removal(&id, true).map(|it| Step::Channel(id.clone(), it)));
            }
            Input::Start(found) => self.on_start(found, &mut steps),
            Input::Join { channel, had_ledger } => self.on_join(&channel, Occasion::Join { had_ledger }, &mut steps),
            Input::Remove(id) => self.on_remove(&id, &mut steps),
            Input::Forgotten(id) => drop(self.channels.remove(&id)),
            Input::Surveyed(id, survey) => {
                self.transition(&id, &mut steps, |transition| transition.on_surveyed(survey))
            }
            Input::Name(id, name) => self.transition(&id, &mut steps, |transition| transition.on_name(name)),
            Input::Failed(id, failure) => self.transition(&id, &mut steps, |transition| transition.on_failed(failure)),
            Input::Event(id, role_period, event) => self.transition(&id, &mut steps, |transition| {
                if transition.channel.role_period == role_period {
                    transition.on_event(event);
                }
            }),
            Input::Repaired(id) => self.transition(&id, &mut steps, |transition| transition.try_again()),
            Input::CanReadmit(group) => self.on_can_readmit(group, &mut steps),
            Input::Tick(now, running) => {
                self.tick_groups(now, &running, &mut steps);
                for (id, channel) in &self.channels {
                    if let Phase::HeldBack { group, .. } = channel.phase {
                        steps.push(Step::Channel(id.clone(), ChannelStep::LookAtName(group)));
                    }
                }
                let due = self.channels.iter_mut().filter_map(|(id, it)| it.is_retry_due(now).then(|| id.clone()));
                for id in due.collect::<Vec<_>>() {
                    self.transition(&id, &mut steps, |transition| transition.try_again());
                }
            }
        }
        steps
    }

    fn on_start(&mut self, found: Vec<(ChannelId, Found)>, steps: &mut Vec<Step>) {
        // Start a channel that was removed and joined again only after the groups have recovered. Its group's state
        // shows whether the earlier chain of that name is still there.
        let waits =
            |(id, found): &(ChannelId, Found)| matches!(found, Found::Joined(survey) if survey.is_joined_anew(id));
        let (anew, others): (Vec<_>, Vec<_>) = found.into_iter().partition(waits);
        steps.push(Step::Gather);
        others.into_iter().for_each(|(id, found)| self.on_found(&id, found, steps));
        steps.push(Step::StartGathered);
        anew.into_iter().for_each(|(id, found)| self.on_found(&id, found, steps));
    }

    fn on_found(&mut self, id: &ChannelId, found: Found, steps: &mut Vec<Step>) {
        self.channels.insert(id.clone(), Channel::new(Occasion::Start));
        self.transition(id, steps, |transition| match found {
            Found::Joined(survey) => transition.on_surveyed(survey),
            Found::Unreadable(failure) => transition.on_failed(failure),
            Found::NotTakenOver(why) => transition.fail_takeover(why),
        });
    }

    fn on_join(&mut self, id: &ChannelId, occasion: Occasion, steps: &mut Vec<Step>) {
        if let Err(refusal) = self.may_join(id) {
            return steps.push(Step::Refuse(refusal));
        }
        let before_join = self.channels.remove(id).and_then(|failed| failed.not_taken_over);
        self.channels.entry(id.clone()).or_insert_with(|| Channel::new(occasion)).before_join = before_join;
        let join = [ChannelStep::KeepJoinBlock, ChannelStep::OpenLedger, ChannelStep::Survey];
        self.transition(id, steps, |transition| transition.take(join));
    }

    fn on_remove(&mut self, id: &ChannelId, steps: &mut Vec<Step>) {
        if !self.channels.contains_key(id) {
            return steps.push(Step::Refuse(Refusal::NotFound));
        }
        self.transition(id, steps, |transition| transition.remove());
    }

    fn transition(&mut self, id: &ChannelId, steps: &mut Vec<Step>, take: impl FnOnce(&mut Transition<'_>)) {
        if let Some(channel) = self.channels.get_mut(id) {
            take(&mut Transition {
                id,
                channel,
                scope: self.scope,
                groups: &mut self.groups,
                roles_entered: &mut self.roles_entered,
                steps,
            });
        }
    }
}
