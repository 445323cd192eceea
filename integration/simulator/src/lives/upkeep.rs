//! What the tasks of a node do meanwhile: they vote, fetch blocks, collect certificates, and watch for moves.

use std::rc::Rc;
use std::time::Duration;

use blockcutter::{Command, Level, command};
use bytes::Bytes;
use channel_life::life::{Event, GroupState, Input};
use channel_life::metadata_votes::MetadataVotes;
use channel_life::missed_move;
use channel_life::pruning::Lack;
use fabric_proto::ChannelId;
use fabric_proto::metadata::{metadata_value, ordered_by, signatures_slot};
use mod_smart::request::have_content;

use super::chain::{Block, Ledger};
use super::state::faulty::Misconduct;
use super::state::memory::Role;
use super::{Happening, HostedId, NODES, World};
use crate::queue::Place;

impl World {
    pub(super) fn tick(&mut self, place: Place, number: u64) {
        self.queue.after(self.now, Duration::from_millis(250), Happening::Tick(place, number));
        let Some(process) = self.process(place) else { return };
        let (roles, seats): (_, Vec<HostedId>) =
            (process.roles.clone(), process.groups.keys().map(|it| (place, *it)).collect());
        seats.iter().for_each(|hosted_id| _ = self.tend_group(*hosted_id));
        seats.iter().for_each(|hosted_id| _ = self.report_to_members(*hosted_id));
        for (id, role) in roles {
            match role {
                Role::Ordering { group, role_period: Some(_), .. } => _ = self.tend_consenter((place, group), &id),
                Role::Following { role_period: Some(_) } => _ = self.follow(place, &id),
                Role::Relaying { span, role_period: Some(_) } => _ = self.relay(place, &id, span),
                _ => {}
            }
            self.look_for_continuation(place, &id);
            self.judge(place, &id);
        }
        let states = seats.into_iter().filter_map(|hosted_id| self.group_state(hosted_id)).collect();
        drop(self.tell(place, Input::Tick(Duration::from_nanos(self.now.0), states), None));
    }

    pub(super) fn group_state(&self, hosted_id: HostedId) -> Option<GroupState> {
        let run = self.run_of(hosted_id)?;
        let (requests, bytes) = run.replica.pending();
        let roles = &self.process(hosted_id.0)?.roles;
        Some(GroupState {
            id: hosted_id.1,
            delivered: run.replica.delivered(),
            links: run.links,
            is_busy: run.trials > 0 || run.backlog.iter().any(|it| !it.is_spooled || roles.contains_key(&it.channel)),
            holds_requests: !run.replica.is_silent() && have_content(requests, bytes),
            is_noted: run.is_noted,
            closing_votes: run.state.rules.closings().voted_by(run.me).cloned().collect(),
        })
    }

    fn tend_group(&mut self, hosted_id @ (_, group): HostedId) -> Option<()> {
        let (state, hosted) = (self.state(hosted_id)?, self.hosted(hosted_id)?);
        let closed = hosted.channels.iter().filter(|(id, _)| state.tip(id).is_none());
        let mut votes: Vec<Command> = closed.filter_map(|(_, channel)| channel.vote.clone()).collect();
        let members = hosted.members.clone();
        let agreed = self.agreed_level(members.iter().copied());
        if state.rules.level() < agreed && members.iter().all(|it| self.run_of((*it, group)).is_some()) {
            votes.push(Command::RaiseLevel { level: Level(state.rules.level().0 + 1), consents: Vec::new() });
        }
        votes.into_iter().for_each(|vote| self.ask(hosted_id, command::encode(&[vote]), Duration::from_secs(20)));
        members.into_iter().for_each(|other| self.knock((other, group)));
        let now = self.now;
        let run = self.run_mut(hosted_id)?;
        let delivered = run.replica.delivered();
        let waits = run.replica.is_silent() && std::mem::replace(&mut run.no_op_at, delivered) < delivered;
        if waits || run.replica.take_leader_test(now) {
            self.ask(hosted_id, Bytes::new(), Duration::ZERO);
        }
        self.ask_again(hosted_id);
        self.wake_dispatcher(hosted_id);
        if self.does(hosted_id, Misconduct::Withhold) { None } else { self.pass_on(hosted_id) }
    }

