//! A group at a node: its channels, and the decisions that it executes for them.
//!
//! Execution is deterministic, so each decision is executed once for the whole world, after it has been compared.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Context as _;
use block_store::group::OrderingGroup;
use blockcutter::Output;
use channel_life::isolation::Cause;
use channel_life::life::{Event, Failure, Input};
use channel_life::takeover;
use fabric_proto::ChannelId;
use frontend_client::executed::{Executed, Noted};
use mod_smart::{Decision, Digest, InstanceId, Sealed};

use super::chain::Era;
use super::state::memory::{Attached, BacklogEntry, Hosted, Role, State};
use super::{Happening, HostedId, World};
use crate::queue::Place;

impl World {
    pub(super) fn state(&self, hosted_id: HostedId) -> Option<Rc<State>> {
        Some(Rc::clone(&self.hosted(hosted_id)?.run.as_ref()?.state))
    }

    /// Lets a node know a group, which does not run yet.
    pub(super) fn host(&mut self, place: Place, group: &OrderingGroup) -> Option<&mut Hosted> {
        Some(self.process_mut(place)?.groups.entry(group.id()).or_insert_with(|| Hosted {
            group: group.clone(),
            members: group.consenters().iter().map(|consenter| consenter.id as Place - 1).collect(),
            channels: BTreeMap::new(),
            run: None,
            slept: Default::default(),
        }))
    }

    /// Takes a channel in, and starts the group if it does not run.
    pub(super) fn attach(&mut self, place: Place, era: &Rc<Era>, channel: Option<Attached>) -> Result<(), Failure> {
        let (hosted_id, id, is_news) = ((place, era.group.id()), era.channel(), channel.is_some());
        let Some(hosted) = self.host(place, &era.group) else { return Ok(()) };
        hosted.channels.extend(channel.map(|channel| (id.clone(), channel)));
        if hosted.run.is_none() {
            self.start_replica(hosted_id, None);
        } else if is_news && self.take_up(hosted_id, id).is_err() {
            self.hosted_mut(hosted_id).into_iter().for_each(|hosted| drop(hosted.channels.remove(id)));
            return Err(Failure::OtherChain("the group has another chain of this name".to_owned()));
        }
        Ok(())
    }

    pub(super) fn deliver(&mut self, hosted_id @ (place, group): HostedId, decision: &Decision) {
        let (Some(before), Some(state)) = (self.state(hosted_id), self.execute(hosted_id, decision)) else { return };
        let (now, notes) = (self.now, self.nodes[place].disk.notes.clone());
        let has_reached = |id: &ChannelId| state.rules.closings().base(id) >= notes.base(group, id);
        let Some(Hosted { run: Some(run), channels, slept, .. }) = self.hosted_mut(hosted_id) else { return };
        run.state = Rc::clone(&state);
        let backlog = state.backlog.iter().filter(|it| decision.instance > slept.1 && has_reached(&it.channel));
        let is_replay = run.since == now || run.replica.is_silent();
        run.backlog.extend(backlog.map(|it| BacklogEntry { is_replay, ..it.clone() }));
        let ids: Vec<_> = channels.keys().cloned().collect();
        let requests = &decision.requests;
        let executed = Executed { requests, noted: &state.noted, outputs: &state.outputs, ordering: &state.ordering };
        self.dispatch(hosted_id, |dispatcher, now, exits| executed.tell(dispatcher, now, exits));
        for id in ids {
            let base = state.rules.closings().base(&id);
            let is_closed = base > before.rules.closings().base(&id) && base > notes.base(group, &id);
            if let Err(cause) = if is_closed { Err(Cause::OtherGenesis) } else { self.take_up(hosted_id, &id) } {
                self.refuse(hosted_id, &id, cause);
                continue;
            }
            let Some(ledger) = self.nodes[place].disk.ledgers.get_mut(&id).filter(|_| has_reached(&id)) else {
                continue;
            };
            for block in state.blocks.iter().filter(|block| *block.era.channel() == id) {
                if block.tip.number == ledger.height() && ledger.leads_to(block) {
                    ledger.newest = Some(Rc::clone(block));
                }
            }
        }
    }

    /// Goes on from a checkpoint.
    pub(super) fn restore_state(&mut self, hosted_id: HostedId, instance: InstanceId) {
        let state = self.histories.get(&hosted_id.1).and_then(|history| history.get(instance.0 as usize - 1)).cloned();
        let (Some(state), Some(Hosted { run: Some(run), channels, .. })) = (state, self.hosted_mut(hosted_id)) else {
            return;
        };
        run.state = Rc::clone(&state);
        let ids: Vec<_> = channels.keys().cloned().collect();
        self.dispatch(hosted_id, |dispatcher, _, exits| {
            frontend_client::executed::report_restored(&state.ordering, dispatcher, exits)
        });
        for id in ids {
            if let Err(cause) = self.take_up(hosted_id, &id) {
                self.refuse(hosted_id, &id, cause);
            }
        }
    }

