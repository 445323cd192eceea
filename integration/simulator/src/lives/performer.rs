//! Performs the steps of a node's `Life`, as the registrar does.

use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use blockcutter::Level;
use channel_life::life::{
    ChannelStep, Failure, GroupStep, Input, NameState, Opening, Refusal, Step, Why, needs_those_who_leave,
};
use channel_life::missed_move::Searches;
use channel_life::name_reuse::{Holders, Occupant};
use channel_life::notes::{Mark, Note};
use channel_life::takeover::Wait;
use channel_life::trial::GroupReplies;
use fabric_proto::ChannelId;
use mod_smart::GroupId;

use super::chain::{Block, Era, Ledger, MEMORY};
use super::state::memory::{Attached, Role};
use super::state::node::Follower;
use super::{Happening, HostedId, World};
use crate::queue::Place;

impl World {
    /// Gives an input and performs all that follows. Returns the administrator's answer, or none after a crash.
    pub(super) fn tell(&mut self, place: Place, input: Input, join: Option<&Rc<Block>>) -> Option<Result<(), Refusal>> {
        let is_unattended = matches!(input, Input::Event(..) | Input::Tick(..));
        let (mut steps, mut answer) = (VecDeque::from(self.process_mut(place)?.life.on(input)), Ok(()));
        while let Some(step) = steps.pop_front() {
            let mut outcome = Ok(());
            if !is_periodic(&step) {
                self.note(|| format!("{place} {}", describe(&step)));
                if is_unattended && needs_disk(&step) {
                    outcome = self.use_disk(place);
                }
                self.burn_fuse(place)?;
            }
            let mut input = None;
            match step {
                Step::Channel(id, step) => match outcome.and_then(|()| self.perform(place, &id, step, join)) {
                    Ok(answer) => input = answer,
                    Err(failure) => {
                        steps.retain(|step| !matches!(step, Step::Channel(other, _) if *other == id));
                        input = Some(Input::Failed(id, failure));
                    }
                },
                Step::Group(group, step) => self.perform_on_group((place, group), step),
                Step::Gather => self.process_mut(place)?.is_gathering = true,
                Step::StartGathered => {
                    let process = self.process_mut(place)?;
                    process.is_gathering = false;
                    let gathered: Vec<GroupId> = process.groups.keys().copied().collect();
                    gathered.into_iter().for_each(|group| self.start_replica((place, group), None));
                }
                Step::Refuse(refusal) => answer = answer.and(Err(refusal)),
            }
            let life = &mut self.process_mut(place)?.life;
            input.into_iter().flat_map(|input| life.on(input)).rev().for_each(|step| steps.push_front(step));
        }
        Some(answer)
    }

    /// Gives an input after a pause and a moment more, as a task does that waits for the lock.
    pub(super) fn tell_after(&mut self, pause: Duration, place: Place, input: Input) {
        if let Some(process) = self.process(place) {
            self.after_pause(pause, Happening::Tell(place, process.number, Box::new(input)));
        }
    }

    pub(super) fn burn_fuse(&mut self, place: Place) -> Option<()> {
        let Some(fuse) = &mut self.nodes[place].fuse else { return Some(()) };
        if *fuse > 0 {
            *fuse -= 1;
            return Some(());
        }
        self.count("crashes between two steps");
        self.crash(place);
        None
    }

    fn use_disk(&mut self, place: Place) -> Result<(), Failure> {
        let left = self.nodes[place].refusal_after;
        self.nodes[place].refusal_after = left.and_then(|steps| steps.checked_sub(1));
        if left != Some(0) {
            return Ok(());
        }
        self.count("steps that the system failed");
        Err(Failure::System("too many open files".to_owned()))
    }