    fn tend_consenter(&mut self, hosted_id @ (place, group): HostedId, id: &ChannelId) -> Option<()> {
        let (state, channel) = (self.state(hosted_id)?, self.hosted(hosted_id)?.channels.get(id)?);
        let (era, is_open, has_moved) = (Rc::clone(&channel.era), channel.is_open, channel.has_moved);
        // Members give each other what they have of a channel that is in the group at both.
        let shared = |other| {
            self.run_of((other, group))
                .and(self.hosted((other, group))?.channels.get(id))
                .filter(|_| other == place || !self.does((other, group), Misconduct::Withhold))
                .map(|_| self.ledger(other, id))
        };
        let mut others: [Option<Ledger>; NODES] = std::array::from_fn(shared);
        self.ask_to_go_on(hosted_id, id, &others);
        let missing = state.tip(id).filter(|tip| is_open && !self.ledger(place, id).has(*tip));
        if let Some(newest) = missing.and_then(|tip| self.blocks.get(&tip.header_hash)).cloned() {
            self.fetch(hosted_id, &newest, &others);
        }
        (0..NODES)
            .filter(|it| *it != place && self.does((*it, group), Misconduct::Mislead))
            .for_each(|it| others[it] = None);
        let mut ledger = self.ledger(place, id);
        let last = state.tip(id).filter(|_| is_open).map_or(0, |tip| tip.number);
        while let Some(block) = ledger.at(ledger.next).filter(|block| block.tip.number <= last).cloned()
            && era.has_quorum(|member| others[member].as_ref().is_some_and(|theirs| theirs.has_signed(block.tip)))
        {
            ledger.next += 1;
            self.on_certified(&block);
        }
        self.nodes[place].disk.ledgers.insert(id.clone(), ledger.clone());
        if has_moved && ledger.next > last {
            self.report(place, id, Event::Moved);
        }
        let (now, has_quorum) = (self.now, era.has_quorum(|it| self.run_of((it, group)).is_some()));
        let is_at_work = missed_move::is_at_work(self.verdict(place, id)?, is_open && !has_moved);
        let lack = match ledger.height() {
            height if height <= last => Lack::Blocks { is_starved: true },
            height if height > ledger.next => Lack::Certificate,
            _ => Lack::Nothing,
        };
        if lack.may_be_pruned(is_at_work) {
            self.look_for_fast_forward(place, &era, lack.was_asked_for(has_quorum));
        }
        let Role::Ordering { searches, .. } = self.process_mut(place)?.roles.get_mut(id)? else { return None };
        if searches.is_due(Duration::from_nanos(now.0), is_at_work, ledger.first) {
            let ours = ledger.certified()?;
            let proves = |theirs: Rc<Block>| theirs.follows(ours.tip) && theirs.era.founded_at.number > ours.tip.number;
            let moves = ledger.spans().into_iter().map(|span| span.founded_at.number);
            let newest = |other| self.served(other, id).filter(|it| it.first <= ledger.next)?.certified().cloned();
            let has_ended = missed_move::by_own_ledger(era.founded_at.number, ledger.next, moves);
            if has_ended.unwrap_or_else(|| (0..NODES).filter_map(newest).any(proves)) {
                self.count("moves that others had to prove");
                self.report(place, id, Event::Ended);
            }
        }
        Some(())
    }

    /// Fetches and signs the blocks up to this one, from the members that have it. An adversary answers first.
    fn fetch(
        &mut self,
        hosted_id @ (place, group): HostedId,
        newest: &Rc<Block>,
        others: &[Option<Ledger>],
    ) -> Option<()> {
        let (id, now) = (newest.era.channel(), self.now);
        let era = Rc::clone(&self.hosted(hosted_id)?.channels.get(id)?.era);
        let height = self.ledger(place, id).height();
        let holders = era.members().filter_map(|it| Some((it, others[it].as_ref().filter(|it| it.has(newest.tip))?)));
        let mut sources: Vec<_> =
            holders.map(|(it, ledger)| (it, self.does((it, group), Misconduct::Mislead), ledger)).collect();
        sources.sort_by_key(|(_, lies, _)| !lies);
        let (_, first_lies, first) = sources.iter().find(|(.., ledger)| ledger.first <= height)?;
        let mut votes = MetadataVotes::new(era.group.view().clone(), era.group.view().n() - 1);
        for number in height..=newest.tip.number {
            let (block, is_certified) = (newest.at(number)?, !first_lies && number < first.next);
            let ask = |(source, lies, ledger): &(Place, bool, &Ledger)| {
                (ledger.first <= number).then_some(())?;
                let is_false = *lies || ledger.missigned.contains(&number);
                let value =
                    if is_false { metadata_value(block.era.number, ordered_by(u64::MAX)) } else { block.value.clone() };
                votes.record(number, era.replica_at(*source)?, &signatures_slot(value, Vec::new()));
                votes.value_to_sign(number, block.era.number)
            };
            let known = if is_certified { Some(block.value.clone()) } else { sources.iter().find_map(ask) };
            let unclear_since = &mut self.hosted_mut(hosted_id)?.channels.get_mut(id)?.unclear_since;
            if known.is_none() && now >= unclear_since.get_or_insert(now).after(Duration::from_secs(5)) {
                votes.settle(number..number + 1);
            }
            let value = known.or_else(|| votes.value_to_sign(number, block.era.number))?;
            unclear_since.take_if(|_| number == newest.tip.number);
            self.count(if is_certified { "blocks fetched" } else { "blocks fetched without a certificate" });
            let ledger = self.nodes[place].disk.ledgers.get_mut(id)?;
            ledger.newest = Some(Rc::clone(block));
            ledger.next += u64::from(is_certified && ledger.next == number);
            ledger.missigned.extend((value != block.value).then_some(number));
        }
        Some(())
    }
}
