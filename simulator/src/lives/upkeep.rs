//! What the tasks of a node do meanwhile: they vote, fetch blocks, collect certificates, follow, and watch for moves.

use std::rc::Rc;
use std::time::Duration;

use blockcutter::{Command, Level, command};
use bytes::Bytes;
use channel_life::life::{self, Event, GroupState, Input, Survey};
use fabric_proto::ChannelId;
use mod_smart::request::have_content;

use super::chain::{Block, Ledger};
use super::faults::Deed;
use super::memory::Role;
use super::{Happening, NODES, Seat, World};
use crate::queue::Place;

impl World {
    pub(super) fn tick(&mut self, place: Place, number: u64) {
        self.queue.after(self.now, Duration::from_millis(250), Happening::Tick(place, number));
        let Some(process) = self.process(place) else { return };
        let (roles, seats): (_, Vec<Seat>) =
            (process.roles.clone(), process.groups.keys().map(|it| (place, *it)).collect());
        seats.iter().for_each(|seat| _ = self.tend_group(*seat));
        seats.iter().for_each(|seat| _ = self.report_to_members(*seat));
        for (id, role) in roles {
            match role {
                Role::Ordering { group, stint: Some(_), .. } => _ = self.tend_consenter((place, group), &id),
                Role::Following { stint: Some(_) } => _ = self.follow(place, &id),
                _ => {}
            }
            self.judge(place, &id);
        }
        let states = seats.into_iter().filter_map(|seat| self.group_state(seat)).collect();
        drop(self.tell(place, Input::Tick(Duration::from_nanos(self.now.0), states), None));
    }

    pub(super) fn group_state(&self, seat: Seat) -> Option<GroupState> {
        let run = self.run_of(seat)?;
        let (requests, bytes) = run.replica.pending();
        Some(GroupState {
            id: seat.1,
            delivered: run.replica.delivered(),
            links: run.links,
            is_busy: run.trials > 0 || !run.left_over.is_empty(),
            holds_requests: !run.replica.is_silent() && have_content(requests, bytes),
            is_noted: run.is_noted,
            closing_votes: run.state.rules.closings().voted_by(run.me).cloned().collect(),
        })
    }

    fn tend_group(&mut self, seat @ (_, group): Seat) -> Option<()> {
        let (state, hosted) = (self.state(seat)?, self.hosted(seat)?);
        let closed = hosted.channels.iter().filter(|(id, _)| state.tip(id).is_none());
        let mut votes: Vec<Command> = closed.filter_map(|(_, channel)| channel.vote.clone()).collect();
        let members = hosted.members.clone();
        if state.rules.level() < self.level && members.iter().all(|it| self.run_of((*it, group)).is_some()) {
            votes.push(Command::RaiseLevel { level: Level(state.rules.level().0 + 1), consents: Vec::new() });
        }
        votes.into_iter().for_each(|vote| self.ask(seat, command::encode(&[vote]), Duration::from_secs(20)));
        members.into_iter().for_each(|other| self.knock((other, group)));
        let run = self.run_mut(seat)?;
        let delivered = run.replica.delivered();
        if run.replica.is_silent() && std::mem::replace(&mut run.no_op_at, delivered) < delivered {
            self.ask(seat, Bytes::new(), Duration::ZERO);
        }
        self.ask_again(seat);
        if self.does(seat, Deed::Withhold) { None } else { self.pass_on(seat) }
    }

    fn tend_consenter(&mut self, seat @ (place, group): Seat, id: &ChannelId) -> Option<()> {
        let (state, channel) = (self.state(seat)?, self.hosted(seat)?.channels.get(id)?);
        let (era, is_open, has_moved) = (Rc::clone(&channel.era), channel.is_open, channel.has_moved);
        // Members give each other what they have of a channel that is in the group at both.
        let shared = |other| {
            self.run_of((other, group))
                .and(self.hosted((other, group))?.channels.get(id))
                .filter(|_| other == place || !self.does((other, group), Deed::Withhold))
                .map(|_| self.ledger(other, id))
        };
        let (others, mut ledger): ([Option<Ledger>; NODES], _) = (std::array::from_fn(shared), self.ledger(place, id));
        if let Some(tip) =
            state.tip(id).filter(|tip| is_open && !ledger.has(*tip) && others.iter().flatten().any(|it| it.has(*tip)))
        {
            self.count("ledgers that were filled from others");
            ledger.newest = self.blocks.get(&tip.header_hash).cloned();
        }
        let last = state.tip(id).filter(|_| is_open).map_or(0, |tip| tip.number);
        while let Some(block) = ledger.at(ledger.next).filter(|block| block.tip.number <= last).cloned()
            && era.has_quorum(|member| others[member].as_ref().is_some_and(|theirs| theirs.has(block.tip)))
        {
            ledger.next += 1;
            self.on_certified(&block);
        }
        self.nodes[place].disk.ledgers.insert(id.clone(), ledger.clone());
        if has_moved && ledger.next > last {
            self.report(place, id, Event::Moved);
        }
        let (now, is_at_work) =
            (self.now, is_open && !has_moved && era.has_quorum(|it| self.run_of((it, group)).is_some()));
        let Role::Ordering { worked_at, .. } = self.process_mut(place)?.roles.get_mut(id)? else { return None };
        if is_at_work {
            *worked_at = now;
        } else if now >= worked_at.after(Duration::from_secs(5)) {
            let ours = ledger.certified()?;
            let proves = |theirs: Rc<Block>| theirs.follows(ours.tip) && theirs.era.founded_at.number > ours.tip.number;
            if (0..NODES).filter_map(|other| self.served(other, id)?.certified().cloned()).any(proves) {
                self.count("moves that others had to prove");
                self.report(place, id, Event::Ended);
            }
        }
        Some(())
    }

    /// Pulls certified blocks from one source, until the node is a consenter.
    fn follow(&mut self, place: Place, id: &ChannelId) -> Option<()> {
        let join = Rc::clone(self.nodes[place].disk.joined.get(id)?);
        let is_onboarding = self.ledger(place, id).height() <= join.tip.number;
        let other = (place + self.random.usize(1..NODES)) % NODES;
        let source = self.served(other, id).unwrap_or_default();
        loop {
            let (survey, mut ledger) = (self.survey(place, id), self.ledger(place, id));
            if ledger.next > join.tip.number && matches!(Survey::role(&survey), life::Role::Consenter(_)) {
                self.count("followers promoted");
                self.report(place, id, Event::Promoted);
                return Some(());
            }
            if is_onboarding && ledger.next > join.tip.number {
                self.report(place, id, Event::Onboarded);
                return Some(());
            }
            let block = source.at(ledger.next).filter(|_| ledger.next < source.next)?;
            (ledger.has(block.tip) || ledger.leads_to(block)).then_some(())?;
            if !ledger.has(block.tip) {
                ledger.newest = Some(Rc::clone(block));
            }
            ledger.next += 1;
            self.nodes[place].disk.ledgers.insert(id.clone(), ledger);
        }
    }
}