    fn perform(
        &mut self,
        place: Place,
        id: &ChannelId,
        step: ChannelStep,
        join: Option<&Rc<Block>>,
    ) -> Result<Option<Input>, Failure> {
        let (now, disk) = (self.now, &mut self.nodes[place].disk);
        match step {
            ChannelStep::KeepJoinBlock => disk.joined.extend(join.map(|block| (id.clone(), Rc::clone(block)))),
            ChannelStep::ForgetJoinBlock => drop(disk.joined.remove(id)),
            ChannelStep::BeginRemoval => disk.removing.extend(disk.joined.remove(id).map(|_| id.clone())),
            ChannelStep::EndRemoval => drop(disk.removing.remove(id)),
            ChannelStep::Note(note) | ChannelStep::TryNote(note) => disk.notes.add(note),
            ChannelStep::NoteLeft(left) => drop(disk.left.insert(id.clone(), left)),
            ChannelStep::OpenLedger => drop(disk.ledgers.entry(id.clone()).or_default()),
            ChannelStep::DeleteLedger | ChannelStep::SetLedgerAside => {
                if matches!(step, ChannelStep::SetLedgerAside) {
                    disk.set_aside.extend(disk.ledgers.get(id).map(|ledger| (id.clone(), ledger.clone())));
                }
                // A replay may have stored blocks of a closed chain with the same genesis block.
                let is_live = |ledger: &Ledger| {
                    self.peers.get(id).is_some_and(|it| ledger.leads_to(&it.newest) || ledger.has(it.newest.tip))
                };
                let deleted = disk.ledgers.remove(id).filter(|ledger| ledger.height() > 1 && is_live(ledger));
                if deleted.zip(disk.joined.get(id)).is_some_and(|(ledger, join)| ledger.has(join.tip)) {
                    self.violate("durability", format!("node {place} deletes the chain of {id} that was joined"));
                }
            }
            ChannelStep::Survey => return Ok(Some(Input::Surveyed(id.clone(), self.survey(place, id)))),
            ChannelStep::Order { span, group, opening, role_period, .. } => {
                let (era, ledger) = (self.span(place, id, span)?, self.ledger(place, id));
                let has_window = ledger.first <= (era.founded_at.number + 1).saturating_sub(MEMORY as u64).max(1);
                let founding = ledger.at(era.founded_at.number).filter(|_| opening == Opening::Vote && has_window);
                let takeover = (opening == Opening::Takeover).then(Wait::default);
                let searches = Searches::new(Duration::from_nanos(now.0), ledger.first);
                self.set_role(place, id, Role::Ordering { group, role_period: Some(role_period), searches });
                self.attach(
                    place,
                    &era,
                    Some(Attached { takeover, ..Attached::new(&era, founding.map(Block::opening_vote), false) }),
                )?;
                self.process_mut(place).into_iter().for_each(|it| it.destinations.set(id.clone(), group, ()));
            }
            ChannelStep::Assist(span) => {
                let era = self.span(place, id, span)?;
                let is_onboarded =
                    self.nodes[place].disk.joined.get(id).is_some_and(|join| self.ledger(place, id).has(join.tip));
                let is_kept = match self.role(place, id) {
                    Some(Role::Ordering { .. }) => true,
                    Some(Role::Following { .. } | Role::Relaying { .. }) => {
                        is_onboarded
                            && needs_those_who_leave(era.group.view())
                            && self.span(place, id, span + 1).is_ok()
                    }
                    _ => false,
                };
                drop(self.attach(place, &era, is_kept.then(|| Attached::new(&era, None, true))));
            }
            ChannelStep::StartGroup(span) => self.attach(place, &self.span(place, id, span)?, None)?,
            ChannelStep::Remember(span) => {
                let era = self.span(place, id, span)?;
                self.process_mut(place)
                    .into_iter()
                    .for_each(|it| drop(it.remembered.insert(era.group.id(), Rc::clone(&era))));
            }
            ChannelStep::Follow { why, next, attempt, relay, role_period } => {
                let is_taking_over = Mark::is_asking(disk.marks.get(id).copied());
                let follower = disk.joined.get(id).map(|join| Follower::new(Rc::clone(join), why, next, attempt, now));
                let role_period = Some(role_period);
                self.set_role(
                    place,
                    id,
                    relay.map_or(Role::Following { role_period }, |span| Role::Relaying { span, role_period }),
                );
                if let Some((process, mut follower)) = self.process_mut(place).zip(follower) {
                    follower.is_taking_over = is_taking_over;
                    process.followers.insert(id.clone(), follower);
                    if why == Why::NoMember {
                        process.destinations.set_elsewhere(id);
                    }
                }
            }
            ChannelStep::Leave => {
                self.set_role(place, id, Role::Waiting);
                if let Some(process) = self.process_mut(place) {
                    process.destinations.remove(id);
                    process.groups.values_mut().for_each(|hosted| drop(hosted.channels.remove(id)));
                }
            }
            ChannelStep::LookAtName(group) => return Ok(self.look_at_name((place, group), id)),
            ChannelStep::DropBacklog(group) => {
                disk.groups.get_mut(&group).into_iter().for_each(|folder| folder.spool.retain(|it| it.channel != *id));
                self.run_mut((place, group)).into_iter().for_each(|run| run.backlog.retain(|it| it.channel != *id));
            }
            ChannelStep::HoldBack(..) => {
                self.count("channels that waited for their name");
                self.set_role(place, id, Role::Waiting);
            }
            ChannelStep::ShowRefused
            | ChannelStep::ShowFailed(..)
            | ChannelStep::ShowNotTakenOver(_)
            | ChannelStep::ShowNotRemoved(_)
            | ChannelStep::ShowShortfall => {
                self.set_role(place, id, Role::Failed);
            }
            ChannelStep::Forget => {
                if let Some(process) = self.process_mut(place) {
                    process.roles.remove(id);
                    process.monitors.remove(id);
                }
                return Ok(Some(Input::Forgotten(id.clone())));
            }
            ChannelStep::EndTakeover => disk.end_takeover(id),
            ChannelStep::SpendTakeover => {
                if disk.marks.contains_key(id) || disk.old_chains.contains_key(id) {
                    disk.marks.insert(id.clone(), Mark::Spent);
                }
            }
            ChannelStep::CloseLedger
            | ChannelStep::LetMove(_)
            | ChannelStep::AwaitToken(_)
            | ChannelStep::ShowRemoving => {}
        }
        Ok(None)
    }