    /// Brings a channel's flags up to the state, unless that has another chain.
    fn take_up(&mut self, hosted_id @ (place, group): HostedId, id: &ChannelId) -> Result<(), Cause> {
        let (ledger, base) = (self.ledger(place, id), self.nodes[place].disk.notes.base(group, id));
        let range = self
            .state(hosted_id)
            .filter(|it| it.rules.closings().base(id) >= base)
            .and_then(|it| it.ordering.ordered_range(id));
        let (Some(range), Some(channel)) = (range, self.hosted(hosted_id).and_then(|it| it.channels.get(id))) else {
            return Ok(());
        };
        let fits =
            ledger.has(range.tip) || self.blocks.get(&range.tip.header_hash).is_some_and(|it| ledger.leads_to(it));
        let stored = ledger.at(range.opened_at.number).map(|block| block.tip.header_hash);
        if !takeover::continues(channel.era.founded_at, range.opened_at, stored) {
            return Err(Cause::OtherGenesis);
        }
        if !fits {
            return Err(Cause::OtherHistory);
        }
        if let Some(channel) = self.hosted_mut(hosted_id).and_then(|hosted| hosted.channels.get_mut(id)) {
            (channel.is_open, channel.has_moved) = (true, channel.has_moved || range.is_moved);
        }
        Ok(())
    }

    fn refuse(&mut self, hosted_id @ (place, _): HostedId, id: &ChannelId, cause: Cause) {
        if !cause.spares_other_channels() {
            return self.queue.after(self.now, Duration::ZERO, Happening::Crash(place));
        }
        self.count("chains that a group turned down");
        self.hosted_mut(hosted_id).into_iter().for_each(|hosted| drop(hosted.channels.remove(id)));
        if matches!(self.role(place, id), Some(Role::Ordering { group, .. }) if *group == hosted_id.1) {
            self.report(place, id, Event::Refused);
        }
    }

    /// Reports the end of a channel's role period, once.
    pub(super) fn report(&mut self, place: Place, id: &ChannelId, event: Event) {
        self.report_after(Duration::ZERO, place, id, event);
    }

    /// The report comes even if the role period has ended meanwhile.
    pub(super) fn report_after(&mut self, pause: Duration, place: Place, id: &ChannelId, event: Event) {
        let role = self.process_mut(place).and_then(|process| process.roles.get_mut(id));
        if let Some(
            Role::Ordering { role_period, .. } | Role::Following { role_period } | Role::Relaying { role_period, .. },
        ) = role
            && let Some(role_period) = role_period.take()
        {
            self.note(|| format!("{place} {id}: reports {event:?}"));
            self.tell_after(pause, place, Input::Event(id.clone(), role_period, event));
        }
    }

    fn execute(&mut self, hosted_id @ (place, group): HostedId, decision: &Decision) -> Option<Rc<State>> {
        let (before, at) = (self.state(hosted_id)?, decision.instance);
        let requests: Vec<Digest> = decision.requests.iter().map(Sealed::<mod_smart::Request>::digest).collect();
        if let Some(known) = self.histories.entry(group).or_default().get(at.0 as usize - 1).cloned() {
            if known.requests != requests {
                self.violate(
                    "one decision",
                    format!("node {place} has another instance {at} of group {group} than was decided before"),
                );
            }
            return Some(known);
        }
        let (mut ordering, mut outputs, mut noted) = (before.ordering.clone(), Vec::new(), Noted::default());
        for request in decision.requests.iter().map(Sealed::value) {
            ordering.apply_noting(at, request.id.client, &request.body, &mut outputs, &mut |channel, digest| {
                noted.add(channel, digest);
            });
        }
        let (rules, blocks, backlog) = (ordering.rules(), Vec::new(), Vec::new());
        let mut state = State { requests, ordering, rules, blocks, noted, outputs, backlog };
        if let Err(error) = self.take_outputs(&mut state) {
            self.violate("one chain", format!("group {group}, instance {at}: {error:#}"));
        }
        if state.has_closed_since(&before) {
            self.count("chains closed");
        }
        let state = Rc::new(state);
        self.histories.entry(group).or_default().push(Rc::clone(&state));
        Some(state)
    }

    fn take_outputs(&mut self, state: &mut State) -> anyhow::Result<()> {
        for (at, output) in state.outputs.iter().enumerate() {
            match output {
                Output::Block(cut) => {
                    let config = match state.outputs.get(at + 1) {
                        Some(Output::Configured { config, .. }) => Some(config.clone()),
                        _ => None,
                    };
                    let parent = self.blocks.get(&cut.header.previous_hash[..]).context("a block without a parent")?;
                    let block = parent.child(cut, config)?;
                    self.note(|| {
                        format!(
                            "{} has block {}; group {} follows",
                            cut.channel,
                            block.tip.number,
                            block.era.group.id()
                        )
                    });
                    state.blocks.push(Rc::clone(self.blocks.entry(cut.header_hash).or_insert(block)));
                }
                Output::LeftOver { channel, sequence, envelopes } => {
                    self.count("envelopes in a backlog");
                    state.backlog.extend(envelopes.iter().map(|it| BacklogEntry::new(channel, *sequence, it)));
                }
                _ => {}
            }
        }
        Ok(())
    }
}