    fn perform_on_group(&mut self, hosted_id @ (place, group): HostedId, step: GroupStep) {
        let remembered = self.process(place).and_then(|process| process.remembered.get(&group).cloned());
        match (step, remembered) {
            (GroupStep::NoteBegun, _) => {
                let (votes, disk) = (self.member_state(hosted_id).votes, &mut self.nodes[place].disk);
                disk.notes.add(Note::Begun(group));
                disk.groups.entry(group).or_default().has_decided |= votes;
                self.run_mut(hosted_id).into_iter().for_each(|run| run.is_noted = votes);
            }
            (GroupStep::Sleep { settled, is_on_call }, _) => self.sleep(hosted_id, settled, is_on_call),
            (GroupStep::Inquire, Some(era)) => {
                let replies = self.collect_replies(&era.group, era.channel());
                if (GroupReplies { view: era.group.view(), replies: &replies }).can_readmit() {
                    self.tell_after(Duration::ZERO, place, Input::CanReadmit(group));
                }
            }
            (GroupStep::Rejoin, Some(era)) => {
                self.count("former groups rejoined");
                drop(self.attach(place, &era, None));
            }
            (GroupStep::Inquire | GroupStep::Rejoin, None) => {}
            (GroupStep::VoteOnClosing(id, closes), _) => self.vote_on_closing(hosted_id, &id, closes),
        }
    }

    fn look_at_name(&self, hosted_id @ (place, group): HostedId, id: &ChannelId) -> Option<Input> {
        let rules = &self.state(hosted_id)?.rules;
        let occupant = rules.ordered_range(id).map(|range| Occupant {
            opened_at: range.opened_at,
            has_blocks: range.tip != range.opened_at,
            is_moved: range.is_moved,
        });
        let holds = |other| match self.hosted((other, group)).filter(|hosted| hosted.run.is_some()) {
            Some(hosted) if hosted.channels.contains_key(id) => Holders::Somebody,
            Some(_) => Holders::Nobody,
            None => Holders::Unknown,
        };
        let holders =
            self.hosted(hosted_id)?.members.iter().copied().filter(|other| *other != place).map(holds).max()?;
        let level = self.agreed_level(self.hosted(hosted_id)?.members.iter().copied());
        let (base, may_close) = (rules.closings().base(id), level >= Level::GUARDED);
        Some(Input::Name(id.clone(), NameState { occupant, base, holders, may_close }))
    }

    fn span(&self, place: Place, id: &ChannelId, at: usize) -> Result<Rc<Era>, Failure> {
        self.ledger(place, id).spans().get(at).cloned().ok_or_else(|| Failure::Other("no such span".to_owned()))
    }

    fn set_role(&mut self, place: Place, id: &ChannelId, role: Role) {
        self.process_mut(place).into_iter().for_each(|process| _ = process.roles.insert(id.clone(), role.clone()));
    }
}

/// These come with every tick, and change nothing on the disk that a crash could split.
const fn is_periodic(step: &Step) -> bool {
    matches!(
        step,
        Step::Channel(_, ChannelStep::LookAtName(_))
            | Step::Group(_, GroupStep::VoteOnClosing(..) | GroupStep::NoteBegun)
    )
}

const fn needs_disk(step: &Step) -> bool {
    use ChannelStep::{Note, NoteLeft, Order, StartGroup, Survey};
    matches!(step, Step::Channel(_, Note(_) | NoteLeft(_) | Survey | Order { .. } | StartGroup(_)))
}

fn describe(step: &Step) -> String {
    match step {
        Step::Channel(id, ChannelStep::NoteLeft(_)) => format!("{id}: NoteLeft"),
        Step::Channel(id, step) => format!("{id}: {step:?}"),
        Step::Group(group, step) => format!("group {group}: {step:?}"),
        step => format!("{step:?}"),
    }
}
